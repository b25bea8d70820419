//! The scenario in which three nodes share a provider's capacity. The provider enforces its vendor's rule.
//!
//! ```text
//!  Team ── requests ──▶ World: capacity queues, wallets, provider ── observations ──▶ Outcome ─▶ table
//! ```

mod run;
pub mod table;

use tollgate_mock_provider::rate_limit::{Demand, RateLimit, RateLimiter, Vendor};

pub(crate) const NODES: usize = 3;
/// The first burst, and learning a limit from 429s, take this long. The rest is measured.
pub(crate) const WARM_UP_MS: u64 = 180_000;
pub(crate) const MEASURED_MS: u64 = 240_000;
/// An outage begins at this time.
pub(crate) const FAULT_AT_MS: u64 = WARM_UP_MS + 45_000;
pub(crate) const PARTITION_MS: u64 = 60_000;
const MAX_TOKENS: u64 = 1_024;

/// What to simulate.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The random seed.
    pub seed: u64,
    /// What the provider enforces.
    pub provider: RateLimit,
    /// What the gateway is told.
    pub limits: Limits,
    /// The senders of requests.
    pub teams: Vec<Team>,
    /// The round-trip time between two nodes.
    pub round_trip_ms: u64,
    /// What goes wrong.
    pub outage: Option<Outage>,
    /// The percentage of the provider's limit that is offered without the gateway.
    pub bypass_percent: u64,
}

/// The gateway's Capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limits {
    /// There is none.
    None,
    /// It states the provider's limits.
    Declared,
    /// It states no limits.
    Learned,
    /// It states this many slots, which are then the capacity.
    Concurrency(u64),
}

/// A sender of requests, with a class of its own.
#[derive(Clone, Debug)]
pub struct Team {
    /// The nodes that it sends to.
    pub nodes: Vec<usize>,
    /// Its load, as a percentage of the capacity.
    pub percent: u64,
    /// The priority of its class.
    pub priority: i32,
    /// The weight of its class.
    pub weight: u32,
    /// The min share of its class.
    pub min_share: f64,
    /// The sizes of its requests, which are drawn at random.
    pub sizes: Vec<RequestSize>,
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
    /// By team.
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
    /// The tokens that the provider counted for it.
    pub tokens: u64,
    pub(crate) waits_ms: Vec<u64>,
}

impl Scenario {
    /// A batch team offers three times the capacity at the last node, and an interactive team 20 % at the others.
    pub fn batch_and_interactive(vendor: Vendor, seed: u64) -> Self {
        let output = (vendor == Vendor::Anthropic).then_some(400_000);
        Self {
            seed,
            provider: RateLimit { vendor, per_minute: [Some(4_000), Some(2_000_000), output] },
            limits: Limits::Declared,
            teams: vec![Team::batch(2), Team::interactive()],
            round_trip_ms: 2,
            outage: None,
            bypass_percent: 0,
        }
    }

    /// Runs the scenario.
    pub fn run(&self) -> Outcome {
        run::run(self)
    }

    /// The requests per hour of each team, and of the traffic that bypasses the gateway.
    pub(crate) fn rates(&self) -> Vec<u64> {
        let mut rates: Vec<u64> =
            self.teams.iter().map(|team| self.full_rate(&team.sizes) * team.percent / 100).collect();
        rates.push(self.full_rate(&self.teams[0].sizes) * self.bypass_percent / 100);
        rates
    }

    /// The requests per hour that use all of the capacity, if their sizes are drawn from `sizes`.
    fn full_rate(&self, sizes: &[RequestSize]) -> u64 {
        let count = sizes.len() as u64;
        if let Limits::Concurrency(slots) = self.limits {
            let total_ms: u64 = sizes.iter().map(|size| size.demand().duration_ms).sum();
            return slots * 3_600_000 * count / total_ms;
        }

        let mut provider = self.unlimited();
        for size in sizes {
            let _never_refused = provider.arrive(size.demand(), 0);
        }
        let limits = self.provider.per_minute.into_iter().zip(provider.counted);
        let rates = limits.filter_map(|(per_minute, counted)| Some(per_minute? * 60 * count / counted));
        rates.min().unwrap_or(0)
    }

    /// The fraction of its tightest limit that the provider has counted in the measured time.
    pub(crate) fn used(&self, counted: [u64; 3]) -> f64 {
        let limits = self.provider.per_minute.into_iter().zip(counted);
        limits
            .filter_map(|(limit, counted)| Some(ratio(counted, limit? * MEASURED_MS / 60_000)))
            .fold(0.0, f64::max)
    }

    /// A provider that counts, but refuses nothing.
    pub(crate) const fn unlimited(&self) -> RateLimiter {
        RateLimiter::new(RateLimit { per_minute: [None; 3], ..self.provider })
    }
}

impl Team {
    /// Long prompts and short responses, at three times the capacity.
    pub fn batch(node: usize) -> Self {
        let sizes = (1..=20)
            .map(|step| RequestSize { input: 15 * step * step, output: 5 + 2 * (step * 7 % 20) })
            .collect();
        Self { nodes: vec![node], percent: 300, priority: 0, weight: 1, min_share: 0.0, sizes }
    }

    /// Conversations, at a fifth of the capacity.
    pub fn interactive() -> Self {
        let sizes = (1..=20)
            .map(|step| RequestSize { input: 100 + step * step * step / 2, output: 20 * (1 + step * 7 % 20) })
            .collect();
        Self { nodes: vec![0, 1], percent: 20, priority: 10, weight: 1, min_share: 0.0, sizes }
    }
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

    /// The wait that 95 % of them did not exceed.
    pub fn p95_wait_ms(&self) -> u64 {
        let mut waits_ms = self.waits_ms.clone();
        waits_ms.sort_unstable();
        waits_ms.get(waits_ms.len() * 95 / 100).copied().unwrap_or(0)
    }
}

impl RequestSize {
    /// What a request of this size asks of the provider. A token has a little less than four characters, and a model
    /// writes 100 tokens in a second.
    pub(crate) fn demand(self) -> Demand {
        let input = self.input;
        let output = self.output.min(MAX_TOKENS);
        let duration_ms = 200 + input / 20 + 10 * output;
        Demand {
            characters: input * 15 / 4,
            input,
            cached: 0,
            max_tokens: Some(MAX_TOKENS),
            output,
            duration_ms,
        }
    }
}

#[expect(clippy::cast_precision_loss, reason = "the result is approximate")]
pub(crate) fn ratio(part: u64, whole: u64) -> f64 {
    part as f64 / whole.max(1) as f64
}
