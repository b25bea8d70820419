//! Runs the quota simulator on a range of seeds or traces one seed, and parses its command line.

use std::fmt::Write as _;
use std::ops::Range;
use std::process::ExitCode;

use parking_lot::Mutex;
use tollgate_ratelimit::fault::{self, PlantedFault};

use super::minimise::minimise;
use super::plan::{Cluster, Plan};
use super::{Tracing, churn, run};
use crate::seeds::{FailedSeed, parse_fault, parse_number, parse_range, parse_seed, run_all};
use crate::world::observation::RunStats;

/// The usage text.
pub const USAGE: &str = "sim [--seeds A..B] [--events N] [--fault NAME] [--threads N] [--combined] [--churn]\n\
                         sim --seed S [--trace] [--events N] [--fault NAME] [--combined] [--churn]      (or SEED=S)";

/// The number of final trace lines to print. Earlier lines rarely show the cause.
const TRACE_LINES: usize = 400;
/// The maximum number of runs for minimising a failing plan.
const MINIMISE_RUNS: usize = 400;

/// The command-line options.
#[derive(Clone, Debug)]
pub struct Options {
    campaign: Campaign,
    tracing: Tracing,
}

impl Options {
    /// Parses the command-line arguments. `seed` is the value of the `SEED` environment variable.
    pub fn parse(args: &[String], seed: Option<&str>) -> Result<Self, String> {
        let mut campaign = Campaign {
            cluster: Cluster::OneRegion,
            churn: Churn::Off,
            seeds: 0..500,
            events: 10_000,
            fault: None,
            threads: 2,
        };
        let mut tracing = Tracing::Off;
        if let Some(seed) = seed {
            campaign.seeds = parse_seed(seed)?;
        }
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("expected a value after {arg}"));
            match arg.as_str() {
                "--seeds" => campaign.seeds = parse_range(value()?)?,
                "--seed" => campaign.seeds = parse_seed(value()?)?,
                "--events" => campaign.events = parse_number(value()?)?,
                "--threads" => campaign.threads = parse_number(value()?)?.max(1),
                "--fault" => campaign.fault = Some(parse_fault(value()?, &fault::ALL)?),
                "--combined" => campaign.cluster = Cluster::Combined,
                "--churn" => campaign.churn = Churn::On,
                "--trace" => tracing = Tracing::On,
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(Self { campaign, tracing })
    }
}

/// Whether each run also has a machine that is absent for long, or is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Churn {
    /// No node is removed for its absence.
    Off,
    /// In each run, one node is removed for its absence.
    On,
}

/// A set of simulator runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The kind of cluster.
    pub cluster: Cluster,
    /// Whether machines come and go.
    pub churn: Churn,
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The number of events per run before the faults end.
    pub events: u64,
    /// A deliberate bug to enable in the code under test, which shows that the simulator detects it.
    pub fault: Option<PlantedFault>,
    /// The number of worker threads.
    pub threads: u64,
}

/// The results of a campaign.
#[derive(Clone, Debug, Default)]
pub struct CampaignResult {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The total number of events.
    pub events: u64,
    /// Failures, sorted by seed.
    pub failed: Vec<FailedSeed>,
    /// Event counts over all runs.
    pub stats: RunStats,
}

impl Campaign {
    /// The plan for a seed.
    pub fn plan(&self, seed: u64) -> Plan {
        let mut plan = Plan::new(self.cluster, seed, self.events);
        if self.churn == Churn::On {
            churn::add(&mut plan);
        }
        plan
    }

    /// Runs all seeds, stopping early after `max_failures` failures.
    pub fn run(&self, max_failures: usize) -> CampaignResult {
        let totals = Mutex::new(CampaignResult::default());
        let failed = run_all(&self.seeds, self.threads, max_failures, |seed| {
            let report = run(&self.plan(seed), self.fault, Tracing::Off);
            let mut totals = totals.lock();
            totals.seeds += 1;
            totals.events += report.events;
            totals.stats.add(report.stats);
            report.violation
        });
        CampaignResult { failed, ..totals.into_inner() }
    }
}

/// Runs the campaign that `options` describes and prints the results.
pub fn run_and_print(options: &Options) -> ExitCode {
    let campaign = &options.campaign;
    // Stop after 10 failures. Only the first one is minimised and traced.
    let result = campaign.run(10);
    println!("{} seeds, {} events: {:?}", result.seeds, result.events, result.stats);
    for FailedSeed { seed, violation } in &result.failed {
        println!("seed {seed} failed: {violation}");
    }
    let Some(first) = result.failed.first() else {
        if options.tracing == Tracing::On {
            for line in run(&campaign.plan(campaign.seeds.start), campaign.fault, Tracing::On).trace {
                println!("{line}");
            }
        }
        return ExitCode::SUCCESS;
    };
    print!("{}", minimised_trace(&campaign.plan(first.seed), campaign.fault));
    ExitCode::FAILURE
}

/// Minimises a failing plan, and formats the remaining actions and their trace.
pub fn minimised_trace(plan: &Plan, fault: Option<PlantedFault>) -> String {
    let shortest = minimise(plan, fault, MINIMISE_RUNS);
    let seed = plan.config.seed;
    let report = run(&shortest, fault, Tracing::On);
    let mut text = format!("\nSEED={seed}, minimised to {} actions:\n", shortest.actions.len());
    for planned in &shortest.actions {
        _ = writeln!(text, "{:>8} {:?}", planned.at_ms, planned.action);
    }
    text.push_str("\ntrace:\n");
    let skipped = report.trace.len().saturating_sub(TRACE_LINES);
    for line in &report.trace[skipped..] {
        _ = writeln!(text, "{line}");
    }
    if let Some(violation) = report.violation {
        _ = writeln!(text, "{violation}");
    }
    text
}
