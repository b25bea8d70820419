//! Queries all servers of a route at once, for `initialize` and for lists. A slow or failing server is skipped, so that
//! it does not hold up the others. After a failed list, a background *probe* retries until the server is back, and
//! listening clients are then told to fetch their lists again.
//!
//! A `Link` is one server as one client uses it, and its *principal* is that client's identity there.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};
use tollgate_api::mcp::UNKNOWN_METHOD;
use tollgate_crds::McpTransport;
use tollgate_pipeline::CheckedMessage;

use super::health::{Health, MAX_PROBES, PROBE_PERIOD};
use super::link::Link;
use super::transport::{Backoff, Failure, SHORT_TIMEOUT, negotiate};

/// How long a server that timed out last time is awaited, once another server has responded.
const SLOW_SERVER_WAIT: Duration = Duration::from_millis(500);

impl Link {
    fn health(&self) -> &Health {
        &self.context.gateway.mcp.health
    }

    /// The key under which a server is remembered as slow. A stdio server has one process per principal, so each is
    /// tracked separately, while all principals use the same HTTP server.
    fn health_key(&self) -> String {
        if self.server().transport == McpTransport::Stdio {
            self.principal.clone()
        } else {
            self.server_key()
        }
    }
}

/// Queries every link. Once one has succeeded, the others get at most `max_wait` from the start. If only servers that
/// were slow last time are left, the limit is `SLOW_SERVER_WAIT` instead. The results are in the order of `links`.
pub(crate) async fn gather<T, F>(
    links: &[Link],
    max_wait: Duration,
    query: impl Fn(Link) -> F,
) -> Vec<Result<T, Failure>>
where
    F: Future<Output = Result<T, Failure>>,
{
    let started = Instant::now();
    let was_slow: Vec<bool> =
        links.iter().map(|link| link.health().slow.get(&link.health_key()).is_some()).collect();
    let mut results: Vec<Option<Result<T, Failure>>> = links.iter().map(|_| None).collect();
    let mut pending = FuturesUnordered::new();
    for (position, link) in links.iter().enumerate() {
        let result = query(link.clone());
        pending.push(async move { (position, result.await) });
    }
    loop {
        let awaits_healthy =
            results.iter().zip(&was_slow).any(|(result, was_slow)| result.is_none() && !was_slow);
        let has_success = results.iter().flatten().any(Result::is_ok);
        let next = if has_success {
            let wait = if awaits_healthy { max_wait } else { SLOW_SERVER_WAIT };
            timeout_at(started + wait, pending.next()).await.ok().flatten()
        } else {
            pending.next().await
        };
        let Some((position, result)) = next else { break };
        results[position] = Some(result);
    }

    let mut outcomes = Vec::with_capacity(links.len());
    for (link, result) in links.iter().zip(results) {
        let outcome = result.unwrap_or(Err(Failure::Timeout(started.elapsed())));
        record_outcome(link, outcome.as_ref().err(), started);
        outcomes.push(outcome);
    }
    outcomes
}

/// Remembers whether a server was slow, so that the next query waits less for it, and logs a failure.
fn record_outcome(link: &Link, failure: Option<&Failure>, started: Instant) {
    // A user who has not signed in says nothing about the server.
    if matches!(failure, Some(Failure::SignIn(_))) {
        return;
    }
    let Some(failure) = failure else {
        link.health().slow.remove(&link.health_key());
        return;
    };
    // A process that is still starting gets the full time for its first list.
    let is_starting = link.server().transport == McpTransport::Stdio && started.elapsed() < SHORT_TIMEOUT;
    if matches!(failure, Failure::Timeout(_)) && !is_starting {
        link.health().slow.insert(link.health_key(), ());
    }
    tracing::warn!(server = %link.server().name, ?failure, "skipping an MCP server");
}

/// Repeats a failed list request in the background, and tells the principal's listeners when it succeeds.
pub(crate) fn probe(link: Link, request: CheckedMessage) {
    // Each principal has at most one probe.
    let mut probed = link.health().probed.lock();
    if probed.len() >= MAX_PROBES || !probed.insert(link.principal.clone()) {
        return;
    }
    drop(probed);
    tokio::spawn(async move {
        let has_recovered = timeout(PROBE_PERIOD, retry_until_answered(&link, request)).await == Ok(true);
        let health = link.health();
        health.probed.lock().remove(&link.principal);
        if has_recovered {
            health.slow.remove(&link.health_key());
            let _there_may_be_no_listener = health.recovered.send(link.principal.clone());
        }
    });
}

/// Repeats a request with backoff until the server responds. Returns `false` if the client's session ends first.
async fn retry_until_answered(link: &Link, mut request: CheckedMessage) -> bool {
    let mut backoff = Backoff::new();
    loop {
        // A zero duration means that the previous attempt failed, so the delay keeps growing.
        backoff.wait(Duration::ZERO).await;
        request.set_id(&negotiate::request_id());
        let session = link.context.client.session.as_ref();
        if session.is_some_and(|session| link.context.gateway.mcp.ended_sessions.get(&session.id).is_some()) {
            return false;
        }
        // A server that does not support this list has recovered too, because it responds.
        let response = link.request(&request).await;
        if response.is_ok_and(|response| response.error_code().is_none_or(|code| code == UNKNOWN_METHOD)) {
            return true;
        }
    }
}
