//! The entry point of the `real` command. It performs one run per seed, optionally in parallel. Each run is a separate
//! process, so that a failed run cannot affect the others.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};

use futures_util::stream::{self, StreamExt as _};
use tokio::process::Command;

use super::machine::{self, Signals};
use super::network::Endpoints;
use super::network::signal;
use super::options::{Options, USAGE};
use super::schedule::FaultKind;
use super::{capacity, relay, single};

/// The first argument of the packet relay process.
pub(super) const RELAY: &str = "relay";
/// The exit code when the test could not be run.
const EXIT_CANNOT_RUN: u8 = 2;

/// Runs the command. Exits with 0 if all properties hold, 1 if one is violated, and 2 if the test cannot run.
pub fn main(args: &[String]) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return cannot_run(&error.to_string()),
    };
    let result = runtime.block_on(async {
        if let [arg, nodes, endpoints] = args
            && arg == RELAY
        {
            let nodes = nodes.parse().map_err(|_| "expected the number of nodes")?;
            let endpoints = if endpoints == "Local" { Endpoints::Local } else { Endpoints::Remote };
            return relay::run(nodes, endpoints).await.map(|()| 0);
        }
        if args.first().is_some_and(|arg| arg == capacity::COMMAND) {
            return capacity::main(args).await;
        }
        let options = Options::parse(args).map_err(|message| format!("{message}\n{USAGE}"))?;
        match single::outer_pid() {
            Some(process) => single::run_inner(&options, &process).await,
            None => start(options).await,
        }
    });
    result.map_or_else(|message| cannot_run(&message), ExitCode::from)
}

fn cannot_run(message: &str) -> ExitCode {
    eprintln!("{message}");
    ExitCode::from(EXIT_CANNOT_RUN)
}

async fn start(mut options: Options) -> Result<u8, String> {
    machine::check_prerequisites()?;
    options.binary = Some(machine::binary(options.binary.as_deref())?);
    options.older = options.older.map(|older| machine::binary(Some(&older))).transpose()?;
    let requested = options.faults.clone();
    let available = machine::available_faults(requested.as_deref(), options.older.is_some())?;
    let (first, last) = options.seeds;
    let process = std::process::id().to_string();
    let out = machine::output_dir(options.out.clone(), &process)?;
    if last - first == 1 {
        return single::run_outer(&options, &options.plan(first, &available), &out).await;
    }
    let mut signals = Signals::new()?;
    let options = &options;
    let out = &out;
    let available = &available;
    let runs = stream::iter(first..last)
        .map(|seed| run(options, seed, available, out))
        .buffer_unordered(options.parallel_runs);
    tokio::select! {
        codes = runs.collect::<Vec<Option<i32>>>() => {
            let count = |code: i32| codes.iter().filter(|found| **found == Some(code)).count();
            let (total, passed, failed) = (codes.len(), count(0), count(1));
            println!("{total} runs: {passed} passed, {failed} failed, {} could not run", total - passed - failed);
            Ok(u8::from(passed < total))
        }
        interrupted = signals.any() => Ok(interrupted),
    }
}

/// Runs one seed in its own directory. If it passes, only the report and the console output are kept.
async fn run(options: &Options, seed: u64, available: &[FaultKind], out: &Path) -> Option<i32> {
    let directory = out.join(format!("seed-{seed}"));
    let output_path = out.join(format!("seed-{seed}.txt"));
    let args = options.to_args(&options.plan(seed, available));
    let log = File::create(&output_path).ok()?;
    let mut command = Command::new(std::env::current_exe().ok()?);
    command.args(args).arg("--out").arg(&directory).stdin(Stdio::null());
    let mut child = command.stdout(log.try_clone().ok()?).stderr(log).spawn().ok()?;
    // If this future is dropped, the child gets SIGTERM and cleans up.
    let _guard = TerminateOnDrop(child.id()?);
    let code = child.wait().await.ok()?.code();
    let text = fs::read_to_string(&output_path).unwrap_or_default();
    let broken: Vec<&str> = text.lines().filter(|line| line.starts_with("BROKEN")).collect();
    println!(
        "seed {seed}: {}",
        match code {
            Some(0) => "holds".to_owned(),
            Some(1) => format!("{}; {}", broken.join(", "), output_path.display()),
            _ => format!("could not run: {}", text.lines().last().unwrap_or_default()),
        }
    );
    if code == Some(0) {
        keep_only_report(&directory);
    }
    code
}

struct TerminateOnDrop(u32);

impl Drop for TerminateOnDrop {
    fn drop(&mut self) {
        let _may_have_exited = signal("-TERM", &self.0.to_string());
    }
}

fn keep_only_report(directory: &Path) {
    let others = |entry: &PathBuf| entry.file_name().is_none_or(|name| name != "report.html");
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    for path in entries.filter(others) {
        let _best_effort = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
}
