//! What a client is told when a server fails or refuses it.

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tollgate_harness::Gateway;
use tollgate_harness::mock::{Mock, Script};

use super::fixture::{SESSIONS, STATELESS, User, consumer, start, text};

/// A server with sessions, whose streams end without a response.
fn respond(request: &Request<Bytes>) -> Script {
    let message: Value = serde_json::from_slice(request.body()).unwrap_or_default();
    let result = match message["method"].as_str() {
        None => return Script::json(405, ""),
        Some("initialize") => {
            json!({"protocolVersion": SESSIONS, "capabilities": {"tools": {}}, "serverInfo": {}})
        }
        Some("tools/list") => json!({"tools": [{"name": "query", "inputSchema": {}}]}),
        Some("tools/call" | "prompts/get") => {
            let params = json!({"progressToken": message["params"]["_meta"]["progressToken"], "progress": 1});
            let progress = json!({"jsonrpc": "2.0", "method": "notifications/progress", "params": params});
            return Script::stream(vec![format!("data: {progress}\n\n")]);
        }
        Some(_) => return Script::json(if message["id"].is_null() { 202 } else { 400 }, ""),
    };
    let mut script =
        Script::json(200, json!({"jsonrpc": "2.0", "id": message["id"], "result": result}).to_string());
    script.headers.push(("mcp-session-id", "one"));
    script
}

#[tokio::test]
async fn a_tool_call_whose_stream_breaks_gets_a_tool_error() {
    let server = Mock::start(respond).await;
    let (gateway, _directory) =
        start(&json!({"db": {"url": format!("http://{}/mcp", server.address)}}), "").await;
    for version in [SESSIONS, STATELESS] {
        let ann = User::new(&gateway, "ann", version).await;
        let response = ann.call_for_response("db__query", json!({})).await;
        assert_eq!(response["result"]["isError"], true, "{response}");
        assert!(text(&response).contains("db"), "{response}");
        let response = ann.send("prompts/get", json!({"name": "db__query"})).await;
        assert!(response["error"].is_object(), "{response}");
    }
}

const CHALLENGE: &str =
    r#"Bearer resource_metadata="https://wiki.test/.well-known/oauth-protected-resource""#;
const SCOPE_CHALLENGE: &str = r#"Bearer error="insufficient_scope", scope="read""#;

/// Like `respond`, but the path `/wiki` needs a token.
fn respond_to_token(request: &Request<Bytes>) -> Script {
    let (status, challenge) = match request.headers().get("authorization").map(http::HeaderValue::as_bytes) {
        _ if request.uri().path() != "/wiki" => return respond(request),
        Some(b"Bearer good") => return respond(request),
        Some(b"Bearer narrow") => (403, SCOPE_CHALLENGE),
        Some(_) | None => (401, CHALLENGE),
    };
    Script { headers: vec![("www-authenticate", challenge)], ..Script::json(status, "") }
}

#[tokio::test]
async fn a_servers_challenge_reaches_only_a_client_that_can_answer_it() {
    let server = Mock::start(respond_to_token).await;
    let backend = |name: &str| {
        let endpoint = format!("{{ip: {{address: 127.0.0.1, port: {}}}}}", server.address.port());
        format!("---\nkind: Backend\nmetadata: {{name: {name}}}\nspec: {{endpoints: [{endpoint}]}}\n")
    };
    let reference = |name: &str, fields: &str| {
        format!("{{name: {name}, group: gateway.envoyproxy.io, kind: Backend, path: /{name}, {fields}}}")
    };
    let forward = "forwardHeaders: [{name: authorization}]";
    let alone = reference("wiki", forward);
    let keyed = reference("wiki", "securityPolicy: {apiKey: {inline: old}}");
    let both = format!("{}, {alone}", reference("open", ""));
    #[rustfmt::skip]
    let rows = [
        // servers  token            method        status  challenge              why
        (&alone,    None,            "initialize", 401,    Some(CHALLENGE),       "the client signs in"),
        (&alone,    Some("expired"), "tools/list", 401,    Some(CHALLENGE),       "it refreshes its token"),
        (&alone,    Some("narrow"),  "tools/call", 403,    Some(SCOPE_CHALLENGE), "it asks for more scopes"),
        (&alone,    Some("good"),    "initialize", 200,    None,                  "a valid token"),
        (&alone,    Some("key-ann"), "initialize", 200,    None,                  "the header is the gateway's"),
        (&keyed,    Some("expired"), "initialize", 200,    None,                  "the gateway's key is wrong"),
        (&both,     None,            "initialize", 200,    None,                  "another server needs no token"),
        (&both,     None,            "tools/call", 401,    Some(CHALLENGE),       "but this one does"),
        (&both,     Some("expired"), "initialize", 401,    Some(CHALLENGE),       "no server accepts the token"),
        (&both,     Some("expired"), "tools/list", 401,    Some(CHALLENGE),       "its tools do not just vanish"),
    ];
    for (servers, token, method, status, challenge, why) in rows {
        let route =
            format!("---\nkind: MCPRoute\nmetadata: {{name: tools}}\nspec: {{backendRefs: [{servers}]}}\n");
        let gateway =
            Gateway::start(&[backend("wiki"), backend("open"), route, consumer("ann")].concat()).await;
        let mut ann = User::unconnected(vec![gateway.client], "ann", SESSIONS);
        ann.headers[0] = ("x-api-key", "key-ann".to_owned());
        ann.headers.extend(token.map(|token| ("authorization", format!("Bearer {token}"))));
        let params = json!({"name": "wiki__query", "protocolVersion": SESSIONS, "capabilities": {}});
        let response = gateway.send(&ann.request(method, params)).await.expect(status);
        assert_eq!(response.header("www-authenticate"), challenge, "{why}");
    }
}

#[tokio::test]
async fn a_bare_token_is_sent_in_the_form_that_the_server_accepts() {
    #[rustfmt::skip]
    let rows = [
        // written    accepted        rejections  why
        ("good",      "good",         Some(0),    "as written"),
        ("good",      "Bearer good",  Some(1),    "as early releases sent it, which is then remembered"),
        ("Basic abc", "Bearer good",  None,       "a value with a scheme is never changed"),
    ];
    for (written, accepted, rejections, why) in rows {
        let server = Mock::start(move |request| {
            if request.headers()["authorization"] == accepted {
                respond(request)
            } else {
                Script::json(401, "")
            }
        })
        .await;
        let entry =
            json!({"url": format!("http://{}/mcp", server.address), "headers": {"Authorization": written}});
        let (gateway, _directory) = start(&json!({"db": entry}), "").await;
        let ann = User::unconnected(vec![gateway.client], "ann", STATELESS);
        let listed = gateway.send(&ann.request("tools/list", json!({}))).await.json();
        assert_eq!(
            listed["result"]["tools"][0]["name"] == "db__query",
            rejections.is_some(),
            "{why}: {listed}"
        );
        let sent: Vec<_> =
            server.take_requests().iter().map(|one| one.headers()["authorization"].clone()).collect();
        let unchanged = sent.iter().filter(|value| *value == written && *value != accepted).count();
        assert_eq!(unchanged, rejections.unwrap_or(sent.len()), "{why}: {sent:?}");
    }
}
