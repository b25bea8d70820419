//! Sends a request over a backend's pooled connections. [`send`] is the only way to use them, because the HTTP clients
//! are private to this crate.
//!
//! Servers routinely close idle connections or send a GOAWAY just as a request arrives. A request that the server has
//! certainly not processed is *resent* here, to the same endpoint. Callers therefore see only lasting failures.

mod failure;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use http::{HeaderMap, HeaderName, Request, Response, Uri, Version, header};
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use tollgate_runtime::throttle::Throttle;
use tower_service::Service as _;

use crate::body::{BodyReader, UpstreamBody};
use crate::connect::{ConnectFailure, Connector, Stream};
use crate::{Endpoint, StreamPermit};
pub use failure::{Cause, SendError};

/// The delay before each resend. The first resends have none, because they only need a new connection.
const RESEND_DELAYS_MS: [u64; 7] = [0, 0, 5, 10, 20, 40, 80];
/// After this many resends, a request gets a connection of its own. A server that takes only a few requests on each
/// connection could otherwise always prefer the other ones.
const POOLED_RESENDS: u64 = 2;
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The values of `Learned::protocol`.
const UNKNOWN: u8 = 0;
const HTTP_1: u8 = 1;
const HTTP_2: u8 = 2;

/// How a request is sent.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// The max wait for the response headers, including all resends.
    pub timeout: Option<Duration>,
    /// Set to true when the body starts to be sent, and restored if the server turns out not to have processed it.
    pub was_sent: Option<&'a Arc<AtomicBool>>,
}

/// The response headers, and the body that is still arriving.
pub struct Sent {
    /// The response.
    pub response: Response<Incoming>,
    /// Hold this until the response body ends.
    pub permit: StreamPermit,
    /// How often the request was sent again.
    pub resends: u64,
}

/// Whether a request may share its connection with other ones.
#[derive(Clone, Copy)]
enum Pooling {
    Pooled,
    Unpooled,
}

/// What earlier requests have shown about an endpoint.
#[derive(Default)]
pub(crate) struct Learned {
    /// Whether the server keeps its connections open after a stream. llama.cpp does not.
    keeps_connections: AtomicBool,
    /// The HTTP version that the server chose last, if it may choose.
    protocol: AtomicU8,
    warnings: Throttle,
}

/// Sends a request and waits for the response headers. A failure is logged.
pub async fn send(
    endpoint: &Endpoint,
    request: Request<UpstreamBody>,
    Options { timeout, was_sent }: Options<'_>,
) -> Result<Sent, SendError> {
    let timeout = timeout.unwrap_or(Duration::MAX);
    let timed_out = |elapsed| Err(SendError::new(Cause::Timeout(timeout), &elapsed));
    let sent = tokio::time::timeout(timeout, send_until_processed(endpoint, request, was_sent)).await;
    sent.unwrap_or_else(timed_out).inspect_err(|error| log(endpoint, error))
}

/// Opens a connection that is not pooled, such as for a WebSocket.
pub async fn connect(connector: &Connector, uri: &Uri) -> Result<Box<dyn Stream>, SendError> {
    for delay_ms in RESEND_DELAYS_MS {
        match connect_once(connector, uri).await {
            Err(error) if error.cause.is_resent() => {
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            }
            result => return result,
        }
    }
    connect_once(connector, uri).await
}

/// Logs a failure at `endpoint` at debug level, and also as a rate-limited warning.
pub fn log(endpoint: &Endpoint, SendError { cause, detail, inner }: &SendError) {
    let backend = &*endpoint.backend;
    let address = endpoint.address();
    let reason = cause.reason();
    let cause = cause.name();
    if endpoint.learned.warnings.is_due() {
        tracing::warn!(%backend, %address, %cause, error = %detail, "upstream request failed: {reason}");
    }
    tracing::debug!(%backend, %address, %cause, error = %detail, source = %inner, "upstream request failed");
}

async fn send_until_processed(
    endpoint: &Endpoint,
    request: Request<UpstreamBody>,
    was_sent: Option<&Arc<AtomicBool>>,
) -> Result<Sent, SendError> {
    let (mut head, body) = request.into_parts();
    let was_sent_before = was_sent.is_some_and(|flag| flag.load(Ordering::Relaxed));
    if let Some(was_sent) = was_sent {
        body.report_to(was_sent);
    }

    let mut reader = body.reader().expect("a new body can be read");
    let mut schedule = RESEND_DELAYS_MS.into_iter();
    let mut resends = 0;
    loop {
        let pooling = if resends > POOLED_RESENDS { Pooling::Unpooled } else { Pooling::Pooled };
        // Send the original head and keep the copy, because only the original has spare capacity for more headers.
        let copy = head.clone();
        let request = Request::from_parts(std::mem::replace(&mut head, copy), reader);
        let error = match send_once(endpoint, request, pooling).await {
            Ok((response, permit)) => return Ok(Sent { response, permit, resends }),
            Err(error) if error.cause.may_be_processed() => return Err(error),
            Err(error) => error,
        };
        // The server has not processed the request, so restore `was_sent`. Taking a new reader first invalidates the
        // previous one, which could otherwise set the flag again.
        let next_reader = body.reader();
        if let Some(was_sent) = was_sent {
            was_sent.store(was_sent_before, Ordering::Relaxed);
        }
        let (Some(next_reader), Some(delay_ms)) = (next_reader, schedule.next()) else { return Err(error) };
        if !error.cause.is_resent() {
            return Err(error);
        }
        reader = next_reader;
        resends += 1;
        if delay_ms > 0 {
            Box::pin(tokio::time::sleep(Duration::from_millis(delay_ms))).await;
        }
    }
}

