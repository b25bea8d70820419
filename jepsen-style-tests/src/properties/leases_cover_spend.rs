//! A property of the quota simulator: whatever nodes have really spent from the global quota state's leases, that
//! quota state already counts as spent or outstanding.
//!
//! Leases of regional groups are left out, because a group spends its advance before it reports that. They are covered
//! by the property "never overspent" alone.

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::quota_state::command::{Command, Target};
use tollgate_ratelimit::time::Timestamp;

use super::{Violation, closed_before_reopening};
use crate::world::ground_truth::GroundTruth;
use crate::world::log::GLOBAL;
use crate::world::spend::{Bucket, Lease};

/// Checks the buckets that a command of the global log refers to.
pub(super) fn check_command(
    command: &Command,
    truth: &GroundTruth,
    global: &QuotaState,
) -> Result<(), Violation> {
    let Command::Batches(batches) = command else { return Ok(()) };
    for item in batches.iter().flat_map(|batch| &batch.items) {
        let Target::Lease(id) = item.target else { continue };
        let Some(origin) = truth.leases.get(&Lease { log: GLOBAL, id }) else { continue };
        check(&origin.bucket(), truth, global)?;
    }
    Ok(())
}

/// Compares one bucket's actual spend (`truth`) with what the global quota state counts.
pub(super) fn check(bucket: &Bucket, truth: &GroundTruth, global: &QuotaState) -> Result<(), Violation> {
    // Rolling buckets close and reopen, and so forget their spend. Their window starts at 0. A lifetime
    // window does too, so both kinds are skipped.
    if bucket.start == Timestamp(0) {
        return Ok(());
    }
    let Some(spent) = truth.spent.get(bucket) else { return Ok(()) };
    // Closed buckets are checked at the end of the run.
    let Some(view) = global.bucket(&bucket.name, bucket.start) else { return Ok(()) };

    // The quota state may drop spend from a bucket for three reasons, so those amounts are added back.
    // 1. The bucket of an agent session has expired after its idle timeout.
    let expired = match truth.expiries.get(bucket) {
        Some(expiry) if global.now() >= expiry.at => spent.leased,
        Some(expiry) => expiry.forgotten,
        None => 0,
    };
    // 2. The bucket was closed and then reopened with empty totals.
    let reopened = closed_before_reopening(bucket, truth, global).map_or(0, |closed| closed.spent);
    // 3. An operator has returned a forfeit.
    let returned = truth.returned_to(bucket);
    let counted = view.spent + view.outstanding + expired + reopened + returned;

    let leased = spent.leased - truth.leased_in_groups.get(bucket).copied().unwrap_or_default();
    if leased <= counted {
        return Ok(());
    }
    let detail = format!("{leased} spent from {bucket:?}, but the quota state counts {counted}");
    Err(Violation::new("leases cover spend", detail))
}
