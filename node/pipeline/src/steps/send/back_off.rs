//! How long a call waits before it is sent to a backend again.

use std::time::{Duration, Instant};

use tollgate_crds::BackOff;

/// The max pause before a retry, unless a policy sets one. Jitter scales it to 50-100%.
const DEFAULT_PAUSE: Duration = Duration::from_millis(200);
/// The longest `Retry-After` that a call waits for, unless a policy's max back-off is higher. A longer one is not
/// retried at the same backend.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(10);

/// The pauses of one call.
#[derive(Default)]
pub(super) struct Pauses {
    pub(super) policy: Option<BackOff>,
    /// The deadline for the entire call.
    pub(super) deadline: Option<Instant>,
    /// The number of pauses so far.
    count: u32,
    /// The index of each candidate (a backend of the route rule) that has sent a `Retry-After`, and when that ends.
    not_before: Vec<(usize, Instant)>,
}

impl Pauses {
    pub(super) fn new(policy: Option<BackOff>) -> Self {
        Self { policy, ..Self::default() }
    }

    /// Notes a candidate's `Retry-After`. Returns whether the call can wait that long.
    pub(super) fn record(&mut self, candidate: usize, retry_after: Duration, now: Instant) -> bool {
        let max = self.policy.map_or(MAX_RETRY_AFTER, |policy| policy.max.max(MAX_RETRY_AFTER));
        if retry_after > max || self.deadline.is_some_and(|deadline| now + retry_after >= deadline) {
            return false;
        }
        self.not_before.push((candidate, now + retry_after));
        true
    }

    /// The pause before a retry at `candidate`. `jitter` is uniform between 0 and 1.
    pub(super) fn next(&mut self, candidate: usize, jitter: f64, now: Instant) -> Duration {
        self.count += 1;
        let back_off = match self.policy {
            // Envoy's fully jittered exponential back-off: up to `(2^N - 1) * base` before retry N.
            // <https://www.envoyproxy.io/docs/envoy/latest/configuration/http/http_filters/router_filter#x-envoy-max-retries>
            Some(BackOff { base, max }) => {
                base.saturating_mul(2_u32.saturating_pow(self.count) - 1).min(max).mul_f64(jitter)
            }
            None => DEFAULT_PAUSE.mul_f64(f64::midpoint(1.0, jitter)),
        };
        // A back-off leaves half of the remaining time for the attempt.
        let back_off = match self.deadline {
            Some(deadline) => back_off.min(deadline.saturating_duration_since(now) / 2),
            None => back_off,
        };
        // The pause lasts at least until the candidate's `Retry-After` has passed.
        let own_entries = self.not_before.iter().filter(|(index, _)| *index == candidate);
        let retry_after = own_entries.map(|(_, at)| at.saturating_duration_since(now)).max();
        back_off.max(retry_after.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn pauses_grow_up_to_the_max() {
        let mut pauses = Pauses::new(Some(BackOff { base: seconds(2), max: seconds(20) }));
        let longest = [(); 40].map(|()| pauses.next(0, 1.0, Instant::now()).as_secs());
        assert_eq!(longest[..5], [2, 6, 14, 20, 20]);
        assert_eq!(longest[39], 20);
    }

    #[test]
    fn retry_after_delays_only_its_own_backend_and_is_bounded() {
        let now = Instant::now();
        let mut pauses = Pauses::default();
        assert!(pauses.record(0, seconds(4), now));
        assert_eq!(pauses.next(1, 1.0, now), DEFAULT_PAUSE);
        assert_eq!(pauses.next(0, 1.0, now + seconds(1)), seconds(3));
        assert!(!pauses.record(0, seconds(11), now), "the client decides about a long wait");
        pauses.deadline = Some(now + seconds(3));
        assert!(!pauses.record(0, seconds(4), now), "the call would time out");
    }
}
