//! The admin API: is this node alive, is it ready, what does it count, what is wrong with its configuration. On a thread
//! and a runtime of its own, so that it answers when requests overwhelm the rest.

mod answers;
pub(crate) mod audit;
mod budget_metrics;
mod budgets;
mod entries;
mod explain;
mod forecast;
mod incidents;
mod keys;
mod nodes;
mod question;
pub(crate) mod refusals;
mod regions;
pub(crate) mod resources;
mod secrets;
mod spending;
pub(crate) mod starting;
mod volumes;

use std::net::SocketAddr;
use std::sync::Arc;

use http::uri::Authority;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming as IncomingBody;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};

use crate::config::Store;
use crate::kubernetes::JoinSecret;
use crate::request::gateway::Gateway;
use crate::telemetry::metrics::Gauges;

/// After an accept failed for lack of something, give it time to come back.
const ACCEPT_PAUSE: std::time::Duration = std::time::Duration::from_millis(100);

/// HTTP/2 clients that vanished are noticed by pings; HTTP/1 has a time for its heads.
const PING_AFTER: std::time::Duration = std::time::Duration::from_secs(30);
const PING_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);

/// Questions that are answered at the same time; more wait.
const MOST_QUESTIONS: usize = 16;
/// Queries of the ledger have room of their own: they may take minutes and much memory.
const MOST_QUERIES: usize = 4;

/// Room for what is answered at the same time.
pub(crate) struct Room {
    questions: Arc<Semaphore>,
    queries: Arc<Semaphore>,
}

impl Default for Room {
    fn default() -> Self {
        Self {
            questions: Semaphore::new(MOST_QUESTIONS).into(),
            queries: Semaphore::new(MOST_QUERIES).into(),
        }
    }
}

/// What the admin API shows.
pub(crate) struct Admin {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) prometheus: PrometheusHandle,
    pub(crate) gauges: Gauges,
    pub(crate) draining: watch::Receiver<bool>,
    pub(crate) store: Arc<Store>,
    /// Asked for wherever one is set, on loopback too: others may be on this machine, or a proxy in front.
    pub(crate) token: Option<String>,
    /// The Kubernetes Secret from which new nodes read the join token.
    pub(crate) join_secret: Option<JoinSecret>,
    pub(crate) room: Room,
}

/// Refuses to stand in the open without a token.
pub(crate) fn check(address: SocketAddr, token: Option<&str>) -> Result<(), String> {
    if address.ip().is_loopback() || token.is_some_and(|token| !token.is_empty()) {
        Ok(())
    } else {
        Err(format!(
            "--admin {address} is not a loopback address: set TOLLGATE_ADMIN_TOKEN to the token that it shall ask for"
        ))
    }
}

