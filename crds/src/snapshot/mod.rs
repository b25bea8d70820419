//! The compiled configuration: all references are resolved, defaults are applied, and everything is validated.
//!
//! A request uses one snapshot from start to end. Snapshots are immutable, and only [`crate::compile`] creates them.
//!
//! Capitalized names such as Guardrail and SignIn are kinds of resources. A *tenant* is a namespace with limited
//! rights, as opposed to the namespaces of the platform's operator.

mod backend;
mod balancing;
mod billing_account;
mod client_validation;
mod clouds;
mod content;
mod cost;
mod describe;
mod early_headers;
mod egress;
mod host;
mod http_table;
mod listener_table;
mod locality;
mod matching;
mod mcp;
mod model_override;
mod models;
mod name_index;
mod network;
mod objects;
mod policy;
mod policy_names;
mod probes;
mod processors;
mod provider_account;
mod quota;
mod references;
mod roles;
mod security;
mod sign_in;
mod specificity;
mod table;
pub(crate) mod tags;
mod tenants;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue};
use rustls::sign::CertifiedKey;
use tollgate_api_types::edit::BodyEdits;

pub use backend::{
    ApiKey, Backend, BetaFilter, CacheMarkers, Credential, CredentialKind, CredentialOverride, Endpoint,
    LoadBalancing, Picker, PickerFailureMode, Roots, Sensitive, UpstreamTls,
};
pub use balancing::{ActiveCheck, Algorithm, Balancing, HashKey, HealthCheck, HttpCheck};
pub use billing_account::{BackendScope, BillRule, BillingAccount, Threshold};
pub use client_validation::{ClientValidation, certificate_names};
pub use clouds::{
    Aws, AwsCaller, AwsFederation, AwsKeys, AwsRole, AwsSource, AzureApp, AzureAppCredential, Google,
    GoogleAccount, GoogleFederation, OidcClient, OpenAiFederation, ServiceAccount,
};
pub use content::{
    ContentLog, Coverage, Guardrail, GuardrailRule, GuardrailService, ResponseCache, SpecVersion,
};
pub use cost::{Cost, CostInputs, EvalError};
pub use early_headers::EarlyHeaders;
pub use egress::{Egress, Proxy, ProxyCredentials};
pub use host::HostPattern;
pub use http_table::{
    HeaderChanges, HttpChanges, HttpMatchInput, HttpRule, HttpTable, MatchedHttpRule, PathChange, Redirect,
};
pub use listener_table::{InboundPort, ListenerAddress, ListenerId, ListenerTable};
pub use locality::{Distance, Locality};
pub use mcp::{
    Actor, MCP_HEADERS_ANNOTATION, MCP_TRANSPORT_ANNOTATION, McpCaller, McpEndpoint, McpKey, McpKeyLocation,
    McpOperation, McpRoute, McpServer, McpTransport, NameFilter, Permissions, TokenExchange, UserSignIn,
    Verdict,
};
pub use model_override::ModelOverride;
pub use name_index::{Spellings, folded, is_invisible};
pub use network::{AddressDetection, Network};
pub use objects::{ObjectIds, ObjectPolicy, ObjectSharing, SessionAffinity};
pub use policy::{Caller, Destination, Policy};
pub use probes::Probe;
pub use processors::{BodyMode, DirectionMode, ProcessingMode, Processor, ProcessorPolicy, ProcessorTable};
pub use provider_account::{CLIENT_IDENTITY, key_identity};
pub use quota::{
    BudgetRequest, BudgetTable, Capacity, Claim, CompiledBudget, FoundPrice, ModelFacts, ModelUse,
    NO_SESSION, Objective, OwnPrices, Price, PriceOrigin, PriceTable, Quota, ReservationMode, Retirement,
    TemporaryOverride, is_pool,
};
pub use references::ReferenceSet;
pub use roles::{AdminToken, AdminTokenTable, Grant, Role};
pub use security::{
    Access, AccessRequest, AccessRules, Allowlist, ApiKeyAccess, ClaimHeader, Consumer, ConsumerTable, Cors,
    Csrf, ExtAuth, ExtAuthProtocol, Forbidden, Issuer, IssuerTable, Jwks, JwtAccess, KeyDetails, KeyRecord,
    KeyRejection, KeySource, KeySuccessors, Successor, Team, TeamTable,
};
pub use sign_in::{Authorization, Person, SignIn};
pub use table::RouteTable;
pub use tags::Tags;
pub use tenants::{RequestScope, TenantTable};

