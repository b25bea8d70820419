//! The paths of Azure's, Amazon's and Google's SDKs, served by any backend.

use serde_json::{Value, json};
use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::manifest::{GATEWAY, anthropic, backend, openai, route, rule};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, MockProvider, TestRequest};

const VERTEX: &str = "/v1/projects/p/locations/global/publishers/anthropic/models";

async fn start() -> (MockProvider, Gateway) {
    let mock_provider = MockProvider::start(&[]).await;
    let backends =
        openai("openai", &mock_provider.address()) + &anthropic("anthropic", &mock_provider.address());
    let rules = ["gpt", "titan-embed", "whisper"].map(|model| rule(model, "{name: openai}", "")).concat();
    let routes = route("all", "", &(rules + &rule("claude", "{name: anthropic}", "")));
    let gateway = Gateway::start(&[GATEWAY, &backends, &routes].concat()).await;
    (mock_provider, gateway)
}

fn post(path: &str, body: &Value) -> TestRequest {
    TestRequest::post(path, body.to_string())
}

#[tokio::test]
async fn each_sdk_gets_its_own_format_and_is_metered() {
    let (mock_provider, gateway) = start().await;
    let messages = json!([{"role": "user", "content": "Hi"}]);
    let claude = json!({"anthropic_version": "any", "max_tokens": 64, "messages": messages});
    let converse = json!({"messages": [{"role": "user", "content": [{"text": "Hi"}]}]});
    #[rustfmt::skip]
    let rows = [
        ("/openai/deployments/gpt/chat/completions?api-version=1", json!({"messages": messages}), "\"chat.completion\""),
        ("/openai/v1/responses",                     json!({"model": "gpt", "input": "Hi"}), "\"output_text\""),
        (&format!("{VERTEX}/claude:rawPredict"),       claude.clone(),   "\"stop_reason\""),
        (&format!("{VERTEX}/claude:streamRawPredict"), claude.clone(),   "event: message_stop"),
        ("/model/claude/invoke",                       claude.clone(),   "\"stop_reason\""),
        ("/model/gpt/invoke-with-response-stream",     claude,           "{\"bytes\":"),
        ("/model/claude/converse",                     converse.clone(), "\"stopReason\":\"end_turn\""),
        ("/model/gpt/converse",                        converse.clone(), "\"outputTokens\":20"),
        ("/model/claude/converse-stream",              converse.clone(), "\"outputTokens\":20"),
        ("/model/gpt/converse-stream",                 converse,         "\"outputTokens\":20"),
        ("/model/titan-embed/invoke",                  json!({"inputText": "Hi"}), "\"inputTextTokenCount\""),
        ("/v1beta/models/titan-embed:embedContent",    json!({"content": {"parts": [{"text": "Hi"}]}}), "{\"embedding\":{\"values\":["),
    ];
    for (path, body, expected) in rows {
        let response = gateway.send(&post(path, &body)).await.expect(200);
        let text = String::from_utf8_lossy(&response.body);
        assert!(text.contains(expected) && !response.truncated, "{path}: {text}");
        let is_framed = response.header("content-type") == Some("application/vnd.amazon.eventstream");
        assert_eq!(is_framed, path.ends_with("-stream"), "{path}");
    }
    for (model, requests) in [("gpt", 5), ("claude", 5)] {
        let row = gateway.ledger_row(model, requests).await;
        let billed = mock_provider.model(model).await;
        assert_eq!(
            (&row["usage"]["input"], &row["usage"]["output"]),
            (&billed["input_tokens"], &billed["output_tokens"])
        );
    }
}

#[tokio::test]
async fn a_deployment_names_the_model_of_a_form() {
    let (mock_provider, gateway) = start().await;
    gateway
        .send(&form("/openai/deployments/whisper/audio/transcriptions", &[], ("file", b"sound")))
        .await
        .expect(200);
    assert_eq!(mock_provider.request_count("whisper").await, 1);
}

#[tokio::test]
async fn errors_have_the_sdks_format() {
    let (_mock_provider, gateway) = start().await;
    let converse = json!({"messages": [{"role": "user", "content": [{"text": "Hi"}]}]});
    let rows = [
        (post("/model/nope/converse", &converse), 404, "ResourceNotFoundException"),
        (post("/model/gpt/converse", &json!({})), 400, "ValidationException"),
        (
            post("/model/gpt/converse", &converse).header("x-amzn-bedrock-guardrailidentifier", "g"),
            400,
            "ValidationException",
        ),
        (post("/model/gpt/converse-stream", &converse).simulate("429"), 429, "ThrottlingException"),
    ];
    for (request, status, exception) in rows {
        let response = gateway.send(&request).await.expect(status);
        assert_eq!(
            (response.header("x-amzn-errortype"), response.json()["message"].is_string()),
            (Some(exception), true)
        );
    }
    let embed = post("/v1beta/models/nope:embedContent", &json!({"content": {"parts": [{"text": "Hi"}]}}));
    assert_eq!(gateway.send(&embed).await.expect(404).json()["error"]["status"], "NOT_FOUND");
}

#[tokio::test]
async fn googles_vectors_are_normalized_only_for_other_clients() {
    let response = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close\r\n\r\n{\"embeddings\":[{\"values\":[3,4]}]}";
    let upstream = Canned::start(response, Then::Close).await;
    let google = backend("google", "{name: GCPVertexAI, prefix: v1beta}", &upstream.address);
    let gateway =
        Gateway::start(&[GATEWAY, &google, &route("all", "", &rule("g", "{name: google}", ""))].concat())
            .await;
    let native = post("/v1beta/models/g:embedContent", &json!({"content": {"parts": [{"text": "Hi"}]}}));
    assert_eq!(gateway.send(&native).await.json()["embedding"]["values"], json!([3, 4]));
    let translated = post("/v1/embeddings", &json!({"model": "g", "input": "Hi"}));
    assert_eq!(gateway.send(&translated).await.json()["data"][0]["embedding"], json!([0.6, 0.8]));
}
