//! Forwards proposals and linearizable reads from any node to the leader.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::error::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResponse;
use openraft::raft::linearizable_read::{Linearizer, ReadLogId};
use openraft::{Raft, ReadPolicy};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::state_machine::StateMachine;
use super::types::{Member, Types};
use crate::clock::stamp;
use crate::planted::{Planted, planted};
use crate::state::{Applied, Proposal};
use crate::transport::envelope::{pack, unpack};
use crate::transport::refusal::Leader;
use crate::transport::{CallError, Handlers, Lane, Method, Peers, Refusal, Target};

/// Delay between two attempts to find the leader. Shorter than an election.
const PAUSE: Duration = Duration::from_millis(20);
/// After this many failed attempts, one goes to another member. That member knows the leader even if this node has a
/// new address and therefore receives no heartbeats.
const ELSEWHERE: usize = 8;
/// Base timeout of one attempt of an idempotent request. A healthy cluster responds much faster.
const TURN: Duration = Duration::from_secs(2);
/// Round trips added to `ATTEMPT_TIMEOUT`, for connecting, sending the request and reaching a quorum.
const TURN_TRIPS: u32 = 5;

/// Runs writes and linearizable reads on the leader, whether that is this node or another.
#[derive(Clone)]
pub struct Forward {
    raft: Raft<Types, StateMachine>,
    peers: Peers,
    /// The term and leader reported by gossip. Most nodes of a region are not members of its group and receive no
    /// heartbeats.
    rumour: Arc<Mutex<Option<(u64, Leader)>>>,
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
    let write_here = raft.clone();
    handlers.once(Method::Write, move |_caller, message| {
        let raft = write_here.clone();
        async move { Ok(pack(&write(&raft, unpack(&message)?).await?)) }
    });
    let read_here = raft.clone();
    handlers.once(Method::ReadIndex, move |_caller, message| {
        let raft = read_here.clone();
        async move {
            let () = unpack(&message)?;
            Ok(pack(&read_index(&raft).await?))
        }
    });
}

impl Forward {
    /// Creates a forwarder that reaches a remote leader through `peers`.
    pub fn new(raft: Raft<Types, StateMachine>, peers: Peers) -> Self {
        Self { raft, peers, rumour: Arc::default() }
    }

    /// Stores the term and leader reported by gossip.
    pub(crate) fn hear_of(&self, leader: Option<(u64, Leader)>) {
        *self.rumour.lock().unwrap_or_else(PoisonError::into_inner) = leader;
    }

