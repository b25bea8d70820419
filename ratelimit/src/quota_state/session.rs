//! Node sessions: which node processes may hold leases, and the last batch of each. A regional group has a session too.
//!
//! A silent session's leases cannot simply be given to others, because its process may have spent them. They stay
//! *outstanding*, that is, neither spent nor free, until they are reported or *forfeited*, which counts them as spent.
//! An operator can *forget* a node that is gone for good, which forfeits its leases.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::QuotaState;
use super::accounts::LeaseIndex;
use super::command::{NodeId, SessionId};
use super::limits::{MAX_NODES, MAX_SESSIONS};
use super::outcome::{BatchResponse, Outcome, Rejected, UnfinishedSession};
use super::regions::Borrower;
use crate::fault::{self, PlantedFault};
use crate::time::Timestamp;
use crate::window::Refill;

/// A node may spend its leases for this long after sending a batch. Larger: a disconnected node keeps a revoked key, an
/// old limit or an old price for longer. Smaller: a short outage gives 503s.
pub const VALIDITY_MS: u64 = 30_000;
/// How far two clocks can drift apart during `VALIDITY_MS`, if each is off by 200 parts per million.
/// Larger: fencing comes later. Smaller: a node may still spend when it is fenced.
const MAX_DRIFT_MS: u64 = VALIDITY_MS * 400 / 1_000_000;
/// A session that sends no batch for this long is fenced. Larger: requests wait longer for a dead node's leases.
/// Smaller: rolling leases are forfeited while the node may still spend them.
pub const FENCED_AFTER_MS: u64 = VALIDITY_MS + MAX_DRIFT_MS + 1_000;
/// A fenced node forfeits its leases on rolling buckets that refill completely within this time.
/// Larger: a short outage costs quota that takes long to refill. Smaller: a dead node's lease keeps more buckets small.
const MAX_FORFEITED_FILL_MS: u64 = 10 * 60_000;

/// One run of a node's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) node: NodeId,
    /// Identifies the node's process. It increases with each restart.
    pub(crate) incarnation: u64,
    /// The sequence number of the last batch, or 0.
    pub(crate) last_sequence: u64,
    /// Returned again if the batch is resent.
    pub(crate) last_response: Option<BatchResponse>,
    pub(crate) last_seen_at: Timestamp,
    pub(crate) status: SessionStatus,
    /// The responses before `last_response` whose batches may still be in flight, oldest first. Stored in a snapshot
    /// section of their own.
    #[serde(skip)]
    pub(crate) earlier_responses: VecDeque<BatchResponse>,
}

/// What a session is allowed to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SessionStatus {
    /// Active: the session may spend and request more.
    Active,
    /// Unresponsive for so long that it may no longer spend. Its leases stay outstanding, but no request waits for
    /// them. Its next batch reactivates it.
    Fenced,
    /// A newer process of the node has started, so this session's process is gone. Its batches may still arrive, and
    /// the newer process reports the rest on its behalf. The session can settle but gets no grants.
    Superseded,
    /// The node was forgotten and its leases were forfeited. If the process is alive and sends a batch, this session is
    /// closed and the process must open a new session. If the node restarts, this session becomes superseded, and the
    /// new process settles the rest of the old journal.
    Forgotten,
}

impl SessionStatus {
    /// The status after a batch is received.
    pub(super) const fn after_batch(self) -> Self {
        match self {
            Self::Active | Self::Fenced => Self::Active,
            Self::Superseded | Self::Forgotten => self,
        }
    }
}

/// Whether the session must get no grants, because it is superseded or no longer exists.
pub(super) fn is_superseded(session: Option<&Session>) -> bool {
    session.is_none_or(|session| session.status == SessionStatus::Superseded)
}

impl Session {
    /// The stored response to a batch.
    pub(super) fn response_to(&self, sequence: u64) -> Option<&BatchResponse> {
        self.last_response.iter().chain(&self.earlier_responses).find(|stored| stored.sequence == sequence)
    }

