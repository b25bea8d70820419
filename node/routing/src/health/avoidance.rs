//! Keeps new requests away from a failing *target* (a model or an address), and brings them back gradually.
//!
//! An `Avoidance` is a circuit breaker, for one consumer or for all. A `Record` creates one when its detector has seen
//! enough faults. It then passes through the three `Phase`s. A *relapse* is a fault that starts another cooldown.
//!
//! A *trial* is an attempt that began after the last cooldown did. Older attempts say nothing new, so only trials
//! change the phase. When a cooldown is over, one trial at a time tests the target, and is called a *probe*.

use super::detector::{LIMIT, SUCCESS_CREDIT, Trip};
use super::{CallerId, Fault, Request};
use crate::picker::Readiness;

/// The first cooldown after errors. A probe that gets an error fails over, so it costs little.
const ERROR_COOLDOWN_MS: u64 = 2_000;
/// The first cooldown after stalls and cut streams. A probe that meets such a fault cannot fail over.
const STALL_COOLDOWN_MS: u64 = 8_000;
const MAX_COOLDOWN_MS: u64 = 30_000;
/// The max cooldown if the operator has set the first one. It is Envoy's default `max_ejection_time`.
const MAX_CONFIGURED_COOLDOWN_MS: u64 = 300_000;
/// How long the next trial waits for the result of a running one.
const TRIAL_TIMEOUT_MS: u64 = 30_000;
/// The max time that this node leaves the probing to other nodes, whose own network path may be what is broken.
const MAX_HOLD_MS: u64 = 120_000;
/// In a recovery, the share of requests grows from `FIRST_PERCENT` to all within this time.
const RAMP_MS: u64 = 10_000;
const FIRST_PERCENT: u64 = 20;
/// A recovery starts with this score, so that one fault among the first few trials is a relapse.
const RECOVERY_SCORE: f32 = LIMIT - 2.0;
/// A recovery ends after the ramp and this many successes, or after `MAX_RECOVERY_MS` without a relapse.
const SUCCESSES_TO_RECOVER: u32 = 8;
const MAX_RECOVERY_MS: u64 = 60_000;
/// A relapse within this time after a recovery continues with the longer cooldown, so that traffic does not flap.
const MEMORY_MS: u64 = 120_000;
/// How long other nodes are told about a cooldown or a recovery.
const REPORT_MS: u64 = 60_000;
/// An avoidance without any trial is forgotten after this time.
const IDLE_MS: u64 = 15 * 60_000;

/// The state of one target for one consumer, or for all.
#[derive(Debug)]
pub(super) struct Avoidance {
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
    /// When the phase began.
    phase_ms: u64,
    /// The number of the first attempt that can be a trial.
    first_trial: u64,
    running_trials: u32,
    last_trial_ms: u64,
    /// The consumer of the last trial that failed.
    culprit: CallerId,
    /// Whether a trial of another consumer than `culprit` has succeeded since then.
    has_other_succeeded: bool,
    /// Whether another node is cooling down or probing. This node then sends no probe, so that the whole region has
    /// only one at a time.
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
    pub(super) fn new(trip: Trip) -> Self {
        let mut avoidance = Self {
            fault: trip.fault,
            is_down: trip.is_down,
            since_ms: trip.now_ms,
            last_fault_ms: trip.now_ms,
            cooldowns: 0,
            // `cool_down` below sets the cooldown's length and the first trial.
            phase: Phase::Cooling { cooldown_ms: 0 },
            phase_ms: trip.now_ms,
            first_trial: 0,
            running_trials: 0,
            last_trial_ms: trip.now_ms,
            culprit: CallerId::ANY,
            has_other_succeeded: false,
            is_held: false,
        };
        avoidance.cool_down(trip);
        avoidance
    }

    /// Begins the next cooldown. Cooldowns grow linearly if the operator has set the first one, and otherwise double.
    pub(super) fn cool_down(&mut self, Trip { fault, is_down, next_attempt, ejection, now_ms, .. }: Trip) {
        let cooldown_ms = if let Some(base_ms) = ejection.base_cooldown_ms {
            base_ms.saturating_mul(u64::from(self.cooldowns) + 1).min(MAX_CONFIGURED_COOLDOWN_MS.max(base_ms))
        } else {
            let first_ms = match fault {
                Fault::Unreachable | Fault::Error => ERROR_COOLDOWN_MS,
                Fault::Cut | Fault::Slow => STALL_COOLDOWN_MS,
            };
            first_ms.saturating_mul(2_u64.saturating_pow(self.cooldowns.into())).min(MAX_COOLDOWN_MS)
        };
        self.fault = fault;
        self.last_fault_ms = now_ms;
        self.is_down = is_down;
        self.cooldowns = self.cooldowns.saturating_add(1);
        self.first_trial = next_attempt;
        self.running_trials = 0;
        self.enter(Phase::Cooling { cooldown_ms }, now_ms);
    }

