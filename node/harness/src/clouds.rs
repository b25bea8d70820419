//! A mock OpenID provider, and mocks of the services that exchange its tokens for cloud credentials (Microsoft Entra,
//! Google STS and AWS STS), all at one local address. Also an upstream that rejects unknown or expired tokens.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::desk::{Asked, Desk, chat};

/// The client id and secret that the OpenID provider accepts.
const CLIENT: &str = "gateway:s%26cret";

/// The running mock services.
pub struct Clouds {
    pub desk: Desk,
    shared: Arc<Shared>,
}

struct Shared {
    life: Duration,
    given: AtomicU64,
    /// The issued credentials and their expiry times.
    good: Mutex<BTreeMap<String, Instant>>,
    /// A response that all services send instead of a credential.
    slip: Mutex<Option<(u16, &'static str)>>,
}

impl Clouds {
    /// Starts the services. Issued credentials are valid for `lifetime`.
    pub async fn open(life: Duration) -> Self {
        let shared = Arc::new(Shared {
            life,
            given: AtomicU64::new(0),
            good: Mutex::default(),
            slip: Mutex::default(),
        });
        let of_all = Arc::clone(&shared);
        Self { desk: Desk::open(move |asked| of_all.answer(asked)).await, shared }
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
            .map(|name| (name, self.desk.url() + if name.ends_with("TOKEN_HOST") { "/user" } else { "" }))
            .into()
    }

    /// The `oidc` and `aud` fields of a token exchange, which refer to a Secret named `client`.
    pub fn exchange(&self) -> String {
        let issuer = format!("{}/issuer", self.desk.url());
        format!(
            "oidc: {{provider: {{issuer: \"{issuer}\"}}, clientID: gateway, clientSecret: {{name: client}}, scopes: [a, b]}}, aud: clouds"
        )
    }

    /// Issues a token from the OpenID provider.
    pub fn identity(&self) -> String {
        self.shared.give("identity")
    }

    /// The number of credentials issued.
    pub fn given(&self) -> u64 {
        self.shared.given.load(Ordering::SeqCst)
    }

    /// Makes all services send this status and body. `None` restores normal responses.
    pub fn slip(&self, slip: Option<(u16, &'static str)>) {
        *self.shared.slip.lock().unwrap() = slip;
    }

    /// Starts an OpenAI-compatible upstream that accepts only unexpired tokens from these services.
    pub async fn upstream(&self) -> Desk {
        let shared = Arc::clone(&self.shared);
        Desk::open(move |asked| {
            let shown = asked.header("authorization").unwrap_or_default();
            if !shared.is_good(shown.trim_start_matches("Bearer ")) {
                return (401, json!({"error": {"message": format!("not good: {shown}")}}).to_string());
            }
            (200, chat())
        })
        .await
    }
}

impl Shared {
    fn give(&self, to: &str) -> String {
        let name = format!("{to}-{}", self.given.fetch_add(1, Ordering::SeqCst) + 1);
        self.good.lock().unwrap().insert(name.clone(), Instant::now() + self.life);
        name
    }

    fn is_good(&self, name: &str) -> bool {
        self.good.lock().unwrap().get(name).is_some_and(|until| Instant::now() < *until)
    }

    fn answer(&self, asked: &Asked) -> (u16, String) {
        if let Some((status, body)) = *self.slip.lock().unwrap() {
            return (status, body.to_owned());
        }
        let answer = match asked.what.as_str() {
            "GET /issuer/.well-known/openid-configuration" => {
                let issuer = format!("{}/issuer", asked.url);
                Some(json!({"issuer": issuer, "token_endpoint": format!("{issuer}/token")}))
            }
            "POST /issuer/token" => self.of_the_provider(asked),
            "POST /a-tenant/oauth2/v2.0/token" => self.of_entra(asked),
            "POST /v1/token" => self.of_google(asked),
            "POST /user" => self.of_a_user(asked),
            "POST /v1/projects/-/serviceAccounts/gemini@a-project.iam.gserviceaccount.com:generateAccessToken" => {
                self.of_an_account(asked)
            }
            "POST /" => return self.of_amazon(asked),
            other => panic!("unexpected request: {other}"),
        };
        match answer {
            Some(answer) => (200, answer.to_string()),
            None => (
                400,
                json!({"error": "invalid_request", "error_description": "not as it should be"}).to_string(),
            ),
        }
    }

    fn token(&self, to: &str) -> Value {
        json!({"access_token": self.give(to), "expires_in": self.life.as_secs(), "token_type": "Bearer"})
    }

