//! Runs a scenario in the simulated world: configures the cluster, sends the teams' requests and counts what happens.

use std::sync::Arc;

use tollgate_mock_provider::rate_limit::Vendor;
use tollgate_ratelimit::capacity::{Class, Counting, Settings};

use super::{
    FAULT_AT_MS, HOUR_MS, Limits, MEASURED_MS, NODES, Outage, Outcome, PARTITION_MS, Scenario, Team,
    TeamOutcome, WARM_UP_MS, ratio,
};
use crate::world::World;
use crate::world::action::{Action, ProviderRequest};
use crate::world::config::{Commit, Config, Jitter, Network};
use crate::world::fault::{Downtime, Fault, NodeFault};
use crate::world::observation::Observation;
use crate::world::provider::CapacityConfig;
use crate::world::rng::Rng;

/// The interval at which clients may send a request and nodes poll their queues.
const STEP_MS: u64 = 5;
/// The time without a leader after the leader has died.
const ELECTION_MS: u64 = 1_500;
/// Selects the sequence of random numbers for the requests, which is independent of the world's sequences.
const RNG_PURPOSE: u64 = 6;

/// A run of a scenario.
struct Run<'a> {
    scenario: &'a Scenario,
    world: World,
    rng: Rng,
    /// The requests per hour of each sender. The senders are the teams, followed by one whose traffic bypasses the
    /// gateway and goes straight to the provider.
    rates: Vec<u64>,
    counts: Counts,
}

/// What has happened to the teams' requests.
struct Counts {
    teams: Vec<TeamOutcome>,
    /// The requests that were sent to the provider.
    sent: u64,
    /// The requests that the provider refused.
    throttled: u64,
    /// The total duration of the provider's responses.
    busy_ms: u64,
    /// Whether the provider has a separate limit on output tokens. Its token count then leaves them out, so they are
    /// added to a team's tokens here.
    has_output_limit: bool,
}

/// Runs the warm-up and then the measured time, and returns what happened in the latter.
pub(super) fn run(scenario: &Scenario) -> Outcome {
    let mut run = Run {
        scenario,
        world: World::new(config(scenario)),
        rng: Rng::new(scenario.seed, RNG_PURPOSE),
        rates: scenario.rates(),
        counts: Counts::new(scenario),
    };
    if scenario.starts_used_up
        && let Some(provider) = &mut run.world.provider
    {
        provider.limiter.use_up();
    }
    for fault in faults(scenario) {
        run.world.schedule(FAULT_AT_MS, Action::Fault(fault));
    }

    run.advance(WARM_UP_MS);
    let before = run.counted_by_provider();
    run.counts = Counts::new(scenario); // Discards the counts of the warm-up.
    run.advance(WARM_UP_MS + MEASURED_MS);
    let after = run.counted_by_provider();
    assert_eq!(run.world.global().check(), Ok(()));

    let Counts { teams, sent, throttled, busy_ms, .. } = run.counts;
    let used = match scenario.limits {
        // The capacity is the time for which all slots together could have been busy.
        Limits::Concurrency(slots) => ratio(busy_ms, slots * MEASURED_MS),
        Limits::None | Limits::Declared | Limits::Learned => {
            scenario.used(std::array::from_fn(|limit| after[limit] - before[limit]))
        }
    };
    Outcome { teams, used, throttled: ratio(throttled, sent) }
}

impl Run<'_> {
    /// Sends the requests of all senders, and runs the world until `end_ms`.
    fn advance(&mut self, end_ms: u64) {
        while self.world.now_ms < end_ms {
            for sender in 0..self.rates.len() {
                // The probability is the sender's mean number of requests per step.
                if self.rng.chance(self.rates[sender] * STEP_MS, HOUR_MS) {
                    let action = self.draw_request(sender);
                    self.world.schedule(self.world.now_ms, action);
                }
            }

            let result = self.world.run_until(self.world.now_ms + STEP_MS, |world, observation| {
                self.counts.observe(world.now_ms, &observation);
                Ok(())
            });
            result.expect("no property is violated");
        }
    }

    /// Draws a request of the sender with this index in `rates`. The clients of a dead node use the next one.
    fn draw_request(&mut self, sender: usize) -> Action {
        let Some(team) = self.scenario.teams.get(sender) else {
            // The last sender is not a team. It bypasses the gateway, with requests like those of the first team.
            return Action::Bypass(self.rng.pick(&self.scenario.teams[0].sizes).demand());
        };
        let mut node = self.rng.pick(&team.nodes);
        if !self.world.nodes[node].is_up() {
            node = next_node(node);
        }
        Action::ProviderRequest(ProviderRequest {
            node,
            class: sender,
            demand: self.rng.pick(&team.sizes).demand(),
            patience: team.patience,
        })
    }

    /// The requests, tokens and output tokens that the provider has counted since the start of the run.
    fn counted_by_provider(&self) -> [u64; 3] {
        self.world.provider.as_ref().expect("the scenario has a provider").limiter.counted
    }
}

