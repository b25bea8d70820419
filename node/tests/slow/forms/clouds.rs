//! The presets whose APIs differ from OpenAI's, against servers that follow the providers' references.

use serde_json::{Value, json};
use tollgate_harness::google::TokenEndpoint;
use tollgate_harness::stub::{self, StubServer};

use super::site::{KEY, NEW_KEY, Site, WRONG_KEY};

fn reply(status: u16, body: &Value) -> (u16, String) {
    (status, body.to_string())
}

async fn add(site: &Site, preset: &str, values: Value, model: &str) -> Value {
    site.submit(
        "/v1/providers",
        json!({"name": preset, "preset": preset, "values": values, "models": [model]}),
    )
    .await
}

#[tokio::test]
async fn azure_lists_its_deployments() {
    let azure = StubServer::start(|request| match request.method_and_path.as_str() {
        _ if request.header("api-key") != Some(KEY) => reply(401, &json!({"error": {"code": "401"}})),
        "GET /openai/deployments?api-version=2022-12-01" => {
            reply(200, &json!({"data": [{"id": "chat", "model": "gpt-5"}]}))
        }
        path if path.starts_with("POST /openai/deployments/chat/chat/completions?api-version=") => {
            (200, stub::chat())
        }
        _ => reply(404, &json!({"error": {"code": "404"}})),
    })
    .await;
    let site = Site::empty().await;
    let values = |key| json!({"url": format!("{}/openai/v1/", azure.url()), "api_key": key});
    assert_eq!(site.test("azure", values(WRONG_KEY)).await["cause"], "credential");
    assert_eq!(site.test("azure", values(KEY)).await["models"], json!(["chat"]));
    add(&site, "azure", values(KEY), "chat").await;
    assert_eq!(site.ask("chat").await, "hi");
}

#[tokio::test]
async fn bedrock_lists_models_and_profiles_and_rotates_its_keys() {
    let bedrock = StubServer::start(|request| {
        let signature = request.header("authorization").unwrap_or_default();
        let id = signature.trim_start_matches("AWS4-HMAC-SHA256 Credential=").split('/').next().unwrap();
        let is_known = id.starts_with("AKIA") && signature.contains("/eu-west-1/bedrock/aws4_request");
        let message = json!({"role": "assistant", "content": [{"text": id}]});
        let usage = json!({"inputTokens": 1, "outputTokens": 1, "totalTokens": 2});
        match request.method_and_path.split('?').next().unwrap() {
            _ if !is_known => {
                reply(403, &json!({"message": "The security token included in the request is invalid."}))
            }
            "POST /model/eu.nova/converse" => {
                reply(200, &json!({"output": {"message": message}, "stopReason": "end_turn", "usage": usage}))
            }
            _ if id == "AKIANARROW" => {
                reply(403, &json!({"message": "User: a is not authorized to perform: bedrock:List"}))
            }
            "GET /foundation-models" => reply(200, &json!({"modelSummaries": [{"modelId": "titan"}]})),
            "GET /inference-profiles" => {
                reply(200, &json!({"inferenceProfileSummaries": [{"inferenceProfileId": "eu.nova"}]}))
            }
            _ => reply(404, &json!({})),
        }
    })
    .await;
    let site = Site::empty().await;
    let values = |id| json!({"url": bedrock.url(), "region": "eu-west-1", "access_key_id": id, "secret_access_key": KEY});
    assert_eq!(site.test("bedrock", values("UNKNOWN")).await["cause"], "credential");
    assert_eq!(site.test("bedrock", values("AKIAFIRST")).await["models"], json!(["eu.nova", "titan"]));
    let narrow = site.test("bedrock", values("AKIANARROW")).await;
    assert_eq!(json!([narrow["is_ok"], narrow["lists_models"]]), json!([true, false]));

    let added = add(&site, "bedrock", values("AKIAFIRST"), "eu.nova").await;
    assert!(added["manifest"].as_str().unwrap().contains("${BEDROCK_CREDENTIALS}"), "{added}");
    assert_eq!(site.ask("eu.nova").await, "AKIAFIRST");
    let new =
        json!({"name": "bedrock", "values": {"access_key_id": "AKIASECOND", "secret_access_key": NEW_KEY}});
    assert_eq!(site.submit("/v1/providers/test", new.clone()).await["is_ok"], true);
    let rotated = site.submit("/v1/providers/rotate", new).await;
    assert_eq!(site.ask("eu.nova").await, "AKIASECOND");
    assert!(!format!("{added}{rotated}").contains("sk-"));
    site.assert_hidden(KEY).await;

    site.submit("/v1/providers/remove", json!({"name": "bedrock"})).await;
    site.assert_nothing_is_stored().await;
}

