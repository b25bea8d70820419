//! A property of the quota simulator: a lease request for the current window gets the window that contains cluster
//! time.

use tollgate_ratelimit::quota_state::command::{Command, Target};
use tollgate_ratelimit::quota_state::outcome::{ItemResponse, Outcome};

use super::Violation;

/// Checks a command that the quota state has just applied. Each item of a node's batch is about one lease.
pub(super) fn check(command: &Command, outcome: &Outcome) -> Result<(), Violation> {
    let (Command::Batches(batches), Outcome::Answers(responses)) = (command, outcome) else { return Ok(()) };
    for (batch, response) in batches.iter().zip(responses) {
        for (item, item_response) in batch.items.iter().zip(&response.items) {
            if let (Target::Current(bucket), ItemResponse::Lease(state)) = (&item.target, item_response)
                && !state.window.contains(response.at)
            {
                let detail = format!("at {} the window of {bucket:?} is {:?}", response.at.0, state.window);
                return Err(Violation::new("current window", detail));
            }
        }
    }
    Ok(())
}
