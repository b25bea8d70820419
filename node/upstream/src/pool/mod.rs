//! Load-aware endpoint selection for pools of model servers, by an external endpoint picker or by this node.
//!
//! ```text
//!  /metrics of each endpoint ─ scrape ─▶ metrics ─┐
//!  this node's in-flight requests ────────────────┼─ score ─▶ picker ─▶ endpoints, best first
//!  recently sent prompt prefixes ─────────────────┘
//! ```
//!
//! Pool state is keyed by backend name and endpoint address, and survives configuration changes.
//!
//! An *endpoint picker* is a service of the Gateway API Inference Extension that chooses an endpoint for each request.
//!
//! A model server caches the start of recent prompts, so it is faster for a prompt that starts the same way. Prompts
//! are hashed in *blocks* of a fixed size, and the *prefix index* remembers which endpoint has been sent which blocks.

pub(crate) mod picker;
mod prefix;
mod saturation;
mod score;
mod scrape;
mod server_metrics;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::Instant;

use hashbrown::HashMap;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tollgate_api::edit::Segments;
use tollgate_crds::{self as crds, Backend, LoadBalancing, PickerFailureMode, ResourceName};
use tollgate_routing::picker::Target;

use super::NodeCounter;
use super::connect::TransportConfig;
use super::selection::{self, Order};
use picker::Picker;
use prefix::PrefixIndex;
pub use saturation::PoolGauge;
use score::ScoreInputs;
use scrape::Scraper;
use server_metrics::ServerMetrics;

/// All pools of this node.
pub(super) struct Pools {
    by_backend: Mutex<HashMap<ResourceName, Arc<Pool>>>,
    pickers: Mutex<HashMap<crds::Picker, Arc<Picker>>>,
    runtime: Handle,
    node_count: NodeCounter,
}

/// The state of a pool's endpoints.
#[derive(Default)]
pub(super) struct Pool {
    loads: Mutex<HashMap<String, Arc<EndpointLoad>>>,
    prefixes: Mutex<PrefixIndex>,
    /// Counts requests, so that an idle pool is not scraped.
    requests: AtomicU64,
}

/// The load of one endpoint.
pub(crate) struct EndpointLoad {
    /// Identifies the endpoint in the prefix index.
    id: u32,
    /// Requests from this node only.
    in_flight: AtomicU32,
    last_scrape: Mutex<Scrape>,
}

/// The last scraped metrics, and this node's in-flight requests at that time.
#[derive(Clone, Copy, Default)]
struct Scrape {
    metrics: ServerMetrics,
    in_flight: u32,
    at: Option<Instant>,
}

/// A pool as seen by one version of the configuration.
pub(crate) struct PoolHandle {
    pool: Arc<Pool>,
    /// In the order of the backend's endpoints.
    loads: Vec<Arc<EndpointLoad>>,
    /// The endpoint picker, if any, and the behavior while it is unavailable.
    pub picker: Option<(Arc<Picker>, PickerFailureMode)>,
    /// Reads the endpoints' metrics in the background until it is dropped.
    _scraper: Option<Scraper>,
}

/// Counts a request as in flight at an endpoint until it is dropped.
pub(crate) struct LoadGuard(Arc<EndpointLoad>);

impl Pools {
    /// Picker connections and scrapers run on `runtime`.
    pub(super) fn new(runtime: Handle, node_count: NodeCounter) -> Self {
        Self { by_backend: Mutex::default(), pickers: Mutex::default(), runtime, node_count }
    }

    /// Returns the backend's pool, or `None` if it is no pool. `addresses` lists its endpoints in order.
    pub(super) fn for_backend(
        &self,
        backend: &Backend,
        addresses: &[String],
    ) -> Result<Option<PoolHandle>, String> {
        let picker = match &backend.load_balancing {
            LoadBalancing::RoundRobin => return Ok(None),
            LoadBalancing::ByLoad => None,
            LoadBalancing::External(picker) => Some((self.picker(picker)?, picker.failure_mode)),
        };
        let mut known = self.by_backend.lock();
        let pool = Arc::clone(known.entry(backend.name.clone()).or_default());
        let loads = pool.sync_endpoints(addresses);

        // The scraper uses the first endpoint's connection settings for all. A pool without endpoints has no scraper.
        let transport =
            backend.endpoints.first().map(|endpoint| TransportConfig::for_endpoint(backend, endpoint));
        let scraper = transport.map(|transport| {
            let targets = addresses.iter().cloned().zip(loads.iter().cloned()).collect();
            let node_count = Arc::clone(&self.node_count);
            Scraper::start(&transport, Arc::clone(&pool), targets, node_count, &self.runtime)
        });
        Ok(Some(PoolHandle { pool, loads, picker, _scraper: scraper.transpose()? }))
    }

