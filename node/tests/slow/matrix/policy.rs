//! The columns of the matrix, and the configuration that turns each on.

use tollgate_crds::Access;
use tollgate_pipeline::call::kind::Step;

use super::check::DENIED;
use super::way::REACHED_MODELS;
use crate::every_route::upstream::BATCH_LINES;
use crate::every_route::{backend, resource};
use crate::ext_proc::server;
use crate::request_log::content_reader;

/// A rule that the gateway promises to apply to every call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    Revocation,
    /// `limitedTo.models`
    ModelLimit,
    /// `limitedTo.routes`
    RouteLimit,
    /// `limitedTo.backendLabels`
    BackendLimit,
    /// `limitedTo.addresses`
    AddressLimit,
    /// `extAuth` with `bodyToExtAuth`
    ExtAuth,
    /// An external processor of the Gateway, which reads requests and the headers of responses.
    Processor,
    RequestBudget,
    /// A request budget whose window is shorter than an hour.
    RateLimit,
    TokenBudget,
    CostBudget,
    EndUserBudget,
    /// A budget per session that refuses calls without one.
    SessionBudget,
    Capacity,
    /// A Guardrail that blocks requests.
    GuardrailBlock,
    GuardrailMask,
    /// A Guardrail that blocks every response with any text.
    ResponseBlock,
    /// `limitedTo.requestsAtOnce`
    Concurrency,
    /// `--body-memory`
    Memory,
    Ledger,
    AccessLog,
    RequestLog,
    /// A ContentLog for all requests.
    ContentLog,
    /// A ResponseCache for all requests.
    Cache,
}

/// What a column's policy selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    AllCalls,
    /// Only the models that each `Way` leads to.
    Models,
}

/// The header that carries a call's content to the authorization service if the call has no body.
pub(super) const NOTE_HEADER: &str = "x-note";
const ALL_ROLES: &str =
    "System, User, Assistant, ToolDefinition, ToolCall, ToolResult, File, Other, Parameter";
pub(super) const SESSION_HEADER: &str = "agent-session-id";

impl Policy {
    pub(super) fn all() -> Vec<Self> {
        let steps = [
            Step::Processors,
            Step::ModelLimit,
            Step::ObjectIds,
            Step::Slot,
            Step::Budgets,
            Step::Capacity,
            Step::Guardrails,
            Step::ContentLog,
            Step::Cache,
        ];
        let access = Access {
            policy: String::new(),
            resources: Vec::new(),
            jwt: None,
            api_keys: None,
            external: None,
            cors: None,
            authorization: None,
            csrf: None,
        };
        let unconditional = [
            Self::RouteLimit,
            Self::BackendLimit,
            Self::AddressLimit,
            Self::Memory,
            Self::AccessLog,
            Self::RequestLog,
        ];
        steps
            .into_iter()
            .flat_map(Self::of_step)
            .chain(Self::of_access(&access))
            .chain(unconditional)
            .collect()
    }

    fn of_step(step: Step) -> Vec<Self> {
        match step {
            Step::Processors => vec![Self::Processor],
            Step::ModelLimit => vec![Self::ModelLimit],
            // These have no column: `objects` and `isolation` test the owners of IDs, and `--max-running`.
            Step::ObjectIds | Step::Slot => Vec::new(),
            Step::Guardrails => vec![Self::GuardrailBlock, Self::GuardrailMask, Self::ResponseBlock],
            Step::ContentLog => vec![Self::ContentLog],
            Step::Cache => vec![Self::Cache],
            Step::Capacity => vec![Self::Capacity],
            Step::Budgets => vec![
                Self::RequestBudget,
                Self::RateLimit,
                Self::TokenBudget,
                Self::CostBudget,
                Self::EndUserBudget,
                Self::SessionBudget,
                Self::Concurrency,
                Self::Ledger,
            ],
        }
    }

    /// A new field of a SecurityPolicy needs a column, or a reason here.
    const fn of_access(access: &Access) -> [Self; 2] {
        let Access {
            policy: _only_a_name,
            resources: _only_names,
            jwt: _checked_where_a_revoked_key_is,
            api_keys: _also_checked_where_a_revoked_key_is,
            external: _has_a_column,
            cors: _enforced_by_browsers,
            authorization: _checked_where_an_address_limit_is,
            csrf: _checked_with_authorization,
        } = access;
        [Self::Revocation, Self::ExtAuth]
    }

    /// Whether it can be limited to some models.
    pub(super) const fn can_select_models(self) -> bool {
        match self {
            Self::ModelLimit
            | Self::RequestBudget
            | Self::RateLimit
            | Self::TokenBudget
            | Self::CostBudget
            | Self::EndUserBudget
            | Self::SessionBudget
            | Self::GuardrailBlock
            | Self::GuardrailMask
            | Self::ResponseBlock
            | Self::Cache
            | Self::ContentLog => true,
            // A Capacity selects the model that a backend is asked for. The matrix checks that this is never an alias.
            Self::Capacity
            | Self::Revocation
            | Self::RouteLimit
            | Self::BackendLimit
            | Self::AddressLimit
            | Self::ExtAuth
            | Self::Processor
            | Self::Concurrency
            | Self::Memory
            | Self::Ledger
            | Self::AccessLog
            | Self::RequestLog => false,
        }
    }

