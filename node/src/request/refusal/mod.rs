//! Every reason to refuse a request, and its mapping to an HTTP error response.
//!
//! Messages are for clients: they state what was expected and what was received. They never contain a secret, an
//! upstream address or details of this machine.

pub(super) mod budget;
pub(super) mod budget_state;

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use tollgate_api::endpoint::Dialect;
use tollgate_api::error::{ApiError, ErrorKind, Malformed, Untranslatable};
use tollgate_api::mcp::JsonRpcError;
use tollgate_crds::Forbidden;
use tollgate_runtime::clock;

use super::stream::ResponseBody;
use crate::telemetry::context::{EndReason, FailedAttempt, RequestContext};
use budget::BudgetRefusal;

/// The OpenAI and Anthropic SDKs follow this header instead of deciding by the status code.
pub(crate) const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

/// The reason why a request is not served.
#[derive(Debug)]
pub(crate) enum Refusal {
    UnknownPath {
        path: String,
    },
    /// The request's host belongs to a different listener than the connection's SNI.
    Misdirected {
        host: String,
    },
    WrongMethod {
        got: String,
        path: String,
        expected: Method,
    },
    /// Clients such as Codex fall back to HTTP when their WebSocket handshake gets 426.
    NoWebSocket,
    UnsupportedEncoding {
        encoding: String,
    },
    TooLarge {
        limit: usize,
    },
    BodyTimeout {
        timeout: Duration,
    },
    UnreadableBody {
        reason: String,
    },
    Malformed(Malformed),
    UnknownModel {
        model: String,
    },
    NoBackend {
        route: String,
    },
    Untranslatable(Untranslatable),
    MissingCredential {
        header: HeaderName,
    },
    /// The request has no API key.
    NoKey,
    UnknownKey,
    ExpiredKey {
        key: String,
    },
    /// The client is authenticated, but not allowed to use this model, route or Gateway.
    Forbidden {
        caller: String,
        scope: Forbidden,
        model: String,
    },
    NoToken,
    BadToken {
        reason: &'static str,
    },
    /// The issuer's JWKS is unavailable, so its tokens cannot be verified.
    JwksUnavailable {
        issuer: String,
    },
    /// A budget refused the request.
    Budget(BudgetRefusal),
    Busy {
        limit: u64,
    },
    BodyMemoryFull {
        limit: usize,
    },
    Unreachable {
        backend: String,
        reason: &'static str,
    },
    /// The backend rejected the gateway's credential.
    CredentialRejected {
        backend: String,
    },
    /// The backend has no ready endpoint.
    NoEndpoint {
        backend: String,
    },
    UpstreamTimeout {
        backend: String,
        timeout: Duration,
    },
    InvalidResponse {
        backend: String,
        reason: String,
    },
    /// An error response from the upstream, already translated to the client's dialect.
    Upstream {
        status: StatusCode,
        headers: Box<HeaderMap>,
        body: Bytes,
    },
    BadQuery(ApiError),
    /// The upstream's stream reported an error before any output.
    EarlyStreamError(ApiError),
    /// An MCP message is invalid, or names something that does not exist.
    Mcp(Box<JsonRpcError>),
    /// An MCPRoute's authorization rules deny the message. A token with `scopes` would be allowed.
    McpForbidden {
        message: String,
        scopes: Vec<String>,
    },
}

impl From<JsonRpcError> for Refusal {
    fn from(rpc_error: JsonRpcError) -> Self {
        Self::Mcp(Box::new(rpc_error))
    }
}

impl From<BudgetRefusal> for Refusal {
    fn from(refusal: BudgetRefusal) -> Self {
        Self::Budget(refusal)
    }
}

