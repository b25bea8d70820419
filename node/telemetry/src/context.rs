//! The request context, in which each pipeline step records what it learns about a request.
//!
//! Dropping the context writes the access log line and the metrics. Every request is therefore recorded exactly once,
//! whether it was served, refused or abandoned by its client.
//!
//! A *candidate* is one of the backends of the matched route rule, and is identified by its index in that rule.

mod cache_use;
pub(crate) mod capacity_wait;
pub mod guardrails;

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use hyper::body::Body;
use tollgate_api::endpoint::Dialect;
use tollgate_crds::{Backend, NO_SESSION, Rule};
use tollgate_identity::consumer::Consumer;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Certainty, Usage};
use tollgate_runtime::clock::format_duration;

pub use self::cache_use::CacheUse;
use self::capacity_wait::CapacityWait;
use self::guardrails::{PendingCheck, Results};
use super::attributes::Attributes;
use super::mcp::McpMessageInfo;
use super::provider_error::ProviderError;
use super::timing::OutputTiming;
use super::{SpanContent, SpanIds, Telemetry};

/// Set on every response, in all dialects.
const TOLLGATE_REQUEST_ID: HeaderName = HeaderName::from_static("x-tollgate-request-id");
/// The request ID headers that the OpenAI and Anthropic SDKs read.
const OPENAI_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const ANTHROPIC_REQUEST_ID: HeaderName = HeaderName::from_static("request-id");
static RETRY_COUNT: HeaderName = HeaderName::from_static("x-stainless-retry-count");

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The client disconnected before the response was complete.
    ClientGone,
    /// The complete response was sent.
    Complete,
    /// The upstream closed the stream early, or ended it with an error.
    UpstreamClosed,
    /// The upstream sent malformed data.
    UpstreamMalformed,
    /// A timeout of the route rule expired.
    TimedOut,
    /// A budget ran out, and the client was told that the response reached its length limit.
    Truncated,
    /// The gateway or the upstream refused the request, for the given reason.
    Refused(&'static str),
}

impl EndReason {
    /// The value used in logs, metrics and traces.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ClientGone => "client_gone",
            Self::Complete => "whole",
            Self::UpstreamClosed => "upstream_cut",
            Self::UpstreamMalformed => "upstream_broken",
            Self::TimedOut => "timed_out",
            Self::Truncated => "landed",
            Self::Refused(name) => name,
        }
    }
}

/// Whether the caller's content may be stored on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Residency {
    Allowed,
    Forbidden,
}

/// The budget that could not pay for a complete response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExhaustedBudget {
    /// The budget's name. `None` if several budgets were low and none of them refused.
    pub budget: Option<String>,
    /// The time until the budget refills. `None` if it does not refill automatically.
    pub refills_in: Option<Duration>,
    /// Whether the budget may have had enough, but the cluster did not respond in time.
    pub has_timed_out: bool,
}

/// A candidate backend that failed, or that a budget could not pay for.
pub struct FailedAttempt {
    pub at: Instant,
    pub candidate: usize,
    pub reason: &'static str,
    pub message: String,
    pub provider_error: Option<Box<ProviderError>>,
    pub budget: Option<String>,
}

