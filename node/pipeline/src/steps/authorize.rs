//! Authorize: checks a call against the `limitedTo` of its Team, its consumer and its key.

use tollgate_api::bound::{self, ImageRule};
use tollgate_crds::{Allowlist, Rule, Snapshot};
use tollgate_runtime::compute::Effort;

use crate::call::Call;
use crate::call::caller::Caller;
use crate::call::kind::{Kind, Step};
use crate::call::plan::Plan;
use crate::refusal::Refusal;

/// Checks the Gateway, the route and the call's own model.
pub(crate) fn check(caller: &Caller, rule: &Rule, call: &Call) -> Result<(), Refusal> {
    if !call.kind.passes(Step::ModelLimit) {
        return caller.authorize_route(rule);
    }
    caller.authorize_alias(rule, call.model.written(), call.model.name())
}

/// Checks and returns the models that the body names besides the call's own, such as fallbacks. The body is searched
/// only if a policy depends on them.
pub(crate) async fn other_models(plan: &Plan, call: &Call) -> Result<Vec<String>, Refusal> {
    let (Kind::Model(endpoint) | Kind::BatchLine(endpoint)) = call.kind else { return Ok(Vec::new()) };
    if !plan.caller.limits_models() && !plan.config.snapshot.covers_content_by_model() {
        return Ok(Vec::new());
    }
    let search = || bound::bound_peeked(endpoint, &call.peek, &call.body, ImageRule::UNKNOWN);
    let request = call.memory.owner().run_sized(Effort::Skim, call.body.len(), search).await;
    for model in request.other_models() {
        plan.caller.authorize_other_model(&plan.rule, model)?;
    }
    request.check_models_are_listed().map_err(Refusal::Malformed)?;
    Ok(request.other_models().map(str::to_owned).collect())
}

/// Whether a call that names no model may use `rule`, because the caller may use some model through it.
pub(crate) fn may_use(snapshot: &Snapshot, caller: &Caller, rule: &Rule, call: &Call) -> bool {
    if caller.authorize_route(rule).is_err() {
        return false;
    }
    let allows = |model: &str| caller.authorize(rule, model).is_ok();
    let is_routed = |model: &str| {
        let found = call
            .listener
            .and_then(|id| snapshot.routes.find_including_protected(id, &call.host, model, &call.headers));
        found.is_some_and(|found| found.index == rule.index)
    };
    if rule.models.iter().any(|model| allows(model)) {
        return true;
    }

    // A rule may match a regular expression, so two patterns cannot be intersected. A name that both match is proof
    // enough: one made from an allowed pattern, or one from the catalog.
    let has_example = || {
        let mut patterns = caller.allowlists().flat_map(Allowlist::model_patterns);
        let is_example = |model: &str| allows(model) && is_routed(model);
        // Each `*` is replaced with nothing, and then with one arbitrary character.
        patterns.any(|pattern| ["", "0"].iter().any(|text| is_example(&pattern.replace('*', text))))
            || !snapshot.wildcard_models(rule, is_example).is_empty()
    };
    // A lookup, such as the model list, needs no example, because it checks each model that it returns.
    if rule.any_model && (call.kind == Kind::Lookup || !caller.limits_models() || has_example()) {
        return true;
    }

    // Finally, one of the consumer's aliases may lead to this rule.
    let Some(consumer) = caller.consumer.authenticated() else { return false };
    consumer.model_aliases.iter().any(|(alias, model)| allows(alias) && is_routed(model))
}
