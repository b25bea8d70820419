//! Google Cloud: Gemini and Claude for every client dialect, Gemini clients with every backend, and access tokens.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use tollgate_harness::gateway::Settings;
use tollgate_harness::google::{TokenEndpoint, backends};
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const GEMINI: &str = "gemini-3-pro-preview";
const CLAUDE: &str = "claude-sonnet-4-5@20250929";
const HOUR: u64 = 3_600;
/// Longer than a response takes, shorter than the wait for a token.
const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

struct Fixture {
    mock_provider: MockProvider,
    tokens: TokenEndpoint,
    gateway: Gateway,
}

/// `fields` extends the policy and `rules` extends the route.
async fn setup(expires_in: u64, fields: &str, rules: &str) -> Fixture {
    let mock_provider = MockProvider::start(&[]).await;
    let tokens = TokenEndpoint::start(expires_in).await;
    let address = mock_provider.address();
    let of_google = rule(GEMINI, "{name: gemini}", "") + &rule(CLAUDE, "{name: claude}", "");
    let of_others = rule("gpt", "{name: openai}", "") + &rule("sonnet", "{name: anthropic}", "");
    let manifest = GATEWAY.to_owned()
        + &backends(&address)
        + &tokens.policy(&["gemini", "claude"], fields)
        + &openai("openai", &address)
        + &anthropic("anthropic", &address)
        + &route("all", "", &(of_google + &of_others + rules));
    let gateway = Gateway::start(&manifest).await;
    Fixture { mock_provider, tokens, gateway }
}

/// A Gemini client's request.
fn generate(model: &str, stream: bool) -> TestRequest {
    let verb = if stream { "streamGenerateContent?alt=sse" } else { "generateContent" };
    let contents = json!({"contents": [{"role": "user", "parts": [{"text": "How much is the fish?"}]}]});
    TestRequest::post(&format!("/v1beta/models/{model}:{verb}"), contents.to_string())
}

/// The text and the reported output tokens of a response in any dialect.
fn read(response: &TestResponse) -> (String, u64) {
    let unary = response.header("content-type").unwrap().starts_with("application/json");
    let chunks = if unary {
        vec![response.json()]
    } else {
        response.events().iter().map(tollgate_harness::client::Event::json).collect()
    };
    let mut text = String::new();
    let mut output = 0;
    for chunk in &chunks {
        let pointers = [
            "/choices/0/message/content",
            "/choices/0/delta/content",
            "/content/0/text",
            "/delta/text",
            "/candidates/0/content/parts/0/text",
            "/output/0/content/0/text",
            "/delta",
        ];
        text.extend(pointers.iter().filter_map(|pointer| chunk.pointer(pointer)?.as_str()));
        let pointers = [
            "/usage/completion_tokens",
            "/usage/output_tokens",
            "/response/usage/output_tokens",
            "/usageMetadata/candidatesTokenCount",
        ];
        output =
            pointers.iter().filter_map(|pointer| chunk.pointer(pointer)?.as_u64()).max().unwrap_or(output);
    }
    (text, output)
}

