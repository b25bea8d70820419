//! The plan of one run of the region simulator: the cluster, its single budget, the traffic and the faults. A plan is
//! either drawn from a seed (`Plan::new`) or adapted from `Plan::healthy`.
//!
//! Every request costs one unit of the budget.

use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::overrides::{BucketLimit, Definition, Overrides};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Period, Refill, Rolling, Window};

use crate::fixtures::{short_window, strict_budget};
use crate::world::action::{Behavior, Request};
use crate::world::config::{Commit, Config, Groups, Jitter, Network, Version};
use crate::world::fault::{BudgetChange, Fault, RegionFault};
use crate::world::rng::Rng;

/// The number of regions. Region 0 has the global leader, and is never partitioned or stopped.
pub const REGIONS: usize = 3;
/// The index of the only budget.
pub const BUDGET: usize = 0;
/// No fault begins before the groups are open.
const FIRST_FAULT_MS: u64 = 8_000;
/// No fault begins later, which leaves time to recover before the run ends.
const LAST_FAULT_MS: u64 = 70_000;
/// How long a request retries while other nodes or requests hold the rest of the budget.
const RETRY_MS: u64 = 5_000;
/// A node that has not finished a graceful stop after this time is killed.
const STOP_MS: u64 = 10_000;
/// As in the gateway, a request waits for a lease for this time, plus `WAIT_ROUND_TRIPS` between regions.
const WAIT_MS: u64 = 250;
const WAIT_ROUND_TRIPS: u64 = 10;
/// A concurrency limit is a rolling budget. Its refill, over this period, restores the slots of a lost node.
const SLOT_REFILL_MS: u64 = 60_000;
/// A `SetLimit` fault lowers the limit to this percentage of the initial limit.
const LOWERED_LIMIT_PERCENT: u64 = 20;
/// Selects the sequence of random numbers for the plan, among those of its seed.
const PLAN_SEQUENCE: u64 = 6;

/// The description of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Seeds the choices that are made during the run.
    pub seed: u64,
    /// The number of nodes in each region.
    pub nodes: [usize; REGIONS],
    /// Whether regions may have groups.
    pub has_groups: bool,
    /// Whether a small limit may get a home. It gets none if the nodes have too many other such limits.
    pub has_homes: bool,
    /// The one-way latency between regions.
    pub latency_ms: u64,
    /// The interval at which clients and nodes act, which is also the latency within a region.
    pub step_ms: u64,
    /// The time at which requests end.
    pub length_ms: u64,
    /// The kind of budget.
    pub kind: Kind,
    /// The limit of the bucket that the requests use.
    pub limit: Amount,
    /// Set to test overrides. The budget then has this limit, and an override gives the bucket `limit` instead.
    pub default_limit: Option<Amount>,
    /// The requests.
    pub traffic: Traffic,
    /// Further requests, which arrive together.
    pub bursts: Vec<Burst>,
    /// The faults and the times at which they happen.
    pub faults: Vec<(u64, Fault)>,
}

/// A kind of strict budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It never resets.
    Lifetime,
    /// It resets every minute.
    EveryMinute,
    /// It resets every second.
    EverySecond,
    /// It refills its limit in this many milliseconds.
    Rolling(u64),
    /// A concurrency limit: requests return what they reserve.
    Slots,
}

/// The requests of a run, which all use one bucket.
#[derive(Clone, Debug)]
pub struct Traffic {
    /// The regions that get requests.
    pub regions: Vec<usize>,
    /// The mean time between requests, in microseconds.
    pub interval_us: u64,
    /// Whether times and nodes are random. Otherwise requests are evenly spaced and go to the nodes in turn.
    pub is_random: bool,
    /// The time that a response takes.
    pub duration_ms: u64,
}

/// Requests that arrive at one node at the same time.
#[derive(Clone, Copy, Debug)]
pub struct Burst {
    /// When they arrive.
    pub at_ms: u64,
    /// The index of the node.
    pub node: usize,
    /// How many there are.
    pub requests: usize,
}

