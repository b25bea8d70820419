//! An HTTP server whose responses come from a closure. It stands in for token services and for upstreams that check
//! credentials.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A running server, which stops when dropped.
pub struct StubServer {
    pub address: SocketAddr,
    serving: JoinHandle<()>,
}

/// A received request.
#[derive(Clone, Debug)]
pub struct StubRequest {
    /// The server's URL, as `http://host:port`.
    pub url: String,
    /// The method and path, such as `POST /token`.
    pub method_and_path: String,
    /// The request line and the headers.
    pub head: String,
    pub body: String,
}

impl Drop for StubServer {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl StubServer {
    /// Starts a server. `respond` returns the status and the JSON, XML or events for each request.
    pub async fn start(respond: impl Fn(&StubRequest) -> (u16, String) + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let respond = Arc::new(respond);
        let serving = tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let respond = Arc::clone(&respond);
                tokio::spawn(async move {
                    let Some(request) = read(&mut stream, address).await else { return };
                    let (status, body) = respond(&request);
                    let retry_after = if status == 429 { "retry-after: 5\r\n" } else { "" };
                    let is_stream = body.starts_with("data:") || body.starts_with("event:");
                    let kind = if is_stream { "text/event-stream" } else { "application/json" };
                    let head = format!(
                        "HTTP/1.1 {status} Said\r\ncontent-type: {kind}\r\ncontent-length: {}\r\n{retry_after}connection: close\r\n\r\n",
                        body.len()
                    );
                    let _peer_may_disconnect = stream.write_all((head + &body).as_bytes()).await;
                });
            }
        });
        Self { address, serving }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}

impl StubRequest {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines().filter_map(|line| line.split_once(": "));
        lines.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// A field of the URL-encoded form body.
    pub fn field(&self, name: &str) -> Option<String> {
        let mut fields = form_urlencoded::parse(self.body.as_bytes());
        fields.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }

    /// Decodes `user:password` from a header that uses the `Basic` scheme.
    pub fn basic_auth(&self, name: &str) -> Option<String> {
        let encoded = self.header(name)?.strip_prefix("Basic ")?;
        String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()
    }
}

/// Reads one request from a connection to the server at `address`.
pub async fn read(stream: &mut TcpStream, address: SocketAddr) -> Option<StubRequest> {
    let mut read = Vec::new();
    loop {
        if let Some((head, body)) = String::from_utf8_lossy(&read).split_once("\r\n\r\n") {
            let method_and_path = head.lines().next()?.rsplit_once(' ')?.0.to_owned();
            let head = head.to_owned();
            let body = body.to_owned();
            let request = StubRequest { url: format!("http://{address}"), method_and_path, head, body };
            let length = request.header("content-length").map_or(Ok(0), str::parse);
            if request.body.len() >= length.ok()? {
                return Some(request);
            }
        }
        if stream.read_buf(&mut read).await.ok()? == 0 {
            return None;
        }
    }
}

/// A minimal OpenAI chat completion response.
pub fn chat() -> String {
    let message = json!({"role": "assistant", "content": "hi"});
    json!({
        "id": "c", "object": "chat.completion", "created": 1, "model": "m",
        "choices": [{"index": 0, "finish_reason": "stop", "message": message}],
        "usage": {"prompt_tokens": 1, "completion_tokens": 1, "total_tokens": 2},
    })
    .to_string()
}
