//! The state that all tasks of a Raft simulation share: the random generator, the network, the machines and results.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use parking_lot::Mutex;
use tollgate_cluster::engine::memory::MemoryDisk;
use tollgate_cluster::raft::replica::Replica;
use tollgate_cluster::snapshots::SnapshotStore;
use tollgate_ratelimit::time::Timestamp;

use super::directory::MemoryDirectory;
use super::ground_truth::GroundTruth;
use super::observer::Observer;
use super::pings::Pings;
use super::runtime::{SimInstant, SimRuntime};
use super::types::SimRaft;
use super::{RaftFault, RunStats};
use crate::properties::Violation;
use crate::real::history::History;
use crate::world::rng::Rng;

/// Cluster time at the start of a run.
const EPOCH_MS: u64 = 1_800_000_000_000;
/// Selects the sequence of random numbers for the world, among those of the run's seed.
const WORLD_SEQUENCE: u64 = 11;

/// A handle to the shared state of a run.
#[derive(Clone)]
pub(super) struct World {
    inner: Arc<Mutex<WorldState>>,
}

/// Everything in a run that changes.
pub(super) struct WorldState {
    pub(super) rng: Rng,
    /// The deliberate bug that this run enables, to show that the checks detect it.
    pub(super) planted: Option<RaftFault>,
    pub(super) network: NetworkState,
    /// The machines, by node ID.
    pub(super) machines: BTreeMap<u64, Machine>,
    /// Compares what the nodes apply from their logs.
    pub(super) observer: Observer,
    /// An independent record of what clients did, against which the cluster's state is checked.
    pub(super) truth: GroundTruth,
    /// Edits and reads, in the history format of the `real` tests.
    pub(super) history: History,
    pub(super) stats: RunStats,
    /// The first violation of a property.
    pub(super) violation: Option<Violation>,
    /// Set at the end of a run: clients finish their current operation and start no new one.
    pub(super) closing: bool,
    /// Whether a machine has lost its disk, which happens at most once per run.
    pub(super) has_lost_disk: bool,
    /// The number of log entries between two snapshots.
    snapshot_every: u64,
}

/// The network between nodes.
#[derive(Default)]
pub(super) struct NetworkState {
    /// Blocked directions, as `(from, to)`.
    pub(super) blocked: BTreeSet<(u64, u64)>,
    /// The calls that a firewall drops, as `(caller, callee)`. The callee's own calls and their responses still pass.
    pub(super) blocked_calls: BTreeSet<(u64, u64)>,
    pub(super) loss_percent: u64,
    /// Each message gets a random delay from 1 ms up to this value.
    pub(super) max_delay_ms: u64,
    /// A fixed one-way latency, added to every message.
    pub(super) latency_ms: u64,
}

/// A node's machine, with the disks that survive its crashes.
#[derive(Default)]
pub(super) struct Machine {
    pub(super) log: MemoryDisk,
    pub(super) snapshots: MemoryDirectory,
    /// Identifies the current run of the node's process. Every start and every crash increments it, so that a task of
    /// an earlier process can tell that it must end.
    pub(super) run: u64,
    /// The running node, or `None` while the machine is down or starting.
    pub(super) up: Option<RunningNode>,
    /// The offset of its clock.
    pub(super) skew_ms: i64,
    /// The maximum time that a sync to disk takes.
    pub(super) sync_ms: u64,
    /// How much longer each sync takes while the disk is slow.
    pub(super) slowdown_ms: u64,
    /// The machine lost its disk and never restarts.
    pub(super) gone: bool,
}

/// A running node.
#[derive(Clone)]
pub(super) struct RunningNode {
    pub(super) raft: SimRaft,
    pub(super) replica: Replica,
    pub(super) snapshots: SnapshotStore,
    pub(super) pings: Pings,
    /// The value of `Machine::run` when this process started.
    pub(super) run: u64,
}

