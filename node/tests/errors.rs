//! Errors before a response starts: the status, the format in the client's dialect, request IDs, and whether the SDK
//! should retry. `broken_responses.rs` covers later failures.

use std::time::{Duration, Instant};

use http::Method;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, TestResponse, until};

const MAX_BODY: usize = 4_096;

struct Fixture {
    mock_provider: MockProvider,
    gateway: Gateway,
}

async fn setup(arguments: &[&str]) -> Fixture {
    let mock_provider = MockProvider::start(&[]).await;
    let rules = [
        rule("gpt", "{name: openai}", ""),
        rule("claude", "{name: anthropic}", ""),
        rule("gpt-hurried", "{name: openai}", "timeouts: {request: 1s}"),
        rule("claude-hurried", "{name: anthropic}", "timeouts: {request: 1s}"),
        rule("gpt-nowhere", "{name: nowhere}", ""),
    ];
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &anthropic("anthropic", &mock_provider.address())
        + &openai("nowhere", "127.0.0.1:1")
        + &route("all", "", &rules.concat());
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    Fixture { mock_provider, gateway }
}

/// Checks that a response is a refusal in the client's dialect, and returns its message.
#[track_caller]
fn refusal(response: &TestResponse, anthropic: bool) -> String {
    assert!(!response.truncated, "{response:?}");
    let id = response.header("x-tollgate-request-id").expect("our id");
    let own = if anthropic { "request-id" } else { "x-request-id" };
    assert_eq!(response.header(own), Some(id), "{response:?}");
    assert_eq!(response.header("content-type"), Some("application/json"));
    let body = response.json();
    let error = &body["error"];
    let has = |name: &str| error.as_object().unwrap().contains_key(name);
    assert!(error["type"].is_string(), "{body}");
    if anthropic {
        assert_eq!(body["type"], "error", "{body}");
        assert!(body["request_id"].is_string() && !has("code"), "{body}");
    } else {
        assert!(has("param") && has("code"), "{body}");
        assert!(body.get("type").is_none(), "{body}");
    }
    error["message"].as_str().unwrap().to_owned()
}

