//! Model calls, HTTPRoute requests and MCP tool calls share one pipeline: every test here runs for each kind.

use std::fs;
use std::sync::Arc;

use futures_util::future::join_all;
use http::Method;
use serde_json::json;
use tokio::sync::SetOnce;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, route, rule};
use tollgate_harness::mock::{Mock, Script, Step};
use tollgate_harness::{Gateway, TestRequest, TestResponse, until};

#[derive(Clone, Copy, Debug)]
enum Kind {
    Model,
    Http,
    Mcp,
}

const KINDS: [Kind; 3] = [Kind::Model, Kind::Http, Kind::Mcp];
const ALICE: &str = "---\nkind: Consumer\nmetadata: {name: alice}\nspec: {apiKeys: [{key: sk-alice}]}\n";
/// Every complete response has it after the gate.
const LAST_WORDS: &str = "the end";

impl Kind {
    fn route(self) -> &'static str {
        match self {
            Self::Model => "default/models",
            Self::Http => "default/app",
            Self::Mcp => "default/tools",
        }
    }

    /// The most specific target that a SecurityPolicy can have for it.
    fn policy_target(self) -> &'static str {
        match self {
            Self::Model => "group: aigateway.envoyproxy.io, kind: AIGatewayRoute, name: models",
            Self::Http => "group: gateway.networking.k8s.io, kind: HTTPRoute, name: app",
            Self::Mcp => "group: gateway.networking.k8s.io, kind: Gateway, name: tollgate",
        }
    }

    fn request(self) -> TestRequest {
        let call =
            json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "mock__echo"}});
        match self {
            Self::Model => TestRequest::chat("gpt").streamed(),
            Self::Http => TestRequest::post("/app", "{}"),
            Self::Mcp => TestRequest::post("/mcp", call.to_string()),
        }
    }

    fn request_as(self, consumer: &str) -> TestRequest {
        self.request().header("authorization", &format!("Bearer sk-{consumer}"))
    }

    /// The status of a refusal. MCP reports most refusals of a tool call in its result.
    fn refusal_status(self, response: &TestResponse) -> u64 {
        match self {
            Self::Mcp if response.status == 200 => {
                response.json()["result"]["_meta"]["tollgate/refusal"]["status"].as_u64().unwrap_or(200)
            }
            Self::Model | Self::Http | Self::Mcp => response.status.into(),
        }
    }
}

/// A gateway with one route of each kind, and an HTTP/2 backend that holds its streams open until `gate` is set.
struct Setup {
    gateway: Gateway,
    backend: Mock,
    gate: Arc<SetOnce<()>>,
    routes: String,
}

impl Setup {
    async fn start(resources: &str) -> Self {
        let gate = Arc::new(SetOnce::new());
        let step = Step::Gate(Arc::clone(&gate));
        let backend = Mock::start(move |request| stream(request.uri().path()).with(1, step.clone())).await;
        let routes = routes(backend.address.port());
        let manifest = routes.clone() + resources;
        let arguments = &["--admission-wait", "2s", "--drain-timeout", "3600"];
        let gateway = Gateway::with(Settings { manifest: &manifest, arguments, ..Settings::default() }).await;
        Self { gateway, backend, gate, routes }
    }

    fn open_gate(&self) {
        self.gate.set(()).unwrap();
    }

    /// Sends a request until it is admitted, since budgets take a moment to reach the cluster.
    async fn served(&self, request: &TestRequest) -> TestResponse {
        let served = async || {
            let found = self.gateway.send(request).await;
            is_complete(&found).then_some(found)
        };
        until("a complete response", served).await
    }
}

fn is_complete(response: &TestResponse) -> bool {
    response.status == 200 && !response.truncated && response.text().contains(LAST_WORDS)
}

fn stream(path: &str) -> Script {
    let chunk =
        |text| json!({"id": "c", "model": "gpt", "choices": [{"index": 0, "delta": {"content": text}}]});
    let events = if path == "/mcp" {
        vec![
            json!({"jsonrpc": "2.0", "method": "notifications/progress", "params": {"progressToken": 1, "progress": 1}}),
            json!({"jsonrpc": "2.0", "id": 1, "result": {"content": [{"type": "text", "text": LAST_WORDS}]}}),
        ]
    } else {
        // A burst of small frames, as token streams have.
        ["token"; 20].into_iter().chain([LAST_WORDS]).map(chunk).collect()
    };
    let mut events: Vec<String> = events.iter().map(|event| format!("data: {event}\n\n")).collect();
    events.extend((path != "/mcp").then(|| "data: [DONE]\n\n".to_owned()));
    Script::stream(events)
}

