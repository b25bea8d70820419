//! Less common forms of a request: a compressed body, a key in the query, a WebSocket handshake.

use hyper::body::Bytes;
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::mock::{Mock, Script, gzip};
use tollgate_harness::{Gateway, TestRequest};

async fn start() -> (Gateway, Mock) {
    let mock = Mock::start(|_| Script::json(200, Format::Chat.response("hello"))).await;
    let manifest = GATEWAY.to_owned()
        + &openai("b", &mock.address.to_string())
        + &route("all", "", &rule("m", "{name: b}", ""))
        + "---\nkind: Consumer\nmetadata: {name: alice}\nspec: {apiKeys: [{key: sk-alice}]}\n";
    (Gateway::start(&manifest).await, mock)
}

#[tokio::test]
async fn a_gzip_body_is_limited_after_decompression() {
    let (gateway, mock) = start().await;
    let plain = Format::Chat.request("m", &"word ".repeat(100_000), false);
    let packed = gzip(&plain.body);
    let in_two_members = Bytes::from([gzip(&plain.body[..9]), gzip(&plain.body[9..])].concat());
    let too_large = Bytes::from(gzip(&vec![b' '; 1 << 20]).repeat(33));
    #[rustfmt::skip]
    let rows = [
        ("gzip", "sk-alice", packed.clone(),                   200, "hello"),
        ("GZIP", "sk-alice", in_two_members,                   200, "hello"),
        ("gzip", "sk-alice", packed.slice(..packed.len() - 4), 400, "invalid gzip"),
        ("gzip", "sk-alice", plain.body.clone(),               400, "invalid gzip"),
        ("gzip", "sk-alice", too_large,                        413, "limit"),
        ("gzip", "sk-wrong", Bytes::from("never read"),        401, "key"),
        ("zstd", "sk-alice", packed,                           415, "zstd"),
    ];
    for (encoding, key, body, status, word) in rows {
        let request = TestRequest { body, ..plain.clone() }
            .header("content-encoding", encoding)
            .header("x-api-key", key);
        assert!(gateway.send(&request).await.expect(status).text().contains(word), "{word}");
        let received = mock.take_requests();
        assert_eq!(received.len(), usize::from(status == 200));
        assert!(
            received
                .iter()
                .all(|one| *one.body() == plain.body && !one.headers().contains_key("content-encoding"))
        );
    }
}

#[tokio::test]
async fn a_key_in_the_query_authenticates_and_is_not_forwarded() {
    let (gateway, mock) = start().await;
    let request = Format::Gemini.request("m", &"word ".repeat(100_000), false);
    let with_key = |key: &str| TestRequest { path: format!("{}?key={key}", request.path), ..request.clone() };
    gateway.send(&TestRequest::get("/v1beta/models?key=sk-wrong")).await.expect(401);
    gateway.send(&TestRequest::get("/v1beta/models?key=sk%2Dalice")).await.expect(200);
    let line = gateway.logged(&gateway.send(&with_key("sk-alice")).await.expect(200)).await;
    assert_eq!(line["consumer"], "default/alice");
    assert!(!format!("{line} {:?}", mock.take_requests()).contains("sk-alice"));
}

#[tokio::test]
async fn an_incomplete_websocket_handshake_gets_426() {
    let (gateway, _mock) = start().await;
    for path in ["/v1/responses", "/responses"] {
        gateway
            .send(&TestRequest::get(path).header("connection", "Upgrade").header("upgrade", "WebSocket"))
            .await
            .expect(426);
        gateway.send(&TestRequest::get(path)).await.expect(405);
    }
}
