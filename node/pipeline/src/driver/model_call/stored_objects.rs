//! Hands a model's response to the relay step, with what stored objects need: the gateway's IDs for them, a kept turn
//! of the conversation, and a poller for a background response. Most calls involve no such object.

use std::sync::Arc;

use crate::call::Call;
use crate::call::plan::Plan;
use crate::call::response::ModelResponse;
use crate::driver::kept::keep_turn;
use crate::jobs::background::Poller;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::state::gateway::Gateway;
use crate::state::objects::scope::Involvement;
use crate::steps::relay::filter;
use crate::steps::relay::respond::{self, Relayed};
use crate::steps::send::account::AccountClient;

/// Builds the client's response.
pub(super) fn relay(
    gateway: &Arc<Gateway>,
    call: &Call,
    output: ModelResponse,
    mut request: Box<Request>,
) -> Relayed {
    let Request { plan, admission, context, handover, .. } = &mut *request;
    let turn = plan.turn.take();
    let Some(objects) = plan.objects.take() else { return respond::when_done(output, request) };
    // `scope` translates the caller's object IDs. `involvement` says whether the response can have such IDs too.
    let (scope, involvement) = *objects;
    let candidate = admission.candidate;

    // `output.key` is `None` if the response was translated from another API. Then, or if the provider stores no
    // responses, the gateway stores this turn of the conversation itself.
    let rules = || admission.model_rules().unwrap_or_else(|| Arc::new(plan.model_rules(call, candidate)));
    let turn = turn.filter(|_| output.key.is_none() || rules().stores_responses == Some(false));
    let recorder = turn.and_then(|turn| keep_turn(gateway, *turn, context.request_id()));

    // A background response outlives this request, so a poller takes over its reservation.
    if call.peek.background
        && let Some(key) = output.key
    {
        let poller = Poller::new(AccountClient::new(gateway, plan, call, candidate, key), &scope);
        *handover = Some(Box::new(move |admission, stats, request| poller.spawn(admission, stats, request)));
    }

    // The rewriter replaces the provider's object IDs in the response with the gateway's.
    let rewriter = match (involvement, output.key) {
        (Involvement::Response(own_ids), Some(key)) if gateway.member.issues_object_ids() => {
            scope.for_model_response(&plan.rule.candidates[candidate], key, own_ids)
        }
        _ => None,
    };
    let Relayed { mut response, unwritten } = respond::when_done(output, request);
    if let Some(rewriter) = rewriter {
        response = filter::with_ids(response, rewriter);
    }
    if let Some(recorder) = recorder {
        response = filter::with_kept_turn(response, recorder);
    }
    Relayed { response, unwritten }
}

/// Adds to a refusal what the call's stored objects have to do with it.
pub(super) fn explain(plan: &Plan, refusal: Refusal) -> Refusal {
    match plan.objects.as_deref() {
        Some((scope, _)) => scope.explain(refusal),
        None => refusal,
    }
}
