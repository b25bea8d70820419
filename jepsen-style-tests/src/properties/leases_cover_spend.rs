//! Everything spent from leases was already counted by the quota state as spent or outstanding.

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::quota_state::command::{Command, Target};

use super::Violation;
use crate::sim::ground_truth::{Bucket, GroundTruth};

/// Checks the buckets that a command refers to.
pub(super) fn check_command(
    command: &Command,
    truth: &GroundTruth,
    quota_state: &QuotaState,
) -> Result<(), Violation> {
    let Command::Batches(batches) = command else { return Ok(()) };
    for item in batches.iter().flat_map(|batch| &batch.items) {
        let Target::Lease(lease) = item.target else { continue };
        let Some(origin) = truth.leases.get(&lease) else { continue };
        check(&(origin.bucket.clone(), origin.window.start), truth, quota_state)?;
    }
    Ok(())
}

pub(super) fn check(bucket: &Bucket, truth: &GroundTruth, quota_state: &QuotaState) -> Result<(), Violation> {
    let Some(spent) = truth.spent.get(bucket) else { return Ok(()) };
    // Closed buckets are checked at the end of the run. Rolling buckets are skipped because they close and reopen.
    let Some(view) = quota_state.bucket(&bucket.0, bucket.1).filter(|_| bucket.1.0 > 0) else {
        return Ok(());
    };
    let expiry = truth.expiries.get(bucket);
    let forgotten = expiry
        .map_or(0, |expiry| if quota_state.now() >= expiry.at { spent.leased } else { expiry.forgotten });
    let counted = view.spent + view.outstanding + forgotten;
    if spent.leased <= counted {
        return Ok(());
    }
    let detail = format!("{} spent from {bucket:?}, but the ledger counts {counted}", spent.leased);
    Err(Violation::new("leases cover spend", detail))
}
