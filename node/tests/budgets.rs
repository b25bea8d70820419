//! Budget admission, refusals and recorded usage, compared with the usage that the provider reports.

use std::time::Duration;

use http::Method;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, route, rule, stoppable};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const WAIT: &str = "3000";

fn budget(name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
    )
}

/// Models that begin with `claude` are served by Anthropic's dialect, `cheaper` by two backends in turn, all others by
/// OpenAI's.
fn models(mock_provider: &MockProvider) -> String {
    let by = |pattern: &str, backends: &str| {
        format!(
            "  - {{matches: [{{headers: [{{name: x-ai-eg-model, type: RegularExpression, value: \"{pattern}\"}}]}}], backendRefs: [{backends}]}}\n"
        )
    };
    GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &openai("cheap", &mock_provider.address())
        + &anthropic("anthropic", &mock_provider.address())
        + &route("claude", "", &by("claude.*", "{name: anthropic}"))
        + &route("cheaper", "", &rule("cheaper", "{name: openai}, {name: cheap, priority: 1}", ""))
        + &route("others", "", &by("[^c].*", "{name: openai}"))
}

async fn setup(budgets: &str) -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    let manifest = models(&mock_provider) + budgets;
    // A long wait keeps the results independent of the machine's speed.
    let arguments = &["--admission-wait", WAIT];
    let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
    (gateway, mock_provider)
}

