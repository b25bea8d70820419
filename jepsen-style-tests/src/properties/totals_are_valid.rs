//! A property of the quota simulator: the totals that a node reports as spent and returned for a lease never exceed the
//! granted amount and never decrease.
//!
//! The quota state rejects such totals as `Impossible`, so the check only looks for that rejection.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::{ItemResponse, Outcome, Rejected};

use super::Violation;

pub(super) fn check(command: &Command, outcome: &Outcome) -> Result<(), Violation> {
    let (Command::Batches(batches), Outcome::Answers(responses)) = (command, outcome) else { return Ok(()) };
    for (batch, response) in batches.iter().zip(responses) {
        for (item, item_response) in batch.items.iter().zip(&response.items) {
            if let ItemResponse::Rejected(reason @ Rejected::Impossible { .. }) = item_response {
                let detail =
                    format!("session {} batch {}: {item:?}: {reason:?}", batch.session.0, batch.sequence);
                return Err(Violation::new("totals are valid", detail));
            }
        }
    }
    Ok(())
}
