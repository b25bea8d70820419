//! Formats applied commands for the trace of a run.

use tollgate_ratelimit::quota_state::command::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;

use super::log::{GLOBAL, LogId};

/// Formats a command and its outcome, with one line per batch.
pub(super) fn applied(log: LogId, command: &Command, outcome: &Outcome) -> String {
    let name = if log == GLOBAL { "global".to_owned() } else { format!("group {}", log.0) };
    match (command, outcome) {
        (Command::Batches(batches), Outcome::Answers(responses)) => {
            let lines = batches.iter().zip(responses).map(|(batch, response)| {
                format!(
                    "{name} applied session {} batch {} {:?} at {}: {:?} rows {:?} -> {:?}",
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
        (command, outcome) => format!("{name} applied {command:?} -> {outcome:?}"),
    }
}
