//! Measures how much of a small request limit a simulated cluster serves. A limit of a few requests is hard to divide
//! among nodes, so a cluster may refuse requests that the limit allows.
//!
//! Each run is compared with an *ideal counter*: one central counter that gets the same arrivals and decides each of
//! them at once. `compare` does one run. `print` runs every combination of cluster layout, window, limit and load.

use std::collections::BTreeMap;

use super::plan::{Kind, Plan, Traffic};
use super::{Outcome, run};
use crate::world::config::Version;

/// The kinds of window that are compared.
pub const KINDS: [Kind; 5] =
    [Kind::EverySecond, Kind::Rolling(1_000), Kind::Rolling(15_000), Kind::EveryMinute, Kind::Lifetime];
/// The limits that are compared.
pub const LIMITS: [u64; 13] = [1, 2, 3, 4, 7, 9, 10, 11, 12, 14, 15, 20, 100];
/// The loads that are compared.
pub const LOADS: [Load; 5] = [
    Load { is_random: false, percent: 81 },
    Load { is_random: false, percent: 99 },
    Load { is_random: true, percent: 70 },
    Load { is_random: false, percent: 290 },
    Load { is_random: true, percent: 300 },
];
/// A run lasts for this many periods of its window, and at most `MAX_LENGTH_MS`.
const PERIODS: u64 = 150;
const MAX_LENGTH_MS: u64 = 600_000;
/// In a run with fewer requests, one of them is more than a percent of the result.
const MIN_PRECISE_REQUESTS: u64 = 100;
/// If the cluster serves less than the ideal counter in an imprecise run, the run is repeated this many times as long.
const LONG_RUN_FACTOR: u64 = 10;
/// The traffic under a lifetime budget is spread over this time.
const LIFETIME_MS: u64 = 60_000;

/// The traffic of a run.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// Whether requests arrive at random times. Otherwise they are evenly spaced.
    pub is_random: bool,
    /// The request rate, as a percentage of the limit.
    pub percent: u64,
}

/// The cluster of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A single node.
    OneNode,
    /// Three nodes in one region.
    OneRegion,
    /// Nine nodes in three regions, which lease from the leader.
    ThreeRegions,
    /// Nine nodes in three regions, which lease from their regional groups.
    Groups,
}

/// The result of one run.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// The requests that the cluster has served.
    pub served: u64,
    /// The requests that the ideal counter would have served.
    pub ideal: u64,
    /// The median wait of the served requests.
    pub median_wait_ms: u64,
}

impl Layout {
    /// All layouts.
    pub const ALL: [Self; 4] = [Self::OneNode, Self::OneRegion, Self::ThreeRegions, Self::Groups];

    fn plan(self, kind: Kind, limit: u64) -> Plan {
        let three_regions = Plan { has_groups: self == Self::Groups, ..Plan::healthy(kind, limit) };
        let in_one_region =
            |count| Plan { nodes: [count, 0, 0], latency_ms: 2, step_ms: 2, ..three_regions.clone() };
        match self {
            Self::OneNode => in_one_region(1),
            Self::OneRegion => in_one_region(3),
            Self::ThreeRegions | Self::Groups => three_regions,
        }
    }
}

impl Comparison {
    /// The served requests, in thousandths of the ideal counter's.
    pub fn per_mille(self) -> u64 {
        (1_000 * self.served).checked_div(self.ideal).unwrap_or(1_000)
    }
}

/// Runs one load against one limit.
///
/// # Panics
/// If the run violates a property.
pub fn compare(layout: Layout, kind: Kind, limit: u64, load: Load) -> Comparison {
    let period_ms = period_ms(kind);
    let mut plan = layout.plan(kind, limit);
    plan.length_ms =
        if kind == Kind::Lifetime { period_ms } else { (PERIODS * period_ms).min(MAX_LENGTH_MS) };
    // The time between requests, if `load.percent` percent of `limit` arrive per period.
    let interval_us = period_ms * 1_000 * 100 / (load.percent * limit);
    plan.traffic = Traffic { is_random: load.is_random, interval_us, ..plan.traffic };

    let comparison = compare_plan(&plan);
    let is_imprecise = comparison.ideal < MIN_PRECISE_REQUESTS && comparison.served < comparison.ideal;
    // A lifetime budget is used up once, so a longer run would have no more requests.
    if is_imprecise && kind != Kind::Lifetime {
        plan.length_ms *= LONG_RUN_FACTOR;
        return compare_plan(&plan);
    }
    comparison
}

