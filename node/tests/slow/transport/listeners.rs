//! Listeners that cannot open or accept, and the connections that they keep.

use std::net::TcpListener;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{Empty, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tollgate_harness::client::open_over;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, WAIT_TIMEOUT, ports, until};

use super::{metric, routes};
use crate::every_route::resource;

async fn start(provider: &MockProvider, arguments: &[&str]) -> Gateway {
    Gateway::with(Settings { manifest: &routes(provider), arguments, ..Settings::default() }).await
}

async fn logged(gateway: &Gateway, words: &str) {
    until(words, async || gateway.process.output().contains(words).then_some(())).await;
}

#[tokio::test]
async fn an_idle_http_2_client_that_answers_pings_is_disconnected() {
    let provider = MockProvider::start(&[]).await;
    let gateway = start(&provider, &["--client-timeout", "2"]).await;
    let socket = TokioIo::new(TcpStream::connect(gateway.client.address).await.unwrap());
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await.unwrap();
    let connection = tokio::spawn(connection);
    // Together, these take longer than the timeout.
    for _ in 0..6 {
        let request = Request::get("http://gateway.test/v1/models").body(Empty::<Bytes>::new()).unwrap();
        assert_eq!(sender.send_request(request).await.unwrap().status(), 200);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let _closed = timeout(WAIT_TIMEOUT, connection).await.expect("the gateway closes the connection");
}

#[tokio::test]
async fn a_busy_gateway_port_is_opened_once_it_is_free() {
    let provider = MockProvider::start(&[]).await;
    let port = ports::reserve();
    let occupant = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let listeners =
        format!("gatewayClassName: tollgate, listeners: [{{name: http, protocol: HTTP, port: {port}}}]");
    let manifest = routes(&provider) + &resource("Gateway", "second", &listeners);
    let gateway = Gateway::start(&manifest).await;
    logged(&gateway, "cannot open a Gateway port").await;
    drop(occupant);
    until("the port to open", async || TcpStream::connect(("127.0.0.1", port)).await.ok()).await;
    let output = gateway.process.output();
    let is_warning =
        |line: &&str| line.contains("cannot open a Gateway port") && line.contains(&format!("={port}"));
    assert_eq!(output.lines().filter(is_warning).count(), 1, "{output}");
}

#[tokio::test]
async fn connections_beyond_the_limit_wait_and_are_reported() {
    let provider = MockProvider::start(&[]).await;
    let gateway = start(&provider, &["--max-connections", "2"]).await;
    let connect = async || TcpStream::connect(gateway.client.address).await.unwrap();
    let idle = [connect().await, connect().await];
    let request = TestRequest::chat("gpt");
    let mut waiting = Box::pin(open_over(connect().await, &request));
    assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err(), "the third connection waits");
    logged(&gateway, "this node has reached its connection limit").await;
    let are_open = async |count: f64| {
        let open = metric(&gateway, "tollgate_client_connections").await;
        ((open - count).abs() < 0.5).then_some(())
    };
    until("two connections", async || are_open(2.0).await).await;
    drop(idle);
    waiting.await.rest().await.expect(200);
    until("no connection", async || are_open(0.0).await).await;
}

#[tokio::test]
async fn a_failed_accept_is_reported_and_tried_again() {
    let provider = MockProvider::start(&[]).await;
    let gateway = start(&provider, &[]).await;
    let open_files = std::fs::read_dir(format!("/proc/{}/fd", gateway.process.id())).unwrap().count();
    gateway.process.limit_files(u32::try_from(open_files).unwrap() + 20);
    let mut idle = Vec::new();
    for _ in 0..60 {
        idle.push(TcpStream::connect(gateway.client.address).await.unwrap());
    }
    logged(&gateway, "cannot accept a client connection").await;
    drop(idle);
    gateway.send(&TestRequest::get("/v1/models")).await.expect(200);
}

#[tokio::test]
async fn upstream_connections_leave_descriptors_for_files_and_clients() {
    // This backend takes connections, and never responds.
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let backend = openai("one", &silent.local_addr().unwrap().to_string());
    tokio::spawn(async move {
        let mut sockets = Vec::new();
        loop {
            sockets.push(silent.accept().await.unwrap());
        }
    });
    let manifest = [GATEWAY, &backend, &route("all", "", &rule("gpt", "{name: one}", ""))].concat();
    let gateway = Gateway::start(&manifest).await;
    gateway.process.limit_files(256);

    let mut requests = JoinSet::new();
    for _ in 0..4 {
        let socket = TokioIo::new(TcpStream::connect(gateway.client.address).await.unwrap());
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await.unwrap();
        tokio::spawn(connection);
        for _ in 0..70 {
            let body =
                Full::<Bytes>::from(r#"{"model": "gpt", "messages": [{"role": "user", "content": "Hi"}]}"#);
            let request = Request::post("http://gateway.test/v1/chat/completions");
            let request = request.header("content-type", "application/json").body(body).unwrap();
            requests.spawn(sender.send_request(request));
        }
    }
    for _ in 0..50 {
        let response = timeout(WAIT_TIMEOUT, requests.join_next()).await.unwrap();
        assert_eq!(response.unwrap().unwrap().unwrap().status(), 502);
    }

    let open_files = std::fs::read_dir(format!("/proc/{}/fd", gateway.process.id())).unwrap().count();
    assert!(open_files < 230, "{open_files} files are open");
    gateway.send(&TestRequest::get("/v1/models")).await.expect(200);
    let series = r#"tollgate_upstream_failures_total{backend="default/one",cause="file_limit"}"#;
    assert!(metric(&gateway, series).await >= 50.0);
    assert!(!gateway.process.output().contains("circuit breaker opened"));
}
