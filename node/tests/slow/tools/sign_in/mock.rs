//! An MCP server with its own provider, built from MCP 2025-11-25 (Authorization), RFC 6749, 7009, 7591, 8414, 9207 and
//! 9728. Refresh tokens rotate. Tests can edit its metadata, and make it fail.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;
use tollgate_harness::stub::{self, StubRequest};

use super::parameter;

/// Every token has this text, so that a leak shows.
pub(super) const MARK: &str = "PLANTED";

pub(super) struct Mock {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
    serving: JoinHandle<()>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) resource_metadata: Value,
    pub(super) issuer_metadata: Value,
    /// The `expires_in` of new tokens.
    pub(super) lifetime_s: u64,
    /// Replaces the response to a refresh. With the status 0, there is no response.
    pub(super) refresh_failure: Option<(u16, &'static str)>,
    /// Holds the responses to refreshes back until it is set.
    pub(super) refresh_gate: Option<Arc<SetOnce<()>>>,
    /// The valid access tokens.
    pub(super) access: BTreeMap<String, Account>,
    /// The valid refresh tokens.
    pub(super) refresh: BTreeMap<String, Account>,
    /// The account and the provider's page for each code.
    codes: BTreeMap<String, (String, String)>,
    issued: usize,
    pub(super) requests: Vec<StubRequest>,
}

#[derive(Clone)]
pub(super) struct Account {
    pub(super) name: String,
    scope: String,
}

/// A status, the `WWW-Authenticate` header, and a body.
struct Reply(u16, String, Value);

impl Drop for Mock {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Mock {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let url = format!("http://{address}");
        let state = Arc::new(Mutex::new(State::new(&url)));
        let shared = Arc::clone(&state);
        let serving = tokio::spawn(async move {
            let mut unanswered = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let Some(request) = stub::read(&mut stream, address).await else { continue };
                let gate = request.field("refresh_token").and_then(|_| shared.lock().refresh_gate.clone());
                let Reply(status, challenge, body) = shared.lock().respond(request);
                if status == 0 {
                    unanswered.push(stream);
                    continue;
                }
                let body = if body.is_null() { String::new() } else { body.to_string() };
                let response = format!(
                    "HTTP/1.1 {status} Said\r\ncontent-type: application/json\r\nwww-authenticate: {challenge}\r\n\
                     content-length: {}\r\nconnection: close\r\n\r\n{body}",
                    body.len()
                );
                tokio::spawn(async move {
                    if let Some(gate) = gate {
                        gate.wait().await;
                    }
                    let _peer_may_disconnect = stream.write_all(response.as_bytes()).await;
                });
            }
        });
        Self { url, state, serving }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Plays a user who consents on the provider's `page`. Returns the URL to which they are sent back.
    pub(super) fn consent(&self, page: &str, account: &str) -> String {
        let mut state = self.state();
        let code = state.new_token();
        state.codes.insert(code.clone(), (account.to_owned(), page.to_owned()));
        let [redirect, state] = ["redirect_uri", "state"].map(|name| parameter(page, name).unwrap());
        format!("{redirect}?code={code}&state={state}&iss={}/tenant", self.url)
    }

    /// Makes the server reject an account's access tokens.
    pub(super) fn expire(&self, account: &str) {
        self.state().access.retain(|_, owner| owner.name != account);
    }

    /// The requests with this method and path.
    pub(super) fn requests(&self, operation: &str) -> Vec<StubRequest> {
        self.state().requests.iter().filter(|request| request.method_and_path == operation).cloned().collect()
    }

    /// The refresh tokens that the token endpoint has received, in order.
    pub(super) fn refreshes(&self) -> Vec<String> {
        self.requests("POST /token").iter().filter_map(|request| request.field("refresh_token")).collect()
    }

    /// The accounts that have a valid token.
    pub(super) fn accounts(&self) -> BTreeSet<String> {
        let state = self.state();
        state.access.values().chain(state.refresh.values()).map(|account| account.name.clone()).collect()
    }
}