/// Serves until the process ends. Blocks: meant for a thread of its own.
pub(crate) fn serve(listener: std::net::TcpListener, admin: Admin) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let admin = Arc::new(admin);
    runtime.block_on(async move {
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        tokio::spawn(upkeep(admin.prometheus.clone()));
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Such as too many open files: it passes, and the probes must find somebody afterwards.
                    tracing::warn!(%error, "the admin API could not accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let admin = Arc::clone(&admin);
            tokio::spawn(async move {
                let service = service_fn(move |request| {
                    let admin = Arc::clone(&admin);
                    async move { Ok::<_, std::convert::Infallible>(answer(&admin, request, peer).await) }
                });
                let mut builder = Builder::new(TokioExecutor::new());
                builder.http1().timer(TokioTimer::new());
                builder
                    .http2()
                    .timer(TokioTimer::new())
                    .keep_alive_interval(PING_AFTER)
                    .keep_alive_timeout(PING_TIMEOUT);
                let _client_went_away = builder.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    })
}

/// Histograms collect raw samples until somebody sorts them in; without this they would grow until the next scrape.
async fn upkeep(prometheus: PrometheusHandle) {
    loop {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        prometheus.run_upkeep();
    }
}

type Answer = Response<Full<bytes::Bytes>>;

/// Probes are answered at once. Questions may cost seconds, and wait for threads of their own.
async fn answer(admin: &Arc<Admin>, request: Request<IncomingBody>, peer: SocketAddr) -> Answer {
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    match request.uri().path() {
        "/healthz" if is_read => return answers::healthy(admin),
        "/readyz" if is_read => return answers::ready(admin),
        _ => {}
    }
    let room = if request.uri().path() == "/v1/ledger" { &admin.room.queries } else { &admin.room.questions };
    let room = Arc::clone(room).acquire_owned().await;
    let (admin, runtime) = (Arc::clone(admin), Handle::current());
    let answered = tokio::task::spawn_blocking(move || {
        let _also_when_the_client_has_left = room;
        runtime.block_on(answer_question(&admin, request, peer))
    });
    answered.await.unwrap_or_else(|_| {
        answers::problem(StatusCode::INTERNAL_SERVER_ERROR, "this can't be answered; the node's log says why")
    })
}

async fn answer_question(admin: &Admin, request: Request<IncomingBody>, peer: SocketAddr) -> Answer {
    let path = request.uri().path();
    if path == "/" && request.method() == Method::GET && is_browser(request.headers()) {
        return answers::dashboard();
    }
    if let Some(refusal) = barred(admin.token.as_deref(), &request) {
        return refusal;
    }
    let by = audit::operator(request.headers(), peer);
    if path == resources::PATH || path.strip_prefix(resources::PATH).is_some_and(|rest| rest.starts_with('/'))
    {
        return resources::answer(admin, request, &by).await;
    }
    if *request.method() == Method::POST && path == keys::PATH {
        return keys::act(admin, request, &by).await;
    }
    if *request.method() == Method::POST && matches!(path, entries::GIVE | entries::RESET) {
        return entries::enter(&admin.gateway.member, request).await;
    }
    if *request.method() == Method::POST && path == "/v1/explain" {
        return explain::answer(admin, request).await.unwrap_or_else(Answer::from);
    }
    if *request.method() == Method::POST {
        let answer = act(admin, (path, request.uri().query())).await;
        if answer.status().is_success() {
            audit::acted(admin, path, by);
        }
        return answer;
    }
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return answers::problem(StatusCode::METHOD_NOT_ALLOWED, "expected GET");
    }
    match path {
        "/metrics" => answers::metrics(admin),
        "/v1/status" => answers::status(admin),
        "/v1/ledger" => spending::ledger(admin, request.uri().query()).await.unwrap_or_else(Answer::from),
        "/v1/volumes" => volumes::list(admin),
        "/v1/incidents" => incidents::answer(admin, request.uri().query()).unwrap_or_else(Answer::from),
        "/v1/audit" => audit::answer(admin, request.uri().query()).unwrap_or_else(Answer::from),
        "/v1/budgets/forecast" => forecast::answer(&admin.gateway.history.cluster),
        "/v1/budgets" => budgets::answer(&admin.gateway.member),
        keys::PATH => keys::list(admin),
        "/v1/budgets/log" => entries::log(&admin.gateway.member).await,
        "/v1/refusals" => refusals::answer(admin, request.uri().query()).unwrap_or_else(Answer::from),
        "/v1/nodes" => answers::value(StatusCode::OK, &nodes::nodes(&admin.gateway.member)),
        "/v1/regions" => regions::list(&admin.gateway.member.node),
        "/openapi.json" => answers::openapi(),
        "/" => answers::index(),
        _ => answers::problem(StatusCode::NOT_FOUND, "no such path; GET / lists them"),
    }
}

/// What changes something.
async fn act(admin: &Admin, (path, query): (&str, Option<&str>)) -> Answer {
    let member = &admin.gateway.member;
    let node = path.strip_prefix("/v1/nodes/").and_then(|rest| rest.split_once('/'));
    match (path, node) {
        ("/v1/volumes/close", _) => volumes::close(admin),
        ("/v1/nodes/leave", _) if let Err(why) = admin.gateway.history.archiver.may_leave() => {
            answers::problem(StatusCode::CONFLICT, &why)
        }
        ("/v1/nodes/leave", _) => nodes::leave(member),
        ("/v1/cluster/join-token", _) => secrets::join_token(admin, query).await,
        ("/v1/cluster/gossip-key", _) => secrets::gossip_key(member).await,
        (regions::RECOVER, _) => {
            let (owned, query) = (Arc::clone(member), query.map(str::to_owned));
            let done =
                member.runtime().spawn(async move { regions::recover(&owned.node, query.as_deref()).await });
            done.await
                .unwrap_or_else(|why| answers::problem(StatusCode::INTERNAL_SERVER_ERROR, &why.to_string()))
        }
        ("/v1/regions/release", _) => regions::release(member, query).await,
        ("/v1/snapshot", _) => nodes::snapshot(member).await,
        (_, Some((id, "forget"))) => nodes::forget(member, id).await,
        (_, Some((id, "promote"))) => nodes::promote(member, id).await,
        (_, Some(_) | None) => answers::problem(StatusCode::METHOD_NOT_ALLOWED, "expected GET"),
    }
}

/// The answer to who may not ask.
fn barred(token: Option<&str>, request: &Request<IncomingBody>) -> Option<Answer> {
    if token.is_none() && is_of_a_web_page(request.uri(), request.headers()) {
        let why = "without TOLLGATE_ADMIN_TOKEN, only what calls this address or localhost is answered, and no page of another site";
        return Some(answers::problem(StatusCode::FORBIDDEN, why));
    }
    let why = "expected the admin token as a bearer token; the commands send TOLLGATE_ADMIN_TOKEN";
    (!authorized(token, request.headers())).then(|| answers::problem(StatusCode::UNAUTHORIZED, why))
}

/// Browsers reach loopback for any page: those say where a request comes from that changes something, and a name that was
/// made to point here is in the host.
fn is_of_a_web_page(uri: &Uri, headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value: &http::HeaderValue| value.to_str().ok());
    let host = uri.authority().map(Authority::as_str).or_else(|| text(header::HOST)).unwrap_or_default();
    let name =
        host.rsplit_once(':').map_or(host, |(name, port)| if port.ends_with(']') { host } else { name });
    let is_address = name.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
    let is_here = host.is_empty() || is_address || name == "localhost";
    let origin = text(header::ORIGIN).map(|origin| origin.trim_start_matches("http://"));
    !is_here || origin.is_some_and(|origin| origin != host)
}

