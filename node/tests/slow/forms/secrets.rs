//! A saved secret reaches no new address, and its placeholder is never saved in its place.

use serde_json::{Value, json};
use tollgate_harness::TestRequest;
use tollgate_harness::stub::StubServer;

use super::site::{KEY, NEW_KEY, Site, server};

/// Runs `tollgate apply`, and checks its exit code.
async fn apply(site: &Site, manifest: &Value, code: i32) {
    let file = site.gateway.directory.path().join("applied.txt");
    std::fs::write(&file, manifest.to_string()).unwrap();
    let (actual, output) = site.command(&format!("apply -f {}", file.display())).await;
    assert_eq!(actual, code, "{manifest}: {output}");
}

async fn shown(site: &Site, kind: &str, name: &str) -> Value {
    site.gateway.admin_json(&format!("/v1/resources/{kind}/default/{name}")).await["object"].take()
}

fn update(url: &str) -> Value {
    json!({"name": "own", "is_update": true, "values": {"url": url, "api_key": NEW_KEY}, "models": ["small"]})
}

#[tokio::test]
async fn a_new_address_gets_no_value_of_a_mutation() {
    let site = Site::empty().await;
    let own = server("own").await;
    let other = server("other").await;
    let address = format!("{}/v1", own.url());
    site.add("unrelated", &own, &[]).await;
    let header = json!({"headerMutation": {"set": [{"name": "x-api-key", "value": "saved"}]}});
    let body = |literal: &str| json!({"bodyMutation": {"set": [{"path": "field", "value": literal}]}});
    let removal = json!({"headerMutation": {"remove": ["x-debug"]}});
    #[rustfmt::skip]
    let rows = [
        // of the backend   of the route    of another backend  answer after the move
        (header.clone(),    json!({}),      json!({}),          "own small new"),
        (json!({}),         header.clone(), json!({}),          "own small new"),
        (body("\"saved\""), json!({}),      json!({}),          "own small new"),
        (body("0.2"),       removal,        header,             "other small new"),
    ];
    for (mut spec, mut reference, mut unrelated, answer) in rows {
        spec["url"] = address.clone().into();
        spec["apiKey"] = KEY.into();
        reference["name"] = "own".into();
        unrelated["name"] = "unrelated".into();
        let rules = json!([
            {"models": ["small"], "backendRefs": [reference]},
            {"models": ["large"], "backendRefs": [unrelated]},
        ]);
        let backend = json!({"kind": "AIServiceBackend", "metadata": {"name": "own"}, "spec": spec});
        let route = json!({"kind": "AIGatewayRoute", "metadata": {"name": "all"}, "spec": {"rules": rules}});
        apply(&site, &backend, 0).await;
        apply(&site, &route, 0).await;

        // The credential can always change, and so can the preset at the same address.
        let mut same_address = update(&address);
        same_address["preset"] = "vllm".into();
        site.submit("/v1/providers", same_address).await;
        let moved = site.post("/v1/providers", update(&other.url())).await;
        assert_eq!(site.ask("small").await, answer, "{backend} {route}: {}", moved.text());
        assert_eq!(moved.text().contains("Mutation` in"), answer.starts_with("own"), "{}", moved.text());
    }
}

#[tokio::test]
async fn no_form_saves_the_placeholder() {
    let site = Site::empty().await;
    let own = StubServer::start(|request| {
        let has_token = request.method_and_path.contains("/0123456789abcdef0123/");
        if has_token { (200, tollgate_harness::stub::chat()) } else { (404, String::new()) }
    })
    .await;
    let values = json!({"url": format!("{}/0123456789abcdef0123/v1", own.url()), "api_key": KEY});
    site.submit(
        "/v1/providers",
        json!({"name": "own", "preset": "url", "values": values, "models": ["small"]}),
    )
    .await;
    let hidden = site.provider("own").await["url"].as_str().unwrap().to_owned();

    site.post("/v1/providers", update(&hidden.replace("/v1", "/v2"))).await.expect(400);
    site.post("/v1/providers/rotate", json!({"name": "own", "values": {"api_key": "REDACTED"}}))
        .await
        .expect(400);
    let keys = json!({"region": "eu-west-1", "access_key_id": "AKIA1", "secret_access_key": "REDACTED"});
    site.post("/v1/providers", json!({"name": "aws", "preset": "bedrock", "values": keys})).await.expect(400);

    let mut other_preset = update(&hidden);
    other_preset["preset"] = "vllm".into();
    site.submit("/v1/providers", other_preset).await;
    assert_eq!(site.ask("small").await, "hi");
}

#[tokio::test]
async fn a_guardrails_secrets_are_hidden_and_survive_an_edit() {
    let site = Site::empty().await;
    let parameters = json!({"key": "hidden-1", "depth": 3, "checks": [{"name": "hidden-2", "on": true}]});
    let expected = parameters.clone();
    let service = StubServer::start(move |request| {
        let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let is_right = request.method_and_path.contains("/hidden-0123456789abcdef/")
            && body["additional_provider_specific_params"] == expected;
        (if is_right { 200 } else { 401 }, json!({"action": "NONE"}).to_string())
    })
    .await;
    let url = format!("{}/hidden-0123456789abcdef", service.url());
    let rule = json!({"name": "check", "service": {"type": "Generic", "url": url, "parameters": parameters}});
    let guardrail = json!({"kind": "Guardrail", "metadata": {"name": "g"}, "spec": {"rules": [rule]}});
    apply(&site, &guardrail, 0).await;
    let own = server("own").await;
    site.add("own", &own, &["small"]).await;

    let mut edited = shown(&site, "Guardrail", "g").await;
    edited["spec"]["rules"][0]["service"]["timeout"] = "30s".into();
    apply(&site, &edited, 0).await;
    assert_eq!(site.ask("small").await, "own small");
    site.assert_hidden("hidden-").await;
    edited["metadata"]["name"] = "copy".into();
    apply(&site, &edited, 1).await;
}

#[tokio::test]
async fn a_consumers_keys_survive_an_edit() {
    let site = Site::empty().await;
    let status = async |key: &str| {
        let request = TestRequest::get("/v1/models").header("authorization", &format!("Bearer {key}"));
        site.gateway.send(&request).await.status
    };
    let keys = json!([{"key": "sk-one"}, {"key": "sk-two"}, {"name": "named", "key": "sk-three"}]);
    let consumer = json!({"kind": "Consumer", "metadata": {"name": "app"}, "spec": {"apiKeys": keys}});
    apply(&site, &consumer, 0).await;

    let mut edited = shown(&site, "Consumer", "app").await;
    let mut shifted = edited.clone();
    shifted["spec"]["apiKeys"].as_array_mut().unwrap().remove(0);
    apply(&site, &shifted, 1).await; // Either key without a name could be meant.
    edited["spec"]["team"] = "search".into();
    apply(&site, &edited, 0).await;
    for (key, expected) in [("sk-one", 200), ("sk-two", 200), ("sk-three", 200), ("REDACTED", 401)] {
        assert_eq!(status(key).await, expected, "{key}");
    }
}
