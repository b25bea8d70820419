//! Cluster time never runs backwards, even if a leader's clock does.

use tollgate_ratelimit::ledger::Ledger;
use tollgate_ratelimit::time::Timestamp;

use super::Violated;

pub(super) fn check(before: Timestamp, ledger: &Ledger) -> Result<(), Violated> {
    let now = ledger.now();
    if now >= before {
        return Ok(());
    }
    Err(Violated::new("time is monotonic", format!("time went from {} back to {}", before.0, now.0)))
}