fn routes(port: u16) -> String {
    let backend = "{group: gateway.envoyproxy.io, kind: Backend, name: mock}";
    let models = route("models", "", &rule("gpt", "{name: mock}", ""));
    format!(
        "{GATEWAY}{models}---
kind: Backend
metadata: {{name: mock}}
spec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}], appProtocols: [gateway.envoyproxy.io/h2c]}}
---
kind: AIServiceBackend
metadata: {{name: mock}}
spec: {{schema: {{name: OpenAI}}, backendRef: {backend}}}
---
kind: HTTPRoute
metadata: {{name: app}}
spec: {{parentRefs: [{{name: tollgate}}], rules: [{{matches: [{{path: {{value: /app}}}}], backendRefs: [{backend}]}}]}}
---
kind: MCPRoute
metadata: {{name: tools}}
spec: {{parentRefs: [{{name: tollgate}}], backendRefs: [{backend}]}}
"
    )
}

fn bob(limited_to: &str) -> String {
    format!(
        "---\nkind: Consumer\nmetadata: {{name: bob}}\nspec: {{limitedTo: {{{limited_to}}}, apiKeys: [{{key: sk-bob}}]}}\n"
    )
}

#[tokio::test]
async fn callers_are_authenticated_authorized_and_revoked() {
    let setup = Setup::start(&(ALICE.to_owned() + &bob("gateways: [other]"))).await;
    setup.open_gate();
    for kind in KINDS {
        for (request, status) in
            [(kind.request(), 401), (kind.request_as("mallory"), 401), (kind.request_as("bob"), 403)]
        {
            assert_eq!(setup.gateway.send(&request).await.status, status, "{kind:?}");
        }
        assert!(setup.backend.take_requests().is_empty(), "{kind:?}: a refused request was forwarded");
        setup.served(&kind.request_as("alice")).await;
        let forwarded = setup.backend.take_requests();
        assert!(!forwarded[0].headers().contains_key("authorization"), "{kind:?}: the key was forwarded");
    }
    fs::write(setup.gateway.file(), setup.routes.clone() + &bob("")).unwrap();
    for kind in KINDS {
        setup.served(&kind.request_as("bob")).await;
        assert_eq!(setup.gateway.send(&kind.request_as("alice")).await.status, 401, "{kind:?}");
    }
}

#[tokio::test]
async fn a_stream_counts_toward_the_concurrency_limit_until_it_ends() {
    for kind in KINDS {
        let setup = Setup::start(&bob("requestsAtOnce: 2")).await;
        let client = setup.gateway.client;
        let request = kind.request_as("bob");
        let first = client.open(&request).await;
        let second = client.open(&request).await;
        let third = client.open(&request).await;
        assert_eq!(setup.backend.take_requests().len(), 2, "{kind:?}");
        assert_eq!(kind.refusal_status(&third.rest().await), 429, "{kind:?}");

        drop(first); // A client that disconnects frees its permit.
        let replacement = until("a free permit", async || {
            let response = client.open(&request).await;
            (!setup.backend.take_requests().is_empty()).then_some(response)
        })
        .await;
        setup.open_gate();
        assert!(is_complete(&second.rest().await) && is_complete(&replacement.rest().await), "{kind:?}");
        setup.served(&request).await;
    }
}

