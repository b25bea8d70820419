//! External processing: shows a request and its response to a processor, and applies its replies, as Envoy's `ext_proc`
//! filter does (`external_processor.proto`).
//!
//! ```text
//! request headers ⇄ request body ⇄ (the other steps, and the backend) ⇄ response headers ⇄ response body
//! ```
//!
//! Each message gets one reply of its own kind, or an *immediate response* for the client. A [`Session`] is the stream
//! of one processor about one request.
//!
//! `failOpen` covers a processor that gives no reply. As in Envoy, it does not cover changes that cannot be applied.

mod head;
mod request;
mod response;

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Backend, BodyMode, ProcessingMode, Processor};
use tollgate_runtime::compute::Effort;
use tollgate_runtime::throttle::Throttle;
use tollgate_telemetry::metrics::PROCESSOR_FAILURES;
use tollgate_upstream::body::MAX_KEPT_BYTES;
use tollgate_upstream::ext_proc::messages::{
    CONTINUE_AND_REPLACE, CommonResponse, HeaderMutation, ImmediateResponse, ModeOverride, Mutation,
    ProcessingRequest, ProcessingResponse, ProtocolConfiguration, Request, Response, body_mode, header_mode,
};
use tollgate_upstream::ext_proc::{self, MAX_OVERHEAD_BYTES, ProcessorStream};

use crate::call::{Call, Ingress};
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::refusal::processor::ProcessorRefusal;
use crate::state::gateway::Gateway;
pub(crate) use head::{Head, Start};
pub(crate) use request::RequestView;

/// The memory of an open stream: its state, and the headers that it has sent.
const STREAM_BYTES: usize = 32 * 1024;

/// The exchange with one processor about one request.
pub(crate) struct Session {
    gateway: Arc<Gateway>,
    config: Arc<ActiveConfig>,
    processor: Arc<Processor>,
    /// The processor's backends that the caller's content may go to.
    backends: Vec<Arc<Backend>>,
    /// The one of them that was tried last.
    backend: Option<Arc<Backend>>,
    /// What the processor has yet to be sent. It is nothing once the stream has ended.
    mode: ProcessingMode,
    /// `None` before the first message, and after the end.
    stream: Option<ProcessorStream>,
    /// Counts the stream, and the message and reply that are in flight.
    memory: Permit,
    /// How much the stream has sent. The sender keeps the start of that, in case it has to send it again.
    sent_bytes: usize,
    max_body_bytes: usize,
}

/// A processor's reply to headers or a body.
struct Reply {
    headers: HeaderMutation,
    body: Option<Bytes>,
    /// The processor wants no further message about this request or response. Only then can a reply to headers have a
    /// body.
    is_final: bool,
    routes_again: bool,
}

/// Why a message got no reply.
enum NoReply {
    /// The processor has ended the stream, which lets the request continue.
    Ended,
    Failed(String),
    TimedOut,
    Refused(Refusal),
}

impl From<String> for NoReply {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl Session {
    /// Opens no stream yet. `backends` is not empty.
    pub(crate) fn new(
        ingress: Ingress<'_>,
        processor: &Arc<Processor>,
        backends: Vec<Arc<Backend>>,
        call: &Call,
    ) -> Self {
        Self {
            gateway: Arc::clone(ingress.gateway),
            config: Arc::clone(ingress.config),
            processor: Arc::clone(processor),
            backends,
            backend: None,
            mode: processor.mode,
            stream: None,
            memory: call.memory.sibling(),
            sent_bytes: 0,
            max_body_bytes: ingress.max_body_bytes(),
        }
    }

    /// An empty permit for memory of the same caller.
    pub(crate) fn empty_permit(&self) -> Permit {
        self.memory.sibling()
    }

    /// Fails if a buffered body, or the processor's replacement, is too large.
    pub(crate) fn check_body_size(&self, bytes: usize) -> Result<(), Refusal> {
        if bytes > self.max_body_bytes {
            return Err(self.failure(&format!("a body is larger than {} bytes", self.max_body_bytes)));
        }
        Ok(())
    }

    /// Sends a message and waits for its reply. Returns `None` if the request continues without this processor.
    async fn exchange(&mut self, request: Request) -> Result<Option<Reply>, Refusal> {
        let result = tokio::time::timeout(self.processor.message_timeout, self.ask(request)).await;
        let no_reply = match result.unwrap_or(Err(NoReply::TimedOut)) {
            Ok(reply) => return Ok(Some(reply)),
            Err(no_reply) => no_reply,
        };
        self.stream = None;
        self.mode = ProcessingMode::default();
        let refusal = match no_reply {
            NoReply::Ended => return Ok(None),
            NoReply::Refused(refusal) => return Err(refusal),
            NoReply::Failed(reason) => self.failure(&reason),
            NoReply::TimedOut => {
                let backend = self.backend.as_ref();
                if let Some(upstream) = backend.and_then(|backend| self.config.upstreams.get(&backend.name)) {
                    upstream.mark_silent(self.gateway.elapsed_ms());
                }
                let cause = record_failure(&self.processor, "it did not reply within its messageTimeout");
                ProcessorRefusal::TimedOut { cause }.into()
            }
        };
        if self.processor.fails_open { Ok(None) } else { Err(refusal) }
    }

