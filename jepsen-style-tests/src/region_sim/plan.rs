//! What happens in a run: the cluster, its budget, the traffic and the faults.

use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::overrides::{BucketLimit, Definition};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::window::{Period, Rolling, Window};

use crate::fixtures::{short_window, strict_budget};
use crate::sim::rng::Rng;

/// The number of regions. Region 0 has the global leader, and is never partitioned or stopped.
pub const REGIONS: usize = 3;
/// Faults begin in this period, which leaves time to recover before the run ends.
const FAULTS_MS: (u64, u64) = (8_000, 70_000);

/// A run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Seeds the choices that are made during the run.
    pub seed: u64,
    /// The number of nodes in each region.
    pub nodes: [usize; REGIONS],
    /// Whether regions may have groups.
    pub has_groups: bool,
    /// The one-way latency between regions.
    pub latency_ms: u64,
    /// The length of a step, which is also the latency within a region.
    pub step_ms: u64,
    /// The time at which requests end.
    pub length_ms: u64,
    /// The kind of budget.
    pub kind: Kind,
    /// The budget's limit.
    pub limit: Amount,
    /// If set, this is the budget's limit, and `limit` is an override for the bucket in use.
    pub default_limit: Option<Amount>,
    /// The requests.
    pub traffic: Traffic,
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

/// A fault or an operator's change. A number is the index of a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The region is cut off from the others.
    Partition(usize),
    /// The region is connected again.
    Heal(usize),
    /// The region's last running node dies.
    Crash(usize),
    /// The region's first two nodes die, and the operator forgets them.
    LoseTwo(usize),
    /// All of the region's nodes stop cleanly.
    Stop(usize),
    /// The region's stopped and dead nodes start.
    Start(usize),
    /// One of the region's nodes leaves the cluster.
    Leave(usize),
    /// A node joins the region.
    Join(usize),
    /// The node that leads the region's group restarts with its clock this many milliseconds ahead.
    BootAhead(usize, u64),
    /// All clocks are set right.
    FixClocks,
    /// Groups are turned off, or on again.
    ToggleGroups,
    /// The limit is divided by five.
    LowerLimit,
    /// The budget is removed from the configuration.
    RemoveBudget,
    /// The budget is configured again.
    ReapplyBudget,
    /// A third of the limit is reserved for the region.
    Reserve(usize),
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
            latency_ms: 150,
            step_ms: 10,
            length_ms: 150_000,
            kind,
            limit,
            default_limit: None,
            traffic,
            faults: Vec::new(),
        }
    }

    /// Draws a plan from a seed.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed, 6);
        let (kind, limit, interval_ms) = match rng.below(10) {
            0..3 => (Kind::Lifetime, rng.pick(&[6, 24, 200, 1_000_000]), rng.pick(&[400, 3_000])),
            3..5 => (Kind::EveryMinute, rng.pick(&[8, 100]), rng.pick(&[400, 3_000])),
            5 => (Kind::EverySecond, 20, rng.pick(&[30, 150, 1_000])),
            6 | 7 => (Kind::Rolling(1_000), 20, rng.pick(&[30, 150, 1_000])),
            8 => (Kind::Rolling(60_000), 120, rng.pick(&[200, 1_500])),
            _ => (Kind::Slots, rng.pick(&[1, 3, 4]), rng.pick(&[500, 6_000])),
        };
        let regions = if rng.chance(1, 2) { vec![0, 1, 2] } else { vec![rng.index(REGIONS)] };
        let traffic =
            Traffic { regions, interval_us: interval_ms * 1_000, is_random: false, duration_ms: 200 };
        Self {
            seed,
            nodes: [rng.pick(&[1, 3]), rng.pick(&[3, 3, 4]), rng.pick(&[2, 3, 4])],
            latency_ms: rng.pick(&[50, 150]),
            step_ms: 50,
            length_ms: 170_000,
            traffic,
            faults: draw_faults(&mut rng),
            ..Self::healthy(kind, limit)
        }
    }

    pub(super) fn definition(&self, limit: Amount) -> Definition {
        let own = self.default_limit.map(|_| (Key::default(), BucketLimit { limit, capacity: limit }));
        Definition {
            budget: self.budget(self.default_limit.unwrap_or(limit)),
            overrides: own.into_iter().collect(),
        }
    }

    pub(super) fn budget(&self, limit: Amount) -> Budget {
        let window = match self.kind {
            Kind::Lifetime => Window::Lifetime,
            Kind::EveryMinute => short_window(Period::Minute),
            Kind::EverySecond => short_window(Period::Second),
            Kind::Rolling(period_ms) => Window::Rolling(Rolling { period_ms, burst: limit }),
            Kind::Slots => Window::Rolling(Rolling { period_ms: 60_000, burst: limit }),
        };
        Budget { unit: Unit::Requests, ..strict_budget("budget", limit, window) }
    }
}

fn draw_faults(rng: &mut Rng) -> Vec<(u64, Fault)> {
    let mut faults = Vec::new();
    for _ in 0..rng.between(1, 5) {
        let at_ms = rng.between(FAULTS_MS.0, FAULTS_MS.1);
        let region = 1 + rng.index(REGIONS - 1);
        let (fault, repair) = match rng.below(16) {
            0..4 => (Fault::Partition(region), Some(Fault::Heal(region))),
            4 => (Fault::Crash(region), Some(Fault::Start(region))),
            5 => (Fault::Crash(region), None),
            6 => (Fault::LoseTwo(region), None),
            7 => (Fault::Stop(region), rng.chance(1, 2).then_some(Fault::Start(region))),
            8 => (Fault::Leave(region), None),
            9 => (Fault::Join(region), None),
            10 => (Fault::BootAhead(region, rng.pick(&[90_000, 86_400_000])), Some(Fault::FixClocks)),
            11 => (Fault::ToggleGroups, Some(Fault::ToggleGroups)),
            12 => (Fault::LowerLimit, None),
            13 | 14 => (Fault::RemoveBudget, Some(Fault::ReapplyBudget)),
            _ => (Fault::Reserve(region), None),
        };
        faults.push((at_ms, fault));
        faults.extend(repair.map(|repair| (at_ms + rng.pick(&[1_000, 6_000, 20_000, 40_000]), repair)));
    }
    faults.sort_by_key(|(at_ms, _)| *at_ms);
    faults
}
