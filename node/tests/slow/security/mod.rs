//! What a company's security review asks for: network controls, data residency, and secrets that stay secret.

mod addresses;
pub(crate) mod admin_token;
mod billing;
mod certificates;
mod cloud_identity;
mod doctor;
mod identity;
mod origins;
mod residency;
mod rotation;
mod secrets;
mod wrapping;

use serde_json::json;
use tollgate_harness::TestRequest;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::mock::{Mock, Script};
use tollgate_harness::stub::chat;

/// A provider that completes every chat, and has no files.
async fn provider() -> Mock {
    Mock::start(|request| match request.uri().path() {
        "/v1/chat/completions" => Script::json(200, chat()),
        _ => Script::json(200, json!({"object": "list", "data": [], "id": "file-1"}).to_string()),
    })
    .await
}

/// A Gateway that serves the model `gpt` from `provider`.
fn routes(provider: &Mock) -> String {
    GATEWAY.to_owned()
        + &openai("one", &provider.address.to_string())
        + &route("all", "", &rule("gpt", "{name: one}", ""))
}

/// A Consumer whose key is `sk-NAME`.
fn consumer(name: &str, fields: &str) -> String {
    format!(
        "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{{key: sk-{name}}}], {fields}}}\n"
    )
}

fn signed(name: &str, request: TestRequest) -> TestRequest {
    request.header("authorization", &format!("Bearer sk-{name}"))
}
