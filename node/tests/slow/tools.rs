//! MCP servers behind one path: tool routing, authorization, billing, and failures of servers, nodes and child
//! processes.

mod failures;
mod fixture;
mod isolation;
mod protocol;
mod recovery;
mod sign_in;
mod stdio;

use serde_json::{Value, json};

use tollgate_harness::child::Server;
use tollgate_harness::cluster::Cluster;
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::python::Venv;
use tollgate_harness::skip::{PYTHON, skip};
use tollgate_harness::stub::StubServer;
use tollgate_harness::tokens::{key_pair, keys, token};
use tollgate_harness::{Gateway, TestRequest, TestResponse, until};

const VERSION: &str = "2025-11-25";

/// Starts the MCP servers. Returns `None` and skips the test if Python is unavailable.
fn servers(all: &[&[&str]]) -> Option<Vec<Server>> {
    let venv = match Venv::prepare("mcp") {
        Ok(venv) => venv,
        Err(reason) => {
            skip(&reason, PYTHON);
            return None;
        }
    };
    let start =
        |flags: &&[&str]| Server::start(venv.command("mcp_server.py").args(*flags), &["listening on "]);
    Some(all.iter().map(start).collect())
}

/// Builds a Backend for a server. `name` becomes the prefix of its tools.
fn backend(name: &str, url: &str) -> String {
    let port = url.rsplit(':').next().unwrap();
    format!(
        "---\napiVersion: gateway.envoyproxy.io/v1alpha1\nkind: Backend\nmetadata: {{name: {name}}}\n\
         spec: {{endpoints: [{{ip: {{address: 127.0.0.1, port: {port}}}}}]}}\n"
    )
}

/// Builds an `MCPRoute`. `spec` holds extra spec fields and `backends` each backend's fields, in YAML flow style.
fn route(spec: &str, backends: &[&str]) -> String {
    let backends =
        backends.iter().map(|one| format!("{{group: gateway.envoyproxy.io, kind: Backend, {one}}}"));
    let backends: Vec<String> = backends.collect();
    format!(
        "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: MCPRoute\nmetadata: {{name: tools}}\n\
         spec: {{parentRefs: [{{name: tollgate}}], backendRefs: [{}]{spec}}}\n",
        backends.join(", ")
    )
}

/// Builds a JSON-RPC request or notification.
fn message(method: &str, params: &Value) -> TestRequest {
    let id = (!method.starts_with("notifications/")).then_some(1);
    let mut body = json!({"jsonrpc": "2.0", "method": method, "params": params});
    if let Some(id) = id {
        body["id"] = id.into();
    }
    TestRequest::post("/mcp", body.to_string()).header("accept", "application/json, text/event-stream")
}

fn call(tool: &str, arguments: &Value) -> TestRequest {
    message("tools/call", &json!({"name": tool, "arguments": arguments}))
}

/// Returns the last JSON-RPC message of a plain or streamed response.
fn last_message(response: &TestResponse) -> Value {
    match response.header("content-type") {
        Some("text/event-stream") => response.events().last().unwrap().json(),
        _ => response.json(),
    }
}

/// An agent's session.
struct Agent {
    session: String,
    key: Option<&'static str>,
}

impl Agent {
    async fn new(gateway: &Gateway, key: Option<&'static str>) -> Self {
        let client = json!({"name": "test", "version": "1"});
        let hello = json!({"protocolVersion": VERSION, "capabilities": {}, "clientInfo": client});
        let mut agent = Self { session: String::new(), key };
        let response = agent.send(gateway, message("initialize", &hello)).await.expect(200);
        agent.session = response.header("mcp-session-id").unwrap().to_owned();
        agent.send(gateway, message("notifications/initialized", &json!({}))).await.expect(202);
        agent
    }

    async fn send(&self, gateway: &Gateway, mut request: TestRequest) -> TestResponse {
        if !self.session.is_empty() {
            request = request.header("mcp-session-id", &self.session).header("mcp-protocol-version", VERSION);
        }
        if let Some(key) = self.key {
            request = request.header("authorization", &format!("Bearer {key}"));
        }
        gateway.send(&request).await
    }

    async fn tools(&self, gateway: &Gateway) -> Vec<String> {
        let list = last_message(&self.send(gateway, message("tools/list", &json!({}))).await.expect(200));
        let tools = list["result"]["tools"].as_array().unwrap().iter();
        tools.map(|tool| tool["name"].as_str().unwrap().to_owned()).collect()
    }

