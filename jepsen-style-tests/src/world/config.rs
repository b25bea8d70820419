//! The parameters of a world. A scenario starts from [`Config::new`] and states how its cluster differs.

use tollgate_ratelimit::overrides::Definition;
use tollgate_ratelimit::quota_state::{Behavior, OldRule};
use tollgate_ratelimit::time::{DAY_MS, Timestamp};

use super::provider::CapacityConfig;

/// The default start of a run: midnight UTC on an arbitrary day, counted from 1970.
const MIDNIGHT: Timestamp = Timestamp(20_700 * DAY_MS);

/// The parameters that are constant during a run.
#[derive(Clone, Debug)]
pub struct Config {
    /// Seeds the choices that the world makes, such as message delays.
    pub seed: u64,
    /// The true time at the start of the run.
    pub start: Timestamp,
    /// The region of each node that the cluster starts with.
    pub node_regions: Vec<usize>,
    /// The region of the first global leader.
    pub leader_region: usize,
    /// The budgets that every request reserves from, in this order. Only the bucket without a key may have an override.
    pub budgets: Vec<Definition>,
    /// How regional groups work, or `None` if the cluster never has any.
    pub groups: Option<Groups>,
    /// The provider and its Capacity, if the run has one.
    pub capacity: Option<CapacityConfig>,
    /// The latency and quality of the network.
    pub network: Network,
    /// How long the logs take to commit.
    pub commit: Commit,
    /// The interval at which a node polls its wallets and its capacity queue.
    pub poll_interval_ms: u64,
    /// Whether wallets may hold shares of buckets that refill within seconds.
    pub uses_shares: bool,
    /// Whether the first budget can have a home. All requests must be of one user.
    pub uses_homes: bool,
    /// Wallets size their first lease as if each limit were this many times higher.
    pub first_lease_factor: u64,
    /// A node that has not finished a graceful stop after this time is killed. `None` lets it wait forever.
    pub stop_timeout_ms: Option<u64>,
    /// The behavior to simulate.
    pub version: Version,
    /// The old rules that the quota states follow.
    pub behavior: Behavior,
    /// How much of the machines is simulated.
    pub detail: Detail,
}

/// The behavior to simulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// The rules of data format 3, which a cluster follows until all nodes are upgraded. With regional groups they
    /// violate several properties, which shows that the simulator detects that.
    Format3,
    /// This version.
    Current,
}

/// How much of the machines is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Nodes have journals and drifting clocks, and settle a request in several steps. Each log has a follower. The
    /// properties that scan a whole quota state or all recorded spend are checked too.
    Full,
    /// No journals, clock drift, followers or scanning checks, which makes runs with many requests affordable. A node
    /// that dies forfeits its leases.
    Light,
}

/// How regional groups work.
#[derive(Clone, Copy, Debug)]
pub struct Groups {
    /// The interval at which a group's leader forwards its usage reports to the global quota state, and fetches that
    /// state's messages for the group, called notices.
    pub relay_interval_ms: u64,
    /// Whether a node that leases from its group also keeps a session with the global quota state, to fail over to.
    pub has_standby: bool,
}

/// The latency and quality of the network. All latencies are one way.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    /// The latency within a region.
    pub local_ms: u64,
    /// The latency between two regions.
    pub remote_ms: u64,
    /// The random delay that is added to each message.
    pub jitter: Jitter,
    /// Lost messages per thousand.
    pub lost_per_mille: u64,
    /// Duplicated messages per thousand.
    pub duplicated_per_mille: u64,
}

/// A random delay.
#[derive(Clone, Copy, Debug)]
pub enum Jitter {
    /// No delay.
    None,
    /// 0 or 1 ms.
    Slight,
    /// A delay with a long tail. One in 200 is more than twenty times the mean.
    LongTail {
        /// The mean delay.
        mean_ms: u64,
    },
}

/// How long the logs take to commit.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    /// A leader proposes the batches that it has received at this interval. With 0, it proposes each batch at once.
    pub batch_interval_ms: u64,
    /// The time that the global log takes to reach a quorum.
    pub global_ms: u64,
    /// The time that a regional group's log takes to reach a quorum.
    pub group_ms: u64,
    /// The random delay that is added to each commit.
    pub jitter: Jitter,
}

impl Commit {
    /// Every command commits as soon as it reaches its leader.
    pub const INSTANT: Self = Self { batch_interval_ms: 0, global_ms: 0, group_ms: 0, jitter: Jitter::None };
}

impl Config {
    /// A cluster without budgets, groups or a provider, on a fast and reliable network.
    pub const fn new(seed: u64, node_regions: Vec<usize>) -> Self {
        Self {
            seed,
            start: MIDNIGHT,
            node_regions,
            leader_region: 0,
            budgets: Vec::new(),
            groups: None,
            capacity: None,
            network: Network::reliable(1, 1, Jitter::None),
            commit: Commit::INSTANT,
            poll_interval_ms: 10,
            uses_shares: false,
            uses_homes: false,
            first_lease_factor: 1,
            stop_timeout_ms: None,
            version: Version::Current,
            behavior: Behavior::CURRENT.with(OldRule::TimeStopsWhileAhead),
            detail: Detail::Light,
        }
    }

    /// The old rules that the quota states follow, with those that the version implies.
    pub(super) const fn old_rules(&self) -> Behavior {
        match self.version {
            Version::Format3 => self.behavior.with(OldRule::OneBatchInFlight).with(OldRule::NoRegionalStock),
            Version::Current => self.behavior,
        }
    }
}

impl Network {
    /// A network that neither loses nor duplicates messages.
    pub const fn reliable(local_ms: u64, remote_ms: u64, jitter: Jitter) -> Self {
        Self { local_ms, remote_ms, jitter, lost_per_mille: 0, duplicated_per_mille: 0 }
    }
}
