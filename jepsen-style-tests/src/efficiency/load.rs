//! Generates the request load. Nodes are chosen uniformly and users by Zipf's law. Token counts follow the shape of a
//! public conversation trace: long prompts and mostly short responses.

use super::{Design, REGIONS, Scenario};
use crate::world::action::{Behavior, Request};
use crate::world::rng::Rng;

/// The exponent of Zipf's law: the user of rank n sends 1/n^1.1 as many requests as the busiest user.
const EXPONENT: f64 = 1.1;
/// The range of prompt sizes in tokens, sampled uniformly.
const MIN_PROMPT: u64 = 200;
const MAX_PROMPT: u64 = 2_000;
/// The output limit that clients send. Each request reserves this many output tokens.
const MAX_OUTPUT: u64 = 1_000;
/// The distribution of output lengths, as 41 bounds of 40 equally likely ranges. It is lognormal with a median of 129
/// tokens and a sigma of 0.94, capped at the output limit.
const OUTPUT: [u64; 41] = [
    1, 20, 27, 33, 39, 44, 49, 54, 58, 63, 68, 74, 79, 84, 90, 96, 102, 108, 115, 122, 129, 137, 145, 154,
    164, 174, 185, 198, 211, 226, 243, 262, 285, 311, 342, 380, 430, 499, 605, 814, MAX_OUTPUT,
];
/// The mean of that distribution.
const MEAN_OUTPUT: u64 = 193;
/// The mean cost of a request in tokens: the mean prompt size plus the mean output length.
pub(super) const MEAN_TOKENS: u64 = MIN_PROMPT.midpoint(MAX_PROMPT) + MEAN_OUTPUT;
/// The time to the first token, and the time per token.
const FIRST_TOKEN_MS: u64 = 300;
const TOKEN_MS: u64 = 20;
/// Selects the sequence of random numbers for the load, which is independent of the world's sequences.
const RNG_PURPOSE: u64 = 4;

/// All requests of a run.
pub(super) struct Load {
    scenario: Scenario,
    /// Element `n` is the total weight of the users `0..=n`. A user sends requests in proportion to its weight.
    cumulative_weights: Vec<f64>,
    /// The remaining arrival times, latest first.
    arrivals_ms: Vec<u64>,
    rng: Rng,
}

impl Load {
    /// Draws the arrival times of a run that lasts `length_ms`.
    pub(super) fn new(scenario: &Scenario, length_ms: u64) -> Self {
        let mut rng = Rng::new(scenario.seed, RNG_PURPOSE);
        let requests = scenario.rate * length_ms / 1_000;
        let mut arrivals_ms: Vec<u64> = (0..requests).map(|_| rng.below(length_ms)).collect();
        arrivals_ms.sort_unstable_by(|one, other| other.cmp(one));

        let mut cumulative_weights = Vec::new();
        let mut sum = 0.0;
        for rank in 1..=scenario.users {
            sum += f64::from(rank).powf(-EXPONENT);
            cumulative_weights.push(sum);
        }
        Self { scenario: *scenario, cumulative_weights, arrivals_ms, rng }
    }

    /// Removes and returns the next arrival time, or `None` after the last one.
    pub(super) fn next_arrival_ms(&mut self) -> Option<u64> {
        self.arrivals_ms.pop()
    }

    /// Draws a request's size, node and user.
    pub(super) fn request(&mut self) -> Request {
        let prompt = self.rng.between(MIN_PROMPT, MAX_PROMPT);
        let output = self.output();
        let mut node = self.rng.index(self.scenario.nodes);
        let user = self.user();
        if self.scenario.design() == Design::HomeNode {
            // In this design, a user always goes to the same node of a region. Keep the region of the node that was
            // drawn, and replace the node. Node `n` is in region `n % REGIONS`.
            let region = node % REGIONS;
            let nodes_per_region = self.scenario.nodes / REGIONS;
            let position_in_region = user % nodes_per_region;
            node = position_in_region * REGIONS + region;
        }

        Request {
            node,
            user: user as u64,
            max_tokens: prompt + MAX_OUTPUT,
            actual: prompt + output,
            duration_ms: FIRST_TOKEN_MS + TOKEN_MS * output,
            timeout_ms: self.scenario.timeout_ms(),
            retry_for_ms: 0,
            behavior: Behavior::Settles,
        }
    }

    /// Draws the index of a user, where 0 is the busiest. It picks a random point in the total weight, and finds the
    /// user whose weight covers that point.
    fn user(&mut self) -> usize {
        let random = u32::try_from(self.rng.below(1 << 32)).expect("below 2^32");
        let fraction = f64::from(random) / f64::from(u32::MAX);
        let total_weight = self.cumulative_weights.last().copied().unwrap_or_default();
        let point = fraction * total_weight;
        let user = self.cumulative_weights.partition_point(|weight| *weight < point);
        user.min(self.cumulative_weights.len() - 1)
    }

    /// Draws an output length: first one of the ranges in `OUTPUT`, and then a length within that range.
    fn output(&mut self) -> u64 {
        let range = self.rng.index(OUTPUT.len() - 1);
        self.rng.between(OUTPUT[range], OUTPUT[range + 1])
    }
}
