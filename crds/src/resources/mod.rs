//! The resource types, as written in manifests. Each kind has one file.
//!
//! Limits and validation rules are schema attributes on the types. The same schema validates manifest files and
//! generates the CRDs, so files and API servers accept the same resources. Field doc comments become the CRD
//! descriptions. Code that reads a spec destructures it without `..`, so a new field does not compile until it is
//! handled. A field that may hold a secret is marked with `x-tollgate-secret`: see `schema::Secrecy`.

mod admin_token;
mod ai_gateway_route;
mod ai_service_backend;
mod authorization;
mod backend;
mod backend_security_policy;
mod backend_tls_policy;
mod backend_traffic_policy;
mod bill_mapping;
mod billing_account;
mod budget;
mod capacity;
mod client_selector;
mod client_traffic_policy;
mod client_validation;
mod config_map;
mod consumer;
mod content_log;
mod crd;
mod crd_defaults;
mod definition;
mod endpoint_slice;
mod envoy_proxy;
mod ext_auth;
mod extension_policy;
mod gateway;
mod gateway_class;
mod gateway_config;
mod guardrail;
mod http_route;
mod inference_objective;
mod inference_pool;
mod kinds;
mod llm_request_cost;
mod mcp_credentials;
mod mcp_route;
mod metadata;
mod mutation;
mod namespace;
mod openai_credentials;
mod pod;
mod price_list;
mod quota_policy;
mod reference;
mod reference_grant;
mod rejected_policy;
mod response_cache;
mod secret;
mod security_policy;
mod service;
mod sign_in;
mod team;
mod text;
mod unsupported;

pub use admin_token::AdminTokenSpec;
pub use ai_gateway_route::AiGatewayRouteSpec;
pub use ai_service_backend::AiServiceBackendSpec;
pub use backend::BackendSpec;
pub use backend_security_policy::BackendSecurityPolicySpec;
pub use backend_tls_policy::BackendTlsPolicySpec;
pub use backend_traffic_policy::BackendTrafficPolicySpec;
pub use bill_mapping::{BillMappingSpec, BilledTokenType, ChargeKind};
pub use billing_account::{BillingAccountSpec, ReportProvider};
pub use budget::BudgetSpec;
pub use capacity::{CapacitySpec, OnFull};
pub use client_traffic_policy::ClientTrafficPolicySpec;
pub use config_map::ConfigMapContent;
pub use consumer::{ConsumerSpec, LimitedTo};
pub use content_log::{ContentLogSpec, SpanConvention};
pub use endpoint_slice::EndpointSliceContent;
pub use envoy_proxy::EnvoyProxySpec;
pub use extension_policy::ExtensionPolicySpec;
pub use gateway::GatewaySpec;
pub use gateway_class::GatewayClassSpec;
pub use gateway_config::GatewayConfigSpec;
pub use guardrail::{GuardrailAction, GuardrailSpec, Unreadable};
pub use http_route::HttpRouteSpec;
pub use inference_objective::InferenceObjectiveSpec;
pub use inference_pool::InferencePoolSpec;
pub use kinds::{Kind, kinds};
pub use mcp_route::McpRouteSpec;
pub use namespace::NamespaceContent;
pub use pod::PodContent;
pub use price_list::PriceListSpec;
pub use quota_policy::QuotaPolicySpec;
pub use reference_grant::ReferenceGrantSpec;
pub use rejected_policy::RejectedPolicy;
pub use response_cache::{CacheSharing, CachedOperation, ResponseCacheSpec};
pub use secret::SecretContent;
pub use security_policy::SecurityPolicySpec;
pub use service::ServiceSpec;
pub use sign_in::SignInSpec;
pub use team::TeamSpec;

