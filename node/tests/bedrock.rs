//! Amazon Bedrock: Converse and Claude's native API for every client dialect, request signing, and credentials.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, backend, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const NOVA: &str = "us.amazon.nova-pro-v1:0";
const CLAUDE: &str = "us.anthropic.claude-sonnet-4-5-20250929-v1:0";
const GPT: &str = "openai.gpt-oss-120b-1:0";
const KEY: &str = "AKIATEST:a+secret/that=signs";

/// `credentials` selects keys from a Secret or, if empty, the node's default credentials. `fields` extends the policy.
fn manifest(mock_provider: &MockProvider, credentials: &str, fields: &str) -> String {
    let address = mock_provider.address();
    let (id, secret) = KEY.split_once(':').unwrap();
    GATEWAY.to_owned()
        + &backend("converse", "{name: AWSBedrock}", &address)
        + &backend("claude", "{name: AWSAnthropic}", &address)
        + &backend("openai", "{name: AWSOpenAI}", &address)
        + &route(
            "all",
            "",
            &(rule(NOVA, "{name: converse}", "")
                + &rule(CLAUDE, "{name: claude}", "")
                + &rule(GPT, "{name: openai}", "")),
        )
        + &format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: keys}}\nstringData:\n  credentials: |\n    [default]\n    \
             aws_access_key_id = {id}\n    aws_secret_access_key = {secret}\n---\n\
             apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: amazon}}\nspec:\n  \
             type: AWSCredentials\n  awsCredentials: {{region: us-east-1{credentials}}}\n{fields}  targetRefs:\n  \
             - {{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: converse}}\n  \
             - {{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: claude}}\n  \
             - {{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: openai}}\n"
        )
}

const FROM_SECRET: &str = ", credentialsFile: {secretRef: {name: keys}}";

/// The text and the reported output tokens of a response in any dialect.
fn read(response: &TestResponse) -> (String, u64) {
    let chunks = if response.header("content-type").unwrap().starts_with("application/json") {
        vec![response.json()]
    } else {
        response.events().iter().map(tollgate_harness::client::Event::json).collect()
    };
    let texts = [
        "/choices/0/message/content",
        "/choices/0/delta/content",
        "/content/0/text",
        "/delta/text",
        "/candidates/0/content/parts/0/text",
        "/output/0/content/0/text",
        "/delta",
    ];
    let counts = [
        "/usage/completion_tokens",
        "/usage/output_tokens",
        "/response/usage/output_tokens",
        "/usageMetadata/candidatesTokenCount",
    ];
    let mut text = String::new();
    let mut output = 0;
    for chunk in &chunks {
        text.extend(texts.iter().filter_map(|pointer| chunk.pointer(pointer)?.as_str()));
        let reported = counts.iter().filter_map(|pointer| chunk.pointer(pointer)?.as_u64());
        output = reported.max().unwrap_or(output);
    }
    (text, output)
}

fn generate(model: &str, stream: bool) -> TestRequest {
    let verb = if stream { "streamGenerateContent?alt=sse" } else { "generateContent" };
    let contents = json!({"contents": [{"role": "user", "parts": [{"text": "How much is the fish?"}]}]});
    TestRequest::post(&format!("/v1beta/models/{model}:{verb}"), contents.to_string())
}

#[tokio::test]
async fn every_client_is_served_and_every_request_is_signed() {
    let mock_provider = MockProvider::start(&["--aws-key", KEY]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, FROM_SECRET, "")).await;
    for (model, operations) in
        [(NOVA, ["converse", "converse-stream"]), (CLAUDE, ["invoke", "invoke-with-response-stream"])]
    {
        let mut sent = 0;
        for (stream, operation) in [false, true].into_iter().zip(operations) {
            let chat = TestRequest::chat(model).with("stream", stream).include_usage();
            let responses = TestRequest::responses(model).with("stream", stream);
            for request in [
                chat,
                responses,
                TestRequest::messages(model).with("stream", stream),
                generate(model, stream),
            ] {
                let response = gateway.send(&request).await.expect(200);
                let (text, output) = read(&response);
                assert!(text.len() > 20 && output == 20, "{model} {}: {output} of {text}", request.path);
                let request = mock_provider.last_request().await;
                let path = request["path"].as_str().unwrap();
                assert!(path.starts_with("/model/") && path.ends_with(&format!("/{operation}")), "{path}");
                sent += 1;
            }
        }
        let row = gateway.ledger_row(model, sent).await;
        let counted = mock_provider.model(model).await;
        for (ours, theirs) in [("output", "output_tokens"), ("input", "input_tokens")] {
            assert_eq!(row["usage"][ours], counted[theirs], "{model}: {row} {counted}");
        }
        assert_eq!(row["requests"], counted["requests"], "{model}: {row} {counted}");
    }
}

