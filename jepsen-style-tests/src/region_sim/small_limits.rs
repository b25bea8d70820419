//! Measures how well nine nodes in three regions share a small rate limit.

use super::plan::{Kind, Plan};
use super::{Outcome, run};
use crate::world::config::Version;

const LIMITS_PER_S: [u64; 6] = [1, 2, 4, 10, 20, 100];
/// The simulator treats any refusal of evenly spaced traffic at up to 80 % of the limit as a violation, and stops. To
/// measure refusals instead, the evenly spaced load is just above that.
const LOADS: [Load; 2] = [Load { is_random: false, percent: 81 }, Load { is_random: true, percent: 70 }];

/// The traffic of a run.
#[derive(Clone, Copy)]
struct Load {
    /// Whether requests arrive at random times. Otherwise they are evenly spaced.
    is_random: bool,
    /// The request rate, as a percentage of the limit.
    percent: u64,
}

/// Prints a table. Each cell is the worst result of fixed and rolling windows, with and without regional groups.
///
/// # Panics
/// If a run violates a property.
pub fn print() {
    println!("| Arrivals | Limit per second | Refused | Median wait | Max wait |\n{}|", "| --- ".repeat(5));
    for Load { is_random, percent } in LOADS {
        for limit in LIMITS_PER_S {
            let mut refused_per_mille = 0;
            let mut median_ms = 0;
            let mut max_ms = 0;
            for mut plan in plans(limit) {
                plan.traffic.is_random = is_random;
                // One second divided by the rate, which is `percent * limit / 100` requests per second.
                plan.traffic.interval_us = 1_000_000 * 100 / (percent * limit);
                let Outcome { admitted, refused, .. } =
                    run(&plan, Version::Current).expect("no property is violated");
                let mut waits: Vec<u64> = admitted.iter().map(|admission| admission.wait_ms).collect();
                waits.sort_unstable();
                let requests = refused.len() + admitted.len();
                refused_per_mille = refused_per_mille.max((1000 * refused.len()).div_ceil(requests));
                median_ms = median_ms.max(waits[waits.len() / 2]);
                max_ms = max_ms.max(waits[waits.len() - 1]);
            }
            let arrivals = if is_random { "Random" } else { "Evenly spaced" };
            let refused_text = format!("{}.{} %", refused_per_mille / 10, refused_per_mille % 10);
            println!(
                "| {arrivals}, at {percent} % | {limit} | {refused_text} | {median_ms} ms | {max_ms} ms |"
            );
        }
    }
}

/// A fixed and a rolling window, each with and without regional groups.
fn plans(limit: u64) -> Vec<Plan> {
    let mut plans = Vec::new();
    for kind in [Kind::EverySecond, Kind::Rolling(1_000)] {
        for has_groups in [true, false] {
            plans.push(Plan { has_groups, ..Plan::healthy(kind, limit) });
        }
    }
    plans
}
