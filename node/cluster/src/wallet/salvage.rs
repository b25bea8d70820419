//! Reports the journal of a node whose Raft log is unusable, before the operator is told to remove its data.
//!
//! Such a node must never vote again, so it starts neither Raft nor its server. It only calls the leader, which it
//! finds through its stored contacts, and settles its earlier sessions as a normal restart would.

use std::io;
use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::journal::Opened;
use tollgate_ratelimit::quota_state::outcome::{Outcome, Rejected};

use super::JOURNAL;
use super::journal::PreviousJournals;
use super::recover::recover;
use crate::clock::stamp;
use crate::raft::forward::Written;
use crate::raft::types::Member;
use crate::state::{Applied, Proposal};
use crate::transport::envelope::{pack, unpack};
use crate::transport::refusal::Leader;
use crate::transport::{CallError, Lane, Method, Peers, Refusal, Target};

/// How long the node tries.
/// Larger: the operator waits long for a message. Smaller: an election makes it give up.
const SALVAGE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of one attempt.
/// Larger: a dead peer uses up the time. Smaller: a distant leader is never reached.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay between two attempts.
/// Larger: the node ends later. Smaller: it floods its peers.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why a journal was not reported. A later attempt may succeed.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// No leader has applied the reports.
    #[error("no leader has responded within {} s", SALVAGE_TIMEOUT.as_secs())]
    NoLeader,
    /// The journal's directory cannot be read.
    #[error("cannot read the journal: {0}")]
    Unreadable(#[from] io::Error),
}

/// Reports the journals in a group's `directory` to the leader of that group. `next` is the session that this run
/// would open. Without a contact there is nobody to report to, which is no error.
pub(crate) async fn salvage(
    directory: &Path,
    peers: &Peers,
    contacts: Vec<(u64, Member)>,
    next: Opened,
) -> Result<(), SalvageError> {
    let directory = directory.join(JOURNAL);
    let read = spawn_blocking(move || PreviousJournals::read(&directory, next.boot));
    let journals = read.await.map_err(io::Error::other)??;
    let is_empty = journals.sessions().is_empty() && journals.pending_incarnations().is_empty();
    if is_empty || contacts.is_empty() {
        return Ok(());
    }
    tracing::info!("the Raft log is unusable: reporting the usage in the journal");
    let client = LeaderClient { peers, contacts, leader: Mutex::default() };
    timeout(SALVAGE_TIMEOUT, report(&client, journals, next)).await.map_err(|_| SalvageError::NoLeader)
}

async fn report(client: &LeaderClient<'_>, journals: PreviousJournals, next: Opened) {
    let Opened { node, incarnation, .. } = next;
    // A run that never reached a leader has no session yet, and needs one to report through.
    for incarnation in journals.pending_incarnations() {
        client.write(Command::OpenSession { node, incarnation }).await;
    }
    match client.write(Command::OpenSession { node, incarnation }).await {
        Outcome::SessionOpened { session, earlier } => {
            recover(|command| client.write(command), earlier, journals).await;
            client.write(Command::CloseSession { session }).await;
        }
        // The node was removed, or a later run has settled its sessions.
        refused
        @ (Outcome::Done | Outcome::BudgetSet { .. } | Outcome::Answers(_) | Outcome::Rejected(_)) => {
            tracing::warn!("the cluster no longer accepts the usage in the journal: {refused:?}");
        }
    }
}

/// Writes to a group's leader without a local Raft.
struct LeaderClient<'a> {
    peers: &'a Peers,
    contacts: Vec<(u64, Member)>,
    /// The node that has applied the last command, or that a redirect has named.
    leader: Mutex<Option<(u64, Member)>>,
}

impl LeaderClient<'_> {
    /// Writes an idempotent command, and retries until it is applied.
    async fn write(&self, command: Command) -> Outcome {
        let mut contacts = self.contacts.iter().cloned().cycle();
        loop {
            let leader = self.leader.lock().take();
            let (node, member) = leader.or_else(|| contacts.next()).expect("there is a contact");
            let target = Target { node, address: member.address.clone(), lane: Lane::Control };
            let message = pack(&Proposal::Quota { at: stamp(), commands: vec![command.clone()] });
            match self.peers.call(&target, Method::Write, message, ATTEMPT_TIMEOUT).await {
                Ok(response) => {
                    if let Ok(Written { applied: Applied::Quota(outcomes), .. }) = unpack(&response) {
                        *self.leader.lock() = Some((node, member));
                        return outcomes.into_iter().next().unwrap_or_default();
                    }
                }
                Err(CallError::Refused(Refusal::Forgotten { .. })) => {
                    return Outcome::Rejected(Rejected::UnknownNode);
                }
                // Until the next election, the others may still name this node.
                Err(CallError::Refused(Refusal::NotLeader { leader: Some(Leader { node, member }) }))
                    if node != self.peers.local_id() =>
                {
                    *self.leader.lock() = Some((node, member));
                }
                Err(error) => tracing::debug!("cannot report the journal yet: {error}"),
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
