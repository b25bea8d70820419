//! The node-wide state that all requests share.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tollgate_config::Config;
use tollgate_identity::key_sets::KeySetCache;
use tollgate_member::Member;
use tollgate_ratelimit::Slots;
use tollgate_telemetry::Telemetry;
use tollgate_upstream::retry::RetryBudget;

use super::mcp::McpState;
use super::objects::{ItemStore, ObjectCipher};
use crate::body_memory::BodyMemory;
use crate::history::History;
use crate::quota::large_reservations::LargeReservations;

/// Limits on the resources that clients can occupy on this node.
#[derive(Debug)]
pub struct Limits {
    /// The max size of a request body, unless the listener sets another.
    pub body_bytes: usize,
    /// Limits the total size of all request bodies.
    pub body_memory: Arc<BodyMemory>,
    /// How long a client may stay idle, or stop reading its response.
    pub client_timeout: Duration,
    /// How long a request may wait for the cluster to grant a lease. None derives it from the round-trip time.
    pub admission_wait: Option<Duration>,
    /// How long a request may wait for quota that other requests have reserved.
    pub contention_wait: Duration,
    /// Limits how many requests wait longer than `admission_wait`, so that waiting requests do not fill
    /// `Gateway::slots`.
    pub long_waiters: Semaphore,
    /// The budgets that recently had a large reservation, which could take the quota that a small reservation needs to
    /// grow.
    pub large_reservations: LargeReservations,
}

impl Limits {
    /// The max body size on a listener with the given limit. It never exceeds the total body memory.
    pub fn body_bytes(&self, listener_limit: Option<u64>) -> usize {
        let wanted = listener_limit.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        wanted.unwrap_or(self.body_bytes).min(self.body_memory.limit())
    }
}

/// The shared state of one node's request pipeline.
pub struct Gateway {
    pub config: Config,
    /// This node's cluster membership and wallet.
    pub member: Arc<Member>,
    pub history: Arc<History>,
    /// Limits the number of in-flight requests.
    pub slots: Arc<Slots>,
    pub telemetry: Arc<Telemetry>,
    pub retries: RetryBudget,
    pub limits: Limits,
    pub key_sets: KeySetCache,
    pub mcp: McpState,
    /// Created at its first use, because its key may be in the replicated state.
    pub objects: OnceLock<Arc<ObjectCipher>>,
    pub items: ItemStore,
    pub started: Instant,
}

/// The default admission wait: a fixed time plus a number of round trips. A lease batch takes two round trips, and a
/// request may have to wait for a batch in flight, a lease recall and a retry.
const ADMISSION_WAIT: (Duration, u32) = (Duration::from_millis(250), 10);

impl Gateway {
    /// The cipher for the IDs of stored objects.
    pub fn cipher(&self) -> &Arc<ObjectCipher> {
        self.objects.get_or_init(|| Arc::new(ObjectCipher::new(self.member.node.object_key())))
    }

    /// How long a request waits for the cluster to grant a lease.
    pub fn admission_wait(&self) -> Duration {
        let measured = || ADMISSION_WAIT.0 + ADMISSION_WAIT.1 * self.member.node.round_trip();
        self.limits.admission_wait.unwrap_or_else(measured)
    }

    /// Whether a request that got no response from the cluster for `waited` should keep waiting. Unless this node had
    /// already detected a partition, the likely cause is a leader election. An explicit `--admission-wait` is not extended.
    pub(crate) fn waits_for_election(&self, waited: Duration) -> bool {
        self.limits.admission_wait.is_none()
            && self.member.partition_reason_before(waited).is_none()
            && self.member.failure().is_none()
    }

    /// Milliseconds since this node started: the clock of circuit breakers. Never 0, which they treat as unset.
    pub fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }
}
