//! Configuration as the gateway needs it: every reference resolved, every default applied, nothing left to validate.
//!
//! A request holds one snapshot from start to end. Snapshots are immutable and made only by [`crate::compile`].

mod backend;
mod clouds;
mod cost;
mod describe;
mod door;
mod egress;
mod host;
mod http_table;
mod locality;
mod matching;
mod mcp;
mod model_override;
mod quota;
mod referred;
mod specificity;
mod table;
pub(crate) mod tags;

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue};
use rustls::sign::CertifiedKey;
use tollgate_api::edit::BodyEdits;

pub use backend::{
    ApiKey, Backend, BetaFilter, Credential, CredentialKind, CredentialOverride, Endpoint, Picker, Picking,
    Roots, Sensitive, UpstreamTls, WhenSilent,
};
pub use clouds::{
    Aws, AwsFederation, AwsKeys, AwsSource, AzureApp, AzureProof, Google, GoogleAccount, GoogleFederation,
    OidcClient, ServiceAccount,
};
pub use cost::{Cost, CostFacts};
pub use door::{Door, DoorTable, Entrance};
pub use egress::{Egress, Login, Proxy};
pub use host::HostPattern;
pub use http_table::{
    HeaderChanges, HttpAsked, HttpChanges, HttpFound, HttpRule, HttpTable, PathChange, Redirect,
};
pub use locality::{Distance, Locality};
pub use mcp::{
    Actor, McpAsked, McpCaller, McpKey, McpKeyPlace, McpPlace, McpRoute, McpServer, NameFilter, Permissions,
    TokenExchange, Verdict,
};
pub use model_override::ModelOverride;
pub use quota::{
    Access, Allowed, ApiKeyAccess, Barred, BudgetTable, ClaimHeader, Consumer, ConsumerTable, Cors, Holder,
    Holding, Issuer, IssuerTable, Jwks, JwtAccess, KeptBudget, KeyRefused, KeySource, Price, PriceTable,
    Quota, RequestFacts,
};
pub use referred::Referred;
pub use table::RouteTable;
pub use tags::Tags;

pub(crate) use cost::{EXPRESSION_BYTES, Expression, Measure};
pub(crate) use http_table::{HttpMatch, NewHttpEntry, PathCondition};
pub(crate) use matching::{HeaderMatch, ValueMatch};
pub(crate) use mcp::{McpClaim, McpCondition, McpRule, McpTool, Names};
pub(crate) use quota::{
    BudgetBuilder, Condition, ConsumerBuilder, Digest, Lacking, Network, OtherPrice, PathMatch, PriceFor,
    PriceRow, Taken,
};
pub(crate) use referred::selects;
pub(crate) use specificity::MatchSyntax;
pub(crate) use table::{Attachment, Listing, NewEntry, TableBuilder};

/// The header that carries the request's model to the matches; set by the gateway, never by a client.
pub const MODEL_HEADER: &str = "x-ai-eg-model";

/// Everything that serves, at one moment.
#[derive(Debug, Default)]
pub struct Snapshot {
    /// What Gateways ask to be opened: of older ones first.
    pub listeners: Vec<Listener>,
    /// The same by port and host.
    pub doors: DoorTable,
    /// Every backend that a rule may call, once, ordered by name.
    pub backends: Vec<Arc<Backend>>,
    /// Who answers which request.
    pub routes: RouteTable,
    /// What is passed on as it is.
    pub http: HttpTable,
    /// Who may spend what.
    pub quota: Quota,
    /// The Secrets, ConfigMaps and Services that it was made with, and those that were not there.
    pub referred: Referred,
}

/// A namespace and a name, shown as `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceName {
    /// The namespace; empty for kinds that have none.
    pub namespace: String,
    /// The name.
    pub name: String,
}

/// One listener of one Gateway.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The Gateway that asks for it.
    pub gateway: ResourceName,
    /// The listener's name in that Gateway.
    pub name: String,
    /// The port to listen on.
    pub port: u16,
    /// Clear text or TLS.
    pub protocol: Protocol,
    /// The hosts it serves; all when absent.
    pub hostname: Option<HostPattern>,
    /// What it proves itself with, each with the key that belongs to it; at least one for HTTPS.
    pub certificates: Vec<Arc<CertifiedKey>>,
    /// `host:port` of the HTTP CONNECT proxy that the Gateway's upstream traffic takes.
    pub forward_proxy: Option<Proxy>,
    /// The largest body of a request; as the node's settings say where absent.
    pub body_bytes: Option<u64>,
}

/// What a listener speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// Clear text.
    Http,
    /// TLS that ends here.
    Https,
}

/// One rule of one route, ready to be followed.
#[derive(Debug)]
pub struct Rule {
    /// The route it is part of.
    pub route: ResourceName,
    /// Its own name, if it has one.
    pub name: Option<String>,
    /// The Gateway where it hangs: a route at several has rules for each.
    pub gateway: ResourceName,
    /// The models that its matches ask for by name.
    pub models: Vec<String>,
    /// Some match takes models that it does not name.
    pub any_model: bool,
    /// What callers have to prove; nothing more than the Consumers ask for when absent.
    pub access: Option<Arc<Access>>,
    /// What may be called, the lowest priority number first. Empty: every reference failed or none was given.
    pub candidates: Vec<Candidate>,
    /// Bound on the whole exchange, the stream included; none when the route says `0s`.
    pub request_timeout: Option<Duration>,
    /// Bound on one attempt.
    pub attempt_timeout: Option<Duration>,
    /// Bound on silence of the upstream.
    pub stream_idle_timeout: Option<Duration>,
    /// How often backends are tried.
    pub trying: Trying,
    /// What a finished request is charged, by key.
    pub costs: Vec<Cost>,
    /// What its rows of the ledger are tagged with.
    pub tags: Tags,
    /// Dense number of the rule in this snapshot.
    pub index: usize,
}

/// How often backends are tried.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trying {
    /// Attempts after the first; as the gateway has it where absent.
    pub retries: Option<u32>,
    /// Statuses of answers that are tried again, beside those that always are.
    pub statuses: Box<[u16]>,
    /// How long a stream waits for response headers before it goes to a fallback. None if the rule has explicit timeouts.
    pub headers_timeout: Option<Duration>,
}

/// One backend that a rule may call, and how.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Whom to call.
    pub backend: Arc<Backend>,
    /// The model to ask for instead of the client's.
    pub model_override: Option<ModelOverride>,
    /// Share among the candidates of one priority; never 0.
    pub weight: u32,
    /// Lower numbers are tried first.
    pub priority: u32,
    /// It serves only prompts that exceed the context window of another candidate.
    pub is_context_fallback: bool,
    /// Changes to the request's headers.
    pub headers: HeaderEdits,
    /// Changes to the request's body.
    pub body: BodyEdits,
}

/// Changes to a request's headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeaderEdits {
    /// Written over what is there.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Taken away.
    pub remove: Vec<HeaderName>,
}

impl Candidate {
    /// The model that the backend is asked for when the client asks for `requested`.
    pub fn model<'a>(&'a self, requested: &'a str) -> Cow<'a, str> {
        self.model_override.as_ref().map_or(Cow::Borrowed(requested), |name| name.apply(requested))
    }

    /// The same if it does not depend on the request.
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
    /// As it is shown, for those who write it for every request.
    fn from(ResourceName { namespace, name }: &ResourceName) -> Self {
        if namespace.is_empty() { name.clone() } else { [namespace, "/", name].concat() }
    }
}

impl ResourceName {
    /// A name in a namespace.
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }
}