impl Refusal {
    /// Builds the error response in the client's dialect, with the headers that control SDK retries.
    pub(crate) fn into_response(
        self,
        dialect: Dialect,
        context: &mut RequestContext,
    ) -> Response<ResponseBody> {
        self.record(context);
        let retry = self.retry();
        let state = if let Self::Budget(refusal) = &self { refusal.state().cloned() } else { None };
        let (status, headers, body) = if let Self::Upstream { status, headers, body } = self {
            (status, *headers, body)
        } else {
            let error = self.into_error();
            let body = error.render(dialect, context.request_id());
            (error.status, HeaderMap::new(), body)
        };
        let mut response = Response::new(ResponseBody::from_bytes(body));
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

    /// Records this refusal as the request's outcome.
    pub(crate) fn record(&self, context: &mut RequestContext) {
        context.end = EndReason::Refused(self.name());
        context.budget = self.budget().or(context.budget.take());
        context.client_message = self.message();
    }

    /// Records that this refusal made the request skip `candidate`.
    pub(crate) fn record_failover(&self, candidate: usize, context: &mut RequestContext) {
        let (reason, message, budget) = (self.name(), self.message(), self.budget());
        context.failed_attempts.push(FailedAttempt {
            at: Instant::now(),
            candidate,
            reason,
            message,
            budget,
        });
    }

    fn budget(&self) -> Option<String> {
        if let Self::Budget(refusal) = self { refusal.budget().map(str::to_owned) } else { None }
    }

    /// A fixed label for logs and metrics. It contains no client input.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::UnknownPath { .. } => "unknown_path",
            Self::Misdirected { .. } => "misdirected",
            Self::WrongMethod { .. } => "wrong_method",
            Self::NoWebSocket => "no_websocket",
            Self::UnsupportedEncoding { .. } => "encoded_body",
            Self::TooLarge { .. } => "too_large",
            Self::BodyTimeout { .. } => "body_timeout",
            Self::UnreadableBody { .. } => "broken_body",
            Self::Malformed(_) => "malformed",
            Self::UnknownModel { .. } => "unknown_model",
            Self::NoBackend { .. } => "no_backend",
            Self::Untranslatable(_) => "untranslatable",
            Self::MissingCredential { .. } => "missing_credential",
            Self::NoKey => "no_key",
            Self::UnknownKey => "unknown_key",
            Self::ExpiredKey { .. } => "expired_key",
            Self::Forbidden { .. } => "barred",
            Self::NoToken => "no_token",
            Self::BadToken { .. } => "bad_token",
            Self::JwksUnavailable { .. } => "no_key_set",
            Self::Budget(refusal) => refusal.name(),
            Self::Busy { .. } => "busy",
            Self::BodyMemoryFull { .. } => "no_room",
            Self::Unreachable { .. } => "unreachable",
            Self::CredentialRejected { .. } => "credential_not_taken",
            Self::NoEndpoint { .. } => "no_endpoint",
            Self::UpstreamTimeout { .. } => "upstream_timeout",
            Self::InvalidResponse { .. } => "broken_answer",
            Self::Upstream { .. } => "upstream_error",
            Self::BadQuery(_) => "bad_query",
            Self::EarlyStreamError(_) => "failed_at_once",
            Self::Mcp(_) => "mcp_fault",
            Self::McpForbidden { .. } => "forbidden",
        }
    }

    fn retry(&self) -> Retry {
        match self {
            Self::Busy { .. } | Self::BodyMemoryFull { .. } | Self::JwksUnavailable { .. } => {
                Retry::After(Duration::from_secs(1))
            }
            Self::Budget(refusal) => refusal.retry_after().map_or(Retry::Never, Retry::After),
            Self::UnknownPath { .. }
            | Self::Misdirected { .. }
            | Self::WrongMethod { .. }
            | Self::NoWebSocket
            | Self::UnsupportedEncoding { .. }
            | Self::TooLarge { .. }
            | Self::Malformed(_)
            | Self::UnknownModel { .. }
            | Self::NoBackend { .. }
            | Self::Untranslatable(_)
            | Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey { .. }
            | Self::Forbidden { .. }
            | Self::CredentialRejected { .. }
            | Self::NoToken
            | Self::BadToken { .. }
            | Self::Mcp(_)
            | Self::McpForbidden { .. }
            | Self::BadQuery(_) => Retry::Never,
            Self::BodyTimeout { .. }
            | Self::UnreadableBody { .. }
            | Self::Unreachable { .. }
            | Self::NoEndpoint { .. }
            | Self::UpstreamTimeout { .. }
            | Self::InvalidResponse { .. }
            | Self::EarlyStreamError(_)
            | Self::Upstream { .. } => Retry::ByStatus,
        }
    }

    /// Converts the refusal to a dialect-independent error.
    pub(crate) fn into_error(self) -> ApiError {
        let (status, kind) = self.status_and_kind();
        let error = ApiError { status, kind, message: self.message(), code: None, param: None };
        match self {
            Self::Malformed(Malformed { param, .. }) | Self::Untranslatable(Untranslatable { param, .. }) => {
                ApiError { param, ..error }
            }
            Self::UnknownModel { .. } => ApiError {
                code: Some("model_not_found".to_owned()),
                param: Some("model".to_owned()),
                ..error
            },
            Self::BadQuery(error) | Self::EarlyStreamError(error) => error,
            Self::UnknownPath { .. }
            | Self::Misdirected { .. }
            | Self::WrongMethod { .. }
            | Self::NoWebSocket
            | Self::UnsupportedEncoding { .. }
            | Self::TooLarge { .. }
            | Self::BodyTimeout { .. }
            | Self::UnreadableBody { .. }
            | Self::NoBackend { .. }
            | Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey { .. }
            | Self::Forbidden { .. }
            | Self::CredentialRejected { .. }
            | Self::NoToken
            | Self::BadToken { .. }
            | Self::JwksUnavailable { .. }
            | Self::Budget(_)
            | Self::Busy { .. }
            | Self::BodyMemoryFull { .. }
            | Self::Unreachable { .. }
            | Self::NoEndpoint { .. }
            | Self::UpstreamTimeout { .. }
            | Self::InvalidResponse { .. }
            | Self::Mcp(_)
            | Self::McpForbidden { .. }
            | Self::Upstream { .. } => error,
        }
    }

    /// Maps each refusal to its HTTP status and error type.
    fn status_and_kind(&self) -> (StatusCode, ErrorKind) {
        use ErrorKind as Kind;
        use StatusCode as Code;
        match self {
            Self::UnknownPath { .. } | Self::UnknownModel { .. } => (Code::NOT_FOUND, Kind::NotFound),
            Self::Misdirected { .. } => (Code::MISDIRECTED_REQUEST, Kind::InvalidRequest),
            Self::WrongMethod { .. } => (Code::METHOD_NOT_ALLOWED, Kind::InvalidRequest),
            Self::NoWebSocket => (Code::UPGRADE_REQUIRED, Kind::InvalidRequest),
            Self::UnsupportedEncoding { .. } => (Code::UNSUPPORTED_MEDIA_TYPE, Kind::InvalidRequest),
            Self::TooLarge { .. } => (Code::PAYLOAD_TOO_LARGE, Kind::TooLarge),
            Self::BodyTimeout { .. } => (Code::REQUEST_TIMEOUT, Kind::Timeout),
            Self::UnreadableBody { .. } | Self::Malformed(_) => (Code::BAD_REQUEST, Kind::InvalidRequest),
            Self::NoBackend { .. } => (Code::INTERNAL_SERVER_ERROR, Kind::Internal),
            Self::Untranslatable(_) => (Code::UNPROCESSABLE_ENTITY, Kind::InvalidRequest),
            Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey { .. }
            | Self::NoToken
            | Self::BadToken { .. } => (Code::UNAUTHORIZED, Kind::Authentication),
            Self::Forbidden { .. } | Self::McpForbidden { .. } => (Code::FORBIDDEN, Kind::Permission),
            Self::Mcp(rpc_error) => (rpc_error.status, Kind::InvalidRequest),
            Self::Busy { .. }
            | Self::BodyMemoryFull { .. }
            | Self::JwksUnavailable { .. }
            | Self::NoEndpoint { .. } => (Code::SERVICE_UNAVAILABLE, Kind::Overloaded),
            Self::Budget(refusal) => refusal.status_and_kind(),
            Self::Unreachable { .. } | Self::InvalidResponse { .. } | Self::CredentialRejected { .. } => {
                (Code::BAD_GATEWAY, Kind::Upstream)
            }
            Self::UpstreamTimeout { .. } => (Code::GATEWAY_TIMEOUT, Kind::Timeout),
            Self::Upstream { status, .. } => (*status, Kind::Upstream),
            Self::BadQuery(error) | Self::EarlyStreamError(error) => (error.status, error.kind),
        }
    }

    /// The error message for the client.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::UnknownPath { path } => format!(
                "unknown path {path}; supported paths include /v1/chat/completions, /v1/completions, \
                 /v1/embeddings, /v1/responses, /v1/messages, /v1/audio/…, /v1/images/… and /v1/models"
            ),
            Self::Misdirected { host } => {
                format!("host {host} does not match this connection's TLS server name; open a new connection")
            }
            Self::WrongMethod { got, path, expected } => format!("{path} requires {expected}, got {got}"),
            Self::NoWebSocket => "WebSocket is not supported on this path; use HTTP POST".to_owned(),
            Self::UnsupportedEncoding { encoding } => {
                format!("unsupported content-encoding {encoding}; send the body as gzip or uncompressed")
            }
            Self::TooLarge { limit } => format!("the request body is larger than the limit of {limit} bytes"),
            Self::BodyTimeout { timeout } => {
                format!("the complete request body was not received within {} s", timeout.as_secs())
            }
            Self::UnreadableBody { reason } => format!("could not read the request body: {reason}"),
            Self::Malformed(malformed) => malformed.message.clone(),
            Self::UnknownModel { model } => {
                format!("no route serves the model `{model}`; GET /v1/models lists the available models")
            }
            Self::NoBackend { route } => {
                format!("route {route} has no usable backend; see the route's status for details")
            }
            Self::Untranslatable(untranslatable) => untranslatable.message.clone(),
            Self::MissingCredential { header } => {
                format!("missing header {header}: this model requires your own provider API key")
            }
            Self::NoKey => {
                "missing API key; send it in the Authorization (Bearer), x-api-key or api-key header"
                    .to_owned()
            }
            Self::UnknownKey => "invalid API key".to_owned(),
            Self::ExpiredKey { key } => format!("the API key {key} has expired"),
            Self::Forbidden { caller, scope, model } => forbidden_message(caller, *scope, model),
            Self::NoToken => "missing token; send a JWT in the Authorization (Bearer) header".to_owned(),
            Self::BadToken { reason } => format!("invalid token: {reason}"),
            Self::JwksUnavailable { issuer } => {
                format!("cannot verify the token: the JWKS of {issuer} is unavailable; try again")
            }
            Self::Budget(refusal) => refusal.to_string(),
            Self::Busy { limit } => {
                format!("this node has reached its limit of {limit} concurrent requests; try again")
            }
            Self::BodyMemoryFull { limit } => {
                format!("this node has reached its limit of {limit} bytes for request bodies; try again")
            }
            Self::Unreachable { backend, reason } => {
                format!("backend {backend} could not be reached: {reason}")
            }
            Self::CredentialRejected { backend } => {
                format!("backend {backend} rejected the gateway's credential; contact the gateway operator")
            }
            Self::NoEndpoint { backend } => format!("backend {backend} has no ready endpoint; try again"),
            Self::UpstreamTimeout { backend, timeout } => {
                format!("backend {backend} did not respond within {} ms", timeout.as_millis())
            }
            Self::InvalidResponse { backend, reason } => {
                format!("backend {backend} returned an invalid response: {reason}")
            }
            Self::Upstream { status, .. } => format!("the backend responded with status {status}"),
            Self::BadQuery(error) | Self::EarlyStreamError(error) => error.message.clone(),
            Self::Mcp(rpc_error) => rpc_error.message.clone(),
            Self::McpForbidden { message, .. } => message.clone(),
        }
    }
}

fn forbidden_message(caller: &str, scope: Forbidden, model: &str) -> String {
    match scope {
        Forbidden::Model if !model.is_empty() => {
            format!("{caller} is not allowed to use the model `{model}`")
        }
        Forbidden::Model | Forbidden::Route => format!("{caller} is not allowed to use this route"),
        Forbidden::Gateway => format!("{caller} is not allowed to use this Gateway"),
    }
}

/// The retry advice for the client.
enum Retry {
    ByStatus,
    After(Duration),
    Never,
}
