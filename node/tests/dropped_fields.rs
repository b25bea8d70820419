//! Request fields that the backend's API does not have, from every client API.

use serde_json::{Value, json};
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, anthropic, backend, route};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, TestRequest};

const HEADER: &str = "x-tollgate-dropped-fields";

/// Models that contain `claude` go to Anthropic, `gemini` to Google, and all others to a chat backend.
async fn start(annotations: &str) -> (Gateway, Mock) {
    let mock = Mock::start(|request| {
        let format = Format::at(request.uri().path());
        if serde_json::from_slice::<Value>(request.body()).unwrap()["stream"] == true {
            Script::stream(format.stream(&["ok"]))
        } else {
            Script::json(200, format.response("ok"))
        }
    })
    .await;
    let address = mock.address.to_string();
    let rules = "  - {models: ['claude*'], backendRefs: [{name: claude}]}
  - {models: ['gemini*'], backendRefs: [{name: gemini}]}
  - {models: [assistant, gpt-5, openai/gpt-5], backendRefs: [{name: chat, modelNameOverride: gpt-5}]}
  - models: [edited]
    backendRefs:
    - name: chat
      modelNameOverride: gpt-5
      bodyMutation: {set: [{path: temperature, value: '0.2'}, {path: max_tokens, value: '9'}]}
  - {models: ['*'], backendRefs: [{name: chat}]}
";
    let manifest = [
        GATEWAY.to_owned(),
        anthropic("claude", &address),
        backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", &address),
        backend("chat", "{name: OpenAI}", &address),
        route("all", "", rules).replacen(
            "name: all",
            &format!("name: all, annotations: {{{annotations}}}"),
            1,
        ),
    ];
    (Gateway::start(&manifest.concat()).await, mock)
}

/// Translated requests with an unknown field `novel` at two levels, and the path of the nested one.
fn with_unknown_fields() -> Vec<(TestRequest, &'static str)> {
    let messages = json!([{"role": "user", "content": [{"type": "text", "text": "hi", "novel": 1}]}]);
    let parts = json!([{"text": "hi", "novel": 1}]);
    #[rustfmt::skip]
    let rows = [
        ("/v1/chat/completions", json!({"model": "claude", "messages": messages}), "messages[].content[].novel"),
        ("/v1/chat/completions", json!({"model": "claude", "messages": messages, "stream": true}), "messages[].content[].novel"),
        ("/cohere/v2/chat", json!({"model": "claude", "messages": messages}), "messages[].content[].novel"),
        ("/v1/messages", json!({"model": "llama", "max_tokens": 9, "messages": messages}), "messages[].content[].novel"),
        ("/model/llama/invoke", json!({"anthropic_version": "v", "max_tokens": 9, "messages": messages}), "messages[].content[].novel"),
        ("/v1/responses", json!({"model": "claude", "input": messages}), "input[].content[].novel"),
        ("/v1beta/models/claude:generateContent", json!({"contents": [{"parts": parts}]}), "contents[].parts[].novel"),
        ("/model/claude/converse", json!({"messages": [{"role": "user", "content": parts}]}), "messages[].content[].novel"),
        ("/model/llama/converse", json!({"messages": [{"role": "user", "content": parts}]}), "messages[].content[].novel"),
    ];
    let request = |(path, body, nested): (_, Value, _)| {
        (TestRequest::post(path, body.to_string()).with("novel", json!({"a": 1})), nested)
    };
    rows.map(request).into()
}

#[tokio::test]
async fn unknown_fields_are_dropped_and_reported() {
    let (gateway, mock) = start("").await;
    for (request, nested) in with_unknown_fields() {
        let response = gateway.send(&request).await.expect(200);
        assert_eq!(response.header(HEADER), Some(&*format!("{nested}, novel")));
        assert!(!String::from_utf8_lossy(mock.take_requests()[0].body()).contains("novel"));
    }
    let metrics = gateway.metrics().await;
    let line = r#"tollgate_translation_dropped_fields_total{backend="default/chat",field="novel"} 3"#;
    assert!(metrics.contains(line), "{metrics}");
}

#[tokio::test]
async fn a_route_can_refuse_unknown_fields_but_still_drops_hints() {
    let (gateway, mock) = start("tollgate.dev/unknown-fields: refuse").await;
    for (request, nested) in with_unknown_fields() {
        let response = gateway.send(&request).await.expect(422);
        assert!(response.text().contains(&nested.replace("[]", "[0]")), "{response:?}");
    }
    assert!(mock.take_requests().is_empty());
    gateway.send(&TestRequest::chat("claude").with("seed", 1)).await.expect(200);
    let passed = gateway.send(&TestRequest::chat("llama").with("novel", 1)).await.expect(200);
    assert_eq!(passed.header(HEADER), None);
}

