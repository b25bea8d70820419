//! Reads a backend's response: the first bytes of a success response, or the body of an error response.
//!
//! A response's *processor* meters it and translates it for the client, in one of four modes:
//!
//! - `Pass` forwards the body unchanged.
//! - `Collect` buffers the body, and translates it when it is complete.
//! - `Stream` forwards events as they arrive.
//! - `Gather` reads a stream, and builds one body from its events.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::response::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body as _, Frame};
use tollgate_api::dropped;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::ApiError;
use tollgate_api::exchange::{self, Additions, Mode, ResponseContext, carried_state};
use tollgate_routing::health::Outcome;
use tollgate_runtime::clock;
use tollgate_runtime::compute::Effort;
use tollgate_upstream::monitor::Observation;
use tollgate_upstream::response::{ResponseBodyError, UpstreamResponse};
use tollgate_upstream::retry::parse_retry_after;

use super::auth::UpstreamCall;
use super::error::{AttemptError, AttemptProgress, Reported};
use super::{Attempt, MAX_COLLECTED_BYTES, health, rate_limits, with_timeout};
use crate::billing::Admission;
use crate::call::headers::hop;
use crate::call::response::{Content, ModelResponse};
use crate::call::upstream_request::PreparedRequest;
use crate::refusal::SHOULD_RETRY;
use crate::state::limits::{self, RateLimited};
use crate::steps::retry::{Cause, Remedy};
use crate::steps::send::auth::ErrorContent;
use crate::steps::send::auth::Statuses;

/// JSON responses up to this size are buffered. Text completions are smaller than this.
const MAX_SHORT_BYTES: usize = 256 * 1024;
/// The max size of an error body.
const MAX_ERROR_BYTES: usize = 1024 * 1024;
/// The timeout for reading an error body.
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

