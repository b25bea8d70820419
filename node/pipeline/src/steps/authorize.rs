//! Authorize: checks a call against the `limitedTo` of its Team, its consumer and its key.

use tollgate_api::bound::{self, ImageRule};
use tollgate_crds::{Allowlist, Rule, Snapshot};

use crate::call::Call;
use crate::call::caller::Caller;
use crate::call::kind::{Kind, Step};
use crate::refusal::Refusal;

/// Checks the Gateway, the route, and every model that the call names.
pub(crate) fn check(caller: &Caller, rule: &Rule, call: &Call) -> Result<(), Refusal> {
    if !call.kind.passes(Step::ModelLimit) {
        return caller.authorize_route(rule);
    }

    caller.authorize_alias(rule, call.model.written(), call.model.name())?;

    // The body can name further models, such as fallbacks.
    if let Kind::Model(endpoint) | Kind::BatchLine(endpoint) = call.kind
        && caller.limits_models()
    {
        let request = bound::bound_peeked(endpoint, &call.peek, &call.body, ImageRule::UNKNOWN);
        request.other_models().try_for_each(|model| caller.authorize(rule, model))?;
    }
    Ok(())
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