    /// Returns the leader known to Raft, or the one reported by gossip if Raft knows none or has an older term.
    pub(crate) fn known_leader(&self) -> Option<Leader> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let own = metrics.current_leader.and_then(|node| {
            Some(Leader { node, member: metrics.membership_config.membership().get_node(&node)?.clone() })
        });
        let rumour = self.rumour.lock().unwrap_or_else(PoisonError::into_inner);
        let newer = rumour.as_ref().filter(|(term, _)| own.is_none() || *term > metrics.current_term);
        newer.map(|(_, leader)| leader.clone()).or(own)
    }

    /// Whether this is a regional group whose Raft has stopped on this node.
    pub(crate) fn is_over(&self) -> bool {
        self.peers.group().is_some() && self.raft.metrics().borrow_watched().running_state.is_err()
    }

    /// Submits a proposal and waits until the leader has applied it. Retries until the timeout, but only after errors
    /// that guarantee that it was not applied. Other errors are returned; see `CallError::is_definite_failure`.
    pub async fn write(&self, proposal: Proposal, within: Duration) -> Result<Written, CallError> {
        self.write_as(proposal, Repeat::IfNotDone, within).await
    }

    /// Like [`Self::write`], for an idempotent proposal. Also retries when the outcome is unknown, which hides a leader
    /// failover from the caller.
    pub async fn write_again(&self, proposal: Proposal, within: Duration) -> Result<Written, CallError> {
        self.write_as(proposal, Repeat::Always, within).await
    }

    /// Submits a proposal only if this node is still the leader of `term`. The proposal is applied before any entry of
    /// a later leader, or never.
    pub async fn write_as_leader(
        &self,
        proposal: Proposal,
        term: u64,
        within: Duration,
    ) -> Result<Written, CallError> {
        in_time(within, write_in(&self.raft, stamped(proposal), term)).await
    }

    async fn write_as(
        &self,
        proposal: Proposal,
        repeat: Repeat,
        within: Duration,
    ) -> Result<Written, CallError> {
        let message = pack(&proposal);
        let mut search = self.search(repeat, within);
        loop {
            let answer = match &search.leader {
                Place::Here => in_time(search.turn(), write(&self.raft, proposal.clone())).await,
                Place::There(leader) => self.ask(leader, Method::Write, message.clone(), search.turn()).await,
                Place::Unknown => Err(Refusal::NotLeader { leader: None }.into()),
            };
            match answer {
                Ok(written) => return Ok(written),
                Err(error) => self.go_on(&mut search, error).await?,
            }
        }
    }

    /// Waits until this node has applied every write that completed before the call, on any node.
    pub async fn catch_up(&self, within: Duration) -> Result<(), CallError> {
        if planted(Planted::StaleRead) {
            return Ok(());
        }
        let mut search = self.search(Repeat::Always, within);
        let position: ReadLogId<Types> = loop {
            let answer = match &search.leader {
                Place::Here => in_time(search.turn(), read_index(&self.raft)).await,
                Place::There(leader) => self.ask(leader, Method::ReadIndex, pack(&()), search.turn()).await,
                Place::Unknown => Err(Refusal::NotLeader { leader: None }.into()),
            };
            match answer {
                Ok(position) => break position,
                Err(error) => self.go_on(&mut search, error).await?,
            }
        };
        // `None` (nothing applied) is only the initial value: the linearizer waits for the actual applied index.
        let linearizer = Linearizer::new(self.peers.here(), position, None);
        match linearizer.try_await_ready(&self.raft, Some(search.left())).await.map_err(Refusal::failed)? {
            Ok(_state) => Ok(()),
            Err(_behind) => Err(search.told(CallError::TimedOut { within })),
        }
    }

    async fn ask<A: for<'a> Deserialize<'a>>(
        &self,
        leader: &Target,
        method: Method,
        message: Bytes,
        within: Duration,
    ) -> Result<A, CallError> {
        let answer = self.peers.call(leader, method, message, within).await?;
        unpack(&answer).map_err(|why| CallError::Broken { why: why.to_string() })
    }

    fn search(&self, repeat: Repeat, within: Duration) -> Search {
        let began = Instant::now();
        let turn = TURN + TURN_TRIPS * self.peers.distances().farthest();
        Search { leader: self.leader(), repeat, turn, began, deadline: began + within, failures: 0 }
    }

    /// After a retryable error, waits briefly and selects the node to try next. Returns the error if it is permanent or
    /// the deadline has passed.
    async fn go_on(&self, search: &mut Search, error: CallError) -> Result<(), CallError> {
        let again = match search.repeat {
            Repeat::IfNotDone => may_pass(&error),
            Repeat::Always => may_pass(&error) || !error.is_certain(),
        };
        if !again || search.left() <= PAUSE {
            return Err(search.told(error));
        }
        sleep(PAUSE).await;
        search.failures += 1;
        search.leader = match error {
            CallError::Refused(Refusal::NotLeader { leader: Some(Leader { node, member }) }) => {
                self.place(node, member)
            }
            CallError::Refused(_)
            | CallError::Unreachable { .. }
            | CallError::TooLarge { .. }
            | CallError::TimedOut { .. }
            | CallError::Broken { .. } => match self.leader() {
                Place::Here => Place::Here,
                Place::There(_) | Place::Unknown if search.failures.is_multiple_of(ELSEWHERE) => {
                    self.somebody(search.failures / ELSEWHERE)
                }
                as_known @ (Place::There(_) | Place::Unknown) => as_known,
            },
        };
        Ok(())
    }

    /// Selects another member in round-robin order.
    fn somebody(&self, turn: usize) -> Place {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let others: Vec<_> = members.nodes().filter(|(node, _)| **node != self.peers.here()).collect();
        let chosen = turn.checked_rem(others.len()).map(|at| others[at]);
        chosen.map_or(Place::Unknown, |(node, member)| self.place(*node, member.clone()))
    }

    fn leader(&self) -> Place {
        if self.raft.metrics().borrow_watched().running_state.is_err() {
            return Place::Unknown; // A stopped Raft may still report itself as the leader. Ask other nodes.
        }
        self.known_leader().map_or(Place::Unknown, |Leader { node, member }| self.place(node, member))
    }

    fn place(&self, node: u64, member: Member) -> Place {
        if node == self.peers.here() {
            return Place::Here;
        }
        Place::There(Target { node, address: member.address, lane: Lane::Control })
    }
}

enum Place {
    Here,
    There(Target),
    Unknown,
}

/// Which failed attempts are retried.
#[derive(Clone, Copy)]
enum Repeat {
    IfNotDone,
    Always,
}

