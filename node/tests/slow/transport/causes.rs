//! What the client and the operator learn about a connection that fails.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::system_faults::SystemFaults;
use tollgate_harness::tls::Authority;
use tollgate_harness::{Gateway, MockProvider, TestRequest, ports, until};

use super::{metric, routes};
use crate::every_route::resource;

/// A listener that never accepts. Its queue is full, so further connections hang.
struct Silent {
    address: SocketAddr,
    _socket: Socket,
    _queued: Vec<TcpStream>,
}

impl Silent {
    async fn start() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        socket.listen(0).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let mut queued = Vec::new();
        while let Ok(stream) = tokio::time::timeout(Duration::from_secs(1), TcpStream::connect(address)).await
        {
            queued.push(stream.unwrap());
        }
        Self { address, _socket: socket, _queued: queued }
    }
}

#[tokio::test]
async fn each_cause_is_in_the_response_the_log_and_the_metrics() {
    let provider = MockProvider::start(&[]).await;
    let silent = Silent::start().await;
    #[rustfmt::skip]
    let rows = [
        // cause            url                                               response
        ("dns",             "http://nowhere.test".to_owned(),                 "its host name could not be resolved"),
        ("refused",         format!("http://127.0.0.1:{}", ports::reserve()), "the connection was refused"),
        ("tls",             format!("https://{}", provider.address()),        "the TLS handshake failed"),
        ("connect_timeout", format!("http://{}", silent.address),             "the connection timed out"),
    ];
    let mut manifest = GATEWAY.to_owned();
    let mut rules = String::new();
    for (cause, url, _) in &rows {
        let name = cause.replace('_', "-");
        manifest +=
            &resource("AIServiceBackend", &name, &format!("url: '{url}/v1', schema: {{name: OpenAI}}"));
        rules += &rule(cause, &format!("{{name: {name}}}"), "");
    }
    manifest += &route("all", "", &rules);
    let system = SystemFaults::build();
    let settings = Settings { manifest: &manifest, variables: &system.variables(), ..Settings::default() };
    let gateway = Gateway::with(settings).await;

    for (cause, _, reason) in rows {
        let response = gateway.send(&TestRequest::chat(cause)).await.expect(502);
        assert!(response.text().contains(reason) && !response.text().contains("127.0.0.1"), "{response:?}");
        let backend = format!("default/{}", cause.replace('_', "-"));
        let series = format!(r#"tollgate_upstream_failures_total{{backend="{backend}",cause="{cause}"}}"#);
        assert!(metric(&gateway, &series).await >= 1.0, "{series}");
        let is_warning = |line: &&str| line.contains("WARN") && line.contains(&format!("cause={cause}"));
        let warnings = || gateway.process.output().lines().filter(is_warning).count();
        until("the warning", async || (warnings() > 0).then_some(())).await;
    }
}

#[tokio::test]
async fn plain_http_to_a_tls_port_is_named_and_free() {
    let acceptor = Authority::new().sign(&["localhost"]).acceptor(&["http/1.1"]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let backend = openai("one", &listener.local_addr().unwrap().to_string());
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            assert!(acceptor.accept(socket).await.is_err());
        }
    });
    let provider = MockProvider::start(&[]).await;
    let rules = rule("gpt", "{name: one}", "") + &rule("later", "{name: two}", "");
    let manifest =
        [GATEWAY, &backend, &openai("two", &provider.address()), &route("all", "", &rules)].concat();
    let gateway = Gateway::start(&manifest).await;
    let response = gateway.send(&TestRequest::chat("gpt")).await.expect(502);
    gateway.send(&TestRequest::chat("later")).await.expect(200);
    let later = gateway.ledger_row("later", 1).await;
    assert_eq!(gateway.admin_json("/v1/ledger").await["rows"], json!([later]));
    assert!(response.text().contains("could not be reached: it expects TLS"), "{response:?}");
}

#[tokio::test]
async fn a_server_that_is_slow_to_read_a_large_request_keeps_its_connection() {
    /// This is longer than a vanished backend is waited for.
    const PAUSE: Duration = Duration::from_secs(36);
    let provider = MockProvider::start(&[]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let backend = openai("one", &listener.local_addr().unwrap().to_string());
    let address = provider.address();
    // Only one connection is accepted, so a retry would fail.
    tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        drop(listener);
        tokio::time::sleep(PAUSE).await;
        let mut provider = TcpStream::connect(address).await.unwrap();
        let _closed = tokio::io::copy_bidirectional(&mut socket, &mut provider).await;
    });
    let manifest = [GATEWAY, &backend, &route("all", "", &rule("gpt", "{name: one}", ""))].concat();
    let gateway = Gateway::start(&manifest).await;
    let messages = json!([{"role": "user", "content": "some words ".repeat(100_000)}]);
    gateway.send(&TestRequest::chat("gpt").with("messages", messages).simulate("tokens=1")).await.expect(200);
}

#[tokio::test]
async fn silent_connections_send_keepalive_probes() {
    /// In `/proc/net/tcp`, the timer 2 is that of keepalive. Its time is in hundredths of a second.
    fn keepalive_s(fields: &[&str]) -> Option<u64> {
        Some(u64::from_str_radix(fields[5].strip_prefix("02:")?, 16).ok()? / 100)
    }

    let provider = MockProvider::start(&[]).await;
    let gateway = Gateway::start(&routes(&provider)).await;
    let _stream = gateway.client.open(&TestRequest::chat("gpt").streamed().simulate("stall@3")).await;
    // The column 1 has the local address, and 2 the remote one.
    for (column, port) in [(1, gateway.client.address.port()), (2, provider.port())] {
        until("a keepalive timer of at most a minute", async || {
            let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
            let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            rows.find(|fields| {
                fields[column].ends_with(&format!(":{port:04X}"))
                    && keepalive_s(fields).is_some_and(|s| s <= 60)
            })
            .map(drop)
        })
        .await;
    }
}
