//! Tests the usage that is reported beside the token totals: other model calls, tiers and unknown fields.

use bytes::Bytes;
use http::HeaderMap;
use serde_json::{Value, json};

use super::{MAX_PATH_BYTES, MAX_UNKNOWN_FIELDS, record};
use crate::canonical::Usage;
use crate::edit::BodyEdits;
use crate::endpoint::{Endpoint, Schema};
use crate::exchange::{Additions, ApiSupport, Target, prepare};
use crate::modalities::{Modalities, Tokens};
use crate::peek::peek;
use crate::stats::ResponseStats;
use crate::usage_details::{CallUsage, UsageClass, classify};
use crate::wire::Wire;

fn recorded(wire: Wire, data: &str) -> ResponseStats {
    let mut stats = ResponseStats::default();
    record(wire, data.as_bytes(), &mut stats);
    stats
}

fn call(model: Option<&str>, input: u64, output: u64) -> CallUsage {
    let usage = Usage { input, output, total: input + output, ..Usage::default() };
    CallUsage { model: model.map(str::to_owned), usage, ..CallUsage::default() }
}

fn iteration(kind: &str, model: Option<&str>, input: u64) -> Value {
    json!({"type": kind, "model": model, "input_tokens": input, "output_tokens": 5})
}

#[test]
fn classifies_fields_by_their_whole_path() {
    use UsageClass::{Free, Priced};
    #[rustfmt::skip]
    let rows = [
        ("prompt_tokens",                                        Some(Priced), "a total"),
        ("input_tokens_details.cached_tokens",                   Some(Priced), "it has its own price"),
        ("completion_tokens_details.rejected_prediction_tokens", Some(Free),   "already in the completion tokens"),
        ("server_tool_use.web_search_requests",                  Some(Priced), "billed for each search"),
        ("server_tool_use.web_fetch_requests",                   Some(Free),   "only the tokens are billed"),
        ("iterations.cache_creation.ephemeral_1h_input_tokens",  Some(Priced), "an iteration has the same fields"),
        ("server_tool_use.code_execution_requests",              None,         "an unknown name in a known object"),
        ("video.input_tokens",                                   None,         "a known name in an unknown object"),
        ("reasoning_tokens",                                     None,         "a known name in the wrong place"),
    ];
    for (path, class, why) in rows {
        assert_eq!(classify(path), class, "{why}");
    }
}