#[tokio::test]
async fn only_the_hints_that_the_backend_lacks_are_reported() {
    let (gateway, _mock) = start("").await;
    // A schema's property is not a sampling parameter.
    let tool =
        json!({"type": "function", "function": {"name": "f", "parameters": {"properties": {"seed": {}}}}});
    for (model, dropped) in [
        ("claude-sonnet-4-5", "verbosity, seed"),
        ("claude-opus-5", "verbosity, temperature, top_k, seed"),
        ("gemini-2.5-pro", "verbosity, user, parallel_tool_calls"),
    ] {
        let request =
            TestRequest::chat(model).with("tools", json!([tool])).with("parallel_tool_calls", false);
        let request = request.with("temperature", 0.5).with("top_k", 5).with("seed", 1).with("user", "u");
        let response = gateway.send(&request.with("verbosity", "low").with("store", false)).await.expect(200);
        assert_eq!(response.header(HEADER), Some(dropped), "{model}");
    }
}

#[tokio::test]
async fn stored_state_is_refused_with_the_code_that_makes_clients_fall_back() {
    let (gateway, _mock) = start("").await;
    let thread = TestRequest::messages("llama").with("thread", json!({"type": "create"}));
    let error = gateway.send(&thread).await.expect(400).json();
    assert_eq!(error["error"]["details"]["error_code"], "thread_unsupported_request");
    let previous = TestRequest::responses("claude").with("previous_response_id", "resp_1");
    assert_eq!(
        gateway.send(&previous).await.expect(422).json()["error"]["code"],
        "previous_response_not_found"
    );
}

#[tokio::test]
async fn converse_keeps_the_models_own_fields() {
    let (gateway, mock) = start("").await;
    let format = json!({"type": "json_schema", "schema": {"type": "object", "properties": {}, "additionalProperties": false}});
    let body = json!({
        "messages": [{"role": "user", "content": [{"text": "hi"}]}],
        "additionalModelResponseFieldPaths": ["/delta/stop_sequence"],
        "additionalModelRequestFields": {"output_config": {"format": format}, "anthropic_beta": ["a-beta"]},
    });
    let response =
        gateway.send(&TestRequest::post("/model/claude/converse", body.to_string())).await.expect(200);
    assert_eq!(response.header(HEADER), Some("additionalModelResponseFieldPaths"));
    let sent = mock.take_requests().remove(0);
    assert_eq!(sent.headers()["anthropic-beta"], "a-beta");
    assert_eq!(serde_json::from_slice::<Value>(sent.body()).unwrap()["output_config"]["format"], format);
}

#[tokio::test]
async fn guardrails_are_refused_and_dropped_history_is_reported() {
    let (gateway, _mock) = start("").await;
    for (field, value, status) in [
        ("guardrails", json!(["pii"]), 422),
        ("provider", json!({"zdr": true}), 422),
        ("provider", json!({"sort": "price"}), 200),
        ("generationConfig", json!({"stopSequences": ["x"]}), 422),
        ("generationConfig", json!({"mediaResolution": "LOW"}), 200),
    ] {
        assert_eq!(
            gateway.send(&TestRequest::chat("claude").with(field, value)).await.status,
            status,
            "{field}"
        );
    }
    let input = json!([{"type": "web_search_call", "id": "ws_1"}, {"role": "user", "content": "hi"}]);
    let response = gateway.send(&TestRequest::responses("claude").with("input", input)).await.expect(200);
    assert_eq!(response.header(HEADER), Some("input[].web_search_call"));
}

#[tokio::test]
async fn a_request_is_fitted_only_to_a_model_that_the_gateway_chose() {
    let (gateway, mock) = start("tollgate.dev/unknown-fields: refuse").await;
    for (model, is_fitted) in
        [("assistant", true), ("gpt-5", false), ("openai/gpt-5", false), ("edited", false)]
    {
        for is_streamed in [false, true] {
            let request = TestRequest::chat(model).with("max_tokens", 9).with("temperature", 0.2);
            let response = gateway.send(&request.with("stream", is_streamed)).await.expect(200);
            assert_eq!(response.header(HEADER), is_fitted.then_some("temperature"), "{model}");
            let sent: Value = serde_json::from_slice(mock.take_requests()[0].body()).unwrap();
            let settings = json!([sent["max_completion_tokens"], sent["max_tokens"], sent["temperature"]]);
            let expected = if is_fitted { json!([9, null, null]) } else { json!([null, 9, 0.2]) };
            assert_eq!(settings, expected, "{model}");
        }
    }
}