#[tokio::test]
async fn a_request_budget_counts_each_request_once() {
    let budget = "---\nkind: Budget\nmetadata: {name: two}\nspec: {unit: requests, limit: 2, window: {lifetime: true}}\n";
    for kind in KINDS {
        let setup = Setup::start(&(ALICE.to_owned() + budget)).await;
        setup.open_gate();
        let request = kind.request_as("alice");
        setup.served(&request).await;
        setup.served(&request).await;
        assert_eq!(kind.refusal_status(&setup.gateway.send(&request).await), 429, "{kind:?}");
        assert_eq!(setup.backend.take_requests().len(), 2, "{kind:?}");
        until("both requests in the ledger", async || {
            (setup.gateway.admin_json("/v1/ledger").await["rows"][0]["requests"] == 2).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_request_without_tokens_is_charged_while_its_stream_is_open() {
    let budget = "---\nkind: Budget\nmetadata: {name: one}\nspec: {unit: requests, limit: 1, window: {lifetime: true}}\n";
    for kind in [Kind::Http, Kind::Mcp] {
        let setup = Setup::start(&(ALICE.to_owned() + budget)).await;
        let _running = setup.gateway.client.open(&kind.request_as("alice")).await;
        until("the open request in the ledger", async || {
            (setup.gateway.admin_json("/v1/ledger").await["rows"][0]["requests"] == 1).then_some(())
        })
        .await;
        setup.gateway.send(&kind.request_as("alice")).await;
        let refused = until("a log line", async || setup.gateway.log().pop()).await;
        assert_eq!(refused["end"], "budget_exhausted", "{kind:?}");
    }
}

#[tokio::test]
async fn more_streams_run_than_one_http2_connection_allows() {
    for kind in KINDS {
        let setup = Setup::start("").await;
        let client = setup.gateway.client;
        let request = kind.request();
        let mut streams = Vec::new();
        for _ in 0..300 {
            streams.push(client.open(&request).await);
        }
        setup.open_gate();
        let responses = join_all(streams.into_iter().map(async |stream| stream.rest().await)).await;
        let incomplete: Vec<_> = responses.iter().filter(|response| !is_complete(response)).collect();
        assert!(incomplete.is_empty(), "{kind:?}: {} like {:?}", incomplete.len(), incomplete[0]);
    }
}

#[tokio::test]
async fn a_cors_policy_applies_to_the_route_that_it_targets() {
    for kind in KINDS {
        let target = kind.policy_target();
        let policy = format!(
            "---\nkind: SecurityPolicy\nmetadata: {{name: pages}}\nspec:\n  \
             targetRefs: [{{{target}}}]\n  \
             cors: {{allowOrigins: [\"https://app.example\"], allowMethods: [POST]}}\n"
        );
        let setup = Setup::start(&(ALICE.to_owned() + &policy)).await;
        setup.open_gate();
        let preflight = TestRequest { method: Method::OPTIONS, ..kind.request() };
        let preflight = preflight.header("access-control-request-method", "POST");
        for (request, status) in [(preflight, 204), (kind.request_as("alice"), 200), (kind.request(), 401)] {
            let allowed = setup.gateway.send(&request.clone().header("origin", "https://app.example")).await;
            assert_eq!(allowed.status, status, "{kind:?}: {allowed:?}");
            assert_eq!(
                allowed.header("access-control-allow-origin"),
                Some("https://app.example"),
                "{kind:?}"
            );
            let foreign = setup.gateway.send(&request.header("origin", "https://other.example")).await;
            assert_eq!(foreign.header("access-control-allow-origin"), None, "{kind:?}");
        }
    }
}

#[tokio::test]
async fn a_draining_node_finishes_its_streams_and_logs_each_request_once() {
    for kind in KINDS {
        let mut setup = Setup::start(ALICE).await;
        let client = setup.gateway.client;
        let request = kind.request_as("alice");
        let refused = client.send(&kind.request()).await;
        let running = client.open(&request).await;
        drop(client.open(&request).await);
        let abandoned = setup.gateway.logged_where(|line| line["end"] == "client_gone").await;

        setup.gateway.process.terminate();
        until("the drain to start", async || {
            (setup.gateway.admin.send(&TestRequest::get("/readyz")).await.status == 503).then_some(())
        })
        .await;
        assert_eq!(setup.gateway.admin_json("/v1/status").await["running_requests"], 1, "{kind:?}");
        setup.open_gate();
        let response = running.rest().await;
        assert!(is_complete(&response), "{kind:?}: {response:?}");
        assert_eq!(setup.gateway.process.exited().await.code(), Some(0), "{kind:?}");

        let complete = setup.gateway.logged(&response).await;
        let refused = setup.gateway.logged(&refused).await;
        assert_eq!((&refused["status"], &refused["end"]), (&json!(401), &json!("no_key")), "{kind:?}");
        assert_eq!((&complete["status"], &complete["end"]), (&json!(200), &json!("whole")), "{kind:?}");
        for line in [&complete, &abandoned] {
            assert_eq!(line["consumer"], "default/alice", "{kind:?}");
            assert_eq!(line["route"], kind.route(), "{kind:?}");
        }
        assert_eq!(setup.gateway.log().len(), 3, "{kind:?}");
    }
}
