//! The health of backends across the cluster, for the lists of providers, models and MCP servers.
//!
//! This node's own view of a backend is the main source. It says nothing about a backend that this node has not called,
//! because nodes tell each other only about failures. The latest entry in the request logs of all nodes fills that gap.

use std::collections::HashMap;
use std::sync::Arc;

use tollgate_config::ActiveConfig;
use tollgate_crds::ResourceName;
use tollgate_logs::requests::Request;
use tollgate_routing::health::State;
use tollgate_runtime::clock;

use super::{Admin, backend_health, requests};

/// How far back the request logs count.
const RECENT_MS: u64 = 10 * 60 * 1_000;
/// The reason code of a request whose provider has rejected the gateway's credential.
const CREDENTIAL_REJECTED: &str = "credential_not_taken";
/// One page of the request logs.
const MAX_REQUESTS: usize = 1_000;

/// What the cluster knows about its backends at one moment.
pub(super) struct ClusterHealth {
    config: Arc<ActiveConfig>,
    now_ms: u64,
    /// How the latest attempt at each backend has ended.
    latest: HashMap<String, Outcome>,
}

/// A backend's state, and the reason for it.
pub(super) struct Verdict {
    pub(super) state: State,
    pub(super) detail: Option<&'static str>,
}

/// How an attempt at a backend has ended.
#[derive(Clone, Copy)]
enum Outcome {
    Served,
    /// The provider refused the gateway access.
    Denied,
    Failed,
}

impl ClusterHealth {
    /// Asks all nodes for their latest requests. Blocks.
    pub(super) fn read(admin: &Admin, config: &Arc<ActiveConfig>) -> Self {
        let since_ms = clock::unix_ms().saturating_sub(RECENT_MS);
        // If the logs cannot be read, only this node's own view is used.
        let recent = requests::since(&admin.gateway.history, since_ms, MAX_REQUESTS).unwrap_or_default();
        // The requests come newest first, so the first outcome for a backend is its latest.
        let mut latest = HashMap::new();
        for found in &recent.requests {
            let request = &found.request;
            if let Some(outcome) = outcome(request) {
                latest.entry(request.backend.to_string()).or_insert(outcome);
            }
            for attempt in request.failed_attempts.iter().filter(|attempt| is_fault(&attempt.reason)) {
                latest.entry(attempt.backend.clone()).or_insert(Outcome::Failed);
            }
        }
        Self { config: Arc::clone(config), now_ms: admin.gateway.elapsed_ms(), latest }
    }

    /// The health of all of a backend's models together.
    pub(super) fn of(&self, backend: &ResourceName) -> Verdict {
        let own = backend_health::summary(&self.config, backend, None, self.now_ms);
        let degraded = |detail| Verdict { state: State::Degraded, detail: Some(detail) };
        let latest = self.latest.get(&backend.to_string());
        match (own.state, latest) {
            // Failover does not count a 403 against a backend, but AWS and Google reject credentials with it.
            (State::Unknown | State::Healthy, Some(Outcome::Denied)) => {
                degraded("the provider denied access to the latest request")
            }
            (State::Unknown, Some(Outcome::Failed)) => degraded("the latest request failed"),
            (State::Unknown, Some(Outcome::Served)) if own.reason.is_none() => {
                Verdict { state: State::Healthy, detail: None }
            }
            (state, _) => Verdict { state, detail: own.reason.map(tollgate_routing::health::Reason::text) },
        }
    }
}

/// What a request says about the backend that it was sent to last.
fn outcome(request: &Request<'_>) -> Option<Outcome> {
    if request.attempts == 0 {
        return None;
    }
    if request.reason == CREDENTIAL_REJECTED {
        return Some(Outcome::Denied);
    }
    match request.status {
        200..300 => Some(Outcome::Served),
        401 | 403 if is_fault(&request.reason) => Some(Outcome::Denied),
        500.. if is_fault(&request.reason) => Some(Outcome::Failed),
        _ => None,
    }
}

/// Whether a reason code blames the backend, as opposed to a budget, a Guardrail or the client.
fn is_fault(reason: &str) -> bool {
    reason.starts_with("upstream_") || ["unreachable", CREDENTIAL_REJECTED, "broken_answer"].contains(&reason)
}
