//! A circuit breaker that keeps new requests away from a failing *target* (a model or an address).
//!
//! The target's `Record` creates an `Avoidance` when its detector has seen enough faults, either for one consumer or
//! for all. The avoidance then brings the requests back gradually:
//!
//! ```text
//! Cooling ── a trial succeeds ──▶ Recovering ── enough successes or time ──▶ Recovered ── time ──▶ forgotten
//!   ▲ │ relapse                       │ relapse
//!   └─┴───────────────────────────────┘
//! ```
//!
//! - A *trial* is an attempt that began after the latest cooldown began. The outcomes of older attempts are ignored.
//! - A *probe* is a trial that is let through to test the target when a cooldown is over. One runs at a time.
//! - A *relapse* is a fault that starts another, longer cooldown.
//!
//! The nodes of a region tell each other about their avoidances, so that they share the probing and recover together.

use super::detector::{LIMIT, SUCCESS_CREDIT, Trip};
use super::{CallerId, Fault, Request};
use crate::picker::Readiness;

/// The first cooldown after errors. It is short, because a probe that gets an error can fail over to another target.
const ERROR_COOLDOWN_MS: u64 = 2_000;
/// The first cooldown after slow or broken-off responses. It is longer, because such a probe cannot fail over.
const STALL_COOLDOWN_MS: u64 = 8_000;
const MAX_COOLDOWN_MS: u64 = 30_000;
/// The max cooldown if the operator has set the first one. It is Envoy's default `max_ejection_time`.
const MAX_CONFIGURED_COOLDOWN_MS: u64 = 300_000;
/// How long the next trial waits for the result of a running one.
const TRIAL_TIMEOUT_MS: u64 = 30_000;
/// The max time that this node leaves the probing to other nodes. Their probes may fail only because of their own
/// network path, so this node must eventually try for itself.
const MAX_PEER_WAIT_MS: u64 = 120_000;

/// In a recovery, the share of requests grows from `FIRST_PERCENT` to all within this time.
const RAMP_MS: u64 = 10_000;
const FIRST_PERCENT: u64 = 20;
/// A recovery's first fault score. It is just below the detector's limit, so that one early fault is a relapse.
const RECOVERY_SCORE: f32 = LIMIT - 2.0;
/// A recovery ends after the ramp and this many successes, or after `MAX_RECOVERY_MS` without a relapse.
const SUCCESSES_TO_RECOVER: u32 = 8;
const MAX_RECOVERY_MS: u64 = 60_000;

/// How long a recovered avoidance is kept. If the target fails again within this time, the cooldowns keep growing
/// instead of starting over, so that traffic does not flap.
const REMEMBER_RECOVERED_MS: u64 = 120_000;
/// How long other nodes are told about a cooldown or a recovery.
const REPORT_MS: u64 = 60_000;
/// An avoidance without any trial is forgotten after this time.
const IDLE_MS: u64 = 15 * 60_000;

/// The circuit breaker of one target, for one consumer or for all.
#[derive(Debug)]
pub(super) struct Avoidance {
    /// The kind of fault that began the last cooldown.
    pub(super) fault: Fault,
    /// Whether all recent attempts have failed.
    pub(super) is_down: bool,
    /// When the first cooldown began.
    pub(super) since_ms: u64,
    /// When the last cooldown began.
    pub(super) last_fault_ms: u64,
    /// The number of cooldowns so far.
    pub(super) cooldowns: u8,
    phase: Phase,
    phase_started_ms: u64,
    /// Attempts are numbered in sequence. Those from this number on are trials.
    first_trial: u64,
    running_trials: u32,
    /// When the last trial began.
    last_trial_ms: u64,
    /// The consumer of the last trial that failed. It is `CallerId::ANY` until one has failed.
    culprit: CallerId,
    /// Whether a trial of another consumer than `culprit` has succeeded since then.
    has_other_succeeded: bool,
    /// Whether this node holds back its probes because another node is cooling down or probing. That way the region
    /// sends only one probe at a time. `Record` updates this on each tick.
    pub(super) is_held: bool,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Requests are kept away. After `cooldown_ms`, a probe is let through, and its success starts the recovery.
    Cooling { cooldown_ms: u64 },
    /// A growing share of requests returns. Faults raise `score` and successes lower it, as in the detector.
    Recovering { successes: u32, score: f32 },
    /// All requests have returned. The avoidance only remembers its cooldowns, in case of a relapse.
    Recovered { successes: u32 },
}

impl Avoidance {
    /// Begins the first cooldown. `trip` is the fault that tripped the breaker, with the target's state at that time.
    pub(super) fn new(trip: Trip) -> Self {
        Self {
            fault: trip.fault,
            is_down: trip.is_down,
            since_ms: trip.now_ms,
            last_fault_ms: trip.now_ms,
            cooldowns: 1,
            phase: Phase::Cooling { cooldown_ms: next_cooldown_ms(trip, 0) },
            phase_started_ms: trip.now_ms,
            first_trial: trip.next_attempt,
            running_trials: 0,
            last_trial_ms: trip.now_ms,
            culprit: CallerId::ANY,
            has_other_succeeded: false,
            is_held: false,
        }
    }

