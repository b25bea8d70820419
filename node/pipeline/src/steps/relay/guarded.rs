//! Passes a response through its call's Guardrails. A stream is checked event by event, the results of a batch line by
//! line, and any other body as a whole, before its headers are sent.
//!
//! A *Guardrail* is a policy whose rules block, mask or flag text. A *piece* is an event or a line.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use http::{Response, header};
use http_body_util::BodyExt as _;
use serde_json::json;
use tollgate_api::exchange::{ClientStream, StreamWriter};
use tollgate_api::mcp::{Kind, Message, REFUSED};
use tollgate_api::spans::{self, Format, files};
use tollgate_api::sse::{self, Splitter};
use tollgate_guardrails::Phase;
use tollgate_telemetry::context::RequestContext;
use tollgate_telemetry::guardrails::{PendingCheck, Refused};

use super::{ResponseAborted, ResponseBody, filter};
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::steps::guardrails::{self, EventFilter, Guard};

/// The max size of a body or line that is checked as a whole.
const MAX_BYTES: usize = 64 << 20;
/// A shorter first chunk cannot show whether a file is binary.
const MIN_BINARY_SIGNATURE_BYTES: usize = 4;

/// How a protocol's responses are read, and how they report a block.
#[derive(Clone, Copy)]
pub(crate) enum Protocol {
    /// A model API, or its stored objects.
    Model(ClientStream),
    Mcp,
    /// A downloaded file.
    File,
    Http,
}

/// Checks one response. The request's log record is not written before this is dropped, so that it includes the
/// results.
pub(crate) struct ResponseGuard {
    guard: Arc<Guard>,
    protocol: Protocol,
    /// Collects the results for the request's log record.
    check: Arc<PendingCheck>,
    request_id: String,
    memory: Permit,
}

/// A response that is passed on in pieces.
struct Pieces {
    /// `None` after its end.
    body: Option<ResponseBody>,
    /// The start of the body, which was read before this was created. `None` once it has been checked.
    start: Option<Bytes>,
    owner: ResponseGuard,
    framing: Framing,
    /// The output that has been checked, and waits for the client to read it.
    ready: VecDeque<Result<Bytes, ResponseAborted>>,
}

/// How a body is cut into the pieces that are checked.
enum Framing {
    Events(Box<Events>),
    /// JSON lines. The buffer has the start of the next line.
    Lines(BytesMut),
    /// A binary file.
    Unchanged,
}

/// The state of a stream of server-sent events.
struct Events {
    splitter: Splitter,
    /// Holds events until they may be passed on. Each is kept with its *block*: its raw bytes in the stream.
    filter: EventFilter<Bytes>,
    /// Writes the events in the client's format. Set only for a model's stream.
    writer: Option<StreamWriter>,
}

impl ResponseGuard {
    pub(crate) fn new(
        guard: Arc<Guard>,
        protocol: Protocol,
        memory: Permit,
        context: &mut RequestContext,
    ) -> Self {
        let check = Arc::clone(context.pending_check.get_or_insert_default());
        Self { guard, protocol, check, request_id: context.request_id().to_owned(), memory }
    }

    /// Returns the response, or the backend's error, as the client may get it.
    pub(super) async fn apply(
        guard: Option<Self>,
        response: Result<Response<ResponseBody>, Refusal>,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let Some(guard) = guard else { return response };
        let check = Arc::clone(&guard.check);
        let checked = match response {
            Ok(response) => Box::pin(guard.read(response)).await,
            Err(mut refusal) => match Box::pin(guard.read_error(&mut refusal)).await {
                Ok(()) => return Err(refusal),
                Err(blocked) => Err(blocked),
            },
        };
        checked.inspect_err(|refusal| {
            check.refuse(Refused { status: Some(refusal.status()), ..refused(refusal) });
        })
    }

    /// Checks and masks a backend's error, which may quote the prompt or the output. `Format::File` reads a message as
    /// plain text.
    async fn read_error(self, refusal: &mut Refusal) -> Result<(), Refusal> {
        if let Refusal::Upstream { body, .. } = refusal
            && let Some(new) = self.guard.inspect(Phase::Response, body, Format::API).await?
        {
            *body = new;
        } else if let Refusal::EarlyStreamError(error) = refusal
            && let Some(new) =
                self.guard.inspect(Phase::Response, error.message.as_bytes(), Format::File).await?
        {
            error.message = String::from_utf8_lossy(&new).into_owned();
        }
        Ok(())
    }

