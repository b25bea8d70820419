//! A streamed response that starts before any backend has produced output.
//!
//! Keep-alives can be sent only after the response headers, but failover must remain possible after that. So for a slow
//! request, the response body drives the attempt loop, and a final failure becomes an error event instead of an HTTP
//! status.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use tollgate_api::error::ApiError;
use tollgate_api::exchange::ClientStream;
use tollgate_telemetry::context::RequestContext;

use super::forwarding::{Failed, Forwarding};
use super::keep_alive::KeepAlive;
use super::{ResponseBody, read_error};
use crate::call::response::ClientLink;
use crate::refusal::Refusal;

/// How long the response headers are delayed for a backend that has sent nothing. A long delay lets errors keep their
/// HTTP status, but it must stay below the common idle timeout of 30 s.
const MAX_HEADER_DELAY: Duration = Duration::from_secs(25);
/// How often headers that are held back are considered again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The body of a response whose backend is not decided yet.
pub struct Waiting {
    forwarding: Forwarding,
    stream: ClientStream,
    request_id: String,
    keep_alive: KeepAlive,
    /// A keep-alive to send immediately.
    first: Option<Bytes>,
}

/// Waits for the first output of a streamed call, or responds earlier if the backend is slow.
/// `forwarding` is the running attempt loop. `stream` is the format in which the client expects events.
pub(crate) async fn respond(
    mut forwarding: Forwarding,
    stream: ClientStream,
    may_send_headers_early: bool,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let client = Arc::clone(&forwarding.client);
    let early_headers = &client.early_headers;
    // Whichever comes first decides: the attempts produce a response, a backend opens its stream without output and so
    // provides early headers, or the header delay expires.
    let mut headers = tokio::select! {
        biased;
        outcome = &mut forwarding => return outcome.map_err(|failed| failed.give_back(context)),
        headers = early_headers.wait() => headers.clone(),
        () = header_delay(&client, may_send_headers_early) => HeaderMap::new(),
    };
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(stream.content_type()));
    // Without early headers, the client has already waited for the whole delay, so it gets a keep-alive at once.
    let waiting = Waiting {
        forwarding,
        stream,
        request_id: context.request_id().to_owned(),
        keep_alive: KeepAlive::new(stream),
        first: (!early_headers.initialized()).then(|| stream.keep_alive()),
    };
    let mut response = Response::new(ResponseBody::Waiting(Box::new(waiting)));
    *response.headers_mut() = headers;
    Ok(response)
}

/// Returns when the headers are due and may be sent.
async fn header_delay(client: &ClientLink, may_send_early: bool) {
    tokio::time::sleep(MAX_HEADER_DELAY).await;
    loop {
        // While the request is queued for provider capacity, the headers are sent only if that wait may be long. After
        // a short wait, a refusal should still get its own status, which SDKs retry.
        if client.is_queued_for_long().unwrap_or(may_send_early) {
            return;
        }
        tokio::time::sleep(RECHECK_INTERVAL).await;
    }
}

impl Waiting {
    /// Ready with the body that replaces this one.
    pub(crate) fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<ResponseBody> {
        Pin::new(&mut self.forwarding).poll(cx).map(|outcome| {
            // The client already has status 200 and a stream's headers, so anything but a stream becomes an error
            // event.
            let error = match outcome {
                Ok(response) if self.is_stream(response.headers()) => return response.into_body(),
                Ok(_) => read_error("it does not have the content type of a stream"),
                Err(Failed { refusal, request }) => {
                    let mut context = request.into_context();
                    context.status = StatusCode::OK;
                    refusal.record(&mut context);
                    to_stream_error(refusal)
                }
            };
            ResponseBody::from_chunks(self.stream.error(&error, &self.request_id))
        })
    }

    pub(crate) fn poll_keep_alive(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        match self.first.take() {
            Some(first) => Poll::Ready(first),
            None => self.keep_alive.poll(cx),
        }
    }

    fn is_stream(&self, headers: &HeaderMap) -> bool {
        let expected = self.stream.content_type().as_bytes();
        headers.get(header::CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(expected))
    }
}

/// Converts a refusal to an error event, keeping the backend's own message and code.
fn to_stream_error(refusal: Refusal) -> ApiError {
    let Refusal::Upstream { status, body, .. } = &refusal else { return refusal.into_error() };
    ApiError::from_response(*status, body)
}
