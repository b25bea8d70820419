//! Hands a model's response to the relay step, with what stored objects need: the gateway's IDs for them, a kept turn
//! of the conversation, and a poller for a background response. Most calls involve no such object.

use std::sync::Arc;

use tollgate_api::objects::items;
use tollgate_crds::Candidate;
use tollgate_history::cache::Entry;
use tollgate_history::kept::recorder::Recorder;

use crate::call::Call;
use crate::call::plan::Plan;
use crate::call::response::ModelResponse;
use crate::driver::kept::keep_turn;
use crate::jobs::background::Poller;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::state::gateway::Gateway;
use crate::state::objects::scope::{Involvement, Rewriter, Scope};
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
    let Request { plan, admission, context, handover, capture, .. } = &mut *request;
    let turn = plan.turn.take();
    if let Some(capture) = capture {
        let id_stem = turn.is_some().then(|| items::id_stem(gateway.member.node.id(), context.request_id()));
        capture.begin(&output, admission.candidate, id_stem);
    }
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

    let rewriter = output
        .key
        .and_then(|key| rewriter(gateway, (scope, involvement), &plan.rule.candidates[candidate], key));
    with_filters(respond::when_done(output, request), rewriter, recorder)
}

/// Builds the client's response from an entry of the response cache. The provider has stored only the original, so the
/// gateway keeps the turn under a new ID.
pub(in crate::driver) fn replay(gateway: &Gateway, entry: Entry, mut request: Box<Request>) -> Relayed {
    let Request { plan, admission, context, .. } = &mut *request;
    let recorder = plan.turn.take().and_then(|turn| keep_turn(gateway, *turn, context.request_id()));
    let candidate = &plan.rule.candidates[admission.candidate];
    let objects = plan.objects.take().zip(entry.api_key);
    let rewriter = objects.and_then(|(objects, key)| rewriter(gateway, *objects, candidate, key));
    with_filters(respond::cached(entry, request), rewriter, recorder)
}

/// What replaces the provider's object IDs in a response with the gateway's, if the response can have any.
fn rewriter(
    gateway: &Gateway,
    (scope, involvement): (Scope, Involvement),
    candidate: &Candidate,
    key: u32,
) -> Option<Rewriter> {
    match involvement {
        Involvement::Response(own_ids) if gateway.member.issues_object_ids() => {
            scope.for_model_response(candidate, key, own_ids)
        }
        Involvement::Response(_) | Involvement::Request => None,
    }
}

fn with_filters(mut relayed: Relayed, rewriter: Option<Rewriter>, recorder: Option<Recorder>) -> Relayed {
    if let Some(rewriter) = rewriter {
        relayed.response = filter::with_ids(relayed.response, rewriter);
    }
    if let Some(recorder) = recorder {
        relayed.response = filter::with_kept_turn(relayed.response, recorder);
    }
    relayed
}

/// Adds to a refusal what the call's stored objects have to do with it.
pub(super) fn explain(plan: &Plan, refusal: Refusal) -> Refusal {
    match plan.objects.as_deref() {
        Some((scope, _)) => scope.explain(refusal),
        None => refusal,
    }
}
