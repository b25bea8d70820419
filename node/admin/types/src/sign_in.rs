//! Sign-in with OpenID Connect: the paths under `/auth`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where browsers sign in.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SignInConfig {
    /// Null if sign-in is not configured.
    pub login_url: Option<String>,
}

/// A request to begin a sign-in of the CLI.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRequest {
    /// The PKCE challenge, with the method S256.
    pub challenge: String,
    /// The port on 127.0.0.1 that receives the code. Without it, the browser shows the code.
    pub port: Option<u16>,
    /// The team to act for, if the person has several.
    pub team: Option<String>,
}

/// A sign-in that the person must now finish in a browser.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Started {
    /// The URL to open in a browser.
    pub url: String,
    pub state: String,
}

/// Either `code`, `state` and `verifier`, or `refresh_token`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TokenRequest {
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(!skip_serializing_if)]
    pub code: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(!skip_serializing_if)]
    pub state: String,
    /// The PKCE verifier.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(!skip_serializing_if)]
    pub verifier: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(!skip_serializing_if)]
    pub refresh_token: Option<String>,
}

/// The tokens of a person who has signed in.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Tokens {
    /// The bearer token for the admin API.
    pub session_token: String,
    /// The API key for the client port. Null if the person may not call models.
    pub model_token: Option<String>,
    /// Null if the provider has issued none.
    pub refresh_token: Option<String>,
    /// The lifetime of the first two tokens.
    pub expires_in_s: u64,
}
