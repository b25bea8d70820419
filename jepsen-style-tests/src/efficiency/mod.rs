//! The scenario that measures lease overhead and unused budget. The offered load is three times the organisation's
//! budget.
//!
//! ```text
//!  Load ── requests ──▶ World ── observations ──▶ Measurement ─▶ Metrics ─▶ table
//! ```
//!
//! Each request reserves from two strict per-minute token budgets: its user's and the organisation's. The first minute
//! is a warm-up. One later minute is measured in full, including the burst at its start and the last tenth of the
//! budget. It is the second minute or, if a region is partitioned, the last minute of the partition.

mod bucket_usage;
mod load;
mod measurement;
mod metrics;
pub mod table;

use tollgate_ratelimit::budget::Budget;
use tollgate_ratelimit::overrides::{Definition, Overrides};
use tollgate_ratelimit::selector::Dimension;
use tollgate_ratelimit::window::Period;

use self::load::Load;
use self::measurement::Measurement;
pub use self::metrics::{Metrics, Phase, Unused};
use crate::fixtures::{short_window, strict_budget};
use crate::world::World;
use crate::world::action::Action;
use crate::world::config::{Commit, Config, Groups, Jitter, Network};
use crate::world::fault::{Fault, RegionFault};

/// The cluster size and load to measure.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The number of nodes. Requests are spread evenly over them.
    pub nodes: usize,
    /// The number of users. The user of rank n sends 1/n^1.1 as many requests as the user of rank 1.
    pub users: u32,
    /// Total requests per second.
    pub rate: u64,
    /// The random seed.
    pub seed: u64,
    /// `None` means a single data center.
    pub regions: Option<Regions>,
}

/// Three regions, 100 ms apart one way. Nodes are assigned round-robin, and the global leader is in the first region.
#[derive(Clone, Copy, Debug)]
pub struct Regions {
    /// Where nodes get their leases.
    pub design: Design,
    /// The last region is partitioned from the others for this many windows, starting with the second window. With 0,
    /// there is no partition.
    pub cut_windows: u64,
}

/// The multi-region designs to compare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Design {
    /// Each node leases from the global quota state.
    Direct,
    /// Like `Direct`, but the first lease is ten times larger.
    LongLeases,
    /// Like `Direct`, but a user's requests go to one node per region. The extra hop is not counted.
    HomeNode,
    /// Each node leases from its regional group. Tollgate uses this design.
    Groups,
}

const REGIONS: usize = 3;
/// The name of the organisation's budget.
const ORGANISATION: &str = "organisation";

/// The one-way latency within a data center. Jitter adds 0 or 1 ms, so the mean round trip is 3 ms.
const LOCAL_LATENCY_MS: u64 = 1;
/// The additional one-way latency to another region.
const REGION_LATENCY_MS: u64 = 100;
/// The time to reach a quorum within a data center: one round trip.
const QUORUM_MS: u64 = 3;
/// The maximum time that a request waits for a lease in a single region.
const ADMISSION_TIMEOUT_MS: u64 = 250;
/// The extra time in which the last requests end and are reported.
const DRAIN_MS: u64 = 30_000;
/// `DRAIN_MS` is extended by this much for each window before the measured one. A regional group that was partitioned
/// needs the time to report its backlog of usage.
const DRAIN_PER_WINDOW_MS: u64 = 2_000;

/// The window length of both budgets.
const WINDOW_MS: u64 = 60_000;
/// The offered load, as a multiple of the organisation's limit.
const OFFERED_LOAD: u64 = 3;
/// A user's limit is the organisation's divided by this. The top 20 of 1,000 users reach it.
const USER_LIMIT_DIVISOR: u64 = 50;
/// The minimum user limit, so that a user can always pay for a few requests.
const MIN_USER_LIMIT: u64 = 30_000;

impl Scenario {
    /// Where nodes get their leases. In a single data center, they lease from the global quota state.
    fn design(&self) -> Design {
        self.regions.map_or(Design::Direct, |regions| regions.design)
    }

    /// The index of the measured window. Window 0 is the warm-up, so this is window 1 or, if a region is partitioned,
    /// the last window of the partition.
    fn measured_window(&self) -> u64 {
        match self.regions {
            Some(regions) => regions.cut_windows.max(1),
            None => 1,
        }
    }