pub(crate) use ai_gateway_route::{
    BackendRef, HeaderMatchType, HttpHeaderMatch, RouteMatch, RouteRule, Timeouts,
};
pub(crate) use ai_service_backend::{
    BackendObjectReference, FilterMode, HeaderValueFilter, SchemaName, VersionedSchema,
};
pub(crate) use authorization::{
    AuthorizationRule, AuthorizationSpec, HeaderPrincipal, JwtPrincipal, PrincipalSpec,
};
pub(crate) use backend::{BackendEndpoint, BackendTls, BackendType};
pub(crate) use backend_security_policy::{
    AwsCredentials, AwsCredentialsFile, AwsOidcExchangeToken, AzureCredentials, CredentialSource,
    DynamicMetadata, GcpCredentials, GcpCredentialsFile, Oidc, OidcExchangeToken, OidcProvider, PolicyType,
    RequestHeaders, SecretKey, ServiceAccountImpersonation, WorkloadIdentityFederation,
};
pub(crate) use backend_tls_policy::{AltName, Validation, WellKnownCaCertificates};
pub(crate) use backend_traffic_policy::{
    CostFrom, CostMetadata, CostSpecifier, HttpTimeout, PerRetry, PolicyTimeout, RateLimit, RateLimitCost,
    RateLimitRule, RateLimitType, RateLimitUnit, RateLimitValue, Retry, RetryOn,
    SUPPORTED_FIELDS as TRAFFIC_FIELDS,
};
pub(crate) use bill_mapping::BillRuleSpec;
pub(crate) use billing_account::DailyCheck;
pub(crate) use budget::{
    BudgetMatch, BudgetOverride, BudgetWindow, DimensionSpec, HeaderPattern, OnExhaustedSpec, PeriodSpec,
    ReservationSpec, SessionsSpec, WithoutSession,
};
pub(crate) use capacity::{CapacityClass, CapacityDimension, CapacityLimits, CapacityMatch, TokenCounting};
pub(crate) use client_selector::{
    ClientSelector, HeaderSelector, HeaderSelectorType, MethodSelector, PathSelector, PathSelectorType,
    SourceSelector, SourceSelectorType,
};
pub(crate) use client_traffic_policy::{
    ClientConnection, ClientIpDetection, CustomHeader, ForwardedFor,
    SUPPORTED_CONNECTION_FIELD as CLIENT_CONNECTION_FIELD, SUPPORTED_FIELDS as CLIENT_FIELDS,
};
pub(crate) use client_validation::{
    AltNamesSpec, ClientValidationSpec, CrlSpec, FrontendMode, FrontendTls, FrontendValidation, StringMatch,
    StringMatchType, ValidationMode,
};
pub(crate) use consumer::{ApiKey, CertificateSubject, JwtSubject, KeyReference};
pub(crate) use content_log::ContentOnFull;
pub use crd::crd_yaml;
pub(crate) use definition::{Definition, metadata_schema};
pub(crate) use endpoint_slice::SERVICE_LABEL;
pub(crate) use ext_auth::{ContextExtension, ExtAuthService, ExtAuthSpec};
pub(crate) use extension_policy::{
    DirectionSpec, GENERATED_POLICY_PREFIX, ProcessingModeSpec, ProcessorSpec,
};
pub(crate) use gateway::{FromNamespaces, GatewayListener, ListenerTls, TlsMode};
pub(crate) use gateway_config::{ExtProc, ForwardProxy};
pub(crate) use guardrail::{
    ApplyTo, DetectorName, GuardrailRuleSpec, GuardrailServiceSpec, RoleName, Scanners, ServiceApi,
};
pub(crate) use http_route::{
    HeaderModifier, HeaderSpec, HttpBackendRef, HttpPathMatch, HttpQueryParamMatch, HttpRouteFilter,
    HttpRouteMatch, HttpRouteRule, PathMatchType, PathModifier, RequestRedirect, UrlRewrite,
};
pub(crate) use inference_objective::PoolReference;
pub(crate) use inference_pool::{EndpointPickerRef, FailureMode, PodSelector, PortNumber};
pub(crate) use llm_request_cost::{CostType, LlmRequestCost};
pub(crate) use mcp_credentials::{
    InjectionPolicy, McpActorJwt, McpActorToken, McpApiKey, McpAwsCredentials, McpBackendSecurity,
    McpClientAuth, McpTokenExchange, McpUserSignIn, SigningAlgorithm,
};
pub(crate) use mcp_route::{
    ActionSpec, BackendSelector, ForwardedHeader, McpAuthorization, McpBackendRef, McpJwks, McpOauth,
    McpRuleSpec, McpSecurityPolicy, NameSelector, PrefixMode, ResourceMetadata, SelectorRule,
};
pub(crate) use metadata::Metadata;
pub(crate) use mutation::{BodyMutation, HeaderMutation};
pub(crate) use openai_credentials::{OpenAiCredentials, OpenAiFederationConfig, SubjectToken};
pub(crate) use price_list::{
    BuiltInPrices, CallPrices, Currency, ImageTokens, OffPeakPeriod, PriceEntry, PriceLayer, PriceTier,
    ServiceTier, TokenPrices,
};
pub(crate) use quota_policy::{
    BucketRule, ModelQuota, PerModelQuota, QuotaDuration, QuotaMode, QuotaValue, ServiceQuota,
};
pub(crate) use reference::{
    LabelSelector, LocalReference, ParentReference, PolicyTarget, SecretReference, TargetSelector,
};
pub(crate) use rejected_policy::Protection;
pub(crate) use security_policy::{
    ApiKeyAuth, ClaimToHeader, CorsSpec, ExtractFrom, Jwt, JwtExtractor, JwtHeader, JwtProvider, LocalJwks,
    RemoteJwks, SUPPORTED_FIELDS as SECURITY_FIELDS, ValueReference,
};
pub(crate) use service::ServicePort;
pub(crate) use sign_in::{ClaimNames, RoleRuleSpec};
pub(crate) use text::{
    AmountText, DNS_LABEL, DNS_NAME, DateText, DayText, GatewayDuration, Group, HeaderName, Hostname,
    KEY_NAME, KindName, NameText, ObjectName, Pattern, PriceText, QuantityText, Untyped,
};
pub(crate) use unsupported::unsupported_kind_message;

