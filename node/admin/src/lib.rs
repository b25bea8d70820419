//! The admin API: probes, metrics, status and management operations. It has its own thread and runtime, so it stays
//! responsive when the data plane is overloaded.
//!
//! [`routes`] lists every operation. [`router`] and [`openapi`] are built from that table.

#![allow(missing_docs, reason = "the crate is internal, and a field whose name says enough has no comment")]
#![allow(clippy::missing_panics_doc, reason = "each `expect` says why it cannot fail")]

mod adjustments;
mod audit;
mod backup;
mod budget_effects;
mod budget_metrics;
mod budgets;
mod capacities;
mod console;
mod content;
pub mod doctor;
mod explain;
mod forecast;
pub mod guardrails;
mod incidents;
mod keys;
mod kubernetes;
mod limits;
mod listing;
mod missing_regions;
pub mod models;
mod nodes;
mod offboard;
mod openapi;
mod params;
pub mod port;
mod principal;
mod pseudonymize;
mod reconciliation;
pub mod refusals;
mod regions;
mod reply;
mod requests;
mod resources;
mod retention;
pub mod revocation;
mod route;
mod router;
mod routes;
mod secrets;
mod segments;
mod selection;
mod sign_in;
mod spending;
pub mod starting;
mod status;
pub mod tls;
mod tokens;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use http::uri::Authority;
use http::{HeaderMap, Request, StatusCode, Uri, header};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tollgate_admin_types::error::ApiError;
use tollgate_config::Store;
use tollgate_kubernetes::JoinSecret;
use tollgate_pipeline::gateway::Gateway;

use tollgate_telemetry::metrics::Gauges;

pub use self::limits::ConcurrencyLimits;

/// The backoff after `accept` fails, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Pings detect dead HTTP/2 clients. HTTP/1 has a header read timeout instead.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// State shared by the admin handlers.
pub struct Admin {
    pub gateway: Arc<Gateway>,
    pub prometheus: PrometheusHandle,
    pub metric_names: tollgate_telemetry::metric_names::MetricNames,
    pub gauges: Gauges,
    /// The commit that the binary was built from.
    pub commit: &'static str,
    /// Set once the node accepts client connections.
    pub is_serving: watch::Receiver<bool>,
    pub draining: watch::Receiver<bool>,
    pub store: Arc<Store>,
    /// If set, required even on loopback, because the host may have other users or a reverse proxy.
    pub token: Option<String>,
    pub port: port::AdminPort,
    pub exposure: doctor::Exposure,
    /// The Kubernetes Secret from which new nodes read the join token.
    pub join_secret: Option<JoinSecret>,
    pub differences: tollgate_kubernetes::DifferenceRequests,
    pub client_port: models::ClientPort,
    pub limits: ConcurrencyLimits,
    pub caches: Caches,
}

/// Results that are expensive to compute for each request.
#[derive(Default)]
pub struct Caches {
    discovery: sign_in::DiscoveryCache,
    callers: selection::CallerCache,
}

/// An admin address that other hosts could use without authentication.
#[derive(Debug, thiserror::Error)]
#[error("--admin {address} is not a loopback address: set TOLLGATE_ADMIN_TOKEN to enable authentication")]
pub struct UnprotectedAddress {
    address: SocketAddr,
}

/// Rejects a non-loopback address if no token is set.
pub fn check_address(address: SocketAddr, token: Option<&str>) -> Result<(), UnprotectedAddress> {
    if address.ip().is_loopback() || token.is_some_and(|token| !token.is_empty()) {
        Ok(())
    } else {
        Err(UnprotectedAddress { address })
    }
}

