//! Forwards proposals and linearizable reads from any node to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::error::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResponse;
use openraft::raft::linearizable_read::{Linearizer, ReadLogId};
use openraft::{Raft, ReadPolicy};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::state_machine::StateMachine;
use super::types::{Member, Types};
use crate::clock::stamp;
use crate::planted::{Planted, planted};
use crate::state::mcp_grants::GrantChange;
use crate::state::{Applied, Proposal};
use crate::transport::envelope::{pack, unpack};
use crate::transport::refusal::Leader;
use crate::transport::{CallError, Handlers, Lane, Method, Peers, Refusal, Target, progress};

/// Delay between two attempts to find the leader. Shorter than an election.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// Delay before a voter is asked again to confirm a quorum.
const CONFIRM_RETRY_DELAY: Duration = Duration::from_millis(200);
/// After every this many failed attempts, the next attempt goes to another member. That member knows the leader even if
/// this node has a new address and therefore receives no heartbeats.
const OTHER_MEMBER_EVERY: usize = 8;
/// Base timeout of one attempt of an idempotent request. A healthy cluster responds much faster.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Round trips added to `ATTEMPT_TIMEOUT`, for connecting, sending the request and reaching a quorum.
const ATTEMPT_ROUND_TRIPS: u32 = 5;

/// Runs writes and linearizable reads on the leader, whether that is this node or another.
#[derive(Clone)]
pub struct Forward {
    raft: Raft<Types, StateMachine>,
    peers: Peers,
    /// The term and leader reported by gossip. A regional group needs this: most nodes of a region are not members of
    /// its group, so Raft sends them no heartbeats.
    gossiped_leader: Arc<Mutex<Option<(u64, Leader)>>>,
}

/// The result of an applied proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// The log index of the entry.
    pub index: u64,
    /// The state machine's response.
    pub applied: Applied,
}

/// Registers the handlers for requests that other nodes forward.
pub fn serve(handlers: &mut Handlers, raft: &Raft<Types, StateMachine>) {
    handlers.unary_with(Method::Write, raft.clone(), |raft, _caller, message| async move {
        let proposal = unpack(&message)?;
        let written = write(&raft, proposal).await?;
        Ok(pack(&written))
    });
    handlers.unary_with(Method::ReadIndex, raft.clone(), |raft, _caller, message| async move {
        let () = unpack(&message)?;
        Ok(pack(&read_index(&raft).await?))
    });
}

impl Forward {
    /// Creates a forwarder that reaches a remote leader through `peers`.
    pub fn new(raft: Raft<Types, StateMachine>, peers: Peers) -> Self {
        Self { raft, peers, gossiped_leader: Arc::default() }
    }

    /// Stores the term and leader reported by gossip.
    pub(crate) fn set_gossiped_leader(&self, leader: Option<(u64, Leader)>) {
        *self.gossiped_leader.lock() = leader;
    }

    /// Returns the leader known to Raft, or the one reported by gossip if Raft knows none or has an older term.
    pub(crate) fn known_leader(&self) -> Option<Leader> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let raft_leader = metrics.current_leader.and_then(|node| {
            let member = metrics.membership_config.membership().get_node(&node)?;
            Some(Leader { node, member: member.clone() })
        });