    fn of_the_provider(&self, asked: &Asked) -> Option<Value> {
        let field = |name, value: &str| asked.field(name).as_deref() == Some(value);
        let right =
            field("grant_type", "client_credentials") && field("scope", "a b") && field("audience", "clouds");
        (right && asked.login("authorization").as_deref() == Some(CLIENT)).then(|| self.token("identity"))
    }

    /// Returns whether a form field holds a valid token from the OpenID provider.
    fn knows(&self, asked: &Asked, field: &str) -> bool {
        asked.field(field).is_some_and(|token| token.starts_with("identity-") && self.is_good(&token))
    }

    fn of_entra(&self, asked: &Asked) -> Option<Value> {
        let field = |name, value: &str| asked.field(name).as_deref() == Some(value);
        let right = field("grant_type", "client_credentials")
            && field("client_id", "an-app")
            && field("scope", "https://cognitiveservices.azure.com/.default")
            && field("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer");
        (right && self.knows(asked, "client_assertion")).then(|| self.token("entra"))
    }

    fn of_google(&self, asked: &Asked) -> Option<Value> {
        let field = |name, value: &str| asked.field(name).as_deref() == Some(value);
        let audience =
            "//iam.googleapis.com/projects/42/locations/global/workloadIdentityPools/pool/providers/provider";
        let right = field("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange")
            && field("audience", audience)
            && field("scope", "https://www.googleapis.com/auth/cloud-platform")
            && field("requested_token_type", "urn:ietf:params:oauth:token-type:access_token");
        let is_known = match asked.field("subject_token_type")?.as_str() {
            "urn:ietf:params:oauth:token-type:jwt" => self.knows(asked, "subject_token"),
            "urn:ietf:params:aws:token-type:aws4_request" => {
                is_signed(&asked.field("subject_token")?, audience)
            }
            _ => false,
        };
        (right && is_known).then(|| self.token("google"))
    }

    fn of_a_user(&self, asked: &Asked) -> Option<Value> {
        let right = asked.field("refresh_token").as_deref() == Some("of-a-user");
        right.then(|| self.token("user"))
    }

    fn of_an_account(&self, asked: &Asked) -> Option<Value> {
        let principal = asked.header("authorization")?.strip_prefix("Bearer ")?;
        let wanted: Value = serde_json::from_str(&asked.body).unwrap();
        let right = wanted["scope"] == json!(["https://www.googleapis.com/auth/cloud-platform"])
            && wanted["lifetime"] == "3600s";
        (right && self.is_good(principal))
            .then(|| json!({"accessToken": self.give("account"), "expireTime": self.end()}))
    }

    fn of_amazon(&self, asked: &Asked) -> (u16, String) {
        let field = |name, value: &str| asked.field(name).as_deref() == Some(value);
        let right =
            field("Action", "AssumeRoleWithWebIdentity") && field("RoleArn", "arn:aws:iam::1:role/models");
        if !right || !self.knows(asked, "WebIdentityToken") {
            let error = "<Error><Code>InvalidIdentityToken</Code><Message>No such provider</Message></Error>";
            return (400, format!("<ErrorResponse>{error}</ErrorResponse>"));
        }
        let keys = format!(
            "<AccessKeyId>{}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>{}</Expiration>",
            self.give("ASIA"),
            self.end()
        );
        (
            200,
            format!(
                "<AssumeRoleWithWebIdentityResponse><Credentials>{keys}</Credentials></AssumeRoleWithWebIdentityResponse>"
            ),
        )
    }

    fn end(&self) -> String {
        let end = jiff::Timestamp::now() + self.life;
        end.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
    }
}

/// Returns whether the token is a signed AWS `GetCallerIdentity` request for this audience.
fn is_signed(token: &str, audience: &str) -> bool {
    let question: String = percent_encoding::percent_decode_str(token).decode_utf8().unwrap().into();
    let question: Value = serde_json::from_str(&question).unwrap();
    let headers = question["headers"].as_array().unwrap();
    let header =
        |name| headers.iter().find(|header| header["key"] == name).unwrap()["value"].as_str().unwrap();
    let signed = "SignedHeaders=host;x-amz-date;x-goog-cloud-target-resource, Signature=";
    question["method"] == "POST"
        && question["url"]
            == "https://sts.eu-west-1.amazonaws.com?Action=GetCallerIdentity&Version=2011-06-15"
        && header("host") == "sts.eu-west-1.amazonaws.com"
        && header("x-goog-cloud-target-resource") == audience
        && header("authorization").contains("/eu-west-1/sts/aws4_request, ")
        && header("authorization").contains(signed)
}
