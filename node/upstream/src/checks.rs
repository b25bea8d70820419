//! Applies the `healthCheck` of BackendTrafficPolicies, and sends its probes.
//!
//! A probe is a `GET` or `HEAD` request, or only a connection, so it never generates tokens.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hashbrown::HashMap;
use http::{Request, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tollgate_crds::{ActiveCheck, Backend, HealthCheck, HttpCheck, ResourceName, Snapshot};
use tollgate_routing::health::{CheckThresholds, Ejection};

use crate::connect::{Connector, TransportConfig};
use crate::{Endpoint, Upstream, credentials, send};

/// How much of a response is searched for the expected text.
const MAX_BODY_BYTES: usize = 64 * 1024;

/// Probes one address.
struct Prober {
    backend: Arc<Backend>,
    endpoint: Endpoint,
    check: ActiveCheck,
    connector: Connector,
    client: Client<Connector, Empty<Bytes>>,
}

/// Configures the health of every address. The probes run until the result is dropped.
pub(crate) fn start(
    snapshot: &Snapshot,
    upstreams: &HashMap<ResourceName, Arc<Upstream>>,
    runtime: &Handle,
) -> JoinSet<()> {
    let checks = by_backend(snapshot);
    let mut probers = JoinSet::new();
    for backend in &*snapshot.backends {
        let Some(upstream) = upstreams.get(&backend.name) else { continue };
        let HealthCheck { active, errors_in_row, base_ejection_time } =
            checks.get(&backend.name).copied().cloned().unwrap_or_default();
        let base_cooldown_ms = base_ejection_time.and_then(|time| time.as_millis().try_into().ok());
        let ejection = Ejection { errors_in_row, base_cooldown_ms };
        for (endpoint, address) in upstream.endpoints.iter().zip(&backend.endpoints) {
            endpoint.monitor.with(|health, _| health.configure(ejection, active.is_some()));
            let Some(check) = active.clone() else { continue };
            let transport = TransportConfig::for_endpoint(backend, address);
            // The backend's own clients were built from the same settings, so this succeeds.
            let Ok(connector) = Connector::new(&transport) else { continue };
            let mut builder = Client::builder(TokioExecutor::new());
            builder.pool_timer(TokioTimer::new()).timer(TokioTimer::new()).http2_only(transport.h2);
            let client = builder.build(connector.clone());
            let prober =
                Prober { backend: Arc::clone(backend), endpoint: endpoint.clone(), check, connector, client };
            probers.spawn_on(prober.run(), runtime);
        }
    }
    probers
}

/// Finds each backend's health check, in the first route rule that uses the backend and has one. All routes share a
/// backend's health, so rules from other namespaces are ignored.
fn by_backend(snapshot: &Snapshot) -> HashMap<&ResourceName, &HealthCheck> {
    let mut checks = HashMap::new();
    for rule in snapshot.routes.rules() {
        let Some(check) = &rule.balancing.health_check else { continue };
        for candidate in &rule.candidates {
            if candidate.backend.name.namespace == rule.route.namespace {
                checks.entry(&candidate.backend.name).or_insert(check);
            }
        }
    }
    checks
}

impl Prober {
    async fn run(self) {
        let ActiveCheck { interval, timeout, unhealthy_threshold, healthy_threshold, .. } = self.check;
        let thresholds = CheckThresholds { unhealthy: unhealthy_threshold, healthy: healthy_threshold };
        // The nodes start at different times, so that their probes do not arrive together.
        tokio::time::sleep(interval.min(Duration::from_secs(1)).mul_f64(rand::random())).await;
        loop {
            let has_passed = tokio::time::timeout(timeout, self.probe()).await == Ok(Some(true));
            self.endpoint.monitor.with(|health, now_ms| health.record_check(has_passed, thresholds, now_ms));
            tokio::time::sleep(interval).await;
        }
    }

    /// Whether the response is the expected one. `None` if the request failed. Without `http`, it only connects.
    async fn probe(&self) -> Option<bool> {
        let Some(HttpCheck { method, path, hostname, statuses, text }) = &self.check.http else {
            return Some(send::connect(&self.connector, &self.endpoint.uri("/").ok()?).await.is_ok());
        };
        let request = Request::builder().method(method).uri(self.endpoint.uri(path).ok()?);
        let mut request = request.body(Empty::new()).ok()?;
        if let Some(hostname) = hostname {
            request.headers_mut().insert(header::HOST, hostname.clone());
        }
        // A server that requires a key may require it for its health path too.
        if let Some(key) = self.backend.credential.as_ref().and_then(|credential| credential.keys.first()) {
            credentials::set_key_header(&self.backend, key.secret.expose(), request.headers_mut()).ok()?;
        }
        let response = self.client.request(request).await.ok()?;
        let has_status = statuses.contains(&response.status().as_u16());
        match text {
            Some(text) if has_status => contains(response.into_body(), text).await,
            Some(_) | None => Some(has_status),
        }
    }
}

async fn contains(mut body: Incoming, text: &str) -> Option<bool> {
    let mut start = Vec::new();
    while start.len() < MAX_BODY_BYTES
        && let Some(frame) = body.frame().await
    {
        start.extend(frame.ok()?.into_data().unwrap_or_default());
    }
    Some(memchr::memmem::find(&start, text.as_bytes()).is_some())
}
