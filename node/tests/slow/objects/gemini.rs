//! The Gemini API's files and caches.

use serde_json::{Value, json};
use tollgate_harness::manifest::{KeyKind, backend, key, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

use super::{delete, json, manifest, send};

async fn start() -> (MockProvider, Gateway) {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let backend = backend("google", "{name: GCPVertexAI, prefix: v1beta}", &mock_provider.address());
    let keys = key("google", KeyKind::OpenAi, "a\", apiKey-2: \"b");
    let route = route("google", "", &rule("fast", "{name: google, modelNameOverride: gemini}", ""));
    let gateway = Gateway::start(&[manifest(&mock_provider, ""), backend, keys, route].concat()).await;
    (mock_provider, gateway)
}

fn generate(part: &Value) -> TestRequest {
    TestRequest::post(
        "/v1beta/models/fast:generateContent",
        json!({"contents": [{"role": "user", "parts": [part]}]}).to_string(),
    )
}

#[tokio::test]
async fn an_upload_continues_at_the_gateway_and_belongs_to_its_uploader() {
    let (mock_provider, gateway) = start().await;
    let begin = |file: Value| {
        TestRequest::post("/upload/v1beta/files", json!({"file": file}).to_string())
            .header("x-goog-upload-command", "start")
    };
    send(&gateway, "ann", begin(json!({"name": "files/chosen"}))).await.expect(400);
    let started = send(&gateway, "ann", begin(json!({"display_name": "notes"}))).await.expect(200);
    assert_eq!(mock_provider.last_request().await["path"], "/upload/v1beta/files");
    let url = started.header("x-goog-upload-url").unwrap();
    let content = || TestRequest::post(&url[url.find("/upload/").unwrap()..], "text");
    assert!(url.starts_with("http://") && !url.contains("google"), "{url}");
    let file = gateway.send(&content()).await.expect(200).json()["file"].take();
    let with_file_id =
        TestRequest::post(&format!("/upload/v1beta/{}", file["name"].as_str().unwrap()), "text");
    gateway.send(&with_file_id).await.expect(404);
    assert_eq!(file["displayName"], "notes");

    let part = json!({"fileData": {"fileUri": file["uri"], "mimeType": "application/pdf"}});
    for _ in 0..4 {
        json(&gateway, "ann", generate(&part)).await;
    }
    send(&gateway, "bob", generate(&part)).await.expect(404);
    for (user, files) in [("ann", json!([file])), ("bob", json!([]))] {
        assert_eq!(json(&gateway, user, TestRequest::get("/v1beta/files")).await, json!({"files": files}));
    }
    json(&gateway, "ann", delete(&format!("/v1beta/{}", file["name"].as_str().unwrap()))).await;
}

#[tokio::test]
async fn a_cache_is_metered_and_used_at_its_account() {
    let (_mock_provider, gateway) = start().await;
    let body = json!({"model": "models/fast", "contents": [{"parts": [{"text": "Rules"}]}]});
    let cache = json(&gateway, "ann", TestRequest::post("/v1beta/cachedContents", body.to_string())).await;
    assert_eq!((&cache["model"], &cache["displayName"]), (&json!("models/gemini"), &json!("")));
    assert_eq!(
        gateway.ledger_row("fast", 1).await["usage"]["input"],
        cache["usageMetadata"]["totalTokenCount"]
    );
    let request = || generate(&json!({"text": "Hi"})).with("cachedContent", cache["name"].clone());
    for _ in 0..4 {
        json(&gateway, "ann", request()).await;
    }
    send(&gateway, "bob", request()).await.expect(404);
    assert_eq!(
        json(&gateway, "ann", TestRequest::get("/v1beta/cachedContents")).await["cachedContents"],
        json!([cache])
    );
}
