//! Selects the next backend for a request. A pure function: health and randomness are arguments.
//!
//! Selection uses the lowest priority number that has an untried, usable candidate, then the nearest distance, then
//! weight. A candidate with weight 0 is never selected, as in Gateway API. A suspect candidate (one for which other
//! nodes report failures) is usable, but ranks after the ready ones of its priority. If none is usable, a paused
//! candidate is selected. On the first attempt, even an unhealthy candidate is selected, because the request would
//! otherwise certainly fail.

use tollgate_crds::Distance;

/// Whether a candidate should receive requests, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    /// Healthy, or due for a probe.
    Ready,
    /// Healthy on this node, but other nodes report failures.
    Suspect,
    /// The upstream asked for a pause.
    Paused,
    /// The circuit breaker is open.
    Unhealthy,
}

/// The properties of a candidate that selection uses.
#[derive(Clone, Copy, Debug)]
pub struct CandidateState {
    /// Lower numbers are preferred.
    pub priority: u32,
    /// Within a priority, nearer candidates are preferred.
    pub distance: Distance,
    /// The share of traffic among candidates of equal priority and distance.
    pub weight: u32,
    /// The candidate's health.
    pub readiness: Readiness,
    /// Whether this request has already tried the candidate.
    pub tried: bool,
    /// The candidate's [`session_draw`], if the request belongs to a session. It replaces the random draw.
    pub session_draw: Option<u32>,
}

/// A number that is uniform over sessions, independent between names, and the same on every node and in every version.
pub fn session_draw(session: u32, name: impl IntoIterator<Item = u8>) -> u32 {
    // The finalizer of MurmurHash3.
    let mix = |state: u32, byte: u8| {
        let state = state.wrapping_add(u32::from(byte) + 1);
        let state = (state ^ (state >> 16)).wrapping_mul(0x85eb_ca6b);
        let state = (state ^ (state >> 13)).wrapping_mul(0xc2b2_ae35);
        state ^ (state >> 16)
    };
    name.into_iter().fold(mix(session, 0), mix)
}

/// Returns the index of the next candidate. `random` is uniform in 0..2^32.
pub fn next(candidates: impl Iterator<Item = CandidateState> + Clone, random: u32) -> Option<usize> {
    let is =
        |readiness| move |candidate: &CandidateState| !candidate.tried && candidate.readiness == readiness;
    let is_first_attempt = candidates.clone().all(|candidate| !candidate.tried);
    let usable = |candidate: &CandidateState| !candidate.tried && candidate.readiness <= Readiness::Suspect;
    let is_selectable = |candidate: &CandidateState| candidate.weight > 0 && usable(candidate);
    // In order: a ready candidate of the best usable priority, any usable one, a paused one, an unhealthy one.
    let tier = candidates.clone().filter(is_selectable).map(|candidate| candidate.priority).min();
    let is_preferred =
        |candidate: &CandidateState| Some(candidate.priority) == tier && is(Readiness::Ready)(candidate);

    pick(candidates.clone(), random, is_preferred)
        .or_else(|| pick(candidates.clone(), random, usable))
        .or_else(|| pick(candidates.clone(), random, is(Readiness::Paused)))
        .or_else(|| if is_first_attempt { pick(candidates, random, is(Readiness::Unhealthy)) } else { None })
}

