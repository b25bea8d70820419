//! The node-wide state that all requests share.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tollgate_cluster::member::Member;
use tollgate_config::Config;
use tollgate_crds::AddressDetection;
use tollgate_history::History;
use tollgate_identity::key_sets::KeySetCache;
use tollgate_logs::content::Allowance;
use tollgate_runtime::workers::Workers;
use tollgate_telemetry::Telemetry;
use tollgate_upstream::retry::RetryBudget;

use crate::pools::{Pool, Principals, Resource};
use crate::quota::large_reservations::LargeReservations;
use crate::quota::usage_stats::UsageStatsRegistry;
use crate::state::capacity::Queues;
use crate::state::drain::Drain;
use crate::state::objects::ObjectCipher;
use crate::state::sessions::Lineage;
use crate::state::verdict_cache::VerdictCache;

/// The limits that a node is started with.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The max size of a request body, unless the listener sets another.
    pub body_bytes: usize,
    /// The max memory of all request bodies and their copies.
    pub body_memory: usize,
    /// The max number of in-flight requests.
    pub requests: usize,
    /// How long a client may stay idle, or stop reading its response.
    pub client_timeout: Duration,
    /// How long a request may wait for the cluster to grant a lease. None derives it from the round-trip time.
    pub admission_wait: Option<Duration>,
    /// How long a request may wait for quota that other requests have reserved.
    pub contention_wait: Duration,
}

/// What a node is told about the reverse proxies in front of it.
#[derive(Clone, Debug)]
pub struct ReverseProxy {
    /// Applies to the admin port, and to listeners that have no setting of their own.
    pub address_detection: AddressDetection,
    /// The path under which the client port is published. Empty, or without a trailing slash.
    pub path_prefix: &'static str,
}

/// The node's components that the pipeline uses.
pub struct GatewaySetup {
    pub config: Config,
    pub member: Arc<Member>,
    pub history: Arc<History>,
    pub telemetry: Arc<Telemetry>,
    pub limits: Limits,
    pub workers: Workers,
    pub reverse_proxy: ReverseProxy,
    pub started: Instant,
}

/// The shared state of one node's request pipeline.
pub struct Gateway {
    pub config: Config,
    /// This node's cluster membership and wallet.
    pub member: Arc<Member>,
    pub history: Arc<History>,
    pub telemetry: Arc<Telemetry>,
    pub limits: Limits,
    pub workers: Workers,
    pub reverse_proxy: ReverseProxy,
    pub drain: Drain,
    /// In-flight requests.
    pub slots: Arc<Pool>,
    pub body_memory: Arc<Pool>,
    /// Requests that wait longer than the admission wait. They are limited, so that they do not fill `slots`.
    pub(crate) long_waiters: Arc<Pool>,
    /// The identities among which the pools above are shared.
    pub(crate) principals: Principals,
    /// The budgets that recently had a large reservation, which could take the quota that a small one needs to grow.
    pub(crate) large_reservations: LargeReservations,
    /// What past responses have shown about each model and consumer.
    pub(crate) usage_stats: UsageStatsRegistry,
    /// Limits the retries that add load to a failing backend. It is unrelated to quota.
    pub(crate) retries: RetryBudget,
    pub queues: Arc<Queues>,
    /// The agent run that each subagent belongs to.
    pub lineage: Lineage,
    /// Recent results of the external services that Guardrails call.
    pub(crate) verdicts: VerdictCache,
    /// The memory for the prompts and responses of spans that are not exported yet.
    pub(crate) span_memory: Allowance,
    /// The public keys (JWKS) of JWT issuers.
    pub key_sets: KeySetCache,
    /// The cipher for object IDs. It is created at its first use, because its key may be in the replicated state.
    objects: OnceLock<Arc<ObjectCipher>>,
    pub started: Instant,
}

/// The max memory of the prompts and responses in spans that are not exported yet.
const SPAN_CONTENT_BYTES: usize = 64 << 20;

/// One in this many in-flight requests may wait a long time for quota.
const LONG_WAIT_DIVISOR: usize = 4;

/// The default admission wait: a fixed time plus a number of lease batches, each of which takes two round trips and two
/// flushes. A request may have to wait for a batch in flight, a lease recall and a retry.
const ADMISSION_BASE_WAIT: Duration = Duration::from_millis(250);
const ADMISSION_WAIT_BATCHES: u32 = 5;

/// The cluster is slow if a lease batch takes longer than this. A stream asks for an extension at least a second ahead,
/// which is then too late.
const SLOW_LATENCY: Duration = Duration::from_millis(400);

impl Gateway {
    pub fn new(
        GatewaySetup { config, member, history, telemetry, limits, workers, reverse_proxy, started }: GatewaySetup,
    ) -> Self {
        Self {
            queues: Queues::new(Arc::clone(&member), config.clone()),
            config,
            member,
            history,
            telemetry,
            limits,
            workers,
            reverse_proxy,
            drain: Drain::default(),
            slots: Pool::new(Resource::Requests, limits.requests),
            body_memory: Pool::with_min_share(Resource::Memory, limits.body_memory, limits.body_bytes),
            long_waiters: Pool::new(Resource::Waiters, limits.requests / LONG_WAIT_DIVISOR),
            principals: Principals::default(),
            large_reservations: LargeReservations::default(),
            usage_stats: UsageStatsRegistry::default(),
            retries: RetryBudget::default(),
            lineage: Lineage::default(),
            verdicts: VerdictCache::default(),
            span_memory: Allowance::new(SPAN_CONTENT_BYTES),
            key_sets: KeySetCache::default(),
            objects: OnceLock::new(),
            started,
        }
    }

    /// The cipher for the IDs of stored objects.
    pub fn cipher(&self) -> &Arc<ObjectCipher> {
        self.objects.get_or_init(|| Arc::new(ObjectCipher::new(self.member.node.object_key())))
    }

    /// How long a request waits for the cluster to grant a lease.
    pub fn admission_wait(&self) -> Duration {
        let measured = || {
            // The time of one lease batch: two round trips, or the wallet's measured latency if that is longer.
            let batch = (2 * self.member.node.round_trip()).max(self.member.wallet.latency());
            ADMISSION_BASE_WAIT + ADMISSION_WAIT_BATCHES * batch
        };
        self.limits.admission_wait.unwrap_or_else(measured)
    }

    /// How long a further lease may take to arrive, or `None` if the cluster is not slow. The time is 2.5 lease
    /// batches: a request waits for the batch in flight and then for its own, and half a batch is the margin.
    pub(crate) fn slow_lease_time(&self) -> Option<Duration> {
        let latency = self.member.wallet.latency();
        (latency > SLOW_LATENCY).then(|| latency * 5 / 2)
    }

    /// Whether a request that got no response from the cluster for `waited` should keep waiting. Unless this node had
    /// already detected a partition, the likely cause is a leader election. An explicit `--admission-wait` is not
    /// extended.
    pub(crate) fn waits_for_election(&self, waited: Duration) -> bool {
        self.limits.admission_wait.is_none()
            && self.member.partition_reason_before(waited).is_none()
            && self.member.failure().is_none()
    }

    /// Milliseconds since this node started, and never 0. Pauses after rate limits are timed with this clock.
    pub fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX).saturating_add(1)
    }
}