pub(crate) use cost::{Expression, MAX_EXPRESSION_BYTES, Measure};
pub(crate) use http_table::{HttpMatch, NewHttpEntry, PathCondition};
pub(crate) use matching::{HeaderMatch, ValueMatch};
pub(crate) use mcp::{McpClaim, McpCondition, McpRule, McpTool, NameList};
pub(crate) use quota::{
    BudgetBuilder, ClassSelector, Condition, Discount, EntryRules, MissingDimension, OffPeak, Patch,
    PathMatch, PatternIndex, Position, PriceChange, PriceOverride, PriceRow, PriceRows, PriceScope, Tier,
    short_name,
};
pub(crate) use references::labels_match;
pub(crate) use security::{AccessRule, Digest, DuplicateCredential, TokenCondition};
pub(crate) use sign_in::RoleRule;
pub(crate) use specificity::MatchSyntax;
pub(crate) use table::{Attachment, DEFAULT_MODEL_OWNER, Listing, NewEntry, TableBuilder};

/// The header name under which route matches see the request's model. Set by the gateway, never by a client.
pub const MODEL_HEADER: &str = "x-ai-eg-model";

/// One version of the compiled configuration. It shares its unchanged parts with the previous one, so a clone is cheap.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// The listeners of all Gateways, oldest Gateway first. Those of tenants come last.
    pub listeners: Arc<[Listener]>,
    /// An index of the listeners by port and host.
    pub listener_table: Arc<ListenerTable>,
    /// The distinct backends: those for model requests, then those of HTTPRoutes and MCPRoutes, each sorted by name.
    pub backends: Arc<[Arc<Backend>]>,
    /// The rules for model requests.
    pub routes: Arc<RouteTable>,
    /// The rules of HTTPRoutes and MCPRoutes.
    pub http: Arc<HttpTable>,
    /// The external processors of rules and listeners.
    pub processors: Arc<ProcessorTable>,
    /// The consumers, indexed by credential.
    pub consumers: ConsumerTable,
    /// The Teams, including invalid ones.
    pub teams: Arc<TeamTable>,
    /// The JWT issuers.
    pub issuers: Arc<IssuerTable>,
    /// Budgets, capacities and prices.
    pub quota: Quota,
    /// The Guardrails, including invalid ones.
    pub guardrails: Arc<[Arc<Guardrail>]>,
    /// The ContentLogs, including invalid ones that refuse requests.
    pub content_logs: Arc<[Arc<ContentLog>]>,
    /// The valid ResponseCaches. A request uses the first that covers it.
    pub response_caches: Arc<[Arc<ResponseCache>]>,
    /// Limits where each tenant's Consumers and token issuers can authenticate.
    pub tenants: Arc<TenantTable>,
    /// The provider accounts whose usage reports can be compared with the ledger.
    pub billing_accounts: Arc<[BillingAccount]>,
    /// The rules of all BillMappings, in the order in which they are tried.
    pub bill_rules: Arc<[BillRule]>,
    /// The OpenID Connect settings with which people sign in. `None` if there is no valid SignIn.
    pub sign_in: Option<Arc<SignIn>>,
    /// The issuers of all SignIns, valid or not. `None` stands for an issuer that cannot be read.
    pub sign_in_issuers: Vec<Option<String>>,
    /// The tokens that have a role in the admin API.
    pub admin_tokens: Arc<AdminTokenTable>,
    /// The Secrets, ConfigMaps and Services that the configuration references, including missing ones.
    pub references: ReferenceSet,
}