/// The telemetry data of one request. Each pipeline step sets the fields that it knows.
pub struct RequestContext {
    /// Where the context is recorded when it is dropped. If `None`, dropping it records nothing.
    telemetry: Option<Arc<Telemetry>>,
    dialect: Dialect,
    request_id: Arc<str>,
    pub started: Instant,
    pub peer: SocketAddr,
    /// The address of `peer`, unless that is a trusted proxy.
    pub client: std::net::IpAddr,
    pub method: http::Method,
    pub path: String,
    /// The kind of operation, for logs and metrics. Empty until the endpoint is known.
    pub operation: &'static str,
    pub consumer: Option<Consumer>,
    /// The name of the client's API key, never the secret.
    pub api_key: Option<Arc<str>>,
    /// The request's session, such as an agent's run, as `consumer/id`. It is set only if a feature such as a
    /// per-session budget needs it.
    pub session: Option<Arc<str>>,
    /// The session that the request's headers name, for the request log and the span. It is set only if `session` is not.
    pub named_session: Option<Arc<str>>,
    /// The user that a trusted application acts for, if it was read.
    pub end_user: Option<String>,
    pub capacity_wait: Option<Box<CapacityWait>>,
    pub guardrails: Results,
    /// Set if a ResponseCache covers the request.
    pub cache: Option<CacheUse>,
    /// Set if the response is still to be read by Guardrails, or collected for the trace span. Recording the request
    /// waits for that.
    pub pending_check: Option<Arc<PendingCheck>>,
    /// The model that the client requested.
    pub original_model: String,
    /// The model that the client wrote, if an external processor has replaced it in `original_model`.
    pub client_model: Option<Box<str>>,
    /// The model that was sent to the backend, if it differs.
    request_model: Option<String>,
    pub response_model: Option<String>,
    pub rule: Option<Arc<Rule>>,
    /// Index of the candidate that was tried last.
    pub candidate: usize,
    pub attempts: u32,
    pub failed_attempts: Vec<FailedAttempt>,
    /// The span IDs, if the request is traced.
    pub span: Option<Box<SpanIds>>,
    /// The ledger's tags as a JSON object. They are set only if the request is traced.
    pub tags: Option<Box<str>>,
    /// How long the reservation took, if the request was admitted.
    pub admission_duration: Option<Duration>,
    pub upstream_request_id: Option<Box<str>>,
    /// The retry count that the client's SDK reports in `x-stainless-retry-count`.
    pub(crate) client_retry: Option<Box<str>>,
    pub(crate) attributes: Attributes,
    pub streamed: bool,
    pub status: StatusCode,
    pub end: EndReason,
    /// The message that the client received, if this node refused the request or truncated the response.
    pub client_message: String,
    /// The error of the last backend, in its own words.
    pub provider_error: Option<Box<ProviderError>>,
    pub residency: Residency,
    /// Whether a ContentLog has taken any of the request's content.
    pub has_content: bool,
    pub(crate) span_content: Option<Arc<SpanContent>>,
    pub request_bytes: usize,
    /// The client has disconnected, and the response is read only for its usage.
    pub is_abandoned: bool,
    pub reply_bytes: u64,
    /// The token counts, and whether the provider reported them or the gateway estimated them.
    pub usage: Option<(Usage, Certainty)>,
    pub timing: OutputTiming,
    /// The cost of all attempts as the ledger records it, if the model has a price.
    pub cost_nano_usd: Option<Amount>,
    /// The budget that refused the request or truncated its response.
    pub budget: Option<String>,
    /// The key and the result of each of the rule's `llmRequestCosts`.
    pub costs: Vec<(String, Result<u64, tollgate_crds::EvalError>)>,
    /// Set if the request is an MCP message.
    pub mcp: Option<Box<McpMessageInfo>>,
}

impl RequestContext {
    /// Creates the context when the request headers have arrived.
    pub fn new<B>(
        telemetry: &Arc<Telemetry>,
        request: &Request<B>,
        peer: SocketAddr,
        dialect: Dialect,
    ) -> Self {
        let mut context = Self::empty(new_request_id(), Instant::now(), dialect, peer);
        context.telemetry = Some(Arc::clone(telemetry));
        context.method = request.method().clone();
        request.uri().path().clone_into(&mut context.path);
        context.client_retry = copy_header(request.headers().get(&RETRY_COUNT));
        context.read_attributes(request.headers());
        context
    }

    /// Copies the headers that the operator has mapped to attributes.
    pub fn read_attributes(&mut self, headers: &HeaderMap) {
        if let Some(telemetry) = &self.telemetry {
            self.attributes = telemetry.attributes.read(headers);
        }
    }

    /// Moves the context out, so that the response body can own it. The placeholder that remains records nothing.
    #[must_use]
    pub fn take(&mut self) -> Self {
        let placeholder = self.unrecorded();
        std::mem::replace(self, placeholder)
    }

