//! The export of spans over each OTLP protocol, and the cost in the access log.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::mock::{Framing, Mock, Script, Step};
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, stub, until};

/// Starts a gateway that sends spans to `collector`, and sends it one request.
async fn trace_one(collector: &Mock, variables: &[(&str, &str)]) -> Gateway {
    let url = format!("http://{}", collector.address);
    let common = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*url),
        ("OTEL_EXPORTER_OTLP_HEADERS", "x-key=a%20b"),
        ("OTEL_SERVICE_NAME", "edge-7"),
    ];
    let gateway =
        Gateway::with(Settings { variables: &[&common, variables].concat(), ..Settings::default() }).await;
    gateway.send(&TestRequest::chat("tollgate-demo")).await.expect(200);
    gateway
}

async fn exports(collector: &Mock, count: usize) -> Vec<Request<Bytes>> {
    let mut all = Vec::new();
    until("exports", async || {
        all.extend(collector.take_requests());
        (all.len() >= count).then_some(())
    })
    .await;
    all
}

#[tokio::test]
async fn spans_are_exported_and_retried_over_each_protocol() {
    #[rustfmt::skip]
    let rows = [
        ("",              "application/x-protobuf", "/v1/traces"),
        ("http/protobuf", "application/x-protobuf", "/v1/traces"),
        ("http/json",     "application/json",       "/v1/traces"),
        ("grpc",          "application/grpc",       "/opentelemetry.proto.collector.trace.v1.TraceService/Export"),
    ];
    for (protocol, content_type, path) in rows {
        let calls = AtomicUsize::new(0);
        let collector = Mock::start(move |_| match (calls.fetch_add(1, Ordering::Relaxed), protocol) {
            (0, _) => Script::json(503, ""),
            (_, "grpc") => {
                let headers = vec![("content-type", content_type)];
                let steps = vec![Step::Data(vec![0; 5].into())];
                Script { status: 200, headers, framing: Framing::Grpc, steps }
            }
            (_, _) => Script::json(200, ""),
        })
        .await;
        let _gateway = trace_one(&collector, &[("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)]).await;
        let all = exports(&collector, 2).await;
        let headers = all[1].headers();
        let body = String::from_utf8_lossy(all[1].body());
        assert_eq!((headers["content-type"].to_str().unwrap(), all[1].uri().path()), (content_type, path));
        assert_eq!(headers["x-key"], "a b", "{protocol}");
        assert_eq!(all[0].body(), all[1].body(), "{protocol}");
        let counts = [
            "gen_ai.usage.output_tokens",
            "gen_ai.usage.cache_read.input_tokens",
            "gen_ai.usage.cache_creation.input_tokens",
            "gen_ai.usage.reasoning.output_tokens",
        ];
        for text in ["edge-7", "chat tollgate-demo"].into_iter().chain(counts) {
            assert!(body.contains(text), "{protocol}: {text}");
        }
    }
}

const ATTRIBUTED: &str = "
kind: Consumer
metadata: {name: ann-app}
spec: {team: search, user: ann@example.org, apiKeys: [{key: sk-ann}]}
---
kind: Consumer
metadata: {name: shop}
spec: {trustedForEndUsers: true, apiKeys: [{key: sk-shop}]}
---
kind: Budget
metadata: {name: of-ann-app}
spec: {match: {consumer: ann-app}, unit: requests, limit: 1, window: {every: month}}
---
kind: AIGatewayRoute
metadata: {name: all, annotations: {tollgate.dev/tags: env=prod, tollgate.dev/tag-headers: app=x-app}}
spec: {rules: [{models: [gpt-4o-mini], backendRefs: [{name: provider}]}]}
---
";

/// Sends three requests: Ann's, one for the shop's customer, and Ann's second, which her budget refuses. Returns the
/// gateway and the attributes of each span.
async fn attributed_spans(arguments: &[&str], header_attributes: &str) -> (Gateway, Vec<Value>) {
    let collector = Mock::start(|_| Script::json(200, "")).await;
    let provider = MockProvider::start(&[]).await;
    let url = format!("http://{}", collector.address);
    let variables = &[
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &*url),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
        ("OTEL_AIGW_REQUEST_HEADER_ATTRIBUTES", header_attributes),
    ];
    let manifest = &(ATTRIBUTED.to_owned() + &openai("provider", &provider.address()));
    let gateway = Gateway::with(Settings { manifest, arguments, variables }).await;
    let mut spans = Vec::new();
    for (key, status) in [("sk-ann", 200), ("sk-shop", 200), ("sk-ann", 429)] {
        let request = TestRequest::chat("gpt-4o-mini")
            .streamed()
            .with("user", "customer-7")
            .header("authorization", &format!("Bearer {key}"))
            .header("x-app", "wiki")
            .header("x-claude-code-session-id", "run-1");
        gateway.send(&request).await.expect(status);
        let export: Value = serde_json::from_slice(exports(&collector, 1).await[0].body()).unwrap();
        let span = &export["resourceSpans"][0]["scopeSpans"][0]["spans"][0];
        let mut attributes = json!({"start": span["startTimeUnixNano"], "end": span["endTimeUnixNano"]});
        for attribute in span["attributes"].as_array().unwrap() {
            let value = attribute["value"].as_object().unwrap().values().next().unwrap();
            let name = attribute["key"].as_str().unwrap();
            assert!(attributes.get(name).is_none(), "{name} twice");
            attributes[name] = value.clone();
        }
        spans.push(attributes);
    }
    (gateway, spans)
}

#[tokio::test]
async fn spans_have_the_names_that_langfuse_and_datadog_read() {
    let (_gateway, spans) = attributed_spans(&["--request-log", "off"], "").await;
    let tags = ["team:search", "app:wiki", "env:prod"].map(|tag| json!({"stringValue": tag}));
    #[rustfmt::skip]
    let rows = [
        (0, "user.id",                json!("ann@example.org"),    "the body's user is not trusted"),
        (1, "user.id",                json!("customer-7"),         "a trusted application names its user"),
        (0, "tollgate.consumer",      json!("default/ann-app"),    "as released"),
        (2, "tollgate.budget",        json!("Budget default/of-ann-app"), "as released"),
        (0, "tollgate.team",          json!("search"),             "the consumer's"),
        (0, "session.id",             json!("run-1"),              "for Langfuse"),
        (0, "gen_ai.conversation.id", json!("run-1"),              "for Datadog"),
        (0, "langfuse.trace.tags",    json!({"values": tags}),     "the team and the ledger's tags"),
        (2, "gen_ai.usage.cost",      Value::Null,                 "a refusal costs nothing"),
    ];
    for (span, name, expected, why) in rows {
        assert_eq!(spans[span][name], expected, "{name}: {why}");
    }

    let text = |name: &str| spans[0][name].as_str().unwrap();
    let metadata: Value = serde_json::from_str(text("_dd.ml_obs.metadata")).unwrap();
    assert_eq!(
        metadata,
        json!({"user": "ann@example.org", "team": "search", "tags": {"app": "wiki", "env": "prod"}})
    );
    let nano_usd: f64 = text("tollgate.cost_nano_usd").parse().unwrap();
    for name in ["gen_ai.usage.cost", "gen_ai.cost.estimated_total"] {
        assert!(nano_usd > 0.0 && (spans[0][name].as_f64().unwrap() * 1e9 - nano_usd).abs() < 0.5, "{name}");
    }
    let first_token: jiff::Timestamp = text("langfuse.observation.completion_start_time").parse().unwrap();
    let [start_ms, end_ms] = ["start", "end"].map(|name| text(name).parse::<i64>().unwrap() / 1_000_000);
    assert!((start_ms..=end_ms).contains(&first_token.as_millisecond()), "{}", spans[0]);
}

#[tokio::test]
async fn a_header_that_is_mapped_to_the_user_stays_the_user() {
    let (_gateway, spans) =
        attributed_spans(&[], "x-app:user.id,x-claude-code-session-id:tollgate.consumer").await;
    assert_eq!([&spans[0]["user.id"], &spans[0]["tollgate.consumer"]], ["wiki", "default/ann-app"]);
}

#[tokio::test]
async fn spans_can_have_the_pseudonyms_of_the_ledger() {
    let (gateway, spans) = attributed_spans(&["--trace-pseudonyms"], "").await;
    let all = json!(spans).to_string();
    for name in ["ann@", "ann-app", "customer-7", "shop"] {
        assert!(!all.contains(name), "{name} in {all}");
    }
    let admin = &gateway.admin.address.to_string();
    let (_, preview) = Process::run(&["pseudonymize", "ann@example.org", "--admin", admin], &[]).await;
    let user = spans[0]["user.id"].as_str().unwrap();
    assert!(preview.contains(&format!("ann@example.org -> {user}")), "{user}: {preview}");
    assert_eq!(spans[2]["user.id"], user);
}

#[tokio::test]
async fn spans_that_the_collector_refuses_are_counted() {
    let collector = Mock::start(|_| Script::json(400, "")).await;
    let gateway = trace_one(&collector, &[("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")]).await;
    until("the metric", async || {
        gateway.metrics().await.contains("tollgate_traces_spans_dropped_total 1").then_some(())
    })
    .await;
    let all = collector.take_requests();
    assert_eq!((all.len(), all[0].headers()["content-encoding"].to_str().unwrap()), (1, "gzip"));
}

#[tokio::test]
async fn the_logged_cost_is_the_ledgers() {
    let chunk =
        |rest: &str| format!("data: {{\"id\":\"a\",\"object\":\"chat.completion.chunk\",{rest}}}\n\n");
    let text = chunk(r#""choices":[{"index":0,"delta":{"content":"Hello there"}}]"#);
    let end = chunk(
        r#""choices":[{"index":0,"delta":{},"finish_reason":"stop"}],"usage":{"prompt_tokens":3,"completion_tokens":2,"total_tokens":5}"#,
    );
    let provider = Mock::start(move |request| {
        let body: serde_json::Value = serde_json::from_slice(request.body()).unwrap();
        let never = Step::Gate(std::sync::Arc::default());
        match body["model"].as_str().unwrap() {
            "stream" => Script::stream(vec![text.clone(), end.clone(), "data: [DONE]\n\n".to_owned()]),
            "cut" => Script::stream(vec![text.clone()]),
            "left" => Script::stream(vec![text.clone()]).with(1, never),
            "timeout" | "failover" | "left-early" => Script::json(200, stub::chat()).with(0, never),
            _ => Script::json(200, stub::chat()),
        }
    })
    .await;
    let timeout = "timeouts: {backendRequest: 1s}";
    let mut rules =
        ["whole", "stream", "cut", "left", "left-early"].map(|model| rule(model, "{name: a}", "")).concat();
    rules += &(rule("timeout", "{name: a}", timeout)
        + &rule("failover", "{name: a}, {name: a, modelNameOverride: b, priority: 1}", timeout));
    let prices = price_list(
        "all",
        "{models: ['*'], perMillionTokens: {input: '3', output: '7'}, onDisconnect: Stops}",
    );
    let gateway = Gateway::start(
        &[GATEWAY, &openai("a", &provider.address.to_string()), &route("a", "", &rules), &prices].concat(),
    )
    .await;

    let request = TestRequest::chat("left-early");
    tokio::select! {
        _ = gateway.client.try_send(&request) => panic!("the provider never responds"),
        _ = until("the upstream request", async || provider.take_requests().pop()) => {}
    }
    gateway.client.open(&TestRequest::chat("left").streamed()).await.next_chunk().await;
    for (model, status) in [("whole", 200), ("timeout", 504), ("failover", 200)] {
        gateway.send(&TestRequest::chat(model)).await.expect(status);
    }
    for model in ["stream", "cut"] {
        gateway.send(&TestRequest::chat(model).streamed()).await;
    }
    for model in ["whole", "stream", "cut", "left", "left-early", "timeout", "failover"] {
        let line = gateway.logged_where(|line| line["original_model"] == model).await;
        let logged =
            line["cost_nano_usd"].as_u64().filter(|cost| *cost > 0).unwrap_or_else(|| panic!("{line}"));
        // A failed attempt is booked under its own backend's model.
        let models = if model == "failover" { vec![model, "b"] } else { vec![model] };
        until(&format!("the ledger to have the cost of {line}"), async || {
            let rows = gateway.admin_json("/v1/ledger").await["rows"].take();
            let rows = rows
                .as_array()
                .unwrap()
                .iter()
                .filter(|row| models.iter().any(|model| row["model"] == *model));
            (rows.map(|row| row["cost_nano_usd"].as_u64().unwrap()).sum::<u64>() == logged).then_some(())
        })
        .await;
    }
}