    /// Drops the pools and pickers that no backend uses.
    pub(super) fn retain(&self, backends: &[Arc<Backend>]) {
        let is_configured = |name: &ResourceName| backends.iter().any(|backend| backend.name == *name);
        self.by_backend.lock().retain(|name, _| is_configured(name));
        let is_used = |picker: &crds::Picker| {
            backends.iter().any(|backend| match &backend.load_balancing {
                LoadBalancing::External(other) => other == picker,
                LoadBalancing::RoundRobin | LoadBalancing::ByLoad => false,
            })
        };
        self.pickers.lock().retain(|picker, _| is_used(picker));
    }

    fn picker(&self, wanted: &crds::Picker) -> Result<Arc<Picker>, String> {
        let mut pickers = self.pickers.lock();
        if let Some(known) = pickers.get(wanted) {
            return Ok(Arc::clone(known));
        }
        let picker = Arc::new(Picker::new(wanted, &self.runtime)?);
        pickers.insert(wanted.clone(), Arc::clone(&picker));
        Ok(picker)
    }
}

impl Pool {
    /// Returns the load of each address, and drops the state of all other addresses.
    fn sync_endpoints(&self, addresses: &[String]) -> Vec<Arc<EndpointLoad>> {
        let mut known = self.loads.lock();
        known.retain(|address, _| addresses.contains(address));
        let load =
            |address: &String| Arc::clone(known.entry(address.clone()).or_insert_with(EndpointLoad::new));
        addresses.iter().map(load).collect()
    }
}

impl EndpointLoad {
    fn new() -> Arc<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { id, in_flight: AtomicU32::new(0), last_scrape: Mutex::default() })
    }

    fn record_scrape(&self, metrics: ServerMetrics) {
        let in_flight = self.in_flight.load(Ordering::Relaxed);
        *self.last_scrape.lock() = Scrape { metrics, in_flight, at: Some(Instant::now()) };
    }

    /// The inputs to the endpoint's cost. `cached_share` is the fraction of the prompt that it has probably cached.
    fn score_inputs(&self, cached_share: f64) -> ScoreInputs {
        let Scrape { metrics, in_flight, .. } = *self.last_scrape.lock();
        // The metrics are slightly old. This node's requests that have started or ended since then correct them.
        let in_flight_delta = f64::from(self.in_flight.load(Ordering::Relaxed)) - f64::from(in_flight);
        ScoreInputs { metrics, in_flight_delta, cached_share }
    }
}

impl PoolHandle {
    pub(crate) fn gauge(&self) -> PoolGauge {
        PoolGauge(Arc::clone(&self.pool))
    }

    /// Returns the indexes of the endpoints to try, best first. `targets` has one entry per endpoint, and gets their
    /// load here.
    pub(crate) fn rank(&self, prompt: &Segments, targets: &mut [Target]) -> Order {
        self.pool.requests.fetch_add(1, Ordering::Relaxed);
        let mut prefixes = self.pool.prefixes.lock();
        let hashes = prefixes.hashes(prompt);
        // For each endpoint's ID, how many blocks at the start of the prompt it has probably cached.
        let mut cached_blocks: HashMap<u32, usize> = HashMap::new();
        prefixes.for_each_match(&hashes, |endpoint_id, block_number| {
            let matched = cached_blocks.entry(endpoint_id).or_default();
            // Blocks are numbered from 1. Only consecutive ones count, because a cached prefix cannot have gaps.
            if block_number == *matched + 1 {
                *matched += 1;
            }
        });

        for (target, load) in targets.iter_mut().zip(&self.loads) {
            let blocks = cached_blocks.get(&load.id).copied().unwrap_or(0);
            load.score_inputs(as_f64(blocks) / as_f64(hashes.len().max(1))).apply(target);
        }
        score::weigh_distance(targets);

        let order = selection::order(targets, rand::random());
        // The best endpoint will probably get this prompt, and then have it cached.
        if let Some(first) = order.first() {
            prefixes.record(&hashes, self.loads[*first].id);
        }
        order
    }

