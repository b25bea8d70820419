//! Audio, images and typed questions: multipart requests and non-text responses.

use serde_json::{Value, json};

use tollgate_harness::manifest::{
    GATEWAY, KeyKind, anthropic, backend, backend_with, key, openai, route, rule,
};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, MockProvider, TestRequest};

const PNG: &[u8] = b"\x89PNG\r\n\x1a\n and whatever follows";
/// One second of compressed speech.
const AUDIO: [u8; 4_000] = [7; 4_000];

async fn setup(budget: &str) -> (MockProvider, Gateway) {
    let mock_provider = MockProvider::start(&[]).await;
    let address = mock_provider.address();
    let mutation = "  bodyMutation: {set: [{path: language, value: '\"de\"'}], remove: [user]}\n";
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &address)
        + &backend_with("edited", "{name: OpenAI}", &address, mutation)
        + &key("edited", KeyKind::OpenAi, "k")
        + &backend("azure", "{name: AzureOpenAI, version: v1}", &address)
        + &key("azure", KeyKind::Azure, "k")
        + &backend("typesafe", "{name: TypeSafe}", &address)
        + &key("typesafe", KeyKind::OpenAi, "k")
        + &anthropic("anthropic", &address)
        + &route(
            "all",
            "",
            &[
                rule("media", "{name: openai}", ""),
                rule("renamed", "{name: openai, modelNameOverride: whisper-1}", ""),
                rule("edited", "{name: edited}", ""),
                rule("azure", "{name: azure}", ""),
                rule("jev", "{name: typesafe}", ""),
                rule("claude", "{name: anthropic}", ""),
            ]
            .concat(),
        )
        + budget;
    (mock_provider, Gateway::start(&manifest).await)
}

#[tokio::test]
async fn forms_are_forwarded_with_only_the_required_changes() {
    let (mock_provider, gateway) = setup("").await;
    let transcribe =
        |model| form("/v1/audio/transcriptions", &[("model", model), ("user", "u")], ("file", &AUDIO));
    let edit = |model| form("/v1/images/edits", &[("model", model), ("prompt", "red")], ("image", PNG));
    #[rustfmt::skip]
    let cases = [
        // request             path at the provider                                   in the body                    not in it
        (transcribe("media"),        "/v1/audio/transcriptions",                            "\r\n\r\nmedia\r\n",           "language"),
        (transcribe("renamed"),      "/v1/audio/transcriptions",                            "\r\n\r\nwhisper-1\r\n",       "renamed"),
        (transcribe("edited"),       "/v1/audio/transcriptions",                            "\"language\"\r\n\r\nde\r\n",  "\"user\""),
        (transcribe("azure"),        "/openai/deployments/azure/audio/transcriptions",      "azure",                       "language"),
        (edit("media"),        "/v1/images/edits",                                    "media",                       "language"),
        (edit("azure"),        "/openai/deployments/azure/images/edits",              "azure",                       "language"),
        (form("/v1/images/variations", &[("model", "media")], ("image", PNG)), "/v1/images/variations", "media", "language"),
        (form("/v1/audio/translations", &[("model", "media")], ("file", &AUDIO)), "/v1/audio/translations", "media", "language"),
    ];
    for (client_request, path, has, lacks) in cases {
        gateway.send(&client_request).await.expect(200);
        let request = mock_provider.last_request().await;
        let body = request["body"].as_str().unwrap();
        assert_eq!(request["path"].as_str().unwrap(), path);
        assert!(body.contains(has) && !body.contains(lacks), "{path}: {}", body.replace('\u{7}', ""));
        assert_eq!(request["headers"]["content-type"], "multipart/form-data; boundary=b0undary");
        assert_eq!(request["headers"]["accept-encoding"], "identity");
    }
    let row = gateway.ledger_row("renamed", 1).await;
    assert_eq!(
        (&row["estimated_requests"], &row["usage"]["input"]),
        (&json!(1), &json!(20)),
        "estimated from the duration: {row}"
    );
}

