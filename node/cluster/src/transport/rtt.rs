//! Measures round-trip times to other nodes with pings. The pings also keep the connection for vote requests open,
//! which saves two round trips in an election.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{CallError, Handlers, Method, Peers, Refusal, Target};
use crate::sync::lock;

/// A node that takes longer to respond counts as unreachable.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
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
        lock(&self.samples).get(&node)?.iter().min().copied()
    }

    /// Records one round of samples, and removes the nodes that are not in it.
    fn record(&self, round: &BTreeMap<u64, Option<Duration>>) {
        let mut all = lock(&self.samples);
        all.retain(|node, _| round.contains_key(node));
        for (node, rtt) in round {
            let samples = all.entry(*node).or_default();
            // A ping without a response is `None`, and adds no sample.
            samples.extend(rtt);
            samples.drain(..samples.len().saturating_sub(SAMPLES));
        }
        let farthest = all.values().filter_map(|samples| samples.iter().min()).max();
        let farthest_us = farthest.and_then(|time| u64::try_from(time.as_micros()).ok());
        self.farthest_us.store(farthest_us.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Pings each target once and records the round-trip times.
pub(crate) async fn measure(peers: &Peers, targets: &[Target]) {
    let pings = targets.iter().map(|target| async { (target.node, ping(peers, target).await) });
    let round = join_all(pings).await.into_iter().collect();
    peers.round_trips().record(&round);
}

/// Returns the round-trip time to a node, or `None` if it does not respond.
pub(crate) async fn ping(peers: &Peers, target: &Target) -> Option<Duration> {
    let started = Instant::now();
    let response = peers.call(target, Method::Ping, Bytes::new(), PING_TIMEOUT).await;
    // Older versions do not support `Ping`, but their refusal takes just as long.
    match response {
        Ok(_) | Err(CallError::Refused(Refusal::NoSuchCall { .. })) => Some(started.elapsed()),
        Err(_) => None,
    }
}

/// Registers the handler for pings.
pub(crate) fn serve(handlers: &mut Handlers) {
    handlers.unary(Method::Ping, |_caller, _empty| async { Ok(Bytes::new()) });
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
            distances.record(&[(node, rtt.map(Duration::from_millis))].into());
            assert_eq!(distances.farthest().as_millis(), farthest, "{why}");
        }
    }
}