    /// Checks a success response: in pieces if its headers show a stream, and otherwise as a whole.
    async fn read(self, response: Response<ResponseBody>) -> Result<Response<ResponseBody>, Refusal> {
        if let Some(kind) = guardrails::opaque_kind(response.headers()) {
            self.guard.unreadable(Phase::Response, kind)?;
            return Ok(response);
        }
        if hyper::body::Body::is_end_stream(response.body()) {
            return Ok(response);
        }

        let (mut head, body) = response.into_parts();
        head.headers.remove(header::CONTENT_LENGTH);
        let is_http = matches!(self.protocol, Protocol::Http);
        let has_lines = is_http && guardrails::content_type(&head.headers).contains("ndjson");
        let has_events = filter::is_event_stream(&head.headers);
        if is_http && (has_lines || has_events) {
            // Each piece is checked, but in an unknown API a value that is split across pieces would be missed. The
            // response therefore also counts as unreadable, which a rule may block.
            self.guard.unreadable(Phase::Response, spans::Kind::Unreadable)?;
        }

        let body = if has_lines {
            self.in_pieces(body, Framing::Lines(BytesMut::new()), Bytes::new())
        } else if has_events {
            let stream = if let Protocol::Model(stream) = self.protocol { Some(stream) } else { None };
            if let Some(content_type) = stream.map(ClientStream::content_type)
                && content_type != "text/event-stream"
            {
                head.headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static(content_type));
            }
            let filter = EventFilter::new(Arc::clone(&self.guard));
            let writer = stream.map(StreamWriter::new);
            let events = Box::new(Events { splitter: Splitter::new(), filter, writer });
            self.in_pieces(body, Framing::Events(events), Bytes::new())
        } else {
            self.read_whole(body).await?
        };
        Ok(Response::from_parts(head, body))
    }

    /// Collects a body and checks it. If it turns out to be a batch's results or a binary file, it is passed on in
    /// pieces.
    async fn read_whole(mut self, mut body: ResponseBody) -> Result<ResponseBody, Refusal> {
        let mut whole = BytesMut::new();
        let mut has_line = false;
        while let Some(frame) = body.frame().await {
            let Ok(chunk) = frame.map(|frame| frame.into_data().unwrap_or_default()) else {
                return Ok(ResponseBody::Guarded(stream::iter([Err(ResponseAborted)]).boxed()));
            };
            // The body is counted twice, because masking makes a copy.
            self.memory.grow(2 * chunk.len())?;
            let is_first_chunk = whole.is_empty();
            let ends_first_line = !has_line && chunk.contains(&b'\n');
            whole.extend_from_slice(&chunk);
            has_line |= ends_first_line;

            // A batch's result file is recognized by its first line.
            if ends_first_line && matches!(self.protocol, Protocol::File) && is_batch_result(&whole) {
                return Ok(self.in_pieces(body, Framing::Lines(BytesMut::new()), whole.freeze()));
            }
            // A binary file is recognized by its signature. It cannot be checked, unless it is a document whose text
            // the rules read.
            let is_too_large = whole.len() > MAX_BYTES;
            let shows_kind = is_too_large || (is_first_chunk && whole.len() >= MIN_BINARY_SIGNATURE_BYTES);
            let binary = if shows_kind { files::binary_kind(&whole) } else { None };
            let reads_document =
                binary == Some(spans::Kind::Document) && self.guard.has_rules(Phase::Response);
            if is_too_large || (binary.is_some() && !reads_document) {
                self.guard.unreadable(Phase::Response, binary.unwrap_or(spans::Kind::Unreadable))?;
                // A text that is too large to be checked must not pass as if it were an image.
                if binary.is_none() {
                    return Err(Refusal::TooLarge { limit: MAX_BYTES });
                }
                return Ok(self.in_pieces(body, Framing::Unchanged, whole.freeze()));
            }
        }

        let format = match self.protocol {
            Protocol::File => Format::File,
            Protocol::Http => Format::Foreign,
            Protocol::Model(_) | Protocol::Mcp => Format::API,
        };
        let new = match self.guard.inspect(Phase::Response, &whole, format).await {
            Err(refusal) if let Some(substitute) = self.substitute(&whole, &refusal) => Some(substitute),
            result => result?,
        };
        Ok(ResponseBody::from_bytes(new.unwrap_or(whole.freeze())))
    }

    /// Returns a body that checks each piece as it arrives. `start` is what has been read of `body` already.
    fn in_pieces(self, body: ResponseBody, framing: Framing, start: Bytes) -> ResponseBody {
        let pieces =
            Pieces { body: Some(body), start: Some(start), owner: self, framing, ready: VecDeque::new() };
        let next = |mut pieces: Pieces| async move {
            let chunk = pieces.next_checked().await?;
            Some((chunk, pieces))
        };
        ResponseBody::Guarded(stream::unfold(pieces, next).fuse().boxed())
    }

    /// Returns an error message to replace one refused MCP message or batch result, so that the rest of the response
    /// can go on. Empty bytes mean that the message is left out. `None` means that the whole response must fail.
    fn substitute(&self, message: &[u8], refusal: &Refusal) -> Option<Bytes> {
        let text = refusal.to_string();
        let substitute = match self.protocol {
            Protocol::Mcp => match Message::read(message) {
                // The server's own requests and notifications are dropped.
                Ok(message) if *message.kind() != Kind::Response => Vec::new(),
                // A tool's result becomes a tool error, which the model can read.
                Ok(message)
                    if message.result_fields().is_some_and(|result| result.get("content").is_some()) =>
                {
                    let content = json!([{"type": "text", "text": text}]);
                    let result = json!({"content": content, "isError": true, "resultType": "complete"});
                    Message::result(message.id_or_null(), &result).to_json()
                }
                // Any other response becomes a JSON-RPC error. If the message cannot be parsed, there is no substitute.
                message => Message::failure(message.ok()?.id_or_null(), REFUSED, &text).to_json(),
            },
            Protocol::File => {
                let id: serde_json::Value = serde_json::from_slice(files::batch_line_id(message)?).ok()?;
                let error =
                    json!({"type": "invalid_request_error", "code": "content_filter", "message": text});
                // OpenAI's SDKs read `error`, and Anthropic's `result`.
                let result = json!({"type": "errored", "error": {"type": "error", "error": error}});
                json!({"custom_id": id, "response": null, "error": error, "result": result})
                    .to_string()
                    .into()
            }
            Protocol::Model(_) | Protocol::Http => return None,
        };
        self.check.refuse(refused(refusal));
        Some(substitute.into())
    }
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.check.add(&self.guard.take_results());
    }
}