    /// Creates the context for a part of this request that is recorded like a request of its own, such as one message
    /// of an MCP batch or a background response.
    #[must_use]
    pub fn for_part(&self) -> Self {
        let mut part = Self::empty(new_request_id(), Instant::now(), self.dialect, self.peer);
        part.telemetry.clone_from(&self.telemetry);
        part.client = self.client;
        part.session.clone_from(&self.session);
        part.attributes.clone_from(&self.attributes);
        part.named_session.clone_from(&self.named_session);
        part.path.clone_from(&self.path);
        part.rule.clone_from(&self.rule);
        part.consumer.clone_from(&self.consumer);
        part.api_key.clone_from(&self.api_key);
        part.end_user.clone_from(&self.end_user);
        part.residency = self.residency;
        part
    }

    /// A context that records nothing, for steps whose outcome is logged with this request.
    #[must_use]
    pub fn unrecorded(&self) -> Self {
        Self::empty(Arc::clone(&self.request_id), self.started, self.dialect, self.peer)
    }

    /// Drops the context without recording it.
    pub fn discard(mut self) {
        // Without `telemetry`, `Drop` has nowhere to record it.
        self.telemetry = None;
    }

    /// The ID that identifies this request in logs.
    pub fn request_id(&self) -> &str {
        &self.request_id
    }

    /// The ID of the request's agent session, without its consumer.
    pub(crate) fn session_id(&self) -> Option<&str> {
        let session = self.session.as_ref().or(self.named_session.as_ref())?;
        let (_consumer, id) = session.rsplit_once('/')?;
        // `NO_SESSION` is the placeholder for requests that name no session.
        (id != NO_SESSION).then_some(id)
    }

    /// The client's API dialect.
    pub const fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// The model name that was sent to the backend.
    pub fn request_model(&self) -> &str {
        self.request_model.as_deref().unwrap_or(&self.original_model)
    }

    /// Records the rule that matched the request.
    pub fn set_rule(&mut self, rule: &Arc<Rule>) {
        self.rule = Some(Arc::clone(rule));
    }

    /// Records the start of an attempt at `candidate`.
    pub fn begin_attempt(&mut self, rule: &Rule, candidate: usize, requested: &str) {
        self.attempts += 1;
        self.set_candidate(rule, candidate, requested);
    }

    /// Records the candidate whose response or error the client gets.
    pub fn set_candidate(&mut self, rule: &Rule, candidate: usize, requested: &str) {
        self.candidate = candidate;
        let model = rule.candidates[candidate].model(requested);
        self.request_model = (model != requested).then(|| model.into_owned());
    }

    /// The backend whose response or error the client gets.
    pub fn backend(&self) -> Option<&Backend> {
        if self.attempts == 0 {
            return None;
        }
        self.backend_of(self.candidate)
    }

    /// The backend of one of the rule's candidates.
    pub(crate) fn backend_of(&self, candidate: usize) -> Option<&Backend> {
        Some(&self.rule.as_ref()?.candidates.get(candidate)?.backend)
    }

    /// Records that the response was truncated because a budget could not pay for more output.
    pub fn record_truncation(
        &mut self,
        ExhaustedBudget { budget, refills_in, has_timed_out }: ExhaustedBudget,
    ) {
        self.end = EndReason::Truncated;
        let name = budget.as_deref().unwrap_or("a budget");
        self.client_message = format!("response truncated: {name} cannot pay for more output");
        if has_timed_out {
            self.client_message =
                format!("response truncated: the cluster did not renew the lease for {name} in time");
        } else if let Some(refills_in) = refills_in {
            let _infallible =
                write!(self.client_message, "; more is available in {}", format_duration(refills_in));
        }
        self.budget = budget;
    }

    /// Records the token usage and the output timing.
    pub fn record_usage(&mut self, usage: Usage, certainty: Certainty, timing: OutputTiming) {
        self.usage = Some((usage, certainty));
        self.timing = timing;
    }

