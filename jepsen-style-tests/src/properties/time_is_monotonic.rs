//! A property of the quota simulator: cluster time never runs backwards, even if a leader's clock does. Only an
//! operator's `Rewind` sets it back, and only to that command's timestamp.

use tollgate_ratelimit::quota_state::QuotaState;
use tollgate_ratelimit::quota_state::command::Command;

use super::{Before, Violation};

pub(super) fn check(before: &Before, command: &Command, quota_state: &QuotaState) -> Result<(), Violation> {
    let now = quota_state.now();
    let is_rewound = matches!(command, Command::Rewind { .. }) && now == before.stamp;
    if now >= before.now || is_rewound {
        return Ok(());
    }
    Err(Violation::new("time is monotonic", format!("time went from {} back to {}", before.now.0, now.0)))
}
