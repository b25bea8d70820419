//! `openAICredentials` of a BackendSecurityPolicy, as introduced by Envoy AI Gateway 1.3.

use schemars::JsonSchema;
use serde::Deserialize;

use super::OidcExchangeToken;
use super::text::Untyped;

/// Credentials for obtaining OpenAI access tokens.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OpenAiCredentials {
    /// Sent in the OpenAI-Organization header.
    #[schemars(length(min = 1))]
    pub(crate) organization: Option<String>,
    /// Sent in the OpenAI-Project header.
    #[schemars(length(min = 1))]
    pub(crate) project: Option<String>,
    /// Exchanges a token of another identity provider for an OpenAI access token.
    pub(crate) workload_identity_federation_config: OpenAiFederationConfig,
}

/// OpenAI's workload identity federation.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct OpenAiFederationConfig {
    /// The ID of the identity provider at OpenAI.
    #[serde(rename = "identityProviderID")]
    #[schemars(length(min = 1))]
    pub(crate) identity_provider_id: String,
    /// The ID of the service account at OpenAI.
    #[serde(rename = "serviceAccountID")]
    #[schemars(length(min = 1))]
    pub(crate) service_account_id: String,
    /// The URL of the token exchange. Defaults to OpenAI's.
    #[serde(rename = "tokenURL")]
    #[schemars(regex(pattern = "^https?://[^/?#]+"))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) token_url: Option<String>,
    /// The token to exchange.
    pub(crate) subject_token: SubjectToken,
}

/// The source of the token to exchange. Exactly one field must be set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SubjectToken {
    /// A token from an OIDC provider.
    pub(crate) oidc_exchange_token: Option<OidcExchangeToken>,
    /// A JWT from the SPIFFE Workload API. Not supported.
    #[serde(rename = "spiffeJWTSVID")]
    pub(crate) spiffe_jwt_svid: Option<Untyped>,
}
