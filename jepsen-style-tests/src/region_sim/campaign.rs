//! Runs the region simulator on a range of seeds, and parses its command line.

use std::ops::Range;
use std::process::ExitCode;

use super::plan::Plan;
use super::run;
use crate::seeds::{FailedSeed, parse_number, parse_range, parse_seed, run_all};
use crate::world::config::Version;

/// The usage text.
pub const USAGE: &str = "region-sim [--seeds A..B | --seed S] [--threads N]";
/// A campaign stops after this many failures.
const MAX_FAILURES: usize = 10;

/// A set of simulator runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The number of worker threads.
    pub threads: u64,
}

impl Campaign {
    /// Parses the command-line arguments.
    pub fn parse(args: &[String]) -> Result<Self, String> {
        let mut campaign = Self { seeds: 0..300, threads: 2 };
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("expected a value after {arg}"));
            match arg.as_str() {
                "--seeds" => campaign.seeds = parse_range(value()?)?,
                "--seed" => campaign.seeds = parse_seed(value()?)?,
                "--threads" => campaign.threads = parse_number(value()?)?.max(1),
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(campaign)
    }

    /// Runs the plan of each seed, and returns the failures.
    pub fn run(&self) -> Vec<FailedSeed> {
        run_all(&self.seeds, self.threads, MAX_FAILURES, |seed| run(&Plan::new(seed), Version::Current).err())
    }

    /// Runs the campaign and prints each failure with its plan.
    pub fn run_and_print(&self) -> ExitCode {
        let failed = self.run();
        for FailedSeed { seed, violation } in &failed {
            println!("seed {seed} failed: {violation}\n  {:?}", Plan::new(*seed));
        }
        println!("seeds {:?}: {} failed", self.seeds, failed.len());
        if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}
