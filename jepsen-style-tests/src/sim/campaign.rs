//! Runs the quota simulator on a range of seeds or traces one seed, and parses its command line.

use std::fmt::Write as _;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use tollgate_ratelimit::fault::{self, Fault};

use super::minimise::minimise;
use super::plan::Plan;
use super::world::Figures;
use super::{Tracing, run};
use crate::properties::Violated;

/// The usage text.
pub const USAGE: &str = "sim [--seeds A..B] [--events N] [--fault NAME] [--threads N]\n\
                         sim --seed S [--trace] [--events N] [--fault NAME]      (or SEED=S)";

/// The number of final trace lines to print. Earlier lines rarely show the cause.
const LINES: usize = 400;
/// The maximum number of runs for minimising a failing plan.
const TRIES: usize = 400;

/// The command-line options.
#[derive(Clone, Debug)]
pub struct Wish {
    seeds: Range<u64>,
    events: u64,
    fault: Option<Fault>,
    tracing: Tracing,
    threads: u64,
}

impl Wish {
    /// Parses the command-line arguments. `seed` is the value of the `SEED` environment variable.
    pub fn read(words: &[String], seed: Option<&str>) -> Result<Self, String> {
        let mut wish = Self { seeds: 0..500, events: 10_000, fault: None, tracing: Tracing::Off, threads: 2 };
        if let Some(seed) = seed {
            wish.seeds = one(seed)?;
        }
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("expected a value after {word}"));
            match word.as_str() {
                "--seeds" => wish.seeds = range(value()?)?,
                "--seed" => wish.seeds = one(value()?)?,
                "--events" => wish.events = number(value()?)?,
                "--threads" => wish.threads = number(value()?)?.max(1),
                "--fault" => wish.fault = Some(named(value()?)?),
                "--trace" => wish.tracing = Tracing::On,
                other => return Err(format!("unknown option `{other}`")),
            }
        }
        Ok(wish)
    }
}

fn number(text: &str) -> Result<u64, String> {
    text.replace('_', "").parse().map_err(|_| format!("expected a number, got `{text}`"))
}

fn one(text: &str) -> Result<Range<u64>, String> {
    let seed = number(text)?;
    Ok(seed..seed + 1)
}

fn range(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or_else(|| format!("expected A..B, got `{text}`"))?;
    Ok(number(from)?..number(to)?)
}

fn named(name: &str) -> Result<Fault, String> {
    crate::planted::require()?;
    let found = fault::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
    found.ok_or_else(|| format!("unknown fault `{name}`; expected one of {:?}", fault::ALL))
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// The violation that the run found.
    pub violated: Violated,
}

/// A set of simulator runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The seeds to run.
    pub seeds: Range<u64>,
    /// The number of events per run before the faults end.
    pub events: u64,
    /// The planted fault, if any.
    pub fault: Option<Fault>,
    /// The number of worker threads.
    pub threads: u64,
}

/// The results of a campaign.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The total number of events.
    pub events: u64,
    /// Failures, sorted by seed.
    pub failed: Vec<Failed>,
    /// Event counts over all runs.
    pub figures: Figures,
}

impl Campaign {
    /// Runs all seeds, stopping early after `max_failures` failures.
    pub fn run(&self, most_failures: usize) -> Found {
        std::panic::set_hook(Box::new(|_| {})); // Panics are reported as violations.
        let next = AtomicU64::new(self.seeds.start);
        let found = Mutex::new(Found::default());
        std::thread::scope(|scope| {
            for _ in 0..self.threads {
                scope.spawn(|| {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        let enough = lock(&found).failed.len() >= most_failures;
                        if seed >= self.seeds.end || enough {
                            return;
                        }
                        let report = run(&Plan::new(seed, self.events), self.fault, Tracing::Off);
                        let mut found = lock(&found);
                        found.seeds += 1;
                        found.events += report.events;
                        found.figures.add(report.figures);
                        found.failed.extend(report.violated.map(|violated| Failed { seed, violated }));
                    }
                });
            }
        });
        drop(std::panic::take_hook()); // The caller's own panics must be visible.
        let mut found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
        found.failed.sort_by_key(|failed| failed.seed);
        found
    }
}

fn lock(found: &Mutex<Found>) -> std::sync::MutexGuard<'_, Found> {
    found.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs the campaign that `options` describes and prints the results.
pub fn grant(wish: &Wish) -> ExitCode {
    let Wish { seeds, events, fault, tracing, threads } = wish.clone();
    let campaign = Campaign { seeds: seeds.clone(), events, fault, threads };
    let found = campaign.run(10);
    println!("{} seeds, {} events: {:?}", found.seeds, found.events, found.figures);
    for Failed { seed, violated } in &found.failed {
        println!("seed {seed} failed: {violated}");
    }
    let Some(first) = found.failed.first() else {
        if tracing == Tracing::On {
            run(&Plan::new(seeds.start, events), fault, tracing)
                .trace
                .iter()
                .for_each(|line| println!("{line}"));
        }
        return ExitCode::SUCCESS;
    };
    print!("{}", story(first.seed, events, fault));
    ExitCode::FAILURE
}

/// Minimises a failing seed's plan, and formats the remaining actions and their trace.
pub fn story(seed: u64, events: u64, fault: Option<Fault>) -> String {
    let shortest = minimise(&Plan::new(seed, events), fault, TRIES);
    let report = run(&shortest, fault, Tracing::On);
    let mut text = format!("\nSEED={seed}, minimised to {} actions:\n", shortest.actions.len());
    for action in &shortest.actions {
        _ = writeln!(text, "{:>8} {:?}", action.at_ms, action.what);
    }
    text.push_str("\ntrace:\n");
    let skipped = report.trace.len().saturating_sub(LINES);
    for line in &report.trace[skipped..] {
        text.push_str(line);
        text.push('\n');
    }
    if let Some(violated) = report.violated {
        _ = writeln!(text, "{violated}");
    }
    text
}
