//! Passes a processor's immediate response through the Guardrails of its call. It may be an answer from a cache, so it
//! is checked like a model's.

use std::sync::Arc;

use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use tollgate_crds::Rule;
use tollgate_telemetry::context::RequestContext;

use super::Passage;
use crate::call::plan::{Matched, Plan};
use crate::driver::State;
use crate::driver::identify::Identified;
use crate::refusal::Refusal;
use crate::refusal::processor::ProcessorRefusal;
use crate::steps::relay::ResponseBody;
use crate::steps::relay::steps::ResponseSteps;

/// Returns what the client gets for `refusal`. `rule` selects the Guardrails.
pub(super) async fn guard(
    passage: Passage<'_>,
    rule: Arc<Rule>,
    refusal: Refusal,
    context: &mut RequestContext,
) -> Refusal {
    let Some(response) = refusal.immediate_response().cloned() else { return refusal };
    let Passage { ingress, call, identified: Identified { caller, matched }, .. } = passage;
    let plan = Plan::new(Arc::clone(ingress.config), rule, caller);
    let http = if let Some(Matched::Http(found)) = matched { Some(found) } else { None };
    let state = State { http, ..State::new(ingress.gateway, call, plan) };
    match check(state, response.map(ResponseBody::from_bytes), context).await {
        Ok(checked) => checked.into(),
        Err(blocked) => blocked,
    }
}

async fn check(
    mut state: State,
    response: Response<ResponseBody>,
    context: &mut RequestContext,
) -> Result<ProcessorRefusal, Refusal> {
    state.request_guard(context)?; // This selects the Guardrails of the response too.
    let steps = ResponseSteps { guard: state.response_guard(context), ..ResponseSteps::default() };
    let (head, body) = steps.apply(Ok(response)).await?.into_inner().into_parts();
    Ok(match body.collect().await {
        Ok(body) => ProcessorRefusal::Responded(Response::from_parts(head, body.to_bytes())),
        Err(_) => ProcessorRefusal::Failed {
            status: StatusCode::BAD_GATEWAY,
            cause: "a guardrail aborted an external processor's response".to_owned(),
        },
    })
}
