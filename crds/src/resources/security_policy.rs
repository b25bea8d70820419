//! SecurityPolicy (Envoy Gateway). Browser logins (`oidc`, `basicAuth`) are not supported.

use schemars::JsonSchema;
use serde::Deserialize;

use super::definition::{Definition, definition_of_spec};
use super::reference::{PolicyTarget, SecretReference, TargetSelector};
use super::text::{GatewayDuration, HeaderName, ObjectName, Untyped};
use super::{ENVOY_GROUP, Resource};

/// Client authentication for routes. A policy that requires an unsupported check disables its targets.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct SecurityPolicySpec {
    /// A single target, as used in older manifests.
    pub(crate) target_ref: Option<PolicyTarget>,
    /// The resources that the policy applies to. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_refs: Vec<PolicyTarget>,
    /// Selects the targets by label. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) target_selectors: Vec<TargetSelector>,
    /// JWT authentication.
    pub(crate) jwt: Option<Jwt>,
    /// API key authentication.
    pub(crate) api_key_auth: Option<ApiKeyAuth>,
    /// External authorization.
    pub(crate) ext_auth: Option<super::ExtAuthSpec>,
    /// Cross-origin resource sharing (CORS).
    pub(crate) cors: Option<CorsSpec>,
    /// Allows or denies requests by address, header and token.
    pub(crate) authorization: Option<super::AuthorizationSpec>,
}

/// CORS settings (Fetch standard, CORS protocol).
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CorsSpec {
    /// The allowed origins, such as `https://example.com`. `*` matches any sequence of characters. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) allow_origins: Vec<String>,
    /// The allowed methods.
    #[serde(default)]
    pub(crate) allow_methods: Vec<String>,
    /// The allowed request headers.
    #[serde(default)]
    pub(crate) allow_headers: Vec<String>,
    /// The response headers that scripts may read.
    #[serde(default)]
    pub(crate) expose_headers: Vec<String>,
    /// How long browsers may cache a preflight response.
    pub(crate) max_age: Option<GatewayDuration>,
    /// Whether requests may include credentials, such as cookies.
    #[serde(default)]
    pub(crate) allow_credentials: bool,
}

/// The supported fields. Any other disables the policy's targets. `csrf` and `mergeType` are not in the schema, because
/// released versions accept any value for them.
pub(crate) const SUPPORTED_FIELDS: [&str; 10] = [
    "targetRef",
    "targetRefs",
    "targetSelectors",
    "jwt",
    "apiKeyAuth",
    "extAuth",
    "cors",
    "authorization",
    "csrf",
    "mergeType",
];

/// JWT authentication settings.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Jwt {
    /// If true, requests without a token are allowed. An invalid token is always refused.
    #[serde(default)]
    pub(crate) optional: bool,
    /// The accepted token providers. From 1 to 4 entries.
    #[schemars(length(min = 1, max = 4))]
    pub(crate) providers: Vec<JwtProvider>,
}

/// A JWT provider.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.remoteJWKS) != has(self.localJWKS)",
    "message": "must have exactly one of remoteJWKS, localJWKS",
}]))]
pub(crate) struct JwtProvider {
    /// Name of the provider within the policy.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) name: String,
    /// The required `iss` claim. If not set, the issuer is not checked.
    #[schemars(length(max = 253))]
    pub(crate) issuer: Option<String>,
    /// The `aud` claim must contain one of these. If empty, the audience is not checked. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) audiences: Vec<String>,
    /// A key set that is fetched from a URL.
    #[serde(rename = "remoteJWKS")]
    pub(crate) remote_jwks: Option<RemoteJwks>,
    /// A key set that is given inline or in a ConfigMap.
    #[serde(rename = "localJWKS")]
    pub(crate) local_jwks: Option<LocalJwks>,
    /// Claims to copy to request headers. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) claim_to_headers: Vec<ClaimToHeader>,
    /// Lets routes match on headers set from claims. Has no effect: Tollgate always authenticates before routing.
    #[expect(dead_code, reason = "authentication always precedes routing")]
    pub(crate) recompute_route: Option<bool>,
    /// Where to look for the token. Defaults to `Authorization: Bearer` and the query parameter `access_token`.
    pub(crate) extract_from: Option<JwtExtractor>,
}

