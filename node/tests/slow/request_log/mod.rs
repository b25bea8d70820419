//! The request log and the content log on real nodes. `matrix` shows that every entry point has both.

mod content;
mod destinations;
mod privacy;
mod records;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::{Gateway, Process, TestRequest, TestResponse, stub, until};

use crate::every_route::{consumer, post, resource, signed};

const READER: &str = "token-that-reads-content";
const PROVIDER_ERROR: &str = "Unsupported parameter: 'temperature'";

/// The AdminToken [`READER`]. `scope` replaces its role.
pub(crate) fn content_reader(scope: &str) -> String {
    let hash = hex::encode(ring::digest::digest(&ring::digest::SHA256, READER.as_bytes()));
    let scope = if scope.is_empty() { "role: read-only" } else { scope };
    resource("AdminToken", "support", &format!("{scope}, readContent: true, hash: 'sha256:{hash}'"))
}

pub(crate) async fn read_content(gateway: &Gateway, id: &str) -> TestResponse {
    let request = TestRequest::get(&format!("/v1/requests/{id}/content"));
    gateway.admin.send(&request.header("authorization", &format!("Bearer {READER}"))).await
}

/// Repeats the prompt. The model selects a fault.
pub(crate) fn provider(request: &Request<Bytes>) -> Script {
    let body: Value = serde_json::from_slice(request.body()).unwrap();
    let prompt = &body["messages"][0]["content"];
    let chunk = |choice: Value| {
        format!("data: {}\n\n", json!({"id": "a", "object": "chat.completion.chunk", "choices": [choice]}))
    };
    let text = chunk(json!({"index": 0, "delta": {"content": prompt}}));
    let end = chunk(json!({"index": 0, "delta": {}, "finish_reason": "stop"}));
    let error = |status| Script::json(status, json!({"error": {"message": PROVIDER_ERROR}}).to_string());
    let mut script = match body["model"].as_str().unwrap() {
        "invalid" => error(400),
        "broken" => error(500),
        "cut" => Script::stream(vec![text]),
        _ if body["stream"] == true => Script::stream(vec![text, end, "data: [DONE]\n\n".to_owned()]),
        _ => {
            let mut response: Value = serde_json::from_str(&stub::chat()).unwrap();
            response["choices"][0]["message"]["content"] = prompt.clone();
            response["usage"] = json!({"prompt_tokens": 30, "completion_tokens": 20, "total_tokens": 50});
            Script::json(200, response.to_string())
        }
    };
    script.headers.push(("x-request-id", "req_of_the_provider"));
    script
}

/// Routes to a [`provider`], and the consumers `ann` of the team `search` and `bob` of `ads`.
pub(crate) fn manifest(mock: &Mock) -> String {
    let address = mock.address.to_string();
    let rules = ["good", "invalid", "cut"].map(|model| rule(model, "{name: one}", "")).concat()
        + &rule("backed", "{name: two, modelNameOverride: broken}, {name: one, priority: 1}", "");
    [
        GATEWAY,
        &openai("one", &address),
        &openai("two", &address),
        &route("all", "", &rules),
        &price_list(
            "all",
            "{models: ['*'], maxOutputTokens: 100, perMillionTokens: {input: '1', output: '2'}}",
        ),
        &consumer("ann", "team: search, user: ann@example.com"),
        &consumer("bob", "team: ads"),
    ]
    .concat()
}

pub(crate) fn chat(caller: &str, model: &str, prompt: &str) -> TestRequest {
    let body = json!({"model": model, "messages": [{"role": "user", "content": prompt}]});
    signed(caller, post("/v1/chat/completions", &body))
}

/// Returns the request's ID.
pub(crate) async fn send(gateway: &Gateway, request: &TestRequest, status: u16) -> String {
    gateway.send(request).await.expect(status).header("x-tollgate-request-id").unwrap().to_owned()
}

pub(crate) async fn record(gateway: &Gateway, id: &str) -> Value {
    until("the request's record", async || {
        let found = gateway.admin_json(&format!("/v1/requests?id={id}")).await["requests"][0].take();
        found.is_object().then_some(found)
    })
    .await
}

/// Runs a command against the node's admin API, and returns its exit code and output.
pub(crate) async fn run(gateway: &Gateway, command: &str, token: &str) -> (i32, String) {
    let admin = gateway.admin.address.to_string();
    let arguments: Vec<&str> = command.split(' ').chain(["--admin", &admin]).collect();
    Process::run(&arguments, &[("TOLLGATE_ADMIN_TOKEN", token)][..usize::from(!token.is_empty())]).await
}

/// The paths of the files below `directory` that have `text`.
pub(crate) fn files_with(directory: &std::path::Path, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for path in std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()) {
        found.extend(files_with(&path, text));
        if std::fs::read(&path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)) {
            found.push(path.display().to_string());
        }
    }
    found
}
