//! A budget with enough left has no effect: the request reaches the provider unchanged, and the response is complete.
//!
//! Each recorded request is sent as two consumers: one has ample strict budgets of every unit, the other has none.

mod recorded;

use std::fmt::Write as _;

use serde_json::Value;

use recorded::TO;
use tollgate_harness::manifest::route;
use tollgate_harness::schemas::{TestBed, bed};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

const CONSUMERS: [&str; 2] = ["free", "covered"];
const UNITS: [(&str, &str); 8] = [
    ("requests", "1G"),
    ("inputTokens", "1G"),
    ("outputTokens", "1G"),
    ("totalTokens", "1G"),
    ("cachedInputTokens", "1G"),
    ("reasoningTokens", "1G"),
    ("cost", "1000000 USD"),
    ("{cel: \"input_tokens + output_tokens * 4u\"}", "1G"),
];
/// The routing header's value, the backend, and the upstream model name (empty: the client's name).
#[rustfmt::skip]
const SERVED: [(&str, &str, &str); 17] = [
    ("openai",               "openai",    ""),
    ("anthropic",            "anthropic", ""),
    ("gemini",               "gemini",    ""),
    ("cohere",               "cohere",    ""),
    ("typesafe",             "typesafe",  ""),
    ("gpt",                  "openai",    "gpt-5.1"),
    ("claude",               "anthropic", "claude-sonnet-4-5"),
    ("flash",                "vertex",    "gemini-2.5-flash"),
    ("bedrock",              "bedrock",   "us.anthropic.claude-sonnet-4-5-20250929-v1:0"),
    ("bedrock_cohere_v3",    "bedrock",   "cohere.embed-english-v3"),
    ("bedrock_cohere_v4",    "bedrock",   "us.cohere.embed-v4:0"),
    ("gemini_api",           "gemini",    "gemini-embedding-001"),
    ("titan_v1",             "bedrock",   "amazon.titan-embed-text-v1"),
    ("titan_v2",             "bedrock",   "amazon.titan-embed-text-v2:0"),
    ("vertex_embed_content", "vertex",    "gemini-embedding-2"),
    ("vertex_predict",       "vertex",    "text-embedding-005"),
    ("vertex_predict_query", "vertex",    "gemini-embedding-001"),
];
/// Fewer successful responses than this mean that the test itself is broken.
const MIN_SUCCESSES: usize = 460;

fn manifest() -> String {
    let mut all = String::new();
    for name in CONSUMERS {
        let _ = write!(
            all,
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{k: sk-{name}}}\n---\n\
             apiVersion: tollgate.dev/v1alpha1\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: \
             {{apiKeys: [{{name: k, secretRef: {{name: {name}, key: k}}}}]}}\n"
        );
    }
    for (number, (unit, limit)) in UNITS.iter().enumerate() {
        let _ = write!(
            all,
            "---\napiVersion: tollgate.dev/v1alpha1\nkind: Budget\nmetadata: {{name: of-{number}}}\nspec: \
             {{match: {{consumer: covered}}, unit: {unit}, limit: {limit}, window: {{lifetime: true}}, enforcement: strict}}\n"
        );
    }
    all + "---
apiVersion: tollgate.dev/v1alpha1
kind: PriceList
metadata: {name: house}
spec: {prices: [{models: [\"*\"], perMillionTokens: {input: \"1\", output: \"2\"}}]}
"
}

fn routes() -> String {
    let one = |(to, backend, model): &(&str, &str, &str)| {
        let called =
            if model.is_empty() { String::new() } else { format!(", modelNameOverride: \"{model}\"") };
        let rule = format!(
            "  - {{matches: [{{headers: [{{name: {TO}, value: {to}}}]}}], backendRefs: [{{name: {backend}{called}}}]}}\n"
        );
        route(&to.replace('_', "-"), "", &rule)
    };
    SERVED.iter().map(one).collect()
}

/// What the provider and the client received.
#[derive(Debug, PartialEq, Eq)]
struct Exchange {
    received: Vec<Value>,
    status: u16,
    response: String,
}

async fn send_as(
    mock_provider: &MockProvider,
    gateway: &Gateway,
    request: &TestRequest,
    consumer: &str,
) -> Exchange {
    mock_provider.play("").await; // Forgets which prompts it has cached.
    let response =
        gateway.send(&request.clone().header("authorization", &format!("Bearer sk-{consumer}"))).await;
    assert!(!response.truncated, "{consumer}: {request:?}: {response:?}");
    let mut received = mock_provider.requests().await;
    for request in &mut received {
        without_ids(request);
    }
    Exchange {
        received,
        status: response.status,
        response: strip_ids_and_times(&String::from_utf8_lossy(&response.body)),
    }
}

/// Removes the values that differ for every request.
fn without_ids(request: &mut Value) {
    let request = request.as_object_mut().unwrap();
    request.retain(|name, _| !["number", "at_ms"].contains(&name.as_str()));
    let headers = request["headers"].as_object_mut().unwrap();
    let is_signed = headers.contains_key("x-amz-date");
    headers.retain(|name, _| {
        let is_id = ["x-request-id", "traceparent"].contains(&name.as_str());
        let is_of_the_moment = is_signed && ["x-amz-date", "authorization"].contains(&name.as_str());
        !is_id && !is_of_the_moment
    });
}

/// The same text without ids and times.
fn strip_ids_and_times(text: &str) -> String {
    let mut text = text.to_owned();
    for (before, after) in [("id\":\"", '"'), ("Id\":\"", '"'), ("created\":", ','), ("_at\":", ',')] {
        let mut pieces = text.split(before);
        let mut kept = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            kept += before;
            kept += piece.find(after).map_or("", |end| &piece[end..]);
        }
        text = kept;
    }
    text
}

#[tokio::test]
async fn ample_budgets_do_not_change_requests_or_responses() {
    let recorded = recorded::all();
    let TestBed { mock_provider, gateway, .. } = &setup().await;
    let mut succeeded = 0;
    let mut refused = Vec::new();
    for (name, request) in &recorded {
        let free = send_as(mock_provider, gateway, request, "free").await;
        let covered = send_as(mock_provider, gateway, request, "covered").await;
        let case = format!("{name}: {} {:?}", request.path, request.headers);
        assert_eq!(covered, free, "{case}");
        match free.status {
            200 => succeeded += 1,
            status => refused.push(format!("{status} {case}: {}", free.response)),
        }
    }
    // The mock provider rejects signatures that it did not issue, and deliberately invalid golden files.
    let refused = refused.join("\n");
    assert!(succeeded >= MIN_SUCCESSES, "{succeeded} of {} were answered:\n{refused}", recorded.len());
}

async fn setup() -> TestBed {
    let bed = bed(&[("unused", "openai")], &(manifest() + &routes())).await;
    let request = |consumer| {
        TestRequest::chat("m").header(TO, "openai").header("authorization", &format!("Bearer sk-{consumer}"))
    };
    let has_limit_header = async |consumer| {
        let response = bed.gateway.send(&request(consumer)).await;
        (response.status == 200).then(|| response.header("x-ratelimit-limit-tokens").is_some())
    };
    assert!(
        until("the budgets to be enforced", async || has_limit_header("covered").await).await,
        "budgets apply to `covered`"
    );
    assert_eq!(has_limit_header("free").await, Some(false), "no budget applies to `free`");
    bed
}
