//! Passes a response through the processors that have asked for it, in the reverse order of the request. They see it
//! in the client's API, after its Guardrails.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use tollgate_crds::BodyMode;
use tollgate_telemetry::context::RequestContext;
use tollgate_telemetry::guardrails::{PendingCheck, Refused};
use tollgate_upstream::ext_proc::messages::HttpBody;

use super::{ResponseAborted, ResponseBody};
use crate::pools::Permit;
use crate::refusal::Refusal;
use crate::steps::ext_proc::{Head, Session, Start};

/// The processors of one response.
pub(crate) struct ResponseProcessors {
    sessions: Vec<Session>,
    /// Delays the request's log record, so that it shows if a processor has ended the response.
    check: Arc<PendingCheck>,
}

/// A body that counts toward the memory limit until the client has read it.
struct CountedBody {
    bytes: Bytes,
    _memory: Permit,
}

/// A body whose chunks pass a processor one by one.
struct Chunks {
    session: Session,
    body: ResponseBody,
    check: Arc<PendingCheck>,
}

impl ResponseProcessors {
    pub(crate) fn new(sessions: Vec<Session>, context: &mut RequestContext) -> Self {
        Self { sessions, check: Arc::clone(context.pending_check.get_or_insert_default()) }
    }

    /// Returns the response, or the backend's error, as the processors have changed it. The gateway's own refusals do
    /// not pass them.
    pub(crate) async fn apply(
        self,
        response: Result<Response<ResponseBody>, Refusal>,
    ) -> Result<Response<ResponseBody>, Refusal> {
        let Err(Refusal::Upstream { status, mut headers, body }) = response else {
            return self.pass(response?).await;
        };
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let error = Head { start: Start::Response(status), headers: *headers };
        let (head, changed) =
            self.pass(error.into_response(ResponseBody::from_bytes(body))).await?.into_parts();
        let body = changed.collect().await.map_or_default(http_body_util::Collected::to_bytes);
        Err(Refusal::Upstream { status: head.status, headers: Box::new(head.headers), body })
    }

    async fn pass(self, mut response: Response<ResponseBody>) -> Result<Response<ResponseBody>, Refusal> {
        for session in self.sessions.into_iter().rev() {
            response = pass_one(session, response, &self.check).await.inspect_err(|refusal| {
                let status = refusal.immediate_response().map_or_else(|| refusal.status(), Response::status);
                record(&self.check, refusal, Some(status));
            })?;
        }
        Ok(response)
    }
}

/// Passes the response through one processor.
async fn pass_one(
    mut session: Session,
    response: Response<ResponseBody>,
    check: &Arc<PendingCheck>,
) -> Result<Response<ResponseBody>, Refusal> {
    let (parts, body) = response.into_parts();
    let length = parts.headers.get(header::CONTENT_LENGTH).cloned();
    let mut head = Head { start: Start::Response(parts.status), headers: parts.headers };
    let new_body = session.pass_response_headers(&mut head, body.size_hint()).await?;

    let body = match (new_body, session.response_body_mode()) {
        (Some(new_body), _) => counted(new_body, session.empty_permit()),
        (None, BodyMode::Buffered) if !body.is_end_stream() => {
            pass_buffered(session, &mut head, body).await?
        }
        (None, BodyMode::Streamed) if !body.is_end_stream() => {
            let chunks = Chunks { session, body, check: Arc::clone(check) };
            ResponseBody::Guarded(stream::unfold(Some(chunks), Chunks::next).fuse().boxed())
        }
        (None, _) => {
            // The body is unchanged, so its length is too, whatever the processor has set.
            head.headers.remove(header::CONTENT_LENGTH);
            head.headers.extend(length.map(|length| (header::CONTENT_LENGTH, length)));
            return Ok(head.into_response(body));
        }
    };
    head.headers.remove(header::CONTENT_LENGTH);
    Ok(head.into_response(body))
}

/// Collects the body, and sends it in one message.
async fn pass_buffered(
    mut session: Session,
    head: &mut Head,
    mut body: ResponseBody,
) -> Result<ResponseBody, Refusal> {
    let mut memory = session.empty_permit();
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            return Ok(ResponseBody::Guarded(stream::iter([Err(ResponseAborted)]).boxed()));
        };
        let chunk = frame.into_data().unwrap_or_default();
        session.check_body_size(whole.len() + chunk.len())?;
        memory.grow(chunk.len())?;
        whole.extend_from_slice(&chunk);
    }
    // This releases the request's slot, which is not needed to wait for the processor.
    drop(body);
    Ok(counted(session.pass_response_body(head, whole.freeze()).await?, memory))
}

/// A complete body. `memory` counts it from now on, instead of anything else.
fn counted(bytes: Bytes, mut memory: Permit) -> ResponseBody {
    memory.shrink_to(0);
    memory.grow_anyway(bytes.len());
    ResponseBody::from_bytes(Bytes::from_owner(CountedBody { bytes, _memory: memory }))
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Chunks {
    /// Returns the next chunk for the client, and the state after it, which is `None` at the end.
    async fn next(state: Option<Self>) -> Option<(Result<Bytes, ResponseAborted>, Option<Self>)> {
        let mut this = state?;
        let (chunk, is_last) = match this.body.frame().await {
            Some(Ok(frame)) => (frame.into_data().unwrap_or_default(), this.body.is_end_stream()),
            Some(Err(aborted)) => return Some((Err(aborted), None)),
            None => (Bytes::new(), true),
        };
        match this.session.pass_response_chunk(HttpBody { body: chunk, end_of_stream: is_last }).await {
            Ok(chunk) => Some((Ok(chunk), if is_last { None } else { Some(this) })),
            Err(refusal) => {
                record(&this.check, &refusal, None);
                Some((Err(ResponseAborted), None))
            }
        }
    }
}

/// Records how a processor has ended a response. `status` is `None` if the client already has the headers.
fn record(check: &PendingCheck, refusal: &Refusal, status: Option<StatusCode>) {
    check.refuse(Refused { reason: refusal.name(), message: refusal.to_string(), status });
}
