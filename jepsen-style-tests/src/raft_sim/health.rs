//! Checks that running nodes stay healthy, and that all nodes converge once the faults end.

use openraft::async_runtime::watch::WatchReceiver;
use tollgate_cluster::state::{Proposal, State};

use super::client::propose;
use super::machine::start;
use super::world::{Machine, World, sleep};
use super::{absentee, archiver, editor, rotator};
use crate::properties::Violation;

const POLL_INTERVAL_MS: u64 = 50;
/// Nodes have this many polls, or a minute, to converge.
const MAX_POLLS: u64 = 1_200;

/// Checks that no node has stopped with a fatal error.
pub(super) fn check(world: &World) -> Result<(), Violation> {
    for (node, running) in world.all_running() {
        let state = running.raft.metrics().borrow_watched().running_state.clone();
        // An error after a simulated crash is expected, because the crashed process has lost access to its disk.
        if let Err(fatal) = state
            && world.is_running(node, running.run)
        {
            return Err(Violation::new("no fatal error", format!("node {node}: {fatal}")));
        }
    }
    Ok(())
}

/// Ends all faults, tells the clients to finish, and restarts the crashed nodes. A machine that is `gone` has lost its
/// disk and stays down.
pub(super) async fn heal(world: &World) {
    world.with(|world| {
        world.network.blocked.clear();
        world.network.blocked_calls.clear();
        world.network.loss_percent = 0;
        world.machines.values_mut().for_each(|machine| machine.slowdown_ms = 0);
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
pub(super) async fn converge(world: &World) -> Result<(), Violation> {
    let empty_entry = |at| Proposal::Quota { at, commands: Vec::new() };
    let Some((final_index, _)) = propose(world, empty_entry).await else {
        // The run has already recorded a violation.
        return Ok(());
    };
    for _ in 0..MAX_POLLS {
        check(world)?;
        let reached = applied_indexes(world);
        // States are comparable only at the same index, which may be later than the final entry.
        let first_index = reached.first().map_or(0, |(_, index)| *index);
        let all_equal = reached.iter().all(|(_, index)| *index == first_index);
        if all_equal && first_index >= final_index {
            return compare(world);
        }
        sleep(POLL_INTERVAL_MS).await;
    }
    let detail =
        format!("expected all nodes to reach entry {final_index}, they reached {:?}", applied_indexes(world));
    Err(Violation::new("all nodes converge", detail))
}

/// The id of each member, and the index of the last entry that it has applied. The index is 0 if the node is down.
fn applied_indexes(world: &World) -> Vec<(u64, u64)> {
    let applied = |machine: &Machine| machine.up.as_ref()?.replica.position().0.map(|last| last.index);
    world.with(|world| {
        let members = world.machines.iter().filter(|(_, machine)| !machine.gone);
        members.map(|(id, machine)| (*id, applied(machine).unwrap_or_default())).collect()
    })
}

/// Checks that all nodes have byte-identical state, and that this state matches what the clients did.
fn compare(world: &World) -> Result<(), Violation> {
    let serialize = |state: &State| state.write(Vec::new(), Vec::new()).expect("a Vec cannot fail");
    let mut all = world.all_running().into_iter();
    let Some((_, first)) = all.next() else { return Ok(()) };
    let bytes = first.replica.with_state(serialize);
    for (node, running) in all {
        if running.replica.with_state(serialize) != bytes {
            return Err(Violation::new("replicas agree", format!("node {node} has a different state")));
        }
    }
    first.replica.with_state(|state| {
        editor::compare(world, state)?;
        archiver::compare(world, state)?;
        absentee::compare(world, state)?;
        rotator::compare(world, state)?;
        world.with(|world| world.truth.compare(state.quota()))
    })
}
