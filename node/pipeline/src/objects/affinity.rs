//! Keeps a request with the account that has its stored objects, or that has its conversation in the prompt cache.

use smallvec::SmallVec;
use tollgate_api::endpoint::{Dialect, Endpoint};
use tollgate_api::objects::{names, session};
use tollgate_crds::{Candidate, ObjectIds, SessionAffinity};
use tollgate_upstream::choice::{self, CandidateState};
use tollgate_upstream::keys::{ApiKeyPool, KeyAffinity};

use super::placement;
use super::scope::{Involvement, Need, Pin, Scope};
use crate::accept::Accepted;
use crate::gateway::Gateway;
use crate::refusal::Refusal;
use crate::route::Plan;

/// How a request's backend and key are chosen, besides priority, health and weight.
#[derive(Default)]
pub(crate) struct Affinity {
    session: Option<u32>,
    /// The pin, and the indexes of the candidates that are its backend.
    pinned: Option<Box<(Pin, SmallVec<[usize; 2]>)>>,
}

/// Replaces the gateway's IDs in a model request, and sets the plan's affinity.
pub(crate) fn prepare(
    gateway: &Gateway,
    endpoint: Endpoint,
    plan: &mut Plan,
    accepted: &mut Accepted,
) -> Result<(), Refusal> {
    let (rule, consumer) = (&plan.rule, &plan.caller.consumer);
    let has_keys = |candidate| {
        let keys = plan.config.upstream(candidate).and_then(|upstream| upstream.auth.keys.as_deref());
        keys.is_some_and(ApiKeyPool::has_multiple)
    };
    let has_choice = rule.candidates.len() > 1 || rule.candidates.iter().any(has_keys);
    plan.affinity.session = match rule.objects.affinity {
        SessionAffinity::Enabled if has_choice => {
            session::hash(consumer.name(), endpoint, &accepted.headers, &accepted.body)
        }
        SessionAffinity::Owner if has_choice => Some(
            Scope::new(gateway.cipher(), consumer, rule.objects).owner_with(rule.objects.sharing).session(),
        ),
        SessionAffinity::Enabled | SessionAffinity::Owner | SessionAffinity::Disabled => None,
    };
    let Some(involvement) = Involvement::of(endpoint, &accepted.body, rule.objects) else { return Ok(()) };
    let mut scope = Scope::new(gateway.cipher(), consumer, rule.objects);
    accepted.body = scope.resolve(&accepted.body)?;
    // A cache can be listed, so its name must tell its account before it is sent.
    if endpoint == Endpoint::CreateCache
        && rule.objects.ids != ObjectIds::Provider
        && let Some((_, index, key)) =
            placement::in_rule((gateway, &plan.config), (rule, Dialect::Gemini), &scope)
    {
        let origin = scope.new_origin(&rule.candidates[index], key);
        scope.pin = Some(Pin { account: origin.account, need: Need::Object });
        accepted.body =
            names::mark_display_name(accepted.body.clone(), &gateway.cipher().name_prefix(origin));
    }
    // If the rule lacks the backend, another one may have the same account. Otherwise the provider refuses the ID.
    plan.affinity.pinned = scope.pin.and_then(|pin| {
        let is_pinned = |index: &usize| {
            gateway.cipher().backend(&rule.candidates[*index].backend.name) == pin.account.backend
        };
        let indexes: SmallVec<_> = (0..rule.candidates.len()).filter(is_pinned).collect();
        (!indexes.is_empty()).then(|| Box::new((pin, indexes)))
    });
    scope.is_scattered |= scope.pin.is_some() && plan.affinity.pinned.is_none();
    plan.objects = Some(Box::new((scope, involvement)));
    Ok(())
}

impl Affinity {
    pub(super) const fn of_session(session: u32) -> Self {
        Self { session: Some(session), pinned: None }
    }

    /// Applies the affinity to the state of the candidate at `index`.
    pub(crate) fn apply(&self, index: usize, candidate: &Candidate, state: CandidateState) -> CandidateState {
        let name = &candidate.backend.name;
        let model = candidate.model("");
        let name = name.namespace.bytes().chain([b'/']).chain(name.name.bytes()).chain(model.bytes());
        let session_draw = self.session.map(|session| choice::session_draw(session, name));
        let state = CandidateState { session_draw, ..state };
        match self.pinned.as_deref() {
            Some((_, indexes)) if indexes.contains(&index) && !self.is_bound() => {
                CandidateState { priority: 0, ..state }
            }
            Some((_, indexes)) if !indexes.contains(&index) => {
                let weight = if self.is_bound() { 0 } else { state.weight };
                CandidateState { priority: state.priority.saturating_add(1), weight, ..state }
            }
            Some(_) | None => state,
        }
    }

    /// Whether only one account can serve the request.
    pub(crate) fn is_bound(&self) -> bool {
        self.pinned.as_deref().is_some_and(|(pin, _)| pin.need > Need::Reasoning)
    }

    /// Whether the request is bound to context window fallbacks, because one of them served the previous turn.
    pub(crate) fn needs_context_fallback(&self, candidates: &[Candidate]) -> bool {
        let pinned = self.pinned.as_deref().filter(|_| self.is_bound());
        pinned.is_some_and(|(_, indexes)| indexes.iter().all(|index| candidates[*index].is_context_fallback))
    }

    /// The key to use at the candidate at `index`.
    pub(crate) fn key(&self, index: usize) -> KeyAffinity {
        match self.pinned.as_deref().filter(|(_, indexes)| indexes.contains(&index)) {
            Some((pin, _)) if self.is_bound() => KeyAffinity::Required(pin.account.key),
            Some((pin, _)) => KeyAffinity::Preferred(pin.account.key),
            None => self.session.map_or(KeyAffinity::None, KeyAffinity::Session),
        }
    }
}
