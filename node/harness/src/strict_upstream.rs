//! An OpenAI-compatible upstream that rejects requests with unknown fields, as many providers do.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A running upstream, which stops when dropped.
pub struct StrictUpstream {
    /// `host:port`.
    pub address: String,
    bodies: Arc<Mutex<Vec<String>>>,
    serving: JoinHandle<()>,
}

/// JSON that is valid both as a complete response and as one stream event.
const RESPONSE: &str = r#"{"id":"c","object":"chat.completion","created":1,"model":"m","choices":[{"index":0,"message":{"role":"assistant","content":"ok"},"delta":{"content":"ok"},"finish_reason":"stop"}],"usage":{"prompt_tokens":9,"completion_tokens":5,"total_tokens":14}}"#;

impl StrictUpstream {
    /// Starts an upstream that rejects the `unknown` fields.
    pub async fn start(unknown: &'static [&'static str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let bodies: Arc<Mutex<Vec<String>>> = Arc::default();
        let received = Arc::clone(&bodies);
        let serving = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                connections.spawn(serve_connection(stream, unknown, Arc::clone(&received)));
            }
        });
        Self { address, bodies, serving }
    }

    /// The request bodies received, in order.
    pub fn bodies(&self) -> Vec<String> {
        self.bodies.lock().clone()
    }
}

impl Drop for StrictUpstream {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

async fn serve_connection(mut stream: TcpStream, unknown: &[&str], received: Arc<Mutex<Vec<String>>>) {
    let Some(body) = read(&mut stream).await else { return };
    let refused = unknown.iter().find(|field| body.contains(&format!("\"{field}\"")));
    let streamed = body.contains(r#""stream":true"#);
    received.lock().push(body);
    let (status, kind, text) = match refused {
        Some(field) => {
            let detail = format!(
                r#"{{"message":{{"detail":[{{"type":"extra_forbidden","loc":["body","{field}"]}}]}}}}"#
            );
            ("422 Unprocessable Entity", "application/json", detail)
        }
        None if streamed => ("200 OK", "text/event-stream", format!("data: {RESPONSE}\n\ndata: [DONE]\n\n")),
        None => ("200 OK", "application/json", RESPONSE.to_owned()),
    };
    let head = format!(
        "HTTP/1.1 {status}\r\ncontent-type: {kind}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        text.len()
    );
    let _peer_may_disconnect = stream.write_all((head + &text).as_bytes()).await;
}

async fn read(stream: &mut TcpStream) -> Option<String> {
    let mut read = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&read).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let head = head.to_lowercase();
            let length: usize = head.split_once("content-length: ")?.1.lines().next()?.parse().ok()?;
            if body.len() >= length {
                return Some(body.to_owned());
            }
        }
        if stream.read_buf(&mut read).await.ok()? == 0 {
            return None;
        }
    }
}
