//! Where a request's cost comes from.

use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, KeyKind, backend, key, key_with, price_list, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::request::form;
use tollgate_harness::{Gateway, Process, TestRequest, until};

use super::{KEY, totals};
use crate::every_route::resource;

const CATALOG: &str = r#"
---
kind: PriceList
metadata: {name: catalog}
spec:
  layer: Catalog
  prices:
  - {models: [old], perMillionTokens: {input: "1", output: "2"}, maxOutputTokens: 1000}
  - {models: [new], perMillionTokens: {input: "10", cachedInput: "1", output: "20"}, perThousandCalls: {webSearch: "10"}}
"#;

/// The backend `name` sends `reply` for the model `old`.
async fn start((name, schema): (&str, &str), reply: Script, resources: &str) -> (Gateway, Mock) {
    let mock = Mock::start(move |_| reply.clone()).await;
    let backend = backend(name, schema, &mock.address.to_string()) + &key(name, KeyKind::OpenAi, KEY);
    let rules = ["old", "whisper-1"].map(|model| rule(model, &format!("{{name: {name}}}"), "")).concat();
    (Gateway::start(&[GATEWAY, &backend, &route("all", "", &rules), CATALOG, resources].concat()).await, mock)
}

/// A response of 1,000 input and 100 output tokens.
fn completion(model: &str, usage: &Value) -> Value {
    let mut all = json!({"prompt_tokens": 1_000, "completion_tokens": 100, "total_tokens": 1_100});
    all.as_object_mut().unwrap().extend(usage.as_object().unwrap().clone());
    let choice = json!({"index": 0, "message": {"role": "assistant", "content": "ok"}, "delta": {"content": "ok"}, "finish_reason": "stop"});
    json!({"id": "c", "object": "chat.completion", "created": 1, "model": model, "choices": [choice], "usage": all})
}

/// The billed model, the source and the cost in microdollars of each row, once the ledger has so many requests.
async fn rows(gateway: &Gateway, requests: u64) -> Value {
    until("the ledger row", async || (totals(gateway).await.0 == requests).then_some(())).await;
    let report = gateway.admin_json("/v1/ledger?group_by=billed_model,price_source").await;
    let row = |row: &Value| {
        json!([row["billed_model"], row["price_source"], row["cost_nano_usd"].as_u64().unwrap() / 1_000])
    };
    report["rows"].as_array().unwrap().iter().map(row).collect()
}

