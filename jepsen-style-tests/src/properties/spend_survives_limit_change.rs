//! A property of the quota simulator: changing the limit of a rolling window neither forgives nor invents spend.
//!
//! A rolling bucket is a token bucket. Its `missing` amount is how far it is from full, and that must be the same after
//! the change. For example, a bucket of 100 that lacks 30 still lacks 30 when it grows to 200. There are two
//! exceptions:
//!
//! - A bucket cannot lack more than its new capacity. If it shrinks to 20, it is empty and lacks 20.
//! - A bucket may lack more after a raise if its budget was lowered earlier.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::{BucketView, QuotaState};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use super::Violation;
use crate::world::ground_truth::GroundTruth;

/// The rolling buckets whose limit `command` sets, refilled up to the time at which it applies.
pub(super) fn affected(command: &Command, stamp: Timestamp, quota_state: &QuotaState) -> Vec<BucketView> {
    let Command::SetBudget(budget) = command else { return Vec::new() };
    let Window::Rolling(_) = budget.window else { return Vec::new() };
    let Some((id, _)) = quota_state.budget(&budget.name) else { return Vec::new() };

    let (mut buckets, _) = quota_state.buckets_at(stamp.max(quota_state.now()), 0..u32::MAX);
    buckets.retain(|bucket| bucket.name.budget == id);
    buckets
}

/// Compares the buckets after the command with `before`, which is what [`affected`] returned before it.
pub(super) fn check(
    before: &[BucketView],
    truth: &GroundTruth,
    quota_state: &QuotaState,
) -> Result<(), Violation> {
    for old in before {
        let missing = quota_state.bucket(&old.name, old.window.start).map_or(0, |new| new.missing);
        let capacity = quota_state.bucket_limit(&old.name).map_or(0, |limit| limit.capacity);
        let was_lowered = !truth.limits[&old.name.budget].is_sorted_by_key(|change| change.burst);
        let forgave_spend = missing < old.missing.min(capacity);
        let invented_spend = missing > old.missing && !was_lowered;
        if forgave_spend || invented_spend {
            let detail = format!("{old:?} lacks {missing} of its new capacity {capacity}");
            return Err(Violation::new("spend survives a limit change", detail));
        }
    }
    Ok(())
}
