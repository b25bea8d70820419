//! Process faults and operator actions: kill, pause, restart, upgrade and leave.

use super::{Did, Until};
use crate::real::fleet::Fleet;
use crate::real::hosts::Version;

const DONE: Result<Option<Did>, String> = Ok(Some(Did { lost_data: false }));

/// Sends SIGKILL and restarts the node at the deadline.
pub(super) async fn kill(fleet: &Fleet, whom: &[usize], until: Until) -> Result<Option<Did>, String> {
    for place in whom {
        let mut node = fleet.node(*place).await;
        if until.is_over() {
            return Ok(None);
        }
        node.kill().await?;
        until.over().await;
        node.start(&fleet.site)?;
    }
    DONE
}

/// Suspends the process until the deadline.
pub(super) async fn pause(fleet: &Fleet, whom: &[usize], until: Until) -> Result<Option<Did>, String> {
    for place in whom {
        let node = fleet.node(*place).await;
        if until.is_over() {
            return Ok(None);
        }
        node.tell("-STOP")?;
        until.over().await;
        node.tell("-CONT")?;
    }
    DONE
}

/// Performs a rolling restart, waiting for each node to be ready before stopping the next.
pub(super) async fn restart(fleet: &Fleet) -> Result<Option<Did>, String> {
    for place in 0..fleet.site.nodes {
        let mut node = fleet.node(place).await;
        node.stop().await?;
        node.start(&fleet.site)?;
        node.serves().await;
    }
    DONE
}

/// Upgrades the first node that still runs the older version.
pub(super) async fn upgrade(fleet: &Fleet) -> Result<Option<Did>, String> {
    for place in 0..fleet.site.nodes {
        let mut node = fleet.node(place).await;
        if node.version == Version::Older {
            node.stop().await?;
            node.version = Version::Tried;
            node.start(&fleet.site)?;
            node.serves().await;
            return DONE;
        }
    }
    Ok(None)
}

/// Makes a node return its leases and leave the cluster. A new node joins at the deadline.
pub(super) async fn leave(fleet: &Fleet, whom: &[usize], until: Until) -> Result<Option<Did>, String> {
    for place in whom {
        let mut node = fleet.node(*place).await;
        if until.is_over() {
            return Ok(None);
        }
        if let Err(why) = fleet.site.command(*place, &["leave"]).await {
            // The nodes that must agree may be unavailable. An operator would retry later.
            println!("          node-{place} did not leave: {why}");
            return Ok(None);
        }
        if !node.ends_within(super::super::fleet::STOP).await {
            return Err(format!("node-{place} left the cluster but did not exit"));
        }
        until.over().await;
        node.replace(&fleet.site)?;
        node.serves().await;
    }
    DONE
}