/// Runs a plan whose limit does not change.
///
/// # Panics
/// If the run violates a property.
pub fn compare_plan(plan: &Plan) -> Comparison {
    let Outcome { admitted, refused } =
        run(plan, Version::Current).unwrap_or_else(|violation| panic!("{plan:?}: {violation:?}"));
    let mut arrivals_ms: Vec<u64> = admitted.iter().map(|admission| admission.arrived_ms).collect();
    arrivals_ms.extend(refused.iter().map(|refusal| refusal.arrived_ms));
    arrivals_ms.sort_unstable();
    let mut waits_ms: Vec<u64> = admitted.iter().map(|admission| admission.wait_ms).collect();
    waits_ms.sort_unstable();
    Comparison {
        served: admitted.len() as u64,
        ideal: serve_ideally(plan, &arrivals_ms),
        median_wait_ms: waits_ms.get(waits_ms.len() / 2).copied().unwrap_or(0),
    }
}

const fn period_ms(kind: Kind) -> u64 {
    match kind {
        Kind::EverySecond => 1_000,
        Kind::EveryMinute => 60_000,
        Kind::Rolling(period_ms) => period_ms,
        Kind::Lifetime | Kind::Slots => LIFETIME_MS,
    }
}

/// The number of these arrivals that one counter would admit.
fn serve_ideally(plan: &Plan, arrivals_ms: &[u64]) -> u64 {
    if let Kind::Rolling(period_ms) = plan.kind {
        serve_from_token_bucket(plan.limit, period_ms, arrivals_ms)
    } else {
        serve_per_window(plan, arrivals_ms)
    }
}

/// The number of arrivals that are admitted if each window admits up to the limit.
fn serve_per_window(plan: &Plan, arrivals_ms: &[u64]) -> u64 {
    let start = plan.config(Version::Current).start;
    let window = plan.budget(plan.limit).window;
    let mut arrivals_by_window = BTreeMap::new();
    for arrived_ms in arrivals_ms {
        let span = window.span_at(start.plus(*arrived_ms));
        *arrivals_by_window.entry(span.map(|span| span.start)).or_insert(0) += 1;
    }
    arrivals_by_window.into_values().map(|arrivals: u64| arrivals.min(plan.limit)).sum()
}

/// The number of arrivals that a token bucket admits, if it holds `limit` requests and refills them in `period_ms`.
fn serve_from_token_bucket(limit: u64, period_ms: u64, arrivals_ms: &[u64]) -> u64 {
    // To avoid fractions, the level is scaled by `period_ms`: a request costs `period_ms`, and each millisecond refills
    // `limit`.
    let full = limit * period_ms;
    let mut level = full;
    let mut previous_ms = 0;
    let mut served = 0;
    for &arrived_ms in arrivals_ms {
        level = full.min(level + (arrived_ms - previous_ms) * limit);
        previous_ms = arrived_ms;
        if level >= period_ms {
            level -= period_ms;
            served += 1;
        }
    }
    served
}

/// Prints a Markdown table with a row per limit and a column per layout. Each cell has the worst results of all windows
/// and loads: the lowest percentage of the ideal counter's requests, and the longest median wait.
///
/// # Panics
/// If a run violates a property.
pub fn print() {
    println!(
        "| Limit | One node | One region | Three regions | With regional groups |\n{}|",
        "| --- ".repeat(5)
    );
    for limit in LIMITS {
        let mut cells = Vec::new();
        for layout in Layout::ALL {
            let mut per_mille = u64::MAX;
            let mut wait_ms = 0;
            for kind in KINDS {
                for load in LOADS {
                    let comparison = compare(layout, kind, limit, load);
                    per_mille = per_mille.min(comparison.per_mille());
                    wait_ms = wait_ms.max(comparison.median_wait_ms);
                }
            }
            cells.push(format!("{}.{} %, {wait_ms} ms", per_mille / 10, per_mille % 10));
        }
        println!("| {limit} | {} |", cells.join(" | "));
    }
}
