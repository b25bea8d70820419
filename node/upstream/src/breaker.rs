//! A circuit breaker for passive health checking of one upstream address. It opens after consecutive failures, allows
//! one probe after a cooldown, and closes on the first success. The caller supplies the time. All state is atomic,
//! because every request reads it.
//!
//! ```text
//!            5 failures               cooldown over: one probe
//!   Closed ────────────▶ Open ────────────────────────────▶ HalfOpen ── success ──▶ Closed
//!                         ▲                                                    │
//!                         └────────── failure (cooldown doubles, up to 60 s) ◀─┘
//! ```
//!
//! Failures that other nodes report only make the address suspect: one local failure then opens the breaker, and
//! equivalent healthy addresses are preferred. Such reports never open the breaker, because those nodes use a different
//! network path.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use crate::per_model::PerModel;

/// Consecutive failures that open the breaker.
const FAILURES_TO_OPEN: u32 = 5;
const INITIAL_COOLDOWN_MS: u64 = 2_000;
/// After this many doublings, the cooldown has reached `MAX_COOLDOWN_MS`.
const MAX_DOUBLINGS: u32 = 5;
/// The upper limit for a cooldown after failures, and for a `Retry-After` pause.
const MAX_COOLDOWN_MS: u64 = 60_000;
/// Max time for which an unfinished probe blocks the next one.
const PROBE_WINDOW_MS: u64 = 10_000;

/// The values of `Breaker::affected` that stand for no caller and for more than one.
const NOBODY: u64 = 0;
const EVERYBODY: u64 = u64::MAX;

/// Who sent a request. One caller's requests can make a server fail, so an address that has failed for only one caller
/// still counts as healthy for the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallerId(u64);

impl CallerId {
    /// Stands for all callers, or for an unknown one.
    pub const ANY: Self = Self(EVERYBODY);

    /// Identifies a caller by its name.
    pub fn of(name: &str) -> Self {
        // The hash must not be `NOBODY`.
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(name).max(NOBODY + 1))
    }
}

/// The health of an address, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// Healthy.
    Closed,
    /// Healthy on this node, but other nodes report failures.
    Suspect,
    /// The cooldown is over and one request may probe the address. See [`Breaker::probe`].
    HalfOpen,
    /// The upstream asked for a pause (`Retry-After`).
    Paused,
    /// The address failed repeatedly and its cooldown is not over.
    Open,
}

/// The breaker of one address.
#[derive(Debug, Default)]
pub struct Breaker {
    failures: AtomicU32,
    /// How many times the breaker has opened since the last success.
    trips: AtomicU32,
    /// The time at which a probe is allowed, or 0 if the breaker is closed.
    open_until_ms: AtomicU64,
    /// A probe is in flight.
    probing: AtomicBool,
    paused_until_ms: AtomicU64,
    suspect_until_ms: AtomicU64,
    /// The only caller that has had failures since the last success, or `NOBODY` or `EVERYBODY`.
    affected: AtomicU64,
    /// Rate limits and overloads, which affect one model at this address.
    pub models: PerModel,
}

impl Breaker {
    /// Returns the current health without changing any state.
    pub fn check(&self, now_ms: u64) -> Health {
        let open_until_ms = self.open_until_ms.load(Ordering::Relaxed);
        if open_until_ms > now_ms {
            Health::Open
        } else if self.paused_until_ms.load(Ordering::Relaxed) > now_ms {
            Health::Paused
        } else if open_until_ms > 0 {
            Health::HalfOpen
        } else if self.suspect_until_ms.load(Ordering::Relaxed) > now_ms {
            Health::Suspect
        } else {
            Health::Closed
        }
    }

    /// The worse of the address's health and the model's.
    pub fn check_model(&self, model: &str, now_ms: u64) -> Health {
        let model_health = self.models.get(model).map_or(Health::Closed, |breaker| breaker.check(now_ms));
        self.check(now_ms).max(model_health)
    }