    async fn ask(&mut self, request: Request) -> Result<Reply, NoReply> {
        self.send(&request).await?;
        let (response, mode_override) = loop {
            // A message without a response asks for more time. Envoy Gateway grants none either.
            if let ProcessingResponse { response: Some(response), mode_override, .. } = self.receive().await?
            {
                break (response, mode_override);
            }
        };
        let reply = match (request, response) {
            (_, Response::Immediate(immediate)) => return Err(NoReply::Refused(self.respond(immediate))),
            (Request::RequestHeaders(_), Response::RequestHeaders(reply))
            | (Request::ResponseHeaders(_), Response::ResponseHeaders(reply)) => {
                if let Some(wanted) = mode_override.filter(|_| self.processor.allows_mode_override) {
                    self.override_mode(wanted)?;
                }
                reply
            }
            (Request::RequestBody(_), Response::RequestBody(reply))
            | (Request::ResponseBody(_), Response::ResponseBody(reply)) => reply,
            _ => return Err("its reply is about another part than the message".to_owned().into()),
        };
        self.read_reply(reply.response.unwrap_or_default()).map_err(NoReply::Refused)
    }

    /// Sends a message. The first one opens the stream.
    async fn send(&mut self, request: &Request) -> Result<(), NoReply> {
        let body_bytes = match request {
            Request::RequestBody(part) | Request::ResponseBody(part) => part.body.len(),
            Request::RequestHeaders(_) | Request::ResponseHeaders(_) => 0,
        };
        self.count(body_bytes)?;
        self.sent_bytes += body_bytes;
        let modes = ProtocolConfiguration {
            request_body_mode: encode_mode(self.mode.request.body),
            response_body_mode: encode_mode(self.mode.response.body),
        };
        let message = ProcessingRequest {
            request: Some(request.clone()),
            metadata_context: None,
            protocol_config: self.stream.is_none().then_some(modes),
        };
        let message =
            self.memory.owner().run_sized(Effort::Skim, body_bytes, || ext_proc::encode(&message)).await?;
        if let Some(stream) = &mut self.stream {
            stream.send(message).await;
            return Ok(());
        }

        let mut result = Err("its configuration is invalid".to_owned());
        let now_ms = self.gateway.elapsed_ms();
        let upstreams = &self.config.upstreams;
        let mut choices: Vec<_> = self
            .backends
            .iter()
            .filter_map(|backend| Some((backend, upstreams.get(&backend.name)?)))
            .collect();
        choices.sort_by_cached_key(|(_, upstream)| upstream.is_silent(now_ms));
        for (backend, upstream) in choices {
            self.backend = Some(Arc::clone(backend));
            result = ProcessorStream::open(upstream, now_ms, &message).await;
            if result.is_ok() {
                break;
            }
        }
        self.stream = Some(result?);
        Ok(())
    }

    async fn receive(&mut self) -> Result<ProcessingResponse, NoReply> {
        let length = self.open_stream().next_length().await?.ok_or(NoReply::Ended)?;
        if length > self.max_body_bytes + MAX_OVERHEAD_BYTES {
            let reason =
                format!("its reply has {length} bytes; the limit of a body is {}", self.max_body_bytes);
            return Err(NoReply::Refused(self.failure(&reason)));
        }
        self.count(length)?;
        Ok(ext_proc::decode(self.open_stream().read(length).await?)?)
    }

    const fn open_stream(&mut self) -> &mut ProcessorStream {
        self.stream.as_mut().expect("a message has been sent")
    }

    /// Counts the stream and one message of `bytes`, instead of any earlier message.
    fn count(&mut self, bytes: usize) -> Result<(), NoReply> {
        let needed = self.idle_bytes() + bytes;
        self.memory.shrink_to(needed);
        self.memory.grow(needed - self.memory.amount()).map_err(|full| NoReply::Refused(full.into()))
    }

    fn idle_bytes(&self) -> usize {
        STREAM_BYTES + self.sent_bytes.min(MAX_KEPT_BYTES)
    }