/// Retries while the gateway returns 503, which it does until the cluster has loaded the budgets.
async fn send_when_ready(gateway: &Gateway, request: &TestRequest) -> TestResponse {
    until("budgets to be enforced", async || {
        let response = gateway.send(request).await;
        (response.status != 503).then_some(response)
    })
    .await
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

/// The status, the dialect's error code or type, the expected headers, and the headers that must be absent.
type Refusal<'a> = (u16, &'a str, &'a [(&'a str, &'a str)], &'a [&'a str]);

#[track_caller]
fn check(response: &TestResponse, (status, code, present, absent): Refusal<'_>, why: &str) {
    assert_eq!(response.status, status, "{why}: {response:?}");
    let error = &response.json()["error"];
    let got = if error["code"].is_null() { &error["type"] } else { &error["code"] };
    assert_eq!(got, code, "{why}: {response:?}");
    for (name, value) in present {
        assert_eq!(response.header(name), Some(*value), "{why}: {name}: {response:?}");
    }
    for name in absent {
        assert_eq!(response.header(name), None, "{why}: {name}: {response:?}");
    }
}

#[tokio::test]
async fn refusals_say_which_budget_and_what_to_do() {
    let on = |model: &str, spec: &str| budget(model, &format!("match: {{models: [{model}]}}, {spec}"));
    let budgets = on("spent", "unit: requests, limit: 1, window: {lifetime: true}")
        + &on("claude-spent", "unit: outputTokens, limit: 20, window: {lifetime: true}")
        + &on("large", "unit: totalTokens, limit: 30, window: {lifetime: true}")
        + &on("unpriced", "unit: cost, limit: \"1.00 USD\", window: {lifetime: true}")
        + &on("shadow", "unit: requests, limit: 1, window: {lifetime: true}, enforcement: shadow")
        + &on("minutely", "unit: requests, limit: 1, window: {every: minute}");
    let (gateway, _mock_provider) = setup(&budgets).await;
    send_when_ready(&gateway, &TestRequest::chat("spent")).await.expect(200);
    gateway.send(&TestRequest::messages("claude-spent").with("max_tokens", 20)).await.expect(200);
    #[rustfmt::skip]
    let rows: [(TestRequest, Refusal<'_>, &str, &str); 4] = [
        (TestRequest::chat("spent"), (429, "insufficient_quota", &[("x-should-retry", "false"), ("x-ratelimit-limit-requests", "1"), ("x-ratelimit-remaining-requests", "0")], &["retry-after", "x-ratelimit-reset-requests"]), "Budget default/spent", "never resets"),
        (TestRequest::messages("claude-spent"), (429, "rate_limit_error", &[("x-should-retry", "false"), ("anthropic-ratelimit-output-tokens-limit", "20"), ("anthropic-ratelimit-output-tokens-remaining", "0")], &["retry-after"]), "Budget default/claude-spent", "in Anthropic's dialect"),
        (TestRequest::chat("large"), (429, "insufficient_quota", &[("x-should-retry", "false")], &["retry-after"]), "Budget default/large", "exceeds the limit itself"),
        (TestRequest::chat("unpriced"), (403, "permission_error", &[("x-should-retry", "false")], &[]), "no price is known", "never free"),
    ];
    for (request, refusal, words, why) in rows {
        let response = gateway.send(&request).await;
        check(&response, refusal, why);
        assert!(response.text().contains(words), "{why}: {response:?}");
    }
    for _ in 0..3 {
        gateway.send(&TestRequest::chat("shadow")).await.expect(200);
    }
    gateway.ledger_row("shadow", 3).await;
    let refused = until("the minute's request to be spent", async || {
        let response = gateway.send(&TestRequest::chat("minutely")).await;
        (response.status == 429).then_some(response)
    })
    .await;
    check(&refused, (429, "rate_limit_exceeded", &[], &["x-should-retry"]), "retryable after a minute");
    let after: u64 = refused.header("retry-after").unwrap().parse().unwrap();
    assert!((1..=60).contains(&after), "{refused:?}");
    assert!(refused.header("x-ratelimit-reset-requests").is_some(), "{refused:?}");
}

#[tokio::test]
async fn an_exhausted_budget_leads_to_the_next_priority() {
    let spec = "match: {backends: [\"default/openai\"]}, unit: requests, limit: 1, window: {lifetime: true}, onExhausted: NextPriority";
    let (gateway, _mock_provider) = setup(&budget("dear", spec)).await;
    for (backend, why) in
        [("default/openai", "while it lasts"), ("default/cheap", "then"), ("default/cheap", "again")]
    {
        let response = send_when_ready(&gateway, &TestRequest::chat("cheaper")).await.expect(200);
        assert_eq!(gateway.logged(&response).await["backend"], backend, "{why}");
    }
    let response = gateway.send(&TestRequest::chat("gpt")).await;
    check(&response, (429, "insufficient_quota", &[], &[]), "there is no other backend");
}

#[tokio::test]
async fn cost_is_reserved_and_recorded_by_the_price_list() {
    let prices = "---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata: {name: house}
spec: {prices: [{models: [priced], perMillionTokens: {input: \"1000\", output: \"2000\"}}]}
";
    // 13 and 20 tokens are 0.053 USD; at most 35 and 20 are 0.075.
    let spec = "unit: cost, limit: \"0.13 USD\", window: {lifetime: true}";
    let (gateway, _mock_provider) = setup(&(budget("money", spec) + prices)).await;
    let request = TestRequest::chat("priced").with("max_tokens", 20);
    send_when_ready(&gateway, &request).await.expect(200);
    gateway.send(&request).await.expect(200);
    let response = gateway.send(&request).await;
    check(&response, (429, "insufficient_quota", &[], &["x-ratelimit-limit-tokens"]), "0.024 USD are left");
    assert!(response.text().contains("0.13 USD"), "{response:?}");
    let row = gateway.ledger_row("priced", 2).await;
    assert_eq!(row["cost_nano_usd"], 106_000_000, "{row}");
}

#[tokio::test]
async fn end_users_of_a_trusted_consumer_have_budgets_of_their_own() {
    let consumer = |name: &str, more: &str| {
        format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{k: sk-{name}}}\n---\n\
             apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: \
             {{{more}apiKeys: [{{name: k, secretRef: {{name: {name}, key: k}}}}]}}\n"
        )
    };
    let each = budget("each", "per: [endUser], unit: requests, limit: 1, window: {lifetime: true}");
    let consumers = consumer("app", "trustedForEndUsers: true, ") + &consumer("other", "");
    let (gateway, _mock_provider) = setup(&(each + &consumers)).await;
    let chat = |key: &str, user: &str| {
        TestRequest::chat("gpt").with("user", user).header("authorization", &format!("Bearer sk-{key}"))
    };
    let messages = TestRequest::messages("claude").with("metadata", serde_json::json!({"user_id": "u-2"}));
    #[rustfmt::skip]
    let rows = [
        (chat("app", "u-1"),                         200, "her first"),
        (chat("app", "u-1"),                         429, "her second"),
        (messages.header("x-api-key", "sk-app"),     200, "another user, in Anthropic's dialect"),
        (chat("app", "u-2"),                         429, "the same in OpenAI's"),
        (chat("other", "u-3"),                       200, "an untrusted consumer is its own end user"),
        (chat("other", "u-4"),                       429, "whichever user it names"),
    ];
    for (request, status, why) in rows {
        assert_eq!(send_when_ready(&gateway, &request).await.status, status, "{why}");
    }
}

#[tokio::test]
async fn a_service_tier_is_reserved_and_recorded_at_its_price() {
    let prices = "---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata: {name: house}
spec:
  prices:
  - models: [priced, open]
    perMillionTokens: {input: \"1000\", output: \"2000\"}
    serviceTiers: [{name: priority, factor: \"2\"}]
";
    let spec = "match: {models: [priced]}, unit: cost, limit: \"0.13 USD\", window: {lifetime: true}";
    let (gateway, _mock_provider) = setup(&(budget("money", spec) + prices)).await;
    let request =
        |model: &str, tier: &str| TestRequest::chat(model).with("max_tokens", 20).with("service_tier", tier);
    send_when_ready(&gateway, &request("priced", "default")).await.expect(200);
    let response = gateway.send(&request("priced", "priority")).await;
    check(&response, (429, "insufficient_quota", &[], &[]), "0.15 USD exceeds the limit itself");
    gateway.send(&request("priced", "default")).await.expect(200);
    gateway.send(&request("open", "priority")).await.expect(200);
    let row = gateway.ledger_row("open", 1).await;
    assert_eq!(row["cost_nano_usd"], 106_000_000, "twice 0.053 USD: {row}");
}

#[tokio::test]
async fn each_user_has_a_bucket_and_gets_rate_limit_headers() {
    let consumers = ["alice", "bob"].map(|name| {
        format!(
            "---
apiVersion: v1
kind: Secret
metadata: {{name: {name}}}
stringData: {{k: sk-{name}}}
---
apiVersion: tollgate.dev/v1alpha1
kind: Consumer
metadata: {{name: {name}}}
spec: {{user: {name}, apiKeys: [{{name: k, secretRef: {{name: {name}, key: k}}}}]}}
"
        )
    });
    let spec = "per: [user], unit: requests, limit: 2, window: {lifetime: true}";
    let tokens = "unit: totalTokens, limit: 1000000, window: {lifetime: true}";
    let (gateway, _mock_provider) =
        setup(&(consumers.concat() + &budget("each", spec) + &budget("all", tokens))).await;
    let request = |name: &str| TestRequest::chat("gpt").header("authorization", &format!("Bearer sk-{name}"));
    #[rustfmt::skip]
    let rows = [
        ("alice", 200, Some("1"), "the first of two"),
        ("alice", 200, Some("0"), "the second"),
        ("alice", 429, Some("0"), "spent"),
        ("bob",   200, Some("1"), "has a bucket of his own"),
    ];
    for (name, status, left, why) in rows {
        let response = send_when_ready(&gateway, &request(name)).await;
        assert_eq!(response.status, status, "{why}: {response:?}");
        assert_eq!(response.header("x-ratelimit-limit-requests"), Some("2"), "{why}: {response:?}");
        assert_eq!(response.header("x-ratelimit-remaining-requests"), left, "{why}: {response:?}");
        if status == 200 {
            assert_eq!(response.header("x-ratelimit-limit-tokens"), Some("1000000"), "{why}: {response:?}");
        }
    }
}

#[tokio::test]
async fn remaining_tokens_are_never_overstated() {
    const LIMIT: u64 = 1_000;
    let spec = format!("unit: totalTokens, limit: {LIMIT}, window: {{lifetime: true}}");
    let (gateway, _mock_provider) = setup(&budget("all", &spec)).await;
    let mut spent = 0;
    for call in 0..12 {
        let response = send_when_ready(&gateway, &TestRequest::chat("gpt").with("max_tokens", 9)).await;
        let left: u64 = response.header("x-ratelimit-remaining-tokens").unwrap().parse().unwrap();
        assert!(left <= LIMIT - spent, "call {call}: {spent} were spent, and {left} are left");
        spent += number(&response.json()["usage"]["total_tokens"]);
    }
    assert!(spent > LIMIT / 10, "{spent}");
}

#[tokio::test]
async fn a_response_that_exceeds_its_cap_is_truncated() {
    let chunk = r#"data: {"id":"c","object":"chat.completion.chunk","created":1,"model":"gpt","choices":[{"index":0,"delta":{"content":" word"},"finish_reason":null}]}"#;
    let body = format!("{chunk}\n\n").repeat(1_000);
    let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n";
    let canned = Canned::start((head.to_owned() + &body).leak(), Then::Stall).await;
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &canned.address)
        + &route("all", "", &rule("gpt", "{name: openai}", ""))
        + &stoppable("gpt")
        + &budget("all", "unit: outputTokens, limit: 100, window: {lifetime: true}");
    let gateway = Gateway::start(&manifest).await;
    let response =
        send_when_ready(&gateway, &TestRequest::chat("gpt").streamed().include_usage()).await.expect(200);
    let events = response.events();
    assert_eq!(events.last().unwrap().data, "[DONE]", "{response:?}");
    let reasons = events.iter().map(|event| event.json()["choices"][0]["finish_reason"].clone());
    assert_eq!(reasons.filter(Value::is_string).collect::<Vec<_>>(), ["length"], "{response:?}");
    assert_eq!(gateway.logged(&response).await["end"], "landed");
    let passed = events.iter().filter(|event| event.data.contains(" word")).count() as u64;
    let row = gateway.ledger_row("gpt", 1).await;
    let recorded = number(&row["usage"]["output"]);
    // Chunks that arrive together are not split. Without a count from the provider, tokens are estimated on the high
    // side.
    assert!((50..=200).contains(&passed) && (passed..=250).contains(&recorded), "{passed} passed: {row}");
}

/// The provider reports no usage after a disconnect, so the input and the output until then are estimated.
#[tokio::test]
async fn a_client_that_disconnects_early_pays_for_estimated_usage() {
    let (gateway, mock_provider) = setup(
        &(stoppable("gpt") + &budget("all", "unit: outputTokens, limit: 10000, window: {lifetime: true}")),
    )
    .await;
    let request = TestRequest::chat("gpt").with("max_tokens", 9_000).simulate("latency=60s");
    let client = gateway.client;
    let waiting = tokio::spawn(async move { client.send(&request).await });
    until("the provider to have it", async || (mock_provider.request_count("gpt").await == 1).then_some(()))
        .await;
    waiting.abort();
    let row = gateway.ledger_row("gpt", 1).await;
    let estimated = &row["estimated_usage"];
    let output = number(&row["usage"]["output"]);
    assert_eq!((&row["estimated_requests"], estimated), (&1.into(), &row["usage"]), "{row}");
    assert!(number(&estimated["input"]) > 0 && output < 5_000, "less than the reservation: {row}");
}

/// Spending is tied to the budget's name and window. Only operators can grant more.
#[tokio::test]
async fn a_recreated_budget_keeps_its_spending_and_accepts_grants() {
    let of = |limit: u64| {
        budget(
            "day",
            &format!(
                "match: {{models: [daily]}}, unit: requests, limit: {limit}, window: {{every: day, hour: 9}}"
            ),
        )
    };
    let (gateway, mock_provider) = setup(&of(1)).await;
    let request = TestRequest::chat("daily");
    send_when_ready(&gateway, &request).await.expect(200);
    gateway.send(&request).await.expect(429);
    let in_force = async |budgets: &str, count: usize| {
        std::fs::write(gateway.file(), models(&mock_provider) + budgets).unwrap();
        until("the manifest to be in force", async || {
            let known = gateway.admin_json("/v1/budgets").await["budgets"].take();
            (known.as_array().unwrap().len() == count).then_some(())
        })
        .await;
    };
    in_force("", 0).await;
    gateway.send(&request).await.expect(200); // Nobody limits it now.
    in_force(&of(1), 1).await;
    gateway.send(&request).await.expect(429);

    let post = |path: &str, body: &str| {
        TestRequest::post(path, body.to_owned()).header("content-type", "application/json")
    };
    let give = post(
        "/v1/budgets/give",
        r#"{"budget": "day", "amount": "1", "reason": "launch", "by": "ops", "id": "one"}"#,
    );
    for why in ["given", "a repeated grant applies once"] {
        let entry = gateway.admin.send(&give).await.expect(200).json();
        assert_eq!((&entry["by"], &entry["changes"][0]["amount"]), (&"ops".into(), &1.into()), "{why}");
    }
    until("what was given to be had", async || (gateway.send(&request).await.status == 200).then_some(()))
        .await;
    gateway.send(&request).await.expect(429);
    assert_eq!(gateway.admin_json("/v1/budgets/log").await["entries"].as_array().unwrap().len(), 1);
    gateway.admin.send(&post("/v1/budgets/give", r#"{"budget": "day", "amount": "1"}"#)).await.expect(400);
    let refused = gateway.admin_json("/v1/refusals").await;
    assert_eq!(refused["refusals"][0]["reason"], "budget_exhausted", "{refused}");
}

/// An invalid budget fails closed: the requests that it matches are refused until it is fixed. Others are served.
#[tokio::test]
async fn an_invalid_budget_refuses_the_requests_it_matches() {
    let wrong = |name: &str, spec: &str| budget(name, &format!("match: {{models: [{name}]}}, {spec}"));
    let of_day = "unit: requests, window: {every: day}";
    let budgets = wrong("text", &format!("{of_day}, limit: 2 requests"))
        + &wrong("zone", "unit: requests, limit: 2, window: {every: day, timeZone: Europe/Bern}")
        + &wrong("seen", &format!("{of_day}, limit: 2 requests, enforcement: shadow"));
    let (gateway, mock_provider) = setup(&budgets).await;
    for (model, status) in [("text", 500), ("zone", 500), ("seen", 200), ("other", 200)] {
        let response = gateway.send(&TestRequest::chat(model)).await;
        assert_eq!(response.status, status, "{model}: {response:?}");
        assert_eq!(
            response.text().contains(&format!("Budget default/{model}")),
            status == 500,
            "{response:?}"
        );
    }
    let repaired = models(&mock_provider) + &wrong("text", &format!("{of_day}, limit: 2"));
    std::fs::write(gateway.file(), repaired).unwrap();
    until("the limit to count", async || {
        (gateway.send(&TestRequest::chat("text")).await.status == 429).then_some(())
    })
    .await;
    assert_eq!(mock_provider.request_count("text").await, 2);

    // If the budget was valid before, its last valid version applies.
    std::fs::write(
        gateway.file(),
        models(&mock_provider) + &wrong("text", &format!("{of_day}, limit: 2 requests")),
    )
    .unwrap();
    until("the problem to be reported", async || {
        gateway.admin_json("/v1/status").await["config"]["problems"]
            .to_string()
            .contains("2 requests")
            .then_some(())
    })
    .await;
    assert_eq!(gateway.send(&TestRequest::chat("text")).await.status, 429);
}

#[tokio::test]
async fn long_responses_do_not_hold_back_a_limit_on_requests_per_second() {
    let (gateway, _mock_provider) =
        setup(&budget("rate", "unit: requests, limit: 4, window: {rolling: 1s}")).await;
    send_when_ready(&gateway, &TestRequest::chat("gpt")).await.expect(200);
    let mut running = JoinSet::new();
    for _ in 0..6 {
        sleep(Duration::from_secs(1)).await;
        let client = gateway.client;
        let request = TestRequest::chat("gpt").simulate("latency=10s");
        running.spawn(async move { client.send(&request).await.status });
    }
    assert_eq!(running.join_all().await, [200; 6]);
}

#[tokio::test]
async fn only_requests_that_a_refill_can_serve_wait_for_a_limit_on_requests() {
    let spec = "per: ['header:x-user'], unit: requests, limit: 2, window: {rolling: 1m, burst: 12}";
    let (gateway, mock_provider) = setup(&budget("rate", spec)).await;
    let request = |user| TestRequest::chat("gpt").header("x-user", user);
    send_when_ready(&gateway, &request("bob")).await.expect(200);
    let mut running = JoinSet::new();
    for _ in 0..12 {
        let client = gateway.client;
        let slow = request("ann").simulate("latency=60s");
        running.spawn(async move { client.send(&slow).await });
    }
    until("the burst to run", async || (mock_provider.requests().await.len() == 13).then_some(())).await;

    // A refill takes 30 s. After a wait, the refusal would name a response's duration instead.
    let refusal = gateway.send(&request("ann")).await;
    assert_eq!(refusal.status, 429, "{refusal:?}");
    assert_eq!(refusal.header("retry-after"), Some("30"), "{refusal:?}");
    gateway.send(&request("bob")).await.expect(200);
}

#[tokio::test]
async fn a_debit_counts_the_requests_that_have_just_ended() {
    let (gateway, _mock_provider) =
        setup(&budget("prepaid", "unit: requests, limit: 0, window: {every: day}")).await;
    let adjust = async |action: &str, amount: u64| {
        let body = format!(r#"{{"budget": "prepaid", "amount": {amount}, "reason": "test"}}"#);
        gateway.admin.send(&TestRequest::post(&format!("/v1/budgets/{action}"), body)).await
    };
    adjust("give", 100).await.expect(200);
    send_when_ready(&gateway, &TestRequest::chat("gpt")).await.expect(200);
    let refusal = adjust("take-back", 100).await.expect(409);
    assert!(refusal.text().contains("at most 99"), "{refusal:?}");
    adjust("take-back", 99).await.expect(200);
}

#[tokio::test]
async fn the_admin_api_sees_a_budget_change_at_once() {
    let limited =
        |name, limit| budget(name, &format!("unit: requests, limit: {limit}, window: {{every: day}}"));
    let (gateway, _mock_provider) = setup(&limited("first", 1)).await;
    let limits = async || -> Vec<u64> {
        let list = gateway.admin_json("/v1/budgets").await;
        list["budgets"].as_array().unwrap().iter().map(|budget| number(&budget["limit"])).collect()
    };
    let apply = async |manifest: String| {
        let request = TestRequest { method: Method::PUT, ..TestRequest::post("/v1/resources", manifest) };
        gateway.admin.send(&request).await.expect(200);
    };
    assert_eq!(limits().await, [1], "after the start");

    apply(limited("second", 2)).await;
    let give =
        TestRequest::post("/v1/budgets/give", r#"{"budget": "second", "amount": "5", "reason": "test"}"#);
    gateway.admin.send(&give).await.expect(200);

    apply(limited("second", 3)).await;
    assert_eq!(limits().await, [1, 3], "after a new limit");

    let delete =
        TestRequest { method: Method::DELETE, ..TestRequest::get("/v1/resources/Budget/default/second") };
    gateway.admin.send(&delete).await.expect(200);
    assert_eq!(limits().await, [1], "after a deletion");

    apply(limited("third", 4)).await;
    let forecast = gateway.admin_json("/v1/budgets/forecast?unused=true").await.to_string();
    assert!(forecast.contains("third"), "{forecast}");
}
