//! Keeps a model call running after its client has disconnected, if the provider will bill it anyway.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use http::Response;
use tollgate_telemetry::context::RequestContext;

use super::ResponseBody;
use crate::call::response::ClientLink;
use crate::detach::detach;
use crate::refusal::Refusal;
use crate::request::Request;

/// The result of the attempt loop. A response owns its request.
pub(crate) type Outcome = Result<Response<ResponseBody>, Failed>;

/// A request that has no response, and is not recorded yet.
pub(crate) struct Failed {
    pub(crate) refusal: Refusal,
    pub(crate) request: Box<Request>,
}

impl Failed {
    /// Settles the request, and gives its context back to the protocol, which records and renders the refusal.
    pub(crate) fn give_back(self, context: &mut RequestContext) -> Refusal {
        *context = self.request.into_context();
        self.refusal
    }
}

/// The attempt loop of a model call, as a future. If the client disconnects while the provider generates a response
/// that will be billed in full, the future continues in the background.
pub(crate) struct Forwarding {
    /// None once it has finished.
    pub(crate) future: Option<Pin<Box<dyn Future<Output = Outcome> + Send>>>,
    pub(crate) client: Arc<ClientLink>,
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
        if self.client.must_finish() && !std::thread::panicking() {
            self.client.leave();
            // Dropping the response reads the rest of its body.
            detach(async move { drop(future.await) });
        }
    }
}