    /// Whether `request` is kept away and can be a trial. If the target is only slow, that is false for a request whose
    /// latency is not judged (it has no `class`), because such a request cannot show that the stall is over.
    pub(super) fn applies_to(&self, request: &Request<'_>) -> bool {
        let is_only_slow = self.fault == Fault::Slow && !self.is_down;
        !is_only_slow || request.class.is_some()
    }

    /// Whether `request` should go to the target in the current phase.
    pub(super) fn readiness(&self, request: &Request<'_>, now_ms: u64) -> Readiness {
        if !self.applies_to(request) {
            return Readiness::Ready;
        }
        let elapsed_ms = now_ms.saturating_sub(self.phase_ms);
        match self.phase {
            Phase::Cooling { .. } => {
                let waits_for_peer = self.is_held && elapsed_ms < MAX_HOLD_MS;
                let must_wait = waits_for_peer || self.holds_probes(now_ms);
                if request.may_probe && !must_wait {
                    Readiness::Ready
                } else if self.is_down {
                    Readiness::Unhealthy
                } else if matches!(self.fault, Fault::Cut | Fault::Slow) {
                    Readiness::Impaired
                } else {
                    Readiness::Degraded
                }
            }
            Phase::Recovering { successes, .. } => {
                let percent = FIRST_PERCENT + (100 - FIRST_PERCENT) * elapsed_ms / RAMP_MS;
                // Each success lets one more trial run at a time, which bounds what a relapse can harm.
                let has_room = self.running_trials <= successes || self.has_trial_timed_out(now_ms);
                let is_admitted = u64::from(request.draw % 100) < percent && has_room;
                if is_admitted { Readiness::Ready } else { Readiness::Degraded }
            }
            Phase::Recovered { .. } => Readiness::Ready,
        }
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

    /// Whether only this consumer keeps failing its trials, while those of others succeed.
    pub(super) fn is_only_culprit(&self, caller: CallerId) -> bool {
        caller != CallerId::ANY && caller == self.culprit && self.has_other_succeeded
    }

    /// Records a trial's fault, and begins another cooldown if it is a relapse. `weight` is what it adds to the score.
    pub(super) fn record_fault(&mut self, caller: CallerId, weight: f32, trip: Trip) {
        self.culprit = caller;
        self.has_other_succeeded = false;
        let is_relapse = match &mut self.phase {
            // During the cooldown, a request comes here only if it has no other target. Its fault is no relapse.
            Phase::Cooling { cooldown_ms } => trip.now_ms.saturating_sub(self.phase_ms) >= *cooldown_ms,
            Phase::Recovering { score, .. } => {
                *score += weight;
                *score >= trip.limit
            }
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
        if is_unproven && trip.now_ms.saturating_sub(self.phase_ms) < RAMP_MS {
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
        let elapsed_ms = now_ms.saturating_sub(self.phase_ms);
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
            Phase::Recovered { .. } => elapsed_ms < MEMORY_MS,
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

    /// Whether new probes must wait, because the cooldown or a probe is running.
    pub(super) fn holds_probes(&self, now_ms: u64) -> bool {
        let Phase::Cooling { cooldown_ms } = self.phase else { return false };
        let is_probing = self.running_trials > 0 && !self.has_trial_timed_out(now_ms);
        now_ms.saturating_sub(self.phase_ms) < cooldown_ms || is_probing
    }

    /// Whether the phase began recently enough to be reported to other nodes.
    pub(super) const fn is_recent(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.phase_ms) < REPORT_MS
    }

    /// Whether this node's own trials have shown that the target has recovered.
    pub(super) const fn has_proven_recovery(&self) -> bool {
        matches!(self.phase, Phase::Recovered { successes } if successes > 0)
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
        self.phase_ms = now_ms;
    }
}
