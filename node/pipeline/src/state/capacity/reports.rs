//! Fetches the other nodes' reports about the queues that this node uses. Without such a queue, nothing is sent.
//!
//! A report tells which requests wait in a node's queue and which it has served, so that all nodes can order their
//! requests alike.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::wallet::clock;
use tollgate_history::peer::PeerRequest;
use tollgate_ratelimit::capacity::Report;

use super::shared_queue::millis;
use super::{QueueId, Queues, SharedQueue};

/// The interval between two fetches. Every node asks every other, so the interval grows by `MIN_INTERVAL` for each
/// `NODES_PER_INTERVAL` other nodes, up to `MAX_INTERVAL`.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(1);
const NODES_PER_INTERVAL: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(1);
/// Reports are fetched for this long after a queue's last request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The reports of this many queues fit into one response.
const MAX_QUEUES_PER_QUERY: usize = 8;

/// Fetches reports for as long as any queue is in use, and then waits for the next request. Never returns.
pub async fn run(all: Arc<Queues>) {
    let peers = all.member.node.gossip().peers();
    loop {
        let mut used: Vec<_> = all.by_id.lock().iter().map(|(id, queue)| (*id, Arc::clone(queue))).collect();
        used.retain(|(_, queue)| queue.idle_for() < IDLE_TIMEOUT);
        if used.is_empty() {
            all.used.notified().await;
            continue;
        }

        let mut others: Vec<_> =
            peers.borrow().iter().map(|(id, peer)| (*id, peer.info.member.address.clone())).collect();
        others.retain(|(id, _)| *id != all.member.node.id());
        for peer in &others {
            for queues in used.chunks(MAX_QUEUES_PER_QUERY) {
                tokio::spawn(fetch(Arc::clone(&all), peer.clone(), queues.to_vec()));
            }
        }
        // The queues are not kept alive during the sleep.
        drop(used);
        let factor = u32::try_from(1 + others.len() / NODES_PER_INTERVAL).unwrap_or(u32::MAX);
        tokio::time::sleep(MIN_INTERVAL.saturating_mul(factor).min(MAX_INTERVAL)).await;
    }
}

/// Responds with one report for each ID, or null for a queue that this node lacks.
pub fn respond(all: &Queues, ids: &[QueueId]) -> Vec<u8> {
    let report = |id| {
        let queue = all.by_id.lock().get(id).cloned()?;
        Some(queue.with(|queue| queue.report(clock::now())))
    };
    serde_json::to_vec(&ids.iter().map(report).collect::<Vec<_>>()).unwrap_or_default()
}

/// Asks `peer`, which is a node's ID and address, for its reports about `queues`, and passes them to those queues.
async fn fetch(all: Arc<Queues>, peer: (u64, String), queues: Vec<(QueueId, Arc<SharedQueue>)>) {
    let (node, _) = peer;
    let started = Instant::now();
    let request = PeerRequest::Capacity(queues.iter().map(|(id, _)| *id).collect()).encode();
    let response = all.member.node.peer_query().query(peer, request, TIMEOUT).await;
    let reports: Option<Vec<Option<Report>>> =
        response.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
    for ((_, queue), report) in queues.iter().zip(reports.unwrap_or_default()) {
        if let Some(report) = report {
            // The round trip, rounded up, is an upper bound on the report's age.
            queue.with(|queue| queue.receive(node, report, millis(started.elapsed()) + 1, clock::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange reports during an upgrade.
    #[test]
    fn a_report_keeps_its_released_json() {
        let released = concat!(
            r#"{"at":1000,"first":[{"is_starved":true,"priority":5,"service":1.5},{"class":1,"#,
            r#""owner":"search"}],"last":{"is_starved":false,"priority":-2,"service":2.5},"#,
            r#""backlog":[[5,3,120.5],[-2,1,40.0]],"debt_ms":7.25,"running":4,"duration_ms":800.5,"#,
            r#""oldest_ms":900,"reserved_tokens":2048.0,"volume":6000.0,"counters":{"flows":[[{"class":1,"#,
            r#""owner":"search"},{"served":300.0,"lifted":12.5}]],"classes":[0.0,300.0],"busy_ms":450.0},"#,
            r#""provider":{"statuses":[[{"limit":600,"remaining":590,"#,
            r#""window_ends_in_ms":30000},250],[{"limit":90000,"remaining":80000,"#,
            r#""window_ends_in_ms":null},260],null,null],"ceiling":[75000.0,5000],"pause_ms":100,"#,
            r#""throttled_ms":400,"backoff_ms":500}}"#,
        );
        let report: Report = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&report).unwrap(), released);
    }
}