/// Many clients send the whole body before they read, and must still receive the error.
#[tokio::test]
async fn an_unread_upload_still_gets_its_error() {
    let Fixture { gateway, mock_provider: _running } = setup(&["--max-body", &MAX_BODY.to_string()]).await;
    let body = vec![b' '; 8 << 20]; // More than the kernel's buffers hold.
    let length = format!("content-length: {}", body.len());
    let coded = format!("{length}\r\ncontent-encoding: zstd");
    let chunked = [format!("{:x}\r\n", body.len()).as_bytes(), &body, b"\r\n0\r\n\r\n"].concat();
    #[rustfmt::skip]
    let cases = [
        // path                  headers                       body      answer
        ("/v1/chat/completions", length.as_str(),              &body,    "HTTP/1.1 413 "), // its length alone is too much
        ("/v1/messages",         "transfer-encoding: chunked", &chunked, "HTTP/1.1 413 "), // too much once it is read
        ("/v1/messages",         coded.as_str(),               &body,    "HTTP/1.1 415 "),
        ("/v1/no-such-path",     length.as_str(),              &body,    "HTTP/1.1 404 "),
    ];
    for (path, headers, body, expected) in cases {
        let head = format!("POST {path} HTTP/1.1\r\nhost: gateway.test\r\n{headers}\r\n\r\n");
        let mut stream = TcpStream::connect(gateway.client.address).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(body).await.unwrap_or_else(|error| panic!("{path}, {headers}: {error}"));
        let mut response = String::new();
        let read = stream.read_to_string(&mut response).await;
        assert!(read.is_ok(), "{path}, {headers}: {read:?}");
        assert!(response.starts_with(expected) && response.contains("\"error\""), "{path}: {response}");
    }
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let Fixture { gateway, mock_provider: _running } = setup(&["--max-body", &MAX_BODY.to_string()]).await;
    let large = " ".repeat(MAX_BODY + 1);
    let chat = |body: &str| TestRequest::post("/v1/chat/completions", body.to_owned());
    let message = |body: &str| {
        TestRequest::post("/v1/messages", body.to_owned()).header("anthropic-version", "2023-06-01")
    };
    let method = |method: Method, request: TestRequest| TestRequest { method, ..request };
    #[rustfmt::skip]
    let cases = [
        // request                                                      status words of the message        why
        (chat("{\"model\": \"gpt\",\n  \"messages\": oops}"),             400, vec!["line 2", "column 15"], "where it is wrong is said"),
        (message("{\"model\": \"gpt\",\n  \"messages\": oops}"),          400, vec!["line 2", "column 15"], "where it is wrong is said"),
        (chat(""),                                                      400, vec!["line 1", "EOF"],       "nothing at all"),
        (message(""),                                                   400, vec!["line 1", "EOF"],       "nothing at all"),
        (chat("[1, 2]"),                                                400, vec!["object"],              "not an object"),
        (message("\"gpt\""),                                            400, vec!["object"],              "not an object"),
        (chat("{\"messages\": []}"),                                    400, vec!["model"],               "no model"),
        (message("{\"messages\": []}"),                                 400, vec!["model"],               "no model"),
        (TestRequest::chat("gpt").with("stream", "yes"),                        400, vec!["stream", "boolean"],   "a boolean it must be"),
        (TestRequest::messages("claude").with("stream", 1),                     400, vec!["stream", "boolean"],   "a boolean it must be"),
        (TestRequest::chat("unheard-of"),                                       404, vec!["unheard-of"],          "no route"),
        (TestRequest::messages("unheard-of"),                                   404, vec!["unheard-of"],          "no route"),
        (TestRequest::chat(&"m".repeat(256)),                                   404, vec!["no route"],            "as long as names may be"),
        (TestRequest::messages(&"m".repeat(256)),                               404, vec!["no route"],            "as long as names may be"),
        (TestRequest::chat(&"m".repeat(257)),                                   400, vec!["model", "257", "256"], "one byte more"),
        (TestRequest::messages(&"m".repeat(257)),                               400, vec!["model", "257", "256"], "one byte more"),
        (TestRequest::chat(&"é".repeat(129)),                                   400, vec!["258", "256"],          "bytes count"),
        (TestRequest::post("/v1/chats", "{}"),                                  404, vec!["/v1/chats", "/v1/chat/completions"], "no such path"),
        (TestRequest::post("/v1/chats", "{}").header("anthropic-version", "2023-06-01"), 404, vec!["/v1/chats"],  "no such path, asked by Anthropic's SDK"),
        (method(Method::GET, TestRequest::chat("gpt")),                         405, vec!["POST", "GET"],         "only POST"),
        (method(Method::PUT, TestRequest::messages("claude")),                  405, vec!["POST", "PUT"],         "only POST"),
        (chat(&large),                                                  413, vec!["4096"],                "the limit is said"),
        (message(&large),                                               413, vec!["4096"],                "the limit is said"),
        (TestRequest::chat("gpt").header("content-encoding", "zstd"),           415, vec!["zstd"],                "could not be read here"),
        (TestRequest::messages("claude").header("content-encoding", "zstd"),    415, vec!["zstd"],                "could not be read here"),
        (TestRequest::post("/v1/embeddings", r#"{"model": "claude", "input": "x"}"#), 422, vec!["embeddings", "Anthropic"], "Anthropic has none"),
        (TestRequest::post("/v1/completions", r#"{"model": "claude", "prompt": "x"}"#), 422, vec!["completions", "Anthropic"], "not translated"),
        (TestRequest::chat("claude").with("logit_bias", serde_json::json!({"1": 2})), 422, vec!["logit_bias"],    "dropping it would change the answer"),
        (TestRequest::chat("claude").with("grammar", true),                     422, vec!["grammar"],             "a constraint"),
        (TestRequest::messages("gpt").with("grammar", true),                    422, vec!["grammar"],             "a constraint"),
    ];
    for (request, status, words, why) in cases {
        let response = gateway.send(&request).await;
        let anthropic = request.headers.iter().any(|(name, _)| name == "anthropic-version");
        assert_eq!(response.status, status, "{why}: {request:?} {response:?}");
        let message = refusal(&response, anthropic);
        for word in words {
            assert!(message.contains(word), "{why}: {word} in {message}");
        }
        assert_eq!(response.header("x-should-retry"), Some("false"), "{why}");
    }
}

#[tokio::test]
async fn fields_at_fault_are_named() {
    let Fixture { gateway, mock_provider: _running } = setup(&[]).await;
    #[rustfmt::skip]
    let cases = [
        (TestRequest::chat("unheard-of"),                  "model",    Value::from("model_not_found")),
        (TestRequest::chat("gpt").with("model", 7),        "model",    Value::Null),
        (TestRequest::chat("gpt").with("stream", "yes"),   "stream",   Value::Null),
        (TestRequest::chat("claude").with("grammar", 1),   "grammar",  Value::Null),
    ];
    for (request, param, code) in cases {
        let error = gateway.send(&request).await.json()["error"].take();
        assert_eq!(error["param"], param, "{error}");
        if !code.is_null() {
            assert_eq!(error["code"], code, "{error}");
        }
    }
    let types = [
        (TestRequest::messages("unheard-of"), "not_found_error"),
        (TestRequest::messages("gpt").with("grammar", 1), "invalid_request_error"),
    ];
    for (request, name) in types {
        assert_eq!(gateway.send(&request).await.json()["error"]["type"], name);
    }
}

/// The limit also applies to a body without a `Content-Length`.
#[tokio::test]
async fn a_chunked_body_over_the_limit() {
    let Fixture { gateway, mock_provider: _running } = setup(&["--max-body", &MAX_BODY.to_string()]).await;
    let mut bytes =
        b"POST /v1/chat/completions HTTP/1.1\r\nhost: gateway.test\r\ntransfer-encoding: chunked\r\n\r\n"
            .to_vec();
    for _ in 0..8 {
        bytes.extend(format!("3e8\r\n{}\r\n", " ".repeat(1_000)).bytes());
    }
    let response = gateway.client.raw(&bytes, |read| read.contains("bytes\"")).await;
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
    assert!(response.contains("4096"), "{response}");
}

/// A provider's error keeps its status and is translated into the client's dialect.
#[tokio::test]
async fn upstream_errors_keep_their_status() {
    let Fixture { gateway, mock_provider } = setup(&[]).await;
    for anthropic in [false, true] {
        let request = if anthropic { TestRequest::messages } else { TestRequest::chat };
        for model in ["gpt", "claude"] {
            for status in [400, 403, 404, 413, 422] {
                let response = gateway.send(&request(model).simulate(&status.to_string())).await;
                assert_eq!(response.status, status, "{model}: {response:?}");
                let message = refusal(&response, anthropic);
                assert!(message.starts_with("simulated failure: "), "{message}");
            }
            let before = mock_provider.request_count(model).await;
            assert_eq!(before % 5, 0, "none of these is tried twice");

            // An intermediate proxy's HTML error page is not in any dialect.
            let response = gateway.send(&request(model).simulate("html502")).await;
            assert_eq!(response.status, 502, "{response:?}");
            let message = refusal(&response, anthropic);
            assert!(message.contains("502"), "{message}");
            assert_eq!(mock_provider.request_count(model).await, before + 2, "a 502 is retried");
            mock_provider.play("").await;
        }
    }
}

#[tokio::test]
async fn unreachable_upstreams() {
    let Fixture { gateway, mock_provider: _running } = setup(&[]).await;
    for (request, anthropic) in [
        (TestRequest::chat("gpt-nowhere"), false),
        (TestRequest::messages("gpt-nowhere"), true),
        (TestRequest::chat("gpt").simulate("drop"), false),
        (TestRequest::messages("claude").simulate("drop"), true),
    ] {
        let response = gateway.send(&request).await;
        assert_eq!(response.status, 502, "{response:?}");
        let message = refusal(&response, anthropic);
        assert!(!message.contains("127.0.0.1"), "upstream addresses must not leak: {message}");
    }
}

/// Clients follow redirects by themselves: one that is passed on would lead them around the gateway.
#[tokio::test]
async fn redirects_are_not_forwarded() {
    const FOUND: &str = "HTTP/1.1 302 Found\r\nlocation: http://internal.test/\r\ncontent-length: 0\r\n\r\n";
    let upstream = Canned::start(FOUND, Then::Close).await;
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &upstream.address)
        + &anthropic("anthropic", &upstream.address)
        + &route("all", "", &(rule("gpt", "{name: openai}", "") + &rule("claude", "{name: anthropic}", "")));
    let gateway = Gateway::start(&manifest).await;
    for model in ["gpt", "claude"] {
        for (request, anthropic) in [(TestRequest::chat(model), false), (TestRequest::messages(model), true)]
        {
            let response = gateway.send(&request).await;
            assert_eq!((response.status, response.header("location")), (502, None), "{response:?}");
            let message = refusal(&response, anthropic);
            assert!(message.contains("302") && !message.contains("internal.test"), "{message}");
        }
    }
}

#[tokio::test]
async fn upstreams_that_never_answer() {
    let Fixture { gateway, mock_provider } = setup(&[]).await;
    for (request, anthropic) in [
        (TestRequest::chat("gpt-hurried"), false),
        (TestRequest::chat("claude-hurried"), false),
        (TestRequest::messages("claude-hurried").streamed(), true),
        (TestRequest::messages("gpt-hurried"), true),
    ] {
        let started = Instant::now();
        let response = gateway.send(&request.simulate("hang")).await;
        let took = started.elapsed();
        assert_eq!(response.status, 504, "{response:?}");
        refusal(&response, anthropic);
        assert!(took >= Duration::from_millis(990), "{took:?}");
    }
    for model in ["gpt-hurried", "claude-hurried"] {
        assert_eq!(mock_provider.request_count(model).await, 2, "their time was up: no second try");
    }
    until("the calls to be given up", async || (mock_provider.total().await["cancelled"] == 4).then_some(()))
        .await;
}

#[tokio::test]
async fn requests_beyond_max_running_get_503() {
    let Fixture { gateway, mock_provider } = setup(&["--max-running", "1"]).await;
    let address = gateway.client;
    let hanging = tokio::spawn(async move { address.send(&TestRequest::chat("gpt").simulate("hang")).await });
    until("the first to hang", async || (mock_provider.request_count("gpt").await == 1).then_some(())).await;
    for (request, anthropic) in [(TestRequest::chat("gpt"), false), (TestRequest::messages("claude"), true)] {
        let response = gateway.send(&request).await;
        assert_eq!(response.status, 503, "{response:?}");
        assert_eq!(response.header("retry-after"), Some("1"));
        assert_eq!(response.header("x-should-retry"), None);
        refusal(&response, anthropic);
    }
    let ready = gateway.admin.send(&TestRequest::get("/readyz")).await;
    assert_eq!(ready.status, 503, "{ready:?}");
    gateway.send(&TestRequest::get("/v1/models")).await.expect(200);

    hanging.abort(); // The client disconnects, which frees its permit for later requests.
    for streamed in [false, true, false] {
        until("the permit to be free", async || {
            let response = gateway.send(&TestRequest::chat("gpt").with("stream", streamed)).await;
            (response.status == 200).then_some(())
        })
        .await;
    }
}

/// A ClientTrafficPolicy says how large a request may be, for all of a Gateway or one listener.
#[tokio::test]
async fn a_policy_says_how_large_a_body_may_be() {
    let mock_provider = MockProvider::start(&[]).await;
    let listeners = "listeners: [{name: http, protocol: HTTP, port: 1975}, \
                     {name: small, protocol: HTTP, port: 1975, hostname: small.test}]";
    let target = "{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate";
    let policy = |name: &str, section: &str, bytes: &str| {
        format!(
            "---\napiVersion: gateway.envoyproxy.io/v1alpha1\nkind: ClientTrafficPolicy\nmetadata: {{name: {name}}}\n\
             spec: {{targetRefs: [{target}{section}}}], connection: {{bufferLimit: {bytes}}}}}\n"
        )
    };
    let manifest = GATEWAY.replace("listeners: [{name: http, protocol: HTTP, port: 1975}]", listeners)
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt", "{name: openai}", ""))
        + &policy("all", "", "8Ki")
        + &policy("one", ", sectionName: small", "2048");
    let arguments = ["--max-body", "4096", "--body-memory", "65536"];
    let settings = Settings { manifest: &manifest, arguments: &arguments, ..Settings::default() };
    let gateway = Gateway::with(settings).await;
    let of = |bytes: usize, host: &str| {
        TestRequest::chat("gpt").with("user", "x".repeat(bytes)).header("host", host)
    };
    let rows = [
        (6_000, "gateway.test", 200, "", "more than the node's own bound"),
        (9_000, "gateway.test", 413, "8192", "more than the policy's"),
        (1_000, "small.test", 200, "", "less than the listener's"),
        (3_000, "small.test", 413, "2048", "more than the listener's"),
    ];
    for (bytes, host, status, limit, why) in rows {
        let response = gateway.send(&of(bytes, host)).await;
        assert_eq!(response.status, status, "{why}: {response:?}");
        assert!(status == 200 || refusal(&response, false).contains(limit), "{why}: {response:?}");
    }
}

/// Incomplete bodies and bodies kept for retries share one memory limit.
#[tokio::test]
async fn bodies_beyond_the_memory_limit_get_503() {
    let arguments = ["--max-body", "4096", "--body-memory", "4096"];
    let Fixture { gateway, mock_provider } = setup(&arguments).await;
    let large = |request: TestRequest| request.with("user", "x".repeat(3_000));
    let address = gateway.client;
    let hang = large(TestRequest::chat("gpt")).simulate("hang");
    let hanging = tokio::spawn(async move { address.send(&hang).await });
    until("the first to hang", async || (mock_provider.request_count("gpt").await == 1).then_some(())).await;
    for (request, anthropic) in [(TestRequest::chat("gpt"), false), (TestRequest::messages("claude"), true)] {
        let response = gateway.send(&large(request.clone())).await;
        assert_eq!(response.status, 503, "{response:?}");
        assert_eq!(response.header("retry-after"), Some("1"));
        let message = refusal(&response, anthropic);
        assert!(message.contains("4096"), "{message}");
        assert_eq!(gateway.logged(&response).await["end"], "no_room");
        gateway.send(&request).await.expect(200); // A small one still fits.
    }

    hanging.abort();
    until("room", async || {
        (gateway.send(&large(TestRequest::chat("gpt"))).await.status == 200).then_some(())
    })
    .await;
    // A request's body is released once its response starts.
    let request = large(TestRequest::chat("gpt")).streamed().simulate("stall@3");
    let mut stream = gateway.client.open(&request).await;
    stream.next_chunk().await.unwrap().unwrap();
    gateway.send(&large(TestRequest::chat("gpt"))).await.expect(200);
}

/// An incomplete body counts with the bytes received so far.
#[tokio::test]
async fn a_partial_body_counts_towards_the_memory_limit() {
    let arguments = ["--max-body", "4096", "--body-memory", "4096"];
    let Fixture { gateway, mock_provider: _running } = setup(&arguments).await;
    let mut half = TcpStream::connect(gateway.client.address).await.unwrap();
    let head = "POST /v1/chat/completions HTTP/1.1\r\nhost: gateway.test\r\ncontent-length: 4000\r\n\r\n";
    half.write_all(head.as_bytes()).await.unwrap();
    let large = TestRequest::chat("gpt").with("user", "x".repeat(3_000));
    gateway.send(&large).await.expect(200); // Announced only: that takes no memory.
    half.write_all(&[b' '; 2_000]).await.unwrap();
    let status = async |wanted: u16| (gateway.send(&large).await.status == wanted).then_some(());
    until("no room", async || status(503).await).await;
    drop(half);
    until("room", async || status(200).await).await;
}

#[tokio::test]
async fn body_memory_below_max_body_is_a_startup_error() {
    let arguments = ["run", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--body-memory", "4096"];
    let (code, output) = Process::run(&arguments, &[]).await;
    assert_eq!(code, 1, "{output}");
    assert!(output.contains("--body-memory 4096") && output.contains("--max-body 33554432"), "{output}");
}