impl Counts {
    fn new(scenario: &Scenario) -> Self {
        let teams = vec![TeamOutcome::default(); scenario.teams.len()];
        let has_output_limit = scenario.provider.vendor == Vendor::Anthropic;
        Self { teams, sent: 0, throttled: 0, busy_ms: 0, has_output_limit }
    }

    /// Counts a request that was refused or reached the provider. A request's `class` is the index of its team.
    fn observe(&mut self, now_ms: u64, observation: &Observation) {
        if let Observation::NoCapacity(call) = observation {
            self.teams[call.request.class].refused += 1;
        }
        let Observation::ReachedProvider { call, tokens, duration_ms } = observation else { return };

        self.sent += 1;
        self.busy_ms += duration_ms;
        match tokens {
            Some(tokens) => {
                let team = &mut self.teams[call.request.class];
                let output = if self.has_output_limit { call.request.demand.output } else { 0 };
                team.tokens += tokens + output;
                if now_ms + duration_ms < call.leaves_at_ms() {
                    team.delivered += 1;
                }
                team.waits_ms.push(now_ms - call.arrived_ms);
            }
            // The provider counted no tokens because it responded with 429.
            None => self.throttled += 1,
        }
    }
}

const fn next_node(node: usize) -> usize {
    (node + 1) % NODES
}

/// Configures the world. Node `n` is alone in region `n`, so the latency between regions applies between all nodes. A
/// commit takes one round trip.
fn config(scenario: &Scenario) -> Config {
    let leader_region = match scenario.outage {
        Some(Outage::LostLeader(node)) => node,
        // The leader is on the majority's side of the partition.
        Some(Outage::Partition(node)) => next_node(node),
        None => 0,
    };
    let counting = counting(scenario);
    let capacity =
        CapacityConfig { provider: scenario.provider, counting, settings: settings(scenario).map(Arc::new) };
    let local_latency_ms = 1;
    let remote_latency_ms = local_latency_ms + scenario.round_trip_ms / 2;
    Config {
        leader_region,
        capacity: Some(capacity),
        network: Network::reliable(local_latency_ms, remote_latency_ms, Jitter::Slight),
        commit: Commit { global_ms: scenario.round_trip_ms, ..Commit::INSTANT },
        poll_interval_ms: STEP_MS,
        ..Config::new(scenario.seed, (0..NODES).collect())
    }
}

/// The faults that make up the scenario's outage.
fn faults(scenario: &Scenario) -> Vec<Fault> {
    match scenario.outage {
        Some(Outage::LostLeader(node)) => vec![
            Fault::Node(node, NodeFault::Kill(Downtime::Indefinite)),
            Fault::NewLeader { gap_ms: ELECTION_MS, skew_ms: 0, region: next_node(node) },
        ],
        Some(Outage::Partition(node)) => vec![Fault::Node(node, NodeFault::CutOff(PARTITION_MS))],
        None => Vec::new(),
    }
}

/// The rule by which the gateway counts a request's tokens. It is the rule of the provider's vendor.
const fn counting(scenario: &Scenario) -> Counting {
    if let Limits::Concurrency(_) = scenario.limits {
        // With only a concurrency limit, no vendor's rule applies. Gemini's rule simply counts the input tokens.
        return Counting::Gemini;
    }
    match scenario.provider.vendor {
        Vendor::OpenAi => Counting::OpenAi,
        Vendor::Azure => Counting::Azure,
        Vendor::Anthropic => Counting::Anthropic,
        // The simulated Bedrock counts each output token five times.
        Vendor::Bedrock => Counting::Bedrock { output_rate: 5 },
        Vendor::Gemini => Counting::Gemini,
    }
}

/// The settings of the gateway's `Capacity` resource, or `None` if the scenario has none. Each team gets a class, which
/// has the team's priority, weight and min share.
fn settings(scenario: &Scenario) -> Option<Settings> {
    let class = |team: &Team| Class {
        name: "".into(),
        priority: team.priority,
        weight: team.weight,
        min_share: team.min_share,
    };
    let mut settings = Settings {
        per_minute: [None; 4],
        concurrency: None,
        burst_ms: counting(scenario).default_burst_ms(),
        max_bytes: 4_096,
        classes: scenario.teams.iter().map(class).collect(),
    };

    // The provider has three limits. The gateway has four: requests, all tokens, input tokens and output tokens.
    let [requests, tokens, output] = scenario.provider.per_minute;
    match scenario.limits {
        Limits::None => return None,
        Limits::Learned => {}
        Limits::Concurrency(slots) => settings.concurrency = Some(slots),
        // Anthropic's token limit applies only to input tokens.
        Limits::Declared if scenario.provider.vendor == Vendor::Anthropic => {
            settings.per_minute = [requests, None, tokens, output];
        }
        Limits::Declared => settings.per_minute = [requests, tokens, None, output],
    }
    Some(settings)
}
