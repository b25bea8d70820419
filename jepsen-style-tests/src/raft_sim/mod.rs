//! A deterministic, single-threaded simulation of the real consensus code: openraft on simulated time, Tollgate's log
//! writer and store, and its state machine and snapshots. Disks lose power, and the network delays, drops and
//! partitions.
//!
//! ```text
//!  spenders ─┐                    ┌─ NetworkEndpoint ── delays, losses, partitions
//!  editors ──┼─ client ─▶ node ───┤
//!  operator ─┘            ▲       └─ Raft ─▶ log store ─▶ writer ─▶ MemoryDisk     a crash loses unsynced data
//!                         │            └───▶ observer ─▶ state machine ─▶ snapshots ─▶ MemoryFolder
//!               nemesis: crashes, partitions, leader transfers, disk loss
//! ```
//!
//! Checked during a run: all nodes have the same entry and state at each index, acknowledged writes are in the log, no
//! budget is exceeded, linearizable reads are never stale, and no node fails fatally. Checked after the faults end: all
//! nodes have identical state, and the ledger has each batch exactly once.

mod ask;
mod books;
pub mod campaign;
pub mod distance;
mod editor;
mod folder;
mod health;
mod machine;
mod nemesis;
mod operator;
mod spender;
pub mod types;
mod wire;
mod witness;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use tollgate_ratelimit::fault::Fault;

use self::world::World;
use crate::properties::Violated;

/// The duration of fault injection.
const LENGTH_MS: u64 = 10_000;

/// A deliberate bug that the simulator must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// The log acknowledges entries before they are durable.
    AcknowledgeBeforeDurable,
    /// A snapshot is used before it is synced to disk.
    SnapshotUnsynced,
    /// The ledger applies a batch that it has applied before.
    NoDeduplication,
    /// A node that lost its disk rejoins with its old id.
    IdUsedAgain,
}

/// All planted faults.
pub const ALL: [Planted; 4] = [
    Planted::AcknowledgeBeforeDurable,
    Planted::SnapshotUnsynced,
    Planted::NoDeduplication,
    Planted::IdUsedAgain,
];

/// The result of one run.
#[derive(Debug)]
pub struct Report {
    /// The first violation, if any.
    pub violated: Option<Violated>,
    /// Event counts.
    pub figures: Figures,
    /// A checksum of all log entries. The same seed gives the same checksum.
    pub entries: u32,
}

/// Event counts of one or more runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Requests that a lease covered.
    pub requests: u64,
    /// Acknowledged proposals.
    pub told: u64,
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
    pub cuts: u64,
    /// Snapshots installed from another node.
    pub installed: u64,
    /// Nodes replaced after a disk loss.
    pub replaced: u64,
}

/// Runs a seed to completion or to the first violation. A panic counts as a violation.
pub fn run(seed: u64, planted: Option<Planted>) -> Report {
    crate::planted::plant((planted == Some(Planted::NoDeduplication)).then_some(Fault::SequenceUnchecked));
    let world = World::new(seed, planted);
    let mut runtime = SimRuntime::with_seed(seed);
    let ran = catch_unwind(AssertUnwindSafe(|| runtime.block_on(drive(&world))));
    crate::planted::plant(None);
    if let Err(panic) = ran {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        world.fail(Violated::new("no panic", text.unwrap_or_default()));
    }
    world.with(|world| {
        let figures = Figures { told: world.witness.told, ..world.figures };
        Report { violated: world.violated.take(), figures, entries: world.witness.sum() }
    })
}

async fn drive(world: &World) {
    let voters = world.dice(|dice| dice.pick(&[3, 3, 3, 5]));
    if operator::found(world, voters).await.is_none() {
        return world.fail(Violated::new("bootstrap succeeds", "a bootstrap step failed".to_owned()));
    }
    let spenders = (1..=4).map(|number| SimRuntime::spawn(spender::live(world.clone(), number)));
    let editors = ["one", "one", "two"].map(|name| SimRuntime::spawn(editor::live(world.clone(), name)));
    let clients: Vec<_> = spenders.chain(editors).collect();
    let replacing = nemesis::run(world, LENGTH_MS).await;
    health::heal(world).await;
    if let Some(Err(error)) = futures_util::future::OptionFuture::from(replacing).await {
        world.fail(Violated::new("no operator panics", error.to_string()));
    }
    for client in clients {
        if let Err(error) = client.await {
            world.fail(Violated::new("no client panics", error.to_string()));
        }
    }
    if !world.has_failed() {
        world.expect(health::converge(world).await);
    }
}

impl Figures {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: Self) {
        let Self { requests, told, unknown, edits, reads, starts, crashes, cuts, installed, replaced } =
            other;
        self.requests += requests;
        self.told += told;
        self.unknown += unknown;
        self.edits += edits;
        self.reads += reads;
        self.starts += starts;
        self.crashes += crashes;
        self.cuts += cuts;
        self.installed += installed;
        self.replaced += replaced;
    }
}
