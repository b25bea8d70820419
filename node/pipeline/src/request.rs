//! The one value that owns an admitted request until the last byte of its response.
//!
//! The driver allocates it once. The attempts borrow its parts, and then the response body owns it. However it ends,
//! dropping it settles the reservation and writes the log line.

use std::time::Instant;

use bytes::Bytes;
use tollgate_api::exchange::ResponseStats;
use tollgate_telemetry::context::RequestContext;

use crate::billing::Admission;
use crate::call::capture::Capture;
use crate::call::plan::Plan;
use crate::state::drain::Waiter;
use crate::state::gateway::Gateway;

/// An admitted request without its content, which is released as soon as the response begins.
pub(crate) struct Request {
    pub(crate) plan: Plan,
    pub(crate) admission: Admission,
    pub(crate) context: RequestContext,
    /// Takes over the reservation if the provider continues the response in the background.
    pub(crate) handover: Option<Handover>,
    /// Set if the response is to be stored in the response cache.
    pub(crate) capture: Option<Box<Capture>>,
    pub(crate) drain_timeout: Waiter,
    pub(crate) is_settled: bool,
}

/// Takes the reservation of an unfinished response, with its stats so far.
pub(crate) type Handover = Box<dyn FnOnce(Admission, ResponseStats, &RequestContext) + Send + Sync>;

impl Request {
    /// Takes over `context`, so that the request is recorded when its response ends.
    pub(crate) fn new(
        gateway: &Gateway,
        plan: Plan,
        admission: Admission,
        context: &mut RequestContext,
    ) -> Box<Self> {
        Box::new(Self {
            plan,
            admission,
            context: context.take(),
            handover: None,
            capture: None,
            drain_timeout: gateway.drain.timed_out.waiter(),
            is_settled: false,
        })
    }

    /// When the rule's timeout for the entire request expires.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.plan.rule.request_timeout.map(|timeout| self.context.started + timeout)
    }

    /// Passes the next chunks for the client to the response cache, if that wants them.
    pub(crate) fn capture(&mut self, chunks: &[Bytes]) {
        if let Some(capture) = &mut self.capture {
            capture.push(chunks);
        }
    }

    /// Settles a request whose response has no tokens, or that has no response. Later calls do nothing.
    pub(crate) fn settle_unmetered(&mut self) {
        if !std::mem::replace(&mut self.is_settled, true) {
            self.context.cost_nano_usd = self.admission.settle_unmetered().or(self.context.cost_nano_usd);
            self.admission.close();
        }
    }

    /// Settles a request that has failed, and returns its context, in which the caller records the refusal.
    pub(crate) fn into_context(mut self) -> RequestContext {
        if let Some(capture) = &mut self.capture {
            capture.give_up();
        }
        self.settle_unmetered();
        self.context.take()
    }
}

impl Drop for Request {
    /// A client that disconnects is charged for what the provider has done, and the log line has that cost.
    fn drop(&mut self) {
        self.settle_unmetered();
    }
}
