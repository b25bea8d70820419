//! Recovery after a restart: reports the usage of this node's earlier sessions and closes them, while the new session
//! serves requests. A session is one run of the node's process, and every lease belongs to a session.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;
use tollgate_ratelimit::journal::{self, BootId, Replayed, settle_previous_session};
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::quota_state::outcome::{BatchVerdict, Outcome, UnfinishedSession};
use tollgate_ratelimit::{Command, Row, RowKey};

use super::JOURNAL;
use super::journal::PreviousJournals;
use crate::clock::stamp;
use crate::raft::forward::{Forward, Written};
use crate::state::{Applied, Proposal};

/// Timeout of one write attempt.
/// Larger: a lost write stalls the start. Smaller: a slow commit is proposed again.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between two attempts.
/// Larger: the old leases idle longer. Smaller: a node without a leader floods its log.
const RETRY_DELAY: Duration = Duration::from_secs(1);

type Rows = Vec<(RowKey, Row)>;

/// Settles the sessions that the quota state still has open for this node, and removes all old journals. `write`
/// retries a command until the leader has applied it.
pub(super) async fn recover<F: Future<Output = Outcome>>(
    write: impl Fn(Command) -> F,
    earlier: Vec<UnfinishedSession>,
    mut journals: PreviousJournals,
) {
    journals.assign_pending(&earlier);
    for unfinished in &earlier {
        let session = unfinished.session;
        let replayed = journals.replayed(session);
        if replayed.is_none() {
            tracing::warn!(
                session = session.0,
                "the journal from before the restart is missing: its leases count as spent"
            );
        }
        // `batches` report the usage in the journal. `pending_close` has the amounts that closing the session will
        // forfeit: they count as spent, because nothing proves that they are unspent.
        let (batches, pending_close) = match settle_previous_session(unfinished, replayed) {
            Ok(settlement) => settlement,
            Err(error) => {
                tracing::error!(session = session.0, "{error}");
                continue;
            }
        };
        let open = replayed.map_or(0, Replayed::open_reservations);
        for batch in batches {
            let sequence = batch.sequence;
            log_if_rejected(session, sequence, &write(Command::Batches(vec![batch])).await);
        }
        write(Command::CloseSession { session }).await;
        let forfeited: u64 = pending_close.forfeited.iter().map(|(_, amount)| amount).sum();
        tracing::info!(session = session.0, open, forfeited, "settled the usage from before the restart");
        journals.remove(session);
    }
    for session in journals.sessions() {
        journals.remove(session); // The quota state has already closed this session.
    }
}

/// Reads the journals in the directory of a quota state that no longer exists, as when a regional group is lost.
/// Returns each session's unreported ledger rows, split into chunks. Blocks.
///
/// `sessions` maps each open session of that quota state to the sequence number of its last applied batch. If it is
/// empty, the sessions are unknown, and all count as open.
pub(crate) fn unreported_rows(
    directory: &Path,
    boot: BootId,
    sessions: &BTreeMap<SessionId, u64>,
) -> io::Result<Vec<(SessionId, Vec<Rows>)>> {
    let journals = PreviousJournals::read(&directory.join(JOURNAL), boot)?;
    let mut unreported = Vec::new();
    for session in journals.sessions() {
        let is_open = sessions.is_empty() || sessions.contains_key(&session);
        if is_open && let Some(replayed) = journals.replayed(session) {
            let last_applied = sessions.get(&session).copied();
            unreported.push((session, journal::unreported_rows(replayed, last_applied)));
        }
    }
    Ok(unreported)
}

/// Checks the outcome of one batch of an earlier session.
fn log_if_rejected(session: SessionId, sequence: u64, outcome: &Outcome) {
    let verdict = if let Outcome::Answers(responses) = outcome {
        responses.first().map(|first| first.verdict)
    } else {
        None
    };
    let reason = match verdict {
        Some(BatchVerdict::Applied) => return,
        Some(BatchVerdict::NoSession) => "its session is closed".to_owned(),
        Some(BatchVerdict::OutOfSequence { expected }) => format!("expected sequence number {expected}"),
        Some(BatchVerdict::TooLarge) => "it is too large".to_owned(),
        None => format!("internal error: unexpected result {outcome:?}"),
    };
    tracing::error!(
        session = session.0,
        sequence,
        "the cluster rejected a usage report from before the restart: {reason}"
    );
}

/// Writes an idempotent command, and retries until it is applied.
pub(crate) async fn write_until_applied(forward: &Forward, command: Command) -> Outcome {
    loop {
        let proposal = Proposal::Quota { at: stamp(), commands: vec![command.clone()] };
        match forward.write_idempotent(proposal, WRITE_TIMEOUT).await {
            Ok(Written { applied: Applied::Quota(outcomes), .. }) => {
                return outcomes.into_iter().next().unwrap_or_default();
            }
            Ok(written) => {
                tracing::info!("the cluster rejected a quota command; retrying: {:?}", written.applied);
            }
            Err(error) => tracing::info!("cannot write to the leader yet; retrying: {error}"),
        }
        if forward.has_left_group() {
            // Never return, because the caller would assume that the command was written.
            return std::future::pending().await;
        }
        sleep(RETRY_DELAY).await;
    }
}
