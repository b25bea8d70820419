//! Mock servers from `python/mcp_mock.py`, and an MCP client for both protocol eras that records what it receives.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tollgate_harness::child::Server;
use tollgate_harness::client::{Client, StreamingResponse};
use tollgate_harness::gateway::Settings;
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::{Gateway, TestRequest, until};

pub(super) const SESSIONS: &str = "2025-11-25";
pub(super) const STATELESS: &str = "2026-07-28";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);
const MOCK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/python/mcp_mock.py");

/// Returns `false` and skips the test if Python is unavailable.
pub(super) fn has_python() -> bool {
    let found = Command::new("python3").arg("--version").output();
    found.inspect_err(|error| skip(&error.to_string(), PYTHON)).is_ok()
}

pub(super) fn http_server(arguments: &[&str]) -> Server {
    Server::start(Command::new("python3").arg(MOCK).args(arguments), &["listening on "])
}

/// The entry of an HTTP server in an `mcpServers` file.
pub(super) fn url(server: &Server) -> Value {
    json!({"url": format!("{}/mcp", server.url(0))})
}

/// The entry of a stdio server, with further fields.
pub(super) fn program(arguments: &[&str], mut fields: Value) -> Value {
    fields["command"] = "python3".into();
    fields["args"] = json!([&[MOCK, "stdio"], arguments].concat());
    fields
}

/// A Consumer whose API key is `key-NAME`.
pub(super) fn consumer(name: &str) -> String {
    format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{apiKeys: [{{key: key-{name}}}]}}\n")
}

/// A directory with `mcp.json` and `more.yaml`, which has the consumers ann, bob and cyd.
pub(super) fn files(servers: &Value, manifests: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    write_servers(directory.path(), servers);
    std::fs::write(
        directory.path().join("more.yaml"),
        ["ann", "bob", "cyd"].map(consumer).concat() + manifests,
    )
    .unwrap();
    directory
}

pub(super) fn write_servers(directory: &Path, servers: &Value) {
    std::fs::write(directory.join("mcp.json"), json!({"mcpServers": servers}).to_string()).unwrap();
}

/// Starts a node with `files`.
pub(super) async fn start(servers: &Value, manifests: &str) -> (Gateway, TempDir) {
    let directory = files(servers, manifests);
    let arguments = &["-f", directory.path().to_str().unwrap()];
    (Gateway::with(Settings { arguments, ..Settings::default() }).await, directory)
}

/// An MCP client. Every request has the same ID and progress token, and goes to the next node.
#[derive(Clone)]
pub(super) struct User {
    pub(super) nodes: Vec<Client>,
    pub(super) next_node: Arc<AtomicUsize>,
    pub(super) name: &'static str,
    pub(super) version: &'static str,
    pub(super) headers: Vec<(&'static str, String)>,
    /// The roots that it reports.
    pub(super) roots: Value,
    /// Every message that it has received.
    pub(super) heard: Arc<Mutex<Vec<Value>>>,
}

impl User {
    pub(super) async fn new(gateway: &Gateway, name: &'static str, version: &'static str) -> Self {
        Self::unconnected(vec![gateway.client], name, version).connect().await
    }

    pub(super) fn unconnected(nodes: Vec<Client>, name: &'static str, version: &'static str) -> Self {
        let headers = vec![
            ("authorization", format!("Bearer key-{name}")),
            ("mcp-protocol-version", version.to_owned()),
        ];
        Self {
            nodes,
            next_node: Arc::default(),
            name,
            version,
            headers,
            roots: json!([]),
            heard: Arc::default(),
        }
    }

    pub(super) async fn connect(mut self) -> Self {
        if self.version != STATELESS {
            let params =
                json!({"protocolVersion": self.version, "capabilities": capabilities(), "clientInfo": {}});
            let response = self.node().send(&self.request("initialize", params)).await.expect(200);
            assert_eq!(response.json()["result"]["protocolVersion"], self.version, "{response:?}");
            self.headers.push(("mcp-session-id", response.header("mcp-session-id").unwrap().to_owned()));
            self.notify("notifications/initialized", json!({})).await;
        }
        self
    }

    pub(super) fn node(&self) -> Client {
        self.nodes[self.next_node.fetch_add(1, Ordering::Relaxed) % self.nodes.len()]
    }

    pub(super) fn post(&self, body: &Value) -> TestRequest {
        let request = TestRequest::post("/mcp", body.to_string())
            .header("accept", "application/json, text/event-stream");
        self.headers.iter().fold(request, |request, (name, value)| request.header(name, value))
    }

    pub(super) fn bodyless(&self, method: Method) -> TestRequest {
        TestRequest { method, body: "".into(), ..self.post(&Value::Null) }
    }

