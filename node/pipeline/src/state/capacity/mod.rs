//! Connects this node's queues for provider capacity (`tollgate_ratelimit::capacity`) to its requests, its wallet and
//! the other nodes. A queue is created by its first request, and dropped when it is idle.
//!
//! A Capacity resource describes what a provider account or an InferencePool can take. It has one queue, or one per
//! backend or model. A `Claim` says which Capacity covers a request, and in which class.

mod clearance;
mod headers;
pub mod overview;
pub mod reports;
mod shared_queue;

use std::sync::Arc;

use hashbrown::HashMap;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::sync::Notify;
use tollgate_cluster::member::Member;
use tollgate_config::Config;
use tollgate_crds::{Candidate, Claim};
use tollgate_history::peer::QueueId;
use tollgate_ratelimit::capacity::LimitId;
use tollgate_routing::stable_hash;

pub(crate) use clearance::Clearance;
pub(crate) use headers::{PickerHeaders, requested_priority, stated_timeout};
pub(crate) use shared_queue::{Decision, SharedQueue, Waiting, millis};

/// Clients choose model names, so beyond this many queues, new models share one per backend.
const MAX_QUEUES: usize = 4_096;

/// Where a request goes. This identifies the provider's limit that it counts toward.
#[derive(Clone, Copy)]
pub(crate) struct Destination<'a> {
    pub(crate) candidate: &'a Candidate,
    /// The model's name at the backend.
    pub(crate) model: &'a str,
    /// The service tier, if it has limits of its own.
    pub(crate) tier: Option<&'static str>,
}

impl Destination<'_> {
    /// Identifies the provider's limit by a hash of the backend, the model and the tier.
    pub(crate) fn limit(self) -> LimitId {
        let backend = &self.candidate.backend.name;
        let portions = [&*backend.namespace, &*backend.name, self.model, self.tier.unwrap_or_default()];
        LimitId(stable_hash(portions.into_iter().flat_map(|portion| portion.bytes().chain([0]))).into())
    }
}

/// The queues of this node.
pub struct Queues {
    member: Arc<Member>,
    config: Config,
    by_id: Mutex<HashMap<QueueId, Arc<SharedQueue>>>,
    /// Signals that a queue has a request.
    used: Notify,
}

impl Queues {
    pub(crate) fn new(member: Arc<Member>, config: Config) -> Arc<Self> {
        Arc::new(Self { member, config, by_id: Mutex::default(), used: Notify::new() })
    }

    /// The queue for a request, which is created if necessary.
    pub(crate) fn open(
        self: &Arc<Self>,
        claim: &Claim<'_>,
        destination: Destination<'_>,
    ) -> Arc<SharedQueue> {
        let Destination { candidate, model, .. } = destination;
        let mut id = queue_id(&self.member, claim, destination);
        let mut by_id = self.by_id.lock();
        if by_id.len() >= MAX_QUEUES && !by_id.contains_key(&id) {
            // The empty model name selects the queue that all further models share.
            id = queue_id(&self.member, claim, Destination { model: "", ..destination });
        }
        let queue = by_id.entry(id).or_insert_with(|| {
            let (per_backend, per_model) = claim.capacity.per;
            let backend = if per_backend { candidate.backend.name.to_string() } else { String::new() };
            let model = if per_model { model.to_owned() } else { String::new() };
            SharedQueue::start(id, claim.capacity, [backend, model], self)
        });
        self.used.notify_one();
        Arc::clone(queue)
    }

    /// The queue for a request, if this node has it.
    pub(crate) fn find(&self, claim: &Claim<'_>, destination: Destination<'_>) -> Option<Arc<SharedQueue>> {
        self.by_id.lock().get(&queue_id(&self.member, claim, destination)).cloned()
    }
}

/// Hashes the names that distinguish a queue, so that all nodes compute the same ID. A name that does not distinguish
/// the Capacity's queues is replaced by the empty string.
fn queue_id(
    member: &Member,
    Claim { capacity, .. }: &Claim<'_>,
    Destination { candidate, model, tier }: Destination<'_>,
) -> QueueId {
    let (per_backend, per_model) = capacity.per;
    let backend = &candidate.backend;
    // Each region has its own pods for a pool, and all models of a pool saturate together.
    // So if its limits are learned instead of configured, a pool has one queue per region, for all models.
    let is_local = tollgate_crds::is_pool(backend) && capacity.settings.is_learned();
    let portions: [&str; 5] = [
        &capacity.name,
        if per_backend { &backend.name.namespace } else { "" },
        if per_backend { &backend.name.name } else { "" },
        if per_model && !is_local { model } else { "" },
        if is_local { &member.node.member().region } else { "" },
    ];
    let mut text = portions.join("\n");
    // If limits are learned, a service tier with separate limits gets its own queue. Configured limits cover all tiers.
    if let Some(tier) = tier
        && capacity.settings.is_learned()
        && !is_local
    {
        text.extend(["\n", tier]);
    }
    let hash = digest(&SHA256, text.as_bytes());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("a digest has 32 bytes"))
}