/// The API group of Envoy AI Gateway.
pub(crate) const AI_GROUP: &str = "aigateway.envoyproxy.io";
/// The API group of Gateway API.
pub(crate) const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";
/// The API group of Envoy Gateway.
pub(crate) const ENVOY_GROUP: &str = "gateway.envoyproxy.io";
/// The API group of the Gateway API Inference Extension.
pub(crate) const POOL_GROUP: &str = "inference.networking.k8s.io";
/// The API group of Tollgate's own kinds.
pub(crate) const TOLLGATE_GROUP: &str = "tollgate.dev";

/// The content of a resource after schema validation.
#[derive(Clone, Debug)]
pub enum Resource {
    /// Gateway API: the controller of a class of Gateways.
    GatewayClass(Box<GatewayClassSpec>),
    /// Gateway API: listeners.
    Gateway(Box<GatewaySpec>),
    /// Routes model requests to backends.
    AiGatewayRoute(Box<AiGatewayRouteSpec>),
    /// Gateway API: routes plain HTTP requests.
    HttpRoute(Box<HttpRouteSpec>),
    /// An upstream service and its API.
    AiServiceBackend(Box<AiServiceBackendSpec>),
    /// The credential for an upstream.
    BackendSecurityPolicy(Box<BackendSecurityPolicySpec>),
    /// Settings for all routes of a Gateway.
    GatewayConfig(Box<GatewayConfigSpec>),
    /// Envoy Gateway: the addresses of an upstream.
    Backend(Box<BackendSpec>),
    /// Gateway API: verification of an upstream's certificate.
    BackendTlsPolicy(Box<BackendTlsPolicySpec>),
    /// Core: secrets.
    Secret(Box<SecretContent>),
    /// Core: configuration data.
    ConfigMap(Box<ConfigMapContent>),
    /// Core: a named set of endpoints.
    Service(Box<ServiceSpec>),
    /// A subset of a Service's endpoints.
    EndpointSlice(Box<EndpointSliceContent>),
    /// Core: a namespace, read for its labels.
    Namespace(Box<NamespaceContent>),
    /// Core: a pod, read for its address and readiness.
    Pod(Box<PodContent>),
    /// Inference extension: pods that serve the same model.
    InferencePool(Box<InferencePoolSpec>),
    /// Gateway API: allows references from other namespaces.
    ReferenceGrant(Box<ReferenceGrantSpec>),
    /// Envoy Gateway: rate limits, retries and timeouts.
    BackendTrafficPolicy(Box<BackendTrafficPolicySpec>),
    /// Envoy Gateway: limits for client requests.
    ClientTrafficPolicy(Box<ClientTrafficPolicySpec>),
    /// Envoy Gateway: Envoy deployment settings, which are ignored.
    EnvoyProxy(Box<EnvoyProxySpec>),
    /// Envoy Gateway: request extensions, which are not supported.
    ExtensionPolicy(Box<ExtensionPolicySpec>),
    /// Envoy Gateway: client authentication and CORS.
    SecurityPolicy(Box<SecurityPolicySpec>),
    /// Routes MCP requests to MCP servers.
    McpRoute(Box<McpRouteSpec>),
    /// Quotas for backends.
    QuotaPolicy(Box<QuotaPolicySpec>),
    /// Tollgate: a client and its credentials.
    Consumer(Box<ConsumerSpec>),
    /// Tollgate: a limit on requests, tokens or cost.
    Budget(Box<BudgetSpec>),
    /// Tollgate: a provider's rate and concurrency limits, and the queue for them.
    Capacity(Box<CapacitySpec>),
    /// Tollgate: which prompts and responses are stored.
    ContentLog(Box<ContentLogSpec>),
    /// A ResponseCache.
    ResponseCache(Box<ResponseCacheSpec>),
    /// Tollgate: content checks for requests and responses.
    Guardrail(Box<GuardrailSpec>),
    /// A named priority for the requests to an InferencePool (llm-d).
    InferenceObjective(Box<InferenceObjectiveSpec>),
    /// Tollgate: a provider's reports of usage and cost.
    BillingAccount(Box<BillingAccountSpec>),
    /// Tollgate: what the names on a bill mean.
    BillMapping(Box<BillMappingSpec>),
    /// Tollgate: model prices.
    PriceList(Box<PriceListSpec>),
    /// Tollgate: the OpenID Connect provider and the roles of people.
    SignIn(Box<SignInSpec>),
    /// Tollgate: the limits, labels and model aliases of a team.
    Team(Box<TeamSpec>),
    /// Tollgate: a token with a role in the admin API.
    AdminToken(Box<AdminTokenSpec>),
    /// A security or TLS policy that failed validation. Its targets are disabled.
    RejectedPolicy(Box<RejectedPolicy>),
    /// Any other resource that failed validation. References to it are reported as problems.
    Rejected,
}

