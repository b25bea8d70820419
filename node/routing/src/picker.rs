//! The one picker for the backends of a rule, the addresses of a backend and the members of a pool.
//!
//! It narrows the targets down by health, then priority, then distance. Among the rest, it passes over those that are
//! far busier or slower than the others. A conversation then goes where its hash leads, so that all nodes agree on its
//! first and second choice. Any other request goes to the least loaded target, and weights decide a tie.

/// A target is overloaded above this many times the mean load of the others, plus [`LOAD_MARGIN`].
const LOAD_FACTOR: f64 = 2.0;
/// Chance alone puts a few more requests on one target than on the others.
const LOAD_MARGIN: f64 = 4.0;
/// A target is slow if all its recent responses took this many times as long as another's, plus [`LATENCY_MARGIN_MS`].
const LATENCY_FACTOR: u32 = 2;
const LATENCY_MARGIN_MS: u32 = 1_000;
/// Costs closer than this are a tie. Otherwise all nodes would pick the same server from slightly stale metrics.
const TIE_MARGIN: f64 = 0.2;

/// Whether a target should receive a request, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    /// Healthy, or this request may find out whether it has recovered.
    #[default]
    Ready,
    /// Healthy on this node, but another node avoids it. It only yields to targets of the same priority.
    Suspect,
    /// It returns many errors, or is still recovering. Trying it costs little.
    Degraded,
    /// It is slow or cuts its streams. A request that meets such a fault cannot fail over.
    Impaired,
    /// The provider asked for a pause.
    Paused,
    /// It fails every request. It gets only a request that has no other target left.
    Unhealthy,
}

/// The range of a target's last few times to first output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecentLatency {
    /// The shortest time.
    pub fastest_ms: u32,
    /// The longest time.
    pub slowest_ms: u32,
}

/// What the picker knows about one target.
#[derive(Clone, Copy, Debug, Default)]
pub struct Target {
    /// Lower numbers are preferred.
    pub priority: u32,
    /// Within a priority, lower numbers are preferred.
    pub distance: u8,
    /// The share of requests among equal targets. With 0, the target is never picked, as in Gateway API.
    pub weight: u32,
    /// The target's health.
    pub readiness: Readiness,
    /// Whether this request has already tried the target.
    pub tried: bool,
    /// The target's [`session_draw`], if the request belongs to a conversation.
    pub session_draw: Option<u32>,
    /// How busy the target is, in requests.
    pub load: f64,
    /// Subtracted from `load`, for the work that the target's prompt cache saves. Unused if `session_draw` decides.
    pub discount: f64,
    /// The latency of requests like this one, if there were some lately.
    pub latency: Option<RecentLatency>,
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

/// Returns the index of the next target. `tie_breaker` decides a tie: a counter gives round robin, and a random number
/// a random choice.
pub fn pick(targets: &[Target], tie_breaker: u64) -> Option<usize> {
    let is_first_attempt = targets.iter().all(|target| !target.tried);
    let eligible = targets.iter().enumerate().filter(move |(_, target)| {
        target.weight > 0 && !target.tried && (is_first_attempt || target.readiness < Readiness::Unhealthy)
    });
    let best_tier = eligible.clone().map(|(_, target)| target.tier()).min()?;
    let tier = eligible.filter(move |(_, target)| target.tier() == best_tier);

    let stats = TierStats::of(tier.clone().map(|(_, target)| target));
    let are_all_outliers = tier.clone().all(|(_, target)| stats.is_outlier(target));
    let finalists = tier.filter(|(_, target)| are_all_outliers || !stats.is_outlier(target));
    by_session(finalists.clone()).or_else(|| by_load(finalists, tie_breaker))
}

/// Weighted rendezvous hashing: the highest `ln(draw) / weight` wins, which happens in proportion to the weight. A
/// session moves only if its own target drops out.
fn by_session<'a>(targets: impl Iterator<Item = (usize, &'a Target)>) -> Option<usize> {
    let scores = targets.filter_map(|(index, target)| {
        // Maps the draw to a number strictly between 0 and 1, so that its logarithm is finite.
        let uniform = (f64::from(target.session_draw?) + 0.5) / (f64::from(u32::MAX) + 1.0);
        Some((index, uniform.ln() / f64::from(target.weight)))
    });
    scores.max_by(|(_, one), (_, other)| one.total_cmp(other)).map(|(index, _)| index)
}

/// Picks the target with the lowest cost. Among tied targets, `tie_breaker` picks one in proportion to their weights.
fn by_load<'a>(
    targets: impl Iterator<Item = (usize, &'a Target)> + Clone,
    tie_breaker: u64,
) -> Option<usize> {
    let lowest = targets.clone().map(|(_, target)| target.cost()).min_by(f64::total_cmp)?;
    let tied = targets.filter(move |(_, target)| target.cost() - lowest < TIE_MARGIN);
    let total: u64 = tied.clone().map(|(_, target)| u64::from(target.weight)).sum();
    let mut point = tie_breaker.checked_rem(total)?;
    for (index, target) in tied {
        match point.checked_sub(u64::from(target.weight)) {
            Some(rest) => point = rest,
            None => return Some(index),
        }
    }
    None
}

impl Target {
    /// The sort key by health, priority and distance. Only the targets with the smallest key can be picked.
    fn tier(&self) -> (Readiness, u32, Readiness, u8) {
        // A suspect target competes with the ready ones for the priority, and loses only within it.
        (self.readiness.max(Readiness::Suspect), self.priority, self.readiness, self.distance)
    }

    fn cost(&self) -> f64 {
        self.load - self.discount
    }
}

/// The load and the latency of a tier as a whole.
struct TierStats {
    count: f64,
    total_load: f64,
    /// The lowest time within which any target has given all its recent responses.
    best_latency_ms: u32,
}

