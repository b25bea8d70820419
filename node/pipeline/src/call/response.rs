//! The values that the send step, which receives a backend's response, passes to the relay step, which returns it to
//! the client.
//!
//! [`ModelResponse`] is the response to a model call, and [`PermitBody`] is a body that the gateway does not meter.
//! [`ClientLink`] connects the two steps before a response exists, because a call's attempts may continue after the
//! client has disconnected.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use hyper::body::{Body, Frame, Incoming as IncomingBody, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::SetOnce;
use tollgate_api::error::{ApiError, ErrorKind};
use tollgate_api::exchange;
use tollgate_ratelimit::capacity::Flow;
use tollgate_runtime::compute::Owner;
use tollgate_telemetry::context::ExhaustedBudget;
use tollgate_upstream::StreamPermit;
use tollgate_upstream::cache_use::CacheWatch;
use tollgate_upstream::keys::KeyGuard;
use tollgate_upstream::monitor::{Abandonment, Observation};
use tollgate_upstream::redact::Redactor;
use tollgate_upstream::response::UpstreamResponse;
use tollgate_upstream::selection::InFlightGuard;

use crate::state::capacity::SharedQueue;

/// The response of the backend that served a model call.
pub(crate) struct ModelResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    /// Boxed, because it is large and the response moves through every step.
    /// It meters the body, and translates it if necessary.
    pub(crate) processor: Box<exchange::ResponseProcessor>,
    pub(crate) content: Content,
    /// The budget that truncated the response, if the response was assembled from a stream.
    pub(crate) truncated_by: Option<ExhaustedBudget>,
    /// The consumer whose share of the compute threads is used to parse a large body.
    pub(crate) owner: Owner,
    /// The number of the API key, or 0 without one. `None` if the response is translated.
    pub(crate) key: Option<u32>,
    pub(crate) guards: Option<ResponseGuards>,
}

/// The resources that a response holds until it ends: in-flight count, stream permit and API key.
pub(crate) struct ResponseGuards {
    pub(crate) _in_flight: InFlightGuard,
    pub(crate) _permit: StreamPermit,
    pub(crate) key: Option<KeyGuard>,
    /// Reports the response's progress to the health tracking of its endpoint.
    pub(crate) observation: Observation,
    /// Set if the gateway places the request's cache markers.
    pub(crate) cache_watch: Option<CacheWatch>,
}

/// A response body.
pub(crate) enum Content {
    /// The chunks that are already processed, and the unread rest of the body.
    Streaming(Vec<Bytes>, UpstreamResponse),
    Complete(Vec<Bytes>),
}

/// The state that the attempt loop shares with the client's connection.
#[derive(Default)]
pub(crate) struct ClientLink {
    /// The response headers of a stream that has opened but is slow to produce output. Failover can continue after the
    /// client has received them.
    pub(crate) early_headers: SetOnce<HeaderMap>,
    /// The current attempt must run to its end even if the client disconnects.
    pub(crate) needs_final_usage: AtomicBool,
    /// Set when the request body starts to go out. From then on, the provider may bill the attempt.
    pub(crate) was_sent: Arc<AtomicBool>,
    /// The call's latest wait for provider capacity.
    queueing: Mutex<Option<Queueing>>,
    /// The client has disconnected, so no further attempt is made.
    pub(crate) is_gone: AtomicBool,
    /// Reports a disconnect to health tracking, if the current attempt continues without the client.
    attempt: Mutex<Option<Abandonment>>,
}

/// A call's wait for provider capacity.
pub(crate) struct Queueing {
    pub(crate) queue: Arc<SharedQueue>,
    pub(crate) flow: Flow,
    /// Whether the wait may be so long that a stream needs keep-alives.
    pub(crate) is_long: bool,
    pub(crate) since: Instant,
    /// How long the call has waited, once the wait is over.
    pub(crate) waited: Option<Duration>,
}

impl ClientLink {
    /// `was_sent` is the flag of the call's admission.
    pub(crate) fn new(was_sent: &Arc<AtomicBool>) -> Self {
        Self {
            early_headers: SetOnce::new(),
            needs_final_usage: AtomicBool::new(false),
            was_sent: Arc::clone(was_sent),
            queueing: Mutex::default(),
            is_gone: AtomicBool::new(false),
            attempt: Mutex::default(),
        }
    }

    /// Whether the provider will bill the current attempt, and only its response tells how much.
    pub(crate) fn must_finish(&self) -> bool {
        self.was_sent.load(Ordering::Relaxed) && self.needs_final_usage.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_queueing(&self, queueing: Queueing) {
        *self.queueing() = Some(queueing);
    }

    pub(crate) fn end_queueing(&self) {
        if let Some(queueing) = &mut *self.queueing() {
            queueing.waited = Some(queueing.since.elapsed());
        }
    }

    /// Whether the call's wait for provider capacity may take long, or `None` if it is not waiting.
    pub(crate) fn is_queued_for_long(&self) -> Option<bool> {
        let queueing = self.queueing();
        queueing.as_ref().filter(|queueing| queueing.waited.is_none()).map(|queueing| queueing.is_long)
    }

    /// Tells the queue in which the call has waited that the client has left before its response.
    pub(crate) fn report_departure(&self) {
        let Some(Queueing { queue, flow, since, waited, .. }) = self.queueing().take() else { return };
        queue.record_departure(&flow, waited.unwrap_or_else(|| since.elapsed()));
    }

    fn queueing(&self) -> MutexGuard<'_, Option<Queueing>> {
        self.queueing.lock()
    }

    /// Registers the current attempt, so that [`ClientLink::leave`] can report a disconnect to its `observation`. That
    /// is needed only if the attempt outlives the client.
    pub(crate) fn wait_for(&self, observation: &Observation) {
        if self.needs_final_usage.load(Ordering::Relaxed) {
            *self.attempt.lock() = Some(observation.abandonment());
        }
    }

    /// Records that the client has disconnected while the attempt goes on.
    pub(crate) fn leave(&self) {
        self.is_gone.store(true, Ordering::Relaxed);
        if let Some(attempt) = self.attempt.lock().take() {
            attempt.report();
        }
    }
}

/// Whether an error inside a 200 response counts against the backend's health. A generation that fails because of its
/// prompt does not.
pub(crate) fn is_server_fault(error: &ApiError) -> bool {
    matches!(error.kind, ErrorKind::Overloaded | ErrorKind::Timeout | ErrorKind::Internal)
        || (error.kind == ErrorKind::Upstream && !error.is_generation_failure())
}

/// An upstream's response body with its stream permit.
pub struct PermitBody {
    pub(crate) body: IncomingBody,
    pub(crate) permit: StreamPermit,
    /// Masks the gateway's credentials if the upstream repeats them.
    pub(crate) redactor: Redactor,
}

impl Body for PermitBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Self { body, redactor, .. } = &mut *self;
        redactor.poll_frame(|| Pin::new(&mut *body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.redactor.is_end_stream(&self.body)
    }

    fn size_hint(&self) -> SizeHint {
        self.redactor.size_hint(&self.body)
    }
}