#[tokio::test]
async fn vertex_checks_the_account_and_the_project() {
    let vertex = StubServer::start(|request| {
        let path = request.method_and_path.as_str();
        let model = |name: &str| json!({"name": format!("publishers/google/models/{name}")});
        let candidate =
            json!({"content": {"role": "model", "parts": [{"text": "hi"}]}, "finishReason": "STOP"});
        match path.strip_prefix("GET /v1beta1/publishers/google/models?pageSize=100") {
            _ if !request.header("authorization").unwrap_or_default().starts_with("Bearer token-") => {
                reply(401, &json!({}))
            }
            Some("") => reply(200, &json!({"publisherModels": [model("bert-base")], "nextPageToken": "a="})),
            Some("&pageToken=a%3D") => reply(200, &json!({"publisherModels": [model("gemini-2.5-pro")]})),
            _ if !path.starts_with("POST /v1/projects/ours/locations/global/") => reply(403, &json!({})),
            _ if path.ends_with(":generateContent") => reply(200, &json!({"candidates": [candidate]})),
            _ => reply(400, &json!({"error": {"status": "INVALID_ARGUMENT"}})),
        }
    })
    .await;
    let tokens = TokenEndpoint::start(3_600).await;
    let key = std::fs::read_to_string(tokens.key_file()).unwrap();
    let site = Site::empty().await;
    let values = |project| json!({"url": vertex.url(), "project": project, "region": "global", "service_account_key": key});
    assert_eq!(site.test("vertex", values("ours")).await["models"], json!(["gemini-2.5-pro"]));
    assert_eq!(site.test("vertex", values("theirs")).await["cause"], "credential");
    tokens.deny(true);
    assert_eq!(site.test("vertex", values("ours")).await["cause"], "credential");
    tokens.deny(false);

    let added = add(&site, "vertex", values("ours"), "gemini-2.5-pro").await;
    assert_eq!(site.ask("gemini-2.5-pro").await, "hi");
    assert!(!added.to_string().contains("PRIVATE KEY"));
    site.assert_hidden("PRIVATE KEY").await;
}

#[tokio::test]
async fn anthropic_gemini_and_cohere_list_their_models() {
    let server = StubServer::start(|request| {
        let has = |name, value: &str| request.header(name) == Some(value);
        match request.method_and_path.split('?').next().unwrap() {
            "GET /v1/models" if has("x-api-key", KEY) && has("anthropic-version", "2023-06-01") => {
                reply(200, &json!({"data": [{"id": "anthropic"}]}))
            }
            "GET /v1/models" if has("authorization", &format!("Bearer {KEY}")) => {
                reply(200, &json!({"models": [{"name": "cohere"}]}))
            }
            "GET /v1beta/models" if has("x-goog-api-key", KEY) => {
                reply(200, &json!({"models": [{"name": "models/gemini"}]}))
            }
            "GET /v1beta/models" => reply(400, &json!({"error": {"message": "API key not valid."}})),
            _ => reply(401, &json!({})),
        }
    })
    .await;
    let site = Site::empty().await;
    for preset in ["anthropic", "gemini", "cohere"] {
        let values = |key| json!({"url": server.url(), "api_key": key});
        assert_eq!(site.test(preset, values(KEY)).await["models"], json!([preset]));
        assert_eq!(site.test(preset, values(WRONG_KEY)).await["cause"], "credential", "{preset}");
    }
}
