//! Chooses the account for a new object. Health and distance are ignored, so that all nodes keep an owner's objects in one
//! account, where they can be used together.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use tollgate_api::endpoint::{Dialect, Schema};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Backend, Distance, Endpoint, ObjectIds, Rule};
use tollgate_upstream::choice::{self, CandidateState, Readiness};

use super::access::{self, Grant};
use super::affinity::Affinity;
use super::ids::Account;
use super::scope::Scope;
use crate::accept::{Accepted, Ingress, MAX_MODEL_BYTES};
use crate::forward::account::api;
use crate::gateway::Gateway;

/// How well a rule suits a new object, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    /// It has the account of an object that the new one refers to.
    HasReference,
    FirstParty,
    /// Most servers with a compatible API store nothing.
    Compatible,
}

/// If the request names a model, keeps only that model's rule, and returns the model. Envoy AI Gateway's clients send a
/// form field or a query parameter.
pub(super) fn keep_rule_of_model(
    Ingress { config, listener, .. }: Ingress<'_>,
    (accepted, in_form): (&Accepted, Option<&str>),
    grants: &mut [Grant],
) -> Option<String> {
    let model = in_form.map(Cow::Borrowed).or_else(|| access::named_model(accepted))?;
    let model: String = model.chars().take(MAX_MODEL_BYTES).collect();
    for Grant { caller, headers, rules, .. } in grants {
        let found =
            config.snapshot.routes.find_including_protected(listener?, &accepted.host, &model, headers);
        let allowed = found.filter(|rule| caller.authorize(rule, &model).is_ok());
        rules.retain(|rule| allowed.is_some_and(|allowed| Arc::ptr_eq(allowed, rule)));
    }
    Some(model)
}

/// Returns the index of the grant, the rule, the candidate and the key for the object that `body` describes.
pub(super) fn of_new<'g>(
    Ingress { gateway, config, .. }: Ingress<'_>,
    (dialect, body): (Dialect, &Bytes),
    grants: &'g [Grant],
) -> Option<(usize, &'g Arc<Rule>, usize, u32)> {
    let mut scopes: Vec<(usize, Scope)> = Vec::new();
    for (at, grant) in grants.iter().enumerate() {
        let mut scope =
            Scope::new(gateway.cipher(), &grant.caller.consumer, tollgate_crds::ObjectPolicy::default());
        let _refused_later = scope.resolve(body);
        scopes.push((at, scope));
    }
    let rules =
        scopes.iter().flat_map(|(at, scope)| grants[*at].rules.iter().map(move |rule| (*at, scope, rule)));
    let places =
        rules.filter(|(.., rule)| rule.objects.ids != ObjectIds::Provider).filter_map(|(at, scope, rule)| {
            let (rank, candidate, key) = in_rule((gateway, config), (rule, dialect), scope)?;
            Some((rank, (at, rule, candidate, key)))
        });
    places.min_by_key(|(rank, _)| *rank).map(|(_, place)| place)
}

/// Returns the candidate and the key at which a rule stores a new object. `scope` has resolved the request's body.
pub(super) fn in_rule(
    (gateway, config): (&Gateway, &ActiveConfig),
    (rule, dialect): (&Rule, Dialect),
    scope: &Scope,
) -> Option<(Rank, usize, u32)> {
    if let Some(pin) = scope.pin
        && let Some(candidate) = candidate_of(gateway, rule, pin.account)
    {
        return Some((Rank::HasReference, candidate, pin.account.key));
    }
    let session = scope.owner_with(rule.objects.sharing).session();
    let states = rule.candidates.iter().enumerate().map(|(index, candidate)| {
        let is_eligible = api(&candidate.backend).serves(dialect) && !candidate.is_context_fallback;
        let state = CandidateState {
            priority: candidate.priority,
            distance: Distance::default(),
            weight: if is_eligible { candidate.weight } else { 0 },
            readiness: Readiness::Ready,
            tried: false,
            session_draw: None,
        };
        Affinity::of_session(session).apply(index, candidate, state)
    });
    let index = choice::next(states, 0)?;
    let candidate = &rule.candidates[index];
    let keys = config.upstream(candidate)?.auth.keys.iter().flat_map(|keys| keys.numbers());
    let key = keys.min_by_key(|number| choice::session_draw(session, number.to_le_bytes())).unwrap_or(0);
    Some((if is_first_party(&candidate.backend) { Rank::FirstParty } else { Rank::Compatible }, index, key))
}

/// The first of a rule's candidates that has the account's backend.
pub(super) fn candidate_of(gateway: &Gateway, rule: &Rule, account: Account) -> Option<usize> {
    rule.candidates
        .iter()
        .position(|candidate| gateway.cipher().backend(&candidate.backend.name) == account.backend)
}

fn is_first_party(backend: &Backend) -> bool {
    let is_own = |host: &str| host.ends_with("api.openai.com") || host == "api.anthropic.com";
    backend.schema == Schema::AzureOpenAi
        || backend
            .endpoints
            .iter()
            .any(|endpoint| matches!(endpoint, Endpoint::Host { host, .. } if is_own(host)))
}