    /// Counts a request as in flight at the endpoint with this index.
    pub(crate) fn track_request(&self, index: usize) -> Option<LoadGuard> {
        let load = Arc::clone(self.loads.get(index)?);
        load.in_flight.fetch_add(1, Ordering::Relaxed);
        Some(LoadGuard(load))
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

#[expect(clippy::cast_precision_loss, reason = "block counts are small")]
fn as_f64(count: usize) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn pooled(addresses: &[&str], pool: &Arc<Pool>) -> PoolHandle {
        let addresses: Vec<String> = addresses.iter().map(|one| (*one).to_owned()).collect();
        let loads = pool.sync_endpoints(&addresses);
        PoolHandle { pool: Arc::clone(pool), loads, picker: None, _scraper: None }
    }

    /// The best endpoint. The one at `excluded` has no weight.
    fn best(pool: &PoolHandle, prompt: &Segments, excluded: Option<usize>) -> usize {
        let target = |index| Target { weight: (Some(index) != excluded).into(), ..Target::default() };
        pool.rank(prompt, &mut (0..pool.loads.len()).map(target).collect::<Vec<_>>())[0]
    }

    fn prompt(text: &str) -> Segments {
        Bytes::from(format!("{{\"messages\":\"{}\"}}", text.repeat(1_000))).into()
    }

    #[test]
    fn a_conversation_sticks_to_its_endpoint_unless_it_is_busy() {
        let pool = Arc::<Pool>::default();
        let pooled = pooled(&["a", "b", "c"], &pool);
        let first = best(&pooled, &prompt("x"), None);
        let others: Vec<usize> = (0..3).filter(|at| *at != first).collect();
        for _ in 0..20 {
            assert_eq!(best(&pooled, &prompt("x"), None), first, "it knows the prompt");
        }
        assert_ne!(best(&pooled, &prompt("x"), Some(first)), first, "it can't be used");
        let busy = ServerMetrics { waiting: 9.0, running: 9.0, cache_used: 1.0 };
        pooled.loads[first].record_scrape(busy);
        assert!(others.contains(&best(&pooled, &prompt("x"), None)), "it is busy");
    }

    #[test]
    fn local_requests_count_until_the_next_scrape() {
        let pool = Arc::<Pool>::default();
        let pooled = pooled(&["a", "b"], &pool);
        let guards: Vec<LoadGuard> = (0..4).filter_map(|_| pooled.track_request(0)).collect();
        (0..20).for_each(|at| assert_eq!(best(&pooled, &prompt(&at.to_string()), None), 1));
        pooled.loads[0].record_scrape(ServerMetrics { running: 4.0, ..ServerMetrics::default() });
        assert!(pooled.loads[0].score_inputs(0.0).in_flight_delta.abs() < 0.1, "the scrape includes them");
        drop(guards);
        assert!(pooled.loads[0].score_inputs(0.0).in_flight_delta < -3.9, "and have ended since");
    }

    #[test]
    fn an_admitted_request_takes_room_once_before_and_after_it_is_sent() {
        let pool = Arc::<Pool>::default();
        let pooled = pooled(&["a"], &pool);
        pooled.loads[0].record_scrape(ServerMetrics { waiting: 3.0, ..ServerMetrics::default() });
        let gauge = pooled.gauge();
        assert_eq!([0, 1, 2, 3].map(|admitted| gauge.headroom(admitted)), [2, 1, 0, 0].map(Some));
        let _sent = pooled.track_request(0);
        assert_eq!([1, 2].map(|admitted| gauge.headroom(admitted)), [1, 0].map(Some));
    }

    #[test]
    fn load_state_survives_an_endpoint_change() {
        let pool = Arc::<Pool>::default();
        let first = pooled(&["a", "b"], &pool);
        let _guard = first.track_request(1);
        let second = pooled(&["c", "b"], &pool);
        assert!(Arc::ptr_eq(&first.loads[1], &second.loads[1]));
        assert_eq!(second.loads[1].in_flight.load(Ordering::Relaxed), 1);
        assert_eq!(pool.loads.lock().len(), 2, "a is forgotten");
    }
}
