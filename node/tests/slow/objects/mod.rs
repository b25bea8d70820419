//! Objects that providers store, against a mock provider whose accounts refuse each other's IDs.

mod azure;
mod background;
mod batches;
mod files;
mod gemini;
mod jobs;
mod responses;

use http::Method;
use serde_json::Value;
use tollgate_harness::manifest::{GATEWAY, KeyKind, anthropic, backend, key, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse};

/// Two OpenAI backends with three accounts between them, and Anthropic. Ann and Bob are in one team. `annotations` are
/// the route's.
fn manifest(mock_provider: &MockProvider, annotations: &str) -> String {
    let address = mock_provider.address();
    let openai =
        |name, secret| backend(name, "{name: OpenAI}", &address) + &key(name, KeyKind::OpenAi, secret);
    let rules = rule("gpt", "{name: one}, {name: two}", "") + &rule("claude", "{name: anthropic}", "");
    let route = route("all", "", &rules)
        .replace("{name: all}", &format!("{{name: all, annotations: {{{annotations}}}}}"));
    let consumers = [("ann", "red"), ("bob", "red"), ("eve", "blue")].map(|(name, team)| {
        format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{team: {team}, apiKeys: [{{key: sk-{name}}}]}}\n")
    });
    let backends = openai("one", "a.old\", apiKey-2: \"b.old")
        + &openai("two", "c.old")
        + &anthropic("anthropic", &address);
    [GATEWAY, &backends, &route, &consumers.concat()].concat()
}

async fn start(annotations: &str) -> (MockProvider, Gateway) {
    let mock_provider = MockProvider::start(&["--accounts"]).await;
    let gateway = Gateway::start(&manifest(&mock_provider, annotations)).await;
    (mock_provider, gateway)
}

async fn send(node: &Gateway, user: &str, request: TestRequest) -> TestResponse {
    node.send(&request.header("authorization", &format!("Bearer sk-{user}"))).await
}

/// Sends a request that must succeed.
async fn json(node: &Gateway, user: &str, request: TestRequest) -> Value {
    send(node, user, request).await.expect(200).json()
}

/// Returns the ID of the object that a request creates.
async fn create(node: &Gateway, user: &str, request: TestRequest) -> String {
    json(node, user, request).await["id"].as_str().unwrap().to_owned()
}

fn ask() -> TestRequest {
    TestRequest::responses("gpt")
}

fn delete(path: &str) -> TestRequest {
    TestRequest { method: Method::DELETE, ..TestRequest::get(path) }
}

/// The last segment of the path that the provider last received.
async fn provider_id(mock_provider: &MockProvider) -> String {
    mock_provider.last_request().await["path"].as_str().unwrap().rsplit('/').next().unwrap().to_owned()
}