    /// Begins another cooldown. Attempts that are still running no longer count as trials.
    pub(super) fn cool_down(&mut self, trip: Trip) {
        let cooldown_ms = next_cooldown_ms(trip, self.cooldowns);
        let Trip { fault, is_down, next_attempt, now_ms, .. } = trip;
        self.fault = fault;
        self.last_fault_ms = now_ms;
        self.is_down = is_down;
        self.cooldowns = self.cooldowns.saturating_add(1);
        self.first_trial = next_attempt;
        self.running_trials = 0;
        self.enter(Phase::Cooling { cooldown_ms }, now_ms);
    }

    /// Whether this avoidance affects `request`. A target that is only slow is not avoided by requests whose latency
    /// is not measured (those without a `class`), because they could not show that the target is fast again.
    pub(super) fn applies_to(&self, request: &Request<'_>) -> bool {
        let is_only_slow = self.fault == Fault::Slow && !self.is_down;
        !is_only_slow || request.class.is_some()
    }

    /// Whether `request` should go to the target in the current phase.
    pub(super) fn readiness(&self, request: &Request<'_>, now_ms: u64) -> Readiness {
        if !self.applies_to(request) {
            return Readiness::Ready;
        }
        match self.phase {
            Phase::Cooling { .. } if request.may_probe && self.is_probe_due(now_ms) => Readiness::Ready,
            Phase::Cooling { .. } => self.readiness_while_cooling(),
            Phase::Recovering { successes, .. } => {
                // Each success lets one more trial run at a time, which limits how many requests a relapse can hit.
                let has_room = self.running_trials <= successes || self.has_trial_timed_out(now_ms);
                if has_room && self.is_within_ramp(request, now_ms) {
                    Readiness::Ready
                } else {
                    Readiness::Degraded
                }
            }
            Phase::Recovered { .. } => Readiness::Ready,
        }
    }

    /// Whether a cooling target may get a probe now, as far as both this node and the other nodes are concerned.
    fn is_probe_due(&self, now_ms: u64) -> bool {
        let waits_for_peer = self.is_held && self.time_in_phase_ms(now_ms) < MAX_PEER_WAIT_MS;
        let must_wait = waits_for_peer || self.holds_probes(now_ms);
        !must_wait
    }

    /// How bad a choice a cooling target is for a request that is not a probe.
    const fn readiness_while_cooling(&self) -> Readiness {
        if self.is_down {
            return Readiness::Unhealthy;
        }
        match self.fault {
            Fault::Cut | Fault::Slow => Readiness::Impaired,
            Fault::Unreachable | Fault::Error => Readiness::Degraded,
        }
    }

    /// Whether `request` is in the growing share of requests that a recovering target gets. `draw` is a random number.
    fn is_within_ramp(&self, request: &Request<'_>, now_ms: u64) -> bool {
        let percent = FIRST_PERCENT + (100 - FIRST_PERCENT) * self.time_in_phase_ms(now_ms) / RAMP_MS;
        u64::from(request.draw % 100) < percent
    }

    /// Whether the attempt with this number is a trial.
    pub(super) const fn is_trial(&self, attempt: u64) -> bool {
        attempt >= self.first_trial
    }

    pub(super) const fn begin_trial(&mut self, now_ms: u64) {
        self.running_trials += 1;
        self.last_trial_ms = now_ms;
    }

    pub(super) const fn end_trial(&mut self) {
        self.running_trials = self.running_trials.saturating_sub(1);
    }

    /// Records a trial's success. The first one ends the cooling phase.
    pub(super) fn record_success(&mut self, caller: CallerId, now_ms: u64) {
        self.has_other_succeeded |= caller != self.culprit;
        if self.is_cooling() {
            self.begin_recovery(now_ms);
        }
        if let Phase::Recovering { successes, score } = &mut self.phase {
            *successes += 1;
            *score = (*score - SUCCESS_CREDIT).max(0.0);
        }
    }

    /// Whether `caller` failed the last failed trial, and another consumer's trial has succeeded since. `Record` then
    /// gives `caller` an avoidance of its own, so that the other consumers can recover.
    pub(super) fn is_only_culprit(&self, caller: CallerId) -> bool {
        caller != CallerId::ANY && caller == self.culprit && self.has_other_succeeded
    }

    /// Records a trial's fault, and begins another cooldown if it is a relapse. `weight` is what it adds to the score.
    pub(super) fn record_fault(&mut self, caller: CallerId, weight: f32, trip: Trip) {
        self.culprit = caller;
        self.has_other_succeeded = false;
        if let Phase::Recovering { score, .. } = &mut self.phase {
            *score += weight;
        }
        let is_relapse = match self.phase {
            // A failed probe is a relapse. Before the cooldown is over, a request is sent only if it has no other
            // target, and its fault does not extend the cooldown.
            Phase::Cooling { cooldown_ms } => self.time_in_phase_ms(trip.now_ms) >= cooldown_ms,
            Phase::Recovering { score, .. } => score >= trip.limit,
            Phase::Recovered { .. } => false,
        };
        if is_relapse {
            self.cool_down(trip);
        }
    }