#[test]
fn reports_unknown_counts_that_are_not_zero() {
    use Wire::{ChatCompletions as Chat, CohereChat, GenerateContent as Gemini, Messages, Responses};
    #[rustfmt::skip]
    let rows: [(Wire, &str, &[&str], &str); 11] = [
        (Chat,       r#"{"usage":{"prompt_tokens":9,"prompt_tokens_details":{"cached_tokens":1}}}"#,  &[],               "known fields"),
        (Chat,       r#"{"usage":{"a":0,"b":null,"c":"7","d":true,"e":{},"f":0.0}}"#,                 &[],               "nothing to bill"),
        (Chat,       r#"{"usage":{"gpu_seconds":0.5,"video":{"frames":3}}}"#,                         &["gpu_seconds", "video.frames"], "by their paths"),
        (Chat,       r#"{"created":7,"choices":[{"usage":{"a":1}}],"usage":null}"#,                   &[],               "only the response's usage"),
        (Responses,  r#"{"type":"response.completed","response":{"usage":{"a":1}}}"#,                 &["a"],            "in an event"),
        (Responses,  r#"{"tool_usage":{"maps":{"num_requests":1}}}"#,                                 &["tool_usage.maps.num_requests"], "a new hosted tool"),
        (Messages,   r#"{"type":"message_start","message":{"usage":{"a":1}}}"#,                       &["a"],            "in the first event"),
        (Messages,   r#"{"usage":{"iterations":[{"a":1},{"a":2,"input_tokens":3}]}}"#,                &["iterations.a"], "once, without indexes"),
        (Gemini,     r#"{"usageMetadata":{"promptTokensDetails":[{"tokenCount":1}],"aCount":1}}"#,    &["aCount"],       "Google's"),
        (CohereChat, r#"{"delta":{"usage":{"billed_units":{"input_tokens":1,"images":1}}}}"#,         &["billed_units.images"], "Cohere's"),
        (Chat,       r#"["usage",{"a":1}]"#,                                                          &[],               "not a response"),
    ];
    for (wire, data, expected, why) in rows {
        assert_eq!(recorded(wire, data).details.unknown_fields, expected, "{why}");
    }
}

#[test]
fn an_upstream_cannot_make_the_report_large() {
    let many: Vec<String> = (0..1_000).map(|number| format!(r#""{number}{}":1"#, "é".repeat(200))).collect();
    let wide = recorded(Wire::ChatCompletions, &format!(r#"{{"usage":{{{}}}}}"#, many.join(",")));
    assert_eq!(wide.details.unknown_fields.len(), MAX_UNKNOWN_FIELDS);
    assert!(wide.details.unknown_fields.iter().all(|path| path.len() <= MAX_PATH_BYTES));

    for (open, close) in [(r#"{"":"#, "}"), ("[", "]"), (r#"[{"a":"#, "}]")] {
        let deep = format!(r#"{{"usage":{}1{}}}"#, open.repeat(50_000), close.repeat(50_000));
        assert!(recorded(Wire::ChatCompletions, &deep).details.unknown_fields.len() <= 1, "{open}");
    }
}

#[test]
fn anthropics_iterations_add_what_its_totals_omit() {
    let main = || iteration("message", Some("m"), 10);
    #[rustfmt::skip]
    let rows = [
        // iterations                                            calls                              with the main call
        (json!([main(), main()]),                                vec![],                            false, "the totals have every message"),
        (json!([iteration("compaction", None, 900), main()]),    vec![call(None, 900, 5)],          false, "compaction is billed on top"),
        (json!([main(), iteration("advisor_message", Some("a"), 70)]), vec![call(Some("a"), 70, 5)], false, "an advisor has its own price"),
        (json!([main(), iteration("daydream", None, 70)]),       vec![call(None, 70, 5)],           false, "an unknown kind is billed"),
        (json!([main(), iteration("fallback_message", Some("b"), 11)]), vec![call(Some("m"), 10, 5), call(Some("b"), 11, 5)], true, "each model of a fallback"),
        (Value::Null,                                            vec![],                            false, "no breakdown"),
    ];
    for (iterations, calls, includes_main_call, why) in rows {
        let data =
            json!({"usage": {"input_tokens": 10, "output_tokens": 5, "iterations": iterations}}).to_string();
        let mut stats = recorded(Wire::Messages, &data);
        // Streams report cumulative usage, so a repeated report adds nothing.
        record(Wire::Messages, data.as_bytes(), &mut stats);
        assert_eq!(
            (stats.details.calls, stats.details.includes_main_call),
            (calls, includes_main_call),
            "{why}"
        );
    }
}

#[test]
fn openais_tool_usage_is_billed() {
    let generated = json!({"image_gen": {
        "input_tokens": 50,
        "output_tokens": 4_000,
        "input_tokens_details": {"text_tokens": 20, "image_tokens": 30},
    }});
    let images = Tokens { input: 30, cached_input: 0, output: 4_000 };
    let modalities = Modalities { images, ..Modalities::default() };
    let image_call = |model| CallUsage { modalities, ..call(Some(model), 50, 4_000) };
    let unused =
        json!({"image_gen": {"input_tokens": 0, "output_tokens": 0}, "web_search": {"num_requests": 3}});
    #[rustfmt::skip]
    let rows = [
        // usage     model                calls                            searches
        (&generated, None,                vec![image_call("gpt-image-1")], 0, "the default image model"),
        (&generated, Some("gpt-image-2"), vec![image_call("gpt-image-2")], 0, "the model in the response's tools"),
        (&unused,    None,                vec![],                          3, "only searches"),
    ];
    for (usage, model, calls, searches, why) in rows {
        let response = json!({"tool_usage": usage, "tools": [{"type": "image_generation", "model": model}]});
        let stats = recorded(Wire::Responses, &response.to_string());
        assert_eq!((stats.details.calls, stats.searches.billed.web), (calls, searches), "{why}");
        assert!(stats.details.unknown_fields.is_empty(), "{why}");
    }
}

#[test]
fn reads_the_tier_that_google_reports() {
    #[rustfmt::skip]
    let rows = [
        (r#""serviceTier":"flex""#,                     Some("flex"),     "the Gemini API"),
        (r#""serviceTier":"standard""#,                 Some(""),         "a downgrade is billed as standard"),
        (r#""trafficType":"ON_DEMAND_PRIORITY""#,       Some("priority"), "Vertex AI"),
        (r#""trafficType":"ON_DEMAND""#,                Some(""),         "its default"),
        (r#""trafficType":"TRAFFIC_TYPE_UNSPECIFIED""#, Some(""),         "also the default"),
        (r#""promptTokenCount":9"#,                     None,             "not reported, so the request's tier applies"),
    ];
    for (member, tier, why) in rows {
        let stats = recorded(Wire::GenerateContent, &format!(r#"{{"usageMetadata":{{{member}}}}}"#));
        assert_eq!(stats.terms.as_ref().map(|terms| terms.tier.as_str()), tier, "{why}");
    }
}

/// Passes an Anthropic backend's response to a client of `endpoint`.
fn exchange(endpoint: Endpoint, content_type: &str, response: &str) -> ResponseStats {
    let stream = content_type == "text/event-stream";
    let messages = json!([{"role": "user", "content": "Hi"}]);
    let body = Bytes::from(
        json!({"model": "m", "max_tokens": 9, "stream": stream, "messages": messages}).to_string(),
    );
    let target = Target {
        schema: Schema::Anthropic,
        version: None,
        prefix: None,
        project: None,
        model: "m",
        edits: &BodyEdits::default(),
        output_cap: None,
        model_max_output: None,
        rules: None,
        api_support: ApiSupport::Responses,
        rejected_fields: Additions::default(),
        gathers: false,
    };
    let request =
        prepare(endpoint, &HeaderMap::new(), &body, &peek(endpoint, &body).unwrap(), &target).unwrap();
    let mut reply = request.response_context.begin_as(content_type);
    let mut out = Vec::new();
    reply.feed(Bytes::from(response.to_owned()), &mut out).unwrap();
    reply.finish(&mut out).unwrap();
    reply.stats().clone()
}

#[test]
fn details_are_recorded_with_and_without_streaming_and_translation() {
    let iterations = [iteration("compaction", None, 900), iteration("message", None, 10)];
    let usage = json!({"input_tokens": 10, "output_tokens": 5, "gpu_seconds": 2, "iterations": iterations});
    let message = |usage: &Value| json!({"id": "msg_1", "type": "message", "role": "assistant", "model": "m", "content": [], "stop_reason": "end_turn", "usage": usage});
    let events = [
        json!({"type": "message_start", "message": message(&json!({"input_tokens": 10, "output_tokens": 1}))}),
        json!({"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": usage}),
        json!({"type": "message_stop"}),
    ];
    let stream = events.map(|event| format!("event: {}\ndata: {event}\n\n", event["type"].as_str().unwrap()));
    let responses =
        [("application/json", message(&usage).to_string()), ("text/event-stream", stream.concat())];
    for endpoint in [Endpoint::Messages, Endpoint::ChatCompletions] {
        for (content_type, response) in &responses {
            let details = exchange(endpoint, content_type, response).details;
            assert_eq!(details.calls, [call(None, 900, 5)], "{endpoint:?}, {content_type}");
            assert_eq!(details.unknown_fields, ["gpu_seconds"], "{endpoint:?}, {content_type}");
        }
    }
}

#[test]
fn a_stated_charge_is_read_in_its_own_unit() {
    #[rustfmt::skip]
    let rows = [
        (r#"{"cost_in_usd_ticks":12345000}"#,                                                Some((1_234_500, true))),
        (r#"{"cost_in_usd_ticks":0}"#,                                                       None),
        (r#"{"cost":1.23e-5}"#,                                                              Some((12_300, false))),
        (r#"{"cost":0,"is_byok":false}"#,                                                    Some((0, true))),
        (r#"{"cost":0.01,"is_byok":false,"cost_details":{"upstream_inference_cost":0.01}}"#, Some((10_000_000, true))),
        (r#"{"cost":0.001,"is_byok":true,"cost_details":{"upstream_inference_cost":0.02}}"#, Some((21_000_000, true))),
        (r#"{"cost":0,"is_byok":true,"cost_details":{"upstream_inference_cost":null}}"#,     None),
        (r#"{"cost":{"total_cost":1}}"#,                                                     None),
        (r#"{"cost":-1,"is_byok":false}"#,                                                   None),
        (r#"{"cost":1e300,"is_byok":false}"#,                                                None),
    ];
    for (usage, expected) in rows {
        let mut stats = ResponseStats::default();
        record(Wire::ChatCompletions, format!(r#"{{"usage":{usage}}}"#).as_bytes(), &mut stats);
        assert_eq!(
            stats.details.stated.map(|stated| (stated.nano_usd, stated.is_unit_known)),
            expected,
            "{usage}"
        );
    }
}