        let gossiped = self.gossiped_leader.lock();
        match &*gossiped {
            Some((term, leader)) if raft_leader.is_none() || *term > metrics.current_term => {
                Some(leader.clone())
            }
            Some(_) | None => raft_leader,
        }
    }

    /// Whether this is a regional group whose Raft has stopped on this node.
    pub(crate) fn has_left_group(&self) -> bool {
        self.peers.group().is_some() && self.raft.metrics().borrow_watched().running_state.is_err()
    }

    /// Submits a proposal and waits until the leader has applied it. Retries until the timeout, but only after errors
    /// that guarantee that the proposal was not applied. Other errors are returned; see
    /// `CallError::is_definite_failure`.
    pub async fn write(&self, proposal: Proposal, within: Duration) -> Result<Written, CallError> {
        self.write_with_retry(proposal, RetryMode::IfNotApplied, within).await
    }

    /// Like [`Self::write`], for an idempotent proposal. Also retries when the outcome is unknown, which hides a leader
    /// failover from the caller.
    pub async fn write_idempotent(&self, proposal: Proposal, within: Duration) -> Result<Written, CallError> {
        self.write_with_retry(proposal, RetryMode::Always, within).await
    }

    /// Submits a proposal only if this node is still the leader of `term`. The proposal is applied before any entry of
    /// a later leader, or never.
    pub async fn write_as_leader(
        &self,
        proposal: Proposal,
        term: u64,
        within: Duration,
    ) -> Result<Written, CallError> {
        self.with_timeout(within, write_in_term(&self.raft, with_leader_time(proposal), term)).await
    }

    async fn write_with_retry(
        &self,
        proposal: Proposal,
        retry: RetryMode,
        within: Duration,
    ) -> Result<Written, CallError> {
        let message = pack(&proposal);
        let mut search = self.start_search(retry, within);
        self.call_leader(&mut search, Method::Write, message, || write(&self.raft, proposal.clone())).await
    }

    /// Waits until this node has applied every write that completed before the call, on any node.
    pub async fn catch_up(&self, within: Duration) -> Result<(), CallError> {
        // A deliberate bug that the fault tests can switch on, to prove that they detect stale reads.
        if planted(Planted::StaleRead) {
            return Ok(());
        }
        let mut search = self.start_search(RetryMode::Always, within);
        let position =
            self.call_leader(&mut search, Method::ReadIndex, pack(&()), || read_index(&self.raft)).await?;
        // `position` is the entry that this node must have applied, and openraft's `Linearizer` waits for it. The two
        // `None` arguments are an optional commit position, which `position` already covers, and an optional hint of
        // the last applied entry.
        let linearizer = Linearizer::new(self.peers.local_id(), *position.log_id(), None, None);
        let ready = async { linearizer.await_ready(&self.raft).await.map_err(Refusal::failed) };
        // The deadline may already have passed, because a call's timeout restarts while a large message is in transit.
        // Always allow a short wait.
        let ready = self.with_timeout(search.remaining().max(RETRY_DELAY), ready).await;
        ready.map(drop).map_err(|error| search.with_total_wait(error))
    }

    /// Whether a leader confirms its quorum within the time. This works although Raft has stopped on this node. Every
    /// other voter is asked for the leader, because some of them may have failed too.
    pub(crate) async fn do_others_confirm_quorum(&self, within: Duration) -> bool {
        let members = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        let ask = async |voter: u64, member: Member| {
            let deadline = Instant::now() + within;
            // A search gives up when it reaches a voter that has failed, so it is repeated until the deadline.
            while Instant::now() < deadline {
                let mut search = self.start_search(RetryMode::Always, deadline - Instant::now());
                search.leader = self.locate(voter, member.clone());
                let call =
                    self.call_leader(&mut search, Method::ReadIndex, pack(&()), || read_index(&self.raft));
                if call.await.is_ok() {
                    return true;
                }
                sleep(CONFIRM_RETRY_DELAY).await;
            }
            false
        };
        let answers = FuturesUnordered::new();
        for voter in members.voter_ids().filter(|voter| *voter != self.peers.local_id()) {
            if let Some(member) = members.membership().get_node(&voter) {
                answers.push(ask(voter, member.clone()));
            }
        }
        answers.any(std::future::ready).await
    }

    /// Adds a timeout to a call to the local Raft, which would otherwise wait for a quorum indefinitely. The timeout
    /// restarts while the replication of a large entry makes progress.
    async fn with_timeout<T>(
        &self,
        within: Duration,
        response: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, CallError> {
        let response = progress::timeout(&[self.peers.replication()], within, response).await;
        response.map_err(|_elapsed| CallError::TimedOut { within })?.map_err(CallError::from)
    }

    /// Sends `message` to the leader, or runs `local` if that is this node. Retries as long as `search` allows.
    async fn call_leader<A: DeserializeOwned, L: Future<Output = Result<A, Refusal>>>(
        &self,
        search: &mut LeaderSearch,
        method: Method,
        message: Bytes,
        local: impl Fn() -> L,
    ) -> Result<A, CallError> {
        loop {
            let within = search.next_timeout();
            let response = match &search.leader {
                LeaderLocation::Local => self.with_timeout(within, local()).await,
                LeaderLocation::Remote(leader) => {
                    let response = self.peers.call(leader, method, message.clone(), within).await;
                    response.and_then(|response| unpack(&response).map_err(CallError::broken))
                }
                LeaderLocation::Unknown => Err(Refusal::NotLeader { leader: None }.into()),
            };
            match response {
                Ok(response) => return Ok(response),
                Err(error) => self.prepare_retry(search, error).await?,
            }
        }
    }

    fn start_search(&self, retry: RetryMode, within: Duration) -> LeaderSearch {
        let started = Instant::now();
        let attempt_timeout = ATTEMPT_TIMEOUT + ATTEMPT_ROUND_TRIPS * self.peers.round_trips().farthest();
        let leader = self.leader();
        let deadline = started + within;
        LeaderSearch { leader, retry, attempt_timeout, started, deadline, failures: 0 }
    }

    /// After a retryable error, waits briefly and selects the node to try next. Returns the error if it is permanent or
    /// the deadline has passed.
    async fn prepare_retry(&self, search: &mut LeaderSearch, error: CallError) -> Result<(), CallError> {
        let should_retry = match search.retry {
            RetryMode::IfNotApplied => is_retryable(&error),
            RetryMode::Always => is_retryable(&error) || !error.is_definite_failure(),
        };
        if !should_retry || search.remaining() <= RETRY_DELAY {
            return Err(search.with_total_wait(error));
        }
        sleep(RETRY_DELAY).await;
        search.failures += 1;
        // Follow a redirect. Without one, try the known leader again, and now and then another member.
        if let CallError::Refused(Refusal::NotLeader { leader: Some(Leader { node, member }) }) = error {
            search.leader = self.locate(node, member);
            return Ok(());
        }
        search.leader = self.leader();
        if !matches!(search.leader, LeaderLocation::Local)
            && search.failures.is_multiple_of(OTHER_MEMBER_EVERY)
        {
            search.leader = self.other_member(search.failures / OTHER_MEMBER_EVERY);
        }
        Ok(())
    }

    /// Selects another member in round-robin order.
    fn other_member(&self, round: usize) -> LeaderLocation {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let others: Vec<_> = members.nodes().filter(|(node, _)| **node != self.peers.local_id()).collect();
        if others.is_empty() {
            return LeaderLocation::Unknown;
        }
        let (node, member) = others[round % others.len()];
        self.locate(*node, member.clone())
    }

    /// Where the leader is, as far as this node knows.
    fn leader(&self) -> LeaderLocation {
        if self.raft.metrics().borrow_watched().running_state.is_err() {
            return LeaderLocation::Unknown; // A stopped Raft may still report itself as the leader. Ask other nodes.
        }
        match self.known_leader() {
            Some(Leader { node, member }) => self.locate(node, member),
            None => LeaderLocation::Unknown,
        }
    }

    fn locate(&self, node: u64, member: Member) -> LeaderLocation {
        if node == self.peers.local_id() {
            return LeaderLocation::Local;
        }
        LeaderLocation::Remote(Target { node, address: member.address, lane: Lane::Control })
    }
}