impl Pieces {
    /// Reads the body until a checked chunk is ready. Returns `None` at the end.
    async fn next_checked(&mut self) -> Option<Result<Bytes, ResponseAborted>> {
        loop {
            if let Some(chunk) = self.ready.pop_front() {
                if chunk.is_err() {
                    // When a body fails, hyper discards what it has not written, so let it write first.
                    tokio::task::yield_now().await;
                }
                return Some(chunk);
            }
            let chunk = if let Some(start) = self.start.take() {
                Some(Ok(start))
            } else {
                let frame = self.body.as_mut()?.frame().await;
                frame.map(|frame| Ok(frame?.into_data().unwrap_or_default()))
            };
            self.push(chunk).await;
        }
    }

    /// Takes the next chunk of the body, or its end.
    async fn push(&mut self, chunk: Option<Result<Bytes, ResponseAborted>>) {
        let is_end = !matches!(chunk, Some(Ok(_)));
        let mut is_aborted = matches!(chunk, Some(Err(_)));
        let chunk = chunk.and_then(Result::ok);
        let mut out = Vec::new();
        let result = match &mut self.framing {
            Framing::Events(events) => events.push(chunk.as_deref(), &self.owner, &mut out).await,
            Framing::Lines(pending) => push_lines(pending, chunk.as_deref(), &self.owner, &mut out).await,
            Framing::Unchanged => {
                out.extend(chunk);
                Ok(())
            }
        };

        if is_end || result.is_err() {
            let ended = self.end(result, &mut out);
            is_aborted |= ended.is_err();
        }

        let out = if out.len() == 1 { out.swap_remove(0) } else { out.concat().into() };
        if !out.is_empty() {
            self.ready.push_back(Ok(out));
        }
        if is_aborted {
            self.ready.push_back(Err(ResponseAborted));
        }
    }

