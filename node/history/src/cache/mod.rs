//! The response cache of a region, which lives in the memory of its nodes. The pipeline decides what is cached, and
//! under which key.
//!
//! A key's *home* is the node that stores its entry: the first in a rendezvous order that accepts it. A lookup that
//! finds no entry gets a *claim*. Identical lookups then wait until the claim's holder has its response.
//!
//! ```text
//! mod     finds the home        store   the entries and claims of one node
//! remote  asks another node     serve   answers another node
//! wire    their messages
//! ```
//!
//! Nothing here is replicated or written to disk, and every failure is a miss.

mod remote;
mod serve;
mod store;
mod wire;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tollgate_cluster::member::Member;
use tollgate_config::Config;
use tollgate_crds::ResponseCache;
use tollgate_logs::pseudonym::Pseudonymizer;
use tollgate_ratelimit::Savings;

use self::remote::NoAnswer;
use self::store::Store;
use crate::kept::provenance::Provenance;
use crate::owner::Owner;
use crate::residency::NodeLabels;

/// How long a node that has failed a lookup gets no other.
/// Larger: its entries stay unused after it has recovered. Smaller: more requests wait for a node that hangs.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

/// A keyed hash of everything that a response depends on.
pub type Key = [u8; 32];

/// This node's part of the cache, and its way to the other parts.
pub struct Cache {
    store: Arc<Store>,
    member: Arc<Member>,
    config: Config,
    settings: Settings,
    /// The nodes that have recently failed a lookup, and when.
    failed_nodes: Mutex<BTreeMap<u64, Instant>>,
}

/// The node's flags.
pub(crate) struct Settings {
    pub(crate) max_bytes: usize,
    pub(crate) content_labels: BTreeMap<String, String>,
}

/// What a request asks of its key's home.
#[derive(Clone, Serialize, Deserialize)]
pub struct Lookup {
    pub key: Key,
    pub policy: PolicyVersion,
    /// Whose share of the memory the entry takes.
    pub owner: Owner,
    /// Decides which nodes may store the entry, and which erasures remove it.
    pub provenance: Provenance,
    pub mode: Mode,
    /// An older entry is replaced instead of served.
    pub max_age: Duration,
    /// How long a new entry is kept.
    pub ttl: Duration,
    /// How long to wait for the response to an identical request.
    pub max_wait: Duration,
}

/// One version of one ResponseCache. Its entries are removed when it changes, so that a revert does not bring them back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyVersion {
    name: String,
    version: [u8; 32],
}

/// What a lookup may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Use an entry, wait for one, or claim the key.
    Normal,
    /// Claim the key, whatever there is.
    Refresh,
    /// Use an entry, and change nothing.
    ReadOnly,
}

/// A complete response, before it got the IDs and passed the Guardrails of any one caller.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The headers that describe the body.
    pub headers: Vec<(String, String)>,
    /// The position of the backend that responded, among those that the key covers.
    pub backend: usize,
    /// The number of that backend's API key, if the response has the provider's IDs of stored objects.
    pub api_key: Option<u32>,
    /// The common part of the item IDs that the gateway has written into the body, if it has written any.
    pub id_stem: Option<String>,
    /// What one hit saves.
    pub savings: Savings,
    /// It follows the other fields in a message, so that it is not copied.
    #[serde(skip)]
    pub body: Bytes,
}

/// A response from the cache.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    pub entry: Entry,
    pub age: Duration,
    /// Whether the lookup has waited for an identical request.
    pub is_collapsed: bool,
}

/// Why a lookup has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Miss {
    /// There is no entry.
    Absent,
    /// The entry is older than the lookup allows.
    Stale,
    /// No node that may store the entry has answered.
    Unavailable,
}

/// The result of a lookup.
pub enum Found {
    Hit(Hit),
    /// The response is stored only if there is a claim.
    Miss(Miss, Option<Claim>),
}

/// The duty to get a key's response. If it is dropped, a lookup that waits takes over.
pub struct Claim(Holder);

enum Holder {
    Local(Box<store::Claim>),
    Remote(remote::Claim),
}

impl From<&ResponseCache> for PolicyVersion {
    fn from(policy: &ResponseCache) -> Self {
        Self { name: policy.name.to_string(), version: policy.version.0 }
    }
}

impl Claim {
    /// Stores the response, and gives it to the lookups that wait. Without one, they all become misses.
    pub fn finish(self, entry: Option<Entry>) {
        match self.0 {
            Holder::Local(claim) => claim.finish(entry),
            Holder::Remote(claim) => claim.finish(entry),
        }
    }
}

