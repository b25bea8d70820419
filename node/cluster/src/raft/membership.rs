//! Connects the membership controller to openraft: reads the leader's metrics and applies membership changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::alias::CommittedLeaderIdOf;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::raft::{AppendEntriesRequest, Precondition};
use openraft::storage::RaftStateMachine;
use openraft::{ChangeMembers, EntryPayload, Instant, Raft, Vote};
use tokio::time::timeout;

use super::types::{LogEntry, LogPosition, Member, Types};
use crate::members::{Change, Follower, Location, Membership, Phase, Replication, Revision, Step};

/// How long the controller waits for a change to commit. A change needs a quorum of both the old and the new voters,
/// which may have failed in the meantime.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a membership change was not applied. The controller plans again from the next metrics.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The leader or the membership has changed, or the previous change is still in progress.
    #[error("the membership was not changed: {0}")]
    Superseded(Box<ClientWriteError<Types>>),
    /// The change did not commit within `COMMIT_TIMEOUT`. It may still commit later.
    #[error("the membership change did not commit within {COMMIT_TIMEOUT:?}")]
    TimedOut,
    /// Raft has stopped on this node.
    #[error("Raft has stopped: {0}")]
    Stopped(Box<Fatal<Types>>),
}

/// Returns the membership and the replication progress, or `None` if this node is not the leader.
pub fn leader_status<M: RaftStateMachine<Types>>(raft: &Raft<Types, M>) -> Option<(Membership, Replication)> {
    // Clone immediately: Raft's core blocks while the metrics are borrowed (openraft#1238).
    let metrics = raft.metrics().borrow_watched().clone();
    // Both metrics exist only on the leader. They have each follower's last replicated entry and last response.
    let matched = metrics.replication.as_ref()?;
    let acked_at = metrics.heartbeat.as_ref()?;

    let latest = &metrics.membership_config;
    let committed = latest.log_id() == metrics.committed_membership_config.log_id();
    let location = |member: &Member| Location { region: member.region.clone(), zone: member.zone.clone() };
    let membership = Membership {
        revision: latest.log_id().map_or_default(revision),
        phase: if committed { Phase::Committed } else { Phase::Proposed },
        voters: latest.get_joint_config().clone(),
        nodes: latest.nodes().map(|(node, member)| (*node, location(member))).collect(),
    };
    let followers = matched.iter().map(|(node, matched)| {
        let last_response = acked_at.get(node).and_then(Option::as_ref).map(|at| at.elapsed());
        let matched = matched.as_ref().map_or(0, |position| position.index);
        (*node, Follower { matched, last_response })
    });
    let last = metrics.last_log_index.unwrap_or(0);
    Some((membership, Replication { leader: metrics.id, last, followers: followers.collect() }))
}

/// Applies a change that the controller planned, unless the membership has changed since then.
pub async fn apply_change<M: RaftStateMachine<Types>>(
    raft: &Raft<Types, M>,
    change: &Change,
) -> Result<(), ChangeError> {
    let members = match &change.step {
        Step::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(voters.clone()),
        Step::Remove(node) => ChangeMembers::RemoveNodes([*node].into()),
        // Not a membership change, so no precondition: the target may refuse, and retrying is harmless.
        Step::TransferLeader(node) => {
            return raft
                .trigger()
                .transfer_leader(*node)
                .await
                .map_err(|error| ChangeError::Stopped(Box::new(error)));
        }
    };
    let unchanged =
        Precondition::LastMembershipLogId { last_membership_log_id: Some(position(change.based_on)) };
    // `true` retains removed voters as learners.
    match timeout(COMMIT_TIMEOUT, raft.change_membership_if(members, true, [unchanged])).await {
        Ok(Ok(_done)) => Ok(()),
        Ok(Err(RaftError::APIError(error))) => Err(ChangeError::Superseded(Box::new(error))),
        Ok(Err(RaftError::Fatal(error))) => Err(ChangeError::Stopped(Box::new(error))),
        Err(_elapsed) => Err(ChangeError::TimedOut),
    }
}

/// Makes this node the only voter among `members`, without a quorum. Used when the quorum is permanently lost. The
/// entry is appended to the local log as if a leader of a much later term had sent it, so that no surviving node has a
/// newer log. Fails unless `is_expected` accepts the voter sets at the end of the log.
pub async fn force_single_voter<M: RaftStateMachine<Types>>(
    raft: &Raft<Types, M>,
    members: BTreeMap<u64, Member>,
    is_expected: impl Fn(&[BTreeSet<u64>]) -> bool,
) -> Result<(), String> {
    /// No node has this id.
    const UNUSED_NODE_ID: u64 = 0;
    const TERMS_AHEAD: u64 = 1_000;
    let local_id = raft.metrics().borrow_watched().id;
    let term = raft.with_raft_state(|state| state.vote_ref().leader_id().term).await;
    let term = term.map_err(|error| error.to_string())? + TERMS_AHEAD;
    let append = async |prev_log_id, entries| {
        let vote = Vote::new_committed(term, UNUSED_NODE_ID);
        let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: None };
        let response = raft.append_entries(request).await.map_err(|error| error.to_string())?;
        response.map(drop).map_err(|error| format!("the Raft log rejected the membership entry: {error}"))
    };

    // Adopt the term first, so that no leader can append an entry which the new one would replace.
    append(None, Vec::new()).await?;
    let known = raft.with_raft_state(|state| {
        (
            state.log_ids.last().copied(),
            state.membership_state.effective().membership().get_joint_config().clone(),
        )
    });
    let (last, voters) = known.await.map_err(|error| error.to_string())?;
    if !is_expected(&voters) {
        return Err("the voters have changed".to_owned());
    }
    let members =
        openraft::Membership::new(vec![[local_id].into()], members).map_err(|error| error.to_string())?;
    let log_id = position(Revision { term, index: last.map_or(0, |last| last.index + 1) });
    append(last, vec![LogEntry { log_id, payload: EntryPayload::Membership(members) }]).await
}

fn revision(position: LogPosition) -> Revision {
    Revision { term: position.leader_id.term, index: position.index }
}

fn position(revision: Revision) -> LogPosition {
    LogPosition::new(CommittedLeaderIdOf::<Types> { term: revision.term }, revision.index)
}
