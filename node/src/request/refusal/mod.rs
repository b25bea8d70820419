//! Every way to say no, and the one table that turns it into HTTP.
//!
//! The message is for the client: it says what was expected, what came, and where. It names no key, no upstream address
//! and nothing of this machine.

pub(super) mod budget_state;
pub(super) mod unpaid;

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header};
use tollgate_api::endpoint::Dialect;
use tollgate_api::error::{ApiError, ErrorKind, Malformed, Untranslatable};
use tollgate_api::mcp::Fault;
use tollgate_crds::Barred;
use tollgate_runtime::clock;

use super::stream::ReplyBody;
use crate::telemetry::context::{End, Setback, Trail};
use unpaid::Unpaid;

/// Both SDKs obey it, above their own judgement of a status.
pub(crate) const SHOULD_RETRY: HeaderName = HeaderName::from_static("x-should-retry");

/// A normal no.
#[derive(Debug)]
pub(crate) enum Refusal {
    UnknownPath {
        path: String,
    },
    /// Another listener serves this host than the one for which the connection was begun.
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
    EncodedBody {
        encoding: String,
    },
    TooLarge {
        limit: usize,
    },
    BodyTimeout {
        timeout: Duration,
    },
    BrokenBody {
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
    /// Nobody proved to be anybody.
    NoKey,
    UnknownKey,
    ExpiredKey {
        key: String,
    },
    /// Who calls is known, and may not call this.
    Barred {
        who: String,
        what: Barred,
        model: String,
    },
    NoToken,
    BadToken {
        reason: &'static str,
    },
    /// Tokens can't be verified now.
    NoKeySet {
        issuer: String,
    },
    /// Budgets do not pay for it.
    Unpaid(Unpaid),
    Busy {
        limit: u64,
    },
    NoRoom {
        limit: usize,
    },
    Unreachable {
        backend: String,
        reason: &'static str,
    },
    /// The backend does not know the credential that the gateway showed.
    NotTaken {
        backend: String,
    },
    /// It is there, and nobody behind it.
    NoEndpoint {
        backend: String,
    },
    UpstreamTimeout {
        backend: String,
        timeout: Duration,
    },
    BrokenAnswer {
        backend: String,
        reason: String,
    },
    /// The upstream's own no, already in the client's dialect.
    Upstream {
        status: StatusCode,
        headers: Box<HeaderMap>,
        body: Bytes,
    },
    BadQuery(ApiError),
    /// The upstream began a stream, and the first that it said was an error.
    FailedAtOnce(ApiError),
    /// An MCP message is invalid, or names something that does not exist.
    Mcp(Box<Fault>),
    /// An MCPRoute's authorization rules deny the message. A token with `scopes` would be allowed.
    McpForbidden {
        message: String,
        scopes: Vec<String>,
    },
}

impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        Self::Mcp(Box::new(fault))
    }
}

impl From<Unpaid> for Refusal {
    fn from(unpaid: Unpaid) -> Self {
        Self::Unpaid(unpaid)
    }
}

