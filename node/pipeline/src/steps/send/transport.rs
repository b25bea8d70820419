//! Sends an upstream request, for all request kinds. The response body owns the stream permit, so that an HTTP/2
//! connection never gets more streams than its server allows.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::{Request, Response, header};
use hyper_util::client::legacy::Error as ClientError;
use hyper_util::client::legacy::connect::capture_connection;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::redact::Redactor;
use tollgate_upstream::{Endpoint, connect};

use super::{tls_error, with_timeout};
use crate::call::response::PermitBody;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;

/// The reason of a failure after which the upstream may have run the request.
pub(crate) const CLOSED: &str = "the connection closed before a response";

/// Why no response headers arrived.
pub(crate) enum SendError {
    Connection(ClientError),
    /// The server closed a pooled connection without reading the request.
    StaleConnection(ClientError),
    Timeout(Duration),
}

/// How a request is sent.
#[derive(Clone, Copy)]
pub(crate) struct Sending {
    /// For the response headers.
    pub(crate) timeout: Option<Duration>,
    pub(crate) blame: Blame,
}

/// The failures that count against the endpoint's circuit breaker. A stale connection never does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blame {
    AnyFailure,
    /// For a request that its client can make fail, for example by stalling its body.
    ConnectFailure,
}

/// Sends a request and waits for the response headers.
pub(crate) async fn send(
    gateway: &Gateway,
    endpoint: &Endpoint,
    request: Request<UpstreamBody>,
    Sending { timeout, blame }: Sending,
) -> Result<Response<PermitBody>, SendError> {
    let error = match with_timeout(timeout, start(endpoint, request)).await {
        Some(Ok(response)) => return Ok(response),
        Some(Err(error)) if connect::is_stale(&error) => return Err(SendError::StaleConnection(error)),
        Some(Err(error)) => SendError::Connection(error),
        None => SendError::Timeout(timeout.unwrap_or_default()),
    };
    if blame == Blame::AnyFailure || matches!(&error, SendError::Connection(error) if error.is_connect()) {
        endpoint.breaker.record_failure(gateway.elapsed_ms());
    }
    Err(error)
}

/// Sends a request without a timeout or health tracking.
pub(crate) fn start(
    endpoint: &Endpoint,
    mut request: Request<UpstreamBody>,
) -> impl Future<Output = Result<Response<PermitBody>, ClientError>> + use<> {
    let (client, permit) = endpoint.client(request.headers());
    // Capturing gives a handle with which the connection can be taken out of the pool, as llama.cpp needs below. It
    // allocates, so it is skipped for servers that are known to keep their connections open.
    let keeps_connections = Arc::clone(&endpoint.keeps_connections);
    let connection = (!keeps_connections.load(Ordering::Relaxed)).then(|| capture_connection(&mut request));
    // The secrets in the URL, if there are any, travel in an extension of the request.
    let query = request.extensions_mut().remove();
    // The redactor masks the request's credentials if the response repeats them.
    let mut redactor = Redactor::new(request.headers(), query);
    let response = client.request(request);
    async move {
        let mut response = response.await?;
        redactor.begin(&mut response);
        // llama.cpp closes the connection after every stream, without saying so. It discards a request that arrives
        // meanwhile without a reset, so the failure would be charged.
        let is_llama_cpp = response.headers().get(header::SERVER).is_some_and(|server| server == "llama.cpp");
        let was_known_to_keep = connection.is_none();
        // The shared flag is written only when it is wrong: the server is llama.cpp although the flag says that it
        // keeps connections, or the reverse.
        if is_llama_cpp == was_known_to_keep {
            keeps_connections.store(!is_llama_cpp, Ordering::Relaxed);
        }
        if is_llama_cpp
            && response.headers().contains_key(header::TRANSFER_ENCODING)
            && let Some(connection) = connection
            && let Some(connection) = &*connection.connection_metadata()
        {
            // The response is a stream, so the pool must not reuse this connection.
            connection.poison();
        }
        Ok(response.map(|body| PermitBody { body, permit, redactor }))
    }
}

impl SendError {
    /// Returns the error for the client. The underlying cause is only logged, because it can contain addresses.
    pub(crate) fn into_refusal(self, backend: String) -> Refusal {
        let error = match self {
            Self::Connection(error) | Self::StaleConnection(error) => error,
            Self::Timeout(timeout) => return Refusal::UpstreamTimeout { backend, timeout },
        };
        Refusal::Unreachable { reason: describe(&backend, &error), backend }
    }
}

/// Logs a failure, and returns what a client may know about it.
pub(crate) fn describe(backend: &str, error: &ClientError) -> &'static str {
    tracing::debug!(%backend, %error, source = ?std::error::Error::source(error), "upstream request failed");
    if error.is_connect() { tls_error::describe(error).unwrap_or("the connection failed") } else { CLOSED }
}
