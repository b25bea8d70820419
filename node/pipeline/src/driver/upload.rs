//! Forwards a file upload to a provider as it arrives, with only a few chunks in memory at a time.
//!
//! An [`Upload`] is created by `start` for a multipart form, or by `unchanged` for any other body. `check` passes it
//! through the call's Guardrails, and buffers the file only if they need to read it. `send` then forwards the bytes
//! that were already read, followed by the rest of the client's body.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, header};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use tokio::sync::mpsc;
use tollgate_api::error::Malformed;
use tollgate_api::objects::upload::{Head, HeadReader};
use tollgate_api::spans::{Format, files};
use tollgate_telemetry::context::RequestContext;

use super::Authorized;
use crate::call::ClientBody;
use crate::call::checked::Checked;
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::state::gateway::{Gateway, Limits};
use crate::steps::send::account::{Form, Payload};

/// The max size of an upload. OpenAI takes files of 512 MB, and Anthropic of 500 MB.
const MAX_BYTES: usize = 513 * 1024 * 1024;
/// The max number of chunks between the client and the provider.
const QUEUED_CHUNKS: usize = 2;

/// A file that has started to arrive.
pub struct Upload {
    already_read: AlreadyRead,
    /// Counts what Guardrails have read toward the node's memory limit.
    _memory: Option<Permit>,
    rest: Rest,
}

/// The start of the client's body, which has been read but not yet sent.
enum AlreadyRead {
    /// A multipart form up to the file's content, and further if Guardrails have read it.
    Form(Head),
    /// Any other body. It is empty unless Guardrails have read it.
    Raw(Bytes),
}

/// The part of the client's body that has not been read yet.
struct Rest {
    body: ClientBody,
    /// The size of all chunks that have been read.
    received_bytes: usize,
    /// The max size of a file that Guardrails can read.
    max_checked_bytes: usize,
    idle_timeout: Duration,
}

impl Upload {
    /// Reads the form up to the file's content.
    pub async fn start(gateway: &Gateway, headers: &HeaderMap, body: ClientBody) -> Result<Self, Refusal> {
        if body.size_hint().lower() > MAX_BYTES as u64 {
            return Err(Refusal::TooLarge { limit: MAX_BYTES });
        }
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());

        let mut rest = Rest::new(gateway, body);
        let mut reader = HeadReader::new(content_type.unwrap_or_default()).map_err(Refusal::Malformed)?;
        while let Some(chunk) = rest.next().await? {
            if let Some(head) = reader.push(&chunk).map_err(Refusal::Malformed)? {
                return Ok(Self { already_read: AlreadyRead::Form(head), _memory: None, rest });
            }
        }
        Err(no_file())
    }

    /// Takes a body that is forwarded as it is.
    pub fn unchanged(gateway: &Gateway, body: ClientBody) -> Self {
        Self { already_read: AlreadyRead::Raw(Bytes::new()), _memory: None, rest: Rest::new(gateway, body) }
    }

    /// Runs the call's Guardrails on the file. If any of their rules applies to requests, the file is buffered, so that
    /// nothing is sent before they have decided.
    pub async fn check(
        mut self,
        headers: &HeaderMap,
        Authorized(state): &mut Authorized,
        context: &mut RequestContext,
    ) -> Result<Checked<Self>, Refusal> {
        let Some(guard) = state.request_guard(context)? else { return Ok(Checked::new(self)) };
        let content_type =
            headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is_form = matches!(self.already_read, AlreadyRead::Form(_));

        // Buffer the body until it ends or exceeds the limit. The buffer gets its own permit from the node's memory
        // pool, which starts at 0 bytes and grows with each chunk.
        let limit = self.rest.max_checked_bytes;
        let mut memory = state.call.memory.more(0)?;
        let mut buffer = match self.already_read {
            // The empty prefix leaves the file's name as the client sent it. `send` adds the real prefix.
            AlreadyRead::Form(head) => head.with_name_prefix(""),
            AlreadyRead::Raw(_) => Vec::new(),
        };
        while buffer.len() <= limit
            && let Some(chunk) = self.rest.next().await?
        {
            memory.grow(chunk.len())?;
            buffer.extend_from_slice(&chunk);
        }

        let is_whole_body = buffer.len() <= limit;
        let checked: Bytes = if is_whole_body {
            let format = if is_form { Format::Form(content_type) } else { Format::File };
            let masked = state.inspect(&buffer, format, context).await?;
            masked.unwrap_or_else(|| buffer.into())
        } else {
            // The file is too large to check. It may pass only if it is binary, and the rules allow unreadable content.
            let file = if is_form { files::file_in_form(&buffer) } else { &buffer };
            let kind = files::binary_kind(file).ok_or(Refusal::TooLarge { limit })?;
            let verdict = guard.too_large(kind);
            context.guardrails.extend(&guard.take_results());
            verdict?;
            buffer.into()
        };

        let already_read = if is_form {
            // Guardrails may have masked parts of the form, so it is parsed again.
            AlreadyRead::Form(parse_form(content_type, &checked)?)
        } else {
            AlreadyRead::Raw(checked)
        };
        Ok(Checked::new(Self { already_read, _memory: Some(memory), rest: self.rest }))
    }

    /// The form's `model` field.
    pub fn model(&self) -> Option<&str> {
        match &self.already_read {
            AlreadyRead::Form(head) => head.model.as_deref(),
            AlreadyRead::Raw(_) => None,
        }
    }

    /// Gives the form's file a content type if it has none.
    pub fn add_content_type(&mut self) {
        if let AlreadyRead::Form(head) = &mut self.already_read {
            head.add_content_type();
        }
    }
}

