//! One consumer cannot take what others need, change how they are served, or use what is theirs.

mod admin;
mod fallback;
mod json;
mod metrics;
mod objects;
mod shares;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Client, Gateway, TestRequest};

use crate::every_route::upstream::Upstream;
use crate::every_route::{consumer, routes};

/// Every kind of route, and the consumers Ann and Bob.
fn manifest(upstream: &Upstream) -> String {
    routes(upstream) + &consumer("ann", "") + &consumer("bob", "")
}

async fn start(arguments: &[&str]) -> (Upstream, Gateway) {
    let upstream = Upstream::start().await;
    let manifest = manifest(&upstream);
    (upstream, Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await)
}

/// Sends all of a request but the last `withheld` bytes of its body. It stalls until the connection is dropped.
async fn stall(client: Client, request: &TestRequest, withheld: usize) -> TcpStream {
    let TestRequest { method, path, headers, body } = request;
    let headers: Vec<_> = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let length = body.len();
    let headers = headers.concat();
    let head =
        format!("{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n{headers}\r\n");
    let mut connection = TcpStream::connect(client.address).await.unwrap();
    let _may_be_refused_midway =
        connection.write_all(&[head.as_bytes(), &body[..length - withheld]].concat()).await;
    connection
}
