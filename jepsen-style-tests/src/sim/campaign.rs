//! Runs the quota simulator on a range of seeds or traces one seed, and parses its command line.

use std::fmt::Write as _;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use tollgate_ratelimit::fault::{self, PlantedFault};

use super::minimise::minimise;
use super::plan::Plan;
use super::world::RunStats;
use super::{Tracing, run};
use crate::properties::Violation;

/// The usage text.
pub const USAGE: &str = "sim [--seeds A..B] [--events N] [--fault NAME] [--threads N]\n\
                         sim --seed S [--trace] [--events N] [--fault NAME]      (or SEED=S)";

/// The number of final trace lines to print. Earlier lines rarely show the cause.
const TRACE_LINES: usize = 400;
/// The maximum number of runs for minimising a failing plan.
const MINIMISE_RUNS: usize = 400;

/// The command-line options.
#[derive(Clone, Debug)]
pub struct Options {
    seeds: Range<u64>,
    events: u64,
    fault: Option<PlantedFault>,
    tracing: Tracing,
    threads: u64,
}

impl Options {
    /// Parses the command-line arguments. `seed` is the value of the `SEED` environment variable.
    pub fn parse(args: &[String], seed: Option<&str>) -> Result<Self, String> {
        let mut options =
            Self { seeds: 0..500, events: 10_000, fault: None, tracing: Tracing::Off, threads: 2 };
        if let Some(seed) = seed {
            options.seeds = parse_seed(seed)?;
        }
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut value = || args.next().ok_or_else(|| format!("expected a value after {arg}"));
            match arg.as_str() {
                "--seeds" => options.seeds = parse_range(value()?)?,
                "--seed" => options.seeds = parse_seed(value()?)?,
                "--events" => options.events = parse_number(value()?)?,
                "--threads" => options.threads = parse_number(value()?)?.max(1),
                "--fault" => options.fault = Some(parse_fault(value()?)?),
                "--trace" => options.tracing = Tracing::On,
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(options)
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

fn parse_fault(name: &str) -> Result<PlantedFault, String> {
    crate::planted::require()?;
    let found = fault::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
    found.ok_or_else(|| format!("unknown fault `{name}`; expected one of {:?}", fault::ALL))
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct FailedSeed {
    /// The seed.
    pub seed: u64,
    /// The violation that the run found.
    pub violation: Violation,
}

/// A set of simulator runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The number of events per run before the faults end.
    pub events: u64,
    /// The planted fault, if any.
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
    /// Runs all seeds, stopping early after `max_failures` failures.
    pub fn run(&self, max_failures: usize) -> CampaignResult {
        std::panic::set_hook(Box::new(|_| {})); // Panics are reported as violations.
        let next = AtomicU64::new(self.seeds.start);
        let result = Mutex::new(CampaignResult::default());
        std::thread::scope(|scope| {
            for _ in 0..self.threads {
                scope.spawn(|| {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        let enough = lock(&result).failed.len() >= max_failures;
                        if seed >= self.seeds.end || enough {
                            return;
                        }
                        let report = run(&Plan::new(seed, self.events), self.fault, Tracing::Off);
                        let mut result = lock(&result);
                        result.seeds += 1;
                        result.events += report.events;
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
}

fn lock(result: &Mutex<CampaignResult>) -> std::sync::MutexGuard<'_, CampaignResult> {
    result.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs the campaign that `options` describes and prints the results.
pub fn run_and_print(options: &Options) -> ExitCode {
    let Options { seeds, events, fault, tracing, threads } = options.clone();
    let campaign = Campaign { seeds: seeds.clone(), events, fault, threads };
    let result = campaign.run(10);
    println!("{} seeds, {} events: {:?}", result.seeds, result.events, result.stats);
    for FailedSeed { seed, violation } in &result.failed {
        println!("seed {seed} failed: {violation}");
    }
    let Some(first) = result.failed.first() else {
        if tracing == Tracing::On {
            run(&Plan::new(seeds.start, events), fault, tracing)
                .trace
                .iter()
                .for_each(|line| println!("{line}"));
        }
        return ExitCode::SUCCESS;
    };
    print!("{}", minimised_trace(first.seed, events, fault));
    ExitCode::FAILURE
}

/// Minimises a failing seed's plan, and formats the remaining actions and their trace.
pub fn minimised_trace(seed: u64, events: u64, fault: Option<PlantedFault>) -> String {
    let shortest = minimise(&Plan::new(seed, events), fault, MINIMISE_RUNS);
    let report = run(&shortest, fault, Tracing::On);
    let mut text = format!("\nSEED={seed}, minimised to {} actions:\n", shortest.actions.len());
    for action in &shortest.actions {
        _ = writeln!(text, "{:>8} {:?}", action.at_ms, action.kind);
    }
    text.push_str("\ntrace:\n");
    let skipped = report.trace.len().saturating_sub(TRACE_LINES);
    for line in &report.trace[skipped..] {
        text.push_str(line);
        text.push('\n');
    }
    if let Some(violation) = report.violation {
        _ = writeln!(text, "{violation}");
    }
    text
}