impl TierStats {
    fn of<'a>(targets: impl Iterator<Item = &'a Target>) -> Self {
        let mut stats = Self { count: 0.0, total_load: 0.0, best_latency_ms: u32::MAX };
        for target in targets {
            stats.count += 1.0;
            stats.total_load += target.load;
            if let Some(latency) = target.latency {
                stats.best_latency_ms = stats.best_latency_ms.min(latency.slowest_ms);
            }
        }
        stats
    }

    /// Whether `target` is far busier or slower than the rest of its tier.
    fn is_outlier(&self, target: &Target) -> bool {
        let others_load = (self.total_load - target.load) / (self.count - 1.0).max(1.0);
        let max_latency_ms =
            self.best_latency_ms.saturating_mul(LATENCY_FACTOR).saturating_add(LATENCY_MARGIN_MS);
        target.load > LOAD_FACTOR * others_load + LOAD_MARGIN
            || target.latency.is_some_and(|latency| latency.fastest_ms > max_latency_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::Readiness::{Degraded, Impaired, Paused, Ready, Suspect, Unhealthy};
    use super::*;

    fn target(priority: u32, weight: u32, readiness: Readiness) -> Target {
        Target { priority, distance: 1, weight, readiness, ..Target::default() }
    }

    #[test]
    fn health_decides_first_then_priority_distance_and_load() {
        let heavy = target(0, 3, Ready);
        let light = target(0, 1, Ready);
        let later = target(1, 1, Ready);
        let tried = Target { tried: true, ..heavy };
        let is = |readiness| target(0, 3, readiness);
        let near = |target| Target { distance: 0, ..target };
        let busy = |load| Target { load, ..light };
        #[rustfmt::skip]
        let rows: [(&[Target], u64, Option<usize>, &str); 23] = [
            (&[heavy, near(light)],        0, Some(1), "the nearest, whatever its weight"),
            (&[heavy, near(busy(50.0))],   0, Some(1), "or its load"),
            (&[heavy, near(is(Paused))],   0, Some(0), "unless it is paused"),
            (&[heavy, near(later)],        0, Some(0), "or of a later priority"),
            (&[heavy, light],              2, Some(0), "three turns of four go to weight 3"),
            (&[heavy, light],              3, Some(1), "and the fourth to weight 1"),
            (&[later, light],              0, Some(1), "the lower number first, wherever it stands"),
            (&[is(Degraded), later],       0, Some(1), "a degraded one is passed over"),
            (&[tried, later],              0, Some(1), "a tried one too"),
            (&[is(Impaired), is(Degraded)], 0, Some(1), "an error costs less than a stall"),
            (&[is(Unhealthy), is(Impaired)], 0, Some(1), "and a late response is better than none"),
            (&[is(Unhealthy)],             0, Some(0), "the only one is tried even if it is down"),
            (&[tried, is(Unhealthy)],      0, None,    "but not after another was tried"),
            (&[tried, is(Paused)],         0, Some(1), "a paused one is the last resort"),
            (&[is(Unhealthy), is(Paused)], 0, Some(1), "and comes before one that is down"),
            (&[is(Suspect), light],        0, Some(1), "a suspect one yields to an equal priority"),
            (&[is(Suspect), later],        0, Some(0), "but not to a later one"),
            (&[is(Suspect), is(Paused)],   0, Some(0), "nor to a paused one"),
            (&[busy(2.0), busy(1.0)],      0, Some(1), "the least loaded"),
            (&[busy(1.1), busy(1.0)],      0, Some(0), "a small difference is a tie"),
            (&[light, Target { discount: 3.0, ..busy(2.0) }], 0, Some(1), "a cached prompt outweighs some load"),
            (&[target(0, 0, Ready)],       0, None,    "weight 0 gets nothing"),
            (&[],                          0, None,    "nothing to choose from"),
        ];
        for (targets, tie_breaker, expected, why) in rows {
            assert_eq!(pick(targets, tie_breaker), expected, "{why}");
        }
    }

    #[test]
    fn sessions_follow_the_weights_and_leave_only_a_failed_target() {
        let choose = |session, last| {
            let targets =
                [("a", 3, Ready), ("b", 1, Ready), ("c", 4, last)].map(|(name, weight, readiness)| Target {
                    session_draw: Some(session_draw(session, name.bytes())),
                    ..target(0, weight, readiness)
                });
            pick(&targets, session.into()).unwrap()
        };
        let mut counts = [0_u32; 3];
        for session in 0..8_000 {
            let before = choose(session, Ready);
            let after = choose(session, Unhealthy);
            assert!(after != 2 && (before == after || before == 2));
            counts[before] += 1;
        }
        let expected = [3_000, 1_000, 4_000];
        assert!(counts.iter().zip(expected).all(|(got, want)| got.abs_diff(want) < 150), "{counts:?}");
    }

    #[test]
    fn a_session_leaves_a_target_that_is_far_busier_or_slower() {
        let took = |fastest_ms, slowest_ms| Some(RecentLatency { fastest_ms, slowest_ms });
        #[rustfmt::skip]
        let rows = [
            // load  latency             stays  why
            (10.0,   None,               true,  "twice the others' load, and the margin"),
            (11.0,   None,               false, "more than that"),
            (3.0,    took(200, 9_000),   true,  "one slow response"),
            (3.0,    took(2_000, 9_000), false, "only slow responses"),
        ];
        for (load, latency, stays, why) in rows {
            let other =
                Target { session_draw: Some(1), load: 3.0, latency: took(100, 400), ..target(0, 1, Ready) };
            let own = Target { session_draw: Some(u32::MAX), load, latency, ..other };
            assert_eq!(pick(&[other, own, other], 0) == Some(1), stays, "{why}");
        }
    }
}
