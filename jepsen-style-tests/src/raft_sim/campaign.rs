//! Runs the Raft simulator on a range of seeds, and parses its command line.

use std::ops::Range;
use std::process::ExitCode;

use parking_lot::Mutex;

use super::{ALL, RaftFault, RunStats, run};
use crate::seeds::{FailedSeed, parse_fault, parse_number, parse_range, parse_seed, run_all};

/// The usage text.
pub const USAGE: &str = "raft-sim [--seeds A..B] [--fault NAME] [--threads N]\n\
                         raft-sim --seed S [--fault NAME]      (or SEED=S)";

/// A campaign from the command line stops after this many seeds have failed.
const MAX_FAILURES: usize = 10;

/// A set of simulator runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The deliberate bug to enable, if any. It tests that the simulator detects violations.
    pub planted: Option<RaftFault>,
    /// The number of worker threads.
    pub threads: u64,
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
                "--fault" => campaign.planted = Some(parse_fault(value()?, &ALL)?),
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(campaign)
    }

    /// Runs all seeds, stopping early after `max_failures` failures.
    pub fn run(&self, max_failures: usize) -> CampaignResult {
        let totals = Mutex::new(CampaignResult::default());
        let failed = run_all(&self.seeds, self.threads, max_failures, |seed| {
            let report = run(seed, self.planted);
            let mut totals = totals.lock();
            totals.seeds += 1;
            totals.stats.add(report.stats);
            report.violation
        });
        CampaignResult { failed, ..totals.into_inner() }
    }

    /// Runs the campaign and prints the results.
    pub fn run_and_print(&self) -> ExitCode {
        let result = self.run(MAX_FAILURES);
        println!("{} seeds: {:?}", result.seeds, result.stats);
        for failed in &result.failed {
            println!("{}", self.describe_failure(failed));
        }
        if result.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Describes a failure, with the command that reproduces it.
    pub fn describe_failure(&self, failed: &FailedSeed) -> String {
        let FailedSeed { seed, violation } = failed;
        let fault = match self.planted {
            Some(planted) => format!(" --features planted-faults -- --fault {planted:?}"),
            None => String::new(),
        };
        format!(
            "seed {seed} failed: {violation}\n  reproduce: SEED={seed} cargo run -p tollgate-jepsen --bin raft-sim{fault}"
        )
    }
}