impl World {
    pub(super) fn new(seed: u64, planted: Option<RaftFault>) -> Self {
        let mut rng = Rng::new(seed, WORLD_SEQUENCE);
        let snapshot_every = rng.between(20, 150);
        let inner = WorldState {
            rng,
            planted,
            network: NetworkState { max_delay_ms: 5, ..NetworkState::default() },
            machines: BTreeMap::new(),
            observer: Observer::default(),
            truth: GroundTruth::default(),
            history: History::default(),
            stats: RunStats::default(),
            violation: None,
            closing: false,
            has_lost_disk: false,
            snapshot_every,
        };
        Self { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Runs `change` with the state locked.
    pub(super) fn with<T>(&self, change: impl FnOnce(&mut WorldState) -> T) -> T {
        change(&mut self.inner.lock())
    }

    pub(super) fn with_rng<T>(&self, sample: impl FnOnce(&mut Rng) -> T) -> T {
        self.with(|world| sample(&mut world.rng))
    }

    /// Records a violation. The run reports only the first one.
    pub(super) fn fail(&self, violation: Violation) {
        self.with(|world| {
            if world.violation.is_none() {
                world.violation = Some(violation);
            }
        });
    }

    /// Records the violation, if a check has found one.
    pub(super) fn check(&self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.fail(violation);
        }
    }

    /// Whether clients may start new operations.
    pub(super) fn is_open(&self) -> bool {
        self.with(|world| !world.closing && world.violation.is_none())
    }

    pub(super) fn has_failed(&self) -> bool {
        self.with(|world| world.violation.is_some())
    }

    /// The node's process, or `None` while its machine is down or starting.
    pub(super) fn running(&self, node: u64) -> Option<RunningNode> {
        self.with(|world| world.machines.get(&node)?.up.clone())
    }

    /// Whether the process with this value of `Machine::run` is still starting or running.
    pub(super) fn is_running(&self, node: u64, run: u64) -> bool {
        self.with(|world| world.machines.get(&node).is_some_and(|machine| machine.run == run))
    }

    /// All running nodes.
    pub(super) fn all_running(&self) -> Vec<(u64, RunningNode)> {
        self.with(|world| {
            let up = world.machines.iter().filter_map(|(id, machine)| Some((*id, machine.up.clone()?)));
            up.collect()
        })
    }

    /// A node's skewed clock, which timestamps its proposals.
    pub(super) fn clock(&self, node: u64) -> Timestamp {
        let skew_ms = self.with(|world| world.machines.get(&node).map_or(0, |machine| machine.skew_ms));
        Timestamp((EPOCH_MS + now_ms()).saturating_add_signed(skew_ms))
    }

    pub(super) fn snapshot_every(&self) -> u64 {
        self.with(|world| world.snapshot_every)
    }

    /// The round-trip time as a node would measure it.
    pub(super) fn round_trip(&self) -> Duration {
        self.with(|world| Duration::from_millis(2 * world.network.latency_ms + world.network.max_delay_ms))
    }

    /// Whether the firewalls let a call through, directly or by way of one other running node, as a peer relay does.
    pub(super) fn can_call(&self, from: u64, to: u64) -> bool {
        self.with(|world| {
            let is_open = |from, to| !world.network.blocked_calls.contains(&(from, to));
            let mut relays = world.machines.iter().filter(|(_, machine)| machine.up.is_some());
            is_open(from, to) || relays.any(|(relay, _)| is_open(from, *relay) && is_open(*relay, to))
        })
    }

    /// Waits for a message's latency and returns whether the message arrives.
    pub(super) async fn transmit(&self, from: u64, to: u64) -> bool {
        let (delay_ms, lost) = self.with(|world| {
            let delay_ms = world.network.latency_ms + world.rng.between(1, world.network.max_delay_ms.max(1));
            (delay_ms, world.rng.chance(world.network.loss_percent, 100))
        });
        sleep(delay_ms).await;
        // A partition also drops messages that are already in transit.
        !lost && self.with(|world| !world.network.blocked.contains(&(from, to)))
    }
}

/// Simulated time since the start of the run.
pub(super) fn now_ms() -> u64 {
    u64::try_from(SimInstant::now().elapsed_since_start().as_millis()).unwrap_or(u64::MAX)
}

/// Sleeps on the simulated clock.
pub(super) async fn sleep(ms: u64) {
    SimRuntime::sleep(Duration::from_millis(ms)).await;
}

/// Awaits `future` for at most `ms` of simulated time.
pub(super) async fn with_timeout<T>(ms: u64, future: impl Future<Output = T> + Send) -> Option<T> {
    SimRuntime::timeout(Duration::from_millis(ms), future).await.ok()
}
