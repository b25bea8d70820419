//! Cluster time never runs backwards, even if a leader's clock does.

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::time::Timestamp;

use super::Violation;

pub(super) fn check(before: Timestamp, quota_state: &QuotaState) -> Result<(), Violation> {
    let now = quota_state.now();
    if now >= before {
        return Ok(());
    }
    Err(Violation::new("time is monotonic", format!("time went from {} back to {}", before.0, now.0)))
}
