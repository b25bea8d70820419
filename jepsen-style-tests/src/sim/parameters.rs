//! Draws what is constant during a run of the quota simulator: node and user counts, budgets, network quality and the
//! load pattern.
//!
//! `Plan::new` does this in two steps. `Parameters::new` draws everything but the budgets' limits, and `fit_limits`
//! sets those to suit the number of requests. Each run starts shortly before a calendar boundary, such as midnight, so
//! that windows end during it.

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::overrides::{Definition, Overrides};
use tollgate_ratelimit::selector::{BudgetSelector, Dimension};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::{Fixed, Period, Rolling, Window, upcoming};

use crate::world::budgets::TEAM_USERS;
use crate::world::config::{Commit, Config, Detail, Jitter, Network, Version};
use crate::world::cost::{EXPRESSION, amount};
use crate::world::rng::Rng;

/// The time from the start of a run to the calendar boundary that the run crosses.
const LEAD_MS: u64 = 40_000;
/// The calendar boundaries to test, including two daylight saving changes.
#[rustfmt::skip]
const BOUNDARIES: [Boundary; 5] = [
    Boundary { at_ms: 1_788_480_000_000, zone: "UTC",              periods: &[Period::Hour, Period::Day] },
    Boundary { at_ms: 1_798_761_600_000, zone: "UTC",              periods: &[Period::Day, Period::Month, Period::Year] },
    Boundary { at_ms: 1_801_440_000_000, zone: "UTC",              periods: &[Period::Day, Period::Week, Period::Month] },
    // Clocks skip midnight.
    Boundary { at_ms: 1_788_667_200_000, zone: "America/Santiago", periods: &[Period::Hour, Period::Day] },
    // Clocks repeat an hour.
    Boundary { at_ms: 1_792_890_000_000, zone: "Europe/Berlin",    periods: &[Period::Hour] },
];

/// A calendar boundary.
#[derive(Clone, Copy)]
struct Boundary {
    at_ms: u64,
    zone: &'static str,
    /// The periods that start at it.
    periods: &'static [Period],
}

/// The mean number of tokens per request.
const MEAN_TOKENS: u64 = 80;

/// The randomly drawn parameters of a run.
#[derive(Clone, Debug)]
pub(super) struct Parameters {
    /// The cluster. Its budgets go from the broadest to the narrowest.
    pub(super) config: Config,
    /// The duration of the load.
    pub(super) length_ms: u64,
    pub(super) load: Load,
    /// Whether the run has faults that lose data: power failures and forgotten nodes. Without them, the quota state
    /// must match the actual spend exactly.
    pub(super) loses_data: bool,
    /// Whether every provider respects the output limit.
    pub(super) respects_output_limits: bool,
}

/// The distribution of requests over users and time.
#[derive(Clone, Debug)]
pub(super) struct Load {
    users: u64,
    pattern: Pattern,
    bursts: bool,
}

#[derive(Clone, Copy, Debug)]
enum Pattern {
    Uniform,
    /// The user of rank n sends about 1/n as many requests as the first.
    Zipf,
    /// One user sends nine in ten requests.
    OneHot,
}

impl Parameters {
    /// Draws a cluster in one region, for a run of about `events` events. `fit_limits` sets the budgets' limits later.
    pub(super) fn new(rng: &mut Rng, seed: u64, events: u64) -> Self {
        let nodes = 2 + rng.index(7);
        let poll_interval_ms = rng.pick(&[50, 100, 200]);
        // Periodic polls are a third of all events.
        let length_ms = (events * poll_interval_ms / (3 * nodes as u64)).clamp(2_000, 400_000);

        let is_lossy = rng.chance(2, 3);
        let count = rng.between(1, 4);
        let boundary = rng.pick(&BOUNDARIES);
        let budgets = (0..count)
            .map(|index| Definition { budget: budget(rng, index, boundary), overrides: Overrides::new() })
            .collect();

        // The latency is 1 ms plus jitter, both within a region and between regions.
        let mut network = Network::reliable(1, 1, Jitter::LongTail { mean_ms: rng.pick(&[1, 5, 30]) });
        if is_lossy {
            network.lost_per_mille = rng.pick(&[5, 30, 150]);
            network.duplicated_per_mille = rng.pick(&[0, 30, 150]);
        }
        let jitter = Jitter::LongTail { mean_ms: rng.pick(&[2, 10, 60]) };
        let config = Config {
            start: Timestamp(boundary.at_ms - LEAD_MS),
            budgets,
            network,
            commit: Commit { batch_interval_ms: 5, global_ms: 1, group_ms: 1, jitter },
            poll_interval_ms,
            // A cluster in one region follows the rules of data format 3. `combined::widen` switches to the current
            // ones.
            version: Version::Format3,
            detail: Detail::Full,
            ..Config::new(seed, vec![0; nodes])
        };

        let loses_data = rng.chance(1, 3);
        let respects_output_limits = rng.chance(2, 3);
        Self { config, length_ms, load: Load::new(rng), loses_data, respects_output_limits }
    }

    /// Draws a node.
    pub(super) fn node(&self, rng: &mut Rng) -> usize {
        rng.index(self.config.node_regions.len())
    }

