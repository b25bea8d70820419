//! Everything that a request needs, in one value that is shared by all of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tollgate_ratelimit::Slots;
use tollgate_upstream::retry::RetryBudget;

use super::accept::body_memory::BodyMemory;
use super::mcp::McpState;
use crate::config::Config;
use crate::history::History;
use crate::identity::key_sets::KeySets;
use crate::member::Member;
use crate::telemetry::Telemetry;

/// Limits to what one client may make this node hold.
#[derive(Debug)]
pub(crate) struct Limits {
    /// The largest body where no listener says otherwise.
    pub(crate) body_bytes: usize,
    /// All of them together.
    pub(crate) body_memory: Arc<BodyMemory>,
    /// How long a client may leave its connection without a request, or its answer untaken.
    pub(crate) client_timeout: Duration,
    /// How long a request may wait for the cluster's word on its budgets.
    pub(crate) admission_wait: Option<Duration>,
    /// How long it may wait for what others hold.
    pub(crate) held_wait: Duration,
    /// Those who do so for longer than for the cluster's word: others must find room to run.
    pub(crate) patient: Semaphore,
}

impl Limits {
    /// The largest body of a request whose listener says this of it: never more than all of them together may have.
    pub(crate) fn body_bytes(&self, of_listener: Option<u64>) -> usize {
        let wanted = of_listener.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        wanted.unwrap_or(self.body_bytes).min(self.body_memory.limit())
    }
}

/// One node's gateway.
pub(crate) struct Gateway {
    pub(crate) config: Config,
    pub(crate) member: Arc<Member>,
    pub(crate) history: Arc<History>,
    pub(crate) slots: Arc<Slots>,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) retries: RetryBudget,
    pub(crate) limits: Limits,
    pub(crate) key_sets: KeySets,
    pub(crate) mcp: McpState,
    pub(crate) started: Instant,
}

/// Unless it is set, a request waits for its leases for so long, and for so many round trips: a batch takes two, and its own may
/// come after one that is under way, a recall, and a question again.
const ADMISSION_WAIT: (Duration, u32) = (Duration::from_millis(250), 10);

impl Gateway {
    /// How long a request waits for the cluster.
    pub(crate) fn admission_wait(&self) -> Duration {
        let measured = || ADMISSION_WAIT.0 + ADMISSION_WAIT.1 * self.member.node.round_trip();
        self.limits.admission_wait.unwrap_or_else(measured)
    }

    /// Milliseconds since this node started: the time of breakers. Never 0, which they read as "not set".
    pub(crate) fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }
}
