//! Runs one seed. The outer process creates the hosts, re-executes itself on the clients' host, and removes the hosts
//! whatever the result, so a run that panics or is interrupted leaves nothing behind.

use std::path::Path;

use super::hosts::Site;
use super::machine::{self, INTERRUPTED, Signals};
use super::network::{Host, Network};
use super::promises::PROMISES;
use super::schedule::{KINDS, Kind, Plan};
use super::wish::Wish;
use super::{report, run};

/// The maximum number of violations printed per property. The report has all of them.
const MOST_PRINTED: usize = 8;
/// The environment variable that passes the outer process's id to the inner process.
const OUTSIDE: &str = "TOLLGATE_REAL_OUTSIDE";

/// The outer process's id, if this is the inner process.
pub(super) fn outside_of() -> Option<String> {
    std::env::var(OUTSIDE).ok()
}

pub(super) async fn outside(wish: &Wish, plan: &Plan, out: &Path) -> Result<u8, String> {
    if let (Some(binary), Some(_)) = (&wish.binary, &wish.planted) {
        machine::require_planted_faults(binary)?;
    }
    // From here on, a signal ends the run but lets this process clean up first.
    let mut signals = Signals::new()?;
    let process = std::process::id().to_string();
    let hosts = Network::new(&process, plan.nodes).make()?;
    let [program, before @ ..] = hosts.0.on(Host::Clients);
    let this = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = tokio::process::Command::new(program);
    command.args(before).arg(this).args(wish.options(plan)).arg("--out").arg(out).env(OUTSIDE, &process);
    let mut inside = command.spawn().map_err(|error| error.to_string())?;
    tokio::select! {
        ended = inside.wait() => {
            let code = ended.map_err(|error| error.to_string())?.code();
            Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(INTERRUPTED))
        }
        interrupted = signals.any() => Ok(interrupted),
    }
}

pub(super) async fn inside(wish: &Wish, process: &str) -> Result<u8, String> {
    let (Some(binary), Some(folder)) = (wish.binary.clone(), wish.out.clone()) else {
        return Err(format!("{OUTSIDE} is for internal use; unset it"));
    };
    let plan = wish.plan(wish.seeds.0, &KINDS.map(|(_, kind)| kind));
    let site = Site {
        network: Network::new(process, plan.nodes),
        nodes: plan.nodes,
        distance_ms: wish.distance_ms,
        is_idle: wish.is_idle,
        binary,
        older: wish.older.clone(),
        clocks: machine::clocks().filter(|_| plan.kinds.contains(&Kind::Clock)),
        planted: wish.planted.clone(),
        folder,
    };
    let build = if cfg!(debug_assertions) { "" } else { "--release " };
    let again =
        format!("cargo run {build}-p tollgate-jepsen --bin real -- {}", wish.options(&plan).join(" "));
    println!("{again}\nlogs in {}", site.folder.display());
    let history = run::run(&site, &plan).await?;
    let written = serde_json::to_string(&history).map_err(|error| error.to_string())?;
    site.write("history.json", &written)?;
    let verdicts: Vec<_> = PROMISES.iter().map(|promise| (promise.name, (promise.check)(&history))).collect();
    site.write("report.html", &report::page(&history, &verdicts, plan.seed, &again))?;
    println!("{}", report::summary(&history));
    for (name, broken) in &verdicts {
        println!("{} {name}", if broken.is_empty() { "holds " } else { "BROKEN" });
        for what in broken.iter().take(MOST_PRINTED) {
            println!("         {what}");
        }
    }
    println!("{}", site.folder.join("report.html").display());
    Ok(u8::from(verdicts.iter().any(|(_, broken)| !broken.is_empty())))
}