impl State {
    pub(super) fn new(url: &str) -> Self {
        let issuer = format!("{url}/tenant");
        Self {
            resource_metadata: json!({
                "resource": format!("{url}/mcp"), "authorization_servers": [issuer], "scopes_supported": ["read"],
            }),
            issuer_metadata: json!({
                "issuer": issuer, "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"), "registration_endpoint": format!("{url}/register"),
                "revocation_endpoint": format!("{url}/revoke"), "code_challenge_methods_supported": ["S256"],
                "authorization_response_iss_parameter_supported": true,
            }),
            lifetime_s: 3_600,
            ..Self::default()
        }
    }

    fn respond(&mut self, request: StubRequest) -> Reply {
        let reply = match request.method_and_path.as_str() {
            "POST /mcp" => self.serve(&request),
            "GET /described" => reply(200, self.resource_metadata.clone()),
            // The last of the three places for an issuer with a path.
            "GET /tenant/.well-known/openid-configuration" => reply(200, self.issuer_metadata.clone()),
            "POST /register" => reply(201, json!({"client_id": self.new_token(), "client_secret": MARK})),
            "POST /token" => self.grant(&request),
            "POST /revoke" => {
                let token = request.field("token").unwrap();
                self.access.remove(&token);
                self.refresh.remove(&token);
                reply(200, Value::Null)
            }
            "GET /mcp" => reply(405, Value::Null),
            _ => reply(404, Value::Null),
        };
        self.requests.push(request);
        reply
    }

    /// The MCP endpoint. The tool `edit` needs the scope `write`, and no scope is enough for `purge`.
    fn serve(&self, request: &StubRequest) -> Reply {
        let token = request.header("authorization").and_then(|value| value.strip_prefix("Bearer "));
        let Some(Account { name, scope }) = token.and_then(|token| self.access.get(token)) else {
            return Reply(
                401,
                format!("Bearer resource_metadata=\"{}/described\"", request.url),
                Value::Null,
            );
        };
        let message: Value = serde_json::from_str(&request.body).unwrap();
        let result = match (message["method"].as_str().unwrap(), message["params"]["name"].as_str()) {
            ("initialize", _) => json!({"protocolVersion": "2025-11-25", "capabilities": {"tools": {}}}),
            ("tools/list", _) => json!({"tools": [{"name": "whoami"}], "ttlMs": 600_000}),
            (_, Some(tool)) if tool == "purge" || (tool == "edit" && !scope.contains("write")) => {
                return Reply(
                    403,
                    r#"Bearer error="insufficient_scope", scope="write""#.to_owned(),
                    Value::Null,
                );
            }
            ("tools/call", _) => json!({"content": [{"type": "text", "text": name}]}),
            _ if message["id"].is_null() => return reply(202, Value::Null),
            _ => return reply(400, Value::Null),
        };
        reply(200, json!({"jsonrpc": "2.0", "id": message["id"], "result": result}))
    }

    fn grant(&mut self, request: &StubRequest) -> Reply {
        let account = if let Some(token) = request.field("refresh_token") {
            if let Some((status, error)) = self.refresh_failure {
                return reply(status, json!({"error": error, "error_description": token}));
            }
            self.refresh.remove(&token)
        } else {
            self.redeem(request)
        };
        let Some(account) = account else { return reply(400, json!({"error": "invalid_grant"})) };
        let [access, refresh] = [self.new_token(), self.new_token()];
        self.access.insert(access.clone(), account.clone());
        self.refresh.insert(refresh.clone(), account);
        let tokens = json!({
            "access_token": access, "refresh_token": refresh, "token_type": "Bearer", "expires_in": self.lifetime_s,
        });
        reply(200, tokens)
    }

    fn redeem(&mut self, request: &StubRequest) -> Option<Account> {
        let (name, page) = self.codes.remove(&request.field("code")?)?;
        let digest = ring::digest::digest(&ring::digest::SHA256, request.field("code_verifier")?.as_bytes());
        let is_same = |name: &&str| parameter(&page, name) == request.field(name);
        let is_valid = parameter(&page, "code_challenge")? == BASE64.encode(digest)
            && ["redirect_uri", "resource"].iter().all(is_same);
        is_valid.then(|| Account { name, scope: parameter(&page, "scope").unwrap_or_default() })
    }

    fn new_token(&mut self) -> String {
        self.issued += 1;
        format!("{MARK}-{}", self.issued)
    }
}

const fn reply(status: u16, body: Value) -> Reply {
    Reply(status, String::new(), body)
}
