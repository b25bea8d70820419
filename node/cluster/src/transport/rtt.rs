//! Measures round-trip times to other nodes with pings. The pings also keep the connection for vote requests open,
//! which saves two round trips in an election.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{CallError, Method, Peers, Refusal, Target};

/// The number of recent samples kept per node. The lowest one is used, because higher samples include delays other than
/// network latency.
const SAMPLES: usize = 3;
/// The highest round-trip time that Raft supports. Timeouts are never scaled beyond it.
const MAX_RTT: Duration = Duration::from_millis(600);

/// The measured round-trip times.
#[derive(Debug, Default)]
pub struct RoundTripTimes {
    samples: Mutex<BTreeMap<u64, VecDeque<Duration>>>,
    /// An atomic, because it is read on the request path.
    farthest_us: AtomicU64,
}

impl RoundTripTimes {
    /// Returns the round-trip time to the farthest measured node, capped at `MAX_RTT`.
    pub fn farthest(&self) -> Duration {
        Duration::from_micros(self.farthest_us.load(Ordering::Relaxed)).min(MAX_RTT)
    }

    /// Returns the minimum of the latest samples for `node`.
    pub fn to(&self, node: u64) -> Option<Duration> {
        self.samples.lock().get(&node)?.iter().min().copied()
    }

    /// Adds a sample.
    pub(crate) fn record(&self, node: u64, round_trip: Duration) {
        let mut all = self.samples.lock();
        let samples = all.entry(node).or_default();
        samples.push_back(round_trip);
        samples.drain(..samples.len().saturating_sub(SAMPLES));
        self.update_farthest(&all);
    }

    /// Forgets all other nodes.
    pub(crate) fn retain(&self, nodes: &BTreeSet<u64>) {
        let mut all = self.samples.lock();
        all.retain(|node, _| nodes.contains(node));
        self.update_farthest(&all);
    }

    fn update_farthest(&self, all: &BTreeMap<u64, VecDeque<Duration>>) {
        let farthest = all.values().filter_map(|samples| samples.iter().min()).max();
        let farthest_us = farthest.and_then(|time| u64::try_from(time.as_micros()).ok());
        self.farthest_us.store(farthest_us.unwrap_or(0), Ordering::Relaxed);
    }
}

/// The response to a ping.
pub(crate) struct Pong {
    pub(crate) round_trip: Duration,
    pub(crate) body: Bytes,
}

/// Pings a node. Returns `None` if it does not respond in time.
pub(crate) async fn ping(peers: &Peers, target: &Target, within: Duration) -> Option<Pong> {
    let started = Instant::now();
    let body = match peers.call(target, Method::Ping, Bytes::new(), within).await {
        Ok(body) => body,
        // Older versions do not support `Ping`, but their refusal takes just as long.
        Err(CallError::Refused(Refusal::NoSuchCall { .. })) => Bytes::new(),
        Err(_) => return None,
    };
    Some(Pong { round_trip: started.elapsed(), body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn higher_rtt_is_accepted_only_if_it_persists() {
        let distances = RoundTripTimes::default();
        for (node, rtt, farthest, why) in [
            (1, Some(2), 2, "the first"),
            (1, Some(900), 2, "it was busy"),
            (1, Some(300), 2, "perhaps again"),
            (1, Some(310), 300, "it is far now"),
            (1, None, 300, "no response changes nothing"),
            (2, Some(5), 5, "the far one votes no more"),
        ] {
            distances.retain(&[node].into());
            if let Some(rtt) = rtt {
                distances.record(node, Duration::from_millis(rtt));
            }
            assert_eq!(distances.farthest().as_millis(), farthest, "{why}");
        }
    }
}