fn is_browser(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|accepted| accepted.contains("text/html"))
}

/// Compared without an early end, so that the time tells nothing of how much was right.
fn authorized(token: Option<&str>, headers: &HeaderMap) -> bool {
    let Some(token) = token else {
        return true;
    };
    let sent = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let sent = sent.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
    let difference = sent.bytes().zip(token.bytes()).fold(0, |difference, (a, b)| difference | (a ^ b));
    sent.len() == token.len() && difference == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_other_sites_are_told_apart() {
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
        for (host, origin, want, why) in rows {
            let mut headers = HeaderMap::new();
            for (name, value) in [(header::HOST, host), (header::ORIGIN, origin)] {
                headers.extend(value.map(|value| (name, http::HeaderValue::from_static(value))));
            }
            assert_eq!(is_of_a_web_page(&Uri::from_static("/v1/nodes"), &headers), want, "{why}");
        }
        let named = Uri::from_static("http://evil.example/v1/nodes");
        assert!(is_of_a_web_page(&named, &HeaderMap::new()), "HTTP/2 has the host in its path");
    }

    #[test]
    fn off_loopback_a_token_is_needed() {
        let cases = [
            ("127.0.0.1:1064", None, true),
            ("[::1]:1064", None, true),
            ("0.0.0.0:1064", None, false),
            ("0.0.0.0:1064", Some(""), false),
            ("0.0.0.0:1064", Some("secret"), true),
        ];
        for (address, token, expected) in cases {
            assert_eq!(check(address.parse().unwrap(), token).is_ok(), expected, "{address} {token:?}");
        }
    }
}