#[tokio::test]
async fn errors_are_reported_in_the_client_dialect() {
    let mock_provider = MockProvider::start(&["--aws-key", KEY]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, FROM_SECRET, "")).await;
    for model in [NOVA, CLAUDE] {
        for (script, status, chat, messages) in [
            ("429", 429, "rate_limit_exceeded", "rate_limit_error"),
            ("400", 400, "", "invalid_request_error"),
            ("404", 404, "", "not_found_error"),
        ] {
            let response = gateway.send(&TestRequest::chat(model).simulate(script)).await.expect(status);
            let error = response.json()["error"].take();
            assert!(error["message"].as_str().unwrap().contains("simulated"), "{model}: {error}");
            assert!(chat.is_empty() || error["code"] == chat, "{model}: {error}");
            let response = gateway.send(&TestRequest::messages(model).simulate(script)).await.expect(status);
            assert_eq!(response.json()["error"]["type"], messages, "{model}");
        }
        // In a stream, an exception is reported, and a broken connection must not look like a normal end.
        let streamed =
            gateway.send(&TestRequest::messages(model).streamed().simulate("error@3")).await.expect(200);
        let last = streamed.events().last().unwrap().json();
        assert_eq!(last["error"]["type"], "overloaded_error", "{model}: {last}");
        for script in ["reset@3", "cut@3", "garbage@3"] {
            let broken = gateway.send(&TestRequest::chat(model).streamed().simulate(script)).await;
            let text = String::from_utf8_lossy(&broken.body).into_owned();
            let is_complete = !broken.truncated && text.contains("[DONE]") && !text.contains("\"error\"");
            assert!(!is_complete, "{model} {script}: {text}");
        }
    }
}

#[tokio::test]
async fn tools_are_called() {
    let mock_provider = MockProvider::start(&["--aws-key", KEY]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, FROM_SECRET, "")).await;
    let schema = json!({"type": "object", "required": ["fish"], "properties": {"fish": {"type": "string"}}});
    let tool = json!({"type": "function", "function": {"name": "price", "parameters": schema}});
    for model in [NOVA, CLAUDE] {
        let request = TestRequest::chat(model).with("tools", json!([tool])).with("tool_choice", "required");
        let response = gateway.send(&request).await.expect(200);
        let message = response.json()["choices"][0]["message"].clone();
        assert_eq!(message["tool_calls"][0]["function"]["arguments"], r#"{"fish":"example"}"#, "{message}");
        let id = message["tool_calls"][0]["id"].clone();
        let messages = json!([
            {"role": "user", "content": "How much is the fish?"},
            message,
            {"role": "tool", "tool_call_id": id, "content": "9.99"},
        ]);
        let request = TestRequest::chat(model).with("messages", messages).with("tools", json!([tool]));
        let (text, _) = read(&gateway.send(&request).await.expect(200));
        assert!(!text.is_empty());
    }
}

#[tokio::test]
async fn callers_may_bring_their_own_keys() {
    let mock_provider = MockProvider::start(&["--aws-key", "AKIACALLER:theirs"]).await;
    let fields = "  credentialOverride: {fromRequestHeaders: {}}\n";
    let gateway = Gateway::start(&manifest(&mock_provider, FROM_SECRET, fields)).await;
    let request = TestRequest::chat(NOVA)
        .header("x-aigw-aws-access-key-id", "AKIACALLER")
        .header("x-aigw-aws-secret-access-key", "theirs");
    gateway.send(&request).await.expect(200);
    let headers = mock_provider.last_request().await["headers"].take();
    let kept = headers.as_object().unwrap().keys().find(|name| name.starts_with("x-aigw-"));
    assert_eq!(kept, None, "{headers}");
    assert!(headers["authorization"].as_str().unwrap().contains("Credential=AKIACALLER/"), "{headers}");
    // With the gateway's own keys the provider refuses.
    gateway.send(&TestRequest::chat(NOVA)).await.expect(403);
}

