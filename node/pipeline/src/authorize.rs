//! Authorize: checks a call against the `limitedTo` of its consumer and of its key.

use tollgate_api::bound::{self, ImageRule};
use tollgate_crds::Rule;

use crate::call::Call;
use crate::call::caller::Caller;
use crate::call::kind::{Kind, Step};
use crate::refusal::Refusal;

/// Checks the Gateway, the route, and every model that the call names.
pub(crate) fn check(caller: &Caller, rule: &Rule, call: &Call) -> Result<(), Refusal> {
    if !call.kind.passes(Step::ModelLimit) {
        return caller.authorize_route(rule);
    }
    caller.authorize(rule, &call.peek.model)?;
    if let (Kind::Model(endpoint) | Kind::BatchLine(endpoint), true) = (call.kind, caller.limits_models()) {
        let request = bound::bound_peeked(endpoint, &call.peek, &call.body, ImageRule::UNKNOWN);
        request.other_models().try_for_each(|model| caller.authorize(rule, model))?;
    }
    Ok(())
}

/// Whether a call that names no model may use `rule`.
pub(crate) fn may_use(caller: &Caller, rule: &Rule) -> bool {
    let allows = |model: &String| caller.authorize(rule, model).is_ok();
    caller.authorize_route(rule).is_ok() && (rule.any_model || rule.models.iter().any(allows))
}