impl Attempt<'_> {
    /// Reads the start of a success response. Failover is still possible if this fails.
    pub(crate) async fn read_response(
        &self,
        response: Response<UpstreamResponse>,
        call: &UpstreamCall<'_>,
        response_context: ResponseContext,
    ) -> Result<ModelResponse, AttemptError> {
        let observation = call.observation;
        let (head, mut body) = response.into_parts();
        // Known encodings have been decoded and their header removed, so this one is unknown.
        if let Some(encoding) = head.headers.get(header::CONTENT_ENCODING) {
            let reason = format!("unexpected Content-Encoding {encoding:?}");
            return Err(self.invalid_response(observation, &reason));
        }
        // No model API responds with HTML. Such a page comes from a proxy, or from a wrong address.
        if content_type(&head.headers).starts_with("text/html") {
            return Err(self.invalid_response(observation, "it is an HTML page"));
        }

        let mut response_context = response_context
            .with_node(self.gateway.member.node.id())
            .with_clock(|| clock::unix_ms() / 1_000)
            .with_headers(&head.headers);
        // Only these APIs can report a failed generation in a finish reason. The processor is told if no other backend
        // is left to try after such a failure.
        if matches!(self.endpoint, Endpoint::GenerateContent | Endpoint::Interactions | Endpoint::CohereChat)
            && !self.failover.has_fallback()
        {
            response_context = response_context.without_fallback();
        }
        let mut processor = Box::new(response_context.begin_as(content_type(&head.headers)));
        // Remember whether the backend streams when it is asked to.
        if response_context.wants_stream() {
            let is_streaming = matches!(processor.mode(), Mode::Stream | Mode::Gather);
            call.upstream.capabilities.record_streaming(is_streaming);
        }

        let content = match processor.mode() {
            // A JSON body is read ahead, unless it is empty.
            Mode::Pass
                if !body.is_end_stream() && content_type(&head.headers).starts_with("application/json") =>
            {
                self.read_short_body(observation, &mut processor, body).await?
            }
            Mode::Pass | Mode::Gather => Content::Streaming(Vec::new(), body),
            Mode::Stream => {
                let mut chunks = Vec::new();
                // Read the first frame. `mid_response` marks an error as one after which the provider may bill the
                // request.
                let frame = with_timeout(self.read_timeout(), body.frame()).await;
                let frame = frame.ok_or_else(|| self.timed_out(observation).mid_response())?;
                let is_open = self.feed(observation, frame, &mut processor, &mut chunks)?;
                if is_open { Content::Streaming(chunks, body) } else { Content::Complete(chunks) }
            }
            Mode::Collect => {
                let collected =
                    with_timeout(self.read_timeout(), Limited::new(body, MAX_COLLECTED_BYTES).collect())
                        .await;
                let collected = collected.ok_or_else(|| self.timed_out(observation).mid_response())?;
                let invalid = |reason: &str| self.invalid_response(observation, reason).mid_response();
                let bytes = collected.map_err(|_| invalid("incomplete or oversized body"))?.to_bytes();
                let mut chunks = Vec::new();
                let length = bytes.len();
                let translate =
                    || processor.feed(bytes, &mut chunks).and_then(|()| processor.finish(&mut chunks));
                let translated = self.call.memory.owner().run_sized(Effort::Parse, length, translate).await;
                translated.map_err(|error| invalid(&error.message))?;
                Content::Complete(chunks)
            }
        };

        // A stream counts as a success only after it has produced output.
        if matches!(processor.mode(), Mode::Pass | Mode::Collect) && !processor.stats().failed {
            observation.whole_output(processor.stats().usage.map(|usage| usage.output));
        }
        Ok(self.build_response(head, processor, content))
    }

    /// Buffers a short response completely, so that its cost can be reported in the response headers. A longer one is
    /// returned as `Streaming`, with the chunks that were read so far.
    async fn read_short_body(
        &self,
        observation: &Observation,
        processor: &mut exchange::ResponseProcessor,
        mut body: UpstreamResponse,
    ) -> Result<Content, AttemptError> {
        let mut chunks = Vec::new();
        let mut length = 0;
        while length <= MAX_SHORT_BYTES {
            // A body of known length ends with its last byte, so it is not polled again.
            let frame = if body.is_end_stream() {
                None
            } else {
                let frame = with_timeout(self.read_timeout(), body.frame()).await;
                frame.ok_or_else(|| self.timed_out(observation).mid_response())?
            };
            if let Some(Ok(frame)) = &frame {
                length += frame.data_ref().map_or(0, Bytes::len);
            }
            if !self.feed(observation, frame, processor, &mut chunks)? {
                return Ok(Content::Complete(chunks));
            }
        }
        Ok(Content::Streaming(chunks, body))
    }

    /// Passes the next body frame to the response processor. Returns `false` if the body has ended.
    pub(crate) fn feed(
        &self,
        observation: &Observation,
        frame: Option<Result<Frame<Bytes>, ResponseBodyError>>,
        processor: &mut exchange::ResponseProcessor,
        chunks: &mut Vec<Bytes>,
    ) -> Result<bool, AttemptError> {
        let is_open = frame.is_some();
        let result = match frame {
            // A frame without data has trailers, which are ignored.
            Some(Ok(frame)) => frame.into_data().map_or(Ok(()), |data| processor.feed(data, chunks)),
            Some(Err(_)) => {
                return Err(self.invalid_response(observation, "the body is incomplete").mid_response());
            }
            None => processor.finish(chunks),
        };
        result.map_err(|error| self.invalid_response(observation, &error.message).mid_response())?;
        Ok(is_open)
    }

    /// Turns a 200 response that reports a failure into an error, so that the request fails over or gets an error
    /// status. A stream that already has output for the client is passed on.
    pub(crate) fn reject_failure(
        &self,
        response: ModelResponse,
        admission: &mut Admission,
    ) -> Result<ModelResponse, AttemptError> {
        let stats = response.processor.stats();
        let Some(error) = &stats.failure else { return Ok(response) };
        // `Attempt::read` sets the guards of every response that it returns.
        let Some(guards) = &response.guards else { return Ok(response) };
        let is_stream = response.processor.mode() == Mode::Stream;
        if is_stream && stats.has_output() {
            return Ok(response);
        }
        let failure = self.record_error_event(&guards.observation, guards.key.as_ref(), error);
        // An error is not charged, unless the provider generated output or reports its final usage.
        admission.record_early_usage(stats);
        let has_usage =
            (stats.has_final_usage() || stats.stopped) && stats.usage.is_some_and(|usage| usage.total > 0);
        Err(if has_usage || stats.has_output() { failure.mid_response() } else { failure })
    }

    /// Assembles the response. `Attempt::read` fills in `key` and `guards` afterwards.
    fn build_response(
        &self,
        head: Parts,
        processor: Box<exchange::ResponseProcessor>,
        content: Content,
    ) -> ModelResponse {
        let Parts { status, mut headers, .. } = head;
        // The content type must match the client's framing, which can differ from the backend's.
        if let Some(client_type) = processor.content_type()
            && !content_type(&headers).trim_start().starts_with(client_type)
        {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(client_type));
        }
        if let Some(names) = processor.dropped().header_value() {
            headers.append(dropped::HEADER, names);
        }
        ModelResponse {
            status,
            headers,
            processor,
            content,
            owner: self.call.memory.owner(),
            truncated_by: None,
            key: None,
            guards: None,
        }
    }

    /// Reads an error response, translates it to the client's dialect and updates the backend's health.
    pub(crate) async fn read_error(
        &self,
        response: Response<UpstreamResponse>,
        call: &UpstreamCall<'_>,
        request: &PreparedRequest,
    ) -> AttemptError {
        let status = response.status();
        let retry_after = parse_retry_after(response.headers());
        let (head, body) = response.into_parts();
        let body = read_error_body(&head.headers, body).await;
        let effective_status = exchange::effective_status(status, &body);
        let is_account_limit =
            status.is_client_error() && ApiError::from_response(status, &body).is_account_limit();
        let rate_limited = if is_account_limit && status == StatusCode::TOO_MANY_REQUESTS {
            None
        } else {
            rate_limit_of(status, &head.headers, &body)
        };

        // The gateway may have caused the error itself, with the output cap or the fields that it added.
        let lower_cap = match (request.output_cap, rate_limited) {
            (Some(cap), Some(rate_limited)) => rate_limits::cap_remedy(cap, rate_limited, &head.headers),
            _ => None,
        };
        let mut rejected_fields = request.added_fields.named_in(status, &body);
        rejected_fields.hints = exchange::hints_in(self.endpoint, &self.call.body, rejected_fields.hints);

        // Find the cause, and record it against the key or the address.
        let mut for_queues = None;
        let cause = if is_account_limit {
            // The account at the provider has no credit, or has reached a spend limit.
            self.record_account_limit(call.observation, call.credential.key())
        } else if lower_cap.is_some()
            || rejected_fields.cache_markers
            || health::is_own_fault(status, &body)
            || exchange::is_forcing_rejected(&body)
        {
            // The backend is healthy, so nothing is recorded, but another one may serve the request.
            Cause::Backend
        } else if let Some(rate_limited) = rate_limited {
            let (cause, rate_limited) = self.record_rate_limit(call, rate_limited);
            for_queues = rate_limited.map(Reported::RateLimit).map(Box::new);
            cause
        } else {
            self.record_error_status(call, effective_status, retry_after)
        };
        // Providers report a prompt that exceeds the context window with one of these statuses.
        let is_too_long = matches!(status.as_u16(), 400 | 413 | 422) && exchange::exceeds_context(&body);
        let cause = if is_too_long { self.retry_on_overflow(cause) } else { cause };

        let rejected_cap = request.output_cap.filter(|_| exchange::is_cap_too_large(status, &body));
        let is_state_rejected = carried_state::is_rejection(status, &body);
        let less_state = || carried_state::newest(self.endpoint, &request.source).map(Remedy::LessState);
        let less_state = if is_state_rejected {
            self.call.memory.owner().run_sized(Effort::Skim, request.source.len(), less_state).await
        } else {
            None
        };
        // The provider does not bill a rejected attempt. If the client leaves now, there is no usage to wait for.
        self.failover.client.was_sent.store(false, Ordering::Relaxed);

        // Build the client's error.
        let body = request.response_context.error(status, call.credential.redact(body), self.request_id);
        let mut headers = hop::error_headers(&head.headers);
        if is_account_limit {
            headers.append(SHOULD_RETRY, HeaderValue::from_static("false"));
        }
        let refusal =
            self.client_refusal(call, Statuses { status, effective_status }, ErrorContent { headers, body });
        let error = AttemptError { progress: AttemptProgress::Rejected, ..AttemptError::new(refusal, cause) };
        let remedy =
            lower_cap.or_else(|| remedy_for(&error, request, rejected_cap, rejected_fields)).or(less_state);

        // The denial of a configured model is shown to operators as a failure. Any other error only shows that the
        // server can be reached, unless it was already counted as a failure.
        let lacks_model = effective_status == 404 && (status != 404 || error.is_unknown_path());
        let is_denied = status == 403 || lacks_model;
        let is_model_denied = is_denied && remedy.is_none() && self.is_configured_model();
        call.observation.end(if is_model_denied { Outcome::Denied } else { Outcome::Rejected });
        AttemptError { remedy, reported: for_queues, ..error }
    }
}

