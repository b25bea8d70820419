//! Forwards an upload as it arrives. Only a few chunks of it are in memory at a time.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, header};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use tokio::sync::mpsc;
use tollgate_api::error::Malformed;
use tollgate_api::objects::upload::{Head, HeadReader};

use tollgate_pipeline::Payload;
use tollgate_pipeline::call::ClientBody;
use tollgate_pipeline::gateway::Gateway;
use tollgate_pipeline::refusal::Refusal;

/// OpenAI takes files of 512 MB, and Anthropic of 500 MB.
const MAX_BYTES: usize = 513 * 1024 * 1024;
const QUEUED_CHUNKS: usize = 2;

/// A file that has started to arrive.
pub(super) struct Upload {
    /// `None` if the body is not a form.
    head: Option<Head>,
    rest: Rest,
}

struct Rest {
    body: ClientBody,
    received: usize,
    idle_timeout: Duration,
}

impl Upload {
    /// Reads the form up to the file's content.
    pub(super) async fn start(
        gateway: &Gateway,
        headers: &HeaderMap,
        body: ClientBody,
    ) -> Result<Self, Refusal> {
        if body.size_hint().lower() > MAX_BYTES as u64 {
            return Err(Refusal::TooLarge { limit: MAX_BYTES });
        }
        let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let mut rest = Rest { body, received: 0, idle_timeout: gateway.limits.client_timeout };
        let mut reader = HeadReader::new(content_type.unwrap_or_default()).map_err(Refusal::Malformed)?;
        while let Some(chunk) = rest.next().await? {
            if let Some(head) = reader.push(&chunk).map_err(Refusal::Malformed)? {
                return Ok(Self { head: Some(head), rest });
            }
        }
        Err(Refusal::Malformed(Malformed::at("file", "the form has no file")))
    }

    /// Takes a body that is forwarded as it is.
    pub(super) fn unchanged(gateway: &Gateway, body: ClientBody) -> Self {
        Self { head: None, rest: Rest { body, received: 0, idle_timeout: gateway.limits.client_timeout } }
    }

    /// The form's `model` field.
    pub(super) fn model(&self) -> Option<&str> {
        self.head.as_ref()?.model.as_deref()
    }

    /// Gives the form's file a content type if it has none.
    pub(super) fn add_content_type(&mut self) {
        self.head.iter_mut().for_each(Head::add_content_type);
    }

    /// Passes the form to `send`, with `prefix` before the file's name.
    pub(super) async fn send<T, F>(self, prefix: &str, send: impl FnOnce(Payload) -> F) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let (head, mut rest) =
            (Bytes::from(self.head.map(|head| head.with_name_prefix(prefix)).unwrap_or_default()), self.rest);
        let length = rest.body.size_hint().exact().map(|unread| unread + head.len() as u64);
        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        let copy = async {
            let mut next = Some(head);
            while let Some(chunk) = next {
                if sender.send(Some(chunk)).await.is_err() {
                    break; // The provider has stopped reading, and its response tells why.
                }
                next = rest.next().await?;
            }
            let _stopped_reading = sender.send(None).await;
            Ok(())
        };
        tokio::select! {
            response = send(Payload::Form { chunks, length, content_type: None }) => response,
            Err(refusal) = copy => Err(refusal),
        }
    }
}

impl Rest {
    async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        let frame = tokio::time::timeout(self.idle_timeout, self.body.frame()).await;
        let frame = frame.map_err(|_| Refusal::BodyTimeout { timeout: self.idle_timeout })?.transpose();
        let frame = frame.map_err(|error| Refusal::UnreadableBody { reason: error.to_string() })?;
        let chunk = frame.map(|frame| frame.into_data().unwrap_or_default());
        self.received += chunk.as_ref().map_or(0, Bytes::len);
        if self.received > MAX_BYTES { Err(Refusal::TooLarge { limit: MAX_BYTES }) } else { Ok(chunk) }
    }
}