/// Where the next attempt of a call to the leader goes.
enum LeaderLocation {
    Local,
    Remote(Target),
    Unknown,
}

/// Which failed attempts are retried.
#[derive(Clone, Copy)]
enum RetryMode {
    /// Only those that certainly had no effect. One attempt may then take all the remaining time.
    IfNotApplied,
    /// Also those whose outcome is unknown. For idempotent requests only.
    Always,
}

/// The retry state of one call to the leader.
struct LeaderSearch {
    leader: LeaderLocation,
    retry: RetryMode,
    attempt_timeout: Duration,
    started: Instant,
    deadline: Instant,
    failures: usize,
}

impl LeaderSearch {
    /// Makes a timeout error report the caller's total wait instead of the timeout of the last attempt.
    fn with_total_wait(&self, error: CallError) -> CallError {
        let within = truncate_to_ms(self.started.elapsed());
        if matches!(error, CallError::TimedOut { .. }) { CallError::TimedOut { within } } else { error }
    }

    fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The timeout of the next attempt.
    fn next_timeout(&self) -> Duration {
        match self.retry {
            RetryMode::IfNotApplied => self.remaining(),
            RetryMode::Always => self.remaining().min(self.attempt_timeout),
        }
    }
}

/// Truncates to whole milliseconds, for display.
fn truncate_to_ms(time: Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Whether the request was definitely not applied and a leader may be available soon.
fn is_retryable(error: &CallError) -> bool {
    match error {
        CallError::Unreachable { .. } => true,
        CallError::Refused(refusal) => {
            matches!(refusal, Refusal::NotLeader { .. } | Refusal::NoQuorum { .. } | Refusal::Busy { .. })
        }
        CallError::TooLarge { .. } | CallError::TimedOut { .. } | CallError::Broken { .. } => false,
    }
}

/// Proposes to the local Raft, which refuses unless this node is the leader.
async fn write(raft: &Raft<Types, StateMachine>, proposal: Proposal) -> Result<Written, Refusal> {
    to_write_result(raft.client_write(with_leader_time(proposal)).await)
}

/// Like `write`, but Raft also refuses if its term is no longer `term`.
async fn write_in_term(
    raft: &Raft<Types, StateMachine>,
    proposal: Proposal,
    term: u64,
) -> Result<Written, Refusal> {
    // The responder reports only the final result, once the entry is applied.
    let (responder, response) = ProgressResponder::complete_only();
    let sent = raft.write(proposal).with_leader(term).responder(responder).await;
    sent.map_err(Refusal::outcome_unknown)?;
    let lost = |_| Refusal::outcome_unknown("Raft stopped");
    to_write_result(response.await.map_err(lost)?.map_err(RaftError::APIError))
}

fn to_write_result(
    response: Result<ClientWriteResponse<Types>, RaftError<Types, ClientWriteError<Types>>>,
) -> Result<Written, Refusal> {
    match response {
        Ok(written) => Ok(Written { index: written.log_id.index, applied: written.data }),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Err(not_leader(to)),
        // This node no longer has the entry, but another node may have it and still commit it.
        Err(RaftError::APIError(error @ ClientWriteError::LogEntryDiscarded(_))) => {
            Err(Refusal::outcome_unknown(error))
        }
        Err(RaftError::APIError(
            error @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)),
        )) => Err(Refusal::failed(error)),
        // The entry may have been written before Raft stopped.
        Err(RaftError::Fatal(error)) => Err(Refusal::outcome_unknown(error)),
    }
}

