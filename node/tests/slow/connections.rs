//! Clients that are idle, have vanished or do not read their response. Their connections are closed and their upstream
//! requests are cancelled.

use std::time::{Duration, Instant};

use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, WAIT_TIMEOUT, until};

/// A gateway with this client timeout, in seconds.
async fn setup(client_timeout: &str) -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &anthropic("two", &mock_provider.address())
        + &route("all", "", &(rule("gpt", "{name: one}", "") + &rule("claude", "{name: two}", "")));
    let arguments = &["--client-timeout", client_timeout];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    (gateway, mock_provider)
}

#[tokio::test]
async fn idle_connections_are_closed() {
    let (gateway, _mock_provider) = setup("1").await;
    let answered = "GET /v1/models HTTP/1.1\r\nhost: gateway.test\r\n\r\n";
    #[rustfmt::skip]
    let cases = [
        ("",                                                          "silence from the start"),
        ("PRI * HTTP/2.0\r\n",                                        "half of HTTP/2's preface"),
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",                          "HTTP/2's preface and no more"),
        ("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",      "HTTP/2's settings and no more"),
        ("POST /v1/chat/completions HTTP/1.1\r\nhost: gateway.test",  "half of a head"),
        (answered,                                                    "one request, and no second"),
    ];
    for (sent, why) in cases {
        let started = Instant::now();
        let read = gateway.client.raw(sent.as_bytes(), |_| false).await;
        assert!(started.elapsed() > Duration::from_millis(700), "it is given its time: {why}");
        assert_eq!(read.contains("200 OK"), sent == answered, "{why}: {read}");
    }
}

/// An in-flight request keeps the connection open, unless the peer stops responding to pings.
#[tokio::test]
async fn vanished_http_2_clients_are_noticed() {
    let (gateway, mock_provider) = setup("3").await;
    let (near, mut far) = tokio::io::duplex(64 * 1024);
    let mut socket = TcpStream::connect(gateway.client.address).await.unwrap();
    let (freeze, frozen) = oneshot::channel::<()>();
    let relay = tokio::spawn(async move {
        tokio::select! {
            _ = copy_bidirectional(&mut far, &mut socket) => {}
            _ = frozen => {}
        }
        std::future::pending::<()>().await; // Open, and silent.
    });
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(near)).await.unwrap();
    let mut connection = tokio::spawn(connection);
    let request = Request::post("http://gateway.test/v1/chat/completions").header("x-simulate", "stall@3");
    let request = request.body(Full::<Bytes>::new(TestRequest::chat("gpt").streamed().body)).unwrap();
    let response = sender.send_request(request).await.unwrap();
    assert_eq!(response.status(), 200);

    // Longer than the client timeout, with only pings.
    let closed = tokio::time::timeout(Duration::from_secs(4), &mut connection).await;
    assert!(closed.is_err(), "closed although it answers pings");
    assert_eq!(mock_provider.model("gpt").await["open_streams"], 1);
    freeze.send(()).unwrap();
    until("the upstream call to be cancelled", async || {
        (mock_provider.model("gpt").await["open_streams"] == 0).then_some(())
    })
    .await;
    relay.abort();
}

/// Many clients read their socket only when they want more data, and do not respond to pings until then.
#[tokio::test]
async fn paused_http_2_clients_keep_their_response() {
    let (gateway, _mock_provider) = setup("20").await;
    let (near, mut far) = tokio::io::duplex(64 * 1024);
    let mut socket = TcpStream::connect(gateway.client.address).await.unwrap();
    let (pause, paused) = oneshot::channel::<()>();
    let relay = tokio::spawn(async move {
        tokio::select! {
            _ = copy_bidirectional(&mut far, &mut socket) => return,
            _ = paused => {}
        }
        tokio::time::sleep(Duration::from_secs(18)).await; // Shorter than the client timeout.
        let _the_client_goes_first = copy_bidirectional(&mut far, &mut socket).await;
    });
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(near)).await.unwrap();
    let connection = tokio::spawn(connection);
    let request =
        Request::post("http://gateway.test/v1/chat/completions").header("x-simulate", "tokens=40,slow=600ms");
    let request = request.body(Full::<Bytes>::new(TestRequest::chat("gpt").streamed().body)).unwrap();
    let response = sender.send_request(request).await.unwrap();
    pause.send(()).unwrap();
    let body = response.into_body().collect().await.expect("it is not cut").to_bytes();
    assert!(body.ends_with(b"data: [DONE]\n\n"), "{body:?}");
    connection.abort();
    relay.abort();
}

/// Progress is measured by what the client reads, not by free space in the kernel's buffers.
#[tokio::test]
async fn slow_readers_keep_their_response() {
    let (upstream, flooding) = flood().await;
    let manifest =
        GATEWAY.to_owned() + &openai("one", &upstream) + &route("all", "", &rule("gpt", "{name: one}", ""));
    let arguments = &["--client-timeout", "4"];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    let mut stream = TcpStream::connect(gateway.client.address).await.unwrap();
    let body = TestRequest::chat("gpt").body;
    let head =
        format!("POST /v1/chat/completions HTTP/1.1\r\nhost: a\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat()).await.unwrap();

    let started = Instant::now();
    let mut chunk = vec![0; 16 * 1024];
    while started.elapsed() < Duration::from_secs(20) {
        stream.read_exact(&mut chunk).await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    for mebibyte in 0..64 {
        // More than all buffers on the way can hold.
        let taken = stream.read_exact(&mut vec![0; 1024 * 1024]).await;
        assert!(taken.is_ok(), "cut after {mebibyte} MiB");
    }
    flooding.abort();
}

#[tokio::test]
async fn clients_that_never_read_are_disconnected() {
    let (gateway, mock_provider) = setup("1").await;
    for model in ["gpt", "claude"] {
        let request = TestRequest::chat(model).with("max_completion_tokens", 90_000);
        let unread = gateway.client.open(&request.streamed().simulate("tokens=90000")).await;
        until("the upstream call to be cancelled", async || {
            (mock_provider.model(model).await["cancelled"] == 1).then_some(())
        })
        .await;
        let line = gateway.logged_where(|line| line["original_model"] == model).await;
        assert_eq!(line["end"], "client_gone", "{line}");
        drop(unread);
    }
}

/// The rule's request timeout also applies while the client lags behind the upstream.
#[tokio::test]
async fn an_endless_response_ends_at_the_request_timeout() {
    let (upstream, flooding) = flood().await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &upstream)
        + &route("all", "", &rule("gpt", "{name: one}", "timeouts: {request: 1s}"));
    let gateway = Gateway::start(&manifest).await;
    let started = Instant::now();
    let mut response = gateway.client.open(&TestRequest::chat("gpt")).await;
    while let Some(Ok(_)) = response.next_chunk().await {
        assert!(started.elapsed() < WAIT_TIMEOUT, "it never ends");
    }
    let line = gateway.logged_where(|line| line["original_model"] == "gpt").await;
    assert_eq!(line["end"], "timed_out", "{line}");
    let took = started.elapsed();
    assert!(took >= Duration::from_millis(990), "{took:?}");
    flooding.abort();
}

/// An upstream that sends an endless response.
async fn flood() -> (String, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback has ports");
    let address = listener.local_addr().expect("it is bound").to_string();
    let flooding = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.expect("the gateway connects");
        let _request = stream.read(&mut [0; 4_096]).await.expect("it asks");
        let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\n\r\n";
        stream.write_all(head.as_bytes()).await.expect("it listens");
        let much = vec![b' '; 256 * 1024];
        while stream.write_all(&much).await.is_ok() {}
    });
    (address, flooding)
}
