//! A mock OpenID provider, and mocks of the services that exchange its tokens for credentials (Microsoft Entra, Google
//! STS, AWS STS and OpenAI), all at one local address. The module also has an upstream that rejects unknown or expired
//! tokens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::stub::{StubRequest, StubServer, chat};

/// The `ID:SECRET` that the OpenID provider expects in Basic authentication. `s%26cret` is `s&cret`, URL-encoded.
const CLIENT: &str = "gateway:s%26cret";

/// The running mock services.
pub struct CloudMocks {
    pub server: StubServer,
    shared: Arc<Shared>,
}

struct Shared {
    lifetime: Duration,
    issued: AtomicU64,
    /// The issued credentials and their expiry times.
    expiries: Mutex<BTreeMap<String, Instant>>,
    /// A response that all services send instead of a credential.
    forced_response: Mutex<Option<(u16, &'static str)>>,
}

impl CloudMocks {
    /// Starts the services. Issued credentials are valid for `lifetime`.
    pub async fn start(lifetime: Duration) -> Self {
        let shared = Arc::new(Shared {
            lifetime,
            issued: AtomicU64::new(0),
            expiries: Mutex::default(),
            forced_response: Mutex::default(),
        });
        let state = Arc::clone(&shared);
        Self { server: StubServer::start(move |request| state.respond(request)).await, shared }
    }

    /// The environment variables that point a node at these services.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let names = [
            "AZURE_AUTHORITY_HOST",
            "AWS_ENDPOINT_URL_STS",
            "CLOUDSDK_API_ENDPOINT_OVERRIDES_STS",
            "CLOUDSDK_API_ENDPOINT_OVERRIDES_IAMCREDENTIALS",
            "CLOUDSDK_AUTH_TOKEN_HOST",
        ];
        names
            // The last variable is a whole endpoint: the one that refreshes a Google user's token.
            .map(|name| (name, self.server.url() + if name.ends_with("TOKEN_HOST") { "/user" } else { "" }))
            .into()
    }

    /// The YAML fields `oidc` and `aud` of a token exchange. They refer to a Secret named `client`.
    pub fn exchange(&self) -> String {
        let issuer = format!("{}/issuer", self.server.url());
        format!(
            "oidc: {{provider: {{issuer: \"{issuer}\"}}, clientID: gateway, clientSecret: {{name: client}}, scopes: [a, b]}}, aud: clouds"
        )
    }

    /// Issues a token from the OpenID provider.
    pub fn identity(&self) -> String {
        self.shared.issue("identity")
    }

    /// The number of credentials issued.
    pub fn issued(&self) -> u64 {
        self.shared.issued.load(Ordering::SeqCst)
    }

    /// Makes all services send this status and body. `None` restores normal responses.
    pub fn force_response(&self, response: Option<(u16, &'static str)>) {
        *self.shared.forced_response.lock() = response;
    }

    /// Starts an OpenAI-compatible upstream that accepts only unexpired tokens from these services.
    pub async fn upstream(&self) -> StubServer {
        let shared = Arc::clone(&self.shared);
        StubServer::start(move |request| {
            let authorization = request.header("authorization").unwrap_or_default();
            if !shared.is_valid(authorization.trim_start_matches("Bearer ")) {
                return (
                    401,
                    json!({"error": {"message": format!("not good: {authorization}")}}).to_string(),
                );
            }
            (200, chat())
        })
        .await
    }
}

impl Shared {
    /// Creates a credential such as `entra-3`, and remembers when it expires.
    fn issue(&self, prefix: &str) -> String {
        let name = format!("{prefix}-{}", self.issued.fetch_add(1, Ordering::SeqCst) + 1);
        self.expiries.lock().insert(name.clone(), Instant::now() + self.lifetime);
        name
    }

    fn is_valid(&self, name: &str) -> bool {
        self.expiries.lock().get(name).is_some_and(|until| Instant::now() < *until)
    }

    /// Serves all services. Each handler checks the request against the fixed values that the tests configure, such as
    /// `a-tenant`, and returns `None` if anything differs.
    fn respond(&self, request: &StubRequest) -> (u16, String) {
        if let Some((status, body)) = *self.forced_response.lock() {
            return (status, body.to_owned());
        }
        let response = match request.method_and_path.as_str() {
            "GET /issuer/.well-known/openid-configuration" => {
                let issuer = format!("{}/issuer", request.url);
                Some(json!({"issuer": issuer, "token_endpoint": format!("{issuer}/token")}))
            }
            "POST /issuer/token" => self.oidc_token(request),
            "POST /a-tenant/oauth2/v2.0/token" => self.entra_token(request),
            "POST /v1/token" => self.google_sts_token(request),
            "POST /oauth/token" => self.openai_token(request),
            "POST /user" => self.google_user_token(request),
            "POST /v1/projects/-/serviceAccounts/gemini@a-project.iam.gserviceaccount.com:generateAccessToken" => {
                self.service_account_token(request)
            }
            "POST /" => return self.aws_credentials(request),
            other => panic!("unexpected request: {other}"),
        };
        match response {
            Some(response) => (200, response.to_string()),
            None => (
                400,
                json!({"error": "invalid_request", "error_description": "not as it should be"}).to_string(),
            ),
        }
    }

    fn token(&self, prefix: &str) -> Value {
        json!({"access_token": self.issue(prefix), "expires_in": self.lifetime.as_secs(), "token_type": "Bearer"})
    }

