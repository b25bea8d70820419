//! `tollgate run`: runs a node.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::error::Error;
use std::io::{IsTerminal, Write as _};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use tollgate_cluster::identity::node_identity::NodeIdentity;
use tollgate_cluster::identity::wrapping::Wrapping;
use tollgate_telemetry::node_log::NodeLog;
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use super::fail;
use crate::admin_token;
use crate::settings::Run;
use crate::wiring::{self, ExitReason};

pub(crate) fn run(mut settings: Box<Run>) -> ExitCode {
    let filter = match filter() {
        Ok(filter) => filter,
        Err(reason) => return fail(&reason),
    };
    let log = match NodeLog::start() {
        Ok(log) => log,
        Err(error) => return fail(&format!("cannot start the log's thread: {error}")),
    };
    log_panics(log.clone());
    let writer = log.clone();
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(move || writer.clone())
        .with_ansi(std::io::stderr().is_terminal())
        .with_target(false);
    tracing_subscriber::registry().with(lines.with_filter(filter)).init();
    let outcome =
        load_secrets(&mut settings).map_err(|error| error.to_string()).and_then(|()| wiring::run(&settings));
    log.finish();
    match outcome {
        Ok(ExitReason::Stopped) => ExitCode::SUCCESS,
        Ok(ExitReason::Restart) => restart(),
        Err(reason) => fail(&reason),
    }
}

/// Sends the panics of other threads through the log, because the default hook blocks if nobody reads stderr. A
/// panic of the main thread ends the process, so it is printed after the buffered lines.
fn log_panics(log: NodeLog) {
    let main_thread = std::thread::current().id();
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        if thread.id() == main_thread {
            log.finish();
            return print(panic);
        }
        let mut text = format!("thread '{}' {panic}\n", thread.name().unwrap_or_default());
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text += &backtrace.to_string();
        }
        let _never_fails = log.clone().write_all(text.as_bytes());
    }));
}

/// Loads the wrapping key, which encrypts the node's secrets on disk, and the admin token. The key is checked first, so
/// that a start with a wrong one changes no files.
fn load_secrets(settings: &mut Run) -> Result<(), Box<dyn Error>> {
    let data = settings.data()?;
    let wrapping =
        Wrapping { current: settings.wrapping.load(&data)?, previous: settings.previous_wrapping.load()? };
    NodeIdentity::check_wrapping(&data, &wrapping)?;
    settings.loaded.wrapping = wrapping;
    settings.loaded.admin_token = admin_token::load(settings, &data)?;
    Ok(())
}

/// Restarts with `exec`, so that no supervisor is needed.
fn restart() -> ExitCode {
    let mut arguments = std::env::args_os();
    let name = arguments.next();
    let program = std::env::current_exe().ok().or(name.map(Into::into)).unwrap_or_default();
    // `exec` returns only if it fails.
    let error = Command::new(program).args(arguments).exec();
    fail(&format!("cannot restart the node: {error}"))
}

/// Builds the log filter from RUST_LOG, such as `info,openraft=debug`. The default silences the verbose Raft and gossip
/// libraries.
fn filter() -> Result<Targets, String> {
    match std::env::var("RUST_LOG") {
        Ok(text) if !text.trim().is_empty() => {
            text.parse().map_err(|error| format!("RUST_LOG={text}: {error}"))
        }
        Ok(_) | Err(_) => {
            let quiet = [("openraft", Level::ERROR), ("chitchat", Level::WARN), ("sled", Level::WARN)];
            let all = Targets::new().with_default(LevelFilter::INFO).with_targets(quiet);
            // These modules also return the errors that they log. The two of openraft log calls to a stopped Raft,
            // which are normal in a shutdown. Its core logs the cause of any other stop.
            let redundant = ["kube_client", "openraft::raft::raft_inner", "openraft::raft::stream_append"];
            Ok(all.with_targets(redundant.map(|target| (target, LevelFilter::OFF))))
        }
    }
}
