//! Runs a model call until a backend has produced output. A streamed response may start before that.
//!
//! Keep-alives can only follow the response headers, but failover must continue after those are sent. So the forwarding
//! of a slow request moves into the response body, and a final failure becomes an error event instead of a status.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use tollgate_api::endpoint::Endpoint;
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::exchange::ClientStream;

use super::keep_alive::KeepAlive;
use super::{ResponseBody, detach, read_error};
use crate::request::accept::Accepted;
use crate::request::admit::Admission;
use crate::request::forward::{self, ClientLink, Failover};
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::route::{Plan, Routed};
use crate::request::{meter, settle};
use crate::telemetry::context::RequestContext;

/// How long the response headers are delayed for a backend that has sent nothing. A long delay lets errors keep their
/// HTTP status, but it must stay below the common idle timeout of 30 s.
const MAX_HEADER_DELAY: Duration = Duration::from_secs(25);

type Outcome = (Result<Response<ResponseBody>, Refusal>, RequestContext);

/// The forward step of a model call. If it is dropped while a provider works on a response that it will bill in full,
/// it continues in the background.
struct Forwarding {
    /// None once it has finished.
    future: Option<Pin<Box<dyn Future<Output = Outcome> + Send>>>,
    client: Arc<ClientLink>,
    was_sent: Arc<AtomicBool>,
}

impl Future for Forwarding {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        let outcome = ready!(self.future.as_mut().map_or(Poll::Pending, |future| future.as_mut().poll(cx)));
        self.future = None;
        Poll::Ready(outcome)
    }
}

impl Drop for Forwarding {
    fn drop(&mut self) {
        let is_billed =
            self.was_sent.load(Ordering::Relaxed) && self.client.needs_final_usage.load(Ordering::Relaxed);
        if let Some(future) = self.future.take().filter(|_| is_billed && !std::thread::panicking()) {
            self.client.is_gone.store(true, Ordering::Relaxed);
            // Dropping the response reads the rest of its body.
            detach(async move { drop(future.await) });
        }
    }
}

/// A model call that has its reservation.
pub(in crate::request) struct Admitted {
    pub(in crate::request) plan: Plan,
    pub(in crate::request) accepted: Accepted,
    pub(in crate::request) endpoint: Endpoint,
    pub(in crate::request) admission: Admission,
}

/// The body of a response whose backend is not decided yet.
pub(crate) struct Waiting {
    forwarding: Forwarding,
    stream: ClientStream,
    keep_alive: KeepAlive,
    /// A keep-alive to send immediately.
    first: Option<Bytes>,
}

/// Forwards a model call. Returns at the first output, or for a stream earlier if the backend is slow.
pub(in crate::request) async fn forward(
    gateway: Arc<Gateway>,
    Admitted { plan, accepted, endpoint, mut admission }: Admitted,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let stream =
        (accepted.peek.stream && endpoint.has_output()).then(|| ClientStream::new(endpoint, &accepted.peek));
    // An explicitly configured timeout must result in status 504, so the headers cannot be sent early.
    let has_default_timeouts = plan.rule.retry_policy.headers_timeout.is_some();
    let (client, was_sent) = (Arc::new(ClientLink::default()), Arc::clone(&admission.was_sent));
    let future = Box::pin({
        let (client, mut context) = (Arc::clone(&client), context.take());
        async move {
            let routed = Routed { gateway: &gateway, plan: &plan, accepted: &accepted };
            let failover = Failover::new(routed, endpoint, admission.skipped.clone(), &client);
            let output = forward::first_output(failover, &mut admission, &mut context).await;
            context.is_abandoned = client.is_gone.load(Ordering::Relaxed);
            let respond =
                |output| settle::when_done(&gateway, meter::observe(output, plan), admission, &mut context);
            (output.map(respond), context)
        }
    });
    let mut forwarding = Forwarding { future: Some(future), client: Arc::clone(&client), was_sent };
    let Some(stream) = stream else {
        let response;
        (response, *context) = forwarding.await;
        return response;
    };
    let early_headers = &client.early_headers;
    let mut headers = tokio::select! {
        biased;
        (response, returned) = &mut forwarding => {
            *context = returned;
            return response;
        }
        headers = early_headers.wait() => headers.clone(),
        () = tokio::time::sleep(MAX_HEADER_DELAY), if has_default_timeouts => HeaderMap::new(),
    };
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(stream.content_type()));
    let waiting = Waiting {
        forwarding,
        stream,
        keep_alive: KeepAlive::new(stream),
        first: (!early_headers.initialized()).then(|| stream.keep_alive()),
    };
    let mut response = Response::new(ResponseBody::Waiting(Box::new(waiting)));
    *response.headers_mut() = headers;
    Ok(response)
}

impl Waiting {
    /// Ready with the body that replaces this one.
    pub(super) fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<ResponseBody> {
        Pin::new(&mut self.forwarding).poll(cx).map(|(response, mut context)| {
            let error = match response {
                Ok(response) if self.is_stream(response.headers()) => return response.into_body(),
                Ok(_) => read_error("it does not have the content type of a stream"),
                Err(refusal) => {
                    context.status = StatusCode::OK;
                    refusal.record(&mut context);
                    to_stream_error(refusal)
                }
            };
            ResponseBody::from_chunks(self.stream.error(&error, context.request_id()))
        })
    }

    pub(super) fn poll_keep_alive(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        self.first.take().map_or_else(|| self.keep_alive.poll(cx), Poll::Ready)
    }

    fn is_stream(&self, headers: &HeaderMap) -> bool {
        let expected = self.stream.content_type().as_bytes();
        headers.get(header::CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(expected))
    }
}

/// Converts a refusal to an error event, keeping the backend's own message and code.
fn to_stream_error(refusal: Refusal) -> ApiError {
    let Refusal::Upstream { status, body, .. } = &refusal else { return refusal.into_error() };
    ApiError { status: *status, kind: ErrorKind::from_status(*status), ..ApiError::from_event(body) }
}
