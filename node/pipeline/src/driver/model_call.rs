//! Runs an admitted model call: forwards it, then hands its response to the meter and settle steps.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use http::Response;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::exchange::ClientStream;
use tollgate_telemetry::context::RequestContext;

use crate::billing::Admission;
use crate::call::Call;
use crate::call::plan::{Plan, Routed};
use crate::call::response::{ClientLink, ModelResponse};
use crate::gateway::Gateway;
use crate::jobs::background::Poller;
use crate::objects::recorder::Recorder;
use crate::objects::scope::{Involvement, Scope};
use crate::refusal::Refusal;
use crate::relay::forwarding::Forwarding;
use crate::relay::{ResponseBody, filter, respond, waiting};
use crate::send::account::AccountClient;
use crate::send::failover::Failover;
use crate::send::first_output;
use crate::settle;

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
    pub call: Call,
    pub endpoint: Endpoint,
    pub admission: Admission,
}

/// Returns when the first output arrives. For a stream, may return earlier if the backend is slow.
pub(crate) async fn run(
    gateway: Arc<Gateway>,
    Admitted { mut plan, call, endpoint, mut admission }: Admitted,
    context: &mut RequestContext,
) -> Result<Response<ResponseBody>, Refusal> {
    let stream = (call.peek.stream && endpoint.has_output()).then(|| ClientStream::new(endpoint, &call.peek));
    // An explicitly configured timeout must result in status 504, so the headers cannot be sent early.
    let has_default_timeouts = plan.rule.retry_policy.headers_timeout.is_some();
    let (client, was_sent) = (Arc::new(ClientLink::default()), Arc::clone(&admission.was_sent));
    let future = Box::pin({
        let (client, mut context) = (Arc::clone(&client), context.take());
        async move {
            let routed = Routed { gateway: &gateway, plan: &plan, call: &call };
            let failover = Failover::new(routed, endpoint, admission.skipped.clone(), &client);
            let mut guard = CostGuard { admission: &mut admission, context: &mut context, has_output: false };
            let output = first_output(failover, guard.admission, guard.context).await;
            guard.has_output = output.is_ok();
            drop(guard);
            context.is_abandoned = client.is_gone.load(Ordering::Relaxed);
            let Some(objects) = plan.objects.take() else {
                let respond = |output| {
                    respond::when_done(
                        &gateway,
                        settle::observe(output, plan),
                        (admission, None),
                        &mut context,
                    )
                };
                return (output.map(respond), context);
            };
            let admitted = Admitted { plan, call, endpoint, admission };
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
    let Admitted { plan, call, admission, endpoint } = admitted;
    let output = output.map_err(|refusal| scope.explain(refusal))?;
    let candidate = admission.candidate;
    let has_own_items = endpoint == Endpoint::Responses && output.key.is_none();
    let recorder = has_own_items.then(|| Recorder::new(gateway, (&plan, &scope), &call.body)).flatten();
    let poller = output.key.filter(|_| call.peek.background).map(|key| {
        let (gateway, config, rule) = (Arc::clone(gateway), Arc::clone(&plan.config), Arc::clone(&plan.rule));
        Box::new(Poller::new(
            AccountClient { gateway, config, rule, candidate, key, headers: call.headers },
            &scope,
        ))
    });
    let rewriter = match (involvement, output.key) {
        (Involvement::Response(own_ids), Some(key)) if gateway.member.issues_object_ids() => {
            scope.for_model_response((&plan.rule.candidates[candidate], key), own_ids)
        }
        _ => None,
    };
    let response = respond::when_done(gateway, settle::observe(output, plan), (admission, poller), context);
    Ok(match (rewriter, recorder) {
        (Some(rewriter), _) => filter::with_ids(response, rewriter),
        (None, Some(recorder)) => filter::with_stored_items(response, recorder),
        (None, None) => response,
    })
}
