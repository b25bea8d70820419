//! MCPRoute: exposes several MCP servers to clients as one server.

use schemars::JsonSchema;
use serde::Deserialize;

use super::ai_gateway_route::HttpHeaderMatch;
use super::definition::{Crd, Definition, definition_of_spec};
use super::mcp_credentials::McpBackendSecurity;
use super::reference::ParentReference;
use super::security_policy::{ApiKeyAuth, ClaimToHeader, LocalJwks, RemoteJwks};
use super::text::{Group, Hostname, KindName, Namespace, ObjectName};
use super::{AI_GROUP, Resource};

/// Exposes one or more MCP servers to clients as a single server.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct McpRouteSpec {
    /// The Gateways that the route attaches to. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16), extend("x-kubernetes-validations" = [
        {"rule": "self.all(parent, parent.kind == 'Gateway')", "message": "the kind of a parent must be Gateway"},
    ]))]
    pub(crate) parent_refs: Vec<ParentReference>,
    /// The HTTP path of the MCP endpoint for clients. Defaults to /mcp.
    #[schemars(length(max = 1024))]
    pub(crate) path: Option<String>,
    /// Header conditions, which must all match. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) headers: Vec<HttpHeaderMatch>,
    /// The hostnames that the route serves. If empty, the route serves all hostnames of its listeners. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) hostnames: Vec<Hostname>,
    /// The MCP servers. Their names must be unique. From 1 to 256 entries.
    #[schemars(length(min = 1, max = 256), extend("x-kubernetes-validations" = [
        {"rule": "self.all(a, self.exists_one(b, b.name == a.name))", "message": "backend names must be unique"},
    ]))]
    pub(crate) backend_refs: Vec<McpBackendRef>,
    /// Rules that select the servers that are visible to a client.
    pub(crate) backend_selector: Option<BackendSelector>,
    /// Authentication and authorization of clients.
    pub(crate) security_policy: Option<McpSecurityPolicy>,
    /// How the route's traffic policy is merged with the Gateway's. Not supported: use a Budget to set limits.
    pub(crate) backend_traffic_policy: Option<McpTrafficPolicy>,
    /// Whether tool names are prefixed with the name of their server. Defaults to Always.
    pub(crate) prefix_mode: Option<PrefixMode>,
}

/// Whether tool names are prefixed with the name of their server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum PrefixMode {
    /// Tool names are prefixed.
    Always,
    /// Tool names are unchanged.
    Never,
}

/// How a route's policy is merged with the Gateway's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum MergeType {
    /// Lists are merged by key.
    StrategicMerge,
    /// JSON Merge Patch (RFC 7386).
    JSONMerge,
}

/// The merge settings of a route's traffic policy.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpTrafficPolicy {
    /// The merge strategy. Has no effect.
    #[expect(dead_code, reason = "validated, then reported as not honoured")]
    merge_type: Option<MergeType>,
}

/// A reference to an MCP server.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "(!has(self.group) || self.group == '') && (!has(self.kind) || self.kind == 'Service') || has(self.group) && self.group == 'gateway.envoyproxy.io' && has(self.kind) && self.kind == 'Backend'",
    "message": "must be a Service of the core group or a Backend of gateway.envoyproxy.io",
}]))]
pub(crate) struct McpBackendRef {
    /// Group of the backend. Defaults to the core group.
    pub(crate) group: Option<Group>,
    /// Kind of the backend: Service or Backend. Defaults to Service.
    pub(crate) kind: Option<KindName>,
    /// Name of the backend.
    pub(crate) name: ObjectName,
    /// Namespace of the backend. Defaults to the route's namespace.
    pub(crate) namespace: Option<Namespace>,
    /// The port, if the backend is a Service.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: Option<u16>,
    /// The HTTP path of the server's MCP endpoint. Defaults to /mcp.
    #[schemars(length(max = 1024))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) path: Option<String>,
    /// Selects the tools to expose. Exclusions take precedence over inclusions. Defaults to all tools.
    pub(crate) tool_selector: Option<NameSelector>,
    /// Selects the prompts to expose. Exclusions take precedence over inclusions. Defaults to all prompts.
    pub(crate) prompt_selector: Option<NameSelector>,
    /// How the gateway authenticates to the server.
    pub(crate) security_policy: Option<McpBackendSecurity>,
    /// Client request headers to forward to the server. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) forward_headers: Vec<ForwardedHeader>,
    /// Whether this server's tool names are prefixed with its name. Defaults to the route's `prefixMode`.
    pub(crate) prefix_mode: Option<PrefixMode>,
}