    /// Stores a response, and keeps as many as the session can have batches `in_flight`.
    pub(super) fn store_response(&mut self, response: BatchResponse, in_flight: usize) {
        self.earlier_responses.extend(self.last_response.replace(response));
        let outdated = self.earlier_responses.len().saturating_sub(in_flight - 1);
        self.earlier_responses.drain(..outdated);
    }

    /// Whether this is the live session of the given process.
    fn is_live_for(&self, node: NodeId, incarnation: u64) -> bool {
        let is_live = matches!(self.status, SessionStatus::Active | SessionStatus::Fenced);
        self.node == node && self.incarnation == incarnation && is_live
    }
}

impl QuotaState {
    /// Opens a session, or returns the one that this incarnation already has. The outcome also lists the node's earlier
    /// sessions that are still open, so that it can settle them from its journal.
    pub(super) fn open_session(&mut self, node: NodeId, incarnation: u64) -> Outcome {
        for session in self.sessions_of(node) {
            self.restore_session(session);
        }
        let live = self.sessions.iter().find(|(_, session)| session.is_live_for(node, incarnation));
        if let Some((&session, _)) = live {
            return Outcome::SessionOpened { session, earlier: self.unfinished(node, session) };
        }

        let newest = self.incarnations.get(&node).copied();
        if let Some(newest) = newest
            && incarnation <= newest
        {
            return Outcome::Rejected(Rejected::OldIncarnation { newest });
        }
        // This quota state belongs to a regional group that is shutting down, so it accepts no new sessions.
        if self.borrower().is_some_and(Borrower::has_closed) {
            return Outcome::Rejected(Rejected::UnknownSession);
        }
        if !self.ensure_session_capacity() {
            return Outcome::Rejected(Rejected::full("sessions", MAX_SESSIONS));
        }
        if newest.is_none() && self.incarnations.len() >= MAX_NODES {
            return Outcome::Rejected(Rejected::full("nodes", MAX_NODES));
        }

        let session = self.begin_session(node, incarnation);
        Outcome::SessionOpened { session, earlier: self.unfinished(node, session) }
    }

    /// Whether there is room and an unused ID for another session. If the table is full, this first evicts the oldest
    /// session of a forgotten node, or else of one that was written off.
    pub(super) fn ensure_session_capacity(&mut self) -> bool {
        if self.sessions.len() >= MAX_SESSIONS {
            // Sessions are ordered by ID, so the first match is the oldest.
            let oldest = self.sessions.iter().find(|(_, session)| session.status == SessionStatus::Forgotten);
            if let Some(oldest) = oldest.map(|(id, _)| *id).or_else(|| self.forfeits.oldest_session()) {
                self.close_session(oldest);
            }
        }
        self.sessions.len() < MAX_SESSIONS && self.last_session_id < u32::MAX
    }

    /// Adds a session that supersedes the node's earlier ones.
    fn begin_session(&mut self, node: NodeId, incarnation: u64) -> SessionId {
        self.incarnations.insert(node, incarnation);
        for earlier in self.sessions.values_mut().filter(|earlier| earlier.node == node) {
            earlier.status = SessionStatus::Superseded;
        }
        self.add_session(node, incarnation)
    }

    pub(super) fn add_session(&mut self, node: NodeId, incarnation: u64) -> SessionId {
        self.last_session_id += 1; // The field holds the last ID that was assigned, so IDs start at 1.
        let session = SessionId(self.last_session_id);
        let fresh = Session {
            node,
            incarnation,
            last_sequence: 0,
            last_response: None,
            last_seen_at: self.now,
            status: SessionStatus::Active,
            earlier_responses: VecDeque::new(),
        };
        self.sessions.insert(session, fresh);
        session
    }

    /// The sessions that earlier processes of `node` left open.
    fn unfinished(&self, node: NodeId, except: SessionId) -> Vec<UnfinishedSession> {
        let earlier = self.sessions.iter().filter(|(id, session)| session.node == node && **id != except);
        earlier
            .map(|(id, session)| UnfinishedSession {
                session: *id,
                incarnation: session.incarnation,
                last_sequence: session.last_sequence,
                leases: self.accounts.leases_of(*id).map(|lease| self.accounts.lease_record(lease)).collect(),
            })
            .collect()
    }

