//! Ledger queries, run with the CLI against real nodes.

mod backup;
mod explain;
mod freshness;
mod monitoring;
mod pseudonymize;
mod retention;
mod segments;
mod spikes;
pub(crate) mod warnings;

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;

use tollgate_harness::cluster::Cluster;
use tollgate_harness::stub::StubServer;
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, TestResponse, until};

/// Three nodes with `company.yaml`. Its Anthropic backend always fails.
struct Company {
    cluster: Cluster,
    _providers: (MockProvider, StubServer),
    /// The `traceparent` of each call to that backend.
    parents: Arc<Mutex<Vec<String>>>,
}

impl Company {
    async fn start(more: &[(&str, &str)]) -> Self {
        let mock_provider = MockProvider::start(&[]).await;
        let parents = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&parents);
        let down = StubServer::start(move |request| {
            seen.lock().extend(request.header("traceparent").map(str::to_owned));
            (503, "{}".to_owned())
        })
        .await;
        let openai = format!("http://{}/v1", mock_provider.address());
        let anthropic = down.url();
        let usual = [
            ("OPENAI_API_KEY", "any"),
            ("OPENAI_BASE_URL", &openai),
            ("ANTHROPIC_API_KEY", "any"),
            ("ANTHROPIC_BASE_URL", &anthropic),
            ("ALICE_KEY", "sk-alice"),
            ("BOB_KEY", "sk-bob"),
        ];
        let cluster = Cluster::with(include_str!("company.yaml"), &[&usual, more].concat()).await;
        for node in cluster.running() {
            eventually(node, "explain --consumer bob --model assistant", "Admitted").await;
        }
        Self { cluster, _providers: (mock_provider, down), parents }
    }

    fn node(&self, index: usize) -> &Gateway {
        self.cluster.nodes[index].as_ref().unwrap()
    }

    /// Retries until the response has this status, because a busy machine may briefly leave the cluster without a
    /// leader.
    async fn call(&self, index: usize, request: &TestRequest, status: u16) -> TestResponse {
        until("an answer", async || {
            let response = self.node(index).send(request).await;
            (response.status == status).then_some(response)
        })
        .await
    }
}

fn chat(consumer: &str, model: &str) -> TestRequest {
    TestRequest::chat(model).with("max_tokens", 20).header("authorization", &format!("Bearer sk-{consumer}"))
}

/// A command's exit code, and what it printed with single spaces.
async fn run_cli(node: &Gateway, command: &str) -> (i32, String) {
    let variables = [("TOLLGATE_ADMIN", &*node.admin.address.to_string()), ("USER", "zoë")];
    let (code, text) = Process::run(&command.split(' ').collect::<Vec<_>>(), &variables).await;
    (code, text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "))
}

/// Repeats the command until its output contains `words`.
async fn eventually(node: &Gateway, command: &str, words: &str) -> (i32, String) {
    let mut last = String::new();
    until(&format!("`{words}` from `{command}`"), async || {
        let (code, text) = run_cli(node, command).await;
        if std::mem::replace(&mut last, text.clone()) != text {
            println!("$ {command}\n{text}");
        }
        text.contains(words).then_some((code, text))
    })
    .await
}

/// A server that fails the first `refusals` requests and records the JSON bodies of the rest.
async fn receiver(refusals: usize) -> (StubServer, impl Fn() -> Vec<Value>) {
    let bodies = Arc::new(Mutex::new(Vec::<Value>::new()));
    let kept = Arc::clone(&bodies);
    let server = StubServer::start(move |request| {
        let mut kept = kept.lock();
        kept.extend(serde_json::from_str(&request.body).ok());
        (if kept.len() > refusals { 200 } else { 503 }, "{}".to_owned())
    })
    .await;
    (server, move || bodies.lock().iter().skip(refusals).cloned().collect())
}
