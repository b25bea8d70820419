//! Runs one seed. The outer process creates the hosts, re-executes itself on the clients' host, and removes the hosts
//! whatever the result, so a run that panics or is interrupted leaves nothing behind.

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

pub(super) async fn run_outer(options: &Options, plan: &Plan, out: &Path) -> Result<u8, String> {
    if let (Some(binary), Some(_)) = (&options.binary, &options.planted) {
        machine::require_planted_faults(binary)?;
    }
    let args = options.to_args(plan).into_iter().map(OsString::from).chain(["--out".into(), out.into()]);
    run_on_new_hosts(plan.nodes, args.collect()).await
}

/// Creates the hosts, and runs this program with `args` on that of the clients.
pub(super) async fn run_on_new_hosts(nodes: usize, args: Vec<OsString>) -> Result<u8, String> {
    // From here on, a signal ends the run but lets this process clean up first.
    let mut signals = Signals::new()?;
    let pid = std::process::id().to_string();
    let hosts = Network::new(&pid, nodes).create()?;
    let [program, prefix @ ..] = hosts.0.exec_on(Host::Clients);
    let this = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = tokio::process::Command::new(program);
    command.args(prefix).arg(this).args(args).env(OUTER_PID_VAR, &pid);
    let mut inner = command.spawn().map_err(|error| error.to_string())?;
    tokio::select! {
        status = inner.wait() => {
            let code = status.map_err(|error| error.to_string())?.code();
            Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(EXIT_INTERRUPTED))
        }
        interrupted = signals.any() => Ok(interrupted),
    }
}

pub(super) async fn run_inner(options: &Options, pid: &str) -> Result<u8, String> {
    let (Some(binary), Some(directory)) = (options.binary.clone(), options.out.clone()) else {
        return Err(format!("{OUTER_PID_VAR} is for internal use; unset it"));
    };
    let plan = options.plan(options.seeds.0, &KINDS.map(|(_, kind)| kind));
    let shifts_clocks = plan.kinds.iter().any(|kind| matches!(kind, FaultKind::Clock | FaultKind::Boot));
    let testbed = Testbed {
        network: Network::new(pid, plan.nodes),
        nodes: plan.nodes,
        distance_ms: options.distance_ms,
        is_idle: options.is_idle,
        binary,
        older: options.older.clone(),
        faketime: machine::find_faketime().filter(|_| shifts_clocks),
        slow_disks: plan.kinds.contains(&FaultKind::Slow).then(|| Arc::new(SlowDisks::build())),
        planted: options.planted.clone(),
        directory,
    };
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
    Ok(u8::from(verdicts.iter().any(|(_, violations)| !violations.is_empty())))
}
