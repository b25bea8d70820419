//! A rolling bucket lacks as much after a change of its limit as before. A smaller bucket is at most emptied, and only
//! a budget that was lowered earlier can lack more after a raise.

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

/// `before` is the result of [`affected`] before the command.
pub(super) fn check(
    before: &[BucketView],
    truth: &GroundTruth,
    quota_state: &QuotaState,
) -> Result<(), Violation> {
    for old in before {
        let missing = quota_state.bucket(&old.name, old.window.start).map_or(0, |new| new.missing);
        let capacity = quota_state.bucket_limit(&old.name).map_or(0, |limit| limit.capacity);
        let was_lowered = !truth.limits[&old.name.budget].is_sorted_by_key(|change| change.burst);
        if missing < old.missing.min(capacity) || (missing > old.missing && !was_lowered) {
            let detail = format!("{old:?} lacks {missing} of its new capacity {capacity}");
            return Err(Violation::new("spend survives a limit change", detail));
        }
    }
    Ok(())
}