/// Picks by weight among the eligible candidates of the best priority and distance.
fn pick(
    candidates: impl Iterator<Item = CandidateState> + Clone,
    random: u32,
    eligible: impl Fn(&CandidateState) -> bool + Copy,
) -> Option<usize> {
    let eligible = move |candidate: &CandidateState| candidate.weight > 0 && eligible(candidate);
    let tier = candidates
        .clone()
        .filter(eligible)
        .map(|candidate| (candidate.priority, candidate.distance))
        .min()?;
    let in_tier = move |candidate: &CandidateState| {
        (candidate.priority, candidate.distance) == tier && eligible(candidate)
    };

    // For a session, use weighted rendezvous hashing: the highest `ln(draw) / weight` wins, which happens in proportion
    // to the weight. A session moves only if its own candidate becomes ineligible.
    let scores = candidates.clone().enumerate().filter(|(_, candidate)| in_tier(candidate));
    let scores = scores.filter_map(|(index, candidate)| {
        // Maps the draw to a number strictly between 0 and 1, so that its logarithm is finite.
        let uniform = (f64::from(candidate.session_draw?) + 0.5) / (f64::from(u32::MAX) + 1.0);
        Some((index, uniform.ln() / f64::from(candidate.weight)))
    });
    if let Some((index, _)) = scores.max_by(|(_, a), (_, b)| a.total_cmp(b)) {
        return Some(index);
    }

    // Without a session, scale `random` to a point in `0..total`, and find the candidate whose weight covers it.
    let total: u64 = candidates.clone().filter(in_tier).map(|candidate| u64::from(candidate.weight)).sum();
    let mut point = (u64::from(random) * total) >> 32;
    for (index, candidate) in candidates.enumerate() {
        if in_tier(&candidate) {
            match point.checked_sub(u64::from(candidate.weight)) {
                Some(rest) => point = rest,
                None => return Some(index),
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn candidate(priority: u32, weight: u32, readiness: Readiness, tried: bool) -> CandidateState {
        CandidateState { priority, distance: Distance::Far, weight, readiness, tried, session_draw: None }
    }

    #[test]
    fn priority_first_then_weight_then_whatever_is_left() {
        use Readiness::{Paused, Ready, Suspect, Unhealthy};
        const A: CandidateState = candidate(0, 3, Ready, false);
        const B: CandidateState = candidate(0, 1, Ready, false);
        const BROKEN: CandidateState = candidate(0, 3, Unhealthy, false);
        const RESTING: CandidateState = candidate(0, 3, Paused, false);
        const TRIED: CandidateState = candidate(0, 3, Ready, true);
        const DOUBTED: CandidateState = candidate(0, 3, Suspect, false);
        const NEVER: CandidateState = candidate(0, 0, Ready, false);
        const LATER: CandidateState = candidate(1, 1, Ready, false);
        let near = |one| CandidateState { distance: Distance::Region, ..one };
        let cases: [(&[CandidateState], u32, Option<usize>, &str); 19] = [
            (&[A, near(B)], 0, Some(1), "the nearest, whatever its weight"),
            (&[A, near(RESTING)], 0, Some(0), "unless it is full"),
            (&[A, near(LATER)], 0, Some(0), "or of a later priority"),
            (&[A, B], 0, Some(0), "the low part of the draw is the first's"),
            (&[A, B], u32::MAX, Some(1), "the high part the second's"),
            (&[A, B], u32::MAX / 4 * 3 - 1, Some(0), "three of four go to weight 3"),
            (&[LATER, B], 0, Some(1), "the lower number first, wherever it stands"),
            (&[BROKEN, LATER], 0, Some(1), "a broken one is passed over"),
            (&[RESTING, LATER], 0, Some(1), "so is a paused one"),
            (&[TRIED, LATER], 0, Some(1), "a tried one too"),
            (&[BROKEN], 0, Some(0), "the only one is tried even when broken"),
            (&[TRIED, BROKEN], 0, None, "but not after another was tried"),
            (&[TRIED, RESTING], 0, Some(1), "a paused one is the last resort"),
            (&[BROKEN, RESTING], 0, Some(1), "and rather than one that is broken"),
            (&[DOUBTED, B], 0, Some(1), "a suspect one yields to an equal priority"),
            (&[DOUBTED, LATER], 0, Some(0), "but not for a later one"),
            (&[DOUBTED, RESTING], 0, Some(0), "nor for a paused one"),
            (&[NEVER], 0, None, "weight 0 gets nothing"),
            (&[], 0, None, "nothing to choose from"),
        ];
        for (candidates, draw, expected, why) in cases {
            assert_eq!(next(candidates.iter().copied(), draw), expected, "{why}");
        }
    }

    #[test]
    fn sessions_follow_the_weights_and_leave_only_a_failed_candidate() {
        let choose = |session, last| {
            let all = [("a", 3, Readiness::Ready), ("b", 1, Readiness::Ready), ("c", 4, last)];
            let states = all.map(|(name, weight, readiness)| CandidateState {
                session_draw: Some(session_draw(session, name.bytes())),
                ..candidate(0, weight, readiness, false)
            });
            next(states.into_iter(), session.wrapping_mul(0x9e37_79b9)).unwrap()
        };
        let mut counts = [0_u32; 3];
        for session in 0..8_000 {
            let before = choose(session, Readiness::Ready);
            let after = choose(session, Readiness::Unhealthy);
            assert!(after != 2 && (before == after || before == 2));
            counts[before] += 1;
        }
        assert!(
            counts.iter().zip([3_000, 1_000, 4_000]).all(|(got, want)| got.abs_diff(want) < 150),
            "{counts:?}"
        );
    }

    #[test]
    fn weights_split_traffic() {
        let ready = |weight| candidate(0, weight, Readiness::Ready, false);
        let candidates = [ready(3), ready(1)];
        let mut counts = [0_u32; 2];
        for step in 0..4_000_u32 {
            counts[next(candidates.into_iter(), step * (u32::MAX / 4_000)).unwrap()] += 1;
        }
        assert!((2_990..=3_010).contains(&counts[0]), "{counts:?}");
    }
}