impl Cache {
    /// Creates this node's part, and lets other nodes use it.
    pub(crate) fn start(member: &Arc<Member>, config: Config, settings: Settings) -> Arc<Self> {
        let cache = Arc::new(Self {
            store: Arc::new(Store::new(settings.max_bytes)),
            member: Arc::clone(member),
            config,
            settings,
            failed_nodes: Mutex::default(),
        });
        let served = Arc::clone(&cache);
        member.node.peer_query().set_cache_handler(Arc::new(move |messages| served.serve(messages)));
        member.runtime().spawn(remove_outdated(cache.config.clone(), Arc::clone(&cache.store)));
        cache
    }

    /// Asks the key's home. `timeout` is for finding it, and does not include the wait for an identical request.
    pub async fn look_up(&self, lookup: Lookup, timeout: Duration) -> Found {
        let started = Instant::now();
        let homes = self.homes(&lookup.key);
        if lookup.mode == Mode::Refresh {
            self.remove_at_skipped_nodes(&lookup, homes[0], timeout);
        }
        for node in homes {
            if node == self.member.node.id() {
                if self.accepts(&lookup) {
                    return self.store.look_up(lookup).await;
                }
                continue;
            }
            match remote::look_up(&self.member, node, &lookup, timeout).await {
                Ok(found) => return found,
                Err(NoAnswer::Declined) => {}
                Err(NoAnswer::Failed) => {
                    self.failed_nodes.lock().insert(node, Instant::now());
                }
            }
            if started.elapsed() >= timeout {
                break;
            }
        }
        Found::Miss(Miss::Unavailable, None)
    }

    /// The memory of this node's entries.
    pub fn bytes(&self) -> usize {
        self.store.bytes()
    }

    /// Removes a person's entries from this node, also those that a team shares.
    pub(crate) fn erase(&self, person: &Pseudonymizer) {
        self.store.erase(|provenance| provenance.names(person, u64::MAX));
    }

    pub(crate) fn remove_expired(&self) {
        self.store.remove_expired(Instant::now());
    }

    /// The nodes of this region that may be a key's home, in the order in which all of them try.
    fn homes(&self, key: &Key) -> Vec<u64> {
        let local = &self.member.node;
        let mut nodes = local.presumed_live(|_, member| member.region == local.member().region);
        let mut failed = self.failed_nodes.lock();
        failed.retain(|_, at| at.elapsed() < FAILURE_PAUSE);
        nodes.retain(|node| *node != local.id() && !failed.contains_key(node));
        drop(failed);
        nodes.push(local.id());
        nodes.sort_by_key(|node| Reverse(rendezvous_score(key, *node)));
        nodes
    }

    /// Removes a refreshed entry from the nodes that come before `home` but count as lost. They may be back already,
    /// and would serve it again. The request does not wait for them.
    fn remove_at_skipped_nodes(&self, refresh: &Lookup, home: u64, timeout: Duration) {
        let local = &self.member.node;
        let score = |node| rendezvous_score(&refresh.key, node);
        let skipped: Vec<u64> = local.replica().with_state(|state| {
            let nearby = state.nodes().all().filter(|(_, node)| node.member.region == local.member().region);
            nearby.map(|(id, _)| id).filter(|id| score(*id) > score(home)).collect()
        });
        for node in skipped {
            let (member, refresh) = (Arc::clone(&self.member), refresh.clone());
            tokio::spawn(async move {
                let _the_claim_is_not_needed = remote::look_up(&member, node, &refresh, timeout).await;
            });
        }
    }

    /// Whether this node may be the home for a lookup.
    fn accepts(&self, lookup: &Lookup) -> bool {
        let Settings { max_bytes, content_labels } = &self.settings;
        let region = &self.member.node.member().region;
        let labels = NodeLabels::new(content_labels, region, &self.config.latest().snapshot);
        *max_bytes > 0 && lookup.provenance.may_be_stored_at(&labels)
    }
}

/// Removes the entries of each ResponseCache that is changed or deleted.
async fn remove_outdated(config: Config, store: Arc<Store>) {
    let mut revisions = config.revisions();
    let mut known = HashSet::new();
    while revisions.changed().await.is_ok() {
        let current: HashSet<PolicyVersion> =
            config.latest().snapshot.response_caches.iter().map(|policy| (&**policy).into()).collect();
        let outdated: HashSet<_> = known.difference(&current).cloned().collect();
        known = current;
        if !outdated.is_empty() {
            let store = Arc::clone(&store);
            tokio::task::spawn_blocking(move || store.remove_of_policies(&outdated));
        }
    }
}

/// Mixes a key with a node's ID by the finalizer of SplitMix64 (Steele, Lea and Flood, 2014). All nodes must agree on it.
fn rendezvous_score(key: &Key, node: u64) -> u64 {
    let start = key.first_chunk().expect("a key has more than eight bytes");
    let mut score = u64::from_le_bytes(*start).wrapping_add(node.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    score = (score ^ (score >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    score = (score ^ (score >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    score ^ (score >> 31)
}
