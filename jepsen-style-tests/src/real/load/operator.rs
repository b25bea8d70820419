//! An operator who changes limits and keys, using each node in turn.
//!
//! The operator keeps raising the limit of the `scarce` budget. It also switches access off and on in two ways: by
//! deleting the guest's API key, and by lowering the limit of the `swing` budget to almost zero.

use std::time::Duration;

use tokio::time::sleep;

use super::{INITIAL_LIMIT, LIMIT_INCREMENT, Run};
use crate::real::client::{self, RequestSpec};
use crate::real::history::{LimitChange, Switch, SwitchTarget};
use crate::real::hosts::admin_address;
use crate::real::manifest;

/// The interval between limit changes.
const CHANGE_INTERVAL: Duration = Duration::from_secs(2);
/// The request timeout, which is longer than the node's own timeout.
const TIMEOUT: Duration = Duration::from_secs(12);
/// How long access stays enabled and disabled. The disabled period is longer than a lease is valid, so that even a
/// partitioned node must stop serving during it.
const ENABLED_FOR: Duration = Duration::from_secs(9);
const DISABLED_FOR: Duration = Duration::from_secs(50);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Raises the scarce budget's limit periodically. Returns every attempt, whether or not it was acknowledged.
pub(in crate::real) async fn raise(run: Run) -> Vec<LimitChange> {
    // The first element stands for the initial limit, which counts as acknowledged with revision 0.
    let mut changes = vec![LimitChange { limit: INITIAL_LIMIT, revision: Some(0), ..LimitChange::default() }];
    let mut limit = INITIAL_LIMIT;
    for node in (0..run.nodes).cycle() {
        sleep(CHANGE_INTERVAL).await;
        if !run.is_active() {
            break;
        }
        limit += LIMIT_INCREMENT;
        let from_ms = run.clock.now_ms();
        let revision = change(node, "PUT", manifest::scarce(limit)).await.ok();
        changes.push(LimitChange { from_ms, until_ms: run.clock.now_ms(), limit, revision });
    }
    changes
}

/// Alternately disables and enables the guest key or the swing budget.
pub(in crate::real) async fn switch(run: Run, what: SwitchTarget) -> Vec<Switch> {
    let mut switches = Vec::new();
    let mut on = true;
    let mut node = 0;
    while run.is_active() {
        let period = if on { ENABLED_FOR } else { DISABLED_FOR };
        sleep(period.min(time_left(run))).await;
        on = !on;
        // Retry until a node acknowledges the change.
        while run.is_active() {
            let from_ms = run.clock.now_ms();
            let result = match (what, on) {
                (SwitchTarget::Limit, on) => change(node, "PUT", manifest::swing(on)).await,
                (SwitchTarget::Key, true) => change(node, "PUT", manifest::guest()).await,
                (SwitchTarget::Key, false) => change(node, "DELETE", manifest::guest()).await,
            };
            let acknowledged_ms = result.is_ok().then(|| run.clock.now_ms());
            switches.push(Switch { from_ms, acknowledged_ms, what, on });
            node = (node + 1) % run.nodes;
            if acknowledged_ms.is_some() {
                break;
            }
            sleep(RETRY_DELAY).await;
        }
    }
    switches
}

fn time_left(run: Run) -> Duration {
    Duration::from_millis(run.end_ms.saturating_sub(run.clock.now_ms()))
}

/// Applies or deletes resources through a node's admin API. Returns the new revision.
pub(in crate::real) async fn change(node: usize, method: &'static str, body: String) -> Result<u64, String> {
    let path = "/v1/resources";
    let spec = RequestSpec { method, body, ..RequestSpec::admin(path) };
    let Some(response) = client::send(admin_address(node), &spec, TIMEOUT).await else {
        return Err(format!("node-{node} did not respond"));
    };
    match response.json()["revision"].as_u64() {
        Some(revision) if response.status == 200 => Ok(revision),
        Some(_) | None => Err(format!("node-{node} returned {}: {}", response.status, response.text())),
    }
}
