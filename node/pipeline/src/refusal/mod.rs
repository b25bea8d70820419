//! Every reason to refuse a request, and its mapping to an HTTP error response.
//!
//! Messages are for clients: they state what was expected and what was received. They never contain a secret, an
//! upstream address or details of this machine.

pub mod budget;

pub(crate) mod budget_state;
pub mod capacity;
pub mod guardrail;
pub mod processor;
mod record;

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use tollgate_api::endpoint::Dialect;
use tollgate_api::error::{ApiError, ErrorKind, Malformed, Untranslatable};
use tollgate_api::limit_refusal::LimitRefusal;
use tollgate_api::mcp::JsonRpcError;
use tollgate_config::people::Inactive;
use tollgate_crds::{Forbidden, KeyRecord};
use tollgate_runtime::clock;
use tollgate_telemetry::context::RequestContext;

use crate::pools::{Full, Resource, Shortage};
use budget::{BudgetRefusal, Unavailable};

/// The OpenAI and Anthropic SDKs follow this header instead of deciding by the status code.
pub(crate) const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

/// The max length of a client's ID in a message.
const MAX_QUOTED_CHARS: usize = 256;

/// The reason why a request is not served. `Display` is the error message for the client.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "unknown path {path}; supported paths include /v1/chat/completions, /v1/completions, \
         /v1/embeddings, /v1/responses, /v1/messages, /v1/files, /v1/audio/…, /v1/images/… and /v1/models"
    )]
    UnknownPath { path: String },
    /// The request's host belongs to a different listener than the connection's SNI.
    #[error("host {host} does not match this connection's TLS server name; open a new connection")]
    Misdirected { host: String },
    #[error("{path} requires {expected}, got {got}")]
    WrongMethod { got: String, path: String, expected: Method },
    /// Clients such as Codex fall back to HTTP when their WebSocket handshake gets 426.
    #[error(
        "expected a WebSocket handshake over HTTP/1.1, with Sec-WebSocket-Key and Sec-WebSocket-Version 13"
    )]
    NoWebSocket,
    #[error("requests from a web page of another origin need a CORS policy that allows that origin")]
    ForeignOrigin,
    #[error("unsupported content-encoding {encoding}; send the body as gzip or uncompressed")]
    UnsupportedEncoding { encoding: String },
    #[error("the request body is larger than the limit of {limit} bytes")]
    TooLarge { limit: usize },
    #[error(
        "the conversation is too long: with the earlier turns and items that the request refers to, it exceeds the \
         limit of {limit} bytes; start a new conversation, for example from a summary"
    )]
    ConversationTooLong { limit: usize },
    #[error("the complete request body was not received within {} s", .timeout.as_secs())]
    BodyTimeout { timeout: Duration },
    #[error("could not read the request body: {reason}")]
    UnreadableBody { reason: String },
    #[error("{0}")]
    Malformed(Malformed),
    #[error("no route serves the model `{model}`; GET /v1/models lists the available models")]
    UnknownModel { model: String },
    /// Clients get the same status and code as for an unknown model. The usual cause is a switch to HTTPS.
    #[error(
        "no route serves the model `{model}`, because no Gateway accepts plain HTTP for this host and port; \
         check whether the URL needs https"
    )]
    NoHttpListener { model: String },
    /// The object does not exist, or belongs to somebody else. The client must not learn which.
    #[error("no object with ID `{id}` was found")]
    UnknownObject { id: String, param: Option<String> },
    #[error(
        "the item `{id}` is no longer available; send the item itself, which most SDKs do if `store` is false"
    )]
    UnknownItem { id: String },
    /// No usable backend can store this kind of object, such as `files` or `batches`.
    #[error("{}", no_storage_message(.collection, .model.as_deref()))]
    NoStorage { collection: &'static str, model: Option<String> },
    #[error("route {route} has no usable backend; see the route's status for details")]
    NoBackend { route: String },
    #[error("{0}")]
    Untranslatable(Untranslatable),
    #[error("missing header {header}: this model requires your own provider API key")]
    MissingCredential { header: HeaderName },
    #[error("missing API key; send it in the Authorization (Bearer), x-api-key or api-key header")]
    NoKey,
    #[error("invalid API key")]
    UnknownKey,
    #[error("the API key {} has expired", .0.key)]
    ExpiredKey(Box<KeyRecord>),
    /// The user's access has lapsed or ended. The record identifies the client, if it is known.
    #[error("{0}")]
    Inactive(Inactive, Option<Box<KeyRecord>>),
    /// The client is authenticated, but not allowed to use this model, route or Gateway.
    #[error("{}", forbidden_message(.caller, *.scope, .model))]
    Forbidden { caller: String, scope: Forbidden, model: String },
    /// The request's address or a SecurityPolicy's `authorization` forbids it.
    #[error("{reason}")]
    Denied { reason: String, client: Option<Box<KeyRecord>> },
    /// The client gets the response of the external authorization service.
    #[error("the authorization service denied the request")]
    ExternalAuthDenied { status: StatusCode, headers: Box<HeaderMap>, body: Bytes },
    #[error("the authorization service failed")]
    ExternalAuthFailed { status: StatusCode },
    #[error("{0}")]
    Processor(Box<processor::ProcessorRefusal>),
    #[error("missing token; send a JWT in the Authorization (Bearer) header")]
    NoToken,
    #[error("invalid token: {reason}")]
    BadToken { reason: &'static str },
    #[error("invalid client certificate: {reason}")]
    BadCertificate { reason: String },
    #[error("cannot verify the token: the JWKS of {issuer} is unavailable; try again")]
    JwksUnavailable { issuer: String },
    #[error("{0}")]
    Budget(BudgetRefusal),
    /// One of the node's own limits is reached, such as memory or connections.
    #[error("{0}")]
    Full(Full),
    #[error("{0}")]
    Guardrail(Box<guardrail::GuardrailRefusal>),
    /// The provider's capacity is used up, and the request cannot wait for it.
    #[error("{0}")]
    NoCapacity(Box<capacity::NoCapacity>),
    /// The node is shutting down, and cannot wait for the request or finish its response.
    #[error("this node is draining; try again")]
    Draining,
    /// The node has founded a cluster, perhaps by accident, and waits for an operator.
    #[error("this node does not serve until an operator confirms its new cluster; try again")]
    Unconfirmed,
    /// The node has not received the cluster's configuration yet.
    #[error("this node has no configuration yet; try again")]
    NoConfiguration,
    #[error("ContentLog {policy} must store this request, and cannot now; try again")]
    NotRecorded { policy: String },
    #[error(
        "ContentLog {policy} must store this request, and the caller's `limitedTo` forbids that on this node"
    )]
    NotRecordedHere { policy: String },
    #[error("the response is not in the cache, and the request has `Cache-Control: only-if-cached`")]
    NotCached,
    #[error("backend {backend} could not be reached: {reason}")]
    Unreachable { backend: String, reason: &'static str },
    #[error("backend {backend} could not be reached: {reason}")]
    McpUnreachable { backend: String, reason: String },
    /// The connection ended between the request and its response.
    #[error("backend {backend} may have processed the request: {reason}")]
    Interrupted { backend: String, reason: String },
    #[error("backend {backend} rejected the gateway's credential; contact the gateway operator")]
    CredentialRejected { backend: String },
    #[error("backend {backend} has no ready endpoint; try again")]
    NoEndpoint { backend: String },
    #[error("an operator has disabled the backends of route {route}; try again later")]
    Disabled { route: String },
    #[error("backend {backend} did not respond within {} ms", .timeout.as_millis())]
    UpstreamTimeout { backend: String, timeout: Duration },
    #[error("backend {backend} returned an invalid response: {reason}")]
    InvalidResponse { backend: String, reason: String },
    /// An error response from the upstream, already translated to the client's dialect.
    #[error("the backend responded with status {status}")]
    Upstream { status: StatusCode, headers: Box<HeaderMap>, body: Bytes },
    /// The query string of a model list request is invalid.
    #[error("{}", .0.message)]
    BadQuery(Box<ApiError>),
    /// The upstream reported an error inside a 200 response, before the client received any output.
    #[error("{}", .0.message)]
    EarlyStreamError(Box<ApiError>),
    /// An MCP message is invalid, or names something that does not exist.
    #[error("{}", .0.message)]
    Mcp(Box<JsonRpcError>),
    /// An MCPRoute's authorization rules deny the message. A token with `scopes` would be allowed.
    #[error("{message}")]
    McpForbidden { message: String, scopes: Vec<String> },
    /// An MCP server asks the client for another token. `challenge` is its `WWW-Authenticate` header.
    #[error("the MCP server {backend} did not accept your token; sign in to it")]
    McpChallenge { backend: String, status: StatusCode, challenge: String },
    /// The user must sign in to an MCP server. `response` is a JSON-RPC response that asks for it, if the client can.
    #[error("{message}")]
    McpSignIn { message: String, response: Option<Bytes> },
}

