//! Apart from overruns, the actual spend in a strict bucket never exceeds its limit plus operator credits. A bounded
//! bucket may exceed that sum by the per-node allowance, once for each session that spends. An agent session gets its
//! limit again only after it has been idle. A forfeited amount that an operator returns counts as a credit.

use tollgate_ratelimit::budget::{Budget, Enforcement};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use super::Violation;
use crate::world::ground_truth::{GroundTruth, LimitChange};
use crate::world::spend::Bucket;

/// A rolling bucket may have refilled for this much longer than the run has lasted, because clocks differ.
const CLOCK_ERROR_MS: u64 = 10_000;

pub(super) fn check(bucket: &Bucket, truth: &GroundTruth, now: Timestamp) -> Result<(), Violation> {
    let Some(budget) = truth.budgets.get(&bucket.name.budget) else { return Ok(()) };
    let Some(spent) = truth.spent.get(bucket) else { return Ok(()) };
    let sessions = truth.spenders.get(bucket).map_or(0, |sessions| sessions.len() as u64);
    let allowance = match budget.enforcement {
        Enforcement::Strict => 0,
        Enforcement::Bounded { per_node } => sessions * per_node,
        Enforcement::Shadow => return Ok(()),
    };

    let credits = truth.credits.get(bucket).copied().unwrap_or_default() + truth.returned_to(bucket);
    let allowed = limit_until(now, bucket, budget, truth) + i128::from(credits + allowance);
    let actual = spent.leased + spent.lent;
    if i128::from(actual) <= allowed {
        return Ok(());
    }
    let detail =
        format!("{sessions} sessions spent {actual} from {bucket:?}, expected at most {allowed}: {spent:?}");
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
            let expiries = truth.expiries.get(bucket).map_or(0, |expiry| expiry.count);
            limit * i128::from(1 + expiries)
        }
    }
}

/// The limits that may have applied to a bucket's window.
fn limits_of<'a>(bucket: &Bucket, truth: &'a GroundTruth) -> &'a [LimitChange] {
    let limits = &truth.limits[&bucket.name.budget];
    // A partitioned group keeps spending its advances, however often the limit has changed since.
    if truth.leased_in_groups.contains_key(bucket) {
        return limits;
    }
    // A window's leases can be prefetched, so the limit before the one at its start counts too.
    let at_start = limits.iter().rposition(|change| change.at <= bucket.start).unwrap_or_default();
    &limits[at_start.saturating_sub(1)..]
}
