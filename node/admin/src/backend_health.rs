//! Converts this node's view of each backend's health to the forms that the admin API shows: in the status, the model
//! list, `explain` and the metrics.
//!
//! The source is the `Summary` that routing keeps from recent requests. `now_ms` is the gateway's elapsed time.

use metrics::Label;
use tollgate_admin_types::backends::{Health, PartHealth};
use tollgate_admin_types::status::{BackendKeyStatus, BackendStatus};
use tollgate_config::ActiveConfig;
use tollgate_crds::ResourceName;
use tollgate_routing::health::{Reason, State, Summary};
use tollgate_telemetry::metrics::{BACKEND_DISABLED, BACKEND_ERROR_RATIO, BACKEND_LATENCY, BACKEND_STATE};
use tollgate_upstream::Upstream;
use tollgate_upstream::keys::KeyStats;

use super::budget_metrics::{new_recorder, set_gauge};

/// The health of one model at a backend, or that of all its models together.
pub(super) fn summary(
    config: &ActiveConfig,
    backend: &ResourceName,
    model: Option<&str>,
    now_ms: u64,
) -> Summary {
    config.upstreams.get(backend).map_or(Summary::UNUSABLE, |upstream| upstream.summary(model, now_ms))
}

/// Whether a backend is neither down nor paused. Routing avoids down and paused backends while others can serve a
/// request.
pub(super) fn is_usable(summary: &Summary) -> bool {
    summary.state != State::Down && summary.reason != Some(Reason::Paused)
}

pub(super) fn health(summary: &Summary) -> Health {
    Health {
        state: summary.state.name().to_owned(),
        reason: summary.reason.map(|reason| reason.text().to_owned()),
        error_rate: summary.error_rate(),
        latency_ms: summary.latency_ms,
    }
}

/// A backend's entry in the status, with the health of its models and addresses, and the use of its API keys.
pub(super) fn status(config: &ActiveConfig, backend: &ResourceName, now_ms: u64) -> BackendStatus {
    let summary = summary(config, backend, None, now_ms);
    let disabled = config.disabled.contains(backend);
    let usable = is_usable(&summary) && !disabled;
    // The API's `health` is a one-word verdict. `condition` has the details.
    let verdict = if summary.state == State::Down {
        "broken"
    } else if !usable {
        "resting"
    } else if summary.reason == Some(Reason::OtherNodes) {
        "doubted"
    } else {
        "ready"
    };
    let upstream = config.upstreams.get(backend).map(|upstream| &**upstream);
    let keys = upstream.and_then(|upstream| upstream.auth.keys.as_ref());
    BackendStatus {
        name: backend.to_string(),
        usable,
        health: verdict.to_owned(),
        condition: health(&summary),
        disabled,
        models: upstream.map_or_default(|upstream| models(upstream, now_ms)),
        addresses: upstream.map_or_default(addresses),
        keys: keys.iter().flat_map(|keys| keys.stats(now_ms)).map(key_status).collect(),
    }
}

/// Renders the metrics in the Prometheus text format. Each scrape uses a new recorder, so the series of a removed
/// backend end.
pub(super) fn render_metrics(config: &ActiveConfig, now_ms: u64) -> String {
    let recorder = new_recorder();
    for backend in &*config.snapshot.backends {
        let summary = summary(config, &backend.name, None, now_ms);
        let label = Label::new("backend", backend.name.to_string());
        for state in State::ALL {
            let labels = [label.clone(), Label::new("state", state.name())];
            set_gauge(&recorder, BACKEND_STATE, &labels, (state == summary.state).into());
        }
        let labels = [label];
        set_gauge(&recorder, BACKEND_DISABLED, &labels, config.disabled.contains(&backend.name).into());
        if let Some(rate) = summary.error_rate() {
            set_gauge(&recorder, BACKEND_ERROR_RATIO, &labels, rate);
        }
        if let Some(latency_ms) = summary.latency_ms {
            set_gauge(&recorder, BACKEND_LATENCY, &labels, f64::from(latency_ms) / 1e3);
        }
    }
    recorder.handle().render()
}

/// The health of each model that this node has sent to the backend.
fn models(upstream: &Upstream, now_ms: u64) -> Vec<PartHealth> {
    let part = |name: String| PartHealth { health: health(&upstream.summary(Some(&name), now_ms)), name };
    upstream.models().into_iter().map(part).collect()
}

/// The health of each of the backend's addresses. Empty unless it has several.
fn addresses(upstream: &Upstream) -> Vec<PartHealth> {
    let endpoints = upstream.endpoints();
    if endpoints.len() < 2 {
        return Vec::new();
    }
    let part = |endpoint: &tollgate_upstream::Endpoint| PartHealth {
        name: endpoint.address().to_owned(),
        health: health(&endpoint.summary(None)),
    };
    endpoints.iter().map(part).collect()
}

fn key_status(key: KeyStats) -> BackendKeyStatus {
    let KeyStats { number, in_flight, requests, rejected, pause_ms } = key;
    BackendKeyStatus { key: number, running: in_flight, requests, turned_away: rejected, rests_ms: pause_ms }
}