    pub(super) fn request(&self, method: &str, mut params: Value) -> TestRequest {
        params["_meta"] = json!({"progressToken": 1});
        if self.version == STATELESS {
            params["_meta"]["io.modelcontextprotocol/protocolVersion"] = STATELESS.into();
            params["_meta"]["io.modelcontextprotocol/clientCapabilities"] = capabilities();
            params["_meta"]["io.modelcontextprotocol/logLevel"] = "info".into();
        }
        let request = self.post(&json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}));
        request.header("mcp-method", method).header("mcp-name", params["name"].as_str().unwrap_or("none"))
    }

    pub(super) async fn notify(&self, method: &str, params: Value) {
        self.node()
            .send(&self.post(&json!({"jsonrpc": "2.0", "method": method, "params": params})))
            .await
            .expect(202);
    }

    /// Returns the response, or null if the stream ends without one.
    pub(super) async fn send(&self, method: &str, params: Value) -> Value {
        let request = self.request(method, params);
        let response =
            timeout(RESPONSE_TIMEOUT, async { self.receive(self.node().open(&request).await).await }).await;
        response.unwrap_or_else(|_| panic!("no response to {request:?}"))
    }

    /// Calls a tool, and returns its text or the whole response.
    pub(super) async fn call(&self, tool: &str, arguments: Value) -> String {
        text(&self.call_for_response(tool, arguments).await)
    }

    /// Calls a tool and answers its questions.
    pub(super) async fn call_for_response(&self, tool: &str, arguments: Value) -> Value {
        let mut params = json!({"name": tool, "arguments": arguments});
        loop {
            let response = self.send("tools/call", params.clone()).await;
            let Some(requests) = response["result"]["inputRequests"].as_object() else { return response };
            params["inputResponses"] =
                requests.iter().map(|(name, request)| (name, self.answer(request))).collect();
            params["requestState"] = response["result"]["requestState"].clone();
        }
    }

    /// The result of the mock's `state` tool.
    pub(super) async fn state(&self, server: &str) -> Value {
        let state = self.call(&format!("{server}__state"), json!({})).await;
        serde_json::from_str(&state).unwrap_or_else(|_| panic!("{state}"))
    }

    pub(super) async fn tools(&self) -> Vec<String> {
        let list = self.send("tools/list", json!({})).await;
        let tools = list["result"]["tools"].as_array().into_iter().flatten();
        tools.map(|tool| tool["name"].as_str().unwrap().to_owned()).collect()
    }

    /// Receives server-initiated messages until the stream ends. Only a stateless client has a filter.
    pub(super) async fn listen(&self, filter: Value) -> JoinHandle<Value> {
        let request = if self.version == STATELESS {
            self.request("subscriptions/listen", json!({"notifications": filter}))
        } else {
            self.bodyless(Method::GET)
        };
        let stream = self.node().open(&request).await;
        let user = self.clone();
        assert_eq!(stream.head.status, 200);
        tokio::spawn(async move { user.receive(stream).await })
    }

    /// Waits for a message with this method.
    pub(super) async fn hears(&self, method: &str) -> Value {
        until(method, async || self.heard(method).pop()).await
    }

    pub(super) fn heard(&self, method: &str) -> Vec<Value> {
        self.heard.lock().iter().filter(|message| message["method"] == method).cloned().collect()
    }

    async fn receive(&self, mut response: StreamingResponse) -> Value {
        let mut buffer = String::new();
        while let Some(Ok(chunk)) = response.next_chunk().await {
            buffer += std::str::from_utf8(&chunk).unwrap();
            while let Some((line, rest)) = buffer.clone().split_once('\n') {
                rest.clone_into(&mut buffer);
                let Some(Ok(message)) = line.strip_prefix("data: ").map(serde_json::from_str::<Value>) else {
                    continue;
                };
                self.heard.lock().push(message.clone());
                if message["method"].is_null() {
                    return message;
                } else if !message["id"].is_null() {
                    let answer =
                        json!({"jsonrpc": "2.0", "id": message["id"], "result": self.answer(&message)});
                    self.node().try_send(&self.post(&answer)).await;
                }
            }
        }
        let message: Value = serde_json::from_str(&buffer).unwrap_or_default();
        self.heard.lock().push(message.clone());
        message
    }

    /// An answer that repeats the question. It is larger than a query between nodes can be.
    fn answer(&self, request: &Value) -> Value {
        if request["method"] == "roots/list" {
            return json!({"roots": self.roots});
        }
        json!({"action": "accept", "content": {"by": self.name, "to": request["params"]["message"], "padding": "x".repeat(5_000)}})
    }
}

fn capabilities() -> Value {
    json!({"elicitation": {}, "roots": {}})
}

/// A tool result's text, or else the whole response.
pub(super) fn text(response: &Value) -> String {
    response["result"]["content"][0]["text"].as_str().map_or_else(|| response.to_string(), str::to_owned)
}