    /// Sets each limit near its expected demand, so that some are exhausted and others are not.
    pub(super) fn fit_limits(&mut self, rng: &mut Rng, requests: u64) {
        let length_ms = self.length_ms;
        let load = &self.load;
        for Definition { budget, .. } in &mut self.config.budgets {
            let window_ms = match &budget.window {
                Window::Fixed(fixed) if fixed.every == Period::Second => 1_000,
                Window::Fixed(fixed) if fixed.every == Period::Minute => 60_000.min(length_ms),
                Window::Rolling(rolling) => rolling.period_ms,
                Window::Fixed(_) | Window::Lifetime => length_ms,
            };
            // The number of buckets that share the load.
            let keys = match budget.per.first() {
                Some(Dimension::User | Dimension::Session { .. }) => load.users,
                Some(_) => load.users.div_ceil(TEAM_USERS),
                None => 1,
            };
            let per_request = amount(&budget.unit, MEAN_TOKENS);
            // The expected spend of one bucket in one window. The limit is 10% to 150% of it, but at least enough for a
            // few requests.
            let demand = requests * per_request * window_ms / length_ms / keys;
            budget.limit = (demand * rng.between(10, 150) / 100).max(per_request * rng.between(3, 8));
            if let Enforcement::Bounded { per_node } = &mut budget.enforcement {
                *per_node = per_request * rng.between(1, 4);
            }
            if let Window::Rolling(rolling) = &mut budget.window {
                rolling.burst = budget.limit.max(per_request * 4) * rng.between(1, 2);
            }
        }
    }
}

/// Draws the budget at `index`. A later one has narrower buckets. Each amount of 1, here and in the window, is a
/// placeholder that `fit_limits` replaces.
fn budget(rng: &mut Rng, index: u64, boundary: Boundary) -> Budget {
    let per = match index {
        0 => vec![],
        1 => vec![Dimension::Team],
        2 => vec![Dimension::User],
        _ => vec![Dimension::Session { idle_ms: 1_500 }],
    };
    let enforcement = match rng.below(10) {
        0 => Enforcement::Shadow,
        1..4 => Enforcement::Bounded { per_node: 1 },
        _ => Enforcement::Strict,
    };
    Budget {
        name: format!("b{index}"),
        covers: BudgetSelector::default(),
        per,
        unit: unit(rng),
        limit: 1,
        window: window(rng, boundary),
        enforcement,
        on_exhausted: OnExhausted::Refuse,
    }
}

fn unit(rng: &mut Rng) -> Unit {
    match rng.below(20) {
        0..5 => Unit::TotalTokens,
        5..9 => Unit::Cost,
        9..12 => Unit::Requests,
        12..15 => Unit::Expression(EXPRESSION.to_owned()),
        15..17 => Unit::OutputTokens,
        17 => Unit::InputTokens,
        18 => Unit::CachedInputTokens,
        _ => Unit::ReasoningTokens,
    }
}

fn window(rng: &mut Rng, Boundary { at_ms, zone, periods }: Boundary) -> Window {
    let fixed = |every, boundaries| Window::Fixed(Fixed { every, zone: zone.to_owned(), boundaries });
    match rng.below(20) {
        0..3 => fixed(Period::Second, vec![]),
        3..7 => fixed(Period::Minute, vec![]),
        7..12 => {
            let every = rng.pick(periods);
            // A calendar is the list of a budget's upcoming window boundaries. A short one runs out during the run.
            let known = rng.pick(&[2, 3, 12]);
            let boundaries = upcoming(every, zone, Timestamp(at_ms - LEAD_MS), known);
            fixed(every, boundaries.expect("every time zone database has these zones"))
        }
        12..16 => Window::Rolling(Rolling { period_ms: rng.pick(&[1_000, 10_000, 60_000]), burst: 1 }),
        _ => Window::Lifetime,
    }
}

impl Load {
    fn new(rng: &mut Rng) -> Self {
        Self {
            users: rng.pick(&[1, 3, 20, 200, 3_000]),
            pattern: rng.pick(&[Pattern::Uniform, Pattern::Zipf, Pattern::OneHot]),
            bursts: rng.chance(1, 3),
        }
    }

    /// Draws the user of a request.
    pub(super) fn user(&self, rng: &mut Rng) -> u64 {
        match self.pattern {
            Pattern::Uniform => rng.below(self.users),
            // Pick a power of two, `low`, and then one of the `low` users from `low - 1` on. Thus user 0 gets as many
            // requests as users 1 and 2 together, and as users 3 to 6 together.
            Pattern::Zipf => {
                let octaves = u64::from(self.users.bit_width());
                let low = 1 << rng.below(octaves);
                (low - 1 + rng.below(low)).min(self.users - 1)
            }
            Pattern::OneHot => {
                if rng.chance(9, 10) {
                    0
                } else {
                    rng.below(self.users)
                }
            }
        }
    }

    /// Draws an arrival time: uniform, or in a burst around a multiple of 1 or 10 seconds, where windows start.
    pub(super) fn arrival_ms(&self, rng: &mut Rng, length_ms: u64) -> u64 {
        let at_ms = rng.below(length_ms);
        if !self.bursts || rng.chance(1, 2) {
            return at_ms;
        }
        let period_ms = rng.pick(&[1_000, 10_000]);
        let boundary = at_ms / period_ms * period_ms;
        // Within 30 ms before or after the boundary.
        (boundary + rng.below(60)).saturating_sub(30).min(length_ms)
    }
}
