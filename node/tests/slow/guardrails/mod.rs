//! Guardrails on real nodes. `matrix` shows that every entry point has them.

mod citations;
mod claude_code;
mod content;
mod editing;
mod policy;
mod presidio;
mod restoring;
mod roles;
mod services;
mod streams;

use serde_json::{Value, json};
use tollgate_harness::mock::Mock;
use tollgate_harness::{Gateway, TestRequest, TestResponse};

use crate::every_route::upstream::Upstream;
use crate::every_route::{post, resource, routes};

const EMAIL: &str = "ann.o@example.org";
const KEY: &str = concat!("ghp_", "q7Lr2Vx9Tb4Nc8Kd1Mf6Pg3Hs5Jw0YzAeUiO");
const MASK_EMAIL: &str = "{name: mail, detect: [email], action: Mask, applyTo: Both}";

fn guardrail(rules: &str) -> String {
    resource("Guardrail", "g", &format!("rules: [{rules}]"))
}

/// A gateway whose routes all lead to `upstream`.
async fn start(upstream: &Upstream, more: &str) -> Gateway {
    Gateway::start(&(routes(upstream) + more)).await
}

/// The same with a scripted backend.
async fn start_with(mock: &Mock, more: &str) -> Gateway {
    Gateway::start(&(routes_to(mock).await + more)).await
}

async fn routes_to(mock: &Mock) -> String {
    let upstream = Upstream::start().await;
    let port = |address: std::net::SocketAddr| address.port().to_string();
    routes(&upstream).replace(&port(upstream.address), &port(mock.address))
}

fn chat(texts: &[&str]) -> TestRequest {
    let messages: Vec<_> = texts.iter().map(|text| json!({"role": "user", "content": text})).collect();
    post("/v1/chat/completions", &json!({"model": "gpt-test", "messages": messages}))
}

/// The `phase result` of each entry in the response's log line.
async fn results(gateway: &Gateway, response: &TestResponse) -> Vec<String> {
    let line = gateway.logged(response).await;
    let all = line["guardrails"].as_array().into_iter().flatten();
    all.map(|one| format!("{} {}", text(&one["phase"]), text(&one["result"]))).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The first placeholder in a text.
fn placeholder(text: &str) -> &str {
    let start = text.find("[EMAIL_").unwrap_or_else(|| panic!("nothing is masked in {text}"));
    &text[start..start + "[EMAIL_3fa9c0d1e27b]".len()]
}
