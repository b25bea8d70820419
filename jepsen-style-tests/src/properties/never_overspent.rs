//! The main property of the quota simulator: no bucket pays for more than its limit, plus what an operator has added to
//! it (top-ups, and returned leases of lost nodes).
//!
//! There are two exceptions. A bounded budget lets each run of a node spend an *allowance* without a lease, which comes
//! on top of the limit. And an *overrun*, which is what a request costs beyond the most that could be reserved for it,
//! is not counted here.

use tollgate_ratelimit::budget::{Budget, Enforcement};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use super::Violation;
use crate::world::ground_truth::{GroundTruth, LimitChange};
use crate::world::spend::Bucket;

/// A rolling bucket may have refilled for this much longer than the run has lasted, because clocks differ.
const CLOCK_ERROR_MS: u64 = 10_000;

/// Compares a bucket's actual spend (`truth`) with the most that it may have paid for until `now`.
pub(super) fn check(bucket: &Bucket, truth: &GroundTruth, now: Timestamp) -> Result<(), Violation> {
    let Some(budget) = truth.budgets.get(&bucket.name.budget) else { return Ok(()) };
    let Some(spent) = truth.spent.get(bucket) else { return Ok(()) };
    let node_runs = truth.spenders.get(bucket).map_or(0, |node_runs| node_runs.len() as u64);
    let allowance = match budget.enforcement {
        Enforcement::Strict => 0,
        Enforcement::Bounded { per_node } => node_runs * per_node,
        Enforcement::Shadow => return Ok(()),
    };

    let credits = truth.credits.get(bucket).copied().unwrap_or_default() + truth.returned_to(bucket);
    let allowed = limit_until(now, bucket, budget, truth) + i128::from(credits + allowance);
    // `lent` is the spend from allowances. Overruns are in a third field.
    let actual = spent.leased + spent.lent;
    if i128::from(actual) <= allowed {
        return Ok(());
    }
    let detail = format!(
        "{node_runs} runs of nodes spent {actual} from {bucket:?}, expected at most {allowed}: {spent:?}"
    );
    Err(Violation::new("never overspent", detail))
}

/// What a bucket may spend until `now` under the highest limit that applied to its window.
fn limit_until(now: Timestamp, bucket: &Bucket, budget: &Budget, truth: &GroundTruth) -> i128 {
    let limits = limits_of(bucket, truth);
    let limit = i128::from(limits.iter().map(|change| change.limit).max().unwrap_or_default());
    match &budget.window {
        Window::Rolling(rolling) => {
            let burst = limits.iter().map(|change| change.burst).max().unwrap_or_default();
            let passed_ms = now.since(truth.start) + CLOCK_ERROR_MS;
            i128::from(burst) + limit * i128::from(passed_ms) / i128::from(rolling.period_ms)
        }
        Window::Fixed(_) | Window::Lifetime => {
            // The bucket of an agent session expires when it is idle, and then starts again with the full limit.
            let expiries = truth.expiries.get(bucket).map_or(0, |expiry| expiry.count);
            limit * i128::from(1 + expiries)
        }
    }
}

/// The limits that may have applied to a bucket's window.
fn limits_of<'a>(bucket: &Bucket, truth: &'a GroundTruth) -> &'a [LimitChange] {
    let limits = &truth.limits[&bucket.name.budget];
    // A regional group may have been partitioned, and have kept spending under a limit that was lowered long before.
    // So if a group has paid from this bucket, all earlier limits count.
    if truth.leased_in_groups.contains_key(bucket) {
        return limits;
    }
    // A window's leases can be prefetched, so the limit before the one at its start counts too.
    let at_start = limits.iter().rposition(|change| change.at <= bucket.start).unwrap_or_default();
    &limits[at_start.saturating_sub(1)..]
}
