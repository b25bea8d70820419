//! Requests that the gateway fits to a provider have only fields that the provider's own SDK knows.

use serde_json::{Value, json};
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::route;
use tollgate_harness::mock::{self, Mock};
use tollgate_harness::python::Script;
use tollgate_harness::{Gateway, TestRequest};

use super::{TIMEOUT, venv};

/// One request with every optional hint, and one of another API.
fn requests() -> [TestRequest; 2] {
    let hints = json!({
        "max_completion_tokens": 99, "temperature": 0.5, "top_p": 0.5, "frequency_penalty": 0.1, "presence_penalty": 0.1,
        "seed": 1, "stop": ["END"], "user": "u", "safety_identifier": "u", "verbosity": "low", "store": false,
        "metadata": {"a": "b"}, "prediction": {"type": "content", "content": "a"}, "prompt_cache_key": "k",
        "prompt_cache_retention": "24h", "reasoning_effort": "low", "parallel_tool_calls": false,
        "tools": [{"type": "function", "function": {"name": "f", "parameters": {"type": "object"}}}],
    });
    let hints = hints.as_object().unwrap().iter();
    let chat =
        hints.fold(TestRequest::chat("any"), |request, (name, value)| request.with(name, value.clone()));
    let message = TestRequest::messages("any").with("top_k", 5).with("metadata", json!({"user_id": "u"}));
    [chat, message.with("stop_sequences", json!(["END"]))]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "run by `deploy/test clients`"]
async fn ten_presets_get_only_the_fields_of_their_sdks() {
    let Some(venv) = venv("presets") else { return };
    let output = venv.run(&Script { name: "preset_fields.py", environment: &[], timeout: TIMEOUT });
    let output = output.unwrap_or_else(|output| panic!("{output}"));
    let presets: Vec<_> =
        output.lines().filter_map(|line| line.strip_prefix("preset ")?.split_once(' ')).collect();
    assert_eq!(presets.len(), 10, "{output}");

    let mock =
        Mock::start(|request| mock::Script::json(200, Format::at(request.uri().path()).response("Hi"))).await;
    let mut unknown = Vec::new();
    for (preset, known) in presets {
        let model = if preset == "openai" { "gpt-4.1" } else { "house-model" };
        let backend = format!(
            "kind: AIServiceBackend\nmetadata: {{name: a}}\nspec: {{provider: {preset}, url: 'http://{}/v1', apiKey: k}}\n",
            mock.address
        );
        let rule = format!("  - {{models: [any], backendRefs: [{{name: a, modelNameOverride: {model}}}]}}\n");
        let gateway = Gateway::start(
            &[tollgate_harness::manifest::GATEWAY, "---\n", &backend, &route("all", "", &rule)].concat(),
        )
        .await;
        for request in requests() {
            gateway.send(&request).await.expect(200);
            let sent: Value = serde_json::from_slice(mock.take_requests()[0].body()).unwrap();
            let names =
                sent.as_object().unwrap().keys().filter(|name| known.split(' ').all(|known| known != *name));
            unknown.extend(names.map(|name| format!("{preset} {} {name}", request.path)));
        }
    }
    assert!(unknown.is_empty(), "{unknown:#?}");
}
