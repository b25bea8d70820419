//! Simulates three nodes that share a provider's capacity, which is its rate limits or its concurrency limit.
//!
//! Teams send more requests than the provider accepts. The provider counts tokens as its vendor does, and responds with
//! 429 above its limits. The gateway's `Capacity` resource queues requests to prevent that, and decides which team goes
//! first. A run measures how much of the capacity is used, and by whom.
//!
//! ```text
//!  Team ── requests ──▶ World: capacity queues, wallets, provider ── observations ──▶ Outcome ─▶ table
//! ```

pub mod paired;
mod run;
pub mod table;

use tollgate_mock_provider::rate_limit::{Demand, RateLimit, RateLimiter, Vendor};

use crate::world::action::Patience;

pub(crate) const NODES: usize = 3;
/// The time before the measurement begins. It covers the first burst of requests, and the time that the gateway needs
/// to learn an undeclared limit from 429 responses.
pub(crate) const WARM_UP_MS: u64 = 180_000;
/// The duration of the measurement, which follows the warm-up.
pub(crate) const MEASURED_MS: u64 = 240_000;
/// An outage begins at this time.
pub(crate) const FAULT_AT_MS: u64 = WARM_UP_MS + 45_000;
/// The duration of an [`Outage::Partition`].
pub(crate) const PARTITION_MS: u64 = 60_000;
/// The output limit that every request sets.
const MAX_TOKENS: u64 = 1_024;
const HOUR_MS: u64 = 3_600_000;

/// What to simulate.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The random seed.
    pub seed: u64,
    /// The limits that the provider enforces. `per_minute` lists requests, tokens and output tokens, in this order.
    pub provider: RateLimit,
    /// What the gateway's configuration says about those limits.
    pub limits: Limits,
    /// The senders of requests.
    pub teams: Vec<Team>,
    /// The round-trip time between two nodes.
    pub round_trip_ms: u64,
    /// The fault that is injected, if any.
    pub outage: Option<Outage>,
    /// The traffic that reaches the provider without passing through the gateway, as a percentage of the capacity.
    pub bypass_percent: u64,
    /// Whether the provider's limits are used up at the start. Otherwise the provider's initial burst allowance
    /// absorbs a slight overload until after the warm-up.
    pub starts_used_up: bool,
}

/// What the gateway's `Capacity` resource says about the provider's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limits {
    /// The gateway has no `Capacity`, so it forwards every request at once.
    None,
    /// The `Capacity` states the provider's rate limits.
    Declared,
    /// The `Capacity` states no limits, so the gateway must learn them from the provider's responses.
    Learned,
    /// The `Capacity` allows this many requests in flight. This limit is then the capacity that the teams share.
    Concurrency(u64),
}

/// A sender of requests. Each team has its own class in the `Capacity`, which sets its priority, weight and min share.
#[derive(Clone, Debug)]
pub struct Team {
    /// The nodes that it sends to.
    pub nodes: Vec<usize>,
    /// Its load, as a percentage of the capacity.
    pub percent: u64,
    /// Requests with a higher priority go first.
    pub priority: i32,
    /// Teams with the same priority divide the capacity in proportion to their weights.
    pub weight: u32,
    /// The fraction of the capacity that the team gets whatever its priority.
    pub min_share: f64,
    /// The sizes of its requests, which are drawn at random.
    pub sizes: Vec<RequestSize>,
    /// When its clients give up, if they do.
    pub patience: Option<Patience>,
}

/// The size of a request.
#[derive(Clone, Copy, Debug)]
pub struct RequestSize {
    /// The input tokens.
    pub input: u64,
    /// The output tokens.
    pub output: u64,
}

/// What goes wrong in a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// This node is the leader, and dies. Its clients move to the next node.
    LostLeader(usize),
    /// This node reaches only the provider.
    Partition(usize),
}

/// What happened to the requests that arrived in the measured time.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The outcome of each team, in the order of [`Scenario::teams`].
    pub teams: Vec<TeamOutcome>,
    /// The fraction of the provider's capacity that was used.
    pub used: f64,
    /// The fraction of requests to the provider that it refused.
    pub throttled: f64,
}

/// What happened to one team.
#[derive(Clone, Debug, Default)]
pub struct TeamOutcome {
    /// The requests that the gateway or the provider refused in the end.
    pub refused: u64,
    /// The responses that ended before their clients gave up.
    pub delivered: u64,
    /// The tokens that the provider counted for all of the team's requests.
    pub tokens: u64,
    /// For each request that was served, the time from its arrival at the gateway until it reached the provider.
    pub(crate) waits_ms: Vec<u64>,
}

impl Scenario {
    /// A batch team offers three times the capacity at the last node, and an interactive team 20 % at the others.
    pub fn batch_and_interactive(vendor: Vendor, seed: u64) -> Self {
        let requests = Some(4_000);
        let tokens = Some(2_000_000);
        // Only Anthropic has a separate limit on output tokens.
        let output_tokens = (vendor == Vendor::Anthropic).then_some(400_000);
        Self {
            seed,
            provider: RateLimit::new(vendor, [requests, tokens, output_tokens]),
            limits: Limits::Declared,
            teams: vec![Team::batch(NODES - 1), Team::interactive()],
            round_trip_ms: 2,
            outage: None,
            bypass_percent: 0,
            starts_used_up: false,
        }
    }