impl Refusal {
    /// The answer, in the client's dialect, with what makes its SDK back off rightly.
    pub(crate) fn into_response(self, dialect: Dialect, trail: &mut Trail) -> Response<ReplyBody> {
        self.record(trail);
        let retry = self.retry();
        let state = if let Self::Unpaid(unpaid) = &self { unpaid.state().cloned() } else { None };
        let (status, headers, body) = if let Self::Upstream { status, headers, body } = self {
            (status, *headers, body)
        } else {
            let error = self.into_error();
            let body = error.render(dialect, trail.request_id());
            (error.status, HeaderMap::new(), body)
        };
        let mut response = Response::new(ReplyBody::whole(body));
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        if let Some(state) = state {
            state.write(dialect, clock::unix_ms(), response.headers_mut());
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        match retry {
            Retry::AsTheStatusSays => {}
            Retry::After(after) => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from(unpaid::seconds(after)));
            }
            Retry::Never => {
                headers.insert(SHOULD_RETRY, HeaderValue::from_static("false"));
            }
        }
        response
    }

    /// Records this refusal as the request's outcome.
    pub(crate) fn record(&self, trail: &mut Trail) {
        trail.end = End::Refused(self.name());
        trail.budget = self.budget().or(trail.budget.take());
        trail.said = self.message();
    }

    /// Records that this refusal made the request skip `candidate`.
    pub(crate) fn record_failover(&self, candidate: usize, trail: &mut Trail) {
        let (reason, message, budget) = (self.name(), self.message(), self.budget());
        trail.setbacks.push(Setback { at: Instant::now(), candidate, reason, message, budget });
    }

    fn budget(&self) -> Option<String> {
        if let Self::Unpaid(unpaid) = self { unpaid.budget().map(str::to_owned) } else { None }
    }

    /// A word for logs and metrics, without anything that a client can choose.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::UnknownPath { .. } => "unknown_path",
            Self::Misdirected { .. } => "misdirected",
            Self::WrongMethod { .. } => "wrong_method",
            Self::NoWebSocket => "no_websocket",
            Self::EncodedBody { .. } => "encoded_body",
            Self::TooLarge { .. } => "too_large",
            Self::BodyTimeout { .. } => "body_timeout",
            Self::BrokenBody { .. } => "broken_body",
            Self::Malformed(_) => "malformed",
            Self::UnknownModel { .. } => "unknown_model",
            Self::NoBackend { .. } => "no_backend",
            Self::Untranslatable(_) => "untranslatable",
            Self::MissingCredential { .. } => "missing_credential",
            Self::NoKey => "no_key",
            Self::UnknownKey => "unknown_key",
            Self::ExpiredKey { .. } => "expired_key",
            Self::Barred { .. } => "barred",
            Self::NoToken => "no_token",
            Self::BadToken { .. } => "bad_token",
            Self::NoKeySet { .. } => "no_key_set",
            Self::Unpaid(unpaid) => unpaid.name(),
            Self::Busy { .. } => "busy",
            Self::NoRoom { .. } => "no_room",
            Self::Unreachable { .. } => "unreachable",
            Self::NotTaken { .. } => "credential_not_taken",
            Self::NoEndpoint { .. } => "no_endpoint",
            Self::UpstreamTimeout { .. } => "upstream_timeout",
            Self::BrokenAnswer { .. } => "broken_answer",
            Self::Upstream { .. } => "upstream_error",
            Self::BadQuery(_) => "bad_query",
            Self::FailedAtOnce(_) => "failed_at_once",
            Self::Mcp(_) => "mcp_fault",
            Self::McpForbidden { .. } => "forbidden",
        }
    }

    fn retry(&self) -> Retry {
        match self {
            Self::Busy { .. } | Self::NoRoom { .. } | Self::NoKeySet { .. } => {
                Retry::After(Duration::from_secs(1))
            }
            Self::Unpaid(unpaid) => unpaid.pause().map_or(Retry::Never, Retry::After),
            Self::UnknownPath { .. }
            | Self::Misdirected { .. }
            | Self::WrongMethod { .. }
            | Self::NoWebSocket
            | Self::EncodedBody { .. }
            | Self::TooLarge { .. }
            | Self::Malformed(_)
            | Self::UnknownModel { .. }
            | Self::NoBackend { .. }
            | Self::Untranslatable(_)
            | Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey { .. }
            | Self::Barred { .. }
            | Self::NotTaken { .. }
            | Self::NoToken
            | Self::BadToken { .. }
            | Self::Mcp(_)
            | Self::McpForbidden { .. }
            | Self::BadQuery(_) => Retry::Never,
            Self::BodyTimeout { .. }
            | Self::BrokenBody { .. }
            | Self::Unreachable { .. }
            | Self::NoEndpoint { .. }
            | Self::UpstreamTimeout { .. }
            | Self::BrokenAnswer { .. }
            | Self::FailedAtOnce(_)
            | Self::Upstream { .. } => Retry::AsTheStatusSays,
        }
    }

    /// The refusal as an error object, not yet in a dialect.
    pub(crate) fn into_error(self) -> ApiError {
        let (status, kind) = self.outcome();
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
            Self::BadQuery(error) | Self::FailedAtOnce(error) => error,
            Self::UnknownPath { .. }
            | Self::Misdirected { .. }
            | Self::WrongMethod { .. }
            | Self::NoWebSocket
            | Self::EncodedBody { .. }
            | Self::TooLarge { .. }
            | Self::BodyTimeout { .. }
            | Self::BrokenBody { .. }
            | Self::NoBackend { .. }
            | Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey { .. }
            | Self::Barred { .. }
            | Self::NotTaken { .. }
            | Self::NoToken
            | Self::BadToken { .. }
            | Self::NoKeySet { .. }
            | Self::Unpaid(_)
            | Self::Busy { .. }
            | Self::NoRoom { .. }
            | Self::Unreachable { .. }
            | Self::NoEndpoint { .. }
            | Self::UpstreamTimeout { .. }
            | Self::BrokenAnswer { .. }
            | Self::Mcp(_)
            | Self::McpForbidden { .. }
            | Self::Upstream { .. } => error,
        }
    }

    /// The one table to HTTP.
    fn outcome(&self) -> (StatusCode, ErrorKind) {
        use ErrorKind as Kind;
        use StatusCode as Code;
        match self {
            Self::UnknownPath { .. } | Self::UnknownModel { .. } => (Code::NOT_FOUND, Kind::NotFound),
            Self::Misdirected { .. } => (Code::MISDIRECTED_REQUEST, Kind::InvalidRequest),
            Self::WrongMethod { .. } => (Code::METHOD_NOT_ALLOWED, Kind::InvalidRequest),
            Self::NoWebSocket => (Code::UPGRADE_REQUIRED, Kind::InvalidRequest),
            Self::EncodedBody { .. } => (Code::UNSUPPORTED_MEDIA_TYPE, Kind::InvalidRequest),
            Self::TooLarge { .. } => (Code::PAYLOAD_TOO_LARGE, Kind::TooLarge),
            Self::BodyTimeout { .. } => (Code::REQUEST_TIMEOUT, Kind::Timeout),
            Self::BrokenBody { .. } | Self::Malformed(_) => (Code::BAD_REQUEST, Kind::InvalidRequest),
            Self::NoBackend { .. } => (Code::INTERNAL_SERVER_ERROR, Kind::Internal),
            Self::Untranslatable(_) => (Code::UNPROCESSABLE_ENTITY, Kind::InvalidRequest),
            Self::MissingCredential { .. }
            | Self::NoKey
            | Self::UnknownKey
            | Self::ExpiredKey { .. }
            | Self::NoToken
            | Self::BadToken { .. } => (Code::UNAUTHORIZED, Kind::Authentication),
            Self::Barred { .. } | Self::McpForbidden { .. } => (Code::FORBIDDEN, Kind::Permission),
            Self::Mcp(fault) => (fault.status, Kind::InvalidRequest),
            Self::Busy { .. } | Self::NoRoom { .. } | Self::NoKeySet { .. } | Self::NoEndpoint { .. } => {
                (Code::SERVICE_UNAVAILABLE, Kind::Overloaded)
            }
            Self::Unpaid(unpaid) => unpaid.outcome(),
            Self::Unreachable { .. } | Self::BrokenAnswer { .. } | Self::NotTaken { .. } => {
                (Code::BAD_GATEWAY, Kind::Upstream)
            }
            Self::UpstreamTimeout { .. } => (Code::GATEWAY_TIMEOUT, Kind::Timeout),
            Self::Upstream { status, .. } => (*status, Kind::Upstream),
            Self::BadQuery(error) | Self::FailedAtOnce(error) => (error.status, error.kind),
        }
    }

    /// What was expected, what came, and where.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::UnknownPath { path } => format!(
                "no endpoint at {path}; there are /v1/chat/completions, /v1/completions, /v1/embeddings, \
                 /v1/responses, /v1/messages, /v1/audio/…, /v1/images/… and /v1/models"
            ),
            Self::Misdirected { host } => {
                format!("this connection was begun for another host than {host}; connect anew for it")
            }
            Self::WrongMethod { got, path, expected } => format!("{path} takes {expected}, got {got}"),
            Self::NoWebSocket => "WebSocket is not supported here; send the request with POST".to_owned(),
            Self::EncodedBody { encoding } => {
                format!(
                    "the content-encoding {encoding} is not supported; send the body as gzip or uncompressed"
                )
            }
            Self::TooLarge { limit } => format!("the request body is larger than the limit of {limit} bytes"),
            Self::BodyTimeout { timeout } => {
                format!("the request body did not arrive whole within {} s", timeout.as_secs())
            }
            Self::BrokenBody { reason } => format!("the request body broke off: {reason}"),
            Self::Malformed(malformed) => malformed.message.clone(),
            Self::UnknownModel { model } => format!(
                "no route serves the model `{model}`; GET /v1/models lists those that are served here"
            ),
            Self::NoBackend { route } => {
                format!("route {route} has no usable backend; its status says why")
            }
            Self::Untranslatable(untranslatable) => untranslatable.message.clone(),
            Self::MissingCredential { header } => format!(
                "this model takes the provider's key from the request header {header}, which is missing"
            ),
            Self::NoKey => {
                "an API key is needed: in the header Authorization (Bearer …), x-api-key or api-key"
                    .to_owned()
            }
            Self::UnknownKey => "the API key that was sent is not valid here".to_owned(),
            Self::ExpiredKey { key } => format!("the API key {key} has expired"),
            Self::Barred { who, what, model } => barred(who, *what, model),
            Self::NoToken => "a token is needed: in the header Authorization (Bearer …)".to_owned(),
            Self::BadToken { reason } => format!("the token that was sent is not valid here: {reason}"),
            Self::NoKeySet { issuer } => {
                format!("tokens of {issuer} can't be verified now, since its keys can't be had; try again")
            }
            Self::Unpaid(unpaid) => unpaid.to_string(),
            Self::Busy { limit } => {
                format!("this node is at its limit of {limit} running requests; try again")
            }
            Self::NoRoom { limit } => {
                format!("this node is at its limit of {limit} bytes of request bodies; try again")
            }
            Self::Unreachable { backend, reason } => {
                format!("backend {backend} could not be reached: {reason}")
            }
            Self::NotTaken { backend } => {
                format!(
                    "backend {backend} does not take the credential that this gateway has for it; tell its operator"
                )
            }
            Self::NoEndpoint { backend } => format!("nobody behind {backend} is ready; try again"),
            Self::UpstreamTimeout { backend, timeout } => {
                format!("backend {backend} did not answer within {} ms", timeout.as_millis())
            }
            Self::BrokenAnswer { backend, reason } => {
                format!("backend {backend} gave a broken answer: {reason}")
            }
            Self::Upstream { status, .. } => format!("the backend refused with status {status}"),
            Self::BadQuery(error) | Self::FailedAtOnce(error) => error.message.clone(),
            Self::Mcp(fault) => fault.message.clone(),
            Self::McpForbidden { message, .. } => message.clone(),
        }
    }
}

fn barred(who: &str, what: Barred, model: &str) -> String {
    match what {
        Barred::Model if !model.is_empty() => format!("{who} may not be used for the model `{model}`"),
        Barred::Model | Barred::Route => format!("{who} may not be used for this route"),
        Barred::Gateway => format!("{who} may not be used at this Gateway"),
    }
}

/// What the client should be told about trying again.
enum Retry {
    AsTheStatusSays,
    After(Duration),
    Never,
}
