//! Recovery after a restart: reports the usage of this node's earlier sessions and closes them, while the new session
//! serves requests.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;
use tollgate_ratelimit::Command;
use tollgate_ratelimit::journal::{BootId, Replayed, settle_old};
use tollgate_ratelimit::ledger::command::Batch;
use tollgate_ratelimit::ledger::outcome::{Answer, BatchVerdict, Outcome, Unfinished};

use super::journal::Leftovers;
use crate::clock::stamp;
use crate::raft::forward::{Forward, Written};
use crate::state::{Applied, Proposal};

/// Timeout of one write attempt.
const TRY: Duration = Duration::from_secs(10);
/// Delay between two attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// Settles all earlier sessions. Retries without a time limit.
pub(super) async fn recover(forward: Forward, earlier: Vec<Unfinished>, mut left: Leftovers) {
    for unfinished in &earlier {
        let session = unfinished.session;
        let replayed = left.replayed(session);
        if replayed.is_none() {
            tracing::warn!(session = session.0, "an earlier run has no journal: its leases count as spent");
        }
        let (batches, ending) = match settle_old(unfinished, replayed) {
            Ok(told) => told,
            Err(error) => {
                tracing::error!(session = session.0, "{error}");
                continue;
            }
        };
        let open = replayed.map_or(0, Replayed::open_holds);
        for batch in batches {
            tell(&forward, batch).await;
        }
        write(&forward, Command::CloseSession { session }).await;
        let forfeited: u64 = ending.forfeited.iter().map(|(_, amount)| amount).sum();
        tracing::info!(session = session.0, open, forfeited, "settled the session of an earlier run");
        left.remove(session);
    }
    for session in left.sessions() {
        left.remove(session); // The ledger has already closed this session.
    }
}

async fn tell(forward: &Forward, batch: Batch) {
    let (session, sequence) = (batch.session, batch.sequence);
    let outcome = write(forward, Command::Batches(vec![batch])).await;
    let taken = |answer: &Answer| answer.verdict == BatchVerdict::Applied;
    if !matches!(&outcome, Outcome::Answers(answers) if answers.iter().all(taken)) {
        tracing::error!(session = session.0, sequence, "an earlier run's batch was rejected: {outcome:?}");
    }
}

/// Writes an idempotent command, and retries until it is applied.
pub(super) async fn write(forward: &Forward, command: Command) -> Outcome {
    loop {
        let proposal = Proposal::Quota { at: stamp(), commands: vec![command.clone()] };
        match forward.write_again(proposal, TRY).await {
            Ok(Written { applied: Applied::Quota(outcomes), .. }) => {
                return outcomes.into_iter().next().unwrap_or_default();
            }
            Ok(written) => {
                tracing::info!("the cluster rejected a quota command; retrying: {:?}", written.applied);
            }
            Err(error) => tracing::info!("cannot write to the leader yet; retrying: {error}"),
        }
        if forward.is_over() {
            // Never return, because the caller would assume that the command was written.
            return std::future::pending().await;
        }
        sleep(PAUSE).await;
    }
}

/// Reads the journals of earlier runs. Blocks.
pub(super) fn leftovers(folder: &Path, boot: BootId) -> std::io::Result<Leftovers> {
    Leftovers::read(folder, boot)
}