    /// Records the response's status and size, and sets the request ID in Tollgate's header and in the dialect's.
    pub fn finish<B: Body>(mut self, mut response: Response<B>) -> Response<B> {
        self.status = response.status();
        self.reply_bytes = response.body().size_hint().exact().unwrap_or(0);
        // `ClientGone` is the initial value. If no step has changed it, the gateway answered the request itself.
        if self.end == EndReason::ClientGone {
            self.end = EndReason::Complete;
        }
        let id = Bytes::from_owner(Arc::<[u8]>::from(Arc::clone(&self.request_id)));
        let id = HeaderValue::from_maybe_shared(id).expect("a request ID is a valid header value");
        let headers = response.headers_mut();
        headers.insert(TOLLGATE_REQUEST_ID, id.clone());
        let dialect_header = match self.dialect {
            Dialect::OpenAi => Some(OPENAI_REQUEST_ID),
            Dialect::Anthropic => Some(ANTHROPIC_REQUEST_ID),
            // The Gemini and Cohere SDKs read no request ID header.
            Dialect::Gemini | Dialect::Cohere => None,
        };
        if let Some(name) = dialect_header {
            headers.insert(name, id);
        }
        response
    }

    fn empty(request_id: Arc<str>, started: Instant, dialect: Dialect, peer: SocketAddr) -> Self {
        Self {
            telemetry: None,
            dialect,
            request_id,
            started,
            peer,
            client: peer.ip(),
            method: http::Method::POST,
            path: String::new(),
            operation: "",
            consumer: None,
            api_key: None,
            session: None,
            named_session: None,
            end_user: None,
            provider_error: None,
            residency: Residency::Allowed,
            has_content: false,
            span_content: None,
            capacity_wait: None,
            guardrails: Results::default(),
            cache: None,
            pending_check: None,
            original_model: String::new(),
            client_model: None,
            request_model: None,
            response_model: None,
            rule: None,
            candidate: 0,
            attempts: 0,
            failed_attempts: Vec::new(),
            span: None,
            tags: None,
            admission_duration: None,
            upstream_request_id: None,
            client_retry: None,
            attributes: Attributes::default(),
            streamed: false,
            // A context that is dropped before any step sets these belongs to a client that disconnected.
            status: CLIENT_GONE,
            end: EndReason::ClientGone,
            client_message: String::new(),
            request_bytes: 0,
            is_abandoned: false,
            reply_bytes: 0,
            usage: None,
            timing: OutputTiming::default(),
            cost_nano_usd: None,
            budget: None,
            costs: Vec::new(),
            mcp: None,
        }
    }
}

/// Returns the upstream's request ID from its response headers.
pub fn upstream_request_id(headers: &HeaderMap) -> Option<Box<str>> {
    copy_header(headers.get(OPENAI_REQUEST_ID).or_else(|| headers.get(ANTHROPIC_REQUEST_ID)))
}

/// The status that is logged if the client disconnects before the response. HTTP defines none, so nginx's is used.
const CLIENT_GONE: StatusCode = match StatusCode::from_u16(499) {
    Ok(status) => status,
    Err(_) => StatusCode::BAD_REQUEST,
};

impl Drop for RequestContext {
    fn drop(&mut self) {
        // If the response is still being checked or collected, the check takes the context and records it later.
        if let Some(check) = self.pending_check.take() {
            check.keep(self.take());
        } else if let Some(telemetry) = self.telemetry.take() {
            telemetry.record(self);
        }
    }
}

/// Copies a header value, because a `HeaderValue` would keep its entire read buffer alive.
fn copy_header(value: Option<&HeaderValue>) -> Option<Box<str>> {
    value?.to_str().ok().map(Box::from)
}

fn new_request_id() -> Arc<str> {
    // The 32 zeros after `req_` are overwritten with random hex digits.
    let mut id = *b"req_00000000000000000000000000000000";
    hex::encode_to_slice(rand::random::<[u8; 16]>(), &mut id[4..]).expect("16 bytes have 32 digits");
    std::str::from_utf8(&id).expect("hex digits are UTF-8").into()
}
