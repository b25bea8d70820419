//! `extAuth` of a SecurityPolicy or MCPRoute, as defined by Envoy Gateway 1.8 (`ExtAuth` in its `api/v1alpha1`).

use schemars::JsonSchema;
use serde::Deserialize;

use super::HttpBackendRef;
use super::text::{GatewayDuration, HeaderName, Untyped};

/// A service that allows or denies each request. Exactly one of `grpc` and `http` must be set.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ExtAuthSpec {
    /// A service that implements Envoy's `envoy.service.auth.v3.Authorization`.
    pub(crate) grpc: Option<ExtAuthService>,
    /// A service that receives the request's method and path, and allows the request with status 200.
    pub(crate) http: Option<ExtAuthService>,
    /// The request headers to send. By default, a gRPC service gets all, and an HTTP service gets Host and Authorization.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) headers_to_ext_auth: Vec<HeaderName>,
    /// Also sends the request body.
    pub(crate) body_to_ext_auth: Option<ExtAuthBody>,
    /// The timeout of a check. Defaults to 10s.
    pub(crate) timeout: Option<GatewayDuration>,
    /// If true, requests are allowed when the service fails.
    #[serde(default)]
    pub(crate) fail_open: bool,
    /// The response status when the service fails. Defaults to 403.
    #[schemars(range(min = 400, max = 599))]
    pub(crate) status_on_error: Option<u16>,
    /// If true, the route is matched again with the headers that the service added.
    #[serde(default)]
    pub(crate) recompute_route: bool,
    /// Values that a gRPC service receives with each check.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) context_extensions: Vec<ContextExtension>,
    /// Whether the service receives Envoy's route metadata. Not supported.
    #[serde(default)]
    pub(crate) include_route_metadata: bool,
}

/// Where to reach an authorization service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ExtAuthService {
    /// A Service or Backend, as used in older manifests.
    pub(crate) backend_ref: Option<HttpBackendRef>,
    /// The Services or Backends, which are tried in order. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) backend_refs: Vec<HttpBackendRef>,
    /// Connection settings. Not supported.
    pub(crate) backend_settings: Option<Untyped>,
    /// For HTTP, a prefix for the request's path.
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) path: Option<String>,
    /// For HTTP, a path that replaces the request's path.
    #[schemars(extend("x-tollgate-secret" = "url"))]
    pub(crate) path_override: Option<String>,
    /// For HTTP, the response headers that are set on an allowed request.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) headers_to_backend: Vec<HeaderName>,
}

/// Sends the request body to the service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ExtAuthBody {
    /// A request with a larger body is refused with status 413.
    #[schemars(range(min = 1))]
    pub(crate) max_request_bytes: u32,
}

/// A named value for a gRPC service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ContextExtension {
    /// The name of the value.
    pub(crate) name: String,
    /// Value or ValueRef.
    #[serde(rename = "type")]
    pub(crate) source: Option<String>,
    /// The value.
    #[schemars(extend("x-tollgate-secret" = "value"))]
    pub(crate) value: Option<String>,
    /// A key of a ConfigMap or Secret in the same namespace.
    pub(crate) value_ref: Option<Untyped>,
}
