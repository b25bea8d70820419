//! Runs the Raft simulator on a range of seeds, and parses its command line.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::{ALL, RaftFault, RunStats, run};
use crate::properties::Violation;

/// The usage text.
pub const USAGE: &str = "raft-sim [--seeds A..B] [--fault NAME] [--threads N]\n\
                         raft-sim --seed S [--fault NAME]      (or SEED=S)";

/// A set of simulator runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The planted fault, if any.
    pub planted: Option<RaftFault>,
    /// The number of worker threads.
    pub threads: u64,
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct FailedSeed {
    /// The seed.
    pub seed: u64,
    /// The violation that the run found.
    pub violation: Violation,
}

/// The results of a campaign.
#[derive(Clone, Debug, Default)]
pub struct CampaignResult {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// Failures, sorted by seed.
    pub failed: Vec<FailedSeed>,
    /// Event counts over all runs.
    pub stats: RunStats,
}

impl Campaign {
    /// Parses the command-line arguments. `seed` is the value of the `SEED` environment variable.
    pub fn parse(args: &[String], seed: Option<&str>) -> Result<Self, String> {
        let mut campaign = Self { seeds: 0..300, planted: None, threads: 2 };
        if let Some(seed) = seed {
            campaign.seeds = parse_seed(seed)?;
        }
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("expected a value after {arg}"));
            match arg.as_str() {
                "--seeds" => campaign.seeds = parse_range(value()?)?,
                "--seed" => campaign.seeds = parse_seed(value()?)?,
                "--threads" => campaign.threads = parse_number(value()?)?.max(1),
                "--fault" => campaign.planted = Some(parse_fault(value()?)?),
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(campaign)
    }

    /// Runs all seeds, stopping early after `max_failures` failures.
    pub fn run(&self, max_failures: usize) -> CampaignResult {
        std::panic::set_hook(Box::new(|_| {})); // Panics are reported as violations.
        let next = AtomicU64::new(self.seeds.start);
        let result = Mutex::new(CampaignResult::default());
        let lock = || result.lock().unwrap_or_else(PoisonError::into_inner);
        std::thread::scope(|scope| {
            for _ in 0..self.threads {
                scope.spawn(|| {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed >= self.seeds.end || lock().failed.len() >= max_failures {
                            return;
                        }
                        let report = run(seed, self.planted);
                        let mut result = lock();
                        result.seeds += 1;
                        result.stats.add(report.stats);
                        result
                            .failed
                            .extend(report.violation.map(|violation| FailedSeed { seed, violation }));
                    }
                });
            }
        });
        drop(std::panic::take_hook()); // The caller's own panics must be visible.
        let mut result = result.into_inner().unwrap_or_else(PoisonError::into_inner);
        result.failed.sort_by_key(|failed| failed.seed);
        result
    }

    /// Runs the campaign and prints the results.
    pub fn run_and_print(&self) -> ExitCode {
        let result = self.run(10);
        println!("{} seeds: {:?}", result.seeds, result.stats);
        for failed in &result.failed {
            println!("{}", self.describe_failure(failed));
        }
        if result.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Describes a failure, with the command that reproduces it.
    pub fn describe_failure(&self, failed: &FailedSeed) -> String {
        let FailedSeed { seed, violation } = failed;
        let fault = self
            .planted
            .map_or(String::new(), |planted| format!(" --features planted-faults -- --fault {planted:?}"));
        format!(
            "seed {seed} failed: {violation}\n  reproduce: SEED={seed} cargo run -p tollgate-jepsen --bin raft-sim{fault}"
        )
    }
}

fn parse_number(text: &str) -> Result<u64, String> {
    text.replace('_', "").parse().map_err(|_| format!("expected a number, got `{text}`"))
}

fn parse_seed(text: &str) -> Result<Range<u64>, String> {
    let seed = parse_number(text)?;
    Ok(seed..seed + 1)
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or_else(|| format!("expected A..B, got `{text}`"))?;
    Ok(parse_number(from)?..parse_number(to)?)
}

fn parse_fault(name: &str) -> Result<RaftFault, String> {
    crate::planted::require()?;
    let found = ALL.into_iter().find(|planted| format!("{planted:?}") == name);
    found.ok_or_else(|| format!("unknown fault `{name}`; expected one of {ALL:?}"))
}
