//! BackendTrafficPolicy (Envoy Gateway): rate limits, retries, timeouts and concurrency limits.

use schemars::JsonSchema;
use serde::Deserialize;

use super::client_selector::ClientSelector;
use super::definition::{Definition, definition_of_spec};
use super::reference::{PolicyTarget, TargetSelector};
use super::text::{GatewayDuration, Untyped};
use super::{ENVOY_GROUP, Resource};

/// Rate limits, retries, timeouts, concurrency limits, load balancing and health checks for routes. All other fields
/// are reported as not honoured.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct BackendTrafficPolicySpec {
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
    /// Rate limits.
    pub(crate) rate_limit: Option<RateLimit>,
    /// When and how often a request is retried, on the same backend or another one.
    pub(crate) retry: Option<Retry>,
    /// Request timeouts.
    pub(crate) timeout: Option<PolicyTimeout>,
    /// Limits concurrent requests to each backend.
    pub(crate) circuit_breaker: Option<CircuitBreaker>,
}

/// The paths of the supported fields within `spec`. Any other field gets a warning.
pub(crate) const SUPPORTED_FIELDS: [&str; 31] = [
    "targetRef",
    "targetRefs",
    "targetSelectors",
    "rateLimit",
    "retry.numRetries",
    "retry.perRetry.timeout",
    "retry.retryOn.httpStatusCodes",
    "retry.retryOn.triggers",
    "timeout.http.requestTimeout",
    "timeout.http.streamIdleTimeout",
    "circuitBreaker.maxParallelRequests",
    // `compile::balancing` reads the rest, which the schema leaves open.
    "retry.perRetry.backOff.baseInterval",
    "retry.perRetry.backOff.maxInterval",
    "loadBalancer.type",
    "loadBalancer.consistentHash.type",
    "loadBalancer.consistentHash.header",
    "loadBalancer.consistentHash.headers",
    "loadBalancer.consistentHash.cookie.name",
    "loadBalancer.consistentHash.queryParams",
    "healthCheck.active.type",
    "healthCheck.active.interval",
    "healthCheck.active.timeout",
    "healthCheck.active.unhealthyThreshold",
    "healthCheck.active.healthyThreshold",
    "healthCheck.active.http.path",
    "healthCheck.active.http.method",
    "healthCheck.active.http.hostname",
    "healthCheck.active.http.expectedStatuses",
    "healthCheck.active.http.expectedResponse",
    "healthCheck.passive.consecutive5XxErrors",
    "healthCheck.passive.baseEjectionTime",
];

/// Retry settings. Other fields, at any depth, are reported as not honoured.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
#[expect(clippy::struct_field_names, reason = "the names match the manifest fields")]
pub(crate) struct Retry {
    /// The max number of retries after the first attempt. Defaults to 3.
    #[schemars(extend("minimum" = 0))]
    pub(crate) num_retries: Option<u32>,
    /// Settings for each attempt.
    pub(crate) per_retry: Option<PerRetry>,
    /// The responses that are retried.
    pub(crate) retry_on: Option<RetryOn>,
}

/// Settings for each attempt.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct PerRetry {
    /// The max wait for a backend to respond before the attempt is abandoned.
    pub(crate) timeout: Option<GatewayDuration>,
}

/// The responses that are retried. A connection failure is always retried.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct RetryOn {
    /// The HTTP status codes to retry. At most 64.
    #[serde(default)]
    #[schemars(length(max = 64))]
    pub(crate) http_status_codes: Vec<u16>,
    /// Classes of responses to retry: `5xx`, `gateway-error` (502 to 504), `retriable-4xx` (409), and
    /// `retriable-status-codes` (httpStatusCodes, or else 503). Other triggers select no response.
    #[serde(default)]
    pub(crate) triggers: Vec<String>,
}

/// The timeouts of a policy.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct PolicyTimeout {
    /// HTTP timeouts.
    pub(crate) http: Option<HttpTimeout>,
}

/// HTTP timeouts.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct HttpTimeout {
    /// The max duration of the request, unless the route sets its own. `0s` disables it.
    pub(crate) request_timeout: Option<GatewayDuration>,
    /// The max time without data from the backend.
    pub(crate) stream_idle_timeout: Option<GatewayDuration>,
}

