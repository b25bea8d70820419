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
use tollgate_guardrails::Phase;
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
    /// The part of a multipart form that has been read: at least its headers up to the file's content, and more if
    /// Guardrails have read it. `None` if the body is not a form.
    head: Option<Head>,
    /// What Guardrails have read of a body that is not a form.
    start: Bytes,
    /// Counts what Guardrails have read toward the node's memory limit.
    _memory: Option<Permit>,
    rest: Rest,
}

/// The part of the client's body that has not been read yet.
struct Rest {
    body: ClientBody,
    received: usize,
    /// The max size of a file that Guardrails can read.
    max_held: usize,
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
                return Ok(Self { head: Some(head), start: Bytes::new(), _memory: None, rest });
            }
        }
        Err(Refusal::Malformed(Malformed::at("file", "the form has no file")))
    }

    /// Takes a body that is forwarded as it is.
    pub fn unchanged(gateway: &Gateway, body: ClientBody) -> Self {
        Self { head: None, start: Bytes::new(), _memory: None, rest: Rest::new(gateway, body) }
    }

    /// Reads the file if Guardrails want to, so that nothing of it is sent before they have decided.
    pub async fn check(
        mut self,
        headers: &HeaderMap,
        grant: &mut Authorized,
        context: &mut RequestContext,
    ) -> Result<Checked<Self>, Refusal> {
        let Some(guard) = grant.0.request_guard(context)? else { return Ok(Checked::new(self)) };
        let content_type =
            headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let is_form = self.head.is_some();

        let limit = self.rest.max_held;
        // An empty permit, which grows with each chunk.
        let mut memory = grant.call().memory.more(0)?;
        // The empty prefix leaves the file's name as the client sent it. `send` adds the real prefix.
        let mut bytes = self.head.take().map(|head| head.with_name_prefix("")).unwrap_or_default();
        while bytes.len() <= limit
            && let Some(chunk) = self.rest.next().await?
        {
            memory.grow(chunk.len())?;
            bytes.extend_from_slice(&chunk);
        }

        // A file that is too large to be checked may pass only if it is binary, and the rules allow unreadable content.
        let masked = if bytes.len() <= limit {
            let format = if is_form { Format::Form(content_type) } else { Format::File };
            grant.0.inspect(&bytes, format, context).await?
        } else {
            let file = if is_form { files::file_in_form(&bytes) } else { &bytes };
            let kind = files::binary_kind(file).ok_or(Refusal::TooLarge { limit })?;
            let result = guard.unreadable(Phase::Request, kind);
            context.guardrails.extend(&guard.take_results());
            result?;
            None
        };

        let bytes = masked.unwrap_or_else(|| bytes.into());
        if !is_form {
            return Ok(Checked::new(Self { start: bytes, _memory: Some(memory), ..self }));
        }
        // The form may have been masked, so it is parsed again.
        let head = HeadReader::new(content_type)
            .and_then(|mut reader| reader.push(&bytes))
            .map_err(Refusal::Malformed)?;
        let head = head.ok_or_else(|| Refusal::Malformed(Malformed::at("file", "the form has no file")))?;
        Ok(Checked::new(Self { head: Some(head), _memory: Some(memory), ..self }))
    }

    /// The form's `model` field.
    pub fn model(&self) -> Option<&str> {
        self.head.as_ref()?.model.as_deref()
    }

    /// Gives the form's file a content type if it has none.
    pub fn add_content_type(&mut self) {
        if let Some(head) = &mut self.head {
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
        let Upload { head, start, _memory, mut rest } = self.into_inner();
        let already_read = head.map_or(start, |head| head.with_name_prefix(prefix).into());
        let length = rest.body.size_hint().exact().map(|unread| unread + already_read.len() as u64);

        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        let copy = async {
            let mut next = Some(already_read);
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
        let Limits { body_bytes: max_held, client_timeout: idle_timeout, .. } = gateway.limits;
        Self { body, received: 0, max_held, idle_timeout }
    }

    /// Reads the next chunk, within the idle timeout and the size limit.
    async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        let frame = tokio::time::timeout(self.idle_timeout, self.body.frame()).await;
        let frame = frame.map_err(|_| Refusal::BodyTimeout { timeout: self.idle_timeout })?.transpose();
        let frame = frame.map_err(|error| Refusal::UnreadableBody { reason: error.to_string() })?;
        let chunk = frame.map(|frame| frame.into_data().unwrap_or_default());
        self.received += chunk.as_ref().map_or(0, Bytes::len);
        if self.received > MAX_BYTES { Err(Refusal::TooLarge { limit: MAX_BYTES }) } else { Ok(chunk) }
    }
}
