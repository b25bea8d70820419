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
/// The content type of admin API requests.
pub(super) const YAML: &str = "application/yaml";
/// The delay between two chunks of a slow client.
const SLOW: Duration = Duration::from_millis(60);
const PIECES: usize = 4;

/// A complete response.
pub(super) struct Answer {
    pub(super) status: u16,
    body: Bytes,
}

/// How fast a client sends and reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pace {
    /// Without delays.
    #[default]
    Swift,
    /// In chunks, with a delay between them.
    Slow,
}

/// A request to send.
#[derive(Clone, Debug)]
pub(super) struct Ask<'a> {
    pub(super) method: &'static str,
    pub(super) path: &'a str,
    pub(super) token: &'a str,
    pub(super) kind: &'static str,
    pub(super) body: String,
    pub(super) pace: Pace,
}

impl<'a> Ask<'a> {
    /// A GET request for the admin API.
    pub(super) fn admin(path: &'a str) -> Self {
        Self { method: "GET", path, token: ADMIN_TOKEN, kind: YAML, body: String::new(), pace: Pace::Swift }
    }
}

impl Answer {
    /// The body as JSON, or null if it is not valid JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// Sends a request. Returns `None` if the connection fails, the response is incomplete, or the timeout expires.
pub(super) async fn send(to: SocketAddr, ask: &Ask<'_>, within: Duration) -> Option<Answer> {
    timeout(within, exchange(to, ask)).await.ok()?
}

async fn exchange(to: SocketAddr, ask: &Ask<'_>) -> Option<Answer> {
    let stream = TcpStream::connect(to).await.ok()?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
    let request = Request::builder()
        .method(ask.method)
        .uri(ask.path)
        .header("host", to.to_string())
        .header("authorization", format!("Bearer {}", ask.token))
        .header("content-type", ask.kind)
        .header("content-length", ask.body.len())
        .body(Box::pin(StreamBody::new(pieces(ask.body.clone(), ask.pace))))
        .expect("the method, path and headers are valid");
    let result = async {
        let response = sender.send_request(request).await.ok()?;
        let status = response.status().as_u16();
        let body = read(response.into_body(), ask.pace).await?;
        Some(Answer { status, body })
    };
    tokio::pin!(result);
    tokio::select! {
        result = &mut result => result,
        // The connection may close as soon as the last byte is read.
        _ended = connection => result.await,
    }
}

fn pieces(body: String, pace: Pace) -> impl futures_util::Stream<Item = Result<Frame<Bytes>, Infallible>> {
    let body = Bytes::from(body);
    let long = if pace == Pace::Slow { body.len().div_ceil(PIECES) } else { body.len() };
    stream::unfold(body, move |mut left| async move {
        if left.is_empty() {
            return None;
        }
        let piece = left.split_to(long.min(left.len()));
        if pace == Pace::Slow {
            sleep(SLOW).await;
        }
        Some((Ok(Frame::data(piece)), left))
    })
}

async fn read(mut body: Incoming, pace: Pace) -> Option<Bytes> {
    let mut all = Vec::new();
    while let Some(frame) = body.frame().await {
        all.extend_from_slice(frame.ok()?.data_ref().map_or(&[][..], |data| data));
        if pace == Pace::Slow {
            sleep(SLOW).await;
        }
    }
    Some(all.into())
}