#[tokio::test]
async fn invalid_forms_are_refused() {
    let (mock_provider, gateway) = setup("").await;
    let path = "/v1/audio/transcriptions";
    let complete = form(path, &[("model", "media")], ("file", &AUDIO));
    let truncated = TestRequest { body: complete.body.slice(..complete.body.len() - 20), ..complete.clone() };
    let long = "m".repeat(300);
    #[rustfmt::skip]
    let cases = [
        // request                                                                        status  param    word
        (complete.clone().header("content-type", "multipart/form-data"),                     400, None,          "boundary"),
        (complete.clone().header("content-type", "application/json"),                        400, None,          "multipart/form-data"),
        (truncated,                                                                             400, None,          "truncated"),
        (form(path, &[("model", "media"), ("model", "claude")], ("file", &AUDIO)),        400, Some("model"), "twice"),
        (form(path, &[("model", &long)], ("file", &AUDIO)),                               400, Some("model"), "the limit is 256"),
        (form(path, &[("prompt", "x")], ("file", &AUDIO)),                                400, Some("model"), "required"),
        (form(path, &[("model", "claude")], ("file", &AUDIO)),                            422, None,          "Anthropic"),
        (form("/v1/images/variations", &[("model", "azure")], ("image", PNG)),            422, None,          "AzureOpenAI"),
    ];
    for (client_request, status, param, word) in cases {
        let error = gateway.send(&client_request).await.expect(status).json()["error"].take();
        assert!(error["message"].as_str().unwrap().contains(word), "{word}: {error}");
        assert_eq!(error["param"].as_str(), param, "{error}");
    }
    assert_eq!(mock_provider.total().await["requests"], 0, "none went upstream");
}

/// Covers streamed images and questions for TypeSafe models.
#[tokio::test]
async fn reported_usage_is_recorded_exactly() {
    let (mock_provider, gateway) = setup("").await;
    let images = TestRequest::post(
        "/v1/images/generations",
        json!({"model": "media", "prompt": "red", "n": 2}).to_string(),
    );
    let events = gateway.send(&images.streamed()).await.expect(200).events();
    assert_eq!(events.iter().filter(|event| event.name == "image_generation.completed").count(), 2);
    let question =
        json!({"type": "choice", "instructions": "What is it?", "criteria": {"fish": null, "bird": null}});
    let questions = json!({"model": "jev", "state": "It swims.", "questions": {"what": question}});
    let client_request = TestRequest::post("/typesafe/v1/systemone", questions.to_string());
    let response = gateway.send(&client_request).await.expect(200).json();
    assert!(response["answers"]["what"]["choice"].is_string(), "{response}");
    assert_eq!(mock_provider.last_request().await["path"], "/v1/systemone");
    for model in ["media", "jev"] {
        let row = gateway.ledger_row(model, 1).await;
        let produced = mock_provider.model(model).await;
        for (ours, theirs) in [("input", "input_tokens"), ("output", "output_tokens")] {
            assert_eq!(row["usage"][ours], produced[theirs], "{model}: {row} {produced}");
        }
        assert_eq!(row["estimated_requests"], 0, "{model}: {row}");
    }
    let refused = gateway.send(&client_request.with("model", "media")).await.expect(422).json();
    assert!(refused["error"]["message"].as_str().unwrap().contains("OpenAI"), "{refused}");
}

/// The reservation for an audio file is based on its longest possible duration. Its bytes are not counted as text.
#[tokio::test]
async fn budgets_reserve_for_audio_by_maximum_duration() {
    let budget = "---
apiVersion: tollgate.dev/v1alpha1
kind: Budget
metadata: {name: tokens}
spec: {unit: totalTokens, limit: 30k, window: {every: day}, enforcement: strict}
";
    let (mock_provider, gateway) = setup(budget).await;
    let audio = vec![7; 1_000_000]; // Four minutes, or sixteen at the lowest bit rate.
    let transcribe = form("/v1/audio/transcriptions", &[("model", "media")], ("file", &audio));
    gateway.send(&transcribe).await.expect(200);
    let spent = |row: &Value| row["usage"]["total"].as_u64().unwrap();
    let total = spent(&gateway.ledger_row("media", 1).await);
    let produced = mock_provider.model("media").await;
    assert_eq!(
        total,
        produced["input_tokens"].as_u64().unwrap() + produced["output_tokens"].as_u64().unwrap()
    );
    let edit = form("/v1/images/edits", &[("model", "media"), ("prompt", "red"), ("n", "4")], ("image", PNG));
    let refused = gateway.send(&edit).await.expect(429).json();
    assert!(refused["error"]["message"].as_str().unwrap().contains("tokens"), "{refused}");
}
