//! An operator who changes limits and keys, using each node in turn.

use std::time::Duration;

use tokio::time::sleep;

use super::{FIRST_LIMIT, MORE, Run};
use crate::real::client::{self, ADMIN_TOKEN, Ask, Pace, YAML};
use crate::real::history::{Change, Switch, Switched};
use crate::real::hosts::admin;
use crate::real::manifest;

/// The interval between limit changes, and the request timeout, which is longer than a node's own.
const CHANGE: Duration = Duration::from_secs(2);
const PATIENCE: Duration = Duration::from_secs(12);
/// How long access stays enabled and disabled. The disabled period is longer than a lease is valid.
const ON: Duration = Duration::from_secs(9);
const OFF: Duration = Duration::from_secs(50);

/// Raises the scarce budget's limit periodically.
pub(in crate::real) async fn raise(run: Run) -> Vec<Change> {
    let mut changes = vec![Change { limit: FIRST_LIMIT, revision: Some(0), ..Change::default() }];
    let mut limit = FIRST_LIMIT;
    for node in (0..run.nodes).cycle() {
        sleep(CHANGE).await;
        if !run.goes_on() {
            break;
        }
        limit += MORE;
        let from_ms = run.clock.now_ms();
        let revision = change(node, "PUT", manifest::scarce(limit)).await.ok();
        changes.push(Change { from_ms, until_ms: run.clock.now_ms(), limit, revision });
    }
    changes
}

/// Alternately disables and enables the guest key or the swing budget.
pub(in crate::real) async fn switch(run: Run, what: Switched) -> Vec<Switch> {
    let (mut switches, mut on, mut node) = (Vec::new(), true, 0);
    while run.goes_on() {
        sleep(if on { ON } else { OFF }.min(left(run))).await;
        on = !on;
        // Retry until a node acknowledges the change.
        while run.goes_on() {
            let from_ms = run.clock.now_ms();
            let done = match (what, on) {
                (Switched::Limit, on) => change(node, "PUT", manifest::swing(on)).await,
                (Switched::Key, true) => change(node, "PUT", manifest::guest()).await,
                (Switched::Key, false) => change(node, "DELETE", manifest::guest()).await,
            };
            let acknowledged_ms = done.is_ok().then(|| run.clock.now_ms());
            switches.push(Switch { from_ms, acknowledged_ms, what, on });
            node = (node + 1) % run.nodes;
            if acknowledged_ms.is_some() {
                break;
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
    switches
}

fn left(run: Run) -> Duration {
    Duration::from_millis(run.end_ms.saturating_sub(run.clock.now_ms()))
}

/// Applies or deletes resources through a node's admin API. Returns the new revision.
pub(in crate::real) async fn change(node: usize, method: &'static str, body: String) -> Result<u64, String> {
    let path = "/v1/resources";
    let ask = Ask { method, path, token: ADMIN_TOKEN, kind: YAML, body, pace: Pace::Swift };
    let Some(answer) = client::send(admin(node), &ask, PATIENCE).await else {
        return Err(format!("node-{node} did not respond"));
    };
    let revision = answer.json()["revision"].as_u64().filter(|_| answer.status == 200);
    revision.ok_or_else(|| format!("node-{node} returned {}: {}", answer.status, answer.text()))
}
