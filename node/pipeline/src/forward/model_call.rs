//! Runs an admitted model call: forwards it, then hands its response to the meter and settle steps.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use http::Response;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::ClientStream;
use tollgate_telemetry::context::RequestContext;

use super::account::AccountClient;
use super::{ClientLink, Failover, ModelResponse, first_output};
use crate::accept::Accepted;
use crate::admit::Admission;
use crate::gateway::Gateway;
use crate::objects::background::Poller;
use crate::objects::items::Recorder;
use crate::objects::scope::{Involvement, Scope};
use crate::refusal::Refusal;
use crate::route::{Plan, Routed};
use crate::stream::{ResponseBody, detach, filter, waiting};
use crate::{meter, settle};

pub(crate) type Outcome = (Result<Response<ResponseBody>, Refusal>, RequestContext);

/// The forward step of a model call, as a future. If the client disconnects while the provider generates a response
/// that will be billed in full, the future continues in the background.
pub(crate) struct Forwarding {
    /// None once it has finished.
    future: Option<Pin<Box<dyn Future<Output = Outcome> + Send>>>,
    pub client: Arc<ClientLink>,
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

/// Settles a call that fails or is cancelled before its first output, so that its log line has the cost.
struct CostGuard<'a> {
    admission: &'a mut Admission,
    context: &'a mut RequestContext,
    has_output: bool,
}

impl Drop for CostGuard<'_> {
    fn drop(&mut self) {
        if !self.has_output {
            self.context.cost_nano_usd = self.admission.settle_unanswered();
        }
    }
}

/// A model call that has its reservation.
pub(crate) struct Admitted {
    pub(crate) plan: Plan,
    pub accepted: Accepted,
    pub endpoint: Endpoint,
    pub admission: Admission,
}

/// Returns when the first output arrives. For a stream, may return earlier if the backend is slow.
pub(crate) async fn run(
    gateway: Arc<Gateway>,
    Admitted { mut plan, accepted, endpoint, mut admission }: Admitted,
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
            let mut guard = CostGuard { admission: &mut admission, context: &mut context, has_output: false };
            let output = first_output(failover, guard.admission, guard.context).await;
            guard.has_output = output.is_ok();
            drop(guard);
            context.is_abandoned = client.is_gone.load(Ordering::Relaxed);
            let Some(objects) = plan.objects.take() else {
                let respond = |output| {
                    settle::when_done(&gateway, meter::observe(output, plan), (admission, None), &mut context)
                };
                return (output.map(respond), context);
            };
            let admitted = Admitted { plan, accepted, endpoint, admission };
            (respond_with_objects(&gateway, (admitted, *objects), output, &mut context), context)
        }
    });
    let forwarding = Forwarding { future: Some(future), client, was_sent };
    if let Some(stream) = stream {
        return waiting::respond(forwarding, stream, has_default_timeouts, context).await;
    }
    let response;
    (response, *context) = forwarding.await;
    response
}

/// Responds to a call that uses or creates stored objects.
fn respond_with_objects(
    gateway: &Arc<Gateway>,
    (admitted, (scope, involvement)): (Admitted, (Scope, Involvement)),
    output: Result<ModelResponse, Refusal>,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let Admitted { plan, accepted, admission, endpoint } = admitted;
    let output = output.map_err(|refusal| scope.explain(refusal))?;
    let candidate = admission.candidate;
    let has_own_items = endpoint == Endpoint::Responses && output.key.is_none();
    let recorder = has_own_items.then(|| Recorder::new(gateway, (&plan, &scope), &accepted.body)).flatten();
    let poller = output.key.filter(|_| accepted.peek.background).map(|key| {
        let (gateway, config, rule) = (Arc::clone(gateway), Arc::clone(&plan.config), Arc::clone(&plan.rule));
        Box::new(Poller::new(
            AccountClient { gateway, config, rule, candidate, key, headers: accepted.headers },
            &scope,
        ))
    });
    let rewriter = match (involvement, output.key) {
        (Involvement::Response(own_ids), Some(key)) if gateway.member.issues_object_ids() => {
            scope.for_model_response((&plan.rule.candidates[candidate], key), own_ids)
        }
        _ => None,
    };
    let response = settle::when_done(gateway, meter::observe(output, plan), (admission, poller), context);
    Ok(match (rewriter, recorder) {
        (Some(rewriter), _) => filter::with_ids(response, rewriter),
        (None, Some(recorder)) => filter::with_stored_items(response, recorder),
        (None, None) => response,
    })
}
