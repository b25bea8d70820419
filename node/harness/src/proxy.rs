//! An HTTP CONNECT proxy with optional Basic authentication. It treats every host name as 127.0.0.1.

use std::net::SocketAddr;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// A running proxy, which stops when dropped.
pub struct Proxy {
    pub address: SocketAddr,
    targets: Arc<Mutex<Vec<String>>>,
    serving: JoinHandle<()>,
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Proxy {
    /// Starts a proxy. If `login` (`user:password`) is given, the proxy requires it.
    pub async fn start(login: Option<&str>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let targets = Arc::<Mutex<Vec<String>>>::default();
        let shared_targets = Arc::clone(&targets);
        let required_header =
            login.map(|login| format!("Proxy-Authorization: Basic {}\r\n", BASE64_STANDARD.encode(login)));
        let serving = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve_tunnel(stream, required_header.clone(), Arc::clone(&shared_targets)));
            }
        });
        Self { address, targets, serving }
    }

    /// Returns the CONNECT targets requested since the last call, in order.
    pub fn take_targets(&self) -> Vec<String> {
        std::mem::take(&mut *self.targets.lock())
    }
}

/// Opens a tunnel to any port except 1, which is forbidden, and copies data in both directions.
async fn serve_tunnel(
    mut stream: TcpStream,
    required_header: Option<String>,
    targets: Arc<Mutex<Vec<String>>>,
) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let Ok(byte) = stream.read_u8().await else { return };
        head.push(byte);
    }
    let head = String::from_utf8(head).unwrap();
    let target = head.strip_prefix("CONNECT ").unwrap().split(' ').next().unwrap();
    targets.lock().push(target.to_owned());
    let port = target.rsplit_once(':').unwrap().1;
    let refusal = if required_header.is_some_and(|required_header| !head.contains(&required_header)) {
        "407 Proxy Authentication Required"
    } else if port == "1" {
        "403 Forbidden"
    } else {
        let mut upstream = TcpStream::connect(format!("127.0.0.1:{port}")).await.unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let _either_side_closed = tokio::io::copy_bidirectional(&mut stream, &mut upstream).await;
        return;
    };
    stream.write_all(format!("HTTP/1.1 {refusal}\r\n\r\n").as_bytes()).await.unwrap();
}