#[tokio::test]
async fn every_client_is_served_by_every_backend() {
    let Fixture { mock_provider, tokens, gateway } = setup(HOUR, "", "").await;
    let google = "/v1/projects/a-project/locations/us-central1/publishers";
    #[rustfmt::skip]
    let models = [
        // model  path at the backend, streamed or not
        (GEMINI,   format!("{google}/google/models/{GEMINI}:generateContent"), format!("{google}/google/models/{GEMINI}:streamGenerateContent")),
        (CLAUDE,   format!("{google}/anthropic/models/{CLAUDE}:rawPredict"),   format!("{google}/anthropic/models/{CLAUDE}:streamRawPredict")),
        ("gpt",    "/v1/chat/completions".to_owned(),                          "/v1/chat/completions".to_owned()),
        ("sonnet", "/v1/messages".to_owned(),                                  "/v1/messages".to_owned()),
    ];
    for (model, unary, streamed) in models {
        let mut sent = 0;
        for stream in [false, true] {
            let chat = TestRequest::chat(model).with("stream", stream).include_usage();
            let mut clients =
                vec![chat, TestRequest::messages(model).with("stream", stream), generate(model, stream)];
            if model != "gpt" {
                clients.push(TestRequest::responses(model).with("stream", stream)); // OpenAI supports this API natively.
            }
            for client_request in clients {
                let response = gateway.send(&client_request).await.expect(200);
                let (text, output) = read(&response);
                assert!(
                    text.len() > 20 && output == 20,
                    "{model} {}: {output} of {text}",
                    client_request.path
                );
                let request = mock_provider.last_request().await;
                assert_eq!(
                    request["path"],
                    if stream { &*streamed } else { &*unary },
                    "{}",
                    client_request.path
                );
                if [GEMINI, CLAUDE].contains(&model) {
                    assert_eq!(request["headers"]["authorization"], "Bearer token-1");
                }
                sent += 1;
            }
        }
        let row = gateway.ledger_row(model, sent).await;
        let counted = mock_provider.model(model).await;
        assert_eq!(row["requests"], counted["requests"], "{model}: {row} {counted}");
        assert_eq!(row["usage"]["output"], counted["output_tokens"], "{model}: {row} {counted}");
        assert_eq!(row["usage"]["input"], counted["input_tokens"], "{model}: {row} {counted}");
    }
    let count = TestRequest::post(
        "/v1/messages/count_tokens",
        json!({"messages": [{"role": "user", "content": "x"}]}).to_string(),
    );
    let response = gateway.send(&count.with("model", CLAUDE)).await.expect(200).json();
    assert!(response["input_tokens"].as_u64() > Some(0), "{response}");
    let request = mock_provider.last_request().await;
    assert_eq!(request["path"], format!("{google}/anthropic/models/count-tokens:rawPredict"));
    assert_eq!(tokens.issued(), 1);
}

