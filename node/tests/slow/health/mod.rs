//! The health model, the picker and what operators see of them, on real nodes.

mod brownouts;
mod operators;
mod replicas;
mod waiting;

use std::time::Duration;

use http::Request;
use hyper::body::Bytes;
use serde_json::{Value, json};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, Process};

use crate::every_route::resource;

/// The index of a stream's first output among its steps.
const FIRST_OUTPUT: usize = 1;
const FOREVER: Duration = Duration::from_hours(1);

/// A chat completion of `text`, streamed if the request asks for that.
fn answer(request: &Request<Bytes>, text: &str) -> Script {
    let usage = json!({"prompt_tokens": 9, "completion_tokens": 2, "total_tokens": 11});
    if body(request)["stream"] != true {
        let choice =
            json!({"index": 0, "message": {"role": "assistant", "content": text}, "finish_reason": "stop"});
        let whole = json!({"id": "c", "object": "chat.completion", "model": "m", "choices": [choice], "usage": usage});
        return Script::json(200, whole.to_string());
    }
    let event = |delta: Value, finish: Value| {
        let choice = json!({"index": 0, "delta": delta, "finish_reason": finish});
        format!(
            "data: {}\n\n",
            json!({"id": "c", "object": "chat.completion.chunk", "model": "m", "choices": [choice]})
        )
    };
    Script::stream(vec![
        event(json!({"role": "assistant", "content": ""}), Value::Null),
        event(json!({"content": text}), Value::Null),
        event(json!({}), json!("stop")) + "data: [DONE]\n\n",
    ])
}

fn error(status: u16) -> Script {
    Script::json(status, r#"{"error": {"type": "server_error", "message": "Try later."}}"#)
}

/// Delays the first output of a stream, with a comment every 100 ms.
fn with_keep_alives(mut script: Script, delay: Duration) -> Script {
    let step = [Step::Pause(Duration::from_millis(100)), Step::Data(": waiting\n\n".into())];
    let steps = std::iter::repeat_n(step, usize::try_from(delay.as_millis() / 100).unwrap()).flatten();
    script.steps.splice(FIRST_OUTPUT..FIRST_OUTPUT, steps);
    script
}

/// The JSON body, or null.
fn body(request: &Request<Bytes>) -> Value {
    serde_json::from_slice(request.body()).unwrap_or_default()
}

/// A provider that always answers with its name.
async fn provider(name: &'static str) -> Mock {
    Mock::start(move |request| answer(request, name)).await
}

/// An AIServiceBackend with one replica per mock.
fn backend(name: &str, mocks: &[&Mock]) -> String {
    let urls: Vec<String> = mocks.iter().map(|mock| format!("'http://{}/v1'", mock.address)).collect();
    resource("AIServiceBackend", name, &format!("url: [{}], apiKey: sk-provider", urls.join(", ")))
}

/// A route for the model `name`. Each backend is the fallback of the one before.
fn route(name: &str, backends: &[&str], fields: &str) -> String {
    let reference = |(priority, backend)| format!("{{name: {backend}, priority: {priority}}}");
    let references: Vec<String> = backends.iter().enumerate().map(reference).collect();
    let rule = format!("{{models: [{name}], backendRefs: [{}], {fields}}}", references.join(", "));
    resource("AIGatewayRoute", name, &format!("rules: [{rule}]"))
}

fn policy(route: &str, fields: &str) -> String {
    let target = format!("{{group: aigateway.envoyproxy.io, kind: AIGatewayRoute, name: {route}}}");
    resource("BackendTrafficPolicy", route, &format!("targetRefs: [{target}], {fields}"))
}

/// A backend's entry in `/v1/status`.
async fn status_of(node: &Gateway, backend: &str) -> Value {
    let status = node.admin_json("/v1/status").await;
    let name = format!("default/{backend}");
    status["backends"].as_array().unwrap().iter().find(|one| one["name"] == name).cloned().unwrap_or_default()
}

/// Runs a command against a node, and returns its exit code and output.
async fn tollgate(node: &Gateway, command: &str) -> (i32, String) {
    let url = format!("http://{}", node.admin.address);
    let arguments: Vec<&str> = command.split(' ').chain(["--admin", &url]).collect();
    Process::run(&arguments, &[]).await
}