/// Reads the body of an error response. The result is empty if the body is late, too large, incomplete or encoded.
async fn read_error_body(headers: &HeaderMap, body: UpstreamResponse) -> Bytes {
    let collected = with_timeout(Some(ERROR_TIMEOUT), Limited::new(body, MAX_ERROR_BYTES).collect()).await;
    let is_readable = !headers.contains_key(header::CONTENT_ENCODING);
    match collected {
        Some(Ok(collected)) if is_readable => collected.to_bytes(),
        _ => Bytes::new(),
    }
}

/// The rate limit that an error response reports, if any.
fn rate_limit_of(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Option<RateLimited> {
    if status == StatusCode::TOO_MANY_REQUESTS {
        return Some(limits::read(headers, body));
    }
    // Groq refuses a request that exceeds a whole limit with 413.
    let is_too_large =
        status == StatusCode::PAYLOAD_TOO_LARGE && limits::read(headers, body) == RateLimited::TooLarge;
    is_too_large.then_some(RateLimited::TooLarge)
}

/// What a retry should change, if the gateway has caused the error itself. `rejected_cap` is the output cap that the
/// gateway has set, if the backend says that it is too large.
fn remedy_for(
    error: &AttemptError,
    request: &PreparedRequest,
    rejected_cap: Option<u64>,
    rejected_fields: Additions,
) -> Option<Remedy> {
    if request.may_fall_back_to_chat && error.is_unknown_path() {
        // A backend that does not know the path may still serve the request as a chat completion.
        Some(Remedy::ChatApi)
    } else if let Some(cap) = rejected_cap {
        Some(Remedy::SmallerCap(cap))
    } else if rejected_fields.is_any() {
        Some(Remedy::FewerFields(rejected_fields))
    } else {
        None
    }
}

fn content_type(headers: &HeaderMap) -> &str {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    content_type.unwrap_or_default()
}
