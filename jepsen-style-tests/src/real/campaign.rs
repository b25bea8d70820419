//! The entry point of the `real` command. It performs one run per seed, optionally in parallel. Each run is a separate
//! process, so that a failed run cannot affect the others.
//!
//! The program also executes itself in two other roles. The *inner process* performs a run inside the network
//! namespaces that the outer process has created. The *relay* delays and drops packets between the nodes.

use std::fs::{self, File};
use std::path::Path;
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
    match runtime.block_on(dispatch(args)) {
        Ok(code) => ExitCode::from(code),
        Err(message) => cannot_run(&message),
    }
}

/// Runs this process in the role that its arguments and environment select. Returns the exit code.
async fn dispatch(args: &[String]) -> Result<u8, String> {
    if let [arg, nodes, endpoints] = args
        && arg == RELAY
    {
        let nodes = nodes.parse().map_err(|_| "expected the number of nodes")?;
        let endpoints = if endpoints == "Local" { Endpoints::Local } else { Endpoints::Remote };
        relay::run(nodes, endpoints).await?;
        return Ok(0);
    }
    if args.first().is_some_and(|arg| arg == capacity::COMMAND) {
        return capacity::main(args).await;
    }
    let options = Options::parse(args).map_err(|message| format!("{message}\n{USAGE}"))?;
    match single::outer_pid() {
        Some(outer_pid) => single::run_inner(&options, &outer_pid).await,
        None => start(options).await,
    }
}

fn cannot_run(message: &str) -> ExitCode {
    eprintln!("{message}");
    ExitCode::from(EXIT_CANNOT_RUN)
}

/// Checks the machine, and runs the selected seeds. A signal ends all runs.
async fn start(mut options: Options) -> Result<u8, String> {
    machine::check_prerequisites()?;
    options.binary = Some(machine::binary(options.binary.as_deref())?);
    options.older = options.older.map(|older| machine::binary(Some(&older))).transpose()?;
    let requested = options.faults.clone();
    let available = machine::available_faults(requested.as_deref(), options.older.is_some())?;
    let (first, end) = options.seeds;
    let pid = std::process::id().to_string();
    let out = machine::output_dir(options.out.clone(), &pid)?;
    if end - first == 1 {
        return single::run_outer(&options, &options.plan(first, &available), &out).await;
    }
    let mut signals = Signals::new()?;
    let options = &options;
    let out = &out;
    let available = &available;
    let runs = stream::iter(first..end)
        .map(|seed| run_seed(options, seed, available, out))
        .buffer_unordered(options.parallel_runs);
    tokio::select! {
        codes = runs.collect::<Vec<Option<i32>>>() => Ok(summarize(&codes)),
        interrupted = signals.any() => Ok(interrupted),
    }
}

/// Prints how the runs ended, given their exit codes. Returns 0 if all of them passed, and otherwise 1.
fn summarize(codes: &[Option<i32>]) -> u8 {
    let count = |code: i32| codes.iter().filter(|found| **found == Some(code)).count();
    let total = codes.len();
    let passed = count(0);
    let failed = count(1);
    println!("{total} runs: {passed} passed, {failed} failed, {} could not run", total - passed - failed);
    u8::from(passed < total)
}

/// Runs one seed as a child process, in its own directory. If it passes, only the report and the console output are
/// kept. Returns the child's exit code, or `None` if it could not be started or was ended by a signal.
async fn run_seed(options: &Options, seed: u64, available: &[FaultKind], out: &Path) -> Option<i32> {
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
    // The child prints a line that starts with `BROKEN` for each violated property.
    let broken: Vec<&str> = text.lines().filter(|line| line.starts_with("BROKEN")).collect();
    let verdict = match code {
        Some(0) => "holds".to_owned(),
        Some(1) => format!("{}; {}", broken.join(", "), output_path.display()),
        _ => format!("could not run: {}", text.lines().last().unwrap_or_default()),
    };
    println!("seed {seed}: {verdict}");
    if code == Some(0) {
        keep_only_report(&directory);
    }
    code
}

/// Sends SIGTERM to the process with this ID when it is dropped.
struct TerminateOnDrop(u32);

impl Drop for TerminateOnDrop {
    fn drop(&mut self) {
        let _may_have_exited = signal("-TERM", &self.0.to_string());
    }
}

fn keep_only_report(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name() != "report.html") {
        let path = entry.path();
        let _best_effort = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
}