/// A JSON Web Key Set (JWKS) that is fetched from a URL.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RemoteJwks {
    /// The HTTP or HTTPS URL of the key set.
    #[schemars(length(min = 1, max = 253), regex(pattern = "^https?://[^/?#]+"))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) uri: String,
    /// A backend to fetch the key set from. Not supported.
    pub(crate) backend_ref: Option<Untyped>,
    /// Backends to fetch the key set from. Not supported.
    pub(crate) backend_refs: Option<Untyped>,
    /// Connection settings for those backends. Not supported.
    pub(crate) backend_settings: Option<Untyped>,
    /// How long to cache the key set. Not supported: the gateway chooses the duration.
    pub(crate) cache_duration: Option<Untyped>,
    /// How long to wait after a failed fetch. Not supported: the gateway chooses the duration.
    pub(crate) failed_refetch_duration: Option<Untyped>,
}

/// A JSON Web Key Set (JWKS) that is given inline or in a ConfigMap.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "self.type == 'Inline' ? has(self.inline) && !has(self.valueRef) : has(self.valueRef) && !has(self.inline)",
    "message": "Inline requires only inline, and ValueRef requires only valueRef",
}]))]
pub(crate) struct LocalJwks {
    /// The source of the key set. Defaults to Inline.
    #[serde(default, rename = "type")]
    #[expect(dead_code, reason = "a schema rule validates it against the other fields")]
    pub(crate) jwks_type: LocalJwksType,
    /// The key set as JSON, for type Inline.
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) inline: Option<String>,
    /// The ConfigMap that holds the key set under the key `jwks`, or as its first value. For type ValueRef.
    pub(crate) value_ref: Option<ValueReference>,
}

/// The source of a local key set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum LocalJwksType {
    /// The `inline` field.
    #[default]
    Inline,
    /// A ConfigMap.
    ValueRef,
}

/// A reference to a ConfigMap in the same namespace.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ValueReference {
    /// Group of the object: the core group (empty).
    pub(crate) group: Option<String>,
    /// Kind of the object: `ConfigMap`.
    pub(crate) kind: Option<String>,
    /// Name of the object.
    pub(crate) name: ObjectName,
}

/// Copies a JWT claim to a request header.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ClaimToHeader {
    /// Name of the header to set.
    pub(crate) header: HeaderName,
    /// Name of the claim, with dots between nested names.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) claim: Option<String>,
    /// The path to the claim, as an alternative to `claim` for names that contain dots.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) claim_path: Option<Vec<String>>,
}

/// The locations of a JWT in a request.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct JwtExtractor {
    /// Headers that may carry the token. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) headers: Vec<JwtHeader>,
    /// Cookies that may carry the token. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) cookies: Vec<String>,
    /// Query parameters that may carry the token. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) params: Vec<String>,
}

/// A header that carries a JWT.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct JwtHeader {
    /// Name of the header.
    pub(crate) name: HeaderName,
    /// The prefix before the token, such as `Bearer `.
    pub(crate) value_prefix: Option<String>,
}

/// API key authentication settings.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ApiKeyAuth {
    /// Secrets that hold the API keys. In each entry, the key is a client ID and the value is that client's API key.
    /// From 1 to 64.
    #[schemars(length(min = 1, max = 64))]
    pub(crate) credential_refs: Vec<SecretReference>,
    /// Where to look for the API key. The first location that contains a key is used. Each item sets exactly one field.
    /// From 1 to 16 entries.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) extract_from: Vec<ExtractFrom>,
    /// Name of a header in which to send the client ID to the upstream.
    #[serde(rename = "forwardClientIDHeader")]
    pub(crate) forward_client_id_header: Option<HeaderName>,
    /// If true, the API key is removed before the request is forwarded.
    #[serde(default)]
    pub(crate) sanitize: bool,
}

/// The locations of an API key in a request. Exactly one field must be set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("minProperties" = 1, "maxProperties" = 1))]
pub(crate) struct ExtractFrom {
    /// Headers that may carry the key. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) headers: Vec<HeaderName>,
    /// Query parameters that may carry the key. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) params: Vec<String>,
    /// Cookies that may carry the key. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) cookies: Vec<String>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("SecurityPolicy", ENVOY_GROUP, &["v1alpha1"], Resource::SecurityPolicy)
}