#[tokio::test]
async fn tool_calls_work_with_and_without_thought_signatures() {
    let Fixture { mock_provider: _running, tokens: _given, gateway } = setup(HOUR, "", "").await;
    let schema = json!({"type": "object", "required": ["fish"], "properties": {"fish": {"type": "string"}}});
    let tool = json!({"type": "function", "function": {"name": "price", "parameters": schema}});
    for stream in [false, true] {
        let client_request =
            TestRequest::chat(GEMINI).with("tools", json!([tool])).with("tool_choice", "required");
        let response = gateway.send(&client_request.with("stream", stream)).await.expect(200);
        let message =
            if stream { joined(&response) } else { response.json()["choices"][0]["message"].clone() };
        assert_eq!(message["tool_calls"][0]["function"]["arguments"], r#"{"fish":"example"}"#, "{message}");
        assert!(message["thinking_blocks"][0]["signature"].as_str().unwrap().starts_with("google:"));
        let mut unsigned = message.clone();
        unsigned.as_object_mut().unwrap().remove("thinking_blocks");
        // The mock provider refuses calls that come back with another's signature, or none.
        for assistant_message in [message, unsigned] {
            let id = assistant_message["tool_calls"][0]["id"].clone();
            let messages = json!([
                {"role": "user", "content": "How much is the fish?"},
                assistant_message,
                {"role": "tool", "tool_call_id": id, "content": "9.99"},
            ]);
            let client_request =
                TestRequest::chat(GEMINI).with("messages", messages).with("tools", json!([tool]));
            let (text, _) = read(&gateway.send(&client_request).await.expect(200));
            assert!(!text.is_empty());
        }
    }
}

/// The message that an OpenAI client assembles from a stream.
fn joined(response: &TestResponse) -> Value {
    let mut message = json!({"role": "assistant", "content": null});
    for event in response.events() {
        let delta = event.json()["choices"][0]["delta"].clone();
        if delta["thinking_blocks"].is_array() {
            message["thinking_blocks"] = delta["thinking_blocks"].clone();
        }
        let Some(call) = delta["tool_calls"].get(0) else { continue };
        if call["id"].is_string() {
            message["tool_calls"] = json!([call]);
        } else {
            let so_far = message["tool_calls"][0]["function"]["arguments"].as_str().unwrap().to_owned();
            let more = call["function"]["arguments"].as_str().unwrap();
            message["tool_calls"][0]["function"]["arguments"] = json!(so_far + more);
        }
    }
    message
}

#[tokio::test]
async fn gemini_clients_get_errors_in_google_format() {
    let Fixture { mock_provider: _running, tokens: _given, gateway } = setup(HOUR, "", "").await;
    let broken = TestRequest::post(&format!("/v1beta/models/{GEMINI}:generateContent"), "{");
    let untranslatable = generate("gpt", false).with("cachedContent", "c");
    #[rustfmt::skip]
    let cases = [
        // ask                                              code status               word
        (generate("nobody", false),                         404, "NOT_FOUND",         "nobody"),
        (broken,                                            400, "INVALID_ARGUMENT",  "JSON"),
        (untranslatable,                                    422, "INVALID_ARGUMENT",  "cachedContent"),
        (generate(GEMINI, false).simulate("429"),           429, "RESOURCE_EXHAUSTED", "simulated"),
        (generate("gpt", false).simulate("429"),            429, "RESOURCE_EXHAUSTED", "simulated"),
        (TestRequest::get("/v1beta/models/nobody"),                 404, "NOT_FOUND",         "nobody"),
    ];
    for (client_request, code, status, word) in cases {
        let response = gateway.send(&client_request).await.expect(code);
        let error = response.json()["error"].take();
        assert_eq!(
            (&error["code"], &error["status"]),
            (&json!(code), &json!(status)),
            "{}: {error}",
            client_request.path
        );
        assert!(error["message"].as_str().unwrap().contains(word), "{error}");
    }
    let listed = gateway.send(&TestRequest::get("/v1beta/models")).await.expect(200).json();
    let names: Vec<_> = listed["models"].as_array().unwrap().iter().map(|model| &model["name"]).collect();
    assert!(names.contains(&&json!(format!("models/{GEMINI}"))), "{listed}");
    let streamed = gateway.send(&generate(GEMINI, true).simulate("error@3")).await.expect(200);
    let last = streamed.events().last().unwrap().json();
    assert_eq!(last["error"]["status"], "UNAVAILABLE", "{last}");
}

/// Without `alt=sse` a stream is one long list, whatever the upstream speaks.
#[tokio::test]
async fn gemini_clients_may_have_their_stream_as_a_list() {
    let Fixture { mock_provider: _running, tokens: _given, gateway } = setup(HOUR, "", "").await;
    for model in [GEMINI, "gpt", "sonnet"] {
        let path = format!("/v1beta/models/{model}:streamGenerateContent");
        let listed =
            gateway.send(&TestRequest { path: path.clone(), ..generate(model, true) }).await.expect(200);
        assert_eq!(listed.header("content-type"), Some("application/json"), "{model}");
        let events = gateway.send(&generate(model, true)).await.expect(200).events();
        let chunks = listed.json().as_array().unwrap().clone();
        assert!(chunks.len() > 3 && chunks.len() == events.len(), "{model}: {chunks:?}");
        assert_eq!(chunks.last().unwrap()["usageMetadata"], events.last().unwrap().json()["usageMetadata"]);

        let broken = TestRequest { path, ..generate(model, true) }.simulate("cut@2");
        let broken = gateway.send(&broken).await.expect(200).json();
        assert!(broken.as_array().unwrap().last().unwrap()["error"]["code"].is_u64(), "{model}: {broken}");
    }
}

#[tokio::test]
async fn tokens_are_renewed_in_the_background_one_at_a_time() {
    let Fixture { mock_provider, tokens, gateway } = setup(2, "", "").await;
    // Renewal needs no requests.
    until("a third token", async || (tokens.issued() >= 3).then_some(())).await;
    tokens.hold(true);
    until("the next exchange", async || (tokens.waiting() > 0).then_some(())).await;
    let before = tokens.issued();
    // The current token expires meanwhile. All requests then wait, and none starts a second exchange.
    until("requests that find no valid token", async || {
        let client_request = TestRequest::chat(GEMINI);
        let hurried = || tokio::time::timeout(SHORT_TIMEOUT, gateway.send(&client_request));
        let waits = futures_util::future::join_all((0..5).map(|_| hurried())).await;
        waits.iter().all(Result::is_err).then_some(())
    })
    .await;
    assert_eq!((tokens.waiting(), tokens.issued()), (1, before));
    tokens.hold(false);
    gateway.send(&TestRequest::chat(GEMINI)).await.expect(200);
    let used = mock_provider.last_request().await["headers"]["authorization"].clone();
    let number: u64 = used.as_str().unwrap().strip_prefix("Bearer token-").unwrap().parse().unwrap();
    assert!(number > before, "{used}");
}

#[tokio::test]
async fn an_expired_token_is_never_used() {
    let elsewhere = rule("anywhere", "{name: gemini, priority: 0}, {name: openai, priority: 1}", "");
    let Fixture { mock_provider, tokens, gateway } = setup(2, "", &elsewhere).await;
    gateway.send(&TestRequest::chat(GEMINI)).await.expect(200);
    tokens.deny(true);
    let refused = until("a request without a valid token", async || {
        let response = gateway.send(&TestRequest::chat(GEMINI)).await;
        (response.status != 200).then_some(response)
    })
    .await;
    assert!(refused.status == 502 && refused.text().contains("access token"), "{refused:?}");
    let requests_before = mock_provider.request_count(GEMINI).await;
    gateway.send(&TestRequest::chat(GEMINI)).await.expect(502);
    assert_eq!(mock_provider.request_count(GEMINI).await, requests_before, "nothing was sent");
    gateway.send(&TestRequest::chat("anywhere")).await.expect(200);
    assert_eq!(mock_provider.last_request().await["path"], "/v1/chat/completions", "another backend took it");
    assert!(gateway.process.output().contains("Invalid JWT Signature"), "the log says why");
    tokens.deny(false);
    until("a new token", async || {
        (gateway.send(&TestRequest::chat(GEMINI)).await.status == 200).then_some(())
    })
    .await;
}

#[tokio::test]
async fn callers_may_bring_their_own_token() {
    let fields = "  credentialOverride: {fromRequestHeaders: {}}\n";
    let Fixture { mock_provider, tokens: _given, gateway } = setup(HOUR, fields, "").await;
    for model in [GEMINI, CLAUDE] {
        gateway.send(&TestRequest::chat(model).header("x-aigw-gcp-access-token", "theirs")).await.expect(200);
        let headers = mock_provider.last_request().await["headers"].take();
        assert_eq!(headers["authorization"], "Bearer theirs");
        assert_eq!(headers.get("x-aigw-gcp-access-token"), None);
        gateway.send(&TestRequest::chat(model)).await.expect(200);
        assert_eq!(mock_provider.last_request().await["headers"]["authorization"], "Bearer token-1");
    }
}

/// The machine's metadata server: gives out one token.
async fn metadata() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut read = Vec::new();
            while !read.ends_with(b"\r\n\r\n") && stream.read_buf(&mut read).await.unwrap_or(0) > 0 {}
            let text = String::from_utf8(read).unwrap().to_lowercase();
            assert!(
                text.starts_with("get /computemetadata/v1/instance/service-accounts/default/token "),
                "{text}"
            );
            assert!(text.contains("metadata-flavor: google"), "{text}");
            let body = r#"{"access_token":"of-the-machine","expires_in":3599,"token_type":"Bearer"}"#;
            let head = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close\r\n";
            let response = format!("{head}content-length: {}\r\n\r\n{body}", body.len());
            let _it_may_be_gone = stream.write_all(response.as_bytes()).await;
        }
    });
    host
}