/// A mock container credentials endpoint. Each response has a new key with a limited lifetime.
struct Keys {
    url: String,
    issued: Arc<AtomicU64>,
    denies: Arc<AtomicBool>,
}

async fn keys(life_s: i64) -> Keys {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    let given = Arc::new(AtomicU64::new(0));
    let denies = Arc::new(AtomicBool::new(false));
    let counter = Arc::clone(&given);
    let refuses = Arc::clone(&denies);
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut read = Vec::new();
            while !read.ends_with(b"\r\n\r\n") && stream.read_buf(&mut read).await.unwrap_or(0) > 0 {}
            let (status, body) = if refuses.load(Ordering::SeqCst) {
                ("500 Internal Server Error", "no keys today".to_owned())
            } else {
                let number = counter.fetch_add(1, Ordering::SeqCst) + 1;
                let ends = jiff::Timestamp::now() + jiff::SignedDuration::from_secs(life_s);
                let keys: Value = json!({
                    "AccessKeyId": format!("ASIA{number}"), "SecretAccessKey": "s", "Token": "t",
                    "Expiration": ends.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
                });
                ("200 OK", keys.to_string())
            };
            let head = format!(
                "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
                body.len()
            );
            let _it_may_be_gone = stream.write_all((head + &body).as_bytes()).await;
        }
    });
    Keys { url, issued: given, denies }
}

#[tokio::test]
async fn default_credentials_are_renewed_and_never_used_after_expiry() {
    let mock_provider = MockProvider::start(&[]).await;
    // Keys are renewed after half of their lifetime.
    let keys = keys(6).await;
    let manifest = manifest(&mock_provider, "", "");
    let variables = [("AWS_CONTAINER_CREDENTIALS_FULL_URI", keys.url.as_str()), ("HOME", "/nonexistent")];
    let settings = Settings { manifest: &manifest, arguments: &[], variables: &variables };
    let gateway = Gateway::with(settings).await;
    gateway.send(&TestRequest::chat(NOVA)).await.expect(200);
    let headers = mock_provider.last_request().await["headers"].take();
    assert!(headers["authorization"].as_str().unwrap().contains("Credential=ASIA"), "{headers}");
    assert_eq!(headers["x-amz-security-token"], "t");
    keys.denies.store(true, Ordering::SeqCst);
    let refused = until("a request without keys that are good", async || {
        let response = gateway.send(&TestRequest::messages(CLAUDE)).await;
        (response.status != 200).then_some(response)
    })
    .await;
    assert_eq!(refused.status, 502, "{refused:?}");
    assert_eq!(refused.json()["type"], "error");
    let requests_before = mock_provider.total().await["requests"].clone();
    gateway.send(&TestRequest::chat(NOVA)).await.expect(502);
    assert_eq!(mock_provider.total().await["requests"], requests_before, "nothing was sent");
    assert!(gateway.process.output().contains("no keys today"), "the log says why");
    keys.denies.store(false, Ordering::SeqCst);
    until("new keys", async || (gateway.send(&TestRequest::chat(NOVA)).await.status == 200).then_some(()))
        .await;
    assert!(keys.issued.load(Ordering::SeqCst) >= 2);
}

#[tokio::test]
async fn openais_own_api_at_bedrock_is_signed_too() {
    let mock_provider = MockProvider::start(&["--aws-key", KEY]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, FROM_SECRET, "")).await;
    let respond = TestRequest::post(
        "/v1/responses",
        json!({"model": GPT, "input": "How much is the fish?"}).to_string(),
    );
    for (request, path) in [
        (TestRequest::chat(GPT), "/openai/v1/chat/completions"),
        (TestRequest::messages(GPT).streamed(), "/openai/v1/chat/completions"),
        (respond, "/openai/v1/responses"),
    ] {
        gateway.send(&request).await.expect(200);
        assert_eq!(mock_provider.last_request().await["path"], path);
    }
    let embed = TestRequest::post("/v1/embeddings", json!({"model": GPT, "input": "x"}).to_string());
    let refused = gateway.send(&embed).await.expect(422);
    assert!(refused.text().contains("AWSOpenAI"), "{refused:?}");
    let row = gateway.ledger_row(GPT, 3).await;
    assert_eq!(row["usage"]["output"], mock_provider.model(GPT).await["output_tokens"]);
}
