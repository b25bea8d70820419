//! Usage that a provider reports outside its token totals, or above the reservation.

use serde_json::{Value, json};

use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{
    GATEWAY, KeyKind, anthropic, backend, key, openai, price_list, route, rule,
};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest, until};

use super::{AMPLE, OVERRUN, account, counter, ledger, send, wait_for_budget};

/// The main model costs 1,000 nano-dollars per input token and 10,000 per output token. The other costs five times that.
const PRICES: &str = r#"{models: ["*-main"], perMillionTokens: {input: "1", output: "10", cacheCreationInput: "2", hourCacheInput: "4"}, serviceTiers: [{name: flex, factor: "0.5"}, {name: priority, factor: "1.8"}]}, {models: [other], perMillionTokens: {input: "5", output: "50"}}"#;
/// The request header that holds the body of the provider's response.
const RESPONSE_HEADER: &str = "x-response";

async fn start_provider() -> Mock {
    Mock::start(|request| Script::json(200, request.headers()[RESPONSE_HEADER].as_bytes().to_vec())).await
}

async fn setup(resources: &str) -> (Gateway, Mock) {
    let mock = start_provider().await;
    let address = mock.address.to_string();
    let rules = ["gpt", "claude", "gemini"]
        .map(|name| rule(&format!("{name}-main"), &format!("{{name: {name}}}"), ""));
    let manifest = GATEWAY.to_owned()
        + &openai("gpt", &address)
        + &anthropic("claude", &address)
        + &backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", &address)
        + &key("gemini", KeyKind::OpenAi, "key")
        + &route("all", "", &rules.concat())
        + &price_list("house", PRICES)
        + resources;
    (Gateway::start(&manifest).await, mock)
}

/// A request that the provider answers with an ordinary response in which `fields` are replaced.
fn request(format: Format, model: &str, fields: &Value) -> TestRequest {
    let mut response: Value = serde_json::from_str(&format.response("ok")).unwrap();
    response["model"] = model.into();
    for (name, value) in fields.as_object().unwrap() {
        response[name] = value.clone();
    }
    format.request(model, "hello", false).header(RESPONSE_HEADER, &response.to_string())
}

#[tokio::test]
async fn all_reported_work_is_charged_at_its_own_price() {
    let step = |kind: &str, model: Option<&str>, input: u64, output: u64| json!({"type": kind, "model": model, "input_tokens": input, "output_tokens": output});
    let claude = |model: &str, steps: &[Value]| {
        let usage = json!({"input_tokens": 1_000, "output_tokens": 100, "iterations": steps});
        request(Format::Messages, "claude-main", &json!({"model": model, "usage": usage}))
    };
    let message = step("message", None, 1_000, 100);
    let compaction = claude("claude-main", &[step("compaction", None, 150_000, 2_000), message.clone()])
        .with("context_management", json!({"edits": [{"type": "compact_20260112"}]}));
    let advisor = claude("claude-main", &[step("advisor_message", Some("other"), 1_000, 2_000), message])
        .with("tools", json!([{"type": "advisor_20260301", "name": "advisor", "model": "other"}]));
    let fallback = claude("other", &[step("fallback_message", Some("other"), 1_000, 100)])
        .with("fallbacks", json!([{"model": "other"}]));
    let tools = json!([{"type": "image_generation", "model": "other"}]);
    let usage = json!({"input_tokens": 1_000, "output_tokens": 100});
    let fields = json!({"tools": tools, "usage": usage, "tool_usage": {"image_gen": {"input_tokens": 100, "output_tokens": 4_000}}});
    let image = request(Format::Responses, "gpt-main", &fields).with("tools", tools);
    let gemini = |field: &str, tier: &str| {
        let usage = json!({"promptTokenCount": 1_000, "candidatesTokenCount": 100, "totalTokenCount": 1_100, field: tier});
        request(Format::Gemini, "gemini-main", &json!({"usageMetadata": usage}))
    };
    let gpt = |format, usage: Value| request(format, "gpt-main", &json!({"usage": usage}));
    let writes =
        json!({"cache_write_tokens": 10_000, "cache_write_tokens_details": {"ttl_12h_tokens": 10_000}});
    let cache = json!({"input_tokens": 10_000, "output_tokens": 10, "input_tokens_details": writes});
    let total = json!({"prompt_tokens": 1_000, "completion_tokens": 100, "total_tokens": 1_600});
    #[rustfmt::skip]
    let rows: [(&str, TestRequest, i64, i64); 8] = [
        // consumer    request                                  tokens   nano-dollars
        ("compaction", compaction,                              153_100, 172_000_000),
        ("advisor",    advisor,                                 4_100,   107_000_000),
        ("fallback",   fallback,                                1_100,   10_000_000),
        ("image",      image,                                   5_200,   202_500_000),
        ("priority",   gemini("serviceTier", "priority"),       1_100,   3_600_000),
        ("flex",       gemini("trafficType", "ON_DEMAND_FLEX"), 1_100,   1_000_000),
        ("long-cache", gpt(Format::Responses, cache),           10_010,  40_100_000),
        ("total-only", gpt(Format::Chat, total),                1_600,   7_000_000),
    ];
    let accounts: String = rows.iter().map(|(name, ..)| account(name, "limit: 100000 USD")).collect();
    let (gateway, _mock) = setup(&accounts).await;
    for (name, request, tokens, cost) in rows {
        send(&gateway, name, &request).await.expect(200);
        let row = ledger(&gateway, name, 1).await;
        assert_eq!([&row["usage"]["total"], &row["cost_nano_usd"]], [tokens, cost], "{name}: {row}");
        wait_for_budget(&gateway, name, "spent", cost).await;
    }
    assert_eq!(counter(&gateway, "tollgate_usage_unknown_total", &[]).await, 0);
}

