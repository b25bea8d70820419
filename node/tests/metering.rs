//! Compares the gateway's usage counts with the provider's: exact for complete responses, marked as estimated
//! otherwise. Also checks that the ledger, access log and metrics show the usage and contain no secrets.

use serde_json::{Value, json};

use tollgate_harness::canned::{Canned, Then};
use tollgate_harness::client::Event;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, openai, route, rule, stoppable};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

/// Routes `gpt-…` to an OpenAI backend and `claude-…` to an Anthropic backend.
async fn setup() -> (Gateway, MockProvider) {
    let mock_provider = MockProvider::start(&[]).await;
    let rules = ["gpt", "claude"].map(|family| {
        let backend = if family == "gpt" { "openai" } else { "anthropic" };
        format!("  - {{matches: [{{headers: [{{name: x-ai-eg-model, type: RegularExpression, value: \"{family}-.*\"}}]}}], backendRefs: [{{name: {backend}}}]}}\n")
    });
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &anthropic("anthropic", &mock_provider.address())
        + &stoppable("*-left*")
        + &route("all", "", &rules.concat());
    (Gateway::start(&manifest).await, mock_provider)
}

/// Checks a ledger row against what the mock provider counted for the same model.
#[track_caller]
fn assert_usage_matches(row: &Value, produced: &Value, what: &str) {
    let pairs = [
        ("input", "input_tokens"),
        ("output", "output_tokens"),
        ("cached_input", "cached_tokens"),
        ("cache_creation_input", "cache_written_tokens"),
        ("reasoning", "reasoning_tokens"),
    ];
    for (recorded, counted) in pairs {
        assert_eq!(row["usage"][recorded], produced[counted], "{what} {recorded}: {row} {produced}");
    }
    let number = |name: &str| produced[name].as_u64().unwrap();
    assert_eq!(row["usage"]["total"], number("input_tokens") + number("output_tokens"), "{what}");
    assert_eq!(row["requests"], produced["requests"], "{what}");
    assert_eq!(row["estimated_requests"], 0, "{what}: {row}");
}

#[tokio::test]
async fn the_ledger_can_be_grouped_by_hour() {
    let (gateway, _mock_provider) = setup().await;
    let before = jiff::Timestamp::now();
    gateway.send(&TestRequest::chat("gpt-5")).await.expect(200);
    gateway.ledger_row("gpt-5", 1).await;
    let hour = |at: jiff::Timestamp| at.strftime("%Y-%m-%dT%H:00Z").to_string();

    let rows = gateway.admin_json("/v1/ledger?group_by=hour").await["rows"].take();
    let row = &rows[0];
    let began = row["hour"].as_str().unwrap().to_owned();
    assert!(began == hour(before) || began == hour(jiff::Timestamp::now()), "{rows}");
    assert_eq!(row["day"].as_str().unwrap(), &began[..10], "{rows}");
    let ended = row["until"].as_str().unwrap().to_owned();
    let mine = gateway.admin_json(&format!("/v1/ledger?since={began}&until={ended}")).await;
    assert_eq!(mine["rows"][0]["requests"], 1, "{mine}");
    let later = gateway.admin_json(&format!("/v1/ledger?since={ended}")).await;
    assert_eq!(later["rows"], json!([]), "the hour is over by then");
    let csv = gateway.admin.send(&TestRequest::get("/v1/ledger?group_by=model,hour&format=csv")).await;
    let line = csv.text().lines().nth(1).unwrap().to_owned();
    assert!(line.contains(&format!(",gpt-5,,{},{began},1,", &began[..10])), "{line}");
}

