//! Performance goals for traffic that needs no dialect translation, and whether this run met them. A missed goal does
//! not fail the build, because results on a shared machine are too noisy.

use crate::comparison::{Comparison, Metric};
use crate::idle::{IdleMemory, IdleResult};
use crate::measure::Memory;
use crate::targets::TargetKind;

/// All results of a run. Parts that did not run are empty.
#[derive(Default)]
pub(crate) struct Results {
    pub(crate) plain: Vec<Comparison>,
    pub(crate) bursts: Vec<Comparison>,
    pub(crate) paced: Vec<Comparison>,
    pub(crate) idle: Vec<IdleResult>,
    pub(crate) resident: Vec<(TargetKind, Memory)>,
}

/// The goal for one metric.
struct Goal {
    name: &'static str,
    limit: Limit,
    unit: &'static str,
}

/// A limit and its direction.
#[derive(Clone, Copy)]
enum Limit {
    AtLeast(f64),
    AtMost(f64),
    Under(f64),
}

/// The worst value, and the setting in which it was measured.
struct Worst {
    value: f64,
    setting: String,
    /// The bare proxy's value in that setting, unless the goal is a ratio to it.
    bare: Option<f64>,
}

const REQUESTS: Goal =
    Goal { name: "requests per second vs bare hyper", limit: Limit::AtLeast(0.6), unit: "x" };
const CPU: Goal = Goal { name: "CPU per request vs bare hyper", limit: Limit::AtMost(1.5), unit: "x" };
const STREAM: Goal =
    Goal { name: "added latency of 20 chunks (p50)", limit: Limit::AtMost(1.0), unit: " ms" };
const CHUNK: Goal = Goal { name: "CPU per chunk, unpaced streams", limit: Limit::AtMost(10.0), unit: " us" };
const IDLE_STREAM: Goal = Goal { name: "memory of an idle stream", limit: Limit::Under(64.0), unit: " KiB" };
const RESIDENT: Goal = Goal { name: "resident memory", limit: Limit::Under(45.0), unit: " MiB" };

/// Prints each goal with the worst measured value.
pub(crate) fn print(results: &Results) {
    println!("\ngoals for tollgate, each compared with the worst result above");
    for (goal, metric) in [(REQUESTS, Metric::PerSecond), (CPU, Metric::Cpu)] {
        let ratio = |comparison: &Comparison, kind| {
            comparison.ratio_to_bare(kind, metric).filter(|_| kind == TargetKind::Tollgate)
        };
        goal.print(goal.worst(&results.plain, ratio));
    }
    // Use only settings that do not saturate the machine: one unpaced stream, and paced streams except the largest.
    let unsaturated = results.bursts.iter().take(1).chain(results.paced.iter().take(2));
    let added_ms = |comparison: &Comparison, kind| Some(comparison.added(kind, Metric::TotalP50)? / 1000.0);
    STREAM.print(STREAM.worst(unsaturated, added_ms));
    CHUNK.print(CHUNK.worst(&results.bursts, |comparison, kind| comparison.value(kind, Metric::ChunkCpu)));
    IDLE_STREAM.print(idle(&results.idle));
    let own = results.resident.iter().find(|(kind, _)| *kind == TargetKind::Tollgate);
    RESIDENT.print(own.map(|(_, memory)| resident(*memory)));
}

fn idle(rows: &[IdleResult]) -> Option<Worst> {
    let memory_of = |kind: TargetKind| rows.iter().find(|row| row.kind == kind)?.memory.as_ref().ok();
    let own = memory_of(TargetKind::Tollgate)?;
    Some(Worst {
        value: own.per_stream_kib(),
        setting: format!("{} streams", own.streams),
        bare: memory_of(TargetKind::Bare).map(IdleMemory::per_stream_kib),
    })
}

fn resident(memory: Memory) -> Worst {
    let now_mib = memory.now_kib / 1024.0;
    Worst {
        value: memory.peak_kib / 1024.0,
        setting: format!("the peak with up to 64 connections; {now_mib:.1} MiB after"),
        bare: None,
    }
}

impl Goal {
    /// Finds Tollgate's worst value. `value` returns the value of one target in one comparison.
    fn worst<'a>(
        &self,
        comparisons: impl IntoIterator<Item = &'a Comparison>,
        value: impl Fn(&Comparison, TargetKind) -> Option<f64>,
    ) -> Option<Worst> {
        let measured = comparisons.into_iter().filter_map(|comparison| {
            Some(Worst {
                value: value(comparison, TargetKind::Tollgate)?,
                setting: comparison.title.clone(),
                bare: value(comparison, TargetKind::Bare),
            })
        });
        measured.reduce(|a, b| {
            let b_is_worse = match self.limit {
                Limit::AtLeast(_) => b.value < a.value,
                Limit::AtMost(_) | Limit::Under(_) => b.value > a.value,
            };
            if b_is_worse { b } else { a }
        })
    }

    fn print(&self, worst: Option<Worst>) {
        let Self { name, limit, unit } = self;
        let wanted = match limit {
            Limit::AtLeast(limit) => format!("at least {limit}{unit}"),
            Limit::AtMost(limit) => format!("at most {limit}{unit}"),
            Limit::Under(limit) => format!("under {limit}{unit}"),
        };
        let Some(Worst { value, setting, bare }) = worst else {
            println!("  not measured  {name:<36} {wanted}");
            return;
        };
        let reached = match *limit {
            Limit::AtLeast(limit) => value >= limit,
            Limit::AtMost(limit) => value <= limit,
            Limit::Under(limit) => value < limit,
        };
        let verdict = if reached { "reached" } else { "NOT REACHED" };
        let bare = bare.map_or_else(String::new, |bare| format!("; bare hyper {bare:.2}{unit}"));
        println!("  {verdict:<13} {name:<36} {wanted:<16} {value:.2}{unit} ({setting}{bare})");
    }
}
