//! Batches on one node: checks of their requests, owners, reservations and prices.

use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{KeyKind, backend, key, route, rule};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

use super::{create, delete, json, manifest, send};

const MORE: &str = r"
---
kind: Consumer
metadata: {name: kim}
spec: {limitedTo: {models: [gpt]}, apiKeys: [{key: sk-kim}]}
---
kind: PriceList
metadata: {name: own}
spec:
  prices:
  - {models: [gpt], perMillionTokens: {input: '2', output: '8'}, serviceTiers: [{name: batch, factor: '0.5'}]}
  - {models: [gemini, claude-small], perMillionTokens: {input: '2', output: '8'}}
";

pub(super) fn budget(limit: u64, window: &str) -> String {
    format!(
        "---\nkind: Budget\nmetadata: {{name: all}}\nspec: {{unit: totalTokens, limit: {limit}, window: {window}}}\n"
    )
}

async fn start(limit: u64) -> (MockProvider, Gateway) {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let google = backend("google", "{name: GCPVertexAI, prefix: v1beta}", &mock_provider.address())
        + &key("google", KeyKind::OpenAi, "g");
    let rules = rule("fast", "{name: google, modelNameOverride: gemini}", "")
        + &rule("alias", "{name: one, modelNameOverride: real}, {name: two, modelNameOverride: real}", "")
        + &rule("haiku", "{name: anthropic, modelNameOverride: claude-small}", "");
    let parts = [
        manifest(&mock_provider, ""),
        google,
        route("more", "", &rules),
        MORE.to_owned(),
        budget(limit, "{lifetime: true}"),
    ];
    let gateway = Gateway::start(&parts.concat()).await;
    (mock_provider, gateway)
}

fn chat(model: &str) -> Value {
    json!({"model": model, "max_tokens": 100, "messages": [{"role": "user", "content": "Hi"}]})
}

pub(super) fn line(model: &str) -> String {
    json!({"custom_id": "a", "method": "POST", "url": "/v1/chat/completions", "body": chat(model)})
        .to_string()
        + "\n"
}

/// Uploads `lines`, and returns the request that creates a batch of them.
pub(super) async fn prepare(node: &Gateway, user: &str, lines: &str) -> TestRequest {
    let file =
        create(node, user, form("/v1/files", &[("purpose", "batch")], ("file", lines.as_bytes()))).await;
    let body = json!({"input_file_id": file, "endpoint": "/v1/chat/completions", "completion_window": "24h"});
    TestRequest::post("/v1/batches", body.to_string())
}

async fn submit(node: &Gateway, user: &str, lines: &str) -> TestResponse {
    send(node, user, prepare(node, user, lines).await).await
}

/// Waits until the budget's spend, which includes the reservations of jobs, passes `check`.
pub(super) async fn wait_for_spent(node: &Gateway, check: impl Fn(u64) -> bool) {
    let spent = async || {
        node.admin_json("/v1/budgets").await["budgets"][0]["buckets"][0]["spent"].as_u64().unwrap_or(0)
    };
    until("the budget's spend", async || check(spent().await).then_some(())).await;
}

/// Checks that the ledger has `requests` of `model`, with the tokens that the provider billed for it as `upstream`.
pub(super) async fn check_ledger(
    node: &Gateway,
    mock_provider: &MockProvider,
    (model, upstream): (&str, &str),
    requests: u64,
) -> Value {
    let row = node.ledger_row(model, requests).await;
    let billed = mock_provider.model(upstream).await;
    assert_eq!(
        [&row["requests"], &row["unknown_requests"], &row["estimated_requests"]],
        [requests, 0, 0],
        "{row}"
    );
    assert_eq!(
        [&row["usage"]["input"], &row["usage"]["output"]],
        [&billed["input_tokens"], &billed["output_tokens"]]
    );
    row
}

fn half_price(row: &Value) -> u64 {
    (row["usage"]["input"].as_u64().unwrap() + 4 * row["usage"]["output"].as_u64().unwrap()) * 1_000
}

#[tokio::test]
async fn a_batch_is_reserved_and_then_charged_at_batch_prices() {
    let (mock_provider, gateway) = start(800).await;
    let lines = format!("\u{feff}{}", line("gpt").replace('\n', "\r\n\r\n").repeat(4));
    let request = prepare(&gateway, "ann", &lines).await.header("x-batch-seconds", "600");
    let path = format!("/v1/batches/{}", create(&gateway, "ann", request).await);
    wait_for_spent(&gateway, |spent| spent > 4 * 100).await;
    let refusal = submit(&gateway, "bob", &lines).await.expect(429);
    assert!(refusal.text().contains("Budget default/all"), "{}", refusal.text());

    let cancel = || TestRequest::post(&format!("{path}/cancel"), "");
    send(&gateway, "bob", cancel()).await.expect(404);
    json(&gateway, "ann", cancel()).await;
    // The results are deleted at once, as a client that tidies up does.
    let batch = json(&gateway, "ann", TestRequest::get(&path)).await;
    let output = format!("/v1/files/{}", batch["output_file_id"].as_str().unwrap());
    let content = || TestRequest::get(&format!("{output}/content"));
    assert_eq!(send(&gateway, "ann", content()).await.expect(200).text().lines().count(), 4);
    send(&gateway, "bob", content()).await.expect(404);
    json(&gateway, "ann", delete(&output)).await;

    let row = check_ledger(&gateway, &mock_provider, ("gpt", "gpt"), 4).await;
    assert_eq!(row["cost_nano_usd"], half_price(&row));
    wait_for_spent(&gateway, |spent| row["usage"]["total"] == spent).await;
    assert_eq!(
        gateway.logged_where(|line| line.to_string().contains("\"batch\"")).await["consumer"],
        "default/ann"
    );
    for (user, batches) in [("ann", json!([batch])), ("bob", json!([]))] {
        assert_eq!(json(&gateway, user, TestRequest::get("/v1/batches")).await["data"], batches);
    }
}

