//! The credentials that an MCPRoute uses to authenticate to MCP servers.

use schemars::JsonSchema;
use serde::Deserialize;

use super::backend_security_policy::AwsCredentialsFile;
use super::reference::SecretReference;
use super::text::GatewayDuration;

/// How the gateway authenticates to an MCP server.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpBackendSecurity {
    /// Authenticates with an API key. Exactly one of `secretRef` and `inline` must be set.
    pub(crate) api_key: Option<McpApiKey>,
    /// Exchanges the client's token for a token that the server accepts for the same user (RFC 8693).
    pub(crate) token_exchange: Option<McpTokenExchange>,
    /// Signs requests with AWS Signature Version 4.
    pub(crate) aws_credentials: Option<McpAwsCredentials>,
    /// Has each user sign in to the server with their own account. The gateway stores and refreshes their tokens.
    pub(crate) user_sign_in: Option<McpUserSignIn>,
}

/// Settings for each user's own sign-in at an MCP server.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpUserSignIn {
    /// The authorization server's issuer URL. Defaults to the first one that the MCP server names. It must be set for
    /// a private address other than the MCP server's own, and with `clientID`.
    pub(crate) issuer: Option<String>,
    /// The ID of a client that you have registered at the issuer. If not set, the gateway registers itself.
    #[serde(rename = "clientID")]
    #[schemars(length(min = 1))]
    pub(crate) client_id: Option<String>,
    /// The Secret that holds that client's secret under the key clientSecret.
    pub(crate) client_secret_ref: Option<SecretReference>,
    /// The scopes to request. Defaults to those that the MCP server asks for.
    pub(crate) scopes: Option<Vec<String>>,
    /// The server's public URL, which tokens are issued for. Defaults to the Backend's address and `path`. It must be
    /// set for a Service.
    pub(crate) resource: Option<String>,
    /// Omits the `resource` parameter (RFC 8707), for an authorization server that rejects it.
    #[serde(default)]
    pub(crate) omit_resource: bool,
}

/// Settings for OAuth token exchange (RFC 8693).
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpTokenExchange {
    /// URL of the token endpoint that performs the exchange.
    #[schemars(regex(pattern = "^https?://[^/?#]+"))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) sts_endpoint: String,
    /// The type of the client's token. Defaults to an access token.
    pub(crate) subject_token_type: Option<String>,
    /// The type of token to request. Defaults to an access token.
    pub(crate) requested_token_type: Option<String>,
    /// The audience of the requested token.
    pub(crate) audience: Option<String>,
    /// URI of the resource that the requested token is for.
    pub(crate) resource: Option<String>,
    /// The scopes to request.
    #[serde(default)]
    pub(crate) scopes: Vec<String>,
    /// A token that identifies the gateway as acting for the user. Exactly one source must be set.
    pub(crate) actor_token: Option<McpActorToken>,
    /// The client credentials with which the gateway authenticates to the token endpoint.
    pub(crate) client_auth: Option<McpClientAuth>,
    /// Caching of exchanged tokens.
    pub(crate) cache: Option<McpTokenCache>,
}

/// OAuth client credentials for a token endpoint.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpClientAuth {
    /// The OAuth client ID.
    #[serde(rename = "clientID")]
    pub(crate) client_id: String,
    /// The Secret that holds the client secret under the key clientSecret.
    pub(crate) client_secret_ref: SecretReference,
}

/// Cache settings for exchanged tokens.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpTokenCache {
    /// The max time to cache a token. A token is never cached past its expiry.
    pub(crate) ttl: GatewayDuration,
}

/// A token that identifies the party acting for the user.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.secretRef) != has(self.clientAssertionJWT)", "message": "must have exactly one of secretRef, clientAssertionJWT"},
]))]
pub(crate) struct McpActorToken {
    /// The Secret that holds the actor token under the key token.
    pub(crate) secret_ref: Option<SecretReference>,
    /// A JWT that the gateway creates and signs.
    #[serde(rename = "clientAssertionJWT")]
    pub(crate) client_assertion_jwt: Option<McpActorJwt>,
}

/// A JWT that the gateway creates and signs.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpActorJwt {
    /// The `iss` claim.
    pub(crate) issuer: String,
    /// The `sub` claim.
    pub(crate) subject: String,
    /// The Secret that holds the signing key under the key privateKey: a PEM private key, or the shared secret for
    /// HS256, HS384 and HS512.
    pub(crate) private_key_ref: SecretReference,
    /// The signing algorithm. Defaults to RS256.
    pub(crate) signing_algorithm: Option<SigningAlgorithm>,
    /// The token's lifetime in seconds, from 1 to 86400. Defaults to 300.
    #[schemars(range(min = 1, max = 86400))]
    pub(crate) lifetime: Option<u32>,
}

/// A JWT signing algorithm (RFC 7518).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum SigningAlgorithm {
    RS256,
    RS384,
    RS512,
    ES256,
    ES384,
    ES512,
    PS256,
    PS384,
    PS512,
    HS256,
    HS384,
    HS512,
}

/// Settings for signing requests with AWS Signature Version 4.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpAwsCredentials {
    /// The AWS region to sign requests for.
    #[schemars(length(min = 1))]
    pub(crate) region: String,
    /// The AWS service name in the signature. Defaults to the first label of the server's hostname.
    pub(crate) service: Option<String>,
    /// The identity that signs requests. Ignored: the gateway's identity is always used.
    #[expect(dead_code, reason = "only one mode exists")]
    mode: Option<String>,
    /// An AWS credentials file in a Secret. If not set, the default credential chain is used.
    pub(crate) credentials_file: Option<AwsCredentialsFile>,
}

/// An API key and its location in the request.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.secretRef) != has(self.inline)", "message": "must have exactly one of secretRef, inline"},
    {"rule": "!(has(self.header) && has(self.queryParam))", "message": "header and queryParam are mutually exclusive"},
]))]
pub(crate) struct McpApiKey {
    /// The Secret that holds the API key.
    pub(crate) secret_ref: Option<SecretReference>,
    /// The API key in plain text.
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) inline: Option<String>,
    /// The header that carries the key. Defaults to Authorization, with the key as a bearer token.
    #[schemars(length(min = 1))]
    pub(crate) header: Option<String>,
    /// The query parameter that carries the key. Mutually exclusive with `header`.
    #[schemars(length(min = 1))]
    pub(crate) query_param: Option<String>,
    /// With Always, the default, the configured key replaces a key that the client sends. With IfNotPresent, it is
    /// added only if the client sends no key.
    pub(crate) injection_policy: Option<InjectionPolicy>,
}

/// Whether the configured key replaces one that the client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum InjectionPolicy {
    /// Always replaces the client's key.
    Always,
    /// Adds the key only if the client sends none.
    IfNotPresent,
}
