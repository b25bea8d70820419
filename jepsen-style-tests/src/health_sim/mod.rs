//! Simulates nodes that route requests by the gateway's real health tracking and target picker (`tollgate_routing`),
//! while providers fail or slow down. A *target* is one provider address that a request can be sent to.
//!
//! A load balancer sends each request to a random node. What a node finds out about a target's health reaches the other
//! nodes of its region after a gossip delay. A request fails over after an error, and its client gives up after 30 s
//! without output.

mod engine;
pub mod incidents;
pub mod table;

use std::collections::BTreeMap;

use rand::RngExt as _;
use rand::rngs::SmallRng;

pub use engine::run;

/// The cluster and its traffic.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The nodes of all regions together.
    pub nodes: usize,
    /// Node `n` is in region `n % regions`.
    pub regions: usize,
    /// The priority of each target.
    pub priorities: &'static [u32],
    /// The mean time between two requests to the cluster.
    pub interval_ms: u64,
    /// How long requests arrive.
    pub duration_ms: u64,
    /// The number of consumers, which send equally often.
    pub consumers: u64,
    /// The number of requests in each conversation. With 1, requests are independent.
    pub turns: u64,
    /// The seed of all random choices.
    pub seed: u64,
}

/// An attempt, as a provider sees it.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The index of the target.
    pub target: usize,
    /// The node that sends it.
    pub node: usize,
    /// The number of the consumer.
    pub consumer: u64,
    /// When it begins.
    pub at_ms: u64,
}

/// What a provider does with an attempt. Each variant has the time until the first output or the error.
#[derive(Clone, Copy, Debug)]
pub enum Reply {
    /// A complete response.
    Whole(u64),
    /// A response that breaks off after its first output.
    Cut(u64),
    /// An error before any output.
    Error(u64),
}

/// What has become of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Served {
    /// When it arrived.
    pub at_ms: u64,
    /// The node that got it.
    pub node: usize,
    /// The number of its consumer.
    pub consumer: u64,
    /// The number of its conversation.
    pub conversation: u64,
    /// The target of its last attempt.
    pub target: usize,
    /// The time to the first output of a complete response. `None` if the request has failed.
    pub waited_ms: Option<u64>,
}

impl Setup {
    /// A primary and a fallback, and one request per second from two consumers.
    pub const FAILOVER: Self = Self {
        nodes: 1,
        regions: 1,
        priorities: &[0, 1],
        interval_ms: 1_000,
        duration_ms: 0,
        consumers: 2,
        turns: 1,
        seed: 0,
    };
}

/// A healthy provider's time to first output: about a second.
pub fn usual_ms(random: &mut SmallRng) -> u64 {
    random.random_range(700..1_300)
}

/// A time to first output with a heavy tail: a Pareto distribution with a median of 1 s and a 99th percentile of 26 s.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
pub fn heavy_tailed_ms(random: &mut SmallRng) -> u64 {
    (560.0 / random.random_range(1e-6..1.0_f64).powf(1.0 / 1.2)) as u64
}

/// The percentage of requests that pass `test`.
pub fn percent<'a>(requests: impl Iterator<Item = &'a Served>, test: impl Fn(&Served) -> bool) -> f64 {
    let results: Vec<bool> = requests.map(test).collect();
    percentage(results.iter().filter(|has_passed| **has_passed).count(), results.len())
}

/// The percentage of requests that went to the same target as the previous turn of their conversation.
pub fn cache_hits(requests: &[Served]) -> f64 {
    let mut last_targets = BTreeMap::new();
    let mut hits = 0;
    for request in requests {
        let previous_target = last_targets.insert(request.conversation, request.target);
        if previous_target == Some(request.target) {
            hits += 1;
        }
    }
    percentage(hits, requests.len())
}

#[expect(clippy::cast_precision_loss, reason = "the counts are far below 2^52")]
fn percentage(part: usize, total: usize) -> f64 {
    100.0 * part as f64 / total.max(1) as f64
}