#[tokio::test]
async fn a_refused_batch_names_the_cause_and_leaves_nothing_reserved() {
    let (mock_provider, gateway) = start(100_000).await;
    let good = line("gpt");
    let foreign = create(&gateway, "bob", form("/v1/files", &[], ("file", b"text"))).await;
    let with_file =
        good.replace("\"Hi\"", &json!([{"type": "file", "file": {"file_id": foreign}}]).to_string());
    #[rustfmt::skip]
    let cases = [
        ("ann", format!("{good}\n{{oops\n"),                              400, "line 3"),
        ("ann", good.replace('"', "\"\0"),                                400, "UTF-8"),
        ("ann", format!("[{good}]"),                                      400, "one request per line"),
        ("ann", String::new(),                                            400, "no requests"),
        ("ann", good.replace("chat/completions", "embeddings"),           400, "`url`"),
        ("ann", good.replace("\"model\"", "\"stream\":true,\"model\""),   400, "`stream`"),
        ("ann", good.clone() + &line("unknown"),                          404, "`unknown`"),
        ("ann", good.clone() + &line("claude"),                           400, "another backend"),
        ("kim", good.clone() + &line("alias"),                            403, "alias"),
        ("ann", with_file,                                                404, &*foreign),
        ("ann", good.repeat(2_000),                                       429, "Budget default/all"),
    ];
    for (user, lines, status, cause) in cases {
        let refusal = submit(&gateway, user, &lines).await.expect(status).text().to_owned();
        assert!(refusal.contains(cause), "{refusal}");
    }
    send(&gateway, "bob", prepare(&gateway, "ann", &good).await).await.expect(404);
    send(&gateway, "ann", prepare(&gateway, "ann", &good).await.with("completion_window", "1h"))
        .await
        .expect(400);

    submit(&gateway, "kim", &good).await.expect(200);
    let row = check_ledger(&gateway, &mock_provider, ("gpt", "gpt"), 1).await;
    wait_for_spent(&gateway, |spent| row["usage"]["total"] == spent).await;
}

#[tokio::test]
async fn the_results_of_a_batch_are_in_its_owners_list_of_files() {
    for metadata in [json!({}), json!({"output_name": "results.jsonl"})] {
        let (_mock_provider, gateway) = start(100_000).await;
        let mut outputs = Vec::new();
        for user in ["ann", "bob"] {
            let request = prepare(&gateway, user, &line("gpt")).await.with("metadata", metadata.clone());
            let id = create(&gateway, user, request.header("x-batch-seconds", "0")).await;
            let mut batch = json(&gateway, user, TestRequest::get(&format!("/v1/batches/{id}"))).await;
            outputs.push((user, vec![batch["output_file_id"].take()]));
        }
        for (user, expected) in outputs.into_iter().chain([("eve", Vec::new()), ("kim", Vec::new())]) {
            let list = json(&gateway, user, TestRequest::get("/v1/files")).await;
            let results = list["data"].as_array().unwrap().iter().filter(|file| file["purpose"] != "batch");
            assert_eq!(
                results.map(|file| file["id"].clone()).collect::<Vec<_>>(),
                expected,
                "{user} {metadata}"
            );
        }
    }
}

#[tokio::test]
async fn a_renamed_model_reaches_the_provider_in_a_copy_of_the_file() {
    let (mock_provider, gateway) = start(10_000_000).await;
    submit(&gateway, "ann", &(line("alias").repeat(2_000) + &line("gpt"))).await.expect(200);
    check_ledger(&gateway, &mock_provider, ("alias", "real"), 2_000).await;
    check_ledger(&gateway, &mock_provider, ("gpt", "gpt"), 1).await;
}

