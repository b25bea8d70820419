//! A simulated node: a real wallet and a real journal, in a process that may die at any time, on a machine with its own
//! clock.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tollgate_ratelimit::journal::{BootId, LastBatch, Opened};
use tollgate_ratelimit::quota_state::command::{Batch, NodeId, SessionId};
use tollgate_ratelimit::response::ModelProfile;
use tollgate_ratelimit::time::NodeTime;
use tollgate_ratelimit::wallet::{Terms, Ticket, Wallet};

use super::journal::Disk;
use super::requests::{Running, Waiting};
use super::rng::Rng;
use super::settlement::Settling;

/// The state of a node's machine and process.
#[derive(Debug, Default)]
pub struct Node {
    /// The node's id in the quota state.
    pub id: NodeId,
    /// The run number of the process. Messages and timers for earlier runs are dropped.
    pub run: u64,
    /// The incarnation reported to the quota state. It also increases when a process loses its session and opens a new one.
    pub incarnation: u64,
    /// The state of the process.
    pub process: ProcessState,
    /// The number of times the machine has booted.
    pub boots: u64,
    /// The clock's drift in parts per million. Positive means fast.
    drift_ppm: i64,
    /// The clock's value at the start of the simulation.
    clock_base: u64,
    /// The node is suspended until this time.
    pub suspended_until: u64,
    /// The node is unreachable until this time.
    pub cut_off_until: u64,
    /// The journal files.
    pub disk: Disk,
    /// The duration of a flush.
    pub flush_ms: u64,
    /// The time at which the last batch is durable. It is not sent before.
    pub batch_durable_at: u64,
    /// The node's view of each budget (id, unit, enforcement and limit), in the plan's order.
    pub terms: Vec<Option<(tollgate_ratelimit::budget::BudgetId, Terms)>>,
    /// In-flight requests.
    pub running: BTreeMap<u64, Running>,
    /// Requests that have ended but are not in a usage row yet.
    pub settling: BTreeMap<u64, Settling>,
    /// Requests that wait for a lease.
    pub waiting: BTreeMap<Ticket, Waiting>,
    /// The request number of each stream that waits for a reservation extension.
    pub growing: BTreeMap<Ticket, u64>,
    /// Statistics of earlier responses.
    pub model_profile: ModelProfile,
    /// The batch that awaits a response.
    pub in_flight: Option<Batch>,
    /// The number of times that batch was sent.
    pub send_count: u64,
    /// The sequence number of the last batch in the journal.
    pub last_sequence: u64,
    /// Whether an early poll is scheduled.
    pub is_poll_scheduled: bool,
    /// Earlier sessions that are not settled yet.
    pub recoveries: VecDeque<Recovery>,
}

/// The state of a node's process.
#[derive(Debug, Default)]
pub enum ProcessState {
    /// No process is running.
    #[default]
    Down,
    /// Waiting for a session.
    Opening,
    /// Serving requests.
    Serving(Serving),
    /// All leases are returned, and the process waits for its session to close.
    Closing(SessionId),
}

/// The state of a process that serves requests.
#[derive(Debug)]
pub struct Serving {
    /// The current session.
    pub session: SessionId,
    /// The process's wallet.
    pub wallet: Arc<Wallet>,
    /// Whether the process is draining.
    pub is_draining: bool,
    /// Set if the quota state has closed the session. Holds the outcome of the last batch.
    pub lost: Option<LastBatch>,
}

/// An earlier session that is being settled from its journal.
#[derive(Debug)]
pub struct Recovery {
    /// The earlier session.
    pub session: SessionId,
    /// The batches left to send, in order. The session is closed after the last one.
    pub batches: VecDeque<Batch>,
    /// The earliest time for a retry.
    pub retry_at: u64,
}

impl Node {
    /// Creates a node that has never run.
    pub fn new(number: u64, drift_ppm: i64) -> Self {
        let clock_base = 1_000 + number * 7_919;
        Self { id: NodeId(number), boots: 1, drift_ppm, clock_base, ..Self::default() }
    }

    /// The node's local time at simulated time `now_ms`.
    ///
    /// # Panics
    /// If `now_ms` exceeds `i64::MAX`.
    pub fn clock(&self, now_ms: u64) -> NodeTime {
        let drift_ms = i64::try_from(now_ms).expect("runs are short") * self.drift_ppm / 1_000_000;
        NodeTime(self.clock_base + now_ms.saturating_add_signed(drift_ms))
    }

    /// The id of the machine's current boot.
    pub fn boot(&self) -> BootId {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&self.boots.to_le_bytes());
        id[8..].copy_from_slice(&self.id.0.to_le_bytes());
        BootId(id)
    }

    /// The first record of a session's journal.
    pub fn opened_record(&self, session: SessionId) -> Opened {
        Opened { session, incarnation: self.incarnation, node: self.id, boot: self.boot() }
    }

    /// The serving state, if the process is serving.
    pub fn serving(&self) -> Option<&Serving> {
        match &self.process {
            ProcessState::Serving(serving) => Some(serving),
            ProcessState::Down | ProcessState::Opening | ProcessState::Closing(_) => None,
        }
    }

    /// Stops the process and clears its memory.
    pub fn reset_process(&mut self, rng: &mut Rng) {
        self.process = ProcessState::Down;
        self.waiting.clear();
        self.growing.clear();
        self.model_profile = ModelProfile::default();
        self.settling.clear();
        self.in_flight = None;
        self.last_sequence = 0;
        self.batch_durable_at = 0;
        self.is_poll_scheduled = false;
        self.recoveries.clear();
        self.disk.close(rng);
        self.run += 1;
    }
}
