//! Formats applied commands for the trace of a run.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;

/// Formats a command and its outcome, with one line per batch.
pub(super) fn applied(command: &Command, outcome: &Outcome) -> String {
    match (command, outcome) {
        (Command::Batches(batches), Outcome::Answers(responses)) => {
            let lines = batches.iter().zip(responses).map(|(batch, response)| {
                format!(
                    "applied session {} batch {} {:?} at {}: {:?} rows {:?} -> {:?}",
                    batch.session.0,
                    batch.sequence,
                    response.verdict,
                    response.at.0,
                    batch.items,
                    batch.rows,
                    response.items
                )
            });
            lines.collect::<Vec<_>>().join("\n         ")
        }
        (command, outcome) => format!("applied {command:?} -> {outcome:?}"),
    }
}