/// A namespace and a name, formatted as `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceName {
    /// The namespace. Empty for cluster-scoped kinds.
    pub namespace: String,
    /// The name.
    pub name: String,
}

/// One listener of one Gateway.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The Gateway that defines the listener.
    pub gateway: ResourceName,
    /// The listener's name in that Gateway.
    pub name: String,
    /// The port that clients connect to.
    pub port: u16,
    /// Whether the listener shares the node's port with other Gateways, or has a port of its own behind its Service.
    pub address: ListenerAddress,
    /// Plaintext or TLS.
    pub protocol: Protocol,
    /// The hosts that the listener serves. If `None`, it serves all.
    pub hostname: Option<HostPattern>,
    /// The server certificates with their private keys. An HTTPS listener has at least one.
    pub certificates: Vec<Arc<CertifiedKey>>,
    /// The HTTP CONNECT proxy for the Gateway's upstream traffic.
    pub forward_proxy: Option<Proxy>,
    /// The max size of a request body. If `None`, the node's setting applies.
    pub max_body_bytes: Option<u64>,
    /// How the client's address is found. If `None`, the node's setting applies.
    pub address_detection: Option<AddressDetection>,
    /// How client certificates are validated. If `None`, clients are not asked for one.
    pub client_validation: Option<Arc<ClientValidation>>,
    /// A further path at which the listener reports the node's readiness.
    pub health_path: Option<String>,
    /// The changes to a request's headers before it is routed.
    pub early_headers: Option<Arc<EarlyHeaders>>,
    /// The number of routes that are attached to it.
    pub attached_routes: usize,
}

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Plaintext HTTP.
    Http,
    /// HTTP over TLS, terminated by the gateway.
    Https,
}

/// A compiled routing rule.
#[derive(Debug)]
pub struct Rule {
    /// The route that contains the rule.
    pub route: ResourceName,
    /// The rule's name, if it has one.
    pub name: Option<String>,
    /// The Gateway that the rule is attached to. A route with several Gateways has separate rules for each.
    pub gateway: ResourceName,
    /// The models that the rule matches by exact name.
    pub models: Vec<String>,
    /// Whether the rule also matches models that are not in `models`.
    pub any_model: bool,
    /// The authentication that a policy requires. If `None`, only Consumer authentication applies.
    pub access: Option<Arc<Access>>,
    /// The backends, lowest priority number first. Empty if the rule has no valid backend reference.
    pub candidates: Vec<Candidate>,
    /// The max duration of the request, including the stream. `None` means no limit.
    pub request_timeout: Option<Duration>,
    /// The max duration of one attempt.
    pub attempt_timeout: Option<Duration>,
    /// The max time without data from the upstream.
    pub stream_idle_timeout: Option<Duration>,
    /// The retry settings.
    pub retry_policy: RetryPolicy,
    /// The settings for load balancing and health.
    pub balancing: Balancing,
    /// The costs to calculate for a completed request.
    pub costs: Vec<Cost>,
    /// The tags for the rule's ledger rows.
    pub tags: Tags,
    /// The settings for stored objects and session affinity.
    pub objects: ObjectPolicy,
    /// Whether a translation refuses the request fields that it does not know, instead of dropping them.
    pub refuses_unknown_fields: bool,
    /// Whether a request waits or moves to another backend when its backend is at its Capacity's limit. If `None`, the
    /// Capacity's own setting applies.
    pub on_full: Option<crate::OnFull>,
    /// The rule's index in this snapshot. Indexes are contiguous.
    pub index: usize,
}