async fn send_once(
    endpoint: &Endpoint,
    mut request: Request<BodyReader>,
    pooling: Pooling,
) -> Result<(Response<Incoming>, StreamPermit), SendError> {
    let headers = request.headers();
    // A `Host` header from the caller can be sent only over HTTP/1.
    if headers.contains_key(header::HOST) && Box::pin(uses_http_2(endpoint, request.uri(), headers)).await? {
        remove_host(request.headers_mut());
    }
    let learned = &endpoint.learned;
    let client_set = endpoint.client(request.headers());
    if client_set.is_http_2 == Some(false) {
        request.headers_mut().entry(header::HOST).or_insert_with(|| endpoint.host.clone());
    }
    let (pooled, permit) = client_set.acquire();
    let client = match pooling {
        Pooling::Pooled => pooled,
        Pooling::Unpooled => &client_set.unpooled,
    };
    // Capturing gives a handle with which the connection can be taken out of the pool. It allocates, so it is skipped
    // for servers that are known to keep their connections open.
    let keeps_connections = learned.keeps_connections.load(Ordering::Relaxed);
    let connection = (!keeps_connections).then(|| capture_connection(&mut request));
    let is_negotiated = client_set.is_http_2.is_none();
    let response = client.request(request).await?;
    if is_negotiated {
        learned.record_protocol(response.version() == Version::HTTP_2);
    }
    learned.record_server(&response, connection.as_ref());
    Ok((response, permit))
}

async fn connect_once(connector: &Connector, uri: &Uri) -> Result<Box<dyn Stream>, SendError> {
    match connector.clone().call(uri.clone()).await {
        Ok(connection) => Ok(connection.into_inner()),
        Err(error) => Err(SendError::new(Cause::Connect(ConnectFailure::of(&error)), &error)),
    }
}

/// Whether the request will go over HTTP/2. If the server decides that and has not responded yet, a connection is
/// opened to find out.
async fn uses_http_2(endpoint: &Endpoint, uri: &Uri, headers: &HeaderMap) -> Result<bool, SendError> {
    let client = endpoint.client(headers);
    if let Some(is_http_2) = client.is_http_2 {
        return Ok(is_http_2);
    }
    match endpoint.learned.protocol.load(Ordering::Relaxed) {
        UNKNOWN => {
            let is_http_2 = connect_once(&client.connector, uri).await?.is_h2();
            endpoint.learned.record_protocol(is_http_2);
            Ok(is_http_2)
        }
        protocol => Ok(protocol == HTTP_2),
    }
}

/// Over HTTP/2, `Host` must not differ from `:authority` (RFC 9113, section 8.3.1), which is the endpoint's address.
fn remove_host(headers: &mut HeaderMap) {
    if let Some(host) = headers.remove(header::HOST) {
        headers.entry(FORWARDED_HOST).or_insert(host);
    }
}

/// Workers share these values, so they are written only when they change.
impl Learned {
    fn record_protocol(&self, is_http_2: bool) {
        let protocol = if is_http_2 { HTTP_2 } else { HTTP_1 };
        if self.protocol.load(Ordering::Relaxed) != protocol {
            self.protocol.store(protocol, Ordering::Relaxed);
        }
    }

    fn record_server(&self, response: &Response<Incoming>, connection: Option<&CaptureConnection>) {
        // llama.cpp closes the connection after every stream, without saying so. It discards a request that arrives
        // meanwhile without a reset, so the failure would be charged.
        let is_llama_cpp = response.headers().get(header::SERVER).is_some_and(|server| server == "llama.cpp");
        let keeps_connections = !is_llama_cpp;
        if self.keeps_connections.load(Ordering::Relaxed) != keeps_connections {
            self.keeps_connections.store(keeps_connections, Ordering::Relaxed);
        }
        if is_llama_cpp
            && response.headers().contains_key(header::TRANSFER_ENCODING)
            && let Some(connection) = connection
            && let Some(connection) = &*connection.connection_metadata()
        {
            // The response is a stream, so the pool must not reuse this connection.
            connection.poison();
        }
    }
}
