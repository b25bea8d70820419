//! Load-aware endpoint selection for pools of model servers, by an external endpoint picker or by this node.
//!
//! ```text
//!  /metrics of each endpoint ─ scrape ─▶ metrics ─┐
//!  this node's in-flight requests ────────────────┼─ score ─▶ endpoints, best first
//!  recently sent prompt prefixes ─────────────────┘
//! ```
//!
//! Pool state is keyed by backend name and endpoint address, and survives configuration changes.

mod figures;
pub(crate) mod picker;
mod prefix;
mod score;
mod scrape;

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use hashbrown::HashMap;
use smallvec::SmallVec;
use tokio::runtime::Handle;
use tollgate_api::edit::Segments;
use tollgate_crds::{self as crds, Backend, Distance, Picking, ResourceName, WhenSilent};

use super::Nodes;
use super::connect::Reach;
use figures::Figures;
use picker::Picker;
use prefix::Memory;
use score::Standing;
use scrape::Scraper;

/// All pools of this node.
pub(super) struct Pools {
    known: Mutex<HashMap<ResourceName, Arc<Pool>>>,
    pickers: Mutex<HashMap<crds::Picker, Arc<Picker>>>,
    runtime: Handle,
    nodes: Nodes,
}

/// The state of a pool's endpoints.
pub(super) struct Pool {
    loads: Mutex<HashMap<String, Arc<Load>>>,
    memory: Mutex<Memory>,
    /// Counts requests, so that an idle pool is not scraped.
    asked: AtomicU64,
}

/// The load of one endpoint.
pub(crate) struct Load {
    /// Identifies the endpoint in the prefix index.
    number: u32,
    /// Requests from this node only.
    in_flight: AtomicU32,
    told: Mutex<Told>,
}

/// The last scraped metrics, and this node's in-flight requests at that time.
#[derive(Clone, Copy, Default)]
struct Told {
    figures: Figures,
    in_flight: u32,
}

/// A pool as seen by one version of the configuration.
pub(crate) struct Pooled {
    pool: Arc<Pool>,
    /// In the order of the backend's endpoints.
    loads: Vec<Arc<Load>>,
    /// The endpoint picker, if any, and the behavior while it is unavailable.
    pub picker: Option<(Arc<Picker>, WhenSilent)>,
    _scraper: Option<Scraper>,
}

/// Counts a request as in flight at an endpoint until it is dropped.
pub(crate) struct Seat(Arc<Load>);

impl Pools {
    /// Picker connections and scrapers run on `runtime`.
    pub(super) fn new(runtime: Handle, nodes: Nodes) -> Self {
        Self { known: Mutex::default(), pickers: Mutex::default(), runtime, nodes }
    }

    /// Returns the backend's pool, or `None` if it uses round robin. `addresses` lists its endpoints in order.
    pub(super) fn of(&self, backend: &Backend, addresses: &[String]) -> Result<Option<Pooled>, String> {
        let picker = match &backend.picking {
            Picking::InTurn => return Ok(None),
            Picking::ByLoad => None,
            Picking::Asked(picker) => Some((self.picker(picker)?, picker.when_silent)),
        };
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let pool = Arc::clone(known.entry(backend.name.clone()).or_default());
        let loads = pool.follow(addresses);
        let picks = !matches!(picker, Some((_, WhenSilent::Refuse)));
        let reach = backend.endpoints.first().map(|endpoint| Reach::of(backend, endpoint));
        let scraper = reach.filter(|_| picks).map(|reach| {
            let each = addresses.iter().cloned().zip(loads.iter().cloned()).collect();
            Scraper::start(&reach, (Arc::clone(&pool), each), Arc::clone(&self.nodes), &self.runtime)
        });
        Ok(Some(Pooled { pool, loads, picker, _scraper: scraper.transpose()? }))
    }

    /// Drops the pools and pickers that no backend uses.
    pub(super) fn retain(&self, backends: &[Arc<Backend>]) {
        let is_there = |name: &ResourceName| backends.iter().any(|backend| backend.name == *name);
        self.known.lock().unwrap_or_else(PoisonError::into_inner).retain(|name, _| is_there(name));
        let asked = |picker: &crds::Picker| {
            let asks =
                |backend: &Arc<Backend>| matches!(&backend.picking, Picking::Asked(one) if one == picker);
            backends.iter().any(asks)
        };
        self.pickers.lock().unwrap_or_else(PoisonError::into_inner).retain(|picker, _| asked(picker));
    }

    fn picker(&self, wanted: &crds::Picker) -> Result<Arc<Picker>, String> {
        let mut pickers = self.pickers.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = pickers.get(wanted) {
            return Ok(Arc::clone(known));
        }
        let picker = Arc::new(Picker::new(wanted, &self.runtime)?);
        pickers.insert(wanted.clone(), Arc::clone(&picker));
        Ok(picker)
    }
}

impl Default for Pool {
    fn default() -> Self {
        Self { loads: Mutex::default(), memory: Mutex::default(), asked: AtomicU64::new(0) }
    }
}

impl Pool {
    /// Returns the load of each address, and drops the state of all other addresses.
    fn follow(&self, addresses: &[String]) -> Vec<Arc<Load>> {
        let mut known = self.loads.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|address, _| addresses.contains(address));
        let load = |address: &String| Arc::clone(known.entry(address.clone()).or_insert_with(Load::new));
        addresses.iter().map(load).collect()
    }
}

