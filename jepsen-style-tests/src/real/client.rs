//! A minimal HTTP client: one request per connection, with a timeout.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Request;
use hyper::body::{Bytes, Frame, Incoming};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The token for the nodes' admin API.
pub(super) const ADMIN_TOKEN: &str = "token-of-the-run";
/// The API key that nodes send to the provider.
pub(super) const PROVIDER_KEY: &str = "key-at-the-provider";
/// The delay between two chunks of a slow client.
const SLOW_DELAY: Duration = Duration::from_millis(60);
/// The number of chunks in which a slow client sends its request body.
const SLOW_CHUNKS: usize = 4;

/// A complete response.
pub(super) struct HttpResponse {
    pub(super) status: u16,
    body: Bytes,
}

/// How fast a client sends and reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Speed {
    /// Without delays.
    #[default]
    Fast,
    /// In chunks, with a delay between them.
    Slow,
}

/// A request to send.
#[derive(Clone, Debug)]
pub(super) struct RequestSpec<'a> {
    pub(super) method: &'static str,
    pub(super) path: &'a str,
    /// The bearer token: an API key, or the admin token.
    pub(super) token: &'a str,
    pub(super) content_type: &'static str,
    pub(super) body: String,
    pub(super) speed: Speed,
    /// The `x-simulate` header, which tells the mock provider how to respond, such as `tokens=20,latency=200ms`.
    pub(super) script: Option<String>,
}

impl<'a> RequestSpec<'a> {
    /// A GET request for the admin API.
    pub(super) fn admin(path: &'a str) -> Self {
        let token = ADMIN_TOKEN;
        let content_type = "application/yaml";
        Self {
            method: "GET",
            path,
            token,
            content_type,
            body: String::new(),
            speed: Speed::Fast,
            script: None,
        }
    }
}

impl HttpResponse {
    /// The body as JSON, or null if it is not valid JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends a request. Returns `None` if the connection fails, the response is incomplete, or the timeout expires.
pub(super) async fn send(
    to: SocketAddr,
    spec: &RequestSpec<'_>,
    time_limit: Duration,
) -> Option<HttpResponse> {
    timeout(time_limit, exchange(to, spec)).await.ok()?
}

async fn exchange(to: SocketAddr, spec: &RequestSpec<'_>) -> Option<HttpResponse> {
    let stream = TcpStream::connect(to).await.ok()?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
    let mut builder = Request::builder();
    if let Some(script) = &spec.script {
        builder = builder.header("x-simulate", script);
    }
    let request = builder
        .method(spec.method)
        .uri(spec.path)
        .header("host", to.to_string())
        .header("authorization", format!("Bearer {}", spec.token))
        .header("content-type", spec.content_type)
        .header("content-length", spec.body.len())
        .body(Box::pin(StreamBody::new(chunks(spec.body.clone(), spec.speed))))
        .expect("the method, path and headers are valid");
    let result = async {
        let response = sender.send_request(request).await.ok()?;
        let status = response.status().as_u16();
        let body = read_body(response.into_body(), spec.speed).await?;
        Some(HttpResponse { status, body })
    };
    // Hyper makes progress only while the connection is polled, so poll it together with the response.
    tokio::pin!(result);
    tokio::select! {
        result = &mut result => result,
        // The connection may close while received data is still waiting to be read, so finish reading.
        _ended = connection => result.await,
    }
}

/// Streams a request body: in one piece, or for a slow client in several, with a delay before each.
fn chunks(body: String, speed: Speed) -> impl futures_util::Stream<Item = Result<Frame<Bytes>, Infallible>> {
    let body = Bytes::from(body);
    let chunk_size = if speed == Speed::Slow { body.len().div_ceil(SLOW_CHUNKS) } else { body.len() };
    stream::unfold(body, move |mut remaining| async move {
        if remaining.is_empty() {
            return None;
        }
        let chunk = remaining.split_to(chunk_size.min(remaining.len()));
        if speed == Speed::Slow {
            sleep(SLOW_DELAY).await;
        }
        Some((Ok(Frame::data(chunk)), remaining))
    })
}

/// Reads a whole response body. Returns `None` if it is cut short.
async fn read_body(mut body: Incoming, speed: Speed) -> Option<Bytes> {
    let mut all = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.ok()?;
        if let Some(data) = frame.data_ref() {
            all.extend_from_slice(data);
        }
        if speed == Speed::Slow {
            sleep(SLOW_DELAY).await;
        }
    }
    Some(all.into())
}