#[tokio::test]
async fn default_credentials_come_from_a_key_file_or_the_metadata_server() {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = GATEWAY.to_owned()
        + &backends(&mock_provider.address())
        + "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {name: google}\nspec:\n  \
           type: GCPCredentials\n  gcpCredentials: {projectName: a-project, region: us-central1}\n  \
           targetRefs: [{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: gemini}]\n"
        + &route("all", "", &rule(GEMINI, "{name: gemini}", ""));
    let host = metadata().await;
    let variables = [("GCE_METADATA_HOST", host.as_str()), ("CLOUDSDK_CONFIG", "/nonexistent")];
    let gateway =
        Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
    gateway.send(&TestRequest::chat(GEMINI)).await.expect(200);
    assert_eq!(mock_provider.last_request().await["headers"]["authorization"], "Bearer of-the-machine");

    // A key file takes precedence.
    let tokens = TokenEndpoint::start(HOUR).await;
    let file = tokens.key_file();
    let variables = [
        ("GCE_METADATA_HOST", host.as_str()),
        ("GOOGLE_APPLICATION_CREDENTIALS", file.path().to_str().unwrap()),
    ];
    let gateway =
        Gateway::with(Settings { manifest: &manifest, arguments: &[], variables: &variables }).await;
    gateway.send(&TestRequest::chat(GEMINI)).await.expect(200);
    assert_eq!(mock_provider.last_request().await["headers"]["authorization"], "Bearer token-1");
}
