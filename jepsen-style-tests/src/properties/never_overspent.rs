//! Apart from overruns, the actual spend in a strict bucket never exceeds its limit plus operator credits. A bounded
//! bucket may exceed that sum by the per-node allowance, once for each run of a node. An agent session gets its limit
//! again only after it has been idle.

use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::time::Timestamp;

use super::Violation;
use crate::sim::ground_truth::{Bucket, GroundTruth};

pub(super) fn check(bucket: &Bucket, truth: &GroundTruth, now: Timestamp) -> Result<(), Violation> {
    let (Some(budget), Some(spent)) = (truth.budgets.get(&bucket.0.budget), truth.spent.get(bucket)) else {
        return Ok(());
    };
    let Some(allowed) = truth.allowed(bucket, now) else { return Ok(()) };
    let runs = truth.spenders.get(bucket).map_or(0, |sessions| sessions.len() as u64);
    let (actual, allowed) = match budget.enforcement {
        Enforcement::Strict => (spent.leased + spent.lent, allowed),
        Enforcement::Bounded { per_node } => {
            (spent.leased + spent.lent, allowed + i128::from(runs * per_node))
        }
        Enforcement::Shadow => return Ok(()),
    };
    if i128::from(actual) <= allowed {
        return Ok(());
    }
    let detail =
        format!("{runs} sessions spent {actual} from {bucket:?}, expected at most {allowed}: {spent:?}");
    Err(Violation::new("never overspent", detail))
}
