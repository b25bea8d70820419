//! Simulated machines that start, crash and lose their disks. Each runs a node's real log writer, log store, state
//! machine and snapshot store.
//!
//! A machine's `run` number identifies its current process, and every start and crash increments it. The tasks of a
//! crashed process are not cancelled. They find out through `World::is_running` that their run is over.

use std::io;
use std::sync::Arc;

use openraft::{AsyncRuntime, Config, SnapshotPolicy};
use tollgate_cluster::engine::writer::{self, Log, Writer};
use tollgate_cluster::raft::abstention::Abstention;
use tollgate_cluster::raft::log_store::LogStore;
use tollgate_cluster::raft::state_machine::{Offload, Setup, StateMachine};
use tollgate_cluster::raft::timing::Links;
use tollgate_cluster::raft::{settings, timing};
use tollgate_cluster::snapshots::SnapshotStore;

use super::RaftFault;
use super::network::NetworkEndpoint;
use super::observer::ObservedStateMachine;
use super::pings::Pings;
use super::runtime::SimRuntime;
use super::types::{SimRaft, SimTypes};
use super::world::{Machine, RunningNode, World, sleep, with_timeout};
use crate::properties::Violation;

/// The time without writes after which the log is considered idle.
const IDLE_MS: u64 = 500;

/// Adds a machine with an empty disk.
pub(super) fn provision(world: &World, node: u64) {
    world.with(|world| {
        let machine = Machine {
            // The clock is off by up to 2 s, and a sync takes at most 1 to 8 ms.
            skew_ms: world.rng.pick(&[-2_000, -300, 0, 0, 0, 300, 2_000]),
            sync_ms: world.rng.between(1, 8),
            ..Machine::default()
        };
        // Two of the deliberate bugs that the simulator must detect are in the disk.
        match world.planted {
            Some(RaftFault::AcknowledgeBeforeDurable) => {
                crate::planted::acknowledge_before_durable(&machine.log);
            }
            Some(RaftFault::SnapshotUnsynced) => machine.snapshots.ignore_syncs(),
            Some(RaftFault::NoDeduplication | RaftFault::IdUsedAgain | RaftFault::PingsIgnored) | None => {}
        }
        world.machines.insert(node, machine);
    });
}

/// Starts a node from its disk. A failure is a violation, unless the machine crashed during startup.
pub(super) async fn start(world: &World, node: u64) {
    let next_run = world.with(|world| {
        let machine = world.machines.get_mut(&node)?;
        machine.run += 1;
        Some(machine.run)
    });
    let Some(run) = next_run else { return };
    let endpoint = NetworkEndpoint { world: world.clone(), node, run };
    match boot(endpoint).await {
        Ok(running) if world.is_running(node, run) => world.with(|world| {
            world.stats.starts += 1;
            if let Some(machine) = world.machines.get_mut(&node) {
                machine.up = Some(running);
            }
        }),
        // The run ended during startup, so its Raft instance is shut down in the background.
        Ok(running) => _ = SimRuntime::spawn(async move { running.raft.shutdown().await }),
        Err(error) if world.is_running(node, run) => {
            world.fail(Violation::new("a node can restart", format!("node {node}, run {run}: {error}")));
        }
        // The run ended during startup, which explains the error.
        Err(_) => {}
    }
}

/// Opens the machine's log and snapshots, and starts Raft on them.
async fn boot(endpoint: NetworkEndpoint) -> io::Result<RunningNode> {
    let NetworkEndpoint { world, node, run } = endpoint.clone();
    let (disk, snapshots) = world.with(|world| {
        let machine = world.machines.get(&node).ok_or(io::ErrorKind::NotFound)?;
        io::Result::Ok((machine.log.clone(), machine.snapshots.mount()))
    })?;

    // A simulated task takes the place of the log's writer thread.
    let (log, writer) = writer::without_thread(disk.open())?;
    SimRuntime::spawn(run_writer(endpoint.clone(), log.clone(), writer));
    let store = LogStore::<SimTypes>::open(log).await?;

    // The state machine's events are ignored, and it writes snapshots inline instead of on another thread.
    let setup = Setup { seed: node, listener: Arc::new(|_| {}), offload: Offload::Inline };
    let (state_machine, damaged) = StateMachine::open(SnapshotStore::open(snapshots)?, setup)?;
    if let Some(damaged) = damaged.first() {
        return Err(io::Error::other(format!("a published snapshot is incomplete: {}", damaged.error)));
    }
    let replica = state_machine.replica();
    let snapshots = state_machine.snapshots();
    let observed = ObservedStateMachine { machine: state_machine, world: world.clone(), node, run };

    let config = Arc::new(config(&world)?);
    let raft =
        SimRaft::new(node, config, endpoint.clone(), store, observed).await.map_err(io::Error::other)?;
    let pings = Pings::new(node);
    if world.with(|world| world.planted) != Some(RaftFault::PingsIgnored) {
        SimRuntime::spawn(pings.clone().run(endpoint, raft.clone()));
    }
    let results = pings.clone();
    let links = move || Links { round_trip: world.round_trip(), reachability: results.reachability() };
    // Tollgate schedules heartbeats and elections itself. The default `Abstention` lets the node vote at once.
    SimRuntime::spawn(timing::run(raft.clone(), node, Abstention::default(), links));
    Ok(RunningNode { raft, replica, snapshots, pings, run })
}

/// The production configuration, but the log is compacted so often that followers need snapshots.
fn config(world: &World) -> io::Result<Config> {
    let config = settings::config().map_err(io::Error::other)?;
    Ok(Config {
        snapshot_policy: SnapshotPolicy::LogsSinceLast(world.snapshot_every()),
        max_in_snapshot_log_to_keep: world.snapshot_every() / 4,
        purge_batch_size: 1,
        // Simulated disks never lose synced data, so a log that shrinks is a bug.
        allow_log_reversion: Some(false),
        ..config
    })
}

/// Simulates the log writer thread, including sync latency.
async fn run_writer(endpoint: NetworkEndpoint, log: Log, mut writer: Writer) {
    let NetworkEndpoint { world, node, run } = endpoint;
    while world.is_running(node, run) {
        let is_idle = with_timeout(IDLE_MS, log.wait_for_jobs()).await.is_none();
        if is_idle {
            writer.flush_idle();
            continue;
        }
        let sync_ms = world.with(|world| {
            let machine = world.machines.get(&node).expect("machines are never removed");
            world.rng.between(0, machine.sync_ms) + machine.slowdown_ms
        });
        sleep(sync_ms).await;
        if world.is_running(node, run) {
            writer.run_batch();
        }
    }
}

/// Simulates a power failure, which loses some or all unsynced data.
pub(super) fn crash(world: &World, node: u64) {
    let running = world.with(|world| {
        let machine = world.machines.get_mut(&node)?;
        let running = machine.up.take()?;
        machine.run += 1;
        let unsynced = machine.log.unsynced();
        let surviving = world.rng.index(unsynced + 1);
        machine.log.crash(surviving);
        machine.snapshots.crash(&mut world.rng);
        world.stats.crashes += 1;
        Some(running)
    });
    if let Some(running) = running {
        // Frees the old Raft instance. Nothing that it still does has any effect.
        SimRuntime::spawn(async move { running.raft.shutdown().await });
    }
}