/// A limit on concurrent requests to a backend.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct CircuitBreaker {
    /// The max number of concurrent requests to a backend, across all nodes.
    #[schemars(extend("minimum" = 0))]
    pub(crate) max_parallel_requests: Option<u64>,
}

/// Rate limit settings.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RateLimit {
    /// Selects the global or the local limits. Defaults to both.
    #[serde(rename = "type")]
    pub(crate) limit_type: Option<RateLimitType>,
    /// Cluster-wide rate limits.
    pub(crate) global: Option<GlobalRateLimit>,
    /// Enforced like the global limits: once for the cluster, not for each node.
    pub(crate) local: Option<LocalRateLimit>,
}

/// The scope of a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum RateLimitType {
    /// Cluster-wide.
    Global,
    /// Per proxy in Envoy Gateway, and cluster-wide in Tollgate.
    Local,
}

/// Cluster-wide rate limits.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct GlobalRateLimit {
    /// The rate limit rules. A request must be within every limit that matches it. At most 128.
    #[schemars(length(max = 128))]
    pub(crate) rules: Vec<RateLimitRule>,
}

/// Rate limits that Envoy Gateway enforces without a rate limit service.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub(crate) struct LocalRateLimit {
    /// The rate limit rules. A request must be within every limit that matches it. At most 16.
    #[serde(default)]
    #[schemars(length(max = 16))]
    pub(crate) rules: Vec<RateLimitRule>,
}

/// A rate limit rule.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RateLimitRule {
    /// Selects the requests that the limit applies to. If empty, it applies to all requests of the targets. At most 8.
    #[serde(default)]
    #[schemars(length(max = 8))]
    pub(crate) client_selectors: Vec<ClientSelector>,
    /// The allowed amount per unit of time.
    pub(crate) limit: RateLimitValue,
    /// The amount that a request consumes. Defaults to 1.
    pub(crate) cost: Option<RateLimitCost>,
    /// If true, all targets share one counter. Otherwise each route has its own.
    #[serde(default)]
    pub(crate) shared: bool,
    /// If true, requests are counted but never refused.
    #[serde(default)]
    pub(crate) shadow_mode: bool,
}

/// An allowed amount per unit of time.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RateLimitValue {
    /// The number of requests, or of cost units, allowed in each window.
    #[schemars(extend("minimum" = 0))]
    pub(crate) requests: u64,
    /// The length of the window.
    pub(crate) unit: RateLimitUnit,
    /// Reads the limit from Envoy dynamic metadata. Not supported.
    pub(crate) from_metadata: Option<Untyped>,
}

/// The length of a rate limit window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum RateLimitUnit {
    /// Each second.
    Second,
    /// Each minute.
    Minute,
    /// Each hour.
    Hour,
    /// Each day.
    Day,
    /// Each month.
    Month,
    /// Each year.
    Year,
}

/// The amount that a request consumes.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct RateLimitCost {
    /// The amount charged when the request arrives. Defaults to 1.
    pub(crate) request: Option<CostSpecifier>,
    /// The amount charged when the response is complete.
    pub(crate) response: Option<CostSpecifier>,
}

/// A fixed or usage-based amount.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[schemars(extend("x-kubernetes-validations" = [
    {"rule": "self.from == 'Number' ? has(self.number) && !has(self.metadata) : has(self.metadata) && !has(self.number)", "message": "Number requires only number, and Metadata requires only metadata"},
]))]
pub(crate) struct CostSpecifier {
    /// The source of the amount.
    pub(crate) from: CostFrom,
    /// The fixed amount, for Number.
    #[schemars(extend("minimum" = 0))]
    pub(crate) number: Option<u64>,
    /// A cost calculated from the request's usage, for Metadata.
    pub(crate) metadata: Option<CostMetadata>,
}

/// The source of an amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
pub(crate) enum CostFrom {
    /// The `number` field.
    Number,
    /// An entry of the route's llmRequestCosts.
    Metadata,
}

/// A reference to an entry of the route's llmRequestCosts.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct CostMetadata {
    /// The metadata namespace: `io.envoy.ai_gateway`.
    pub(crate) namespace: String,
    /// The metadataKey of the entry.
    pub(crate) key: String,
}

pub(super) fn definition() -> Definition {
    definition_of_spec("BackendTrafficPolicy", ENVOY_GROUP, &["v1alpha1"], Resource::BackendTrafficPolicy)
}
