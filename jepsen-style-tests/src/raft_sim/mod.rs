//! A deterministic, single-threaded simulation of the real consensus code: openraft on simulated time, with Tollgate's
//! log writer, log store, state machine and snapshots. Disks lose power. The network delays and drops messages, is
//! partitioned, and has firewalls. Spenders spend from budgets, editors edit resources, an archiver closes and expires
//! ledger segments, rotators replace the cluster's keys, refreshers spend a user's OAuth tokens, and an absentee
//! expires and returns. The *nemesis* injects the faults, and the *observer* checks every entry that a node applies.
//!
//! ```text
//!  spenders ─┐                    ┌─ NetworkEndpoint ── delays, losses, partitions
//!  editors ──┼─ client ─▶ node ───┤
//!  operator ─┘            ▲       └─ Raft ─▶ log store ─▶ writer ─▶ MemoryDisk     a crash loses unsynced data
//!                         │            └───▶ observer ─▶ state machine ─▶ snapshots ─▶ MemoryDirectory
//!               nemesis: crashes, partitions, leader transfers, disk loss
//! ```
//!
//! Checked during a run: all nodes have the same entry and state at each index, acknowledged writes are in the log, no
//! budget is exceeded, linearizable reads are never stale, and no node fails fatally. Checked after the faults end: all
//! nodes have identical state, and the quota state has counted each of the spenders' usage reports exactly once.

mod absentee;
mod archiver;
pub mod campaign;
mod client;
mod directory;
pub mod distance;
mod editor;
pub mod firewall;
mod ground_truth;
mod health;
mod machine;
mod nemesis;
mod network;
mod observer;
mod operator;
mod pings;
mod refresher;
mod rotator;
mod runtime;
mod spender;
pub mod types;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use openraft::AsyncRuntime;
use tollgate_ratelimit::fault::PlantedFault;

use self::runtime::SimRuntime;
use self::world::World;
use crate::properties::Violation;

/// How long faults are injected in each run.
const LENGTH_MS: u64 = 10_000;

/// A deliberate bug that the simulator must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftFault {
    /// The log acknowledges entries before they are durable.
    AcknowledgeBeforeDurable,
    /// A snapshot is used before it is synced to disk.
    SnapshotUnsynced,
    /// The quota state applies a batch that it has applied before.
    NoDeduplication,
    /// A node that lost its disk rejoins with its old id.
    IdUsedAgain,
    /// A leader stays although its voters cannot call it. Only the [`firewall`] scenario detects this.
    PingsIgnored,
}

/// The planted faults that [`run`] detects.
pub const ALL: [RaftFault; 4] = [
    RaftFault::AcknowledgeBeforeDurable,
    RaftFault::SnapshotUnsynced,
    RaftFault::NoDeduplication,
    RaftFault::IdUsedAgain,
];

/// The result of one run.
#[derive(Debug)]
pub struct Report {
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// Event counts.
    pub stats: RunStats,
    /// A checksum of all log entries. The same seed gives the same checksum.
    pub checksum: u32,
}

/// Event counts of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunStats {
    /// Requests that a lease covered.
    pub requests: u64,
    /// Acknowledged proposals.
    pub acknowledged: u64,
    /// Attempts that had an unknown outcome and were retried.
    pub unknown: u64,
    /// Successful edits.
    pub edits: u64,
    /// Linearizable reads.
    pub reads: u64,
    /// Machine starts.
    pub starts: u64,
    /// Machine crashes.
    pub crashes: u64,
    /// Network partitions.
    pub partitions: u64,
    /// Snapshots installed from another node.
    pub installed: u64,
    /// Nodes replaced after a disk loss.
    pub replaced: u64,
    /// Quota state segments that expired.
    pub expired: u64,
    /// Removals of a node for its absence.
    pub absences: u64,
    /// Refresh tokens that were spent.
    pub refreshes: u64,
}

/// Runs a seed to completion or to the first violation. A panic counts as a violation.
pub fn run(seed: u64, planted: Option<RaftFault>) -> Report {
    // This bug is in the quota state's code, which has its own switch. The other bugs are in the simulated machines.
    let skips_deduplication = planted == Some(RaftFault::NoDeduplication);
    crate::planted::plant(skips_deduplication.then_some(PlantedFault::SequenceUnchecked));
    let world = World::new(seed, planted);
    let mut runtime = SimRuntime::with_seed(seed);
    let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(drive(&world))));
    crate::planted::plant(None);
    if let Err(panic) = result {
        world.fail(Violation::from_panic(&*panic));
    }
    world.with(|world| {
        let stats = RunStats { acknowledged: world.observer.acknowledged, ..world.stats };
        Report { violation: world.violation.take(), stats, checksum: world.observer.checksum() }
    })
}

/// Bootstraps a cluster, runs the clients while faults are injected, and then heals and checks the cluster.
async fn drive(world: &World) {
    // One run in four has five voters.
    let voters = world.with_rng(|rng| rng.pick(&[3, 3, 3, 5]));
    if operator::bootstrap(world, voters).await.is_none() {
        return world.fail(Violation::new("bootstrap succeeds", "a bootstrap step failed".to_owned()));
    }

    let spenders = (1..=4).map(|number| SimRuntime::spawn(spender::run(world.clone(), number)));
    // Two editors compete for the resource "one", and a third has a resource to itself.
    let editors = ["one", "one", "two"].map(|name| SimRuntime::spawn(editor::run(world.clone(), name)));
    let archiver = SimRuntime::spawn(archiver::run(world.clone()));
    let absentee = SimRuntime::spawn(absentee::run(world.clone()));
    let rotators = [1, 2].map(|operator| SimRuntime::spawn(rotator::run(world.clone(), operator)));
    let refreshers = [(); 2].map(|()| SimRuntime::spawn(refresher::run(world.clone())));
    let clients: Vec<_> =
        spenders.chain(editors).chain(rotators).chain(refreshers).chain([archiver, absentee]).collect();

    // If the nemesis destroys a disk, it returns the task in which the operator replaces that node.
    let replacement = nemesis::run(world, LENGTH_MS).await;
    health::heal(world).await;
    if let Some(replacement) = replacement
        && let Err(error) = replacement.await
    {
        world.fail(Violation::new("no operator panics", error.to_string()));
    }
    for client in clients {
        if let Err(error) = client.await {
            world.fail(Violation::new("no client panics", error.to_string()));
        }
    }
    if !world.has_failed() {
        world.check(health::converge(world).await);
    }
}

impl RunStats {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: Self) {
        let Self {
            requests,
            acknowledged,
            unknown,
            edits,
            reads,
            starts,
            crashes,
            partitions,
            installed,
            replaced,
            expired,
            absences,
            refreshes,
        } = other;
        self.requests += requests;
        self.acknowledged += acknowledged;
        self.unknown += unknown;
        self.edits += edits;
        self.reads += reads;
        self.starts += starts;
        self.crashes += crashes;
        self.partitions += partitions;
        self.installed += installed;
        self.replaced += replaced;
        self.expired += expired;
        self.absences += absences;
        self.refreshes += refreshes;
    }
}