/// Returns the definitions of all supported kinds.
pub(crate) fn definitions() -> [Definition; 37] {
    [
        gateway_class::definition(),
        gateway::definition(),
        ai_gateway_route::definition(),
        http_route::definition(),
        ai_service_backend::definition(),
        backend_security_policy::definition(),
        gateway_config::definition(),
        mcp_route::definition(),
        backend::definition(),
        backend_tls_policy::definition(),
        secret::definition(),
        config_map::definition(),
        service::definition(),
        endpoint_slice::definition(),
        pod::definition(),
        namespace::definition(),
        inference_pool::definition(),
        inference_objective::definition(),
        reference_grant::definition(),
        backend_traffic_policy::definition(),
        client_traffic_policy::definition(),
        quota_policy::definition(),
        security_policy::definition(),
        extension_policy::definition(),
        envoy_proxy::definition(),
        consumer::definition(),
        budget::definition(),
        capacity::definition(),
        guardrail::definition(),
        content_log::definition(),
        response_cache::definition(),
        price_list::definition(),
        billing_account::definition(),
        bill_mapping::definition(),
        sign_in::definition(),
        team::definition(),
        admin_token::definition(),
    ]
}

#[cfg(test)]
#[path = "limits_test.rs"]
mod limits;
#[cfg(test)]
#[path = "quota_limits_test.rs"]
mod quota_limits;
