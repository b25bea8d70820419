//! Servers at which each user signs in: links, discovery, refreshes, and the end of a grant.
//!
//! `browser` runs real servers, clients and Chromium. The other tests use `mock`, and play the browser themselves.

mod browser;
mod discovery;
mod lifecycle;
mod links;
mod mock;
mod refresh;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::GATEWAY;
use tollgate_harness::stub::{StubRequest, StubServer};
use tollgate_harness::{Gateway, TestRequest, TestResponse, tokens, until};

use self::mock::Mock;
use super::fixture::{SESSIONS, User};
use super::{backend, route};

const ADMIN: (&str, &str) = ("TOLLGATE_ADMIN_TOKEN", "admin-token");
const ADMIN_URL: &str = "https://tollgate.example.com";
const VERIFIER: &str = "a-verifier-that-is-at-least-forty-three-bytes-long";
/// `bot` is a service, and `app` acts for many end users.
const CALLERS: &str = "---
kind: SignIn
metadata: {name: company}
spec: {issuer: ISSUER, clientID: tollgate, url: 'https://tollgate.example.com', roles: [{role: member}]}
---
kind: Consumer
metadata: {name: ann}
spec: {user: Ann@example.com, apiKeys: [{key: key-ann}]}
---
kind: Consumer
metadata: {name: bob}
spec: {user: bob@example.com, apiKeys: [{key: key-bob}]}
---
kind: Consumer
metadata: {name: bot}
spec: {apiKeys: [{key: key-bot}]}
---
kind: Consumer
metadata: {name: app}
spec: {user: ann@example.com, trustedForEndUsers: true, apiKeys: [{key: key-app}]}
---
kind: Secret
metadata: {name: client}
stringData: {clientSecret: configured-secret}
";

/// A cluster whose route has the server `code`.
struct World {
    cluster: Cluster,
    code: Mock,
    /// What the nodes have loaded.
    manifest: String,
    _openid: StubServer,
}

impl World {
    async fn start(nodes: usize) -> Self {
        Self::with(nodes, Mock::start().await, "", "").await
    }

    /// `settings` are the fields of `userSignIn`, and `more` has further resources.
    async fn with(nodes: usize, code: Mock, settings: &str, more: &str) -> Self {
        let openid = openid_provider().await;
        let server = format!("name: code, securityPolicy: {{userSignIn: {{{settings}}}}}");
        let callers = CALLERS.replace("ISSUER", &openid.url());
        let manifest =
            [GATEWAY, &callers, &backend("code", &code.url), &route("", &[&server]), more].concat();
        let mut cluster = Cluster::empty(3, &manifest);
        cluster.variables.push((ADMIN.0.to_owned(), ADMIN.1.to_owned()));
        for _ in 0..nodes {
            cluster.add().await;
        }
        let world = Self { cluster, code, manifest, _openid: openid };
        until("the voters and the data format", async || {
            let status = world.admin("/v1/status", &Value::Null).await.json();
            let voters = world.admin("/v1/nodes", &Value::Null).await.text().matches("\"voter\"").count();
            (voters == nodes && status["data_format"].as_u64()? >= 10).then_some(())
        })
        .await;
        world
    }

    fn node(&self) -> &Gateway {
        self.cluster.running().next().unwrap()
    }

    /// A client with a session on all running nodes.
    async fn client(&self, name: &'static str) -> User {
        User::unconnected(self.cluster.running().map(|node| node.client).collect(), name, SESSIONS)
            .connect()
            .await
    }

    /// Calls the admin API. Without a body, the method is GET.
    async fn send(&self, token: &str, path: &str, body: &Value) -> TestResponse {
        let request =
            if body.is_null() { TestRequest::get(path) } else { TestRequest::post(path, body.to_string()) };
        self.node().admin.send(&request.header("authorization", &format!("Bearer {token}"))).await
    }

    async fn admin(&self, path: &str, body: &Value) -> TestResponse {
        self.send(ADMIN.1, path, body).await.expect(200)
    }

    /// Signs in to Tollgate, and returns the session token.
    async fn session(&self, name: &str) -> String {
        let challenge = BASE64.encode(ring::digest::digest(&ring::digest::SHA256, VERIFIER.as_bytes()));
        let started = self.send("", "/auth/start", &json!({"challenge": challenge})).await.expect(200).json();
        let code = format!("{name} {}", parameter(started["url"].as_str().unwrap(), "nonce").unwrap());
        let request = json!({"code": code, "state": started["state"], "verifier": VERIFIER});
        let tokens = self.send("", "/auth/token", &request).await.expect(200).json();
        tokens["session_token"].as_str().unwrap().to_owned()
    }

    /// Opens one of the admin port's URLs in a browser in which `name` is signed in.
    async fn open(&self, name: &str, url: &str) -> TestResponse {
        let cookie = format!("tollgate_session={}", self.session(name).await);
        let request = TestRequest::get(url.strip_prefix(ADMIN_URL).unwrap()).header("cookie", &cookie);
        self.node().admin.send(&request).await
    }

    /// The user's row in the console.
    async fn connection(&self, name: &str) -> Value {
        let list = self.send(&self.session(name).await, "/v1/mcp-connections", &Value::Null).await;
        list.expect(200).json()["connections"][0].take()
    }

    async fn link(&self, name: &str) -> String {
        self.connection(name).await["connect_url"].as_str().unwrap().to_owned()
    }

    /// Opens a link, and returns the provider's page to which it leads.
    async fn provider_page(&self, name: &str, link: &str) -> String {
        self.open(name, link).await.expect(303).header("location").unwrap().to_owned()
    }

    /// Opens a link, and consents with the account `name`.
    async fn follow(&self, name: &str, link: &str) {
        let callback = self.code.consent(&self.provider_page(name, link).await, name);
        self.open(name, &callback).await.expect(303);
    }

    async fn connect(&self, name: &'static str) -> User {
        self.follow(name, &self.link(name).await).await;
        self.client(name).await
    }
}

/// An OpenID provider whose codes are a name and the nonce.
async fn openid_provider() -> StubServer {
    let key = tokens::key_pair();
    StubServer::start(move |request: &StubRequest| {
        let url = &request.url;
        let response = if request.method_and_path == "GET /keys" {
            tokens::keys(&key)
        } else if let Some(code) = request.field("code") {
            let (name, nonce) = code.split_once(' ').unwrap();
            let claims = json!({
                "iss": url, "aud": "tollgate", "iat": 1, "exp": 4_000_000_000_u64, "nonce": nonce, "sub": name,
                "email": format!("{name}@example.com"),
            });
            json!({"access_token": "a", "token_type": "Bearer", "id_token": tokens::token(&key, "1", &claims)})
        } else {
            json!({
                "issuer": url, "authorization_endpoint": format!("{url}/authorize"),
                "token_endpoint": format!("{url}/token"), "jwks_uri": format!("{url}/keys"),
                "response_types_supported": ["code"], "subject_types_supported": ["public"],
                "id_token_signing_alg_values_supported": ["EdDSA"],
            })
        };
        (200, response.to_string())
    })
    .await
}

fn parameter(url: &str, name: &str) -> Option<String> {
    let mut pairs = form_urlencoded::parse(url.split_once('?')?.1.as_bytes());
    pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

/// The account as which a client acts, or else the text of the refusal.
async fn whoami(client: &User) -> String {
    client.call("code__whoami", json!({})).await
}

/// The link at the end of a refusal.
fn link_in(text: &str) -> &str {
    &text[text.find(ADMIN_URL).unwrap_or_else(|| panic!("no link in: {text}"))..]
}