/// Serves until the process exits. Blocks, so it needs a dedicated thread.
pub fn serve(listener: std::net::TcpListener, admin: Admin) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let prometheus = admin.prometheus.clone();
    let port = admin.port.clone();
    let admin = Arc::new(admin);
    let router = router::new(Arc::clone(&admin));
    let handle = runtime.handle().clone();
    std::thread::Builder::new()
        .name("revocations".to_owned())
        .spawn(move || revocation::reconcile::run(&admin, &handle))?;
    runtime.block_on(async move {
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        tokio::spawn(upkeep(prometheus));
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Errors such as too many open files are transient. Keep listening so that probes succeed later.
                    tracing::warn!(%error, "the admin API could not accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let router = router.clone();
            let port = port.clone();
            tokio::spawn(async move {
                let Some((stream, link)) = port.accept(stream).await else { return };
                let service = service_fn(move |request| {
                    router::respond(router.clone(), request, peer, link)
                        .map(Ok::<_, std::convert::Infallible>)
                });
                let mut builder = Builder::new(TokioExecutor::new());
                builder.http1().timer(TokioTimer::new());
                builder
                    .http2()
                    .timer(TokioTimer::new())
                    .keep_alive_interval(PING_INTERVAL)
                    .keep_alive_timeout(PING_TIMEOUT);
                let _disconnected = builder.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    })
}

/// Drains raw histogram samples, which would otherwise accumulate until the next scrape.
async fn upkeep(prometheus: PrometheusHandle) {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        prometheus.run_upkeep();
    }
}

/// Checks the admin token. If the node has no admin token, rejects cross-site requests from browsers instead.
fn authenticate<B>(token: Option<&str>, request: &Request<B>) -> Result<(), ApiError> {
    if token.is_none() && is_cross_site(request.uri(), request.headers()) {
        let message = "without TOLLGATE_ADMIN_TOKEN, the host must be an IP address or localhost, and cross-origin requests are forbidden";
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    let message = "expected the admin token as a bearer token; the CLI reads it from TOLLGATE_ADMIN_TOKEN";
    authorized(token, request.headers())
        .then_some(())
        .ok_or_else(|| ApiError::new(StatusCode::UNAUTHORIZED, message))
}

/// Detects cross-site browser requests, which can reach loopback from any page. `Origin` reveals state-changing
/// requests, and `Host` reveals DNS rebinding.
fn is_cross_site(uri: &Uri, headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value: &http::HeaderValue| value.to_str().ok());
    let host = uri.authority().map(Authority::as_str).or_else(|| text(header::HOST)).unwrap_or_default();
    let name =
        host.rsplit_once(':').map_or(host, |(name, port)| if port.ends_with(']') { host } else { name });
    let is_address = name.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
    let is_local = host.is_empty() || is_address || name == "localhost";
    let origin = text(header::ORIGIN)
        .map(|origin| origin.trim_start_matches("http://").trim_start_matches("https://"));
    !is_local || origin.is_some_and(|origin| origin != host)
}

/// Checks the bearer token in constant time to prevent timing attacks.
fn authorized(token: Option<&str>, headers: &HeaderMap) -> bool {
    let Some(token) = token else {
        return true;
    };
    let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let sent = sent.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
    let difference = sent.bytes().zip(token.bytes()).fold(0, |difference, (a, b)| difference | (a ^ b));
    sent.len() == token.len() && difference == 0 && !tollgate_crds::is_unexpanded_variable(sent)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cross_site_requests_are_detected() {
        #[rustfmt::skip]
        let rows = [
            (Some("127.0.0.1:1064"), None,                           false, "a program"),
            (Some("[::1]:1064"),     None,                           false, "another address"),
            (Some("[::1]"),          None,                           false, "without a port"),
            (Some("localhost:1064"), None,                           false, "its name"),
            (None,                   None,                           false, "HTTP/1.0 has no host"),
            (Some("localhost:1064"), Some("http://localhost:1064"),  false, "a page of our own"),
            (Some("127.0.0.1:1064"), Some("https://evil.example"),   true,  "another site's form"),
            (Some("127.0.0.1:1064"), Some("null"),                   true,  "a page from a file"),
            (Some("evil.example"),   None,                           true,  "a name that points here"),
        ];
        for (host, origin, want, message) in rows {
            let mut headers = HeaderMap::new();
            for (name, value) in [(header::HOST, host), (header::ORIGIN, origin)] {
                headers.extend(value.map(|value| (name, http::HeaderValue::from_static(value))));
            }
            assert_eq!(is_cross_site(&Uri::from_static("/v1/nodes"), &headers), want, "{message}");
        }
        let named = Uri::from_static("http://evil.example/v1/nodes");
        assert!(is_cross_site(&named, &HeaderMap::new()), "HTTP/2 has the host in its path");
    }

    #[test]
    fn a_non_loopback_address_requires_a_token() {
        let cases = [
            ("127.0.0.1:1064", None, true),
            ("[::1]:1064", None, true),
            ("0.0.0.0:1064", None, false),
            ("0.0.0.0:1064", Some(""), false),
            ("0.0.0.0:1064", Some("secret"), true),
        ];
        for (address, token, expected) in cases {
            assert_eq!(
                check_address(address.parse().unwrap(), token).is_ok(),
                expected,
                "{address} {token:?}"
            );
        }
    }
}