#[tokio::test]
async fn unpriced_requests_are_distinguished_from_free_ones() {
    let (gateway, _mock_provider) = setup().await;
    for (model, unpriced) in [("gpt-nobody-knows", 1), ("gpt-5", 0)] {
        gateway.send(&TestRequest::chat(model)).await.expect(200);
        let row = gateway.ledger_row(model, 1).await;
        assert_eq!(row["unpriced_requests"], unpriced, "{row}");
    }
    let metrics = gateway.metrics().await;
    assert!(metrics.contains("tollgate_requests_unpriced_total 1"), "{metrics}");
    let csv = gateway.admin.send(&TestRequest::get("/v1/ledger?group_by=model&format=csv")).await;
    let line = csv.text().lines().find(|line| line.contains("gpt-nobody-knows")).unwrap().to_owned();
    assert!(line.ends_with(",0.00,1,,0,0,0,0"), "{line}");
}

/// In OpenAI's Responses API, a stored prompt selects the model, and a background response with an unusual ID is not polled.
#[tokio::test]
async fn stored_prompts_and_background_responses_are_recorded() {
    let completed = r#""model":"gpt-5.5-2026-04-23","status":"completed","output":[],"usage":{"input_tokens":1000,"output_tokens":100,"total_tokens":1100}"#;
    let queued = r#""model":"gpt-5.5-2026-04-23","status":"queued","output":[],"usage":null"#;
    #[rustfmt::skip]
    let rows = [
        // request                                               response  recorded as unknown, USD     why
        (r#"{"prompt":{"id":"pmpt_1"},"input":"Hi"}"#,           completed, "pmpt_1",  0, 8_000_000,    "the response's model sets the price"),
        (r#"{"model":"gpt-5.5","input":"Hi","background":true,"max_output_tokens":1000}"#, queued, "gpt-5.5", 1, 30_000_000, "the maximum output is charged"),
    ];
    for (request_body, response, model, unknown, at_least, why) in rows {
        let body = format!(r#"{{"id":"unknown_1","object":"response",{response}}}"#);
        let head =
            "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\nconnection: close\r\ncontent-length:";
        let response = format!("{head} {}\r\n\r\n{body}", body.len());
        let upstream = Canned::start(response.leak(), Then::Close).await;
        let manifest = GATEWAY.to_owned()
            + &openai("openai", &upstream.address)
            + &route("all", "", "  - {backendRefs: [{name: openai}]}\n");
        let gateway = Gateway::start(&manifest).await;
        gateway.send(&TestRequest::post("/v1/responses", request_body)).await.expect(200);
        let row = gateway.ledger_row(model, 1).await;
        assert_eq!(row["unknown_requests"], unknown, "{why}: {row}");
        let cost = row["cost_nano_usd"].as_u64().unwrap();
        assert!((at_least..at_least + 1_000_000).contains(&cost), "{why}: {row}");
    }
}

#[tokio::test]
async fn the_ledger_agrees_with_the_provider_to_the_token() {
    let (gateway, mock_provider) = setup().await;
    let long = "All work and no play makes a dull gateway. ".repeat(20);
    let cached = json!([{"role": "user", "content": [
        {"type": "text", "text": long, "cache_control": {"type": "ephemeral"}}, {"type": "text", "text": "Why?"},
    ]}]);
    let turns = json!([{"role": "user", "content": long}]);
    let post = |path: &str, body: Value| TestRequest::post(path, body.to_string());
    #[rustfmt::skip]
    let cases = [
        // request                                                                    a kind of tokens that must not be 0
        (TestRequest::chat("gpt-plain"),                                                      "output_tokens"),
        (TestRequest::chat("gpt-cached").with("messages", turns.clone()),                     "cached_tokens"),
        (TestRequest::chat("gpt-thinks").with("reasoning_effort", "low"),                     "reasoning_tokens"),
        (TestRequest::chat("claude-translated"),                                              "output_tokens"),
        (TestRequest::chat("claude-thinks").with("reasoning_effort", "low").with("max_completion_tokens", 4_000), "output_tokens"),
        (TestRequest::messages("claude-plain"),                                               "output_tokens"),
        (TestRequest::messages("claude-cached").with("messages", cached.clone()),             "cached_tokens"),
        (TestRequest::messages("claude-written").with("messages", cached),                    "cache_written_tokens"),
        (TestRequest::messages("gpt-translated"),                                             "output_tokens"),
        (TestRequest::messages("gpt-cached-too").with("messages", turns),                     "cached_tokens"),
        (post("/v1/completions", json!({"model": "gpt-completes", "prompt": "Once"})), "output_tokens"),
        (post("/v1/responses", json!({"model": "gpt-responds", "input": "Once"})),    "output_tokens"),
    ];
    for (request, kind) in cases {
        let body: Value = serde_json::from_slice(&request.body).unwrap();
        let model = body["model"].as_str().unwrap();
        for streamed in [false, true, false, true] {
            gateway.send(&request.clone().with("stream", streamed)).await.expect(200);
        }
        let row = gateway.ledger_row(model, 4).await;
        let produced = mock_provider.model(model).await;
        assert_usage_matches(&row, &produced, model);
        assert_ne!(produced[kind], 0, "{model}: {produced}");
    }
    let embedding = post("/v1/embeddings", json!({"model": "gpt-embeds", "input": "Once"}));
    gateway.send(&embedding).await.expect(200);
    assert_usage_matches(
        &gateway.ledger_row("gpt-embeds", 1).await,
        &mock_provider.model("gpt-embeds").await,
        "embeddings",
    );
}

/// The gateway always requests usage from the provider, but forwards it only to clients that requested it.
#[tokio::test]
async fn streams_include_usage_only_on_request() {
    let (gateway, _mock_provider) = setup().await;
    let with_usage = |response: &TestResponse| {
        let events = response.events();
        let chunks = events[..events.len() - 1].iter().map(Event::json);
        chunks.filter(|chunk| chunk["usage"].is_object()).count()
    };
    let without_choices = |response: &TestResponse| response.text().matches("\"choices\":[]").count();
    for model in ["gpt-a", "claude-a"] {
        let request = TestRequest::chat(model).streamed();
        let hidden = gateway.send(&request).await.expect(200);
        assert_eq!((with_usage(&hidden), without_choices(&hidden)), (0, 0), "{hidden:?}");
        let shown = gateway.send(&request.include_usage()).await.expect(200);
        assert_eq!((with_usage(&shown), without_choices(&shown)), (1, 1), "{shown:?}");
    }
}

#[tokio::test]
async fn a_disconnected_client_is_charged_for_partial_output() {
    let (gateway, mock_provider) = setup().await;
    for (request, model) in [
        (TestRequest::chat("gpt-left"), "gpt-left"),
        (TestRequest::messages("claude-left").with("max_tokens", 1_000), "claude-left"),
        (TestRequest::chat("claude-left-too"), "claude-left-too"),
    ] {
        let request = request.streamed().simulate("tokens=1000,slow=5ms");
        let mut stream = gateway.client.open(&request).await;
        let mut seen = String::new();
        while seen.matches("data:").count() < 10 {
            let chunk = stream.next_chunk().await.unwrap().unwrap();
            seen += std::str::from_utf8(&chunk).unwrap();
        }
        drop(stream);
        let produced = until("the upstream call to be cancelled", async || {
            let counts = mock_provider.model(model).await;
            (counts["cancelled"] == 1).then_some(counts)
        })
        .await;
        assert!(produced["output_tokens"].as_u64().unwrap() < 1_000, "{produced}");

        let row = gateway.ledger_row(model, 1).await;
        assert_eq!(row["estimated_requests"], 1, "{row}");
        let output = row["usage"]["output"].as_u64().unwrap();
        // At least what the client received. At most twice what was produced, because the estimate also counts bytes.
        let max = 2 * produced["output_tokens"].as_u64().unwrap();
        assert!((7..=max).contains(&output), "{row} {produced}");
        let line = gateway.logged_where(|line| line["original_model"] == model).await;
        assert_eq!((&line["end"], &line["usage"]), (&json!("client_gone"), &json!("estimated")), "{line}");
    }
}

#[tokio::test]
async fn every_request_has_one_line_in_the_access_log() {
    let (gateway, mock_provider) = setup().await;
    let completed =
        gateway.send(&TestRequest::chat("gpt-x").header("x-stainless-retry-count", "2")).await.expect(200);
    let streamed = gateway.send(&TestRequest::messages("claude-x").streamed()).await.expect(200);
    let refused = gateway.send(&TestRequest::chat("nobody")).await.expect(404);
    let declined = gateway.send(&TestRequest::chat("gpt-x").simulate("400")).await.expect(400);
    let broken = gateway.send(&TestRequest::chat("gpt-x").streamed().simulate("cut@2")).await;
    let listed = gateway.send(&TestRequest::get("/v1/models")).await.expect(200);
    let client = gateway.client;
    let left =
        tokio::spawn(async move { client.send(&TestRequest::chat("gpt-gone").simulate("hang")).await });
    until("the last to arrive", async || (mock_provider.request_count("gpt-gone").await == 1).then_some(()))
        .await;
    left.abort();
    gateway.logged_where(|line| line["original_model"] == "gpt-gone").await;

    #[rustfmt::skip]
    let expected = [
        // response  expected log fields
        (&completed, json!({"status": 200, "end": "whole", "streamed": false, "backend": "default/openai", "route": "default/all",
                           "operation": "chat", "original_model": "gpt-x", "request_model": "gpt-x", "response_model": "gpt-x", "attempts": 1,
                           "usage": "reported", "client_retry": "2", "method": "POST", "path": "/v1/chat/completions"})),
        (&streamed, json!({"status": 200, "end": "whole", "streamed": true, "backend": "default/anthropic", "usage": "reported"})),
        (&refused,  json!({"status": 404, "end": "unknown_model", "original_model": "nobody", "backend": null, "usage": null})),
        (&declined, json!({"status": 400, "end": "upstream_error", "attempts": 1, "usage": null})),
        (&broken,   json!({"status": 200, "end": "upstream_cut", "streamed": true, "usage": "estimated"})),
        (&listed,   json!({"status": 200, "end": "whole", "method": "GET", "path": "/v1/models", "backend": null})),
    ];
    for (response, fields) in expected {
        let line = gateway.logged(response).await;
        for (name, value) in fields.as_object().unwrap() {
            assert_eq!(line[name], *value, "{name}: {line}");
        }
        assert_eq!(line["reply_bytes"].as_u64().unwrap(), response.body.len() as u64, "{line}");
        assert!(line["duration_ms"].as_f64().unwrap() > 0.0, "{line}");
    }
    let gone = gateway.logged_where(|line| line["original_model"] == "gpt-gone").await;
    assert_eq!((&gone["status"], &gone["end"]), (&json!(499), &json!("client_gone")), "{gone}");
    let ids: std::collections::BTreeSet<_> =
        gateway.log().iter().map(|line| line["request_id"].to_string()).collect();
    assert_eq!((gateway.log().len(), ids.len()), (7, 7), "one line each");
}

/// A response can end with its headers. That is not a client disconnect.
#[tokio::test]
async fn an_empty_response_is_logged_as_complete() {
    const EMPTY: &str = "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 0\r\n\r\n";
    let upstream = Canned::start(EMPTY, Then::Stall).await;
    let manifest = GATEWAY.to_owned()
        + &openai("one", &upstream.address)
        + &route("all", "", &rule("gpt", "{name: one}", ""));
    let gateway = Gateway::start(&manifest).await;
    let response = gateway.send(&TestRequest::chat("gpt")).await.expect(200);
    assert_eq!(response.text(), "");
    assert_eq!(gateway.logged(&response).await["end"], "whole");
}

#[tokio::test]
async fn costs_are_in_the_access_log() {
    let mock_provider = MockProvider::start(&[]).await;
    let costs = "  llmRequestCosts:
  - {metadataKey: in, type: InputToken}
  - {metadataKey: out, type: OutputToken}
  - {metadataKey: total, type: TotalToken}
  - {metadataKey: weighted, type: CEL, cel: \"model == 'gpt' ? input_tokens + output_tokens * 4u : 0u\"}
  - {metadataKey: trap, type: CEL, cel: \"input_tokens / (output_tokens - 20u)\"}
";
    let manifest = GATEWAY.to_owned()
        + &openai("one", &mock_provider.address())
        + &route("all", costs, &rule("gpt", "{name: one}", ""));
    let gateway = Gateway::start(&manifest).await;
    for streamed in [false, true] {
        let response = gateway.send(&TestRequest::chat("gpt").with("stream", streamed)).await.expect(200);
        let line = gateway.logged(&response).await;
        let input = line["input_tokens"].as_u64().unwrap();
        let output = line["output_tokens"].as_u64().unwrap();
        assert_eq!(output, 20, "{line}");
        assert_eq!(line["cost.in"], input);
        assert_eq!(line["cost.out"], output);
        assert_eq!(line["cost.total"], input + output);
        assert_eq!(line["cost.weighted"], input + 4 * output);
        assert!(line["cost_error.trap"].is_string() && line.get("cost.trap").is_none(), "{line}");
    }
    let declined = gateway.send(&TestRequest::chat("gpt").simulate("400")).await.expect(400);
    assert!(gateway.logged(&declined).await.get("cost.in").is_none(), "a failed request has no cost");
}

#[tokio::test]
async fn metrics_have_the_names_that_dashboards_look_for() {
    let (gateway, _mock_provider) = setup().await;
    gateway.send(&TestRequest::chat("gpt-m").streamed()).await.expect(200);
    gateway.send(&TestRequest::messages("claude-m")).await.expect(200);
    gateway.send(&TestRequest::chat("gpt-bad").simulate("400")).await.expect(400);
    gateway.send(&TestRequest::chat("nobody")).await.expect(404);
    gateway.ledger_row("claude-m", 1).await;
    let labels = |operation: &str, provider: &str, model: &str, response: &str, backend: &str| {
        format!(
            "gen_ai_operation_name=\"{operation}\",gen_ai_provider_name=\"{provider}\",gen_ai_original_model=\"{model}\",gen_ai_request_model=\"{model}\",gen_ai_response_model=\"{response}\",gen_ai_backend=\"default/{backend}\""
        )
    };
    let gpt = labels("chat", "openai", "gpt-m", "gpt-m", "openai");
    let claude = labels("messages", "anthropic", "claude-m", "claude-m", "anthropic");
    let bad = labels("chat", "openai", "gpt-bad", "", "openai");
    let lines = [
        format!("gen_ai_client_token_usage_bucket{{{gpt},gen_ai_token_type=\"output\",le=\"16\"}} 0"),
        format!("gen_ai_client_token_usage_bucket{{{gpt},gen_ai_token_type=\"output\",le=\"64\"}} 1"),
        format!("gen_ai_client_token_usage_bucket{{{gpt},gen_ai_token_type=\"output\",le=\"67108864\"}} 1"),
        format!("gen_ai_client_token_usage_sum{{{gpt},gen_ai_token_type=\"output\"}} 20"),
        format!("gen_ai_client_token_usage_sum{{{gpt},gen_ai_token_type=\"input\"}} 13"),
        format!("gen_ai_server_request_duration_bucket{{{gpt},le=\"0.01\"}}"),
        format!("gen_ai_server_request_duration_bucket{{{gpt},le=\"81.92\"}} 1"),
        format!("gen_ai_server_request_duration_count{{{claude}}} 1"),
        format!("gen_ai_server_request_duration_count{{{bad},error_type=\"_OTHER\"}} 1"),
        format!("gen_ai_server_time_to_first_token_bucket{{{gpt},le=\"0.001\"}}"),
        format!("gen_ai_server_time_to_first_token_bucket{{{gpt},le=\"60\"}} 1"),
        format!("gen_ai_server_time_per_output_token_bucket{{{gpt},le=\"2.5\"}} 1"),
        "tollgate_refusals_total{reason=\"unknown_model\"} 1".to_owned(),
        "tollgate_config_problems 0".to_owned(),
        "tollgate_config_revision 1".to_owned(),
        "tollgate_requests_in_flight 0".to_owned(),
        "# TYPE gen_ai_client_token_usage histogram".to_owned(),
    ];
    for line in lines {
        until(&line, async || gateway.metrics().await.contains(&line).then_some(())).await;
    }
    let unstreamed_metric = format!("gen_ai_server_time_to_first_token_count{{{claude}}} ");
    let metrics = gateway.metrics().await;
    let counted = metrics.lines().find_map(|line| line.strip_prefix(&unstreamed_metric));
    assert!(counted.is_none_or(|count| count == "0"), "only streams have one: {counted:?}");
}

#[tokio::test]
async fn secrets_never_appear_in_output() {
    let mock_provider = MockProvider::start(&["--fail", "ok,401,500,drop,ok"]).await;
    let manifest = GATEWAY.to_owned()
        + &backend("one", "{name: OpenAI}", &mock_provider.address())
        + &key("one", KeyKind::OpenAi, "${ONE_KEY}")
        + &backend("two", "{name: Anthropic}", &mock_provider.address())
        + &key("two", KeyKind::Anthropic, "hush-two")
        + &backend("broken", "{name: OpenAI}", &mock_provider.address())
        + &key("broken", KeyKind::OpenAi, "hush\\nbroken")
        + &route(
            "all",
            "",
            &(rule("gpt", "{name: one}, {name: broken, weight: 0}", "") + &rule("claude", "{name: two}", "")),
        );
    let mut gateway = Gateway::with(Settings {
        manifest: &manifest,
        arguments: &["--access-log", "stdout"],
        variables: &[("ONE_KEY", "hush-one"), ("RUST_LOG", "trace"), ("TOLLGATE_ADMIN_TOKEN", "hush-admin")],
    })
    .await;
    for _ in 0..3 {
        for request in
            [TestRequest::chat("gpt"), TestRequest::messages("claude"), TestRequest::chat("nobody")]
        {
            let request =
                request.header("authorization", "Bearer hush-client").header("x-api-key", "hush-client");
            let response = gateway.send(&request).await;
            assert!(!response.text().contains("hush"), "{response:?}");
        }
    }
    let mut shown = String::new();
    for path in ["/metrics", "/v1/status", "/v1/ledger", "/openapi.json"] {
        let request = TestRequest::get(path).header("authorization", "Bearer hush-admin");
        shown += gateway.admin.send(&request).await.expect(200).text();
    }
    gateway.process.terminate();
    gateway.process.exited().await;
    shown += &gateway.process.output();
    assert!(shown.contains("\"original_model\":\"claude\""), "the log is in it: {shown}");
    assert!(!shown.contains("hush"), "{shown}");
}

/// Otherwise any client with a key could use up the label values and displace real models.
#[tokio::test]
async fn unknown_models_do_not_exhaust_metric_labels() {
    let mock_provider = MockProvider::start(&["--model", "gpt-5"]).await;
    let any = "  - {matches: [{headers: [{name: x-ai-eg-model, type: RegularExpression, value: \"gpt-.*\"}]}], backendRefs: [{name: openai}]}\n";
    let manifest = GATEWAY.to_owned() + &openai("openai", &mock_provider.address()) + &route("all", "", any);
    let gateway = Gateway::start(&manifest).await;
    for number in 0..120 {
        gateway.send(&TestRequest::chat(&format!("gpt-none-{number}"))).await.expect(404);
    }
    gateway.send(&TestRequest::chat("gpt-5")).await.expect(200);
    let has_model =
        |metrics: &str, model: &str| metrics.contains(&format!("gen_ai_original_model=\"{model}\""));
    let metrics = until("the last request is counted", async || {
        let metrics = gateway.metrics().await;
        has_model(&metrics, "gpt-5").then_some(metrics)
    })
    .await;
    let named = (0..120).filter(|number| has_model(&metrics, &format!("gpt-none-{number}"))).count();
    assert!(has_model(&metrics, "_other") && named == 100, "{named}");
}
