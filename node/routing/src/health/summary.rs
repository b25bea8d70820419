//! The health of a *target* (a backend, an address or a model) as the admin API and the metrics show it. `Tally` counts
//! a target's recent outcomes, and `Summary` is the result. Routing moves requests away from failing targets by its own
//! state, in `record`.

use super::latency::Ring;
use super::{Fault, Outcome};

/// The error rate covers the current period of this length and the one before.
const PERIOD_MS: u64 = 60_000;
/// After this long without an outcome, the state is unknown again.
const MEMORY_MS: u64 = 15 * 60_000;
/// After this many failures in a row, a target is not shown as healthy, even if no request has moved.
const MAX_FAILURES_IN_ROW: u32 = 10;
/// The number of attempts whose median latency is shown.
const LATENCY_COUNT: usize = 16;

/// The health of a backend, an address or a model, ordered from best to worst after `Unknown`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// No request or check has had a result lately.
    #[default]
    Unknown,
    /// Requests succeed.
    Healthy,
    /// Some requests fail or are slow.
    Degraded,
    /// All requests fail.
    Down,
}

/// Why a target is not simply healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Requests have moved away because of this fault.
    Fault(Fault),
    /// Requests are returning.
    Recovering,
    /// The active health check fails.
    FailedCheck,
    /// No request has moved, but none has succeeded lately.
    NoSuccess,
    /// The requests of single consumers have moved away, and the others succeed.
    SomeConsumers,
    /// Another node avoids the target, and this node has no newer result.
    OtherNodes,
    /// The provider has asked for a pause, or rejects all keys.
    Paused,
    /// The backend has no address, or its configuration cannot be used.
    Unusable,
    /// An operator has disabled the backend.
    Disabled,
}

/// The state of a target, with the figures behind it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The state.
    pub state: State,
    /// Why it has this state.
    pub reason: Option<Reason>,
    /// The attempts that succeeded or failed in the last one or two minutes.
    pub attempts: u32,
    /// How many of those have failed.
    pub failures: u32,
    /// The median time to first output of the last attempts. A combined summary has its slowest part's.
    pub latency_ms: Option<u32>,
}

/// The outcomes of one target.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// The period that `current` counts, as the time divided by `PERIOD_MS`.
    period: u64,
    failures_in_row: u32,
    current: Counts,
    previous: Counts,
    last_success_ms: Option<u64>,
    last_failure_ms: Option<u64>,
    pub(super) latencies: Ring<LATENCY_COUNT>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    attempts: u32,
    failures: u32,
}

impl State {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Unknown, Self::Healthy, Self::Degraded, Self::Down];

    /// The name in the admin API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Down => "down",
        }
    }
}

impl Reason {
    /// A phrase for operators.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Fault(Fault::Unreachable) => "connections fail",
            Self::Fault(Fault::Error) => "requests fail",
            Self::Fault(Fault::Cut) => "responses break off",
            Self::Fault(Fault::Slow) => "the first output is overdue",
            Self::Recovering => "traffic is returning",
            Self::FailedCheck => "the active health check fails",
            Self::NoSuccess => "no recent request has succeeded",
            Self::SomeConsumers => "it fails only for some consumers",
            Self::OtherNodes => "another node avoids it",
            Self::Paused => "the provider limits requests or rejects the keys",
            Self::Disabled => "an operator has disabled a backend",
            Self::Unusable => "it has no usable address",
        }
    }
}

impl Summary {
    /// The summary of a backend that cannot take any request.
    pub const UNUSABLE: Self = Self {
        state: State::Down,
        reason: Some(Reason::Unusable),
        attempts: 0,
        failures: 0,
        latency_ms: None,
    };

    /// Combines the models of an address, the addresses of a backend, or the backends of a rule. The whole is down only
    /// if all parts are, and degraded if any is not well.
    pub fn of_parts(parts: impl Iterator<Item = Self>) -> Self {
        let mut whole = Self::default();
        let mut is_all_down = true;
        for part in parts {
            is_all_down &= part.state == State::Down;
            // The reason of the worst part is preferred.
            whole.reason = if part.state > whole.state {
                part.reason.or(whole.reason)
            } else {
                whole.reason.or(part.reason)
            };
            whole.state = whole.state.max(part.state);
            whole.attempts = whole.attempts.saturating_add(part.attempts);
            whole.failures = whole.failures.saturating_add(part.failures);
            whole.latency_ms = whole.latency_ms.max(part.latency_ms);
        }
        if !is_all_down {
            whole.state = whole.state.min(State::Degraded);
        }
        whole
    }

    /// The share of the recent attempts that have failed. `None` if there were none.
    pub fn error_rate(&self) -> Option<f64> {
        (self.attempts > 0).then(|| f64::from(self.failures) / f64::from(self.attempts))
    }
}

impl Tally {
    pub(super) fn count(&mut self, outcome: Outcome, now_ms: u64) {
        let has_failed = match outcome {
            Outcome::Succeeded => false,
            Outcome::Unreachable | Outcome::Failed | Outcome::Denied => true,
            Outcome::Rejected | Outcome::Abandoned => return,
        };
        let period = now_ms / PERIOD_MS;
        if period > self.period {
            self.previous = if period == self.period + 1 { self.current } else { Counts::default() };
            self.current = Counts::default();
            self.period = period;
        }
        self.current.attempts += 1;
        if has_failed {
            self.current.failures += 1;
            self.failures_in_row = self.failures_in_row.saturating_add(1);
            self.last_failure_ms = Some(now_ms);
        } else {
            self.failures_in_row = 0;
            self.last_success_ms = Some(now_ms);
        }
    }

    /// The summary from the counts alone. `Record` overrides its state if requests have moved away.
    pub(super) fn summary(&self, now_ms: u64) -> Summary {
        let is_remembered =
            |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < MEMORY_MS);
        let (state, reason) =
            if is_remembered(self.last_success_ms) && self.failures_in_row < MAX_FAILURES_IN_ROW {
                (State::Healthy, None)
            } else if is_remembered(self.last_failure_ms) {
                (State::Degraded, Some(Reason::NoSuccess))
            } else {
                (State::Unknown, None)
            };
        let counts = self.recent_counts(now_ms);
        Summary {
            state,
            reason,
            attempts: counts.attempts,
            failures: counts.failures,
            latency_ms: if state == State::Healthy { self.latencies.percentile(50) } else { None },
        }
    }

    /// The recent attempts per second.
    #[expect(clippy::cast_precision_loss, reason = "the rate need not be exact")]
    pub(super) fn rate(&self, now_ms: u64) -> f32 {
        let span_ms = PERIOD_MS + now_ms % PERIOD_MS;
        self.recent_counts(now_ms).attempts as f32 * 1_000.0 / span_ms as f32
    }

    /// The counts of the period of `now_ms` and of the one before.
    fn recent_counts(&self, now_ms: u64) -> Counts {
        match (now_ms / PERIOD_MS).saturating_sub(self.period) {
            0 => Counts {
                attempts: self.current.attempts + self.previous.attempts,
                failures: self.current.failures + self.previous.failures,
            },
            1 => self.current,
            _ => Counts::default(),
        }
    }
}