    /// Like `check_model`, but ignores an address's failures if they all were another caller's.
    pub fn check_for(&self, caller: CallerId, model: &str, now_ms: u64) -> Health {
        let affected = self.affected.load(Ordering::Relaxed);
        if caller == CallerId::ANY || [NOBODY, EVERYBODY, caller.0].contains(&affected) {
            return self.check_model(model, now_ms);
        }
        self.models.get(model).map_or(Health::Closed, |breaker| breaker.check(now_ms))
    }

    /// Claims the probe of the address's breaker and of the model's breaker, for whichever has opened. Returns whether
    /// the request may proceed.
    pub fn probe_model(&self, model: &str, now_ms: u64) -> bool {
        let may_pass = |breaker: &Self| breaker.open_until().is_none() || breaker.probe(now_ms);
        may_pass(self) && self.models.get(model).is_none_or(|breaker| may_pass(&breaker))
    }

    /// The remaining time of the pause that the upstream asked for.
    pub fn remaining_pause_ms(&self, now_ms: u64) -> u64 {
        self.paused_until_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }

    /// Claims the single probe of a half-open breaker. Returns false if no probe is due or another request has claimed
    /// it.
    pub fn probe(&self, now_ms: u64) -> bool {
        let due_ms = self.open_until_ms.load(Ordering::Relaxed);
        // Moving the deadline forward is the claim: other requests see an open breaker until the probe has ended.
        let next_ms = now_ms + PROBE_WINDOW_MS;
        let claimed = due_ms > 0
            && due_ms <= now_ms
            && self
                .open_until_ms
                .compare_exchange(due_ms, next_ms, Ordering::AcqRel, Ordering::Relaxed)
                .is_ok();
        if claimed {
            self.probing.store(true, Ordering::Relaxed);
        }
        claimed
    }

    /// Records a success, which closes the breaker.
    pub fn record_success(&self) {
        // Read before writing, so that a healthy address never dirties the cache line.
        let is_set = |value: &AtomicU64| value.load(Ordering::Relaxed) > 0;
        if self.failures.load(Ordering::Relaxed) > 0
            || is_set(&self.open_until_ms)
            || is_set(&self.suspect_until_ms)
        {
            self.suspect_until_ms.store(0, Ordering::Relaxed);
            self.failures.store(0, Ordering::Relaxed);
            self.trips.store(0, Ordering::Relaxed);
            self.affected.store(NOBODY, Ordering::Relaxed);
            self.open_until_ms.store(0, Ordering::Relaxed);
            self.probing.store(false, Ordering::Relaxed);
        }
    }

    /// Records a failure that no caller can bring about, such as a refused connection.
    pub fn record_failure(&self, now_ms: u64) {
        self.record_failure_of(CallerId::ANY, now_ms);
    }

    /// Records a server error or a timeout, which may be due to the request.
    pub fn record_failure_of(&self, caller: CallerId, now_ms: u64) {
        // Remember the first caller that fails. A second caller shows that the failures affect everybody.
        let first = self.affected.compare_exchange(NOBODY, caller.0, Ordering::Relaxed, Ordering::Relaxed);
        if first.is_err_and(|other| other != caller.0) {
            self.affected.store(EVERYBODY, Ordering::Relaxed);
        }
        let failures = self.failures.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        let was_open = self.open_until_ms.load(Ordering::Relaxed) > 0;
        if was_open && !self.probing.swap(false, Ordering::Relaxed) {
            return; // Ignore requests that started before the breaker opened.
        }
        let is_suspect = self.suspect_until_ms.load(Ordering::Relaxed) > now_ms;
        if failures >= FAILURES_TO_OPEN || was_open || is_suspect {
            let trips = self.trips.fetch_add(1, Ordering::Relaxed).min(MAX_DOUBLINGS);
            let cooldown_ms = (INITIAL_COOLDOWN_MS << trips).min(MAX_COOLDOWN_MS);
            self.open_until_ms.store(now_ms + cooldown_ms, Ordering::Relaxed);
            self.failures.store(0, Ordering::Relaxed);
        }
    }