    /// Whether a session has sent a batch recently, so that requests may wait for its leases.
    pub fn is_active(&self, session: SessionId) -> bool {
        self.sessions.get(&session).is_some_and(|session| session.status == SessionStatus::Active)
    }

    /// Ends a session. The balance of its leases is forfeited: it may have been spent, so it counts as spent.
    pub(super) fn close_session(&mut self, session: SessionId) -> Outcome {
        if !self.sessions.contains_key(&session) {
            return Outcome::Rejected(Rejected::UnknownSession);
        }
        self.forfeit_all(session);
        self.sessions.remove(&session);
        Outcome::Done
    }

    fn forfeit_all(&mut self, session: SessionId) {
        let leases: Vec<LeaseIndex> = self.accounts.leases_of(session).collect();
        for lease in leases {
            self.forfeit(lease);
        }
        self.forfeits.forget_session(session);
    }

    /// Forfeits the leases of all of a node's sessions. The sessions are kept, so that the node's next process, if
    /// there is one, can still report their usage.
    pub(super) fn forget_node(&mut self, node: NodeId) -> Outcome {
        if !self.incarnations.contains_key(&node) {
            return Outcome::Rejected(Rejected::UnknownNode);
        }
        for session in self.sessions_of(node) {
            self.forget_session(session);
        }
        Outcome::Done
    }

    /// Forfeits a session's leases for good, and keeps the session for a late report of its usage.
    pub(super) fn forget_session(&mut self, id: SessionId) {
        self.forfeit_all(id);
        if let Some(session) = self.sessions.get_mut(&id) {
            session.status = SessionStatus::Forgotten;
            session.last_response = None;
            session.earlier_responses.clear();
        }
    }

    pub(super) fn sessions_of(&self, node: NodeId) -> Vec<SessionId> {
        let of_node = self.sessions.iter().filter(|(_, session)| session.node == node);
        of_node.map(|(id, _)| *id).collect()
    }

    /// Forfeits a fenced node's leases on rolling buckets that refill quickly.
    ///
    /// A rolling bucket refills what was spent, but not what is still leased. These leases would therefore take up part
    /// of its capacity until the node is forgotten. Forfeiting them is safe, because a node that returns drops them
    /// before it spends anything.
    fn forfeit_rolling(&mut self, session: SessionId) {
        let fills_quickly = |lease: &LeaseIndex| {
            let refill = self.accounts.refill_of(self.accounts[*lease].bucket);
            matches!(refill, Refill::Rolling { fill_ms, .. } if fill_ms <= MAX_FORFEITED_FILL_MS)
        };
        let leases: Vec<LeaseIndex> = self.accounts.leases_of(session).filter(fills_quickly).collect();
        for lease in leases {
            self.forfeit(lease);
        }
    }

    /// Fences sessions that have been unresponsive for too long.
    pub(super) fn fence_silent(&mut self) {
        let now = self.now;
        let silent = |session: &Session| {
            session.status == SessionStatus::Active && now.since(session.last_seen_at) > FENCED_AFTER_MS
        };
        let fenced: Vec<SessionId> =
            self.sessions.iter().filter(|(_, session)| silent(session)).map(|(id, _)| *id).collect();
        for id in fenced {
            if let Some(session) = self.sessions.get_mut(&id) {
                session.status = SessionStatus::Fenced;
            }
            if !self.follows_format_3() && !self.is_group(id) {
                self.forfeit_rolling(id);
            }
            if fault::planted(PlantedFault::ReclaimedByTimeout) {
                let leases: Vec<LeaseIndex> = self.accounts.leases_of(id).collect();
                for lease in leases {
                    let outstanding = self.accounts[lease].outstanding();
                    self.accounts.give_back(lease, outstanding);
                }
            }
        }
    }
}
