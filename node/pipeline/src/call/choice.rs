//! Chooses among a rule's candidate backends.

use std::borrow::Cow;

use smallvec::SmallVec;
use tollgate_crds::Candidate;
use tollgate_upstream::Upstream;
use tollgate_upstream::choice::{self, CandidateState, Readiness};

use super::Call;
use super::plan::Plan;
use crate::gateway::Gateway;

/// Per-candidate state is stored on the stack for up to this many candidates, which covers most rules.
const INLINE_CANDIDATES: usize = 8;

/// One flag per candidate of a rule: whether it was already tried or is excluded.
pub(crate) type Tried = SmallVec<[bool; INLINE_CANDIDATES]>;

/// Picks an untried candidate that the caller may use, by priority, health, distance and weight. Returns `None` if none is
/// left.
pub(crate) fn choose(gateway: &Gateway, plan: &Plan, call: &Call, tried: &[bool]) -> Option<usize> {
    if let ([only], [false]) = (&plan.rule.candidates[..], tried) {
        return (only.weight > 0 && plan.caller.may_use(only)).then_some(0); // The only candidate is used even if it is unhealthy.
    }
    let now_ms = gateway.elapsed_ms();
    let states = plan.rule.candidates.iter().zip(tried).enumerate().map(|(index, (candidate, tried))| {
        let state = plan.affinity.apply(
            index,
            candidate,
            CandidateState {
                priority: candidate.priority,
                distance: plan.config.upstream(candidate).map(Upstream::distance).unwrap_or_default(),
                weight: candidate.weight,
                readiness: readiness(plan, candidate, call, now_ms),
                tried: *tried,
                session_draw: None,
            },
        );
        CandidateState { weight: if plan.caller.may_use(candidate) { state.weight } else { 0 }, ..state }
    });
    // Collected because `choice::next` iterates more than once.
    let states: SmallVec<[CandidateState; INLINE_CANDIDATES]> = states.collect();
    choice::next(states.iter().copied(), rand::random())
}

fn readiness(plan: &Plan, candidate: &Candidate, call: &Call, now_ms: u64) -> Readiness {
    let name = call.kind.health_name().map_or_else(|| candidate.model(&call.peek.model), Cow::Borrowed);
    let upstream = plan.config.upstream(candidate);
    upstream.map_or(Readiness::Unhealthy, |upstream| upstream.readiness(plan.caller.id(), &name, now_ms))
}
