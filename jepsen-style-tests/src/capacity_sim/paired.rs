//! Runs the same traffic with and without a Capacity. A seed draws the provider's limits, burst and noise, the load and
//! the clients' timeouts.

use tollgate_mock_provider::rate_limit::{RateLimit, Vendor};

use super::{Limits, NODES, Outcome, RequestSize, Scenario, Team};
use crate::world::action::Patience;
use crate::world::rng::Rng;

/// Selects the sequence of random numbers for the scenario, which is independent of the run's sequences.
const RNG_PURPOSE: u64 = 8;
/// With a Capacity, at least this percentage of the responses without one is delivered.
const MIN_DELIVERED_PERCENT: u64 = 95;
/// The same for the highest priority. Requests that cross the start or the end of the measurement explain the rest.
const MIN_PRIORITY_PERCENT: u64 = 99;

/// The responses that were delivered in one run.
#[derive(Clone, Copy, Debug)]
pub struct Delivered {
    /// Those of all teams.
    pub all: u64,
    /// Those of the team with the highest priority.
    pub highest_priority: u64,
}

/// The results of a scenario with and without its Capacity.
#[derive(Clone, Copy, Debug)]
pub struct Pair {
    /// The result with the Capacity.
    pub with: Delivered,
    /// The result without it.
    pub without: Delivered,
}

/// Draws a scenario with a batch team and an interactive one, which has the higher priority.
pub fn draw(seed: u64) -> Scenario {
    let mut rng = Rng::new(seed, RNG_PURPOSE);
    let vendor =
        rng.pick(&[Vendor::OpenAi, Vendor::Azure, Vendor::Anthropic, Vendor::Bedrock, Vendor::Gemini]);
    let requests = rng.pick(&[240, 600, 2_000]);
    // With 2,000 tokens per request, both limits are reached at about the same load.
    let tokens = requests * rng.pick(&[1_000, 2_000, 8_000]);
    // A token bucket must hold the largest request, which counts about 7,000 tokens.
    let min_burst_ms = 8_000 * 60_000 / tokens;
    let burst_ms = rng.pick(&[1_000, 2_000, 10_000, 60_000]).max(min_burst_ms);
    // Only these two vendors document a token bucket that holds less than a minute.
    let has_small_burst = matches!(vendor, Vendor::OpenAi | Vendor::Anthropic);
    let provider = RateLimit {
        burst_ms: if has_small_burst { burst_ms } else { 60_000 },
        noise_percent: rng.pick(&[0, 0, 1, 3, 10]),
        ..RateLimit::new(vendor, [Some(requests), Some(tokens), None])
    };

    let nodes: Vec<usize> = (0..=rng.index(NODES)).collect();
    let batch =
        Team { percent: rng.pick(&[20, 60, 80, 130, 280]), patience: patience(&mut rng), ..Team::batch(0) };
    let interactive =
        Team { percent: rng.pick(&[5, 20, 50]), patience: patience(&mut rng), ..Team::interactive() };
    Scenario {
        provider,
        limits: rng.pick(&[Limits::Declared, Limits::Learned]),
        teams: vec![Team { nodes, ..batch }, interactive],
        starts_used_up: true,
        ..Scenario::batch_and_interactive(vendor, seed)
    }
}

/// The same scenario, in which all requests have one size.
pub fn with_equal_sizes(scenario: &Scenario) -> Scenario {
    let size = RequestSize { input: 2_000, output: 200 };
    let teams = scenario.teams.iter().map(|team| Team { sizes: vec![size], ..team.clone() }).collect();
    Scenario { teams, ..scenario.clone() }
}

/// Draws a team's timeout. The longest response takes 4.4 s.
fn patience(rng: &mut Rng) -> Option<Patience> {
    let timeout_ms = rng.pick(&[Some(6_000), Some(10_000), Some(30_000), None]);
    let is_stated = rng.chance(1, 2);
    Some(Patience { timeout_ms: timeout_ms?, is_stated })
}

impl Pair {
    /// Runs both sides.
    pub fn run(scenario: &Scenario) -> Self {
        let without = Scenario { limits: Limits::None, ..scenario.clone() };
        Self { with: Delivered::of(&scenario.run()), without: Delivered::of(&without.run()) }
    }

    /// Whether the Capacity costs hardly any responses, and the highest priority none.
    pub const fn is_harmless(self) -> bool {
        100 * self.with.all >= MIN_DELIVERED_PERCENT * self.without.all && self.keeps_priority()
    }

    const fn keeps_priority(self) -> bool {
        100 * self.with.highest_priority >= MIN_PRIORITY_PERCENT * self.without.highest_priority
    }
}

impl Delivered {
    fn of(outcome: &Outcome) -> Self {
        let all = outcome.teams.iter().map(|team| team.delivered).sum();
        Self { all, highest_priority: outcome.teams[1].delivered }
    }
}
