//! An upstream that sends the same bytes in response to every request, for responses that the mock provider cannot produce.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// What the upstream does after it has sent the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    Close,
    /// Keeps the connection open and sends nothing more.
    Stall,
}

/// A running upstream, which stops when dropped.
pub struct Canned {
    /// `host:port`.
    pub address: String,
    served: Arc<AtomicU64>,
    serving: JoinHandle<()>,
}

impl Canned {
    pub async fn start(response: &'static str, then: Then) -> Self {
        Self::start_bytes(response.as_bytes(), then).await
    }

    /// Like `start`, for a binary response.
    pub async fn start_bytes(response: &'static [u8], then: Then) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let served = Arc::new(AtomicU64::new(0));
        let count = Arc::clone(&served);
        let serving = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let count = Arc::clone(&count);
                connections.spawn(async move {
                    if let Some(mut stream) = read_request(stream).await {
                        count.fetch_add(1, Ordering::Relaxed);
                        let _peer_may_disconnect = stream.write_all(response).await;
                        if then == Then::Stall {
                            std::future::pending::<()>().await;
                        }
                    }
                });
            }
        });
        Self { address, served, serving }
    }

    /// The number of requests served.
    pub fn served(&self) -> u64 {
        self.served.load(Ordering::Relaxed)
    }
}

impl Drop for Canned {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Reads a request, whose body must have a `content-length`. Returns `None` if no complete request arrives.
async fn read_request(mut stream: TcpStream) -> Option<TcpStream> {
    let mut read = Vec::new();
    loop {
        if let Some(end) = read.windows(4).position(|four| four == b"\r\n\r\n") {
            let head = String::from_utf8_lossy(&read[..end]).to_lowercase();
            let length = head.split_once("content-length: ").map_or("0", |(_, rest)| rest);
            let length: usize = length.lines().next()?.parse().ok()?;
            if read.len() >= end + 4 + length {
                return Some(stream);
            }
        }
        if stream.read_buf(&mut read).await.ok()? == 0 {
            return None;
        }
    }
}
