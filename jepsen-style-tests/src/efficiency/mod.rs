//! Measures lease overhead and unused budget. Runs real wallets and the real quota state without faults, on one thread and
//! in virtual time. The offered load is three times the organisation's budget.
//!
//! ```text
//!  Load ─▶ Node (wallet) ──network──▶ Leader: batches for 2 ms ──quorum──▶ Quota state::apply ──network──▶ Node
//!            │ admitted, refused, waited                      │ entries, items
//!            ▼                                                ▼
//!          ground truth: actually spent and reserved ─────▶ Metrics ─▶ table
//! ```
//!
//! Each request reserves from two strict per-minute token budgets: its user's and the organisation's. The first minute
//! is a warm-up. The second is measured in full, including the burst at its start and the last tenth of the budget.

mod cluster;
mod ground_truth;
mod load;
mod metrics;
mod node;
mod quota_states;
pub mod table;
mod world;

pub use metrics::{Metrics, Phase, Unused};
use world::World;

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
    /// The number of windows, after the first, for which the last region is cut off. The last such window is measured.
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

/// The window length of both budgets.
const WINDOW_MS: u64 = 60_000;
/// The offered load, as a multiple of the organisation's limit.
const OFFERED_LOAD: u64 = 3;
/// A user's limit is the organisation's divided by this. The top 20 of 1,000 users reach it.
const USER_LIMIT_DIVISOR: u64 = 50;
/// The minimum user limit, so that a user can always pay for a few requests.
const MIN_USER_LIMIT: u64 = 30_000;

impl Scenario {
    fn design(&self) -> Design {
        self.regions.map_or(Design::Direct, |regions| regions.design)
    }

    /// The index of the measured window. Earlier windows are the warm-up.
    fn measured_window(&self) -> u64 {
        self.regions.map_or(1, |regions| regions.cut_windows.max(1))
    }

    /// The organisation's limit per window.
    pub const fn limit(&self) -> u64 {
        self.rate * WINDOW_MS / 1_000 * load::MEAN_TOKENS / OFFERED_LOAD
    }

    /// Each user's limit per window.
    pub const fn user_limit(&self) -> u64 {
        let part = self.limit() / USER_LIMIT_DIVISOR;
        if part < MIN_USER_LIMIT { MIN_USER_LIMIT } else { part }
    }

    /// Runs at least two windows and measures the last one.
    ///
    /// # Panics
    /// If a limit is exceeded, because the metrics would be meaningless.
    pub fn measure(self) -> Metrics {
        World::new(self).run()
    }
}
