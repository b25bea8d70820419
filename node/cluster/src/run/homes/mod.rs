//! Connects the homes of small rate limits (see [`tollgate_ratelimit::home`]) to gossip, and asks a home to count a
//! request. `serve` is the home's side.

mod calls;
mod serve;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use metrics::histogram;
use parking_lot::Mutex;
use tokio::time::Instant;
use tollgate_ratelimit::RowKey;
use tollgate_ratelimit::budget::{BucketName, Budget};
use tollgate_ratelimit::home::{HomeTable, Peer, SmallLimit};
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::wallet::LocalBucket;

use self::calls::Calls;
use self::serve::CountRequest;
pub use self::serve::CountResponse;
pub(crate) use self::serve::CountService;
use crate::gossip::Config as GossipConfig;
use crate::gossip::view::ServingState;
use crate::regional::Setup;
use crate::transport::{Lane, Method, Target};
use crate::wallet::metric_names;
use crate::{clock, formats};

/// A home waits at most this long for its lender, so that a caller can tell a busy home from a lost one.
/// Larger: requests wait longer for a lost home. Smaller: a request loses its place in the home's queue.
const MAX_HOME_WAIT: Duration = Duration::from_secs(2);
/// A call times out after the home's wait, two round trips and this margin.
/// Larger: requests wait longer for a lost home. Smaller: a new connection looks like a lost home.
const CALL_MARGIN: Duration = Duration::from_millis(500);

/// This node's view of the homes.
pub struct Homes {
    setup: Arc<Setup>,
    service: CountService,
    /// The number of nodes, or 0 if this node uses no homes.
    node_count: AtomicU64,
    table: Mutex<HomeTable>,
    /// The local buckets whose home is this node.
    hosted: Mutex<HashMap<BucketName, Arc<LocalBucket>>>,
    calls: Calls,
    updated_at: Mutex<Instant>,
}

/// A limit, and the node that counts it. That may be this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Home {
    node: NodeId,
    limit: SmallLimit,
}

impl Homes {
    pub(crate) fn new(setup: Arc<Setup>, service: CountService) -> Self {
        Self {
            setup,
            service,
            node_count: AtomicU64::new(0),
            hosted: Mutex::default(),
            table: Mutex::default(),
            calls: Calls::default(),
            updated_at: Mutex::new(Instant::now()),
        }
    }

    /// `None` if a bucket with this budget's limit has no home in this cluster. That takes no lock.
    pub fn small_limit(&self, budget: &Budget) -> Option<SmallLimit> {
        let node_count = self.node_count.load(Ordering::Relaxed);
        if node_count == 0 { None } else { SmallLimit::of(budget, node_count) }
    }

    /// The bucket's home, if it has one that answers.
    pub fn home(&self, bucket: &BucketName, budget: &Budget) -> Option<Home> {
        let limit = self.small_limit(budget)?;
        let node = self.table.lock().home(bucket, clock::now())?;
        Some(Home { node, limit })
    }

    /// Adds a request under a small limit to this node's demand.
    pub fn record_request(&self, bucket: &BucketName, is_counted_by_leader: bool) {
        self.table.lock().record_request(bucket, is_counted_by_leader, clock::now());
    }

    /// Lets a local bucket of the global wallet hold its whole limit, for as long as this node is its home.
    fn host(&self, local_bucket: &Arc<LocalBucket>) {
        let mut hosted = self.hosted.lock();
        if self.is_settled_here(local_bucket) && !hosted.contains_key(local_bucket.name()) {
            local_bucket.set_home(true);
            hosted.insert(local_bucket.name().clone(), Arc::clone(local_bucket));
        }
    }

    /// Asks a home to count one request, whose ledger row is `row`. Returns `None` if the home cannot decide. It is
    /// then not asked for a while.
    pub async fn count(
        &self,
        home: Home,
        (bucket, row): (&BucketName, &RowKey),
        max_wait: Duration,
    ) -> Option<CountResponse> {
        let call = match self.calls.begin(bucket, home.limit, clock::now()) {
            Ok(call) => call,
            Err(until_ms) => return Some(CountResponse::Exhausted { until_ms }),
        };
        let request =
            CountRequest { bucket: bucket.clone(), row: row.clone(), max_wait: max_wait.min(MAX_HOME_WAIT) };
        let response = if home.node == self.local_id() {
            self.service.count(request).await.ok()
        } else {
            let started = Instant::now();
            let response = self.call(home.node, &request).await;
            histogram!(metric_names::WAIT).record(started.elapsed());
            response
        };
        match response {
            Some(CountResponse::Exhausted { until_ms }) => call.record_refusal(until_ms),
            Some(CountResponse::Counted | CountResponse::Contended) => {}
            None => self.table.lock().record_failure(home.node, clock::now()),
        }
        response
    }

    async fn call(&self, NodeId(node): NodeId, request: &CountRequest) -> Option<CountResponse> {
        let Setup { global, peers, .. } = &*self.setup;
        let address = global.with_state(|state| Some(state.nodes().node(node)?.member.address.clone()))?;
        let target = Target { node, address, lane: Lane::Control };
        let within = request.max_wait + 2 * peers.round_trips().farthest() + CALL_MARGIN;
        let message = postcard::to_vec(request).ok()?;
        let response = peers.call(&target, Method::Count, message.into(), within).await;
        let response =
            response.inspect_err(|error| tracing::debug!("cannot ask node {node} to count: {error}"));
        postcard::from_bytes(&response.ok()?).ok()
    }

    /// Elects the homes and announces this node's demand, once in each round of gossip.
    pub(crate) fn update(&self) {
        {
            let mut updated_at = self.updated_at.lock();
            if updated_at.elapsed() < GossipConfig::INTERVAL {
                return;
            }
            *updated_at = Instant::now();
        }
        let Setup { global, gossip, member, wants_no_group, .. } = &*self.setup;
        let node_count = global.with_state(|state| {
            let is_distant = state.nodes().all().any(|(_, node)| node.member.region != member.region);
            let uses_homes = is_distant && state.has_format(formats::HOMES) && !wants_no_group;
            if uses_homes { state.nodes().all().count() as u64 } else { 0 }
        });
        self.node_count.store(node_count, Ordering::Relaxed);
        self.calls.sweep(clock::now());

        let view = gossip.peers();
        let view = view.borrow();
        let opted_out: BTreeSet<&str> = view
            .values()
            .filter(|peer| peer.info.wants_no_group)
            .map(|peer| &*peer.info.member.region)
            .collect();
        let serving = view.iter().filter(|(_, peer)| {
            peer.status.serving_state == ServingState::Serving
                && !opted_out.contains(&*peer.info.member.region)
        });
        let peers: Vec<_> = serving
            .map(|(node, peer)| Peer {
                node: NodeId(*node),
                region: &peer.info.member.region,
                announcement: &peer.status.demand,
            })
            .collect();
        gossip.announce_demand(self.table.lock().update(&member.region, &peers, clock::now()));

        self.hosted.lock().retain(|_, local_bucket| {
            let is_home = self.is_settled_here(local_bucket);
            local_bucket.set_home(is_home);
            is_home
        });
    }

    fn is_settled_here(&self, local_bucket: &LocalBucket) -> bool {
        self.table.lock().is_settled(local_bucket, self.local_id(), clock::now())
    }

    fn local_id(&self) -> NodeId {
        NodeId(self.setup.peers.local_id())
    }
}
