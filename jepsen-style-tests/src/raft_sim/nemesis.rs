//! Injects faults, like Jepsen's nemesis: crashes, one-way and two-way partitions, firewalls, leader transfers, and
//! slow or lost disks. The faults never exceed what the cluster must survive without losing data, but they may stop its
//! progress.

use openraft::AsyncRuntime;

use super::machine::{crash, provision, start};
use super::operator::replace;
use super::runtime::{SimJoinHandle, SimRuntime};
use super::world::{World, sleep};
use super::{RaftFault, health};

/// The task in which an operator replaces a node.
pub(super) type Replacement = SimJoinHandle<Option<()>>;

/// Injects faults at random intervals for `length_ms`. If a node has lost its disk, returns the task that replaces the
/// node, which may still be running.
pub(super) async fn run(world: &World, length_ms: u64) -> Option<Replacement> {
    let mut replacement = None;
    let mean_interval_ms = world.with_rng(|rng| rng.between(150, 900));
    let mut left_ms = length_ms;
    // One run in ten has no faults other than the network's loss and delay.
    let is_fault_free = world.with_rng(|rng| rng.chance(1, 10));
    world.with(|world| {
        // A value that is listed several times is more likely. Two thirds of the runs have no fixed latency.
        world.network.loss_percent = world.rng.pick(&[0, 0, 1, 3, 8]);
        world.network.max_delay_ms = world.rng.pick(&[2, 12, 12, 40]);
        world.network.latency_ms = world.rng.pick(&[0, 0, 0, 0, 0, 0, 0, 0, 40, 100, 150, 200]);
    });
    while left_ms > 0 && !world.has_failed() {
        let next_ms = world.with_rng(|rng| rng.delay_ms(mean_interval_ms)).clamp(1, left_ms);
        sleep(next_ms).await;
        left_ms -= next_ms;
        world.check(health::check(world));
        if !is_fault_free {
            let new_replacement = inject_fault(world).await;
            replacement = replacement.or(new_replacement);
        }
    }
    replacement
}

/// Injects one random fault at a random running node. Returns a task only if that node must be replaced.
async fn inject_fault(world: &World) -> Option<Replacement> {
    let up = world.all_running();
    let (node, running) = up.get(world.with_rng(|rng| rng.index(up.len())))?.clone();
    let (other, _) = up[world.with_rng(|rng| rng.index(up.len()))];

    // The width of each range is the fault's weight, out of 23. Raft may refuse a trigger, which does not matter here.
    match world.with_rng(|rng| rng.below(23)) {
        0..6 => crash_and_restart(world, node),
        // All nodes lose power at once.
        6 => up.iter().for_each(|(node, _)| crash_and_restart(world, *node)),
        // One direction of a link fails, or both do.
        7..9 => partition(world, &[(node, other)]),
        9 => partition(world, &[(node, other), (other, node)]),
        10..12 => isolate(world, node),
        // All partitions and firewall rules end.
        12..15 => world.with(|world| {
            world.network.blocked.clear();
            world.network.blocked_calls.clear();
        }),
        15..17 => _ = running.raft.trigger().transfer_leader(other).await,
        // The node starts an election. The argument makes it ask for pre-votes first.
        17 => _ = running.raft.trigger().elect(true).await,
        18 => _ = running.raft.trigger().snapshot().await,
        19 => slow_down_disk(world, node),
        // Nobody can call the node, or it can call nobody.
        20 => block_calls(world, up.iter().map(|(other, _)| (*other, node))),
        21 => block_calls(world, up.iter().map(|(other, _)| (node, *other))),
        _ => return lose_disk(world, node).await,
    }
    None
}

/// Crashes a node now, and restarts it after a random downtime.
fn crash_and_restart(world: &World, node: u64) {
    crash(world, node);
    let down_ms = world.with_rng(|rng| rng.between(10, 2_500));
    let world = world.clone();
    SimRuntime::spawn(async move {
        sleep(down_ms).await;
        start(&world, node).await;
    });
}

/// Makes a node's syncs slow, or fast again.
fn slow_down_disk(world: &World, node: u64) {
    world.with(|world| {
        let slowdown_ms = world.rng.pick(&[0, 50, 200, 1_000]);
        if let Some(machine) = world.machines.get_mut(&node) {
            machine.slowdown_ms = slowdown_ms;
        }
    });
}

/// Blocks all messages on these links, each of which is one direction: `(from, to)`.
fn partition(world: &World, links: &[(u64, u64)]) {
    world.with(|world| {
        world.stats.partitions += 1;
        world.network.blocked.extend(links);
    });
}

/// Makes a firewall drop these calls, each of which is `(caller, callee)`.
fn block_calls(world: &World, calls: impl Iterator<Item = (u64, u64)>) {
    world.with(|world| world.network.blocked_calls.extend(calls.filter(|(caller, callee)| caller != callee)));
}

/// Blocks both directions between a node and every other running node.
fn isolate(world: &World, node: u64) {
    let others: Vec<u64> = world.all_running().iter().map(|(id, _)| *id).filter(|id| *id != node).collect();
    let links: Vec<_> = others.iter().flat_map(|other| [(node, *other), (*other, node)]).collect();
    partition(world, &links);
}

/// Destroys a node's disk, and starts the task that replaces the node. This happens at most once per run. Acknowledged
/// entries are on a majority of the disks, so at least one copy survives.
async fn lose_disk(world: &World, node: u64) -> Option<Replacement> {
    if world.with(|world| world.has_lost_disk) {
        return None;
    }
    world.with(|world| world.has_lost_disk = true);

    crash(world, node);
    if world.with(|world| world.planted) == Some(RaftFault::IdUsedAgain) {
        // This is a deliberate bug that the simulator must detect. The node comes back with an empty disk under its old
        // id, so it has forgotten its votes and the entries that it acknowledged.
        provision(world, node);
        start(world, node).await;
        return None;
    }
    world.with(|world| {
        if let Some(machine) = world.machines.get_mut(&node) {
            machine.gone = true;
        }
    });
    Some(SimRuntime::spawn(replace(world.clone(), node)))
}