    /// Adopts another node's number of `cooldowns`, if it is higher. That node has had a relapse, so this node cools
    /// down again too if its own recovery has only just begun.
    pub(super) fn follow_cooldown(&mut self, cooldowns: u8, trip: Trip) {
        if cooldowns <= self.cooldowns {
            return;
        }
        let is_unproven =
            matches!(self.phase, Phase::Recovering { successes, .. } if successes < SUCCESSES_TO_RECOVER);
        if is_unproven && self.time_in_phase_ms(trip.now_ms) < RAMP_MS {
            self.cool_down(trip);
        }
        self.cooldowns = cooldowns;
    }

    /// Begins the recovery without a probe, because another node has recovered. This node's own cooldown must be over.
    pub(super) fn follow_recovery(&mut self, now_ms: u64) {
        self.is_held = false;
        if self.is_cooling() && !self.holds_probes(now_ms) {
            self.begin_recovery(now_ms);
        }
    }

    /// Ends a recovery that is complete. Returns false if the avoidance can be forgotten.
    pub(super) fn tick(&mut self, now_ms: u64) -> bool {
        let elapsed_ms = self.time_in_phase_ms(now_ms);
        match self.phase {
            Phase::Cooling { cooldown_ms } => {
                now_ms.saturating_sub(self.last_trial_ms) < IDLE_MS.saturating_add(cooldown_ms)
            }
            Phase::Recovering { successes, .. } => {
                let is_proven = successes >= SUCCESSES_TO_RECOVER && elapsed_ms >= RAMP_MS;
                if is_proven || elapsed_ms >= MAX_RECOVERY_MS {
                    self.enter(Phase::Recovered { successes }, now_ms);
                }
                true
            }
            Phase::Recovered { .. } => elapsed_ms < REMEMBER_RECOVERED_MS,
        }
    }

    pub(super) const fn is_cooling(&self) -> bool {
        matches!(self.phase, Phase::Cooling { .. })
    }

    pub(super) const fn is_recovering(&self) -> bool {
        matches!(self.phase, Phase::Recovering { .. })
    }

    /// Whether any request is kept away.
    pub(super) const fn is_active(&self) -> bool {
        self.is_cooling() || self.is_recovering()
    }

    /// Whether this node's own cooldown or probe is still running. New probes then wait, here and on the other nodes.
    pub(super) fn holds_probes(&self, now_ms: u64) -> bool {
        let Phase::Cooling { cooldown_ms } = self.phase else { return false };
        let is_probing = self.running_trials > 0 && !self.has_trial_timed_out(now_ms);
        self.time_in_phase_ms(now_ms) < cooldown_ms || is_probing
    }

    /// Whether the phase began recently enough to be reported to other nodes.
    pub(super) const fn is_recent(&self, now_ms: u64) -> bool {
        self.time_in_phase_ms(now_ms) < REPORT_MS
    }

    /// Whether this node's own trials have shown that the target has recovered.
    pub(super) const fn has_proven_recovery(&self) -> bool {
        matches!(self.phase, Phase::Recovered { successes } if successes > 0)
    }

    const fn time_in_phase_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.phase_started_ms)
    }

    const fn has_trial_timed_out(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_trial_ms) >= TRIAL_TIMEOUT_MS
    }

    fn begin_recovery(&mut self, now_ms: u64) {
        self.is_down = false;
        self.enter(Phase::Recovering { successes: 0, score: RECOVERY_SCORE }, now_ms);
    }

    const fn enter(&mut self, phase: Phase, now_ms: u64) {
        self.phase = phase;
        self.phase_started_ms = now_ms;
    }
}

/// The length of the cooldown that follows `earlier_cooldowns` others. It doubles each time by default (2 s, 4 s, 8 s),
/// and grows linearly if the operator has set the first one (5 s, 10 s, 15 s).
fn next_cooldown_ms(trip: Trip, earlier_cooldowns: u8) -> u64 {
    if let Some(base_ms) = trip.ejection.base_cooldown_ms {
        let max_ms = MAX_CONFIGURED_COOLDOWN_MS.max(base_ms);
        return base_ms.saturating_mul(u64::from(earlier_cooldowns) + 1).min(max_ms);
    }
    let first_ms = match trip.fault {
        Fault::Unreachable | Fault::Error => ERROR_COOLDOWN_MS,
        Fault::Cut | Fault::Slow => STALL_COOLDOWN_MS,
    };
    let factor = 2_u64.saturating_pow(earlier_cooldowns.into());
    first_ms.saturating_mul(factor).min(MAX_COOLDOWN_MS)
}
