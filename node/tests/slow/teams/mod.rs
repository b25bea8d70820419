//! Self-service for teams: sign-in, roles, keys and grants.
//!
//! Every name of the second team contains `zebra`, so that any leak shows in a response's text.

mod browser;
mod budgets;
mod escalation;
mod key_limits;
mod keys;
mod leavers;
mod limits;
mod names;
mod providers;
mod replaced_keys;
mod roles;
mod sessions;
mod team_forms;

use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::stub::{StubRequest, StubServer, chat};
use tollgate_harness::{Gateway, Process, TestRequest, TestResponse, tokens, until};

const ADMIN: &str = "admin-token";
const VERIFIER: &str = "a-verifier-that-is-at-least-forty-three-bytes-long";
const RESOURCES: &str = r#"---
apiVersion: tollgate.dev/v1alpha1
kind: SignIn
metadata: {name: company}
spec:
  issuer: ISSUER
  clientID: tollgate
  url: https://tollgate.example.com
  claims: {organization: org}
  roles:
  - {group: platform, role: admin}
  - {group: finance, role: read-only}
  - {group: "lead-*", role: team-admin, team: "*"}
  - {group: "team-*", role: member, team: "*"}
---
kind: Consumer
metadata: {name: zebra-bot}
spec: {team: zebra, user: zebra-user, apiKeys: [{name: zebra-key, key: sk-zebra}]}
---
kind: Budget
metadata: {name: teams}
spec: {per: [team], unit: requests, limit: 100, window: {every: year}}
---
kind: Budget
metadata: {name: people}
spec: {per: [user], unit: requests, limit: 20, window: {every: year}}
---
kind: Budget
metadata: {name: zebra-only}
spec: {match: {team: zebra}, unit: requests, limit: 50, window: {every: year}}
"#;

/// A node with an OpenID provider and a model provider.
struct World {
    gateway: Gateway,
    openid: OpenId,
    /// The headers of the requests that the model provider has received.
    forwarded: Arc<Mutex<String>>,
    _upstream: StubServer,
}

/// An OpenID provider whose authorization codes are the claims of the ID token.
struct OpenId {
    server: StubServer,
    key: Arc<ring::signature::Ed25519KeyPair>,
    /// The claims that a refresh returns. Null or an `error` makes the provider refuse it.
    refreshed: Arc<Mutex<Value>>,
    /// Further fields of the discovery document.
    vendor_fields: Arc<Mutex<Value>>,
}

impl OpenId {
    async fn start() -> Self {
        let key = Arc::new(tokens::key_pair());
        let refreshed = Arc::new(Mutex::new(Value::Null));
        let vendor_fields = Arc::new(Mutex::new(json!({})));
        let signing = Arc::clone(&key);
        let current = Arc::clone(&refreshed);
        let vendor = Arc::clone(&vendor_fields);
        let server = StubServer::start(move |request: &StubRequest| {
            let url = &request.url;
            let claims = match (request.method_and_path.as_str(), request.field("code")) {
                ("GET /keys", _) => return (200, tokens::keys(&signing).to_string()),
                ("POST /token", Some(code)) => serde_json::from_slice(&BASE64.decode(code).unwrap()).unwrap(),
                ("POST /token", None) => current.lock().clone(),
                _ => {
                    let mut metadata = json!({
                        "issuer": url, "authorization_endpoint": format!("{url}/authorize"),
                        "token_endpoint": format!("{url}/token"), "jwks_uri": format!("{url}/keys"),
                        "response_types_supported": ["code"], "subject_types_supported": ["public"],
                        "id_token_signing_alg_values_supported": ["EdDSA"],
                    });
                    metadata.as_object_mut().unwrap().extend(vendor.lock().as_object().unwrap().clone());
return (200, metadata.to_string());
                }
            };
            if claims.is_null() {
                return (400, json!({"error": "invalid_grant"}).to_string());
} else if claims["error"].is_string() {
return (400, claims.to_string());
}
            let id_token = tokens::token(&signing, "1", &id_claims(url, &claims));
            (200, json!({"access_token": "a", "token_type": "Bearer", "refresh_token": "r", "id_token": id_token}).to_string())
        })
        .await;
        Self { server, key, refreshed, vendor_fields }
    }
}

fn id_claims(issuer: &str, claims: &Value) -> Value {
    let mut all = json!({"iss": issuer, "aud": "tollgate", "iat": 1, "exp": 4_000_000_000_u64});
    all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
    all
}

fn person(name: &str, groups: &[&str]) -> Value {
    json!({"sub": name, "email": format!("{name}@example.com"), "org": "acme", "groups": groups})
}

fn parameter(url: &str, name: &str) -> String {
    let mut pairs = form_urlencoded::parse(url.split_once('?').unwrap().1.as_bytes());
    pairs.find(|(key, _)| key == name).unwrap().1.into_owned()
}