impl Load {
    fn new() -> Arc<Self> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { number, in_flight: AtomicU32::new(0), told: Mutex::default() })
    }

    fn tell(&self, figures: Figures) {
        let in_flight = self.in_flight.load(Ordering::Relaxed);
        *self.told.lock().unwrap_or_else(PoisonError::into_inner) = Told { figures, in_flight };
    }

    fn standing(&self, known: f64) -> Standing {
        let Told { figures, in_flight } = *self.told.lock().unwrap_or_else(PoisonError::into_inner);
        let since = f64::from(self.in_flight.load(Ordering::Relaxed)) - f64::from(in_flight);
        Standing { figures, since, known, distance: Distance::Far }
    }
}

impl Pooled {
    /// Returns the indexes of the endpoints to try, best first. `usable` returns an endpoint's distance, or `None` to
    /// skip it.
    pub(crate) fn best(
        &self,
        prompt: &Segments,
        usable: impl Fn(usize) -> Option<Distance>,
    ) -> SmallVec<[usize; 3]> {
        self.pool.asked.fetch_add(1, Ordering::Relaxed);
        let mut memory = self.pool.memory.lock().unwrap_or_else(PoisonError::into_inner);
        let names = memory.names(prompt);
        let mut known: HashMap<u32, usize> = HashMap::new();
        memory.recall(&names, |server, blocks| {
            let most = known.entry(server).or_default();
            // Count only consecutive blocks, because a cached prefix cannot have gaps.
            *most += usize::from(*most + 1 == blocks);
        });
        let share = |load: &Load| {
            let blocks = known.get(&load.number).copied().unwrap_or(0);
            as_f64(blocks) / as_f64(names.len().max(1))
        };
        let usable = (0..self.loads.len()).filter_map(|at| Some((at, usable(at)?)));
        let standing = |(at, distance): (usize, _)| {
            (at, Standing { distance, ..self.loads[at].standing(share(&self.loads[at])) })
        };
        let standings: SmallVec<[_; 16]> = usable.map(standing).collect();
        let order = score::order(&standings, rand::random());
        if let Some(first) = order.first() {
            memory.learn(&names, self.loads[*first].number);
        }
        order
    }

    /// Counts a request as in flight at the endpoint with this index.
    pub(crate) fn sit(&self, at: usize) -> Option<Seat> {
        let load = Arc::clone(self.loads.get(at)?);
        load.in_flight.fetch_add(1, Ordering::Relaxed);
        Some(Seat(load))
    }
}

impl Drop for Seat {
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

    fn pooled(addresses: &[&str], pool: &Arc<Pool>) -> Pooled {
        let addresses: Vec<String> = addresses.iter().map(|one| (*one).to_owned()).collect();
        let loads = pool.follow(&addresses);
        Pooled { pool: Arc::clone(pool), loads, picker: None, _scraper: None }
    }

    fn prompt(text: &str) -> Segments {
        Bytes::from(format!("{{\"messages\":\"{}\"}}", text.repeat(1_000))).into()
    }

    #[test]
    fn a_conversation_stays_where_it_is_while_that_is_no_busier() {
        let pool = Arc::<Pool>::default();
        let pooled = pooled(&["a", "b", "c"], &pool);
        let first = pooled.best(&prompt("x"), |_| Some(Distance::Far))[0];
        let others: Vec<usize> = (0..3).filter(|at| *at != first).collect();
        for _ in 0..20 {
            assert_eq!(pooled.best(&prompt("x"), |_| Some(Distance::Far))[0], first, "it knows the prompt");
        }
        assert_ne!(
            pooled.best(&prompt("x"), |at| (at != first).then_some(Distance::Far))[0],
            first,
            "it can't be used"
        );
        let busy = Figures { waiting: 9.0, running: 9.0, cache_used: 1.0 };
        pooled.loads[first].tell(busy);
        assert!(others.contains(&pooled.best(&prompt("x"), |_| Some(Distance::Far))[0]), "it is busy");
    }

    #[test]
    fn own_requests_count_until_the_server_tells() {
        let pool = Arc::<Pool>::default();
        let pooled = pooled(&["a", "b"], &pool);
        let seats: Vec<Seat> = (0..4).filter_map(|_| pooled.sit(0)).collect();
        (0..20)
            .for_each(|at| assert_eq!(pooled.best(&prompt(&at.to_string()), |_| Some(Distance::Far))[0], 1));
        pooled.loads[0].tell(Figures { running: 4.0, ..Figures::default() });
        assert!(pooled.loads[0].standing(0.0).since.abs() < 0.1, "they are in what it tells");
        drop(seats);
        assert!(pooled.loads[0].standing(0.0).since < -3.9, "and have ended since");
    }

    #[test]
    fn what_is_known_outlives_a_change_of_endpoints() {
        let pool = Arc::<Pool>::default();
        let first = pooled(&["a", "b"], &pool);
        let _seat = first.sit(1);
        let second = pooled(&["c", "b"], &pool);
        assert!(Arc::ptr_eq(&first.loads[1], &second.loads[1]));
        assert_eq!(second.loads[1].in_flight.load(Ordering::Relaxed), 1);
        assert_eq!(pool.loads.lock().unwrap().len(), 2, "a is forgotten");
    }
}
