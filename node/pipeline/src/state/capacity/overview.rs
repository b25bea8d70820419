//! Summarizes this node's queues for provider capacity, for operators. The admin API collects these summaries from all
//! nodes and merges them.
//!
//! A Capacity resource describes a provider's rate limits, and requests that do not fit yet wait in a queue. A Capacity
//! has one queue, or one per backend or model.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::capacity::{Meter, Obstacle};

use super::{Queues, SharedQueue, millis};

/// The max number of queues in a summary, so that it fits into one response between nodes.
const MAX_QUEUES: usize = 1_000;
/// A request with this priority would wait behind all others, so its forecast covers the whole queue.
const LOWEST_PRIORITY: i32 = i32::MIN;

/// One queue, as one node sees it.
#[derive(Serialize, Deserialize)]
pub struct QueueState {
    /// The name of the Capacity resource.
    pub capacity: String,
    /// The queue's `[backend, model]`. The backend is empty unless the Capacity has one queue per backend, and the
    /// model is empty unless it has one per model.
    pub subject: [String; 2],
    /// The number of requests that wait on this node.
    pub waiting: usize,
    /// The time until the requests that wait on any node are served, if no more arrive.
    pub clears_in_ms: u64,
    /// The name of what holds up the first request on this node, such as a limit.
    pub waits_for: Option<String>,
    /// The limits per minute, by the name of what they count. They are configured, or learned from the provider's
    /// responses.
    pub limits: BTreeMap<String, u64>,
}

/// Summarizes this node's queues. Those with the most waiting requests come first.
pub fn of(all: &Queues) -> Vec<QueueState> {
    let queues: Vec<_> = all.by_id.lock().values().cloned().collect();
    let mut states: Vec<_> = queues.into_iter().map(|queue| summarize(&queue)).collect();
    states.sort_by_key(|state| std::cmp::Reverse(state.waiting));
    states.truncate(MAX_QUEUES);
    states
}

fn summarize(shared: &SharedQueue) -> QueueState {
    let (capacity, waiting) = shared.capacity_and_waiting();
    let max_wait_ms = millis(capacity.max_wait);
    // `status` forecasts the wait of a new request. Ask for the worst case: the lowest priority, and the provider's
    // limit that is paused for the longest time.
    let status = shared.with(|queue| queue.status(LOWEST_PRIORITY, queue.most_paused(), max_wait_ms));

    let mut limits = BTreeMap::new();
    for (meter, limit) in Meter::ALL.into_iter().zip(status.per_minute) {
        if let Some(limit) = limit {
            limits.insert(meter.name().to_owned(), limit);
        }
    }
    QueueState {
        capacity: capacity.name.to_string(),
        subject: shared.subject.clone(),
        waiting,
        clears_in_ms: status.clears_in_ms,
        waits_for: status.obstacle.map(Obstacle::name).map(str::to_owned),
        limits,
    }
}