#[tokio::test]
async fn an_unknown_usage_field_is_counted_and_logged_once() {
    let (gateway, _mock) = setup(&account("app", AMPLE)).await;
    let report = |field: &str| {
        let usage = json!({"prompt_tokens": 9, "completion_tokens": 4, "idle_tokens": 0, field: 5});
        request(Format::Chat, "gpt-main", &json!({"usage": usage}))
    };
    for field in ["quantum_tokens", "quantum_tokens", "last_tokens"] {
        send(&gateway, "app", &report(field)).await.expect(200);
    }
    until("the last log line", async || gateway.process.output().contains("last_tokens").then_some(())).await;
    assert_eq!(gateway.process.output().matches("quantum_tokens").count(), 1);
    for (field, count) in [(r#"field="quantum_tokens""#, 2), (r#"field="idle_tokens""#, 0)] {
        let labels = [r#"backend="default/gpt""#, field];
        assert_eq!(counter(&gateway, "tollgate_usage_unknown_total", &labels).await, count, "{field}");
    }
}

#[tokio::test]
async fn usage_above_the_reservation_is_counted_and_carried_as_debt() {
    let (gateway, _mock) = setup(&account("app", "unit: outputTokens, limit: 500")).await;
    let usage = json!({"usage": {"prompt_tokens": 9, "completion_tokens": 700}});
    // It reserves the whole budget, because any other lease would stay usable after the overrun.
    let ignores_cap = request(Format::Chat, "gpt-main", &usage).with("max_tokens", 500);
    send(&gateway, "app", &ignores_cap).await.expect(200);
    wait_for_budget(&gateway, "app", "left", -200).await;
    assert_eq!(counter(&gateway, OVERRUN, &[r#"budget="default/app""#]).await, 200);
    send(&gateway, "app", &ignores_cap).await.expect(429);
}

/// A backend that is named after a vendor gets that vendor's prices.
#[tokio::test]
async fn the_catalog_prices_the_models_of_other_vendors() {
    #[rustfmt::skip]
    let rows = [
        ("xai", "grok-3"), ("deepseek", "deepseek-chat"), ("mistral", "mistral-large-latest"),
        ("groq", "llama-3.3-70b-versatile"), ("together", "meta-llama/Llama-3.3-70B-Instruct-Turbo"),
        ("openrouter", "openai/gpt-4o"), ("openai", "gpt-5.6-sol"),
    ];
    let mock = start_provider().await;
    let resources = rows.map(|(vendor, model)| {
        let routed = route(vendor, "", &rule(model, &format!("{{name: {vendor}}}"), ""));
        openai(vendor, &mock.address.to_string()) + &routed + &account(vendor, "limit: 100 USD")
    });
    let gateway = Gateway::start(&(GATEWAY.to_owned() + &resources.concat())).await;
    let usage = json!({"usage": {"prompt_tokens": 1_000, "completion_tokens": 1_000}});
    for (vendor, model) in rows {
        send(&gateway, vendor, &request(Format::Chat, model, &usage)).await.expect(200);
        assert_ne!(ledger(&gateway, vendor, 1).await["cost_nano_usd"], 0, "{model}");
    }
    // Its promotional price of 0.024 USD has ended.
    assert_eq!(ledger(&gateway, "openai", 1).await["cost_nano_usd"], 35_000_000);
}
