//! Handles `/v1/capacities`, which shows the requests that wait for providers' rate limits.
//!
//! A Capacity is the resource that describes such limits. Each node queues its own requests, in one queue per Capacity,
//! or per backend or model. This module asks all nodes for their queues, and adds up those that belong together.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_admin_types::capacities::{Queue, QueueList};
use tollgate_admin_types::incidents::UnansweredNode;
use tollgate_history::peer::PeerRequest;
use tollgate_pipeline::state::capacity::overview::{self, QueueState};
use tollgate_ratelimit::capacity::Meter;

use super::admin_request::AdminRequest;
use super::reply::Json;

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Handles `/v1/capacities`.
pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> Json<QueueList> {
    let gateway = &admin.gateway;
    let config = gateway.config.latest();
    let query =
        gateway.member.node.peer_query().clone().query_all(PeerRequest::Queues.encode(), PEER_TIMEOUT);
    let mut states = overview::of(&gateway.queues);

    let mut unanswered = Vec::new();
    for result in gateway.member.runtime().spawn(query).await.unwrap_or_default() {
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
        let per_minute = Meter::ALL.map(Meter::name).into_iter().zip(capacity.settings.per_minute);
        let declared = per_minute.chain([("concurrency", capacity.settings.concurrency)]);
        let limits = declared.filter_map(|(name, limit)| Some((name.to_owned(), limit?))).collect();

        let own_states = states.extract_if(.., |state| *state.capacity == *capacity.name);
        queues.extend(add_up(&capacity.name, &limits, own_states));
    }
    Json(QueueList { queues, unanswered })
}

/// Adds up what the nodes report about the queues of one Capacity. Without a report, it has one empty queue.
fn add_up(
    capacity: &str,
    declared_limits: &BTreeMap<String, u64>,
    states: impl Iterator<Item = QueueState>,
) -> Vec<Queue> {
    let empty_queue =
        || Queue { capacity: capacity.to_owned(), limits: declared_limits.clone(), ..Queue::default() };
    let mut queues = BTreeMap::new();
    for state in states {
        let [backend, model] = state.subject.clone();
        let queue = queues.entry(state.subject).or_insert_with(|| Queue { backend, model, ..empty_queue() });
        // A node also reports the limits that it has learned from the provider's responses.
        queue.limits.extend(state.limits);
        queue.waiting += state.waiting;
        // Each node's estimate already covers the requests of all nodes, so the estimates are not summed.
        queue.clears_in_ms = queue.clears_in_ms.max(state.clears_in_ms);
        if queue.waits_for.is_none() {
            queue.waits_for = state.waits_for;
        }
    }
    if queues.is_empty() { vec![empty_queue()] } else { queues.into_values().collect() }
}