impl Plan {
    /// Three regions of three nodes, 150 ms apart, without faults. Each region gets one request every three seconds.
    pub fn healthy(kind: Kind, limit: Amount) -> Self {
        let traffic =
            Traffic { regions: vec![0, 1, 2], interval_us: 1_000_000, is_random: false, duration_ms: 200 };
        Self {
            seed: 1,
            nodes: [3; REGIONS],
            has_groups: true,
            has_homes: true,
            latency_ms: 150,
            step_ms: 10,
            length_ms: 150_000,
            kind,
            limit,
            default_limit: None,
            traffic,
            bursts: Vec::new(),
            faults: Vec::new(),
        }
    }

    /// Draws a plan from a seed.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, PLAN_SEQUENCE);
        // Each arm has a kind of budget, its limit, and the time between requests. The values mix loads below and above
        // the limit.
        let (kind, limit, interval_ms) = match rng.below(10) {
            0..3 => (Kind::Lifetime, rng.pick(&[6, 24, 200, 1_000_000]), rng.pick(&[400, 3_000])),
            3..5 => (Kind::EveryMinute, rng.pick(&[8, 100]), rng.pick(&[400, 3_000])),
            5 => (Kind::EverySecond, 20, rng.pick(&[30, 150, 1_000])),
            6 | 7 => (Kind::Rolling(1_000), 20, rng.pick(&[30, 150, 1_000])),
            8 => (Kind::Rolling(60_000), 120, rng.pick(&[200, 1_500])),
            _ => (Kind::Slots, rng.pick(&[1, 3, 4]), rng.pick(&[500, 6_000])),
        };
        // The traffic goes either to all regions or to one.
        let regions = if rng.chance(1, 2) { vec![0, 1, 2] } else { vec![rng.index(REGIONS)] };
        let traffic =
            Traffic { regions, interval_us: interval_ms * 1_000, is_random: false, duration_ms: 200 };
        Self {
            seed,
            // Some regions have a pair, or no group.
            nodes: [rng.pick(&[1, 3]), rng.pick(&[3, 3, 4]), rng.pick(&[2, 3, 4])],
            latency_ms: rng.pick(&[50, 150]),
            step_ms: 50,
            length_ms: 170_000,
            traffic,
            faults: draw_faults(&mut rng),
            ..Self::healthy(kind, limit)
        }
    }

    /// The cluster of the plan. The global Raft log commits after a round trip between regions. A group's log
    /// commits at once, because its voters are in one region.
    pub(super) fn config(&self, version: Version) -> Config {
        let node_regions = (0..REGIONS).flat_map(|region| vec![region; self.nodes[region]]).collect();
        let groups = Groups { relay_interval_ms: self.step_ms, has_standby: true };
        let has_other_regions = self.nodes[1..].iter().any(|count| *count > 0);
        let is_distributed = self.has_groups || has_other_regions;
        Config {
            budgets: vec![self.definition()],
            groups: self.has_groups.then_some(groups),
            network: Network::reliable(self.step_ms, self.latency_ms, Jitter::None),
            commit: Commit { global_ms: 2 * self.latency_ms, ..Commit::INSTANT },
            poll_interval_ms: self.step_ms,
            uses_shares: version == Version::Current && is_distributed,
            uses_homes: version == Version::Current && self.has_groups && self.has_homes && has_other_regions,
            stop_timeout_ms: Some(STOP_MS),
            version,
            ..Config::new(self.seed, node_regions)
        }
    }

    /// One of the plan's requests.
    pub(super) fn request(&self, node: usize, version: Version) -> Request {
        let behavior = if self.kind == Kind::Slots {
            Behavior::HoldsSlot
        } else if version == Version::Current && Refill::of(&self.budget(self.limit)).is_fast_rolling() {
            // Under a short rolling window, a request pays at admission, so that the bucket refills while it runs.
            Behavior::Prepays
        } else {
            Behavior::Settles
        };
        let round_trip_ms = 2 * self.latency_ms;
        Request {
            node,
            user: 0,
            max_tokens: 1,
            actual: 1,
            duration_ms: self.traffic.duration_ms,
            timeout_ms: WAIT_MS + WAIT_ROUND_TRIPS * round_trip_ms,
            retry_for_ms: RETRY_MS,
            behavior,
        }
    }

    /// Whether a fault can be injected in this plan. All can, except a new reserve that the gateway's configuration
    /// would reject. The gateway accepts a reserve only with a long window, and without an override below the budget's
    /// limit. Faults change limits, so a plan with any override gets no reserve.
    pub(super) const fn allows(&self, fault: Fault) -> bool {
        let is_reserve = matches!(fault, Fault::Budget(_, BudgetChange::Reserve(_)));
        let can_have_reserves =
            matches!(self.kind, Kind::Lifetime | Kind::EveryMinute) && self.default_limit.is_none();
        !is_reserve || can_have_reserves
    }

    /// The budget, with the override if the plan has one.
    fn definition(&self) -> Definition {
        let Some(default_limit) = self.default_limit else {
            return Definition { budget: self.budget(self.limit), overrides: Overrides::new() };
        };
        let bucket_limit = BucketLimit { limit: self.limit, capacity: self.limit };
        Definition {
            budget: self.budget(default_limit),
            overrides: Overrides::from([(Key::default(), bucket_limit)]),
        }
    }

    /// The name of the budget, which also tells a concurrency limit from a rate.
    fn budget_name(&self) -> &'static str {
        if self.kind == Kind::Slots { "Consumer/default/app/at-once" } else { "budget" }
    }

    /// A strict budget of the plan's kind.
    pub(super) fn budget(&self, limit: Amount) -> Budget {
        let window = match self.kind {
            Kind::Lifetime => Window::Lifetime,
            Kind::EveryMinute => short_window(Period::Minute),
            Kind::EverySecond => short_window(Period::Second),
            Kind::Rolling(period_ms) => Window::Rolling(Rolling { period_ms, burst: limit }),
            Kind::Slots => Window::Rolling(Rolling { period_ms: SLOT_REFILL_MS, burst: limit }),
        };
        Budget { unit: Unit::Requests, ..strict_budget(self.budget_name(), limit, window) }
    }
}