    fn oidc_token(&self, request: &StubRequest) -> Option<Value> {
        let field = |name, value: &str| request.field(name).as_deref() == Some(value);
        let is_correct =
            field("grant_type", "client_credentials") && field("scope", "a b") && field("audience", "clouds");
        (is_correct && request.basic_auth("authorization").as_deref() == Some(CLIENT))
            .then(|| self.token("identity"))
    }

    /// Returns whether a form field holds a valid token from the OpenID provider.
    fn has_valid_identity(&self, request: &StubRequest, field: &str) -> bool {
        request.field(field).is_some_and(|token| token.starts_with("identity-") && self.is_valid(&token))
    }

    fn entra_token(&self, request: &StubRequest) -> Option<Value> {
        let field = |name, value: &str| request.field(name).as_deref() == Some(value);
        let is_correct = field("grant_type", "client_credentials")
            && field("client_id", "an-app")
            && field("scope", "https://cognitiveservices.azure.com/.default")
            && field("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer");
        (is_correct && self.has_valid_identity(request, "client_assertion")).then(|| self.token("entra"))
    }

    fn openai_token(&self, request: &StubRequest) -> Option<Value> {
        let body: Value = serde_json::from_str(&request.body).ok()?;
        let is_correct = body["grant_type"] == "urn:ietf:params:oauth:grant-type:token-exchange"
            && body["subject_token_type"] == "urn:ietf:params:oauth:token-type:jwt"
            && body["identity_provider_id"] == "idp"
            && body["service_account_id"] == "robot";
        (is_correct && self.is_valid(body["subject_token"].as_str()?)).then(|| self.token("openai"))
    }

    fn google_sts_token(&self, request: &StubRequest) -> Option<Value> {
        let field = |name, value: &str| request.field(name).as_deref() == Some(value);
        let audience =
            "//iam.googleapis.com/projects/42/locations/global/workloadIdentityPools/pool/providers/provider";
        let is_correct = field("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange")
            && field("audience", audience)
            && field("scope", "https://www.googleapis.com/auth/cloud-platform")
            && field("requested_token_type", "urn:ietf:params:oauth:token-type:access_token");
        let is_known = match request.field("subject_token_type")?.as_str() {
            "urn:ietf:params:oauth:token-type:jwt" => self.has_valid_identity(request, "subject_token"),
            "urn:ietf:params:aws:token-type:aws4_request" => {
                is_signed(&request.field("subject_token")?, audience)
            }
            _ => false,
        };
        (is_correct && is_known).then(|| self.token("google"))
    }

    fn google_user_token(&self, request: &StubRequest) -> Option<Value> {
        let is_correct = request.field("refresh_token").as_deref() == Some("of-a-user");
        is_correct.then(|| self.token("user"))
    }

    fn service_account_token(&self, request: &StubRequest) -> Option<Value> {
        let principal = request.header("authorization")?.strip_prefix("Bearer ")?;
        let wanted: Value = serde_json::from_str(&request.body).unwrap();
        let is_correct = wanted["scope"] == json!(["https://www.googleapis.com/auth/cloud-platform"])
            && wanted["lifetime"] == "3600s";
        (is_correct && self.is_valid(principal))
            .then(|| json!({"accessToken": self.issue("account"), "expireTime": self.expiry_time()}))
    }

    fn aws_credentials(&self, request: &StubRequest) -> (u16, String) {
        let field = |name, value: &str| request.field(name).as_deref() == Some(value);
        let is_correct =
            field("Action", "AssumeRoleWithWebIdentity") && field("RoleArn", "arn:aws:iam::1:role/models");
        if !is_correct || !self.has_valid_identity(request, "WebIdentityToken") {
            let error = "<Error><Code>InvalidIdentityToken</Code><Message>No such provider</Message></Error>";
            return (400, format!("<ErrorResponse>{error}</ErrorResponse>"));
        }
        let keys = format!(
            "<AccessKeyId>{}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{}</Expiration>",
            self.issue("ASIA"),
            self.expiry_time()
        );
        (
            200,
            format!(
                "<AssumeRoleWithWebIdentityResponse><Credentials>{keys}</Credentials></AssumeRoleWithWebIdentityResponse>"
            ),
        )
    }

    fn expiry_time(&self) -> String {
        let expiry = jiff::Timestamp::now() + self.lifetime;
        expiry.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
    }
}

/// Returns whether the token is a signed AWS `GetCallerIdentity` request for this audience.
fn is_signed(token: &str, audience: &str) -> bool {
    let request: String = percent_encoding::percent_decode_str(token).decode_utf8().unwrap().into();
    let request: Value = serde_json::from_str(&request).unwrap();
    let headers = request["headers"].as_array().unwrap();
    let header =
        |name| headers.iter().find(|header| header["key"] == name).unwrap()["value"].as_str().unwrap();
    let signed = "SignedHeaders=host;x-amz-date;x-goog-cloud-target-resource, Signature=";
    request["method"] == "POST"
        && request["url"] == "https://sts.eu-west-1.amazonaws.com?Action=GetCallerIdentity&Version=2011-06-15"
        && header("host") == "sts.eu-west-1.amazonaws.com"
        && header("x-goog-cloud-target-resource") == audience
        && header("authorization").contains("/eu-west-1/sts/aws4_request, ")
        && header("authorization").contains(signed)
}