    /// Returns the tool's text and whether the call failed.
    async fn call(&self, gateway: &Gateway, tool: &str, arguments: Value) -> (String, bool) {
        let response = last_message(&self.send(gateway, call(tool, &arguments)).await.expect(200));
        let result = &response["result"];
        let text = result["content"][0]["text"].as_str();
        (text.unwrap_or_else(|| panic!("{response}")).to_owned(), result["isError"] == true)
    }
}

#[tokio::test]
async fn several_servers_are_one_and_a_dead_one_holds_up_nobody() {
    let flags: [&[&str]; 2] =
        [&["--name", "first", "--page", "7"], &["--name", "second", "--require-key", "sesame"]];
    let Some(servers) = servers(&flags) else { return };
    let backends = [
        "name: first, toolSelector: {exclude: [wait]}",
        "name: second, toolSelector: {include: [echo, headers]}, securityPolicy: {apiKey: {inline: sesame}}",
        "name: dead",
    ];
    let manifest = GATEWAY.to_owned()
        + &backend("first", servers[0].url(0))
        + &backend("second", servers[1].url(0))
        + &backend("dead", "http://127.0.0.1:1")
        + &route("", &backends);
    let gateway = Gateway::start(&manifest).await;
    let agent = Agent::new(&gateway, None).await;
    let tools = agent.tools(&gateway).await;
    assert!(tools.len() > 20, "all pages: {tools:?}");
    assert!(!tools.contains(&"first__wait".to_owned()), "{tools:?}");
    assert_eq!(tools[tools.len() - 2..], ["second__headers", "second__echo"]);
    for server in ["first", "second"] {
        let output = agent.call(&gateway, &format!("{server}__echo"), json!({"text": "hi"})).await;
        assert_eq!(output, (format!("{server}: hi"), false));
    }
    let hidden = last_message(&agent.send(&gateway, call("first__wait", &json!({}))).await);
    assert_eq!(hidden["error"]["code"], -32_602, "{hidden}");
    let uri = json!({"uri": "second+test://server-name"});
    let read = last_message(&agent.send(&gateway, message("resources/read", &uri)).await);
    assert_eq!(read["result"]["contents"][0]["text"], "second", "{read}");
    assert_eq!(read["result"]["contents"][0]["uri"], uri["uri"], "{read}");

    let other = gateway.send(&message("tools/list", &json!({})).header("mcp-session-id", "made-up")).await;
    assert_eq!(last_message(&other.expect(404))["error"]["code"], -32_001);
    let broken = TestRequest::post("/mcp", "{\"jsonrpc\":\"2.0\",");
    assert_eq!(last_message(&gateway.send(&broken).await.expect(400))["error"]["code"], -32_700);
    let page = message("ping", &json!({})).header("origin", "http://evil.example");
    gateway.send(&page).await.expect(403);
}

