//! Envoy Gateway's client selectors, which choose the requests that a limit applies to. Used by BackendTrafficPolicy
//! and QuotaPolicy.

use schemars::JsonSchema;
use serde::Deserialize;

use super::text::{HeaderName, Untyped};

/// Conditions on a request, which must all match.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("minProperties" = 1))]
pub(crate) struct ClientSelector {
    /// Header conditions, which must all match. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) headers: Vec<HeaderSelector>,
    /// The request method must match one of these. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) methods: Vec<MethodSelector>,
    /// A condition on the request path.
    pub(crate) path: Option<PathSelector>,
    /// A condition on the client's IP address.
    #[serde(rename = "sourceCIDR")]
    pub(crate) source_cidr: Option<SourceSelector>,
    /// Conditions on query parameters. Not supported.
    #[serde(default)]
    pub(crate) query_params: Vec<Untyped>,
}

/// A header condition.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct HeaderSelector {
    /// How the value is compared. Distinct matches any value and gives each value its own bucket. Defaults to Exact.
    #[serde(default, rename = "type")]
    pub(crate) selector_type: HeaderSelectorType,
    /// Name of the header.
    pub(crate) name: HeaderName,
    /// The value or regular expression to match. Omit for Distinct. At most 1024 characters.
    #[schemars(length(max = 1024))]
    #[schemars(extend("x-tollgate-secret" = "adminOnly"))]
    pub(crate) value: Option<String>,
    /// If true, the condition matches when the header does not match `value`. It also matches when the header is
    /// missing, so that clients cannot avoid a limit by omitting the header.
    #[serde(default)]
    pub(crate) invert: bool,
}

/// How a header value is compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum HeaderSelectorType {
    /// The header equals the value.
    #[default]
    Exact,
    /// The header matches the regular expression.
    RegularExpression,
    /// Any value matches, and each value has its own bucket.
    Distinct,
}

/// A condition on the request method.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct MethodSelector {
    /// The HTTP method, in upper case.
    #[schemars(length(min = 1, max = 16), regex(pattern = "^[A-Z]+$"))]
    pub(crate) value: String,
    /// If true, all other methods match instead.
    #[serde(default)]
    pub(crate) invert: bool,
}

/// A condition on the request path.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct PathSelector {
    /// How the path is compared. PathPrefix matches complete segments. Defaults to PathPrefix.
    #[serde(default, rename = "type")]
    pub(crate) selector_type: PathSelectorType,
    /// The path, prefix or regular expression. Defaults to `/`. At most 1024 characters.
    #[serde(default = "root_path")]
    #[schemars(length(max = 1024))]
    pub(crate) value: String,
    /// If true, all other paths match instead.
    #[serde(default)]
    pub(crate) invert: bool,
}

/// How a path is compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum PathSelectorType {
    /// The path equals the value.
    Exact,
    /// The path starts with the value, compared by complete segments.
    #[default]
    PathPrefix,
    /// The path matches the regular expression.
    RegularExpression,
}

/// A condition on the client's IP address.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct SourceSelector {
    /// With Exact, all addresses in the range share one bucket. With Distinct, each has its own. Defaults to Exact.
    #[serde(default, rename = "type")]
    pub(crate) selector_type: SourceSelectorType,
    /// The address range in CIDR notation, such as `192.168.0.0/24`.
    #[schemars(length(min = 1, max = 256))]
    pub(crate) value: String,
    /// If true, the selector matches the addresses outside the range.
    #[serde(default)]
    pub(crate) invert: bool,
}

/// Whether the addresses in a range share a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize, JsonSchema)]
pub(crate) enum SourceSelectorType {
    /// All addresses share one bucket.
    #[default]
    Exact,
    /// Each address has its own bucket.
    Distinct,
}

pub(super) fn root_path() -> String {
    "/".to_owned()
}