struct Search {
    leader: Place,
    repeat: Repeat,
    turn: Duration,
    began: Instant,
    deadline: Instant,
    failures: usize,
}

impl Search {
    /// Makes a timeout error report the caller's total wait instead of the timeout of the last attempt.
    fn told(&self, error: CallError) -> CallError {
        match error {
            CallError::TimedOut { .. } => CallError::TimedOut { within: in_ms(self.began.elapsed()) },
            CallError::Refused(_)
            | CallError::Unreachable { .. }
            | CallError::TooLarge { .. }
            | CallError::Broken { .. } => error,
        }
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The timeout of the next attempt.
    fn turn(&self) -> Duration {
        match self.repeat {
            Repeat::IfNotDone => self.left(),
            Repeat::Always => self.left().min(self.turn),
        }
    }
}

/// Truncates to whole milliseconds, for display.
fn in_ms(time: Duration) -> Duration {
    Duration::from_millis(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

/// Whether the request was definitely not applied and a leader may be available soon.
fn may_pass(error: &CallError) -> bool {
    match error {
        CallError::Unreachable { .. } => true,
        CallError::Refused(refusal) => {
            matches!(refusal, Refusal::NotLeader { .. } | Refusal::NoQuorum { .. } | Refusal::Busy { .. })
        }
        CallError::TooLarge { .. } | CallError::TimedOut { .. } | CallError::Broken { .. } => false,
    }
}

/// Adds a timeout to a call to the local Raft, which would otherwise wait for a quorum indefinitely.
async fn in_time<T>(
    within: Duration,
    answer: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, CallError> {
    let answer = timeout(within, answer).await;
    answer.map_err(|_elapsed| CallError::TimedOut { within })?.map_err(CallError::from)
}

async fn write(raft: &Raft<Types, StateMachine>, proposal: Proposal) -> Result<Written, Refusal> {
    written(raft.client_write(stamped(proposal)).await)
}

async fn write_in(
    raft: &Raft<Types, StateMachine>,
    proposal: Proposal,
    term: u64,
) -> Result<Written, Refusal> {
    let (responder, answer) = ProgressResponder::complete_only();
    let sent = raft.write(proposal).with_leader(term).responder(responder).await;
    sent.map_err(|stopped| Refusal::OutcomeUnknown { why: stopped.to_string() })?;
    let lost = |_| Refusal::OutcomeUnknown { why: "Raft stopped".to_owned() };
    written(answer.await.map_err(lost)?.map_err(RaftError::APIError))
}

fn written(
    answer: Result<ClientWriteResponse<Types>, RaftError<Types, ClientWriteError<Types>>>,
) -> Result<Written, Refusal> {
    match answer {
        Ok(written) => Ok(Written { index: written.log_id.index, applied: written.data }),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Err(not_leader(to)),
        Err(RaftError::APIError(error @ ClientWriteError::LogEntryDiscarded(_))) => {
            Err(Refusal::OutcomeUnknown { why: error.to_string() })
        }
        Err(RaftError::APIError(
            error @ (ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)),
        )) => Err(Refusal::failed(error)),
        // The entry may have been written before Raft stopped.
        Err(RaftError::Fatal(error)) => Err(Refusal::OutcomeUnknown { why: error.to_string() }),
    }
}

/// Replaces the proposer's timestamp with the leader's.
fn stamped(mut proposal: Proposal) -> Proposal {
    match &mut proposal {
        Proposal::Quota { at, .. } => *at = stamp(),
        Proposal::Forget(farewell) => farewell.at = stamp(),
        Proposal::Found(_)
        | Proposal::Change(_)
        | Proposal::Register(_)
        | Proposal::Arrive(_)
        | Proposal::Edit(_)
        | Proposal::AuditedEdit(..)
        | Proposal::Record(_) => {}
    }
    proposal
}

async fn read_index(raft: &Raft<Types, StateMachine>) -> Result<ReadLogId<Types>, Refusal> {
    match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(linearizer) => Ok(*linearizer.read_log_id()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => Err(not_leader(to)),
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
            Err(Refusal::NoQuorum { why: error.to_string() })
        }
        Err(RaftError::Fatal(error)) => Err(Refusal::failed(error)),
    }
}

fn not_leader(to: ForwardToLeader<Types>) -> Refusal {
    let ForwardToLeader { leader_id, leader_node, reason: _ } = to;
    let leader = leader_id.zip(leader_node).map(|(node, member)| Leader { node, member });
    Refusal::NotLeader { leader }
}
