//! Checks that running nodes stay healthy, and that all nodes converge once the faults end.

use openraft::async_runtime::watch::WatchReceiver;
use tollgate_cluster::state::{Proposal, State};

use super::ask::propose;
use super::editor;
use super::machine::start;
use super::world::{Machine, World, pause};
use crate::properties::Violated;

const ROUND_MS: u64 = 50;
const MOST_ROUNDS: u64 = 1_200;

/// Checks that no node has stopped with a fatal error.
pub(super) fn check(world: &World) -> Result<(), Violated> {
    for (node, running) in world.all_running() {
        let state = running.raft.metrics().borrow_watched().running_state.clone();
        if let Err(fatal) = state
            && world.is_running(node, running.run)
        {
            return Err(Violated::new("no fatal error", format!("node {node}: {fatal}")));
        }
    }
    Ok(())
}

/// Ends all faults and restarts the crashed nodes.
pub(super) async fn heal(world: &World) {
    world.with(|world| {
        world.wires.cut.clear();
        world.wires.loss_percent = 0;
        world.closing = true;
    });
    let down: Vec<u64> = world.with(|world| {
        let down = world.machines.iter().filter(|(_, machine)| machine.up.is_none() && !machine.gone);
        down.map(|(id, _)| *id).collect()
    });
    for node in down {
        start(world, node).await;
    }
}

/// Commits a final entry, waits until every member has applied it, and compares their states.
pub(super) async fn converge(world: &World) -> Result<(), Violated> {
    let Some((last, _)) = propose(world, |at| Proposal::Quota { at, commands: Vec::new() }).await else {
        return Ok(());
    };
    for _ in 0..MOST_ROUNDS {
        check(world)?;
        let reached = reached(world);
        let first = reached.first().map_or(0, |(_, index)| *index);
        if first >= last && reached.iter().all(|(_, index)| *index == first) {
            return compare(world);
        }
        pause(ROUND_MS).await;
    }
    let what = format!("expected all nodes to reach entry {last}, they reached {:?}", reached(world));
    Err(Violated::new("all nodes converge", what))
}

/// The last entry that each node has applied.
fn reached(world: &World) -> Vec<(u64, u64)> {
    let applied = |machine: &Machine| machine.up.as_ref()?.replica.position().0.map(|last| last.index);
    world.with(|world| {
        let there = world.machines.iter().filter(|(_, machine)| !machine.gone);
        there.map(|(id, machine)| (*id, applied(machine).unwrap_or_default())).collect()
    })
}

fn compare(world: &World) -> Result<(), Violated> {
    let written = |state: &State| state.write(Vec::new(), Vec::new()).expect("a Vec cannot fail");
    let mut all = world.all_running().into_iter();
    let Some((_, first)) = all.next() else { return Ok(()) };
    let bytes = first.replica.look(written);
    for (node, running) in all {
        if running.replica.look(written) != bytes {
            return Err(Violated::new("replicas agree", format!("node {node} has a different state")));
        }
    }
    first.replica.look(|state| {
        editor::compare(world, state)?;
        world.with(|world| world.books.compare(state.quota()))
    })
}