/// The code with which the provider answers the authorization request `url`.
fn code(url: &str, claims: &Value) -> String {
    let mut claims = claims.clone();
    claims.as_object_mut().unwrap().entry("nonce").or_insert(parameter(url, "nonce").into());
    BASE64.encode(claims.to_string())
}

impl World {
    async fn start() -> Self {
        Self::with(str::to_owned).await
    }

    /// Starts with an edited manifest.
    async fn with(edit: impl Fn(&str) -> String) -> Self {
        let openid = OpenId::start().await;
        let forwarded = Arc::new(Mutex::new(String::new()));
        let heads = Arc::clone(&forwarded);
        let upstream = StubServer::start(move |request| {
            heads.lock().push_str(&request.head);
            (200, chat())
        })
        .await;
        let rules = rule("small", "{name: one}", "") + &rule("large", "{name: one}", "");
        let routes =
            GATEWAY.to_owned() + &openai("one", &upstream.address.to_string()) + &route("all", "", &rules);
        let manifest = edit(&(routes + RESOURCES)).replace("ISSUER", &openid.server.url());
        let variables = &[("TOLLGATE_ADMIN_TOKEN", ADMIN)];
        let gateway = Gateway::with(Settings { manifest: &manifest, variables, ..Settings::default() }).await;
        let world = Self { gateway, openid, forwarded, _upstream: upstream };
        until("the data format that has an audit log", async || {
            (world.get(ADMIN, "/v1/volumes").await["format"].as_u64()? > 1).then_some(())
        })
        .await;
        world
    }

    /// Signs in as the CLI does, and returns the response with the tokens.
    async fn try_sign_in(&self, claims: &Value, team: Option<&str>) -> TestResponse {
        let challenge = BASE64.encode(ring::digest::digest(&ring::digest::SHA256, VERIFIER.as_bytes()));
        let started = self
            .send("", "POST /auth/start", &json!({"challenge": challenge, "team": team}))
            .await
            .expect(200)
            .json();
        let code = code(started["url"].as_str().unwrap(), claims);
        self.send(
            "",
            "POST /auth/token",
            &json!({"code": code, "state": started["state"], "verifier": VERIFIER}),
        )
        .await
    }

    /// Returns the session token and the model token.
    async fn sign_in(&self, name: &str, groups: &[&str]) -> (String, String) {
        let tokens = self.try_sign_in(&person(name, groups), None).await.expect(200).json();
        let text = |name: &str| tokens[name].as_str().unwrap_or_default().to_owned();
        (text("session_token"), text("model_token"))
    }

    /// Calls the admin API. `operation` is a method and a path.
    async fn send(&self, token: &str, operation: &str, body: &Value) -> TestResponse {
        let (method, path) = operation.split_once(' ').unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = TestRequest { method: method.parse().unwrap(), ..TestRequest::post(path, body) };
        self.gateway.admin.send(&request.header("authorization", &format!("Bearer {token}"))).await
    }

    async fn get(&self, token: &str, path: &str) -> Value {
        self.send(token, &format!("GET {path}"), &Value::Null).await.expect(200).json()
    }

    /// Sends a model request, and returns its status.
    async fn chat(&self, key: &str, model: &str) -> u16 {
        self.gateway
            .send(&TestRequest::chat(model).header("authorization", &format!("Bearer {key}")))
            .await
            .status
    }

    async fn create_key(&self, token: &str, change: &Value) -> String {
        self.send(token, "POST /v1/keys", change).await.expect(200).json()["added"]["key"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Runs a command with a token, checks its exit code and returns its output.
    async fn run(&self, token: &str, command: &str, code: i32) -> String {
        let admin = self.gateway.admin.address.to_string();
        let arguments: Vec<&str> = command.split(' ').chain(["--admin", &admin]).collect();
        let (actual, output) = Process::run(&arguments, &[("TOLLGATE_ADMIN_TOKEN", token)]).await;
        assert_eq!(actual, code, "{command}: {output}");
        output
    }

    async fn apply(&self, manifest: &str, code: i32) -> String {
        let file = self.gateway.directory.path().join("applied.txt");
        std::fs::write(&file, manifest).unwrap();
        self.run(ADMIN, &format!("apply -f {}", file.display()), code).await
    }

    async fn wait_for_format(&self, format: u64) {
        until("the data format", async || {
            (self.get(ADMIN, "/v1/volumes").await["format"].as_u64()? >= format).then_some(())
        })
        .await;
    }

    /// Waits until the response to a GET request contains `text`.
    async fn wait_for(&self, token: &str, path: &str, text: &str) {
        until(&format!("{text} in {path}"), async || {
            self.get(token, path).await.to_string().contains(text).then_some(())
        })
        .await;
    }
}

/// The key or token in a command's output.
fn secret(output: &str) -> String {
    output
        .lines()
        .find(|line| line.starts_with("sk-tollgate-") || line.starts_with("tollgate-admin-"))
        .unwrap()
        .to_owned()
}
