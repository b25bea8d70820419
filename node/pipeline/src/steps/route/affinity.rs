//! Finds the account that has a request's stored objects, or its conversation in the prompt cache.
//!
//! An *account* is a backend with one of its API keys. Clients know stored objects, such as files, by the gateway's
//! IDs, which encode the owner, the account and the provider's ID. A `Scope` decodes them for one caller, and notes in
//! `pin` which account the request needs.

use smallvec::SmallVec;
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::exchange;
use tollgate_api::objects::{names, session};
use tollgate_crds::{ObjectIds, SessionAffinity};
use tollgate_upstream::keys::ApiKeyPool;

use super::placement;
use crate::call::Call;
use crate::call::plan::Plan;
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;
use crate::state::objects::affinity::Pinned;
use crate::state::objects::scope::Pin;
use crate::state::objects::scope::{Involvement, Need, Scope};
use crate::steps::route::placement::RuleApi;

/// Keeps the calls of one conversation at one backend, address and key.
pub(super) fn keep_session(gateway: &Gateway, endpoint: Endpoint, plan: &mut Plan, call: &Call) {
    let rule = &plan.rule;
    let consumer = &plan.caller.consumer;
    let has_keys = |candidate| {
        let keys = plan.config.upstream(candidate).and_then(|upstream| upstream.auth.keys.as_deref());
        keys.is_some_and(ApiKeyPool::has_multiple)
    };
    let has_choice = rule.candidates.len() > 1
        || rule
            .candidates
            .iter()
            .any(|candidate| candidate.backend.endpoints.len() > 1 || has_keys(candidate));
    // Calls with the same hash prefer the same backend and key. It stands for the conversation or for its owner.
    plan.affinity.session = match rule.objects.affinity {
        SessionAffinity::Enabled if has_choice => {
            session::hash(consumer.name(), endpoint, &call.headers, &call.body)
        }
        SessionAffinity::Owner if has_choice => {
            let scope = Scope::new(gateway.cipher(), consumer, rule.objects);
            Some(scope.owner_with(rule.objects.sharing).session())
        }
        SessionAffinity::Enabled | SessionAffinity::Owner | SessionAffinity::Disabled => None,
    };
}

/// Lets a forced tool call prefer the backends whose model can be forced.
pub(super) fn prefer_forceable(endpoint: Endpoint, plan: &mut Plan, call: &Call) {
    let count = plan.rule.candidates.len();
    if count > 1 && exchange::forces_call(endpoint, &call.body) {
        let is_unforceable =
            |index: &usize| plan.model_rules(call, *index).accepts_forced_tools == Some(false);
        plan.affinity.unforceable = (0..count).filter(is_unforceable).collect();
    }
}

/// Replaces the gateway's IDs in a model request, and pins the plan to the account that has the objects.
pub(super) fn resolve_objects(
    gateway: &Gateway,
    endpoint: Endpoint,
    plan: &mut Plan,
    call: &mut Call,
) -> Result<(), Refusal> {
    let rule = &plan.rule;
    let consumer = &plan.caller.consumer;
    // `None` means that the request neither uses nor creates stored objects.
    let Some(involvement) = Involvement::of(endpoint, &call.body, rule.objects) else { return Ok(()) };
    let mut scope = Scope::new(gateway.cipher(), consumer, rule.objects);
    call.rewrite_body(scope.resolve(&call.body)?);

    // Gemini's cached contents can be listed, so a new one's name must be marked with its owner and account. The
    // account is therefore chosen now, before the request is sent.
    if endpoint == Endpoint::CreateCache
        && rule.objects.ids != ObjectIds::Provider
        && let Some((_, index, key)) = placement::in_rule(
            gateway,
            &plan.config,
            RuleApi { rule, dialect: Dialect::Gemini, caller: &plan.caller },
            &scope,
        )
    {
        let origin = scope.new_origin(&rule.candidates[index], key);
        scope.pin = Some(Pin { account: origin.account, need: Need::Object });
        call.rewrite_body(names::mark_display_name(call.body.clone(), &gateway.cipher().name_prefix(origin)));
    }

    // If the rule does not have the account's backend, the request is not pinned. Another backend may use the same
    // provider account, and if it does not, the provider refuses the ID.
    plan.affinity.pinned = scope.pin.and_then(|pin| {
        let is_pinned = |index: &usize| {
            gateway.cipher().backend(&rule.candidates[*index].backend.name) == pin.account.backend
        };
        let indexes: SmallVec<_, _> = (0..rule.candidates.len()).filter(is_pinned).collect();
        (!indexes.is_empty()).then(|| Box::new(Pinned { pin, candidates: indexes }))
    });
    // *Scattered* means that some of the objects are not in the account that gets the request.
    scope.is_scattered |= scope.pin.is_some() && plan.affinity.pinned.is_none();
    plan.objects = Some(Box::new((scope, involvement)));
    Ok(())
}
