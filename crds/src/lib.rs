//! Tollgate's configuration: resource types, their validation, and [`compile`], which builds one [`Snapshot`].
//!
//! ```text
//! text ─ parse ─▶ Vec<Loaded> ─ compile ─▶ Snapshot      every step also returns Vec<Problem>
//!          │                       │
//!   YAML, ${VARIABLES},     references, grants,
//!   schema, CEL rules       defaults, index
//! ```
//!
//! The crate is pure: it uses no clock, socket, file or environment, so the same input gives the same output. An
//! invalid document, resource or reference becomes a [`Problem`], and everything else is still served.
//!
//! Read in this order: `resources/` (one file per kind), `schema/` (validation, derived from the same types), `load/`
//! (text to resources), `compile/` (resources to snapshot), `snapshot/` (what the gateway reads).
//! `catalog/` has the built-in model data.

pub mod catalog;
mod compile;
mod load;
mod problem;
pub mod providers;
mod resources;
mod schema;
mod snapshot;
mod tls_provider;
mod variable_names;

pub use compile::{
    Compilation, CompileSettings, GatewayPorts, Replacement, aws_keys, aws_role, certified_key, compile,
    compile_with, google_account, read_amount, stages,
};
pub use load::{
    API_SERVER, Document, ForeignYaml, Loaded, ResourceSource, documents, escape_variables, json_schema,
    parse, parse_as_is, parse_foreign, secret_fields,
};
pub use problem::{
    Expected, PortConflict, Problem, ProblemKind, Severity, SourceLocation, without_consequences,
};
pub use resources::{
    AdminTokenSpec, AiGatewayRouteSpec, AiServiceBackendSpec, BackendSecurityPolicySpec, BackendSpec,
    BackendTlsPolicySpec, BackendTrafficPolicySpec, BillMappingSpec, BilledTokenType, BillingAccountSpec,
    BudgetSpec, CacheSharing, CachedOperation, CapacitySpec, ChargeKind, ClientTrafficPolicySpec,
    ConfigMapContent, ConsumerSpec, ContentLogSpec, EndpointSliceContent, EnvoyProxySpec,
    ExtensionPolicySpec, GatewayClassSpec, GatewayConfigSpec, GatewaySpec, GuardrailAction, GuardrailSpec,
    HttpRouteSpec, InferenceObjectiveSpec, InferencePoolSpec, Kind, LimitedTo, McpRouteSpec,
    NamespaceContent, OnFull, PodContent, PriceListSpec, QuotaPolicySpec, ReferenceGrantSpec, RejectedPolicy,
    ReportProvider, Resource, ResponseCacheSpec, SecretContent, SecurityPolicySpec, ServiceSpec, SignInSpec,
    SpanConvention, TeamSpec, Unreadable, crd_yaml, kinds,
};
pub use schema::{Audience, REDACTED, may_be_key, redact_url, yaml_of};
pub use snapshot::{
    Access, AccessRequest, AccessRules, ActiveCheck, Actor, AddressDetection, AdminToken, AdminTokenTable,
    Algorithm, Allowlist, ApiKey, ApiKeyAccess, Authorization, Aws, AwsCaller, AwsFederation, AwsKeys,
    AwsRole, AwsSource, AzureApp, AzureAppCredential, BackOff, Backend, BackendScope, Balancing, BetaFilter,
    BillRule, BillingAccount, BudgetRequest, BudgetTable, CLIENT_IDENTITY, CacheMarkers, Caller, Candidate,
    Capacity, Claim, ClaimHeader, ClientValidation, CompiledBudget, Consumer, ConsumerTable, ContentLog,
    Cors, Cost, CostInputs, Coverage, Credential, CredentialKind, CredentialOverride, Csrf, Destination,
    Distance, EarlyHeaders, Egress, Endpoint, EvalError, ExtAuth, ExtAuthProtocol, Forbidden, FoundPrice,
    Google, GoogleAccount, GoogleFederation, Grant, Guardrail, GuardrailRule, GuardrailService, HashKey,
    HeaderChanges, HeaderEdits, HealthCheck, HostPattern, HttpChanges, HttpCheck, HttpMatchInput, HttpRule,
    HttpTable, InboundPort, Issuer, IssuerTable, Jwks, JwtAccess, KeyDetails, KeyRecord, KeyRejection,
    KeySource, KeySuccessors, Listener, ListenerAddress, ListenerId, ListenerTable, LoadBalancing, Locality,
    MCP_HEADERS_ANNOTATION, MCP_TRANSPORT_ANNOTATION, MODEL_HEADER, MatchedHttpRule, McpCaller, McpEndpoint,
    McpKey, McpKeyLocation, McpOperation, McpRoute, McpServer, McpTransport, ModelFacts, ModelOverride,
    ModelUse, NO_SESSION, NameFilter, Network, ObjectIds, ObjectPolicy, ObjectSharing, Objective, OidcClient,
    OpenAiFederation, OwnPrices, PathChange, Permissions, Person, Picker, PickerFailureMode, Policy, Price,
    PriceOrigin, PriceTable, Probe, Protocol, Proxy, ProxyCredentials, Quota, Redirect, ReferenceSet,
    RequestScope, ReservationMode, ResourceName, ResponseCache, Retirement, RetryPolicy, Role, Roots,
    RouteTable, Rule, Sensitive, ServiceAccount, SessionAffinity, SignIn, Snapshot, SpecVersion, Successor,
    Tags, Team, TeamTable, TemporaryOverride, TenantTable, Threshold, TokenExchange, UpstreamTls, UserSignIn,
    Verdict, certificate_names, is_pool, key_identity,
};
pub use snapshot::{BodyMode, DirectionMode, ProcessingMode, Processor, ProcessorPolicy, ProcessorTable};
pub use snapshot::{Spellings, folded, is_invisible};
pub use tls_provider::tls_provider;
pub use variable_names::is_unexpanded_variable;
