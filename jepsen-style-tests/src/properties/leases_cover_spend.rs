//! Everything spent from the global quota state's leases was already counted there as spent or outstanding. A regional
//! group spends its advance before it reports that, so its leases are covered by "never overspent" alone.
//! A forfeited amount that an operator has returned is no longer counted.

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

pub(super) fn check(bucket: &Bucket, truth: &GroundTruth, global: &QuotaState) -> Result<(), Violation> {
    // Rolling buckets close and reopen, and so forget their spend. They start at 0, as lifetime buckets do.
    if bucket.start == Timestamp(0) {
        return Ok(());
    }
    let Some(spent) = truth.spent.get(bucket) else { return Ok(()) };
    // Closed buckets are checked at the end of the run.
    let Some(view) = global.bucket(&bucket.name, bucket.start) else { return Ok(()) };

    let expired = match truth.expiries.get(bucket) {
        Some(expiry) if global.now() >= expiry.at => spent.leased,
        Some(expiry) => expiry.forgotten,
        None => 0,
    };
    let reopened = closed_before_reopening(bucket, truth, global).map_or(0, |closed| closed.spent);
    let counted = view.spent + view.outstanding + expired + reopened + truth.returned_to(bucket);
    let leased = spent.leased - truth.leased_in_groups.get(bucket).copied().unwrap_or_default();
    if leased <= counted {
        return Ok(());
    }
    let detail = format!("{leased} spent from {bucket:?}, but the quota state counts {counted}");
    Err(Violation::new("leases cover spend", detail))
}
