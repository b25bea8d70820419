//! One gRPC stream to an external processor (`envoy.service.ext_proc.v3.ExternalProcessor/Process`). It uses the
//! backend's pooled connections, and has no timeouts of its own.

mod frames;
pub mod messages;

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tollgate_api::edit::Segments;

use crate::body::Stream;
use crate::selection::{EndpointSelection, Preference, UpstreamRequest};
use crate::send::{self, Sent};
use crate::{Endpoint, StreamPermit, Upstream};
use frames::Frames;
pub use frames::{MAX_OVERHEAD_BYTES, decode, encode};

/// A message, and the end of the stream.
const QUEUED_CHUNKS: usize = 2;
/// The max wait for a processor to close a finished stream.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a backend that has let a message time out is the last choice.
/// Larger: it stays unused after it has recovered. Smaller: more requests wait for one that hangs.
const SILENT_MS: u64 = 10_000;

/// An open stream. Errors are texts for the operator, in which only the part after a colon may have addresses.
pub struct ProcessorStream {
    sender: mpsc::Sender<Option<Bytes>>,
    /// `None` once the processor has ended the stream.
    replies: Option<(Incoming, StreamPermit)>,
    frames: Frames,
}

impl Upstream {
    /// Records that this backend of an external processor has let a message time out.
    pub fn mark_silent(&self, now_ms: u64) {
        self.silent_until_ms.store(now_ms + SILENT_MS, Ordering::Relaxed);
    }

    /// Whether it has done so recently.
    pub fn is_silent(&self, now_ms: u64) -> bool {
        self.silent_until_ms.load(Ordering::Relaxed) > now_ms
    }
}

impl ProcessorStream {
    /// Sends the `first` message to one of the backend's endpoints, and tries the others if that cannot be reached.
    pub async fn open(upstream: &Upstream, now_ms: u64, first: &Bytes) -> Result<Self, String> {
        // Selecting endpoints takes a request, but any endpoint will do here, so an empty request stands in.
        let placeholder = UpstreamRequest {
            preference: Preference::none(),
            method: &Method::POST,
            path: "/",
            headers: &mut HeaderMap::new(),
            body: &mut Segments::default(),
        };
        let mut error = "it has no ready endpoint".to_owned();
        let Ok(endpoints) = EndpointSelection::select(upstream, now_ms, placeholder).await else {
            return Err(error);
        };
        for endpoint in endpoints {
            match Self::open_at(&endpoint, first.clone()).await {
                Ok(stream) => return Ok(stream),
                Err(reason) => error = reason,
            }
        }
        Err(error)
    }

    async fn open_at(endpoint: &Endpoint, first: Bytes) -> Result<Self, String> {
        // A server may send its response headers only with its first reply, so the message must not wait for them.
        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        sender.try_send(Some(first)).expect("a new channel has room");
        let mut request = Request::new(Stream::Channel(chunks).into());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = endpoint.uri(messages::PROCESS)?;
        request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));

        let sent = send::send(endpoint, request, send::Options::default()).await;
        let Sent { response, permit, .. } = sent.map_err(|error| format!("{error}: {}", error.detail))?;
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            return Err(format!("it responded with HTTP status {}", head.status));
        }
        // A response without any message has its gRPC status in the headers.
        let has_ended = head.headers.contains_key("grpc-status");
        if has_ended {
            check_status(&head.headers)?;
        }
        Ok(Self { sender, replies: (!has_ended).then_some((body, permit)), frames: Frames::default() })
    }

    /// Sends a further message. If the processor has ended the stream, [`Self::next_length`] reports how.
    pub async fn send(&mut self, message: Bytes) {
        let _the_stream_may_have_ended = self.sender.send(Some(message)).await;
    }

    /// Waits for the next reply, and returns its length. `None` means that the processor has ended the stream without
    /// an error.
    pub async fn next_length(&mut self) -> Result<Option<usize>, String> {
        loop {
            if let Some(length) = self.frames.next_length()? {
                return Ok(Some(length));
            }
            if self.replies.is_none() {
                return if self.frames.is_empty() { Ok(None) } else { Err(TRUNCATED.to_owned()) };
            }
            self.receive().await?;
        }
    }

    /// Reads the reply whose length [`Self::next_length`] has returned.
    pub async fn read(&mut self, length: usize) -> Result<Bytes, String> {
        loop {
            if let Some(message) = self.frames.take(length) {
                return Ok(message);
            }
            self.receive().await?;
        }
    }

    /// Receives more data, or the end of the stream.
    async fn receive(&mut self) -> Result<(), String> {
        let (body, _) = self.replies.as_mut().ok_or(TRUNCATED)?;
        let frame = body.frame().await.ok_or("it ended the stream without a gRPC status")?;
        match frame.map_err(|error| error.to_string())?.into_data() {
            Ok(data) => self.frames.push(&data),
            Err(frame) => {
                self.replies = None;
                check_status(&frame.into_trailers().unwrap_or_default())?;
            }
        }
        Ok(())
    }
}

impl Drop for ProcessorStream {
    /// Ends the stream gracefully, because processors log a reset as an error.
    fn drop(&mut self) {
        let _a_full_channel_resets_the_stream = self.sender.try_send(None);
        let (Some((mut body, permit)), Ok(runtime)) = (self.replies.take(), Handle::try_current()) else {
            return;
        };
        runtime.spawn(async move {
            let end = async { while let Some(Ok(_)) = body.frame().await {} };
            let _closed_or_timed_out = tokio::time::timeout(CLOSE_TIMEOUT, end).await;
            drop(permit);
        });
    }
}

const TRUNCATED: &str = "it ended the stream within a message";

/// Fails unless the gRPC status is 0, which is OK. The status message is left out, because it may quote a prompt.
fn check_status(trailers: &HeaderMap) -> Result<(), String> {
    let status = trailers.get("grpc-status").and_then(|value| value.to_str().ok()?.parse::<u8>().ok());
    match status {
        Some(0) => Ok(()),
        Some(code) => Err(format!(
            "it ended the stream with gRPC status {code} ({:?})",
            tonic::Code::from(i32::from(code))
        )),
        None => Err("it ended the stream without a gRPC status".to_owned()),
    }
}