    /// The organisation's limit per window, which is a third of the tokens that clients ask for.
    pub const fn limit(&self) -> u64 {
        let requests_per_window = self.rate * WINDOW_MS / 1_000;
        let offered_tokens = requests_per_window * load::MEAN_TOKENS;
        offered_tokens / OFFERED_LOAD
    }

    /// Each user's limit per window.
    pub const fn user_limit(&self) -> u64 {
        let part = self.limit() / USER_LIMIT_DIVISOR;
        if part < MIN_USER_LIMIT { MIN_USER_LIMIT } else { part }
    }

    /// Runs at least two windows and measures the last one.
    ///
    /// # Panics
    /// If a property is violated, because the metrics would be meaningless.
    pub fn measure(self) -> Metrics {
        let mut world = World::new(self.config());
        self.schedule_partition(&mut world);
        let mut measurement = Measurement::new(self, &world);

        let length_ms = (self.measured_window() + 1) * WINDOW_MS;
        let mut load = Load::new(&self, length_ms);
        while let Some(at_ms) = load.next_arrival_ms() {
            advance(&mut world, &mut measurement, at_ms);
            measurement.count_request(at_ms);
            world.schedule(at_ms, Action::Request(load.request()));
        }

        let end_ms = length_ms + DRAIN_MS + self.measured_window() * DRAIN_PER_WINDOW_MS;
        advance(&mut world, &mut measurement, end_ms);
        measurement.finish(&world)
    }

    /// The configuration of the simulated world.
    fn config(&self) -> Config {
        let regions = if self.regions.is_some() { REGIONS } else { 1 };
        let node_regions = (0..self.nodes).map(|node| node % regions).collect();
        let groups = Groups { relay_interval_ms: 10, has_standby: false };
        let has_groups = self.design() == Design::Groups;
        Config {
            budgets: vec![
                budget("user", vec![Dimension::User], self.user_limit()),
                budget(ORGANISATION, Vec::new(), self.limit()),
            ],
            groups: has_groups.then_some(groups),
            network: Network::reliable(
                LOCAL_LATENCY_MS,
                LOCAL_LATENCY_MS + REGION_LATENCY_MS,
                Jitter::Slight,
            ),
            commit: Commit {
                batch_interval_ms: 2,
                global_ms: QUORUM_MS + self.round_trip_between_regions_ms(),
                group_ms: QUORUM_MS,
                ..Commit::INSTANT
            },
            // A share is a lease that refills without a request to the leader. Only the design that Tollgate uses has
            // them.
            uses_shares: has_groups,
            first_lease_factor: if self.design() == Design::LongLeases { 10 } else { 1 },
            ..Config::new(self.seed, node_regions)
        }
    }

    /// Cuts the last region off after the first window, if the scenario asks for that.
    fn schedule_partition(&self, world: &mut World) {
        let Some(Regions { cut_windows, .. }) = self.regions else { return };
        if cut_windows == 0 {
            return;
        }
        let in_last_region = |fault| Action::Fault(Fault::Region(REGIONS - 1, fault));
        world.schedule(WINDOW_MS, in_last_region(RegionFault::Partition));
        world.schedule((1 + cut_windows) * WINDOW_MS, in_last_region(RegionFault::Heal));
    }

    const fn round_trip_between_regions_ms(&self) -> u64 {
        if self.regions.is_some() { 2 * REGION_LATENCY_MS } else { 0 }
    }

    /// The admission timeout that `Load` gives each request. As in the gateway, it is ten round trips longer when the
    /// voters are in different regions.
    const fn timeout_ms(&self) -> u64 {
        ADMISSION_TIMEOUT_MS + 10 * self.round_trip_between_regions_ms()
    }
}

/// Runs the world until `end_ms`, and measures what happens.
fn advance(world: &mut World, measurement: &mut Measurement, end_ms: u64) {
    let result = world.run_until(end_ms, |world, observation| {
        measurement.observe(world.now_ms, &observation);
        Ok(())
    });
    result.expect("no property is violated");
}

/// A strict per-minute token budget, with one bucket for each value of `per`.
fn budget(name: &str, per: Vec<Dimension>, limit: u64) -> Definition {
    let budget = Budget { per, ..strict_budget(name, limit, short_window(Period::Minute)) };
    Definition { budget, overrides: Overrides::new() }
}