/// Selects names. Exclusions take precedence over inclusions.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "has(self.include) || has(self.includeRegex) || has(self.exclude) || has(self.excludeRegex)",
        "message": "must have at least one of include, includeRegex, exclude, excludeRegex",
    },
    {"rule": "!(has(self.include) && has(self.includeRegex))", "message": "include and includeRegex are mutually exclusive"},
    {"rule": "!(has(self.exclude) && has(self.excludeRegex))", "message": "exclude and excludeRegex are mutually exclusive"},
]))]
pub(crate) struct NameSelector {
    /// The names to include. Mutually exclusive with `includeRegex`. At most 32.
    #[schemars(length(max = 32))]
    pub(crate) include: Option<Vec<String>>,
    /// Regular expressions for the names to include. At most 32.
    #[schemars(length(max = 32))]
    pub(crate) include_regex: Option<Vec<String>>,
    /// The names to exclude. Mutually exclusive with `excludeRegex`. At most 32.
    #[schemars(length(max = 32))]
    pub(crate) exclude: Option<Vec<String>>,
    /// Regular expressions for the names to exclude. At most 32.
    #[schemars(length(max = 32))]
    pub(crate) exclude_regex: Option<Vec<String>>,
}

/// A client request header that is forwarded to an MCP server.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ForwardedHeader {
    /// Name of the header in the client's request.
    #[schemars(length(min = 1))]
    pub(crate) name: String,
    /// Name of the header in the request to the server. Defaults to `name`.
    pub(crate) backend_header: Option<String>,
}

/// Rules that select the MCP servers that are visible to a client.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct BackendSelector {
    /// The action if no rule matches. Defaults to Deny.
    pub(crate) default_action: Option<ActionSpec>,
    /// The rules, in order. The first match applies. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) rules: Vec<SelectorRule>,
}

/// The action of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum ActionSpec {
    /// Allows access.
    Allow,
    /// Denies access.
    Deny,
}

/// A rule that allows or denies access to MCP servers.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SelectorRule {
    /// A CEL expression that must be true for the rule to match. At most 4096 characters.
    #[schemars(length(max = 4096))]
    pub(crate) cel: Option<String>,
    /// The action if the rule matches. Defaults to Allow.
    pub(crate) action: Option<ActionSpec>,
}

/// Authentication and authorization of MCP clients.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.oauth) || !has(self.authorization) || !has(self.authorization.rules) || !self.authorization.rules.exists(rule, has(rule.source))",
    "message": "authorization rules with a source require oauth",
}]))]
pub(crate) struct McpSecurityPolicy {
    /// Authenticates clients with OAuth access tokens.
    pub(crate) oauth: Option<McpOauth>,
    /// Authenticates clients with API keys, in Envoy Gateway's format.
    pub(crate) api_key_auth: Option<ApiKeyAuth>,
    /// External authorization, in Envoy Gateway's format.
    pub(crate) ext_auth: Option<super::ExtAuthSpec>,
    /// Authorization rules for tool calls.
    pub(crate) authorization: Option<McpAuthorization>,
    /// If set, each check of the Gateway's SecurityPolicy also applies, unless this policy sets the same one.
    pub(crate) merge_type: Option<MergeType>,
}

/// Settings for validating OAuth access tokens.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpOauth {
    /// The issuer URL of the authorization server.
    #[schemars(regex(pattern = "^https?://[^/?#]+"))]
    pub(crate) issuer: String,
    /// The accepted audiences (`aud`). At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) audiences: Vec<String>,
    /// The keys that verify token signatures. By default, they are discovered from the issuer's metadata.
    pub(crate) jwks: Option<McpJwks>,
    /// URL of the authorization server's metadata. Defaults to the issuer's well-known location.
    #[schemars(length(max = 1024))]
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) authorization_server_metadata_url: Option<String>,
    /// The protected resource metadata to publish to clients (RFC 9728).
    pub(crate) protected_resource_metadata: ResourceMetadata,
    /// Token claims to send to the servers as headers. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) claim_to_headers: Vec<ClaimToHeader>,
}

