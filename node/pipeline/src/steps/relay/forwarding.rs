//! Keeps a model call running after its client has disconnected, if the provider will bill it anyway.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use http::Response;
use tollgate_telemetry::context::RequestContext;

use super::ResponseBody;
use crate::call::response::ClientLink;
use crate::detach::detach;
use crate::refusal::Refusal;

/// The result of the attempt loop, which also gives the request's context back.
pub(crate) type Outcome = (Result<Response<ResponseBody>, Refusal>, RequestContext);

/// The attempt loop of a model call, as a future. If the client disconnects while the provider generates a response
/// that will be billed in full, the future continues in the background.
pub(crate) struct Forwarding {
    /// None once it has finished.
    pub(crate) future: Option<Pin<Box<dyn Future<Output = Outcome> + Send>>>,
    pub(crate) client: Arc<ClientLink>,
    /// Whether the request has been sent to a provider.
    pub(crate) was_sent: Arc<AtomicBool>,
}

impl Future for Forwarding {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Outcome> {
        let Some(future) = &mut self.future else { return Poll::Pending };
        let outcome = ready!(future.as_mut().poll(cx));
        self.future = None;
        Poll::Ready(outcome)
    }
}

impl Drop for Forwarding {
    fn drop(&mut self) {
        let Some(future) = self.future.take() else { return };
        self.client.report_departure();
        let is_billed =
            self.was_sent.load(Ordering::Relaxed) && self.client.needs_final_usage.load(Ordering::Relaxed);
        if is_billed && !std::thread::panicking() {
            self.client.leave();
            // Dropping the response reads the rest of its body.
            detach(async move { drop(future.await) });
        }
    }
}