/// The retry settings of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The max number of attempts after the first. If `None`, the gateway's default applies.
    pub retries: Option<u32>,
    /// The only response statuses that are retried. If `None`, the gateway decides.
    pub statuses: Option<Box<[std::ops::RangeInclusive<u16>]>>,
    /// How long a stream waits for response headers before failing over. `None` if the rule has explicit timeouts.
    pub headers_timeout: Option<Duration>,
    /// How long a stream waits for its first output before failing over.
    pub first_output_timeout: Option<Duration>,
    /// The pauses before retries. If `None`, the gateway's default applies.
    pub back_off: Option<BackOff>,
}

/// Exponentially growing pauses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackOff {
    /// The longest pause before the first retry.
    pub base: Duration,
    /// The longest pause before any retry.
    pub max: Duration,
}

/// A backend of a rule, with its per-rule settings.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The backend to call.
    pub backend: Arc<Backend>,
    /// The model name to send instead of the client's.
    pub model_override: Option<ModelOverride>,
    /// The relative share among candidates of the same priority. Never 0.
    pub weight: u32,
    /// Lower numbers are tried first.
    pub priority: u32,
    /// If true, the candidate serves only prompts that exceed another candidate's context window.
    pub is_context_fallback: bool,
    /// Changes to the request's headers.
    pub headers: HeaderEdits,
    /// Changes to the request's body.
    pub body: BodyEdits,
}

/// Changes to a request's headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderEdits {
    /// Headers to set, replacing existing values.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Headers to remove.
    pub remove: Vec<HeaderName>,
}

impl Snapshot {
    /// Whether the end user must be read from requests.
    pub fn uses_end_user(&self) -> bool {
        self.quota.depends_on_end_user()
            || self.guardrails.iter().any(|guardrail| guardrail.coverage.uses_end_user())
            || self.content_logs.iter().any(|log| log.coverage.uses_end_user())
            || self.response_caches.iter().any(|cache| cache.coverage.uses_end_user())
    }

    /// Whether a Guardrail or a ContentLog covers only some models.
    pub fn covers_content_by_model(&self) -> bool {
        self.guardrails.iter().any(|guardrail| guardrail.coverage.uses_model())
            || self.content_logs.iter().any(|log| log.coverage.uses_model())
    }
}

impl Candidate {
    /// Returns the model name to send to the backend for the client's `requested` model.
    pub fn model<'a>(&'a self, requested: &'a str) -> Cow<'a, str> {
        self.model_override.as_ref().map_or(Cow::Borrowed(requested), |name| name.apply(requested))
    }

    /// The model that the backend runs for the client's `requested` one. A `bodyMutation` may replace it once more.
    pub fn real_model(&self, requested: &str) -> String {
        let replaced = self.body.set().iter().find(|(field, _)| field == "model");
        let replaced = replaced.and_then(|(_, literal)| serde_json::from_slice(literal).ok());
        replaced.unwrap_or_else(|| self.model(requested).into_owned())
    }

    /// The names that an override with a wildcard turns into `model`, such as `openai/gpt-5` for `gpt-5`.
    pub fn names_for(&self, model: &str) -> Vec<String> {
        self.model_override.as_ref().map_or_default(|name| name.sources(model))
    }

    /// The candidate as it serves a model that is named inside a request. Such a name reaches the backend unchanged.
    #[must_use]
    pub fn without_override(&self) -> Self {
        Self { model_override: None, ..self.clone() }
    }

    /// Returns the overriding model name if it does not depend on the request.
    pub fn fixed_model(&self) -> Option<&str> {
        self.model_override.as_ref()?.fixed()
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Http => "HTTP",
            Self::Https => "HTTPS",
        })
    }
}

impl fmt::Display for ResourceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            f.write_str(&self.name)
        } else {
            write!(f, "{}/{}", self.namespace, self.name)
        }
    }
}

impl From<&ResourceName> for String {
    /// Produces the same text as `Display`, but faster, for per-request use.
    fn from(ResourceName { namespace, name }: &ResourceName) -> Self {
        if namespace.is_empty() { name.clone() } else { [namespace, "/", name].concat() }
    }
}

impl ResourceName {
    /// Creates a namespaced name.
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }
}