/// The source of a JSON Web Key Set (JWKS).
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.remoteJWKS) != has(self.localJWKS)", "message": "must have exactly one of remoteJWKS, localJWKS"},
]))]
pub(crate) struct McpJwks {
    /// A key set that is fetched from a URL. Exactly one of `remoteJWKS` and `localJWKS` must be set.
    #[serde(rename = "remoteJWKS")]
    pub(crate) remote_jwks: Option<RemoteJwks>,
    /// A key set that is given inline or in a ConfigMap.
    #[serde(rename = "localJWKS")]
    pub(crate) local_jwks: Option<LocalJwks>,
}

/// OAuth protected resource metadata (RFC 9728).
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ResourceMetadata {
    /// The URL that identifies the resource. Defaults to the request's scheme and host, followed by the route's path.
    #[schemars(regex(pattern = "^https?://[^/?#]+"))]
    pub(crate) resource: Option<String>,
    /// A human-readable name of the resource. At most 256 characters.
    #[schemars(length(max = 256))]
    pub(crate) resource_name: Option<String>,
    /// The scopes that the resource supports. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) scopes_supported: Vec<String>,
    /// The signing algorithms that the resource supports. From 1 to 16.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) resource_signing_alg_values_supported: Option<Vec<String>>,
    /// URL of the resource's documentation.
    pub(crate) resource_documentation: Option<String>,
    /// URL of the resource's usage policy.
    pub(crate) resource_policy_uri: Option<String>,
}

/// Authorization rules for tool calls.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpAuthorization {
    /// The action if no rule matches. Defaults to Deny.
    pub(crate) default_action: Option<ActionSpec>,
    /// The rules, in order. The first match applies. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) rules: Vec<McpRuleSpec>,
}

/// An authorization rule.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpRuleSpec {
    /// The clients that the rule applies to. Requires `oauth`. Defaults to all clients.
    pub(crate) source: Option<McpSource>,
    /// The tools that the rule applies to. Defaults to all tools.
    pub(crate) target: Option<McpTarget>,
    /// A CEL expression that must be true for the rule to match. At most 4096 characters.
    #[schemars(length(max = 4096))]
    pub(crate) cel: Option<String>,
    /// The action if the rule matches. Defaults to Allow.
    pub(crate) action: Option<ActionSpec>,
}

/// The clients that a rule applies to.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpSource {
    /// Conditions on the client's JWT. At least one of `scopes` and `claims` must be set.
    pub(crate) jwt: McpToken,
}

/// Conditions on a JWT, which must all match.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "has(self.scopes) || has(self.claims)", "message": "must have at least one of scopes, claims"},
]))]
pub(crate) struct McpToken {
    /// Scopes that the token must all have. At most 16.
    #[schemars(length(max = 16))]
    pub(crate) scopes: Option<Vec<String>>,
    /// Claims that must all match. At most 16.
    #[schemars(length(max = 16))]
    pub(crate) claims: Option<Vec<McpClaim>>,
}

/// A condition on a JWT claim.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpClaim {
    /// Name of the claim, with dots between nested names. Must not be `scope`: use `scopes` instead.
    #[schemars(length(min = 1, max = 253), extend("x-kubernetes-validations" = [
        {"rule": "self != 'scope'", "message": "use scopes instead of a claim named scope"},
    ]))]
    pub(crate) name: String,
    /// The type of the claim. Has no effect: both strings and string arrays are matched.
    #[expect(dead_code, reason = "strings and arrays are both matched")]
    value_type: Option<ClaimType>,
    /// The claim must contain at least one of these values. From 1 to 128.
    #[schemars(length(min = 1, max = 128))]
    pub(crate) values: Vec<String>,
}

/// The type of a claim's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum ClaimType {
    /// A string.
    String,
    /// An array of strings.
    StringArray,
}

/// The tools that a rule applies to.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpTarget {
    /// The rule applies to any of these tools. From 1 to 16.
    #[schemars(length(min = 1, max = 16))]
    pub(crate) tools: Vec<McpTool>,
}

/// A tool of an MCP server.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct McpTool {
    /// Name of the server in `backendRefs`.
    pub(crate) backend: String,
    /// Name of the tool, without the server prefix.
    pub(crate) tool: String,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("MCPRoute", AI_GROUP, &["v1beta1", "v1alpha1"], Resource::McpRoute)
        .with_crd(Crd { plural: "mcproutes", short_names: &[] })
}