    /// Stops reading the body, and appends the stream's last events to `out`. Only a model's stream can report a
    /// refusal as an event. For any other body, a refusal returns the error that aborts it.
    fn end(&mut self, result: Result<(), Refusal>, out: &mut Vec<Bytes>) -> Result<(), ResponseAborted> {
        self.body = None;
        if let Err(refusal) = &result {
            self.owner.check.refuse(refused(refusal));
        }
        let writer =
            if let Framing::Events(events) = &mut self.framing { events.writer.as_mut() } else { None };
        let Some(writer) = writer else { return result.map_err(|_| ResponseAborted) };

        if let Err(refusal) = result {
            let is_block = matches!(&refusal, Refusal::Guardrail(refusal) if refusal.is_block());
            // Blocked content ends the stream as a content filter would. Any other refusal ends it with an error.
            let write_end = if is_block { StreamWriter::filter } else { StreamWriter::fail };
            write_end(writer, &refusal.into_error(), &self.owner.request_id, out);
        }
        writer.close(out);
        Ok(())
    }
}

impl Events {
    /// Takes the next chunk, or `None` at the end of the body. Appends the events that the client may get to `out`.
    async fn push(
        &mut self,
        chunk: Option<&[u8]>,
        owner: &ResponseGuard,
        out: &mut Vec<Bytes>,
    ) -> Result<(), Refusal> {
        let mut blocks = Vec::new();
        let mut at = 0;
        let too_large = |_| Refusal::TooLarge { limit: MAX_BYTES };
        while let Some(block) =
            self.splitter.next_block(chunk.unwrap_or_default(), &mut at).map_err(too_large)?
        {
            blocks.push(Bytes::copy_from_slice(block.raw));
        }
        if chunk.is_none() {
            blocks.push(Bytes::copy_from_slice(self.splitter.pending()));
        }
        for block in blocks {
            let data = Bytes::from(sse::parse(&block).data.into_owned());
            if data.is_empty() {
                // A block without data, such as a comment, is passed on at once. A lone line feed is dropped while
                // events are held, because it may be the end of one of them.
                if block != "\n" || self.filter.is_idle() {
                    out.push(block);
                }
                continue;
            }
            let result = self.filter.push(block.clone(), data.clone()).await;
            self.drain(out);
            if let Err(refusal) = result {
                let substitute = owner.substitute(&data, &refusal).ok_or(refusal)?;
                if !substitute.is_empty() {
                    out.push(sse::with_data(&block, &substitute));
                }
            }
        }
        let result = if chunk.is_none() { self.filter.finish().await } else { Ok(()) };
        self.drain(out);
        result
    }

    /// Moves the events that the filter has released to `out`, with their masked data.
    fn drain(&mut self, out: &mut Vec<Bytes>) {
        while let Some((block, new)) = self.filter.pop() {
            let block = new.map_or_else(|| block.clone(), |data| sse::with_data(&block, &data));
            match &mut self.writer {
                Some(writer) => writer.write(block.clone(), &sse::parse(&block), out),
                None => out.push(block),
            }
        }
    }
}

/// Like [`Events::push`], for JSON lines. `pending` keeps the start of an incomplete line.
async fn push_lines(
    pending: &mut BytesMut,
    chunk: Option<&[u8]>,
    owner: &ResponseGuard,
    out: &mut Vec<Bytes>,
) -> Result<(), Refusal> {
    // The complete lines reach up to the chunk's last line feed. At the end of the body, the rest counts as a line.
    let complete_bytes = match chunk {
        Some(chunk) => memchr::memrchr(b'\n', chunk).map_or(0, |at| pending.len() + at + 1),
        None => pending.len(),
    };
    pending.extend_from_slice(chunk.unwrap_or_default());
    let lines = pending.split_to(complete_bytes).freeze();
    for line in lines.split_inclusive(|byte| *byte == b'\n') {
        match owner.guard.inspect(Phase::Response, line, Format::File).await {
            Ok(new) => out.push(new.unwrap_or_else(|| lines.slice_ref(line))),
            Err(refusal) => {
                out.extend([owner.substitute(line, &refusal).ok_or(refusal)?, Bytes::from_static(b"\n")]);
            }
        }
    }
    if pending.len() > MAX_BYTES { Err(Refusal::TooLarge { limit: MAX_BYTES }) } else { Ok(()) }
}

fn is_batch_result(start: &[u8]) -> bool {
    start.split(|byte| *byte == b'\n').next().and_then(files::batch_line_id).is_some()
}

fn refused(refusal: &Refusal) -> Refused {
    Refused { reason: refusal.name(), message: refusal.to_string(), status: None }
}