    /// The end of the cooldown, if the breaker has opened on this node since the last success.
    pub fn open_until(&self) -> Option<u64> {
        let until_ms = self.open_until_ms.load(Ordering::Relaxed);
        if until_ms > 0 { Some(until_ms) } else { None }
    }

    /// Marks the address as suspect, because other nodes report failures.
    pub fn mark_suspect(&self, until_ms: u64) {
        self.suspect_until_ms.store(until_ms, Ordering::Relaxed);
    }

    /// Records a pause that the upstream asked for.
    pub fn pause(&self, now_ms: u64, pause_ms: u64) {
        self.paused_until_ms.fetch_max(now_ms + pause_ms.min(MAX_COOLDOWN_MS), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Step {
        Fail(u32),
        Succeed,
        Pause(u64),
        Probe(bool),
        MarkSuspect(u64),
    }
    use Step::{Fail, MarkSuspect, Pause, Probe, Succeed};

    #[test]
    #[rustfmt::skip]
    fn opens_cools_down_probes_and_closes() {
        let steps = [
            // at    what         health after        why
            (     0, Fail(4),     Health::Closed),   // four in a row may be chance
            (     1, Succeed,     Health::Closed),
            (     2, Fail(4),     Health::Closed),   // a success in between resets the count
            (     3, Fail(1),     Health::Open),     // the fifth in a row
            ( 2_002, Probe(false),Health::Open),     // still cooling down
            ( 2_003, Probe(true), Health::Open),     // one probe, and nobody else while it runs
            ( 2_004, Probe(false),Health::Open),
            ( 2_005, Fail(1),     Health::Open),     // a failed probe doubles the cooldown
            ( 6_004, Probe(false),Health::Open),
            ( 6_005, Probe(true), Health::Open),
            ( 6_006, Succeed,     Health::Closed),
            ( 6_007, Fail(30),    Health::Open),     // the cooldown is short again after a success, however many fail at once
            ( 8_006, Probe(false),Health::Open),
            ( 8_007, Succeed,     Health::Closed),   // a late success closes too
            ( 8_008, Pause(500),   Health::Paused),
            ( 8_508, Pause(0),     Health::Closed),
            ( 8_510, MarkSuspect(9_000), Health::Suspect),  // reported by peers, but still usable
            ( 8_511, Succeed,     Health::Closed),   // a success clears it
            ( 8_512, MarkSuspect(9_000), Health::Suspect),
            ( 8_513, Fail(1),     Health::Open),     // one failure confirms it
            (10_513, Probe(true), Health::Open),
            (10_514, Succeed,     Health::Closed),
            (10_515, MarkSuspect(11_000), Health::Suspect),
            (11_000, Fail(4),     Health::Closed),   // an expired report is ignored
        ];
        let breaker = Breaker::default();
        for (row, (at_ms, what, health)) in steps.into_iter().enumerate() {
            match what {
                Fail(times) => (0..times).for_each(|_| breaker.record_failure(at_ms)),
                Succeed => breaker.record_success(),
                Pause(pause_ms) => breaker.pause(at_ms, pause_ms),
                MarkSuspect(until_ms) => breaker.mark_suspect(until_ms),
                Probe(got) => assert_eq!(breaker.probe(at_ms), got, "row {row}"),
            }
            assert_eq!(breaker.check(at_ms), health, "row {row}");
        }
    }

    #[test]
    fn cooldowns_are_bounded() {
        let breaker = Breaker::default();
        breaker.pause(0, u64::MAX / 2);
        assert_eq!(breaker.check(MAX_COOLDOWN_MS - 1), Health::Paused);
        assert_eq!(breaker.check(MAX_COOLDOWN_MS), Health::Closed, "an upstream cannot pause forever");
        for _ in 0..100 {
            breaker.record_failure(0);
        }
        assert_eq!(breaker.check(MAX_COOLDOWN_MS), Health::HalfOpen);
    }
}