    /// Applies a `mode_override`. It replaces both body modes, even if it sets only one.
    fn override_mode(&mut self, wanted: ModeOverride) -> Result<(), NoReply> {
        let unsupported =
            |mode| NoReply::Failed(format!("it asked for the body mode {mode}, which is not supported"));
        self.mode.request.body = match wanted.request_body {
            body_mode::NONE => BodyMode::None,
            // A stream of one chunk is the same as a buffered body.
            body_mode::BUFFERED | body_mode::STREAMED => BodyMode::Buffered,
            other => return Err(unsupported(other)),
        };
        self.mode.response.body = match wanted.response_body {
            body_mode::NONE => BodyMode::None,
            body_mode::BUFFERED => BodyMode::Buffered,
            body_mode::STREAMED => BodyMode::Streamed,
            other => return Err(unsupported(other)),
        };
        match wanted.response_headers {
            header_mode::SEND => self.mode.response.sends_headers = true,
            header_mode::SKIP => self.mode.response.sends_headers = false,
            _ => {}
        }
        Ok(())
    }

    fn read_reply(&self, reply: CommonResponse) -> Result<Reply, Refusal> {
        let CommonResponse { status, header_mutation, body_mutation, clear_route_cache } = reply;
        let body = match body_mutation.and_then(|body| body.mutation) {
            Some(Mutation::Body(body)) => Some(body),
            Some(Mutation::Clear(true)) => Some(Bytes::new()),
            Some(Mutation::Clear(false)) | None => None,
            Some(Mutation::Streamed(_)) => {
                return Err(self.failure("it replied as in FullDuplexStreamed mode"));
            }
        };
        self.check_body_size(body.as_ref().map_or(0, Bytes::len))?;
        Ok(Reply {
            headers: header_mutation.unwrap_or_default(),
            body,
            is_final: status == CONTINUE_AND_REPLACE,
            routes_again: clear_route_cache,
        })
    }

    /// Converts an immediate response. Its status is 200 and its body is plain text, unless it says otherwise.
    fn respond(&self, ImmediateResponse { status, headers, body, details: _ }: ImmediateResponse) -> Refusal {
        let code = status.and_then(|status| u16::try_from(status.code).ok()).filter(|code| *code >= 200);
        let status = code.and_then(|code| StatusCode::from_u16(code).ok()).unwrap_or(StatusCode::OK);
        let mut head = Head { start: Start::Response(status), headers: HeaderMap::new() };
        if let Err(refusal) = self.change(&mut head, &headers.unwrap_or_default()) {
            return refusal;
        }
        head.headers.remove(header::CONTENT_LENGTH);
        if !body.is_empty() {
            head.headers.entry(header::CONTENT_TYPE).or_insert(HeaderValue::from_static("text/plain"));
        }
        ProcessorRefusal::Responded(head.into_response(body)).into()
    }

    fn change(&self, head: &mut Head, mutation: &HeaderMutation) -> Result<(), Refusal> {
        head.apply(mutation).map_err(|error| self.failure(&error.to_string()))
    }

    /// Applies the reply to a buffered body, and returns the new body, if it has one.
    fn change_buffered(&self, head: &mut Head, reply: Reply) -> Result<Option<Bytes>, Refusal> {
        self.change(head, &reply.headers)?;
        if let Some(body) = &reply.body
            && let Some(declared) = head.headers.get(header::CONTENT_LENGTH)
            && *declared != HeaderValue::from(body.len())
        {
            return Err(self.failure("it changed the length of the body, but not content-length"));
        }
        Ok(reply.body)
    }

    fn failure(&self, reason: &str) -> Refusal {
        failure(&self.processor, reason)
    }
}

/// Records that `processor` has failed, and returns the client's error.
pub(crate) fn failure(processor: &Processor, reason: &str) -> Refusal {
    ProcessorRefusal::Failed { status: processor.error_status, cause: record_failure(processor, reason) }
        .into()
}

/// Counts and logs a failure. Returns its cause for the request log, which gets no addresses.
fn record_failure(processor: &Processor, reason: &str) -> String {
    static WARNINGS: LazyLock<Throttle> = LazyLock::new(Throttle::default);
    let name = &processor.name;
    metrics::counter!(PROCESSOR_FAILURES, "processor" => name.clone()).increment(1);
    if WARNINGS.is_due() {
        tracing::warn!(processor = name, "an external processor failed: {reason}");
    } else {
        tracing::debug!(processor = name, "an external processor failed: {reason}");
    }
    let summary = reason.split_once(": ").map_or(reason, |(summary, _details)| summary);
    format!("the external processor {name} failed, because {summary}")
}

const fn encode_mode(mode: BodyMode) -> i32 {
    match mode {
        BodyMode::None => body_mode::NONE,
        BodyMode::Buffered => body_mode::BUFFERED,
        BodyMode::Streamed => body_mode::STREAMED,
    }
}
