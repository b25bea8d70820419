//! The queues of the Capacities, added up over all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_admin_types::capacities::{Queue, QueueList};
use tollgate_admin_types::incidents::UnansweredNode;
use tollgate_pipeline::capacity::overview::{self, QueueState};
use tollgate_pipeline::peer::PeerRequest;
use tollgate_ratelimit::capacity::Meter;

use super::admin_request::AdminRequest;
use super::reply::Json;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Handles `/v1/capacities`.
pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> Json<QueueList> {
    let gateway = &admin.gateway;
    let config = admin.gateway.config.latest();
    let asked =
        gateway.member.node.peer_query().clone().query_all(PeerRequest::Queues.encode(), PEER_TIMEOUT);
    let mut states = overview::of(&gateway.queues);
    let mut unanswered = Vec::new();
    for result in gateway.member.runtime().spawn(asked).await.unwrap_or_default() {
        let parsed = result.response.map_err(|error| error.to_string()).and_then(|bytes| {
            serde_json::from_slice::<Vec<QueueState>>(&bytes)
                .map_err(|_| "the node runs another version".to_owned())
        });
        match parsed {
            Ok(more) => states.extend(more),
            Err(why) => unanswered.push(UnansweredNode { node: result.node, name: result.name, why }),
        }
    }
    let mut queues = Vec::new();
    for capacity in config.snapshot.quota.capacities.iter() {
        let declared = Meter::ALL.map(Meter::name).into_iter().zip(capacity.settings.per_minute);
        let declared = declared.chain([("concurrency", capacity.settings.concurrency)]);
        let limits: BTreeMap<_, _> =
            declared.filter_map(|(name, limit)| Some((name.to_owned(), limit?))).collect();
        let empty = |[backend, model]: [String; 2]| Queue {
            capacity: capacity.name.to_string(),
            backend,
            model,
            limits: limits.clone(),
            ..Queue::default()
        };
        let mut own = BTreeMap::new();
        for state in states.extract_if(.., |state| *state.capacity == *capacity.name) {
            let queue = own.entry(state.subject.clone()).or_insert_with(|| empty(state.subject));
            queue.limits.extend(state.limits);
            queue.waiting += state.waiting;
            queue.clears_in_ms = queue.clears_in_ms.max(state.clears_in_ms);
            queue.waits_for = queue.waits_for.take().or(state.waits_for);
        }
        queues.extend(own.is_empty().then(|| empty(Default::default())));
        queues.extend(own.into_values());
    }
    Json(QueueList { queues, unanswered })
}