impl From<JsonRpcError> for Refusal {
    fn from(rpc_error: JsonRpcError) -> Self {
        Self::Mcp(Box::new(rpc_error))
    }
}

impl From<Inactive> for Refusal {
    fn from(reason: Inactive) -> Self {
        Self::Inactive(reason, None)
    }
}

impl From<Full> for Refusal {
    fn from(full: Full) -> Self {
        Self::Full(full)
    }
}

impl From<Unavailable> for Refusal {
    fn from(cause: Unavailable) -> Self {
        Self::Budget(cause.into())
    }
}

impl From<BudgetRefusal> for Refusal {
    fn from(refusal: BudgetRefusal) -> Self {
        Self::Budget(refusal)
    }
}

impl Refusal {
    pub(crate) fn unknown_item(id: &str) -> Self {
        Self::UnknownItem { id: id.chars().take(MAX_QUOTED_CHARS).collect() }
    }

    pub fn unknown_object(id: &str, param: Option<&str>) -> Self {
        Self::UnknownObject {
            id: id.chars().take(MAX_QUOTED_CHARS).collect(),
            param: param.map(str::to_owned),
        }
    }

    /// Builds the error response in the client's dialect, with the headers that control SDK retries.
    pub fn into_response(self, dialect: Dialect, context: &mut RequestContext) -> Response<Bytes> {
        self.record(context);
        if let Some(response) = self.immediate_response() {
            return response.clone();
        }
        let (.., retry) = self.status_kind_and_retry();

        // A budget's refusal also reports the budget's state, and when a retry could succeed.
        let budget_refusal = if let Self::Budget(refusal) = &self { Some(refusal) } else { None };
        let state = budget_refusal.and_then(BudgetRefusal::state).cloned();
        let wait = budget_refusal.and_then(BudgetRefusal::wait);
        let is_spent = matches!(budget_refusal, Some(BudgetRefusal::Exhausted(_)));

        // The response of a backend or an authorization service is passed on. The gateway renders all other errors.
        let (status, headers, body) = if let Self::Upstream { status, headers, body }
        | Self::ExternalAuthDenied { status, headers, body } = self
        {
            (status, *headers, body)
        } else {
            let error = self.into_error();
            let limit = state.as_ref().map(|state| LimitRefusal { name: state.name(), wait, is_spent });
            let body = match limit {
                Some(limit) => limit.render(&error, dialect, context.request_id()),
                None => error.render(dialect, context.request_id()),
            };
            (error.status, HeaderMap::new(), body)
        };

        let mut response = Response::new(body);
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        if let Some(state) = state {
            state.write_headers(dialect, clock::unix_ms(), response.headers_mut());
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        match retry {
            Retry::ByStatus => {}
            Retry::After(after) => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from(budget::ceil_seconds(after)));
            }
            Retry::Never => {
                headers.insert(SHOULD_RETRY, HeaderValue::from_static("false"));
            }
        }
        response
    }

    /// Whether the response tells the client that the same request may succeed later.
    pub(crate) fn is_retryable(&self) -> bool {
        if let Self::Upstream { headers, .. } = self
            && headers.get(SHOULD_RETRY).is_some_and(|value| value == "false")
        {
            return false;
        }
        let (status, _, retry) = self.status_kind_and_retry();
        // These are the statuses for a timeout, a rate limit and a server error.
        !matches!(retry, Retry::Never) && matches!(status.as_u16(), 408 | 429 | 500..)
    }

    /// A fixed label for logs and metrics. It contains no client input.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::UnknownPath { .. } => "unknown_path",
            Self::Misdirected { .. } => "misdirected",
            Self::WrongMethod { .. } => "wrong_method",
            Self::NoWebSocket => "no_websocket",
            Self::ForeignOrigin => "foreign_origin",
            Self::UnsupportedEncoding { .. } => "encoded_body",
            Self::TooLarge { .. }
            | Self::ConversationTooLong { .. }
            | Self::Full(Full { shortage: Shortage::Never { .. }, .. }) => "too_large",
            Self::BodyTimeout { .. } => "body_timeout",
            Self::UnreadableBody { .. } => "broken_body",
            Self::Malformed(_) => "malformed",
            Self::UnknownModel { .. } | Self::NoHttpListener { .. } => "unknown_model",
            Self::UnknownObject { .. } | Self::UnknownItem { .. } => "unknown_object",
            Self::NoStorage { .. } => "no_storage",
            Self::NoBackend { .. } => "no_backend",
            Self::Untranslatable(_) => "untranslatable",
            Self::MissingCredential { .. } => "missing_credential",
            Self::NoKey => "no_key",
            Self::UnknownKey => "unknown_key",
            Self::ExpiredKey(_) => "expired_key",
            Self::Inactive(Inactive::Lapsed, _) => "lapsed_key",
            Self::Inactive(Inactive::Suspended, _) => "suspended_key",
            Self::Inactive(Inactive::Offboarded | Inactive::Ended, _) => "offboarded",
            Self::Forbidden { .. } => "barred",
            Self::Denied { .. } => "denied",
            Self::ExternalAuthDenied { .. } => "ext_auth_denied",
            Self::ExternalAuthFailed { .. } => "ext_auth_failed",
            Self::Processor(refusal) => refusal.name(),
            Self::NoToken => "no_token",
            Self::BadToken { .. } => "bad_token",
            Self::BadCertificate { .. } => "bad_certificate",
            Self::JwksUnavailable { .. } => "no_key_set",
            Self::Budget(refusal) => refusal.name(),
            Self::Full(Full { resource: Resource::Memory, .. }) => "no_room",
            Self::Full(_) => "busy",
            Self::Guardrail(refusal) => refusal.reason(),
            Self::NoCapacity(_) => "no_capacity",
            Self::NotCached => "not_cached",
            Self::Draining => "draining",
            Self::Unconfirmed => "unconfirmed_cluster",
            Self::NoConfiguration => "no_configuration",
            Self::NotRecorded { .. } | Self::NotRecordedHere { .. } => "content_log_full",
            Self::Unreachable { .. } | Self::McpUnreachable { .. } | Self::Interrupted { .. } => {
                "unreachable"
            }
            Self::CredentialRejected { .. } => "credential_not_taken",
            Self::NoEndpoint { .. } => "no_endpoint",
            Self::Disabled { .. } => "backend_disabled",
            Self::UpstreamTimeout { .. } => "upstream_timeout",
            Self::InvalidResponse { .. } => "broken_answer",
            Self::Upstream { .. } | Self::McpChallenge { .. } => "upstream_error",
            Self::BadQuery(_) => "bad_query",
            Self::EarlyStreamError(_) => "failed_at_once",
            Self::Mcp(_) => "mcp_fault",
            Self::McpForbidden { .. } => "forbidden",
            Self::McpSignIn { .. } => "mcp_sign_in_needed",
        }
    }

    /// The HTTP status of the response.
    pub fn status(&self) -> StatusCode {
        let (status, ..) = self.status_kind_and_retry();
        status
    }

    /// Converts the refusal to a dialect-independent error.
    pub fn into_error(self) -> ApiError {
        if let Self::BadQuery(error) | Self::EarlyStreamError(error) = self {
            return *error;
        }
        let (status, kind, _) = self.status_kind_and_retry();
        let mut error =
            ApiError { status, kind, message: self.to_string(), code: None, param: None, details: None };
        // Some refusals have an error code that clients look for, or name the request parameter that is at fault.
        if matches!(self, Self::UnknownModel { .. } | Self::NoHttpListener { .. }) {
            error.code = Some("model_not_found".to_owned());
            error.param = Some("model".to_owned());
        } else if let Self::Guardrail(refusal) = &self
            && refusal.is_block()
        {
            error.code = Some("content_filter".to_owned());
            error.param = refusal.param();
        } else if let Self::UnknownObject { param, .. } | Self::Untranslatable(Untranslatable { param, .. }) =
            self
        {
            error = error.with_refused_param(param);
        } else if let Self::Malformed(Malformed { param, .. }) = self {
            error.param = param;
        }
        error
    }

    /// Maps each refusal to its HTTP status, error type and retry advice.
    fn status_kind_and_retry(&self) -> (StatusCode, ErrorKind, Retry) {
        use ErrorKind as Kind;
        use Retry::{After, ByStatus, Never};
        use StatusCode as Code;
        match self {
            Self::UnknownPath { .. }
            | Self::UnknownModel { .. }
            | Self::NoHttpListener { .. }
            | Self::UnknownObject { .. }
            | Self::UnknownItem { .. }
            | Self::NoStorage { .. } => (Code::NOT_FOUND, Kind::NotFound, Never),
            Self::Misdirected { .. } => (Code::MISDIRECTED_REQUEST, Kind::InvalidRequest, Never),
            Self::WrongMethod { .. } => (Code::METHOD_NOT_ALLOWED, Kind::InvalidRequest, Never),
            Self::NoWebSocket => (Code::UPGRADE_REQUIRED, Kind::InvalidRequest, Never),
            Self::UnsupportedEncoding { .. } => (Code::UNSUPPORTED_MEDIA_TYPE, Kind::InvalidRequest, Never),
            Self::TooLarge { .. }
            | Self::ConversationTooLong { .. }
            | Self::Full(Full { shortage: Shortage::Never { .. }, .. }) => {
                (Code::PAYLOAD_TOO_LARGE, Kind::TooLarge, Never)
            }
            Self::BodyTimeout { .. } => (Code::REQUEST_TIMEOUT, Kind::Timeout, ByStatus),
            Self::UnreadableBody { .. } => (Code::BAD_REQUEST, Kind::InvalidRequest, ByStatus),
            Self::Malformed(_) => (Code::BAD_REQUEST, Kind::InvalidRequest, Never),
            Self::NoBackend { .. } => (Code::INTERNAL_SERVER_ERROR, Kind::Internal, Never),
            Self::Untranslatable(_) => (Code::UNPROCESSABLE_ENTITY, Kind::InvalidRequest, Never),
            Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey(_)
            | Self::Inactive(..)
            | Self::NoToken
            | Self::BadCertificate { .. }
            | Self::BadToken { .. } => (Code::UNAUTHORIZED, Kind::Authentication, Never),
            Self::Forbidden { .. }
            | Self::Denied { .. }
            | Self::McpForbidden { .. }
            | Self::ForeignOrigin => (Code::FORBIDDEN, Kind::Permission, Never),
            Self::ExternalAuthDenied { status, .. } | Self::ExternalAuthFailed { status } => {
                (*status, Kind::Permission, ByStatus)
            }
            Self::Processor(refusal) => refusal.status_kind_and_retry(),
            Self::McpChallenge { status, .. } => (*status, Kind::Upstream, Never),
            Self::McpSignIn { .. } => (Code::FAILED_DEPENDENCY, Kind::Permission, Never),
            Self::Mcp(rpc_error) => (rpc_error.status, Kind::InvalidRequest, Never),
            Self::Full(_)
            | Self::JwksUnavailable { .. }
            | Self::NotRecorded { .. }
            | Self::NotRecordedHere { .. }
            | Self::Draining
            | Self::Unconfirmed
            | Self::NoConfiguration => {
                (Code::SERVICE_UNAVAILABLE, Kind::Overloaded, After(Duration::from_secs(1)))
            }
            Self::Guardrail(refusal) => refusal.status_kind_and_retry(),
            Self::NoCapacity(refusal) => {
                (Code::TOO_MANY_REQUESTS, Kind::RateLimited, After(refusal.retry_after))
            }
            Self::NoEndpoint { .. } | Self::Disabled { .. } => {
                (Code::SERVICE_UNAVAILABLE, Kind::Overloaded, ByStatus)
            }
            Self::Budget(refusal) => {
                let (status, kind) = refusal.status_and_kind();
                (status, kind, refusal.retry_after().map_or(Never, After))
            }
            Self::Unreachable { .. }
            | Self::McpUnreachable { .. }
            | Self::Interrupted { .. }
            | Self::InvalidResponse { .. } => (Code::BAD_GATEWAY, Kind::Upstream, ByStatus),
            Self::CredentialRejected { .. } => (Code::BAD_GATEWAY, Kind::Upstream, Never),
            Self::NotCached => (Code::GATEWAY_TIMEOUT, Kind::NotFound, Never), // RFC 9111, section 5.2.1.7
            Self::UpstreamTimeout { .. } => (Code::GATEWAY_TIMEOUT, Kind::Timeout, ByStatus),
            Self::Upstream { status, .. } => (*status, Kind::Upstream, ByStatus),
            Self::BadQuery(error) => (error.status, error.kind, Never),
            Self::EarlyStreamError(error) => (error.status, error.kind, ByStatus),
        }
    }
}

fn no_storage_message(collection: &str, model: Option<&str>) -> String {
    let message = format!("no route that you may use has a backend that stores {collection} for this API");
    match model {
        Some(model) => format!("{message} and serves the model `{model}`"),
        None => message,
    }
}

fn forbidden_message(caller: &str, scope: Forbidden, model: &str) -> String {
    match scope {
        Forbidden::Model if !model.is_empty() => {
            format!("{caller} is not allowed to use the model `{model}`")
        }
        Forbidden::Model | Forbidden::Route => format!("{caller} is not allowed to use this route"),
        Forbidden::Backend => {
            format!(
                "no backend that could serve this request is within \
                 the `limitedTo.backends` and `limitedTo.backendLabels` of {caller}"
            )
        }
        Forbidden::Gateway => format!("{caller} is not allowed to use this Gateway"),
    }
}

/// The retry advice for the client.
enum Retry {
    /// Send no retry header. The client decides by the status code.
    ByStatus,
    After(Duration),
    Never,
}
