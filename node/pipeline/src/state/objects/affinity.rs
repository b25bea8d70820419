//! Keeps a request with the account that has its stored objects, or that has its conversation in the prompt cache.
//!
//! An *account* is a backend with one of its API keys. A request that needs something from one account is *pinned* to
//! it. It is also *bound* to it if no other account could serve it, and otherwise only prefers it.

use smallvec::SmallVec;
use tollgate_crds::Candidate;
use tollgate_routing::picker::{self, Readiness, Target};
use tollgate_upstream::keys::KeyAffinity;

use super::scope::{Need, Pin};

/// More than the priorities that operators use.
const UNFORCEABLE_PENALTY: u32 = 1 << 20;

/// How a request's backend and key are chosen, besides priority, health and weight.
#[derive(Clone, Default)]
pub(crate) struct Affinity {
    /// A hash of the conversation or the owner. Requests with the same hash prefer the same backend and key.
    pub(crate) session: Option<u32>,
    pub(crate) pinned: Option<Box<Pinned>>,
    /// The indexes of the candidates that cannot force the tool call that the request demands. They rank last.
    pub(crate) unforceable: Vec<usize>,
    /// Whether paused and unhealthy candidates rank like the others.
    pub(crate) ignores_health: bool,
}

/// The account that has a request's stored objects, and the candidates that lead to it.
#[derive(Clone)]
pub(crate) struct Pinned {
    pub(crate) pin: Pin,
    /// The indexes of the candidates that have the account's backend.
    pub(crate) candidates: SmallVec<usize, 2>,
}

impl Affinity {
    pub(crate) const fn of_session(session: u32) -> Self {
        Self { session: Some(session), pinned: None, unforceable: Vec::new(), ignores_health: false }
    }

    /// Applies the affinity to the state of the candidate at `index`.
    pub(crate) fn apply(&self, index: usize, candidate: &Candidate, state: Target) -> Target {
        let name = &candidate.backend.name;
        // The session is hashed with the backend's name and the candidate's model override, if any. The requested model
        // is left empty, so the result depends only on the candidate.
        let model = candidate.model("");
        let name = name.namespace.bytes().chain(*b"/").chain(name.name.bytes()).chain(model.bytes());
        // The draw replaces the random choice among equal candidates, so a session always gets the same one.
        let session_draw = self.session.map(|session| picker::session_draw(session, name));
        let readiness = if self.ignores_health { Readiness::Ready } else { state.readiness };
        let state = self.prefer_pinned(index, Target { readiness, session_draw, ..state });
        if self.unforceable.contains(&index) {
            return Target { priority: state.priority.saturating_add(UNFORCEABLE_PENALTY), ..state };
        }
        state
    }

    fn prefer_pinned(&self, index: usize, state: Target) -> Target {
        let Some(pinned) = &self.pinned else { return state };
        if pinned.candidates.contains(&index) {
            // A preferred candidate moves to the first priority. A bound request has no others to outrank.
            return if self.is_bound() { state } else { Target { priority: 0, ..state } };
        }
        // Any other candidate ranks behind the pinned ones, and is excluded if the request is bound to them.
        let weight = if self.is_bound() { 0 } else { state.weight };
        Target { priority: state.priority.saturating_add(1), weight, ..state }
    }

    /// Whether only one account can serve the request.
    pub(crate) fn is_bound(&self) -> bool {
        self.pinned.as_deref().is_some_and(|pinned| pinned.pin.need >= Need::Object)
    }

    /// Whether the request needs context window fallbacks, because one of them served the previous turn.
    pub(crate) fn needs_context_fallback(&self, candidates: &[Candidate]) -> bool {
        let Some(pinned) = &self.pinned else { return false };
        pinned.pin.need > Need::Reasoning
            && pinned.candidates.iter().all(|index| candidates[*index].is_context_fallback)
    }

    /// The key to use at the candidate at `index`.
    pub(crate) fn key(&self, index: usize) -> KeyAffinity {
        match self.pinned.as_deref().filter(|pinned| pinned.candidates.contains(&index)) {
            Some(pinned) if self.is_bound() => KeyAffinity::Required(pinned.pin.account.key),
            Some(pinned) => KeyAffinity::Preferred(pinned.pin.account.key),
            None => self.session.map_or(KeyAffinity::None, KeyAffinity::Session),
        }
    }
}
