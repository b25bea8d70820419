//! An account is a node's state for one log: a real wallet, a real journal, and the requests that the wallet pays for.
//! A node has an account with the global log, and one with its regional group.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tollgate_ratelimit::journal::LastBatch;
use tollgate_ratelimit::quota_state::command::{Batch, SessionId};
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::{LocalBucket, Ticket, Wallet};

use super::World;
use super::capacity::Supplied;
use super::journal::Disk;
use super::log::LogId;
use super::requests::{Running, Waiting};
use super::rng::Rng;
use super::settlement::Settling;
use super::spend::Session;

/// A node's state for one log. A log is a Raft log with its quota state. A batch is the wallet's message to that log's
/// leader, with usage reports and lease requests.
#[derive(Default)]
pub struct Account {
    /// The index of the node.
    pub node: usize,
    /// The log that the account leases from.
    pub log: LogId,

    pub(super) state: AccountState,
    /// Counts how often the account was closed, so that events for its earlier runs can be dropped.
    run: u64,
    /// The incarnation reported to the quota state. It increases with each session that the account requests.
    pub(super) incarnation: u64,
    /// When an unanswered request to open or close the session is sent again.
    pub(super) resend_at_ms: u64,
    /// The journal files.
    pub(super) disk: Disk,
    /// Earlier sessions that are not settled yet.
    pub(super) recoveries: VecDeque<Recovery>,

    /// The batches that await a response, oldest first.
    pub(super) in_flight: VecDeque<Outgoing>,
    /// Whether an early poll of the wallet is already in the event queue.
    pub(super) is_poll_scheduled: bool,

    /// Whatever waits for a lease.
    pub(super) waiters: BTreeMap<Ticket, Waiter>,
    /// In-flight requests, by number.
    pub(super) running: BTreeMap<u64, Running>,
    /// Requests that have ended but are not in a usage row yet, by number.
    pub(super) settling: BTreeMap<u64, Settling>,
    /// The local buckets of the Capacity by key. The wallet would evict them if nobody kept them.
    pub(super) capacity_buckets: BTreeMap<&'static str, Arc<LocalBucket>>,
}

/// A batch that awaits a response.
pub(super) struct Outgoing {
    pub(super) batch: Batch,
    /// When the wallet first produced it.
    pub(super) created_ms: u64,
    /// When it is durable. It is not sent before.
    pub(super) durable_ms: u64,
    /// The number of times that it was sent.
    pub(super) send_count: u64,
}

/// The state of an account's session.
#[derive(Debug, Default)]
pub(super) enum AccountState {
    /// The account has no session and wants none.
    #[default]
    Closed,
    /// The account waits for a session.
    Opening,
    /// The account pays for requests.
    Serving(Serving),
    /// All leases are returned, and the account waits for this session to close.
    Closing(SessionId),
}

/// The state of an account that pays for requests.
#[derive(Debug)]
pub(super) struct Serving {
    pub(super) session: SessionId,
    pub(super) wallet: Arc<Wallet>,
    pub(super) is_draining: bool,
    /// Set if the quota state has closed the session. Holds the outcome of the last batch.
    pub(super) lost: Option<LastBatch>,
}

/// Something that waits for a lease.
pub(super) enum Waiter {
    /// A request that is being admitted.
    Admission(Waiting),
    /// The stream with this request number, which needs a larger reservation.
    Extension(u64),
    /// The node's capacity queue.
    Capacity(Supplied),
}

/// An earlier session that is being settled from its journal.
#[derive(Debug)]
pub(super) struct Recovery {
    pub(super) session: SessionId,
    /// The batches left to send, in order. The session is closed after the last one.
    pub(super) batches: VecDeque<Batch>,
    /// The earliest time for a retry.
    pub(super) retry_at_ms: u64,
}

/// Identifies an account from its opening until it is closed or its process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AccountRun {
    pub(super) account: usize,
    run: u64,
}

impl Account {
    pub(super) fn new(node: usize, log: LogId) -> Self {
        Self { node, log, ..Self::default() }
    }

    pub(super) const fn is_closed(&self) -> bool {
        matches!(self.state, AccountState::Closed)
    }

    pub(super) const fn serving(&self) -> Option<&Serving> {
        match &self.state {
            AccountState::Serving(serving) => Some(serving),
            AccountState::Closed | AccountState::Opening | AccountState::Closing(_) => None,
        }
    }

    /// The wallet, if the account is serving.
    pub(super) fn wallet(&self) -> Option<Arc<Wallet>> {
        Some(Arc::clone(&self.serving()?.wallet))
    }

    /// The current session, if the account is serving.
    pub(super) fn session(&self) -> Option<Session> {
        Some(self.qualify(self.serving()?.session))
    }

    /// Makes the id of one of the account's sessions unique among all logs.
    pub(super) const fn qualify(&self, id: SessionId) -> Session {
        Session { log: self.log, id }
    }

    /// Closes the account and clears its memory. Its files remain, and `rng` decides whether a partly written one is
    /// among them.
    pub(super) fn reset(&mut self, rng: &mut Rng) {
        self.disk.close(rng);
        *self = Self {
            run: self.run + 1,
            incarnation: self.incarnation,
            disk: std::mem::take(&mut self.disk),
            ..Self::new(self.node, self.log)
        };
    }
}

impl World {
    /// The number of requests that hold a reservation from a budget.
    pub fn running_requests(&self) -> usize {
        let running = self.accounts.iter().flat_map(|account| account.running.values());
        running.filter(|running| !running.payers.is_empty()).count()
    }

    pub(super) fn account_run(&self, account: usize) -> AccountRun {
        AccountRun { account, run: self.accounts[account].run }
    }

    /// The monotonic clock of an account's node.
    pub(super) fn account_clock(&self, account: usize) -> NodeTime {
        self.clock(self.accounts[account].node)
    }

    /// The index of a node's account with a log, if it has ever had one.
    pub(super) fn find_account(&self, node: usize, log: LogId) -> Option<usize> {
        self.nodes[node].accounts.iter().copied().find(|account| self.accounts[*account].log == log)
    }

    /// The accounts of a node that are not closed.
    pub(super) fn open_accounts(&self, node: usize) -> impl Iterator<Item = usize> {
        self.nodes[node].accounts.iter().copied().filter(|account| !self.accounts[*account].is_closed())
    }
}