const CALLERS: &str = "---
kind: Consumer
metadata: {name: ann}
spec: {user: ann, apiKeys: [{key: key-of-ann}]}
---
kind: Consumer
metadata: {name: bob}
spec: {user: bob, apiKeys: [{key: key-of-bob}]}
---
kind: PriceList
metadata: {name: calls}
spec: {prices: [{models: [echo], perRequest: \"0.25\"}]}
---
kind: Budget
metadata: {name: calls-of-ann}
spec: {match: {user: ann}, limit: 0.50 USD, window: {every: day}}
";

#[tokio::test]
async fn calls_are_paid_for_by_who_makes_them() {
    let Some(servers) = servers(&[&["--name", "first"]]) else {
        return;
    };
    let manifest =
        GATEWAY.to_owned() + CALLERS + &backend("first", servers[0].url(0)) + &route("", &["name: first"]);
    let gateway = Gateway::start(&manifest).await;
    let anonymous = gateway.send(&message("initialize", &json!({}))).await.expect(401);
    assert!(anonymous.header("www-authenticate").unwrap().starts_with("Bearer"));
    let ann = Agent::new(&gateway, Some("key-of-ann")).await;
    let bob = Agent::new(&gateway, Some("key-of-bob")).await;
    let stolen = Agent { session: ann.session.clone(), key: bob.key };
    stolen.send(&gateway, message("tools/list", &json!({}))).await.expect(404);

    let echo = json!({"text": "hi"});
    for agent in [&ann, &ann, &bob, &bob, &bob] {
        assert_eq!(agent.call(&gateway, "first__echo", echo.clone()).await, ("first: hi".to_owned(), false));
    }
    let (refused, is_error) = ann.call(&gateway, "first__echo", echo).await;
    assert!(is_error && refused.contains("calls-of-ann"), "{refused}");
    let (headers, _) = bob.call(&gateway, "first__headers", json!({})).await;
    assert!(!headers.contains("key-of-bob"), "{headers}");

    let recorded = until("the ledger", async || {
        let ledger = gateway.admin_json("/v1/ledger").await;
        let rows = ledger["rows"].as_array().unwrap().iter().filter(|row| row["model"] == "echo");
        let rows: Vec<_> = rows
            .map(|row| json!([row["consumer"], row["backend"], row["requests"], row["cost_usd"]]))
            .collect();
        (rows.len() == 2 && rows[1][2] == 3).then_some(rows)
    })
    .await;
    let backend = "default/backend/first";
    assert_eq!(
        recorded,
        [json!(["default/ann", backend, 2, "0.50"]), json!(["default/bob", backend, 3, "0.75"])]
    );
    // A call that has started is recorded even if the client disconnects.
    let wait = call("first__wait", &json!({"seconds": 600})).header("mcp-session-id", &bob.session);
    let wait = wait.header("authorization", "Bearer key-of-bob");
    let unmetered =
        GATEWAY.to_owned() + &self::backend("first", servers[0].url(0)) + &route("", &["name: first"]);
    let unmetered = Gateway::start(&unmetered).await;
    let observer = Agent::new(&unmetered, None).await;
    let started = until("the call to start", async || {
        let waits: Value = observer.call(&unmetered, "first__waits", json!({})).await.0.parse().unwrap();
        (waits["begun"] == 1).then_some(())
    });
    tokio::select! {
        response = gateway.send(&wait) => panic!("{response:?}"),
        () = started => {}
    }
    gateway.ledger_row("wait", 1).await;
    let metrics = gateway.metrics().await;
    assert!(
        metrics.contains("mcp_method_count_total{mcp_method_name=\"tools/call\",status=\"success\""),
        "{metrics}"
    );
}

#[tokio::test]
async fn a_session_outlives_its_node() {
    let Some(servers) = servers(&[&["--name", "first"]]) else { return };
    let manifest = GATEWAY.to_owned() + &backend("first", servers[0].url(0)) + &route("", &["name: first"]);
    let mut cluster = Cluster::start(3, &manifest).await;
    let agent = Agent::new(cluster.nodes[0].as_ref().unwrap(), None).await;
    cluster.kill(0);
    for node in cluster.running() {
        assert_eq!(agent.call(node, "first__echo", json!({"text": "hi"})).await.0, "first: hi");
    }
}

/// The token that the server receives in exchange for the user's token.
const SERVER_TOKEN: &str = "token-for-the-server";

#[tokio::test]
async fn users_prove_themselves_and_their_tokens_stay_here() {
    let Some(servers) = servers(&[&["--name", "first"]]) else {
        return;
    };
    let pair = key_pair();
    let set = keys(&pair).to_string();
    let issuer = StubServer::start(move |request| {
        let path = request.method_and_path.split(' ').nth(1).unwrap_or_default();
        match path {
            "/keys" => (200, set.clone()),
            "/token" if request.body.contains("token-exchange") && request.body.contains("actor_token=ey") => {
                (200, json!({"access_token": SERVER_TOKEN, "expires_in": 600}).to_string())
            }
            "/.well-known/oauth-authorization-server" => {
                let url = &request.url;
                (200, json!({"issuer": url, "jwks_uri": format!("{url}/keys"), "token_endpoint": format!("{url}/token")}).to_string())
            }
            _ => (404, String::new()),
        }
    })
    .await;
    let url = issuer.url();
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: client}\nstringData: {clientSecret: s3cret, privateKey: k3y}\n";
    let exchange = format!(
        "name: first, securityPolicy: {{tokenExchange: {{stsEndpoint: \"{url}/token\", audience: files,
           clientAuth: {{clientID: gateway, clientSecretRef: {{name: client}}}},
           actorToken: {{clientAssertionJWT: {{issuer: us, subject: gateway, signingAlgorithm: HS256, privateKeyRef: {{name: client}}}}}}}}}}"
    );
    let policy = format!(
        ", securityPolicy: {{oauth: {{issuer: \"{url}\", audiences: [tools], protectedResourceMetadata: {{scopesSupported: [read, write]}}}},
           authorization: {{rules: [
             {{source: {{jwt: {{scopes: [read]}}}}, target: {{tools: [{{backend: first, tool: headers}}]}}}},
             {{source: {{jwt: {{scopes: [write]}}}}, target: {{tools: [{{backend: first, tool: echo}}]}}}}]}}}}"
    );
    let manifest =
        GATEWAY.to_owned() + secret + &backend("first", servers[0].url(0)) + &route(&policy, &[&exchange]);
    let gateway = Gateway::start(&manifest).await;

    let anonymous =
        gateway.send(&message("initialize", &json!({})).header("host", "tools.test")).await.expect(401);
    let metadata = "/.well-known/oauth-protected-resource/mcp";
    let challenge = anonymous.header("www-authenticate").unwrap();
    assert!(challenge.contains(&format!("resource_metadata=\"http://tools.test{metadata}\"")), "{challenge}");
    let resource =
        gateway.send(&TestRequest::get(metadata).header("host", "tools.test")).await.expect(200).json();
    assert_eq!(resource["resource"], "http://tools.test/mcp");
    assert_eq!(resource["authorization_servers"], json!([url]));
    let issuer_metadata = gateway
        .send(&TestRequest::get("/.well-known/oauth-authorization-server/mcp"))
        .await
        .expect(200)
        .json();
    assert_eq!(issuer_metadata["issuer"], json!(url));

    let claims = |scope: &str| json!({"iss": url, "aud": "tools", "sub": "ann", "exp": 4_000_000_000_u64, "scope": scope});
    let reader: &'static str = token(&pair, "1", &claims("read")).leak();
    let agent = Agent::new(&gateway, Some(reader)).await;
    assert_eq!(
        agent.tools(&gateway).await,
        ["first__headers"],
        "only tools that the token's scopes allow are listed"
    );
    let (headers, _) = agent.call(&gateway, "first__headers", json!({})).await;
    assert!(headers.contains(SERVER_TOKEN) && !headers.contains(reader), "{headers}");
    let refused = agent.send(&gateway, call("first__echo", &json!({"text": "hi"}))).await.expect(403);
    let challenge = refused.header("www-authenticate").unwrap();
    assert!(challenge.contains("insufficient_scope") && challenge.contains("scope=\"write\""), "{challenge}");
}

