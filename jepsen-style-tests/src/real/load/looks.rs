//! Pollers for readiness, the leader, the configuration revision, the ledger and the provider's counters.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::Run;
use crate::real::client::{self, ADMIN_TOKEN, Ask, Pace, YAML};
use crate::real::history::{About, Budget, Leader, Probe, Produced, Read, Spending};
use crate::real::hosts::{admin, leader_by, provider};
use crate::real::manifest;

/// The base interval between two polls.
const PAUSE: Duration = Duration::from_millis(500);
const GLANCE: Duration = Duration::from_secs(2);
/// Longer than a node's own timeout for a linearizable read.
const PATIENCE: Duration = Duration::from_secs(12);

/// Polls a node's `/readyz` and `/healthz`.
pub(in crate::real) async fn probe(run: Run, node: usize) -> Vec<Probe> {
    let mut seen = Vec::new();
    let status =
        async |path| client::send(admin(node), &Ask::admin(path), GLANCE).await.map(|answer| answer.status);
    while run.goes_on() {
        let (ready, sick) = (status("/readyz").await == Some(200), status("/healthz").await == Some(503));
        seen.push(Probe { at_ms: run.clock.now_ms(), node, ready, sick });
        sleep(PAUSE).await;
    }
    seen
}

/// Polls a node for the current leader.
pub(in crate::real) async fn leaders(run: Run, node: usize) -> Vec<Leader> {
    let mut seen: Vec<Leader> = Vec::new();
    while run.goes_on() {
        if let Some((term, leader)) = leader_by(node).await {
            seen.push(Leader { at_ms: run.clock.now_ms(), term, node: leader });
        }
        sleep(4 * PAUSE).await;
    }
    seen
}

/// Reads a value from each node in turn, starting at node `first`.
pub(in crate::real) async fn read(run: Run, about: About, first: usize) -> Vec<Read> {
    let mut seen = Vec::new();
    for node in (0..run.nodes).cycle().skip(first) {
        if !run.goes_on() {
            break;
        }
        let from_ms = run.clock.now_ms();
        if let Some(value) = current(node, about).await {
            seen.push(Read { from_ms, until_ms: run.clock.now_ms(), node, about, value });
        }
        sleep(2 * PAUSE).await;
    }
    seen
}

async fn current(node: usize, about: About) -> Option<u64> {
    let (method, path, body) = match about {
        // A dry run is evaluated against the current configuration and returns its revision.
        About::Revision => ("PUT", "/v1/resources?dry-run=true", manifest::swing(true)),
        About::Ledger => ("GET", "/v1/ledger?group_by=consumer", String::new()),
        About::Replica => ("GET", "/v1/ledger?group_by=consumer&freshness=replica", String::new()),
    };
    let ask = Ask { method, path, token: ADMIN_TOKEN, kind: YAML, body, pace: Pace::Swift };
    let answer = client::send(admin(node), &ask, PATIENCE).await.filter(|answer| answer.status == 200)?;
    let told = answer.json();
    match about {
        About::Revision => told["revision"].as_u64(),
        About::Ledger | About::Replica => {
            let rows = told["rows"].as_array()?;
            Some(rows.iter().filter_map(|row| row["usage"]["total"].as_u64()).sum())
        }
    }
}

/// Polls the provider's token count for the scarce budget.
pub(in crate::real) async fn watch(run: Run) -> Vec<Spending> {
    let mut seen = Vec::new();
    while run.goes_on() {
        if let Some(models) = produced().await {
            let scarce = models.iter().filter(|(model, _)| Budget::Scarce.pays(model));
            let tokens = scarce.map(|(_, produced)| produced.tokens).sum();
            seen.push(Spending { at_ms: run.clock.now_ms(), tokens });
        }
        sleep(2 * PAUSE).await;
    }
    seen
}

/// Fetches the provider's usage per model.
pub(in crate::real) async fn produced() -> Option<Vec<(String, Produced)>> {
    let answer = client::send(provider(), &Ask::admin("/simulate/stats"), PATIENCE).await?;
    let Value::Object(models) = answer.json()["models"].take() else { return None };
    let read = |(name, counts): (String, Value)| {
        let count = |field: &str| counts[field].as_u64().unwrap_or(0);
        let tokens = count("input_tokens") + count("output_tokens");
        (name, Produced { requests: count("requests"), tokens })
    };
    Some(models.into_iter().map(read).collect())
}
