//! Runs one seed. The outer process creates the hosts, re-executes itself on the clients' host, and removes the hosts
//! whatever the result, so a run that panics or is interrupted leaves nothing behind.
//!
//! A *host* is a network namespace. The re-executed program is the *inner process*, which performs the run. The
//! functions that run either process return its exit code.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use tollgate_harness::slow_disk::SlowDisks;

use super::hosts::Testbed;
use super::machine::{self, EXIT_INTERRUPTED, Signals};
use super::network::{Host, Network};
use super::options::Options;
use super::properties::PROPERTIES;
use super::schedule::{FaultKind, KINDS, Plan};
use super::{report, run};

/// The maximum number of violations printed per property. The report has all of them.
const MAX_PRINTED: usize = 8;
/// The environment variable that passes the outer process's id to the inner process.
const OUTER_PID_VAR: &str = "TOLLGATE_REAL_OUTSIDE";

/// The outer process's id, if this is the inner process.
pub(super) fn outer_pid() -> Option<String> {
    std::env::var(OUTER_PID_VAR).ok()
}

/// Runs `plan` in an inner process, which writes its results to the directory `out`.
pub(super) async fn run_outer(options: &Options, plan: &Plan, out: &Path) -> Result<u8, String> {
    // `--planted` enables a deliberate bug, which the binary must have been built with.
    if let (Some(binary), Some(_)) = (&options.binary, &options.planted) {
        machine::require_planted_faults(binary)?;
    }
    let args = options.to_args(plan).into_iter().map(OsString::from).chain(["--out".into(), out.into()]);
    run_on_new_hosts(plan.nodes, args.collect()).await
}

/// Creates the hosts, and runs this program with `args` on the clients' host.
pub(super) async fn run_on_new_hosts(nodes: usize, args: Vec<OsString>) -> Result<u8, String> {
    // From here on, a signal ends the run but lets this process clean up first.
    let mut signals = Signals::new()?;
    let pid = std::process::id().to_string();
    // Dropping `hosts` kills their processes and removes them.
    let hosts = Network::new(&pid, nodes).create()?;
    // The command line is `ip netns exec NAMESPACE THIS_PROGRAM ARGS`.
    let [program, prefix @ ..] = hosts.0.exec_on(Host::Clients);
    let this = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = tokio::process::Command::new(program);
    command.args(prefix).arg(this).args(args).env(OUTER_PID_VAR, &pid);
    let mut inner = command.spawn().map_err(|error| error.to_string())?;
    tokio::select! {
        status = inner.wait() => {
            // A process that was ended by a signal has no exit code.
            let code = status.map_err(|error| error.to_string())?.code();
            Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(EXIT_INTERRUPTED))
        }
        interrupted = signals.any() => Ok(interrupted),
    }
}

/// Performs the run, checks the properties and writes the report. Returns 1 if a property is violated, and otherwise 0.
/// `pid` is the ID of the outer process, which is part of the hosts' names.
pub(super) async fn run_inner(options: &Options, pid: &str) -> Result<u8, String> {
    // The outer process always passes both options. If one is missing, a user has set the variable.
    let (Some(binary), Some(directory)) = (options.binary.clone(), options.out.clone()) else {
        return Err(format!("{OUTER_PID_VAR} is for internal use; unset it"));
    };
    // The outer process passes every choice of its plan as an option, so this yields the same plan.
    let plan = options.plan(options.seeds.0, &KINDS.map(|(_, kind)| kind));
    let shifts_clocks = plan.kinds.iter().any(|kind| matches!(kind, FaultKind::Clock | FaultKind::Boot));
    let testbed = Testbed {
        network: Network::new(pid, plan.nodes),
        nodes: plan.nodes,
        distance_ms: options.distance_ms,
        is_idle: options.is_idle,
        binary,
        older: options.older.clone(),
        faketime: if shifts_clocks { machine::find_faketime() } else { None },
        slow_disks: plan.kinds.contains(&FaultKind::Slow).then(|| Arc::new(SlowDisks::build())),
        planted: options.planted.clone(),
        directory,
    };

    // Print the command that reproduces this run.
    let build = if cfg!(debug_assertions) { "" } else { "--release " };
    let command_line =
        format!("cargo run {build}-p tollgate-jepsen --bin real -- {}", options.to_args(&plan).join(" "));
    println!("{command_line}\nlogs in {}", testbed.directory.display());

    let history = run::run(&testbed, &plan).await?;
    let json = serde_json::to_string(&history).map_err(|error| error.to_string())?;
    testbed.write("history.json", &json)?;
    let verdicts: Vec<_> =
        PROPERTIES.iter().map(|property| (property.name, (property.check)(&history))).collect();
    testbed.write("report.html", &report::page(&history, &verdicts, plan.seed, &command_line))?;
    println!("{}", report::summary(&history));
    for (name, violations) in &verdicts {
        println!("{} {name}", if violations.is_empty() { "holds " } else { "BROKEN" });
        for violation in violations.iter().take(MAX_PRINTED) {
            println!("         {violation}");
        }
    }
    println!("{}", testbed.directory.join("report.html").display());
    let is_violated = verdicts.iter().any(|(_, violations)| !violations.is_empty());
    Ok(u8::from(is_violated))
}