/// Draws one to five faults, and a later repair for some of them. Returns both, sorted by time.
fn draw_faults(rng: &mut Rng) -> Vec<(u64, Fault)> {
    let mut faults = Vec::new();
    for _ in 0..rng.between(1, 5) {
        let at_ms = rng.between(FIRST_FAULT_MS, LAST_FAULT_MS);
        // Any region but region 0.
        let region = 1 + rng.index(REGIONS - 1);
        let in_region = |fault| Fault::Region(region, fault);
        let in_budget = |change| Fault::Budget(BUDGET, change);
        // The width of an arm is the probability of its fault, in sixteenths.
        let (fault, repair) = match rng.below(16) {
            0..4 => (in_region(RegionFault::Partition), Some(in_region(RegionFault::Heal))),
            4 => (in_region(RegionFault::Crash), Some(in_region(RegionFault::Start))),
            5 => (in_region(RegionFault::Crash), None),
            // Two of the region's nodes die for good.
            6 => (in_region(RegionFault::LoseTwo), None),
            7 if rng.chance(1, 2) => (in_region(RegionFault::Stop), Some(in_region(RegionFault::Start))),
            7 => (in_region(RegionFault::Stop), None),
            8 => (in_region(RegionFault::Leave), None),
            9 => (in_region(RegionFault::Join), None),
            10 => {
                // The clock is ahead by 90 seconds or by a day.
                let ahead_ms = rng.pick(&[90_000, 86_400_000]);
                (in_region(RegionFault::BootAhead(ahead_ms)), Some(Fault::FixClocks))
            }
            11 => (Fault::ToggleGroups, Some(Fault::ToggleGroups)),
            12 => (in_budget(BudgetChange::SetLimit(LOWERED_LIMIT_PERCENT)), None),
            13 | 14 => (in_budget(BudgetChange::Remove), Some(in_budget(BudgetChange::Reapply))),
            _ => (in_budget(BudgetChange::Reserve(region)), None),
        };

        faults.push((at_ms, fault));
        if let Some(repair) = repair {
            faults.push((at_ms + rng.pick(&[1_000, 6_000, 20_000, 40_000]), repair));
        }
    }
    faults.sort_by_key(|(at_ms, _)| *at_ms);
    faults
}
