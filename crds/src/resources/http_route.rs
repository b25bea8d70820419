//! HTTPRoute (Gateway API): proxies HTTP requests without translating them.

use schemars::JsonSchema;
use serde::Deserialize;

use super::ai_gateway_route::{HeaderMatchType, HttpHeaderMatch, Timeouts};
use super::definition::{Definition, definition_of_spec};
use super::reference::ParentReference;
use super::text::{
    Group, HeaderName, Hostname, KindName, Namespace, ObjectName, PreciseHostname, SectionName, Untyped,
};
use super::{GATEWAY_GROUP, Resource};

/// Routes HTTP requests to backends.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct HttpRouteSpec {
    /// The Gateways that the route attaches to. At most 32.
    #[serde(default)]
    #[schemars(length(max = 32))]
    pub(crate) parent_refs: Vec<ParentReference>,
    /// Attaches the route to default Gateways, without naming them.
    pub(crate) use_default_gateways: Option<Untyped>,
    /// The hostnames that the route serves. If empty, the route serves all hostnames of its listeners. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) hostnames: Vec<Hostname>,
    /// The routing rules. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) rules: Vec<HttpRouteRule>,
}

/// A routing rule.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpRouteRule {
    /// Name of the rule, used by policies.
    pub(crate) name: Option<SectionName>,
    /// The rule applies to a request that satisfies any of these matches. If empty, it applies to all requests. At most
    /// 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) matches: Vec<HttpRouteMatch>,
    /// Filters that modify matching requests and their responses. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) filters: Vec<HttpRouteFilter>,
    /// The backends for matching requests. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) backend_refs: Vec<HttpBackendRef>,
    /// Timeouts for matching requests.
    pub(crate) timeouts: Option<Timeouts>,
    /// Retry settings. Not supported: each request is sent once.
    pub(crate) retry: Option<Untyped>,
    /// Session persistence settings. Not supported.
    pub(crate) session_persistence: Option<Untyped>,
}

/// A set of conditions that must all match.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpRouteMatch {
    /// A condition on the path. Defaults to all paths.
    pub(crate) path: Option<HttpPathMatch>,
    /// Header conditions, which must all match. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) headers: Vec<HttpHeaderMatch>,
    /// Query parameter conditions, which must all match. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) query_params: Vec<HttpQueryParamMatch>,
    /// The HTTP method. Defaults to all methods.
    pub(crate) method: Option<String>,
}

/// A condition on the path.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpPathMatch {
    /// How the path is compared. Defaults to PathPrefix.
    #[serde(default, rename = "type")]
    pub(crate) match_type: PathMatchType,
    /// The path, prefix or regular expression. Defaults to `/`.
    #[serde(default = "super::client_selector::root_path")]
    #[schemars(length(max = 1024))]
    pub(crate) value: String,
}

/// How a path is compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum PathMatchType {
    /// The path equals the value.
    Exact,
    /// The path starts with the value, compared by complete segments.
    #[default]
    PathPrefix,
    /// The regular expression matches the entire path.
    RegularExpression,
}

/// A condition on a query parameter.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpQueryParamMatch {
    /// How the value is compared. Defaults to Exact.
    #[serde(default, rename = "type")]
    pub(crate) match_type: HeaderMatchType,
    /// Name of the parameter.
    pub(crate) name: HeaderName,
    /// The exact value, or a regular expression that must match the entire value.
    #[schemars(length(min = 1, max = 1024))]
    pub(crate) value: String,
}

/// A filter that modifies a request or its response.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpRouteFilter {
    /// The filter type, which selects the field that configures the filter.
    #[serde(rename = "type")]
    pub(crate) filter_type: String,
    /// Changes to the request headers.
    pub(crate) request_header_modifier: Option<HeaderModifier>,
    /// Changes to the response headers.
    pub(crate) response_header_modifier: Option<HeaderModifier>,
    /// Rewrites the request's host or path.
    pub(crate) url_rewrite: Option<UrlRewrite>,
    /// Responds with a redirect.
    pub(crate) request_redirect: Option<RequestRedirect>,
    /// Mirrors requests to a second backend. Not supported.
    #[expect(dead_code, reason = "the filter is reported as unsupported by its type")]
    pub(crate) request_mirror: Option<Untyped>,
    /// CORS settings. Not supported as a filter.
    #[expect(dead_code, reason = "the filter is reported as unsupported by its type")]
    pub(crate) cors: Option<Untyped>,
    /// External authorization. Not supported.
    #[expect(dead_code, reason = "the filter is reported as unsupported by its type")]
    pub(crate) external_auth: Option<Untyped>,
    /// An implementation-specific filter. Not supported.
    #[expect(dead_code, reason = "the filter is reported as unsupported by its type")]
    pub(crate) extension_ref: Option<Untyped>,
}

/// Changes to headers.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HeaderModifier {
    /// Headers to set, replacing existing values. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) set: Vec<HeaderSpec>,
    /// Headers to append to existing values. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) add: Vec<HeaderSpec>,
    /// Names of headers to remove. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) remove: Vec<String>,
}

/// A header name and value.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HeaderSpec {
    /// Name of the header.
    pub(crate) name: HeaderName,
    /// Value of the header.
    #[schemars(length(min = 1, max = 4096))]
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) value: String,
}

/// Rewrites a request's host or path.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct UrlRewrite {
    /// The Host header to send to the backend.
    pub(crate) hostname: Option<PreciseHostname>,
    /// How to rewrite the path.
    pub(crate) path: Option<PathModifier>,
}

/// Replaces the full path or its matched prefix.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PathModifier {
    /// ReplaceFullPath or ReplacePrefixMatch.
    #[serde(rename = "type")]
    #[expect(dead_code, reason = "implied by the field that is set")]
    pub(crate) modifier_type: String,
    /// The replacement for the full path.
    pub(crate) replace_full_path: Option<String>,
    /// The replacement for the prefix that the rule matched.
    pub(crate) replace_prefix_match: Option<String>,
}

/// A redirect response.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RequestRedirect {
    /// The scheme of the redirect URL: `http` or `https`.
    pub(crate) scheme: Option<String>,
    /// The hostname of the redirect URL.
    pub(crate) hostname: Option<PreciseHostname>,
    /// The path of the redirect URL.
    pub(crate) path: Option<PathModifier>,
    /// The port of the redirect URL.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: Option<u16>,
    /// The status code, from 301 to 308. Defaults to 302.
    #[schemars(range(min = 301, max = 308))]
    pub(crate) status_code: Option<u16>,
}

/// A reference to a backend of a rule.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HttpBackendRef {
    /// Group of the backend. Defaults to the core group.
    #[serde(default = "super::reference::core_group")]
    pub(crate) group: Group,
    /// Kind of the backend. Defaults to `Service`.
    #[serde(default = "super::reference::service_kind")]
    pub(crate) kind: KindName,
    /// Name of the backend.
    pub(crate) name: ObjectName,
    /// Namespace of the backend. Defaults to the route's namespace. Another namespace must have a ReferenceGrant.
    pub(crate) namespace: Option<Namespace>,
    /// The port, if the backend is a Service.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) port: Option<u16>,
    /// Relative share of requests, from 0 to 1000000. Defaults to 1.
    #[serde(default = "super::reference::default_weight")]
    #[schemars(range(min = 0, max = 1_000_000))]
    pub(crate) weight: u32,
    /// Filters for this backend only. Only header changes are supported.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) filters: Vec<HttpRouteFilter>,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("HTTPRoute", GATEWAY_GROUP, &["v1", "v1beta1"], Resource::HttpRoute)
}
