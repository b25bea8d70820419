//! Chooses the account for a new object. Health and distance are ignored, so that all nodes keep an owner's objects in
//! one account, where they can be used together.
//!
//! An *object* is something that a provider stores, such as a file. An *account* is a backend with one of its API keys,
//! and an *owner* is a consumer or a team.

use tollgate_api::endpoint::{Dialect, Schema};
use tollgate_config::ActiveConfig;
use tollgate_config::environment::DEMO_MODEL;
use tollgate_crds::{Backend, Endpoint, Rule};
use tollgate_routing::picker::{self, Target};

use crate::call::caller::Caller;
use crate::state::gateway::Gateway;
use crate::state::objects::affinity::Affinity;
use crate::state::objects::scope::Scope;
use crate::state::objects::{api, candidate_of};

/// How well a rule suits a new object, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// It has the account of an object that the new one refers to.
    HasReference,
    /// Its backend is OpenAI, Azure OpenAI or Anthropic.
    FirstParty,
    /// Its backend only has a compatible API. Most such servers store nothing.
    Compatible,
    /// It serves only the built-in demo model, which stores nothing.
    Demo,
}

/// A rule, the API that its backend must have, and who must be allowed to use it.
#[derive(Clone, Copy)]
pub struct RuleApi<'a> {
    pub rule: &'a Rule,
    pub dialect: Dialect,
    pub caller: &'a Caller,
}

/// Chooses where a rule would store a new object. Returns how well the rule suits it, the index of the candidate
/// backend, and the number of the API key. `scope` must have resolved the IDs in the request's body.
pub fn in_rule(
    gateway: &Gateway,
    config: &ActiveConfig,
    RuleApi { rule, dialect, caller }: RuleApi<'_>,
    scope: &Scope,
) -> Option<(Rank, usize, u32)> {
    if let Some(pin) = scope.pin
        && let Some(candidate) = candidate_of(gateway.cipher(), rule, pin.account)
    {
        return Some((Rank::HasReference, candidate, pin.account.key));
    }

    // The backend and the key are both chosen by hashing the owner, so every node makes the same choice.
    let session = scope.owner_with(rule.objects.sharing).session();
    let states = rule.candidates.iter().enumerate().map(|(index, candidate)| {
        let is_eligible = api(&candidate.backend).serves(dialect)
            && !candidate.is_context_fallback
            && caller.may_use(candidate)
            && !config.disabled.contains(&candidate.backend.name);
        let weight = if is_eligible { candidate.weight } else { 0 };
        let state = Target { priority: candidate.priority, weight, ..Target::default() };
        Affinity::of_session(session).apply(index, candidate, state)
    });
    // The session's hash decides, so the random number is a constant.
    let index = picker::pick(&states.collect::<Vec<_>>(), 0)?;
    let candidate = &rule.candidates[index];
    let keys = config.upstream(candidate)?.auth.keys.iter().flat_map(|keys| keys.numbers());
    // The key with the lowest hash for this owner wins. 0 stands for a backend without API keys.
    let key = keys.min_by_key(|number| picker::session_draw(session, number.to_le_bytes())).unwrap_or(0);
    Some((rank(rule, &candidate.backend), index, key))
}

fn rank(rule: &Rule, backend: &Backend) -> Rank {
    if is_first_party(backend) {
        Rank::FirstParty
    } else if rule.models == [DEMO_MODEL] && !rule.any_model {
        Rank::Demo
    } else {
        Rank::Compatible
    }
}

fn is_first_party(backend: &Backend) -> bool {
    let is_own = |host: &str| host.ends_with("api.openai.com") || host == "api.anthropic.com";
    backend.schema == Schema::AzureOpenAi
        || backend
            .endpoints
            .iter()
            .any(|endpoint| matches!(endpoint, Endpoint::Host { host, .. } if is_own(host)))
}
