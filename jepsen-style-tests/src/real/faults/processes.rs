//! Process faults and operator actions: kill, pause, restart, upgrade and leave.
//!
//! `targets` lists the indexes of the affected nodes, and the deadline is the time at which the fault is repaired. A
//! function returns `DONE` once it has injected and repaired its fault, and `Ok(None)` if it skipped the fault.
//!
//! `Fleet::node` locks a node, and waits while another fault has it locked. If the deadline passes during that wait,
//! the fault is skipped.

use super::{DONE, Deadline, FaultResult};
use crate::real::fleet::{Fleet, STOP_TIMEOUT};
use crate::real::hosts::Version;

/// Sends SIGKILL and restarts the node at the deadline.
pub(super) async fn kill(fleet: &Fleet, targets: &[usize], deadline: Deadline) -> FaultResult {
    for index in targets {
        let mut node = fleet.node(*index).await;
        if deadline.has_passed() {
            return Ok(None);
        }
        node.kill().await?;
        deadline.wait().await;
        node.start(&fleet.testbed)?;
    }
    DONE
}

/// Suspends the process until the deadline.
pub(super) async fn pause(fleet: &Fleet, targets: &[usize], deadline: Deadline) -> FaultResult {
    for index in targets {
        let node = fleet.node(*index).await;
        if deadline.has_passed() {
            return Ok(None);
        }
        node.send_signal("-STOP")?;
        deadline.wait().await;
        node.send_signal("-CONT")?;
    }
    DONE
}

/// Performs a rolling restart, waiting for each node to be ready before stopping the next.
pub(super) async fn restart(fleet: &Fleet) -> FaultResult {
    for index in 0..fleet.testbed.nodes {
        let mut node = fleet.node(index).await;
        node.stop().await?;
        node.start(&fleet.testbed)?;
        node.wait_until_ready().await;
    }
    DONE
}

/// Upgrades those of the first `count` nodes that still run the older version, one at a time. If there are
/// none, the fault counts as skipped.
pub(super) async fn upgrade(fleet: &Fleet, count: usize) -> FaultResult {
    let mut has_upgraded = false;
    for index in 0..count {
        let mut node = fleet.node(index).await;
        if node.version == Version::Older {
            node.stop().await?;
            node.version = Version::UnderTest;
            node.start(&fleet.testbed)?;
            node.wait_until_ready().await;
            has_upgraded = true;
        }
    }
    if has_upgraded { DONE } else { Ok(None) }
}

/// Makes a node return its leases and leave the cluster. A new node joins at the deadline.
pub(super) async fn leave(fleet: &Fleet, targets: &[usize], deadline: Deadline) -> FaultResult {
    for index in targets {
        let mut node = fleet.node(*index).await;
        if deadline.has_passed() {
            return Ok(None);
        }
        if let Err(reason) = fleet.testbed.command(*index, &["leave"]).await {
            // Leaving needs a quorum, which another fault may have broken. An operator would retry later.
            println!("          node-{index} did not leave: {reason}");
            return Ok(None);
        }
        if !node.exits_within(STOP_TIMEOUT).await {
            return Err(format!("node-{index} left the cluster but did not exit"));
        }
        deadline.wait().await;
        node.replace(&fleet.testbed)?;
        node.wait_until_ready().await;
    }
    DONE
}
