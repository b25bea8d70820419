//! What background responses cost.

use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest, until};

use super::batches::wait_for_spent;
use super::{create, delete, json};

const MODEL: &str = "gpt-thinker";
const AMPLE: &str = "window: {lifetime: true}";
const FULL: &str = "window: {lifetime: true}, reservation: Full";
/// Keeps a response's reservation at its node, instead of moving it to a job.
const RATE_LIMIT: &str = "window: {rolling: 1m}";

/// The provider's one response has this `status` until it is cancelled. Only a completed one has usage.
async fn start(status: &'static str, budget: &str) -> (Mock, Gateway) {
    let status = Mutex::new(status);
    let provider = Mock::start(move |request| {
        let mut status = status.lock();
        if request.uri().path().ends_with("/cancel") {
            *status = "cancelled";
        }
        let status = if request.uri().path() == "/v1/responses" { "queued" } else { *status };
        let usage = (status == "completed").then(|| json!({"input_tokens": 600, "output_tokens": 400}));
        let response = json!({
            "id": "resp_1", "background": true, "status": status, "output": [], "usage": usage, "service_tier": "default",
        });
        Script::json(200, response.to_string())
    })
    .await;
    let manifest = [
        GATEWAY,
        &openai("one", &provider.address.to_string()),
        &route("all", "", &rule(MODEL, "{name: one}", "")),
        &price_list("own", &format!("{{models: [{MODEL}], perMillionTokens: {{input: '1', output: '1'}}}}")),
        &format!(
            "---\nkind: Budget\nmetadata: {{name: all}}\nspec: {{unit: outputTokens, limit: 1000000, {budget}}}\n"
        ),
    ];
    (provider, Gateway::start(&manifest.concat()).await)
}

fn background() -> TestRequest {
    TestRequest::responses(MODEL).with("background", true).with("max_output_tokens", 20_000)
}

#[tokio::test]
async fn a_cancelled_response_pays_for_the_time_that_it_ran() {
    let cancel = |path: &str| TestRequest::post(&format!("{path}/cancel"), "");
    for (status, budget, end) in [
        ("in_progress", AMPLE, &cancel as &dyn Fn(&str) -> TestRequest),
        ("in_progress", AMPLE, &delete),
        ("in_progress", FULL, &cancel),
        ("queued", AMPLE, &cancel),
    ] {
        let (_provider, gateway) = start(status, budget).await;
        let path = format!("/v1/responses/{}", create(&gateway, "ann", background()).await);
        wait_for_spent(&gateway, |spent| spent == 20_000).await;
        tokio::time::sleep(Duration::from_secs(2)).await; // The model writes 100 tokens per second.
        let ending = std::time::Instant::now();
        json(&gateway, "ann", end(&path)).await;
        let row: Value = gateway.ledger_row(MODEL, 1).await;
        let expected = match (status, budget == FULL) {
            (_, true) => 20_000..=20_000,
            ("queued", _) => 0..=u64::try_from(ending.elapsed().as_millis() / 10).unwrap() + 1,
            _ => 150..=19_999,
        };
        assert!(expected.contains(&row["usage"]["output"].as_u64().unwrap()), "{status} {budget}: {row}");
        wait_for_spent(&gateway, |spent| row["usage"]["output"] == spent).await;
    }
}

#[tokio::test]
async fn a_completion_window_has_a_discount() {
    let window = |name| background().with("background_options", json!({"completion_window": name}));
    for (request, percent) in [
        (window("soonest"), 100),
        (window("2h"), 70),
        (window("8h"), 60),
        (background().with("service_tier", "8h"), 100),
    ] {
        for budget in [AMPLE, RATE_LIMIT] {
            let (_provider, gateway) = start("completed", budget).await;
            create(&gateway, "ann", request.clone()).await;
            let has_usage = async || {
                let row = gateway.ledger_row(MODEL, 1).await;
                (row["unknown_requests"] == 0).then_some(row)
            };
            assert_eq!(
                until("the usage", has_usage).await["cost_nano_usd"],
                percent * 10_000,
                "{request:?} {budget}"
            );
        }
    }
}
