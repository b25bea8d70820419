//! Upstreams that compress responses although asked not to. Such responses are decompressed, metered, translated and
//! streamed without delay.

use std::io::Write;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::json;
use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, TestRequest};

const BODY: &str = r#"{"id":"c","object":"chat.completion","created":1,"model":"m","choices":[{"index":0,"message":{"role":"assistant","content":"two words"},"finish_reason":"stop"}],"usage":{"prompt_tokens":11,"completion_tokens":2,"total_tokens":13}}"#;
/// Each is flushed before the next begins.
const EVENTS: [&str; 4] = [
    r#"{"id":"c","object":"chat.completion.chunk","created":1,"model":"m","choices":[{"index":0,"delta":{"role":"assistant","content":"two"},"finish_reason":null}]}"#,
    r#"{"id":"c","object":"chat.completion.chunk","created":1,"model":"m","choices":[{"index":0,"delta":{"content":" words"},"finish_reason":"stop"}]}"#,
    r#"{"id":"c","object":"chat.completion.chunk","created":1,"model":"m","choices":[],"usage":{"prompt_tokens":11,"completion_tokens":2,"total_tokens":13}}"#,
    "[DONE]",
];

/// The same bodies, compressed by the reference Brotli encoder.
const BROTLI_BODY: &str = "G+UAQIzDdKM9f4RyjCYZQXNL/fIHpy2KDNGgYWzoxLDUYenTubVMKI0RoBASDN2c7TM5TdkY1ItRSOq/G5LiN9wnDkEt8lx7fwmhJAykUOVEkW0F6wBsMYX0g4Gqji40GXPQ/3qsmA5z6pnUAOuXt/Bl29tTS+u59fSSksE0Q86BI1WxZywP";
const BROTLI_EVENTS: &str = "C1IAgIzCtr1RvkUIZ7XJCJpbquPoY6umKiIyw0TUMjE8tg6LQl+dHLCfT81rCztnRZ5B4CYLiWhThgfjn1I4djRxDp2+jczFzq2/9ykLRM29jkt6K+ZgUZQUJAmRBb7hgvtkfI+HVK6xGiDWv3wzALAEgF5CBBxy4HB7Km0JU+CQw+8KRYF20dNpbsnS7cEA4AQAw3Fgx4J/0E0JRg4GG3CeYLz8/fUGR6e72uT6uMGBBogVvEBg6yAL425wCUYFcTL/7xDiMq7t0uZ6ObRnukUW/yhmmD8YaACAX1JhqysJUUST4qQlqEV+DAM=";
/// The length of the first event in `BROTLI_EVENTS`.
const FIRST_OF_BROTLI: usize = 112;

fn gzip(chunks: &[String]) -> (Vec<u8>, usize) {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let mut first = 0;
    for chunk in chunks {
        encoder.write_all(chunk.as_bytes()).unwrap();
        encoder.flush().unwrap();
        first = if first == 0 { encoder.get_ref().len() } else { first };
    }
    (encoder.finish().unwrap(), first)
}

fn events() -> Vec<String> {
    EVENTS.iter().map(|data| format!("data: {data}\n\n")).collect()
}

/// An upstream that answers with this status, encoding and content type.
async fn upstream(
    (status, encoding, kind): (&str, &str, &str),
    body: &[u8],
    then: Then,
) -> (Canned, Gateway) {
    let head = format!(
        "HTTP/1.1 {status}\r\ncontent-type: {kind}\r\ncontent-encoding: {encoding}\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n",
        body.len()
    );
    let end: &[u8] = if then == Then::Close { b"\r\n0\r\n\r\n" } else { b"\r\n" };
    let canned = Canned::start_bytes([head.as_bytes(), body, end].concat().leak(), then).await;
    let manifest = GATEWAY.to_owned()
        + &openai("packer", &canned.address)
        + &route("all", "", &rule("m", "{name: packer}", ""));
    (canned, Gateway::start(&manifest).await)
}