impl Checked<Upload> {
    /// Streams the body through the request that `send` makes, and returns its result. In a form, `prefix` is put
    /// before the file's name.
    pub async fn send<T, F>(self, prefix: &str, send: impl FnOnce(Payload) -> F) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let Upload { already_read, _memory, mut rest } = self.into_inner();
        let first_chunk: Bytes = match already_read {
            AlreadyRead::Form(head) => head.with_name_prefix(prefix).into(),
            AlreadyRead::Raw(bytes) => bytes,
        };
        let length = rest.body.size_hint().exact().map(|unread| unread + first_chunk.len() as u64);

        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        let copy = async {
            let mut next = Some(first_chunk);
            while let Some(chunk) = next {
                if sender.send(Some(chunk)).await.is_err() {
                    break; // The provider has stopped reading, and its response tells why.
                }
                next = rest.next().await?;
            }
            // `None` marks the end of the body.
            let _stopped_reading = sender.send(None).await;
            Ok(())
        };
        let form = Form { chunks: Checked::new(chunks), length, content_type: None };
        // A successful copy does not end the wait, because the provider's response is still to come.
        tokio::select! {
            response = send(Payload::Form(form)) => response,
            Err(refusal) = copy => Err(refusal),
        }
    }
}

impl Rest {
    fn new(gateway: &Gateway, body: ClientBody) -> Self {
        let Limits { body_bytes: max_checked_bytes, client_timeout: idle_timeout, .. } = gateway.limits;
        Self { body, received_bytes: 0, max_checked_bytes, idle_timeout }
    }

    /// Reads the next chunk, within the idle timeout and the size limit.
    async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        let Ok(next) = tokio::time::timeout(self.idle_timeout, self.body.frame()).await else {
            return Err(Refusal::BodyTimeout { timeout: self.idle_timeout });
        };
        let chunk = match next {
            // A frame without data, such as trailers, counts as an empty chunk.
            Some(Ok(frame)) => Some(frame.into_data().unwrap_or_default()),
            Some(Err(error)) => return Err(Refusal::UnreadableBody { reason: error.to_string() }),
            None => None,
        };
        self.received_bytes += chunk.as_ref().map_or(0, Bytes::len);
        if self.received_bytes > MAX_BYTES { Err(Refusal::TooLarge { limit: MAX_BYTES }) } else { Ok(chunk) }
    }
}

/// Parses a buffered form, which must reach at least the start of the file's content.
fn parse_form(content_type: &str, form: &Bytes) -> Result<Head, Refusal> {
    let mut reader = HeadReader::new(content_type).map_err(Refusal::Malformed)?;
    reader.push(form).map_err(Refusal::Malformed)?.ok_or_else(no_file)
}

fn no_file() -> Refusal {
    Refusal::Malformed(Malformed::at("file", "the form has no file"))
}
