//! Pollers for readiness, the leader, the configuration revision, the ledger and the provider's counters. Each polls
//! until the run ends, and returns its samples.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::Run;
use crate::real::client::{self, RequestSpec};
use crate::real::history::{Budget, LeaderSample, Probe, ProviderUsage, Read, ReadKind, SpendSample};
use crate::real::hosts::{admin_address, provider_address, reported_leader};
use crate::real::manifest;

/// The pauses between two health probes, two questions for the leader, and two reads of any other value.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const LEADER_INTERVAL: Duration = Duration::from_secs(2);
const READ_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a read. It is longer than a node's own timeout for a linearizable read.
const READ_TIMEOUT: Duration = Duration::from_secs(12);

/// Polls a node's `/readyz` and `/healthz`.
pub(in crate::real) async fn probe(run: Run, node: usize) -> Vec<Probe> {
    let mut samples = Vec::new();
    let status = async |path| {
        client::send(admin_address(node), &RequestSpec::admin(path), PROBE_TIMEOUT)
            .await
            .map(|response| response.status)
    };
    while run.is_active() {
        let ready = status("/readyz").await == Some(200);
        let sick = status("/healthz").await == Some(503);
        samples.push(Probe { at_ms: run.clock.now_ms(), node, ready, sick });
        sleep(PROBE_INTERVAL).await;
    }
    samples
}

/// Polls a node for the current leader.
pub(in crate::real) async fn leaders(run: Run, node: usize) -> Vec<LeaderSample> {
    let mut samples: Vec<LeaderSample> = Vec::new();
    while run.is_active() {
        if let Some((term, leader)) = reported_leader(node).await {
            samples.push(LeaderSample { at_ms: run.clock.now_ms(), term, node: leader });
        }
        sleep(LEADER_INTERVAL).await;
    }
    samples
}

/// Reads a value from each node in turn, starting at node `first`.
pub(in crate::real) async fn read(run: Run, about: ReadKind, first: usize) -> Vec<Read> {
    let mut samples = Vec::new();
    for node in (0..run.nodes).cycle().skip(first) {
        if !run.is_active() {
            break;
        }
        let from_ms = run.clock.now_ms();
        if let Some(value) = read_once(node, about).await {
            samples.push(Read { from_ms, until_ms: run.clock.now_ms(), node, about, value });
        }
        sleep(READ_INTERVAL).await;
    }
    samples
}

/// Reads the configuration's revision or the ledger's total tokens. Returns `None` if the read fails.
async fn read_once(node: usize, about: ReadKind) -> Option<u64> {
    let (method, path, body) = match about {
        // A dry run is evaluated against the current configuration and returns its revision. It changes nothing,
        // so any valid resource will do as its body.
        ReadKind::Revision => ("PUT", "/v1/resources?dry-run=true", manifest::swing(true)),
        ReadKind::Ledger => ("GET", "/v1/ledger?group_by=consumer", String::new()),
        ReadKind::Replica => ("GET", "/v1/ledger?group_by=consumer&freshness=replica", String::new()),
    };
    let spec = RequestSpec { method, body, ..RequestSpec::admin(path) };
    let response = client::send(admin_address(node), &spec, READ_TIMEOUT)
        .await
        .filter(|response| response.status == 200)?;
    let json = response.json();
    match about {
        ReadKind::Revision => json["revision"].as_u64(),
        ReadKind::Ledger | ReadKind::Replica => {
            let rows = json["rows"].as_array()?;
            Some(rows.iter().filter_map(|row| row["usage"]["total"].as_u64()).sum())
        }
    }
}

/// Polls the provider's token count for the scarce budget, the strict budget whose limit is below demand. The
/// provider counts by model name, and a model's name tells which budget pays for it.
pub(in crate::real) async fn provider_spend(run: Run) -> Vec<SpendSample> {
    let mut samples = Vec::new();
    while run.is_active() {
        if let Some(models) = provider_usage().await {
            let scarce = models.iter().filter(|(model, _)| Budget::Scarce.pays(model));
            let tokens = scarce.map(|(_, usage)| usage.tokens).sum();
            samples.push(SpendSample { at_ms: run.clock.now_ms(), tokens });
        }
        sleep(READ_INTERVAL).await;
    }
    samples
}

/// Fetches the provider's usage per model.
pub(in crate::real) async fn provider_usage() -> Option<Vec<(String, ProviderUsage)>> {
    let response =
        client::send(provider_address(), &RequestSpec::admin("/simulate/stats"), READ_TIMEOUT).await?;
    let Value::Object(models) = response.json()["models"].take() else { return None };
    let parse_usage = |(name, counts): (String, Value)| {
        let count = |field: &str| counts[field].as_u64().unwrap_or(0);
        let tokens = count("input_tokens") + count("output_tokens");
        (name, ProviderUsage { requests: count("requests"), tokens })
    };
    Some(models.into_iter().map(parse_usage).collect())
}
