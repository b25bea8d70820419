//! Chooses among a rule's candidate backends. The *primaries* are the usable candidates with the best priority, and all
//! others are *fallbacks*.

use smallvec::SmallVec;
use tollgate_crds::Candidate;
use tollgate_routing::picker::{self, Readiness, Target};
use tollgate_upstream::Upstream;

use super::Call;
use super::plan::Plan;
use super::preference;
use crate::state::gateway::Gateway;

/// Per-candidate state is stored on the stack for up to this many candidates, which covers most rules.
const INLINE_CANDIDATES: usize = 8;

/// One flag per candidate of a rule: whether it was already tried or is excluded.
pub(crate) type Tried = SmallVec<bool, INLINE_CANDIDATES>;

/// Picks an untried candidate that the caller may use, by priority, health, distance and weight. Returns `None` if none
/// is left.
pub(crate) fn choose(gateway: &Gateway, plan: &Plan, call: &Call, tried: &[bool]) -> Option<usize> {
    if let ([only], [false]) = (&plan.rule.candidates[..], tried) {
        // The only candidate is used even if it is unhealthy.
        return plan.may_choose(only).then_some(0);
    }
    let now_ms = gateway.elapsed_ms();
    choose_by(plan, tried, |candidate| readiness(plan, candidate, call, now_ms))
}

/// Like [`choose`], but regardless of health.
pub(crate) fn choose_any(plan: &Plan, tried: &[bool]) -> Option<usize> {
    choose_by(plan, tried, |_| Readiness::Ready)
}

/// Returns one flag per candidate: true for a fallback, and false for a primary. A candidate that is `skipped`, or that
/// the plan does not allow, is never a primary.
pub(crate) fn fallbacks(plan: &Plan, skipped: &[bool]) -> Tried {
    // The priority of each candidate, or `None` if it is not usable. The lowest number is the best priority.
    let priorities = plan.rule.candidates.iter().zip(skipped).map(|(candidate, is_skipped)| {
        (!is_skipped && plan.may_choose(candidate)).then_some(candidate.priority)
    });
    let best = priorities.clone().flatten().min();
    priorities.map(|priority| priority.is_none() || priority != best).collect()
}

/// Whether the rule has fallbacks, and all its primaries are paused or unhealthy.
pub(crate) fn avoids_primaries(gateway: &Gateway, plan: &Plan, call: &Call) -> bool {
    let candidates = &plan.rule.candidates;
    // A context window fallback serves only prompts that are too long for the others, so it is never a primary.
    let skipped: Tried = candidates.iter().map(|candidate| candidate.is_context_fallback).collect();
    let fallbacks = fallbacks(plan, &skipped);
    // Readiness is ordered from best to worst, and a suspect candidate keeps its priority.
    let is_avoided = |candidate| readiness(plan, candidate, call, gateway.elapsed_ms()) > Readiness::Suspect;
    if !fallbacks.contains(&true) {
        return false;
    }
    candidates.iter().zip(fallbacks).all(|(candidate, is_fallback)| is_fallback || is_avoided(candidate))
}

/// Picks a candidate with the given view of health. A weight of 0 excludes a candidate.
fn choose_by(plan: &Plan, tried: &[bool], readiness: impl Fn(&Candidate) -> Readiness) -> Option<usize> {
    let targets = plan.rule.candidates.iter().zip(tried).enumerate().map(|(index, (candidate, tried))| {
        let target = Target {
            priority: candidate.priority,
            distance: plan.config.upstream(candidate).map_or_default(Upstream::distance) as u8,
            weight: if plan.may_choose(candidate) { candidate.weight } else { 0 },
            readiness: if *tried { Readiness::default() } else { readiness(candidate) },
            tried: *tried,
            ..Target::default()
        };
        plan.affinity.apply(index, candidate, target)
    });
    let targets: SmallVec<Target, INLINE_CANDIDATES> = targets.collect();
    picker::pick(&targets, rand::random())
}

/// The candidate's health, as it applies to this call.
pub(crate) fn readiness(plan: &Plan, candidate: &Candidate, call: &Call, now_ms: u64) -> Readiness {
    let name = preference::health_name(plan, call, candidate);
    let upstream = plan.config.upstream(candidate);
    let request = preference::health_request(plan, call, &name);
    upstream.map_or(Readiness::Unhealthy, |upstream| upstream.readiness(&request, now_ms))
}
