//! Chooses where a new stored object, such as a file or a batch, is created: through which rule, and in which provider
//! *account* (a backend with one of its API keys). The object endpoints call this if the path names no object.
//!
//! A *grant* is the result of authenticating the client for some rules: its identity there, and the rules that it may
//! use. A *candidate* is one of a rule's backends.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::Dialect;
use tollgate_crds::{ObjectIds, ObjectPolicy};
use tollgate_identity::consumer::Consumer;

use tollgate_pipeline::RuleApi;
use tollgate_pipeline::call::{Call, Ingress, MAX_MODEL_BYTES};
use tollgate_pipeline::driver::{Authorized, ExternalCheck, named_model};
use tollgate_pipeline::in_rule;
use tollgate_pipeline::refusal::Refusal;
use tollgate_pipeline::state::objects;
use tollgate_pipeline::state::objects::scope::Scope;

/// If the request names a model, removes all rules but that model's from `grants`, and returns the model. Envoy AI
/// Gateway's clients name it in a form field (`in_form`) or a query parameter.
pub(super) fn restrict_to_model(
    Ingress { config, listener, .. }: Ingress<'_>,
    call: &Call,
    in_form: Option<&str>,
    grants: &mut [Authorized],
) -> Option<String> {
    let model = in_form.map(Cow::Borrowed).or_else(|| named_model(call))?;
    let model: String = model.chars().take(MAX_MODEL_BYTES).collect();
    for grant in grants {
        let caller = grant.caller();
        let headers = &grant.call().headers;
        let target = caller.resolve(&model);
        let found = config.snapshot.routes.find_including_protected(listener?, &call.host, target, headers);
        let allowed = found.filter(|rule| caller.may_call(rule, &model));
        grant.retain_granted(|rule| allowed.is_some_and(|allowed| Arc::ptr_eq(allowed, rule)));
    }
    Some(model)
}

/// Where an object is, or will be.
#[derive(Clone, Copy)]
pub(super) struct Place {
    /// The index of the grant.
    pub(super) grant: usize,
    /// The index among that grant's rules.
    pub(super) rule: usize,
    /// The index among that rule's candidates.
    pub(super) candidate: usize,
    /// The backend's API key whose account has the object.
    pub(super) key: u32,
}

/// Chooses the place for the object that `body` describes. Returns `None` if no granted rule can store it.
pub(super) fn choose_for_new_object(
    Ingress { gateway, config, .. }: Ingress<'_>,
    dialect: Dialect,
    body: &Bytes,
    grants: &[Authorized],
) -> Option<Place> {
    let mut scopes = Vec::new();
    for grant in grants {
        let mut scope = Scope::new(gateway.cipher(), &grant.caller().consumer, ObjectPolicy::default());
        // The scope learns which objects the body refers to. An invalid ID is refused later.
        let _refused_later = scope.resolve(body);
        scopes.push(scope);
    }

    // `in_rule` finds and ranks the best account of one rule. The first place with the lowest rank wins.
    let mut best = None;
    for (grant_index, (grant, scope)) in grants.iter().zip(&scopes).enumerate() {
        for (rule_index, rule) in grant.granted().iter().enumerate() {
            // Such a rule passes the provider's IDs on, so its objects would have no owner.
            if rule.objects.ids == ObjectIds::Provider {
                continue;
            }
            let api = RuleApi { rule, dialect, caller: grant.caller() };
            let Some((rank, candidate, key)) = in_rule(gateway, config, api, scope) else { continue };
            if best.as_ref().is_none_or(|(best_rank, _)| rank < *best_rank) {
                best = Some((rank, Place { grant: grant_index, rule: rule_index, candidate, key }));
            }
        }
    }
    best.map(|(_, place)| place)
}

/// Returns an error if `id` is the client's own object, but no rule has the object's backend any more. The usual 404
/// would make the client give the object up, although the cause may be a mistake in the configuration.
pub(crate) async fn missing_backend(
    ingress @ Ingress { gateway, config, .. }: Ingress<'_>,
    call: &Call,
    id: Option<&str>,
) -> Option<Refusal> {
    let identity = ingress.authenticate(call, ExternalCheck::Skipped).await.ok()?;
    let consumer = identity.map_or(Consumer::Anonymous, |record| Consumer::Authenticated(record.consumer));
    // `open` decodes the ID, and fails unless this client may use the object.
    let (origin, _) =
        Scope::new(gateway.cipher(), &consumer, ObjectPolicy::default()).open(id?, None).ok()?;

    let is_routed = config
        .snapshot
        .routes
        .rules()
        .iter()
        .any(|rule| objects::candidate_of(gateway.cipher(), rule, origin.account).is_some());
    let reason = "no route has it any more; contact the gateway operator";
    (!is_routed).then(|| Refusal::Unreachable { backend: "of this object".to_owned(), reason })
}