#[tokio::test]
async fn the_first_source_that_has_a_price_applies() {
    let own = r#"{models: [old], perMillionTokens: {input: "3", output: "0"}}"#;
    let discount = r#"{vendor: xai, models: ["*"], discountPercent: "25"}"#;
    let patch =
        format!(r#"{discount}, {{models: [new], inherit: true, perMillionTokens: {{output: "50"}}}}"#);
    let always = r#"{models: [new], inherit: true, offPeak: [{fromHour: 0, untilHour: 24, factor: "0.5"}]}"#;
    let ticks = json!({"cost_in_usd_ticks": 70_000_000});
    let dollars = json!({"cost": 0.007});
    #[rustfmt::skip]
    let cases = [
        ("xai",        "new",      json!({}),       "",       "catalog_served",    12_000),
        ("xai",        "unlisted", json!({}),       "",       "catalog_requested",  1_200),
        ("xai",        "new",      ticks.clone(),   "",       "provider",           7_000),
        ("openrouter", "new",      dollars.clone(), "",       "provider",           7_000),
        ("proxy",      "new",      dollars,         "",       "catalog_served",    12_000),
        ("xai",        "new",      ticks.clone(),   own,      "price_list",         3_000),
        ("xai",        "new",      json!({}),       discount, "discount",           9_000),
        ("xai",        "new",      ticks,           discount, "provider",           7_000),
        ("groq",       "new",      json!({}),       discount, "catalog_served",    12_000),
        ("xai",        "new",      json!({}),       &*patch,  "price_list",        12_500),
        ("xai",        "new",      json!({}),       always,   "price_list",         6_000),
    ];
    for (name, served, usage, entries, source, cost) in cases {
        let resources = if entries.is_empty() { String::new() } else { price_list("own", entries) };
        let reply = Script::json(200, completion(served, &usage).to_string());
        let (gateway, _mock) = start((name, "{name: OpenAI}"), reply, &resources).await;
        for request in [TestRequest::chat("old"), TestRequest::messages("old")] {
            gateway.send(&request).await.expect(200);
        }
        assert_eq!(rows(&gateway, 2).await, json!([[served, source, 2 * cost]]), "{name} {usage} {entries}");
    }
}

#[tokio::test]
async fn a_stream_states_its_charge_in_every_dialect() {
    let chunk = completion("new", &json!({"cost": 0.007, "is_byok": false}));
    let reply = Script::stream(vec![format!("data: {chunk}\n\n"), "data: [DONE]\n\n".to_owned()]);
    let (gateway, _mock) = start(("proxy", "{name: OpenAI}"), reply, "").await;
    for request in [TestRequest::chat("old"), TestRequest::messages("old")] {
        gateway.send(&request.streamed()).await.expect(200);
    }
    assert_eq!(rows(&gateway, 2).await, json!([["new", "provider", 14_000]]));
}

#[tokio::test]
async fn the_next_reservation_covers_what_the_last_response_cost() {
    let budget =
        "---\nkind: Budget\nmetadata: {name: all}\nspec: {limit: 0.020 USD, window: {lifetime: true}}\n";
    for (served, usage) in [("new", json!({})), ("old", json!({"cost_in_usd_ticks": 120_000_000}))] {
        let reply = Script::json(200, completion(served, &usage).to_string());
        let (gateway, mock) = start(("xai", "{name: OpenAI}"), reply, budget).await;
        let request = TestRequest::chat("old")
            .with("messages", json!([{"role": "user", "content": " ox".repeat(990)}]))
            .with("max_tokens", 100);
        gateway.send(&request).await.expect(200);
        rows(&gateway, 1).await;
        // At the price of `old`, the remaining 0.008 USD would admit another request, which costs 0.012.
        gateway.send(&request).await.expect(429);
        assert_eq!(mock.take_requests().len(), 1);
    }
}

#[tokio::test]
async fn azure_spillover_is_billed_by_tokens() {
    let prepaid = r#"{models: [old], perMillionTokens: {input: "0", output: "0"}"#;
    let tier = r#", serviceTiers: [{name: spillover, perMillionTokens: {input: "2", output: "0"}}]"#;
    for (has_spilled, tiers, source, cost) in [
        (false, "", "price_list", 0),
        (true, "", "catalog_served", 12_000),
        (true, tier, "price_list", 2_000),
    ] {
        let mut reply = Script::json(200, completion("new", &json!({})).to_string());
        reply.headers.extend(has_spilled.then_some(("x-ms-spillover-from-deployment", "old")));
        let (gateway, _mock) = start(
            ("ptu", "{name: AzureOpenAI, version: v1}"),
            reply,
            &price_list("own", &format!("{prepaid}{tiers}}}")),
        )
        .await;
        gateway.send(&TestRequest::chat("old")).await.expect(200);
        assert_eq!(rows(&gateway, 1).await, json!([["new", source, cost]]));
    }
}

#[tokio::test]
async fn provisioned_traffic_costs_nothing_unless_it_has_a_tier() {
    let tier = price_list(
        "own",
        r#"{models: [old], inherit: true, serviceTiers: [{name: provisioned, factor: "0.5"}]}"#,
    );
    for (traffic, resources, source, cost) in [
        ("ON_DEMAND", "", "catalog_served", 1_200),
        ("PROVISIONED_THROUGHPUT", "", "provisioned", 0),
        ("PROVISIONED_THROUGHPUT", &tier, "provisioned", 600),
    ] {
        let reply = json!({
            "candidates": [{"content": {"role": "model", "parts": [{"text": "ok"}]}, "finishReason": "STOP"}], "modelVersion": "old",
            "usageMetadata": {"promptTokenCount": 1_000, "candidatesTokenCount": 100, "totalTokenCount": 1_100, "trafficType": traffic},
        });
        let (gateway, _mock) = start(
            ("vertex", "{name: GCPVertexAI, prefix: v1beta}"),
            Script::json(200, reply.to_string()),
            resources,
        )
        .await;
        gateway.send(&TestRequest::chat("old")).await.expect(200);
        assert_eq!(rows(&gateway, 1).await, json!([["old", source, cost]]));
    }
}

#[tokio::test]
async fn a_transcription_costs_its_duration() {
    // A minute at 8 kHz and 8 bits.
    let wav = [
        &b"RIFF\0\0\0\0WAVEfmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x40\x1f\0\0\x01\0\x08\0"[..],
        &vec![0; 479_000],
    ]
    .concat();
    for (reply, cost) in [
        (r#"{"text":"a","usage":{"type":"duration","seconds":90}}"#, 9_000),
        (r#"{"text":"a","duration":1.5}"#, 150),
        ("a", 6_000),
    ] {
        let (gateway, _mock) = start(("openai", "{name: OpenAI}"), Script::json(200, reply), "").await;
        gateway
            .send(&form("/v1/audio/transcriptions", &[("model", "whisper-1")], ("file", &wav)))
            .await
            .expect(200);
        assert_eq!(rows(&gateway, 1).await, json!([["whisper-1", "catalog_requested", cost]]));
    }
}

#[tokio::test]
async fn a_price_by_duration_does_not_make_text_free() {
    let budget = "---\nkind: Budget\nmetadata: {name: all}\nspec: {limit: 1 USD, window: {lifetime: true}}\n";
    let (gateway, _mock) = start(("openai", "{name: OpenAI}"), Script::json(200, "{}"), budget).await;
    assert!(gateway.send(&TestRequest::chat("whisper-1")).await.text().contains("price"));
    gateway
        .send(&form("/v1/audio/transcriptions", &[("model", "whisper-1")], ("file", b"audio")))
        .await
        .expect(200);
}

#[tokio::test]
async fn other_models_and_searches_have_their_own_rows() {
    let iteration =
        |kind, model| json!({"type": kind, "model": model, "input_tokens": 1_000, "output_tokens": 100});
    let usage = json!({
        "input_tokens": 1_000, "output_tokens": 100, "server_tool_use": {"web_search_requests": 2},
        "iterations": [iteration("message", "new"), iteration("advisor_message", "old")],
    });
    let reply = json!({"id": "m", "type": "message", "role": "assistant", "model": "new", "content": [], "stop_reason": "end_turn", "usage": usage});
    let (gateway, _mock) =
        start(("claude", "{name: Anthropic}"), Script::json(200, reply.to_string()), "").await;
    gateway.send(&TestRequest::messages("old")).await.expect(200);
    let expected = json!([
        ["(search)", "catalog_served", 20_000],
        ["new", "catalog_served", 12_000],
        ["old", "catalog_requested", 1_200]
    ]);
    assert_eq!(rows(&gateway, 1).await, expected);
    gateway.admin.send(&TestRequest::post("/v1/volumes/close", "")).await.expect(200);
    assert_eq!(rows(&gateway, 1).await, expected, "in a volume");
}

#[tokio::test]
async fn the_budget_of_a_model_inside_a_request_pays_only_for_its_work() {
    let budgets = ["new", "old"].map(|model| {
        let spec = format!("match: {{models: [{model}]}}, limit: 1000 USD, window: {{lifetime: true}}");
        resource("Budget", model, &spec)
    });
    let iteration =
        |kind, model| json!({"type": kind, "model": model, "input_tokens": 1_000, "output_tokens": 100});
    let advisor = (
        "tools",
        json!([{"type": "advisor_20260301", "name": "advisor", "model": "new", "max_tokens": 100}]),
    );
    let fallback = ("fallbacks", json!([{"model": "new"}]));
    #[rustfmt::skip]
    let rows = [
        // request  responder  further iteration                          microdollars of `new` and `old`
        (&advisor,  "old",     Some(iteration("advisor_message", "new")), [12_000, 13_200]),
        (&advisor,  "old",     None,                                      [0, 1_200]),
        (&fallback, "new",     None,                                      [12_000, 12_000]),
        (&fallback, "old",     None,                                      [0, 1_200]),
    ];
    for ((field, value), responder, further, expected) in rows {
        let iterations: Vec<_> = [iteration("message", responder)].into_iter().chain(further).collect();
        let usage = json!({"input_tokens": 1_000, "output_tokens": 100, "iterations": iterations});
        let reply = json!({
            "id": "m", "type": "message", "role": "assistant", "model": responder, "content": [],
            "stop_reason": "end_turn", "usage": usage,
        });
        let script = Script::json(200, reply.to_string());
        let (gateway, _mock) = start(("claude", "{name: Anthropic}"), script, &budgets.concat()).await;
        gateway.send(&TestRequest::messages("old").with(field, value.clone())).await.expect(200);
        until("the ledger row", async || (totals(&gateway).await.0 == 1).then_some(())).await;
        let listed = gateway.admin_json("/v1/budgets").await;
        let spent =
            [0, 1].map(|index| listed["budgets"][index]["buckets"][0]["spent"].as_u64().unwrap_or(0) / 1_000);
        assert_eq!(spent, expected, "{field}, answered by {responder}");
    }
}

#[tokio::test]
async fn a_row_names_the_key_that_paid_without_its_secret() {
    let mock = Mock::start(|_| Script::json(200, completion("old", &json!({})).to_string())).await;
    let keys = key_with(
        "openai",
        KeyKind::OpenAi,
        KEY,
        "  credentialOverride: {fromRequestHeaders: {header: x-own-key}}\n",
    );
    let keys = keys.replace(
        "stringData: {",
        "stringData: {apiKey-2: sk-proj-the-second-key-of-it-2ND2, apiKey-3: sk-short, ",
    );
    let backend = backend("openai", "{name: OpenAI}", &mock.address.to_string());
    let routes = route("all", "", &rule("old", "{name: openai}", ""));
    let gateway = Gateway::start(&[GATEWAY, &backend, &keys, &routes].concat()).await;
    for _ in 0..30 {
        gateway.send(&TestRequest::chat("old")).await.expect(200);
    }
    gateway
        .send(&TestRequest::chat("old").header("x-own-key", "sk-of-the-client-who-pays-CLNT"))
        .await
        .expect(200);
    rows(&gateway, 31).await;
    let sent = mock.take_requests();
    let count = |end: &str| {
        sent.iter()
            .filter(|request| request.headers()["authorization"].as_bytes().ends_with(end.as_bytes()))
            .count()
    };
    let expected = [
        ("openai", "short"),
        ("openai:(client)", "CLNT"),
        ("openai:key-2ND2", "2ND2"),
        ("openai:key-OURS", "OURS"),
    ];
    let report = gateway.admin_json("/v1/ledger?group_by=account").await;
    let found: Vec<_> = report["rows"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| json!([row["account"], row["requests"]]))
        .collect();
    assert_eq!(found, expected.map(|(account, end)| json!([account, count(end)])));
}

#[tokio::test]
async fn mistakes_in_a_price_list_are_named() {
    for (entry, expected) in [
        (r#"{models: [m], perMillionTokens: {input: "1"}}"#, "perMillionTokens.output: not honoured"),
        (r#"{models: [m], perMillionTokens: {output: "1"}}"#, "input is required"),
        (r#"{models: [m], discountPercent: "101"}"#, "discountPercent: expected at most 100"),
        (r#"{models: [m], discountPercent: "5", perRequest: "1"}"#, "expected an entry without prices"),
        (
            r#"{models: [m], inherit: true, offPeak: [{fromHour: 22, untilHour: 2, factor: "0.5"}]}"#,
            "two periods across midnight",
        ),
        (r#"{models: [my-embedder], perMillionTokens: {input: "1"}}"#, ""),
    ] {
        let file = tempfile::NamedTempFile::with_suffix(".yaml").unwrap();
        std::fs::write(&file, price_list("own", entry)).unwrap();
        let (_, text) = Process::run(&["validate", "-f", file.path().to_str().unwrap()], &[]).await;
        assert!(text.contains(expected) && text.contains("spec.prices[0]") != expected.is_empty(), "{text}");
    }
}