    /// Runs the scenario.
    pub fn run(&self) -> Outcome {
        run::run(self)
    }

    /// The requests per hour of each team. One more element at the end is the rate of the traffic that bypasses the
    /// gateway, whose requests have the sizes of the first team's.
    pub(crate) fn rates(&self) -> Vec<u64> {
        let mut rates: Vec<u64> =
            self.teams.iter().map(|team| self.full_rate(&team.sizes) * team.percent / 100).collect();
        rates.push(self.full_rate(&self.teams[0].sizes) * self.bypass_percent / 100);
        rates
    }

    /// The requests per hour that use all of the capacity, if their sizes are drawn from `sizes`.
    fn full_rate(&self, sizes: &[RequestSize]) -> u64 {
        let requests = sizes.len() as u64;
        if let Limits::Concurrency(slots) = self.limits {
            // One slot serves `requests` requests in `total_ms`.
            let total_ms: u64 = sizes.iter().map(|size| size.demand().duration_ms).sum();
            return slots * HOUR_MS * requests / total_ms;
        }

        // Send one request of each size, to find out how much they count towards each limit.
        let mut provider = self.unlimited();
        for size in sizes {
            let _never_refused = provider.arrive(size.demand(), 0);
        }

        // Each limit allows a rate, and the lowest one applies. For example, if 20 requests count as 40,000 tokens, a
        // limit of 2 million tokens per minute allows 60,000 requests per hour.
        let mut allowed_rates = Vec::new();
        for (limit, counted) in self.provider.per_minute.into_iter().zip(provider.counted) {
            let Some(per_minute) = limit else { continue };
            let per_hour = per_minute * 60;
            allowed_rates.push(per_hour * requests / counted);
        }
        allowed_rates.into_iter().min().unwrap_or(0)
    }

    /// The used fraction of the provider's most used limit. `counted` has the requests, tokens and output tokens that
    /// the provider counted during the measurement.
    pub(crate) fn used(&self, counted: [u64; 3]) -> f64 {
        let mut highest: f64 = 0.0;
        for (limit, amount) in self.provider.per_minute.into_iter().zip(counted) {
            let Some(per_minute) = limit else { continue };
            let allowed = per_minute * MEASURED_MS / 60_000;
            highest = highest.max(ratio(amount, allowed));
        }
        highest
    }

    /// A provider that counts, but refuses nothing.
    pub(crate) const fn unlimited(&self) -> RateLimiter {
        RateLimiter::new(RateLimit::new(self.provider.vendor, [None; 3]))
    }
}

impl Team {
    /// A team that offers three times the capacity at `node`. Its 20 request sizes have long prompts (15 to 6,000
    /// tokens) and short responses (5 to 43 tokens).
    pub fn batch(node: usize) -> Self {
        let sizes = (1..=20)
            .map(|step| RequestSize { input: 15 * step * step, output: 5 + 2 * shuffle(step) })
            .collect();
        Self {
            nodes: vec![node],
            percent: 300,
            priority: 0,
            weight: 1,
            min_share: 0.0,
            sizes,
            patience: None,
        }
    }

    /// A team that offers a fifth of the capacity at the first two nodes, with a higher priority. Its 20 request sizes
    /// resemble conversations: mostly short prompts (100 to 4,100 tokens) and responses of 20 to 400 tokens.
    pub fn interactive() -> Self {
        let sizes = (1..=20)
            .map(|step| RequestSize { input: 100 + step * step * step / 2, output: 20 * (1 + shuffle(step)) })
            .collect();
        Self {
            nodes: vec![0, 1],
            percent: 20,
            priority: 10,
            weight: 1,
            min_share: 0.0,
            sizes,
            patience: None,
        }
    }
}

/// Maps `1..=20` to `0..20` in a scattered order, so that a response's length does not follow its prompt's.
const fn shuffle(step: u64) -> u64 {
    step * 7 % 20
}

impl Outcome {
    /// A team's fraction of the tokens of all teams.
    pub fn share(&self, team: usize) -> f64 {
        ratio(self.teams[team].tokens, self.teams.iter().map(|team| team.tokens).sum())
    }
}

impl TeamOutcome {
    /// The number of requests that were served.
    pub fn served(&self) -> usize {
        self.waits_ms.len()
    }

    /// The 95th percentile of the served requests' waits, or 0 if none was served.
    pub fn p95_wait_ms(&self) -> u64 {
        let mut waits_ms = self.waits_ms.clone();
        waits_ms.sort_unstable();
        waits_ms.get(waits_ms.len() * 95 / 100).copied().unwrap_or(0)
    }
}

impl RequestSize {
    /// What a request of this size uses at the provider.
    pub(crate) fn demand(self) -> Demand {
        let input = self.input;
        let output = self.output.min(MAX_TOKENS);
        // A response takes 200 ms, plus 1 ms per 20 input tokens, plus 10 ms per output token.
        let duration_ms = 200 + input / 20 + 10 * output;
        Demand {
            // A token has 3.75 characters.
            characters: input * 15 / 4,
            input,
            cached: 0,
            max_tokens: Some(MAX_TOKENS),
            output,
            duration_ms,
        }
    }
}

/// `part / whole`, where a `whole` of 0 counts as 1.
#[expect(clippy::cast_precision_loss, reason = "the result is approximate")]
pub(crate) fn ratio(part: u64, whole: u64) -> f64 {
    part as f64 / whole.max(1) as f64
}
