//! The response cache. Every response of the provider has a new number, so a repeated number is a hit.

mod billing;
mod keys;
mod nodes;
mod replay;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::Request;
use tokio::sync::SetOnce;
use tollgate_harness::formats::Format;
use tollgate_harness::manifest::{GATEWAY, anthropic, backend, openai, price_list, route};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, TestResponse, until};

use crate::every_route::{consumer, resource, signed};

/// What a response of [`Format`] costs: 11 tokens of input and 7 of output.
const COST_NANO_USD: u64 = 11_000 + 14_000;
const RULES: &str = "  - {models: [gpt], backendRefs: [{name: gpt}]}
  - {models: [claude], backendRefs: [{name: claude}]}
  - {models: [gemini], backendRefs: [{name: gemini}]}
  - {models: [cohere], backendRefs: [{name: cohere}]}
  - {models: [failing], backendRefs: [{name: gpt, model: DOWN}, {name: claude, model: claude, priority: 1}]}
";

/// A provider of every API. Words in a request control it: `DOWN` gets 503, `CUT` a stream without its end, `GARBLE` one
/// with a broken event, `EMPTY` no choices, `LONG` a response of 32 KiB, `HUGE` one of 24 MiB, and `VERBOSE` one of 100
/// tokens. `HOLD` waits for the gate. The text after `ECHO` is repeated.
struct Provider {
    mock: Mock,
    calls: Arc<AtomicUsize>,
    gate: Arc<SetOnce<()>>,
}

impl Provider {
    async fn start() -> Self {
        let calls = Arc::new(AtomicUsize::new(0));
        let gate = Arc::new(SetOnce::new());
        let (counter, held) = (Arc::clone(&calls), Arc::clone(&gate));
        let mock =
            Mock::start(move |request| respond(request, counter.fetch_add(1, Ordering::SeqCst) + 1, &held));
        Self { mock: mock.await, calls, gate }
    }

    fn calls(&self) -> usize {
        self.calls.load(Ordering::SeqCst)
    }

    async fn wait_for_calls(&self, count: usize) {
        until("calls at the provider", async || (self.calls() >= count).then_some(())).await;
    }

    /// The routes and consumers, and a ResponseCache with these fields. Alice and Bob are one team.
    fn manifest(&self, cache: &str) -> String {
        let address = self.mock.address.to_string();
        let text = [
            GATEWAY.to_owned(),
            openai("gpt", &address).replacen("{name: gpt}", "{name: gpt, labels: {region: eu}}", 1),
            anthropic("claude", &address),
            backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", &address),
            backend("cohere", "{name: Cohere}", &address),
            route("all", "", RULES),
            price_list("all", "{models: ['*'], perMillionTokens: {input: '1', output: '2'}}"),
            consumer("alice", "team: search, user: alice@example.com"),
            consumer("bob", "team: search"),
            consumer("carol", "team: sales"),
            // A busy machine must not turn a hit into a miss.
            resource("ResponseCache", "all", &format!("timeout: 55s, {cache}")),
        ];
        text.concat()
    }
}

fn respond(request: &Request<Bytes>, number: usize, gate: &Arc<SetOnce<()>>) -> Script {
    let format = Format::at(request.uri().path());
    let body = String::from_utf8_lossy(request.body());
    let echoed = body.split_once("ECHO").map_or("", |(_, rest)| rest.split('"').next().unwrap());
    let padding = if body.contains("LONG") { "0".repeat(32 << 10) } else { String::new() };
    let answer = format!("{number}{echoed}{padding}");
    let is_stream = body.contains(r#""stream":true"#) || request.uri().path().contains("stream");
    let usage = if body.contains("VERBOSE") { r#"100,"total_tokens":111"# } else { r#"7,"total_tokens":18"# };
    let with_usage = |text: String| text.replace(r#"7,"total_tokens":18"#, usage);

    let mut script = if body.contains("DOWN") {
        Script::json(503, r#"{"error": {"message": "Unavailable."}}"#)
    } else if body.contains("EMPTY") {
        Script::json(200, r#"{"id": "1", "object": "chat.completion", "choices": []}"#)
    } else if body.contains("HUGE") {
        Script::stream(format.stream(&[&*"0".repeat(32 << 10); 768]))
    } else if body.contains("GARBLE") {
        let mut events = format.stream(&[&answer]);
        events.insert(events.len() - 1, "data: {\"id\n\n".to_owned());
        Script::stream(events)
    } else if is_stream {
        Script::stream(format.stream(&[&answer]).into_iter().map(with_usage).collect())
    } else {
        Script::json(200, with_usage(format.response(&answer)))
    };
    if body.contains("CUT") {
        script.steps.pop();
    }
    if body.contains("HOLD") {
        let last = script.steps.len() - 1;
        script = script.with(last, Step::Gate(Arc::clone(gate)));
    }
    script
}

fn chat(name: &str, prompt: &str) -> TestRequest {
    signed(name, Format::Chat.request("gpt", prompt, false))
}

/// The gateway's `Cache-Status` without its name. Every hit is `hit`.
fn status(response: &TestResponse) -> &str {
    let status =
        response.header("cache-status").map_or("none", |text| text.strip_prefix("Tollgate; ").unwrap());
    if status.starts_with("hit; ttl=") { "hit" } else { status }
}

/// Sends a chat request, and returns its answer and its status in the cache.
async fn ask(node: &Gateway, request: &TestRequest) -> String {
    let response = node.send(request).await.expect(200);
    format!("{} {}", Format::Chat.payload(&response), status(&response))
}

/// Replaces a node's configuration, and waits until it serves the new one.
async fn reload(node: &Gateway, manifest: &str) {
    let marker = format!("marker-{}", rand::random::<u32>());
    let next = node.directory.path().join("next.txt");
    std::fs::write(&next, manifest.to_owned() + &consumer(&marker, "")).unwrap();
    std::fs::rename(next, node.file()).unwrap();
    let request = signed(&marker, TestRequest::get("/v1/models"));
    until("the new configuration", async || (node.send(&request).await.status == 200).then_some(())).await;
}

async fn metric(node: &Gateway, name: &str) -> f64 {
    let metrics = node.metrics().await;
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap_or(0.0)
}