#[tokio::test]
async fn an_anthropic_batch_is_charged_by_model_and_has_its_results_at_the_gateway() {
    let (mock_provider, gateway) = start(100_000).await;
    let versioned = |request: TestRequest| request.header("anthropic-version", "2023-06-01");
    let mut failing = chat("claude");
    failing["messages"] = json!([]);
    let requests = [chat("claude"), chat("haiku"), chat("haiku"), failing]
        .map(|params| json!({"custom_id": "a", "params": params}));
    let request = TestRequest::post("/v1/messages/batches", json!({"requests": requests}).to_string());
    let id = create(&gateway, "ann", versioned(request).header("x-batch-seconds", "600")).await;
    let path = format!("/v1/messages/batches/{id}");
    send(&gateway, "ann", versioned(delete(&path))).await.expect(400);
    json(&gateway, "ann", versioned(TestRequest::post(&format!("{path}/cancel"), ""))).await;

    let batch = json(&gateway, "ann", versioned(TestRequest::get(&path))).await;
    let url = batch["results_url"].as_str().unwrap();
    assert!(
        url.starts_with("http://") && url.ends_with(&format!("{path}/results")) && !url.contains("example"),
        "{url}"
    );
    let results = || versioned(TestRequest::get(&format!("{path}/results")));
    assert_eq!(send(&gateway, "ann", results()).await.expect(200).text().lines().count(), 4);
    send(&gateway, "bob", results()).await.expect(404);
    assert_eq!(
        json(&gateway, "ann", versioned(TestRequest::get("/v1/messages/batches"))).await["data"],
        json!([batch])
    );
    assert_eq!(create(&gateway, "ann", versioned(delete(&path))).await, id);
    check_ledger(&gateway, &mock_provider, ("claude", "claude"), 1).await;
    let row = check_ledger(&gateway, &mock_provider, ("haiku", "claude-small"), 2).await;
    assert_eq!(row["cost_nano_usd"], half_price(&row));
}

#[tokio::test]
async fn a_gemini_batch_costs_half() {
    let (mock_provider, gateway) = start(1_000_000).await;
    let request = |input: Value| {
        TestRequest::post(
            "/v1beta/models/fast:batchGenerateContent",
            json!({"batch": {"inputConfig": input}}).to_string(),
        )
    };
    let inline =
        |one: &Value| request(json!({"requests": {"requests": [{"request": one}, {"request": one}]}}));
    let mut one = json!({"contents": [{"role": "user", "parts": [{"text": "Hi"}]}]});
    let batch = json(&gateway, "ann", inline(&one)).await;
    assert_eq!(batch["metadata"]["name"], batch["name"]);
    let row = check_ledger(&gateway, &mock_provider, ("fast", "gemini"), 2).await;
    assert_eq!(row["cost_nano_usd"], half_price(&row));

    let get = || TestRequest::get(&format!("/v1beta/{}", batch["name"].as_str().unwrap()));
    let ended = json(&gateway, "ann", get()).await;
    assert_eq!(
        json(&gateway, "ann", TestRequest::get("/v1beta/batches")).await,
        json!({"operations": [ended]})
    );
    send(&gateway, "bob", get()).await.expect(404);
    one["model"] = "models/dearer".into();
    send(&gateway, "ann", inline(&one)).await.expect(400);
    assert!(
        send(&gateway, "ann", request(json!({"fileName": "files/a"})))
            .await
            .expect(400)
            .text()
            .contains("inline")
    );
}

#[tokio::test]
async fn a_batch_is_not_reported_missing_while_no_route_has_its_backend() {
    let (mock_provider, gateway) = super::start("").await;
    let id = create(&gateway, "ann", prepare(&gateway, "ann", &line("gpt")).await).await;
    let get = || TestRequest::get(&format!("/v1/batches/{id}"));
    let renamed =
        manifest(&mock_provider, "").replace("name: one", "name: uno").replace("name: two", "name: dos");
    std::fs::write(gateway.file(), renamed).unwrap();
    let has_failed = async || {
        let response = send(&gateway, "ann", get()).await;
        (response.status != 200).then_some(response)
    };
    until("the new names", has_failed).await.expect(502);
    send(&gateway, "bob", get()).await.expect(404);
}

#[tokio::test]
async fn a_gemini_batch_that_is_too_large_to_read_is_charged_its_reservation() {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let google = backend("google", "{name: GCPVertexAI, prefix: v1beta}", &mock_provider.address());
    let manifest = [
        &manifest(&mock_provider, ""),
        &google,
        &key("google", KeyKind::OpenAi, "g"),
        &route("more", "", &rule("gemini", "{name: google}", "")),
    ];
    let arguments = &["--max-body", "86016", "--body-memory", "86016"];
    let gateway = Gateway::with(Settings {
        manifest: &manifest.map(String::as_str).concat(),
        arguments,
        ..Settings::default()
    })
    .await;
    let requests = vec![json!({"request": {"contents": [{"role": "user", "parts": [{"text": "Hi"}]}]}}); 300];
    let body = json!({"batch": {"inputConfig": {"requests": {"requests": requests}}}});
    json(&gateway, "ann", TestRequest::post("/v1beta/models/gemini:batchGenerateContent", body.to_string()))
        .await;
    assert_eq!(gateway.ledger_row("gemini", 300).await["unknown_requests"], 300);
}
