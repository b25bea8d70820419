//! Generates the request load. Nodes are chosen uniformly and users by Zipf's law. Token counts follow the shape of a
//! public conversation trace: long prompts and mostly short responses.

use super::{Design, REGIONS, Scenario};
use crate::world::action::{Behavior, Request};
use crate::world::rng::Rng;

/// Zipf's exponent.
const EXPONENT: f64 = 1.1;
/// The range of prompt sizes in tokens, sampled uniformly.
const MIN_PROMPT: u64 = 200;
const MAX_PROMPT: u64 = 2_000;
/// The output limit that clients send. Each request reserves this many output tokens.
const MAX_OUTPUT: u64 = 1_000;
/// Output lengths at quantiles of 1/40: lognormal with a median of 129 tokens and a sigma of 0.94, capped at the limit.
const OUTPUT: [u64; 41] = [
    1, 20, 27, 33, 39, 44, 49, 54, 58, 63, 68, 74, 79, 84, 90, 96, 102, 108, 115, 122, 129, 137, 145, 154,
    164, 174, 185, 198, 211, 226, 243, 262, 285, 311, 342, 380, 430, 499, 605, 814, MAX_OUTPUT,
];
/// The mean cost of a request in tokens: the mean prompt size plus the mean output length.
pub(super) const MEAN_TOKENS: u64 = MIN_PROMPT.midpoint(MAX_PROMPT) + 193;
/// The time to the first token, and the time per token.
const FIRST_TOKEN_MS: u64 = 300;
const TOKEN_MS: u64 = 20;

/// All requests of a run.
pub(super) struct Load {
    scenario: Scenario,
    /// The cumulative request weight of the users, by rank.
    cumulative: Vec<f64>,
    /// The remaining arrival times, latest first.
    arrivals_ms: Vec<u64>,
    rng: Rng,
}

impl Load {
    pub(super) fn new(scenario: &Scenario, length_ms: u64) -> Self {
        let mut rng = Rng::new(scenario.seed, 4);
        let mut arrivals_ms: Vec<u64> =
            (0..scenario.rate * length_ms / 1_000).map(|_| rng.below(length_ms)).collect();
        arrivals_ms.sort_unstable_by(|one, other| other.cmp(one));
        let mut sum = 0.0;
        let cumulative = (1..=scenario.users).map(|rank| {
            sum += f64::from(rank).powf(-EXPONENT);
            sum
        });
        Self { scenario: *scenario, cumulative: cumulative.collect(), arrivals_ms, rng }
    }

    /// Returns the next arrival time.
    pub(super) fn next_arrival_ms(&mut self) -> Option<u64> {
        self.arrivals_ms.pop()
    }

    pub(super) fn request(&mut self) -> Request {
        let prompt = self.rng.between(MIN_PROMPT, MAX_PROMPT);
        let output = self.output();
        let mut node = self.rng.index(self.scenario.nodes);
        let user = self.user();
        if self.scenario.design() == Design::HomeNode {
            let home = user % (self.scenario.nodes / REGIONS);
            node = home * REGIONS + node % REGIONS;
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

    /// Draws the rank of a user.
    fn user(&mut self) -> usize {
        let random = u32::try_from(self.rng.below(1 << 32)).expect("below 2^32");
        let total = self.cumulative.last().copied().unwrap_or_default();
        let sample = f64::from(random) / f64::from(u32::MAX) * total;
        self.cumulative.partition_point(|upto| *upto < sample).min(self.cumulative.len() - 1)
    }

    fn output(&mut self) -> u64 {
        let index = self.rng.index(OUTPUT.len() - 1);
        OUTPUT[index] + self.rng.below(OUTPUT[index + 1] - OUTPUT[index] + 1)
    }
}