#[tokio::test]
async fn compressed_responses_are_decompressed_and_metered() {
    let brotli = |text: &str| STANDARD.decode(text).unwrap();
    let whole = "application/json";
    let streamed = "text/event-stream";
    #[rustfmt::skip]
    let cases = [
        ("gzip", whole,    gzip(&[BODY.to_owned()]).0),
        ("br",   whole,    brotli(BROTLI_BODY)),
        ("GZIP", streamed, gzip(&events()).0),
        ("br",   streamed, brotli(BROTLI_EVENTS)),
    ];
    for (encoding, kind, body) in cases {
        let (_running, gateway) = upstream(("200 OK", encoding, kind), &body, Then::Close).await;
        let ask = |ask: TestRequest| if kind == streamed { ask.streamed().include_usage() } else { ask };
        let response = gateway
            .send(&ask(TestRequest::chat("m")).header("accept-encoding", "gzip, br"))
            .await
            .expect(200);
        assert_eq!(response.header("content-encoding"), None, "{encoding} {kind}");
        let expected = if kind == streamed { events().concat() } else { BODY.to_owned() };
        assert_eq!(response.text(), expected, "{encoding} {kind}");
        let translated = TestRequest::messages("m");
        let translated = if kind == streamed { translated.streamed() } else { translated };
        let translated = gateway.send(&translated).await.expect(200);
        assert!(translated.text().contains("two"), "{encoding} {kind}: {}", translated.text());
        let row = gateway.ledger_row("m", 2).await;
        assert_eq!(
            (&row["usage"]["input"], &row["usage"]["output"]),
            (&json!(22), &json!(4)),
            "{encoding} {kind}"
        );
        assert_eq!(row["estimated_requests"], 0, "{encoding} {kind}: {row}");
    }
}

#[tokio::test]
async fn a_compressed_event_is_forwarded_immediately() {
    let (gzipped, first) = gzip(&events());
    let brotli = STANDARD.decode(BROTLI_EVENTS).unwrap();
    for (encoding, body) in [("gzip", &gzipped[..first]), ("br", &brotli[..FIRST_OF_BROTLI])] {
        let head = ("200 OK", encoding, "text/event-stream");
        let (_running, gateway) = upstream(head, body, Then::Stall).await;
        let mut stream = gateway.client.open(&TestRequest::chat("m").streamed()).await;
        let chunk = stream.next_chunk().await.unwrap().unwrap();
        assert_eq!(chunk, events()[0].as_bytes(), "{encoding}");
    }
}

#[tokio::test]
async fn a_decompression_failure_is_an_upstream_error() {
    let (gzipped, _) = gzip(&[BODY.to_owned()]);
    let error = gzip(&[r#"{"error":{"message":"too long","type":"invalid_request_error"}}"#.to_owned()]).0;
    // The compression ratio is about 1,000 to 1.
    let bomb = gzip(&vec!["\0".repeat(1 << 20); 80]).0;
    #[rustfmt::skip]
    let cases = [
        // status              encoding  body                             status  word
        ("400 Bad Request",    "gzip",   &error[..],                      400,    "too long"),
        ("400 Bad Request",    "zstd",   &error[..],                      400,    "without a body"),
        ("200 OK",             "zstd",   &gzipped[..],                    502,    "unexpected Content-Encoding"),
        ("200 OK",             "gzip",   &gzipped[..gzipped.len() - 20],  502,    "packer"),
        ("200 OK",             "br",     &gzipped[..],                    502,    "packer"),
        ("200 OK",             "gzip",   &bomb[..],                       502,    "packer"),
    ];
    for (status_line, encoding, body, status, word) in cases {
        let (_running, gateway) =
            upstream((status_line, encoding, "application/json"), body, Then::Close).await;
        // A translated response is read completely before the gateway responds.
        let response = gateway.send(&TestRequest::messages("m")).await.expect(status).json();
        let message = response["error"]["message"].as_str().unwrap();
        assert!(message.contains(word), "{status_line} {encoding}: {message}");
    }
}