/// Replaces the proposer's timestamp with the leader's.
fn with_leader_time(mut proposal: Proposal) -> Proposal {
    match &mut proposal {
        Proposal::Quota { at, .. } => *at = stamp(),
        Proposal::Forget(removal) => removal.at = stamp(),
        Proposal::McpGrant(_, change) => {
            if let GrantChange::Claim { claim, .. } = &mut **change {
                claim.at = stamp();
            }
        }
        Proposal::Bootstrap(_)
        | Proposal::Change(_)
        | Proposal::Register(_)
        | Proposal::RecordStart(_)
        | Proposal::Edit(_)
        | Proposal::AuditedEdit(..)
        | Proposal::RecordedEdit(_)
        | Proposal::FilesLoaded(_)
        | Proposal::Keys(_)
        | Proposal::Record(_)
        | Proposal::Presence(_) => {}
    }
    proposal
}

/// On the leader, confirms its leadership with a quorum. Returns the entry that a reader must have applied.
async fn read_index(raft: &Raft<Types, StateMachine>) -> Result<ReadLogId<Types>, Refusal> {
    match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(linearizer) => Ok(linearizer.read_log_id()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => Err(not_leader(to)),
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
            Err(Refusal::NoQuorum { reason: error.to_string() })
        }
        Err(RaftError::Fatal(error)) => Err(Refusal::failed(error)),
    }
}

fn not_leader(to: ForwardToLeader<Types>) -> Refusal {
    let leader = to.leader_id.zip(to.leader_node).map(|(node, member)| Leader { node, member });
    Refusal::NotLeader { leader }
}