    /// Its arguments of `tollgate run`.
    pub(super) fn arguments(self) -> &'static [&'static str] {
        if self == Self::Memory { &["--body-memory", "8388608", "--max-body", "4194304"] } else { &[] }
    }

    /// The fields that it adds to each Consumer.
    pub(super) const fn consumer_fields(self, scope: Scope) -> &'static str {
        match self {
            Self::ModelLimit if matches!(scope, Scope::Models) => "limitedTo: {models: ['*-main']}",
            Self::ModelLimit => "limitedTo: {models: ['other-*']}",
            Self::RouteLimit => "limitedTo: {routes: [other]}",
            Self::BackendLimit => "limitedTo: {backendLabels: {region: eu}}",
            Self::AddressLimit => "limitedTo: {addresses: [192.0.2.0/24]}",
            Self::Concurrency => "limitedTo: {requestsAtOnce: 1}",
            Self::EndUserBudget => "trustedForEndUsers: true",
            Self::Revocation
            | Self::ExtAuth
            | Self::Processor
            | Self::RequestBudget
            | Self::RateLimit
            | Self::TokenBudget
            | Self::CostBudget
            | Self::SessionBudget
            | Self::Capacity
            | Self::GuardrailBlock
            | Self::GuardrailMask
            | Self::ResponseBlock
            | Self::Memory
            | Self::Ledger
            | Self::AccessLog
            | Self::RequestLog
            | Self::Cache
            | Self::ContentLog => "",
        }
    }

    /// Adds its resources to `routes`. `service` is the address of the authorization service or the processor.
    pub(super) fn add_to(self, routes: &str, scope: Scope, service: std::net::SocketAddr) -> String {
        let selection = match scope {
            Scope::AllCalls => String::new(),
            Scope::Models => format!("match: {{models: ['{REACHED_MODELS}']}}, "),
        };
        let policy = |kind, name, spec: &str| resource(kind, name, &format!("{selection}{spec}"));
        let budget = |spec: &str| routes.to_owned() + &policy("Budget", "each", spec);
        let guardrail = |fields: &str| {
            routes.to_owned() + &policy("Guardrail", "all", &format!("rules: [{{name: word, {fields}}}]"))
        };
        let requests = format!("unit: requests, limit: {BATCH_LINES}");
        let lifetime = "window: {lifetime: true}";
        match self {
            Self::RequestBudget => budget(&format!("per: [consumer], {requests}, {lifetime}")),
            Self::RateLimit => budget(&format!("per: [consumer], {requests}, window: {{rolling: 59m}}")),
            Self::TokenBudget => {
                budget(&format!("per: [consumer], unit: totalTokens, limit: 500000, {lifetime}"))
            }
            Self::CostBudget => budget(&format!("per: [consumer], limit: 0.5 USD, {lifetime}")),
            Self::EndUserBudget => {
                // Enough for the two batches of a cell.
                budget(&format!("per: [endUser], unit: requests, limit: {}, {lifetime}", 2 * BATCH_LINES))
            }
            Self::SessionBudget => budget(&format!(
                "per: [session], sessions: {{withoutSession: Refuse}}, {requests}, {lifetime}"
            )),
            Self::Capacity => {
                routes.to_owned()
                    + &resource(
                        "Capacity",
                        "all",
                        "match: {backends: ['*']}, limits: {concurrency: 1}, maxWait: 0s",
                    )
            }
            Self::GuardrailBlock => guardrail(&format!("patterns: [{DENIED}]")),
            Self::GuardrailMask => guardrail(&format!("patterns: [{DENIED}], action: Mask")),
            // Some responses, such as an empty list, have nothing but parameters.
            Self::ResponseBlock => {
                guardrail(&format!("patterns: ['.+'], applyTo: Responses, roles: [{ALL_ROLES}]"))
            }
            Self::ContentLog => routes.to_owned() + &policy("ContentLog", "all", "") + &content_reader(""),
            Self::Cache => routes.to_owned() + &policy("ResponseCache", "all", ""),
            Self::ExtAuth => with_ext_auth(routes) + &backend("auth", service),
            Self::Processor => {
                let mode = "processingMode: {request: {body: Buffered}, response: {}}";
                routes.to_owned() + &server::policy("check", "kind: Gateway, name: tollgate", service, mode)
            }
            Self::Revocation
            | Self::ModelLimit
            | Self::RouteLimit
            | Self::BackendLimit
            | Self::AddressLimit
            | Self::Concurrency
            | Self::Memory
            | Self::Ledger
            | Self::AccessLog
            | Self::RequestLog => routes.to_owned(),
        }
    }
}

/// An MCPRoute has a policy of its own.
fn with_ext_auth(routes: &str) -> String {
    let service = "http: {backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: auth}]}";
    let shown = format!("headersToExtAuth: [{NOTE_HEADER}], bodyToExtAuth: {{maxRequestBytes: 65536}}");
    let ext_auth = format!("extAuth: {{{service}, {shown}, timeout: 55s}}");
    let target = "targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}]";
    let tools = "{name: tools}\nspec: {";
    routes.replace(tools, &format!("{tools}securityPolicy: {{{ext_auth}}}, "))
        + &resource("SecurityPolicy", "external", &format!("{target}, {ext_auth}"))
}
