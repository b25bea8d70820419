//! Sends an upstream request, for all request kinds, and records what its failure says about the endpoint. The response
//! body owns the stream permit, so that an HTTP/2 connection never gets more streams than its server allows.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use http::{Request, Response};
use metrics::counter;
use tollgate_routing::health::Outcome;
use tollgate_telemetry::metrics::{UPSTREAM_FAILURES, UPSTREAM_RESENDS};
use tollgate_upstream::Endpoint;
use tollgate_upstream::body::UpstreamBody;
use tollgate_upstream::connect::ConnectFailure;
use tollgate_upstream::monitor::Observation;
use tollgate_upstream::redact::Redactor;
use tollgate_upstream::send::{self, Cause, Options, Sent};

use crate::call::checked::Checked;
use crate::call::response::PermitBody;
use crate::refusal::Refusal;

/// How a request is sent.
#[derive(Clone, Copy)]
pub(crate) struct Sending<'a> {
    /// The timeout for the response headers.
    pub(crate) timeout: Option<Duration>,
    pub(crate) blame: Blame<'a>,
    /// Is set while the server may be processing the request.
    pub(crate) was_sent: Option<&'a Arc<AtomicBool>>,
}

/// Which failures count against the endpoint's health, and the `Observation` that records them. `Cause::Declined` never
/// counts, and neither does reaching this node's own limit of open files.
#[derive(Clone, Copy)]
pub(crate) enum Blame<'a> {
    AnyFailure(&'a Observation),
    /// For a request that its client can make fail, for example by stalling its body.
    ConnectFailure(&'a Observation),
    /// For a request that says nothing about the backend's other calls.
    Never,
}

impl<'a> Sending<'a> {
    pub(crate) const fn new(timeout: Option<Duration>, blame: Blame<'a>) -> Self {
        Self { timeout, blame, was_sent: None }
    }
}

/// Sends a request and waits for the response headers.
pub(crate) async fn send(
    endpoint: &Endpoint,
    request: Request<Checked<UpstreamBody>>,
    Sending { timeout, blame, was_sent }: Sending<'_>,
) -> Result<Response<PermitBody>, Cause> {
    let mut request = request.map(Checked::into_inner);
    // The secrets in the URL, if there are any, travel in an extension of the request.
    let url_secrets = request.extensions_mut().remove();
    // The redactor masks the request's credentials if the response repeats them.
    let mut redactor = Redactor::new(request.headers(), url_secrets);
    match send::send(endpoint, request, Options { timeout, was_sent }).await {
        Ok(Sent { mut response, permit, resends }) => {
            if resends > 0 {
                counter!(UPSTREAM_RESENDS, "backend" => Arc::clone(endpoint.backend())).increment(resends);
            }
            redactor.begin(&mut response);
            Ok(response.map(|body| PermitBody { body, permit, redactor }))
        }
        Err(error) => {
            record_failure(endpoint, error.cause, blame);
            Err(error.cause)
        }
    }
}

/// Counts a failure in the metrics, and against the endpoint's health if `blame` says so.
pub(super) fn record_failure(endpoint: &Endpoint, cause: Cause, blame: Blame<'_>) {
    let backend = Arc::clone(endpoint.backend());
    counter!(UPSTREAM_FAILURES, "backend" => backend, "cause" => cause.name()).increment(1);
    let (Blame::AnyFailure(observation) | Blame::ConnectFailure(observation)) = blame else { return };
    match cause {
        Cause::Declined | Cause::Connect(ConnectFailure::FileLimit) => {}
        Cause::Connect(_) | Cause::ClosedEarly => observation.end(Outcome::Unreachable),
        Cause::Interrupted | Cause::Timeout(_) => {
            if matches!(blame, Blame::AnyFailure(_)) {
                observation.end(Outcome::Failed);
            }
        }
    }
}

/// The error for the client.
pub(crate) fn refusal(cause: Cause, backend: String) -> Refusal {
    match cause {
        Cause::Timeout(timeout) => Refusal::UpstreamTimeout { backend, timeout },
        Cause::Interrupted => Refusal::Interrupted { backend, reason: cause.reason().to_owned() },
        Cause::Connect(_) | Cause::Declined | Cause::ClosedEarly => {
            Refusal::Unreachable { backend, reason: cause.reason() }
        }
    }
}

/// Whether the backend may have acted on a request that ended with `refusal`, although it gave no valid response.
pub(crate) const fn may_be_processed(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::Interrupted { .. } | Refusal::UpstreamTimeout { .. } | Refusal::InvalidResponse { .. }
    )
}
