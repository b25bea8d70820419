//! A connection that closes without a response is charged only if the provider may have read the request.

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, TestRequest, stub};

use super::{AMPLE, account, ledger, number, send};

/// Each worker thread has its own pool. With this many requests, one of them reuses the first connection.
const REQUESTS: u64 = 20;

/// What a provider does with the second request on its first connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Provider {
    /// Closes the connection without reading, as at an idle timeout.
    Idle,
    /// Reads the request and closes the connection.
    Failing,
    /// Like `Failing`, and identifies itself as llama.cpp.
    Llama,
}

/// Returns the provider's address.
async fn start(provider: Provider) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        tokio::spawn(serve_once(listener.accept().await.unwrap().0, provider));
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move { while respond(&mut stream, provider).await.is_some() {} });
        }
    });
    address
}

async fn serve_once(mut stream: TcpStream, provider: Provider) {
    respond(&mut stream, provider).await;
    if provider == Provider::Idle {
        stream.peek(&mut [0]).await.unwrap();
        // The client sees what it sees when its request crosses the close: a FIN, and then a reset.
        stream.shutdown().await.unwrap();
    } else {
        let address = stream.local_addr().unwrap();
        stub::read(&mut stream, address).await;
    }
}

async fn respond(stream: &mut TcpStream, provider: Provider) -> Option<()> {
    let address = stream.local_addr().ok()?;
    let body = stub::chat();
    stub::read(stream, address).await?;
    let server = if provider == Provider::Llama { "llama.cpp" } else { "other" };
    let headers = format!("server: {server}\r\ncontent-type: application/json\r\ntransfer-encoding: chunked");
    let response = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len());
    stream.write_all(response.as_bytes()).await.ok()
}

#[tokio::test]
async fn a_request_that_a_closing_connection_lost_is_not_charged() {
    let cases = [("idle", Provider::Idle), ("failing", Provider::Failing), ("llama", Provider::Llama)];
    let mut manifest = GATEWAY.to_owned();
    for (name, provider) in cases {
        manifest += &openai(name, &start(provider).await);
        manifest += &route(name, "", &rule(name, &format!("{{name: {name}}}"), ""));
        manifest += &account(name, AMPLE);
    }
    let gateway = Gateway::start(&manifest).await;
    let mut charged = Vec::new();
    for (name, provider) in cases {
        for _ in 0..REQUESTS {
            send(&gateway, name, &TestRequest::chat(name)).await.expect(200);
        }
        let row = ledger(&gateway, name, REQUESTS).await;
        let estimated = number(&row["estimated_usage"]["total"]);
        assert_eq!(number(&row["usage"]["total"]) - estimated, 2 * REQUESTS, "{name}: {row}");
        charged.extend((estimated > 0).then_some(provider));
    }
    assert_eq!(charged, [Provider::Failing]);
}