/// A stdio MCP server written in shell.
const PROGRAM: &str = r#"while read -r line; do
  id=$(printf '%s' "$line" | sed -n 's/.*"id":\([0-9]*\).*/\1/p')
  case "$line" in
    [!{]* | *[!}]) exit 2 ;;
    *'"initialize"'*) result='{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"sh","version":"1"}}' ;;
    *'"tools/list"'*) result='{"tools":[{"name":"who","inputSchema":{"type":"object"}}]}' ;;
    *'"die"'*) exit 1 ;;
    *'"tools/call"'*) result='{"content":[{"type":"text","text":"'$WHO$NAME_OF_WHO'"}]}' ;;
    *) continue ;;
  esac
  printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' "$id" "$result"
done"#;

#[tokio::test]
async fn stdio_servers_are_started_and_restarted() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("mcp.json");
    let shell = json!({"command": "sh", "args": ["-c", PROGRAM], "env": {"WHO": "${NAME_OF_WHO}"}});
    std::fs::write(&file, json!({"mcpServers": {"My Shell": shell}}).to_string()).unwrap();
    let gateway = Gateway::with(Settings {
        manifest: "",
        arguments: &["--mcp-config", file.to_str().unwrap()],
        variables: &[("NAME_OF_WHO", "me")],
    })
    .await;
    let agent = until("the program", async || {
        let agent = Agent::new(&gateway, None).await;
        (agent.tools(&gateway).await == ["my-shell__who"]).then_some(agent)
    })
    .await;
    let who = agent.call(&gateway, "my-shell__who", json!({})).await;
    assert_eq!(who, ("me".to_owned(), false), "it gets the variables of its entry, and not the node's");
    let indented = r#"{"jsonrpc":"2.0","params":{"name":"my-shell__who","arguments":{"a":|1|}},"id":1,|"method":"tools/call"}"#;
    let raw = |body: String| TestRequest { body: body.into(), ..call("", &json!({})) };
    let response = last_message(&agent.send(&gateway, raw(indented.replace('|', "\r\n"))).await);
    assert_eq!(
        response["result"]["content"][0]["text"], "me",
        "a message with line breaks stays one message"
    );
    agent.send(&gateway, raw(indented.replace('|', "").replace(r#""id":1,"#, ""))).await.expect(400);
    let died = last_message(&agent.send(&gateway, call("my-shell__who", &json!({"die": 1}))).await);
    assert!(died.to_string().contains("exited before responding"), "{died}");
    until("a new process", async || {
        let response = last_message(&agent.send(&gateway, call("my-shell__who", &json!({}))).await);
        (response["result"]["content"][0]["text"] == "me").then_some(())
    })
    .await;
}
