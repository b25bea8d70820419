//! Tracks the health of one *target*: a model at one address, or the address itself. `AddressHealth` reports each step
//! of an attempt here, and `Record` passes it on:
//!
//! - The `Detector` adds up faults. When they reach its limit, the record creates an `Avoidance`.
//! - An `Avoidance` keeps new requests away. Its *scope* is one consumer, or `CallerId::ANY` for all. While it covers a
//!   consumer, that consumer's attempts are its *trials*, and their outcomes go to it instead of the detector.
//! - `Latencies` says when an attempt is *overdue*, which counts as the fault `Slow`.
//!
//! An attempt counts as a success at its first output, so that long streams do not let quick errors outweigh them. Its
//! first fault counts too, even after that. The `region` module exchanges findings with other nodes.

mod region;

use std::collections::BTreeMap;

use super::avoidance::Avoidance;
use super::detector::{Detector, Evidence, Trip, limit_at};
use super::latency::{Expectation, Latencies};
use super::summary::Tally;
use super::{CallerId, Ejection, Fault, Outcome, PeerFinding, Reason, Request, RequestClass, State, Summary};
use crate::picker::{Readiness, RecentLatency};

/// Until the normal latency is known, a client that gives up after this long counts as a sign of a stall.
const DEFAULT_STALL_MS: u64 = 5_000;
/// Latency that has been high for this long is the new normal.
const NEW_NORMAL_MS: u64 = 60 * 60_000;
/// An overdue attempt counts as another fault each time its wait has grown by this factor. Under a concurrency limit,
/// a few stalled attempts keep all others from being sent, so no new faults would arrive otherwise.
const LATE_AGAIN_FACTOR: u64 = 3;
const MAX_TIMES_LATE: u8 = 4;
/// The max number of consumers that are moved one by one.
const MAX_AVOIDANCES: usize = 256;

/// The health of one target.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// The model's name. It is empty for the address, and for a model that only other nodes have used.
    name: Box<str>,
    /// The number of attempts so far, which is also the sequence number of the next one.
    attempts: u64,
    running: u32,
    detector: Detector,
    latencies: Latencies,
    /// The counts that operators see.
    tally: Tally,
    /// By scope.
    avoidances: BTreeMap<CallerId, Avoidance>,
    /// The latest start of a *good* attempt: one that had output before any fault, and that no avoidance covered.
    last_good_start_ms: Option<u64>,
    /// Since when another node has been keeping all requests away from the target.
    doubted_since_ms: Option<u64>,
}

/// A running attempt.
#[derive(Debug)]
pub(super) struct Attempt {
    number: u64,
    caller: CallerId,
    started_ms: u64,
    /// `None` once the wait for the first output is over, or if latency does not count.
    expectation: Option<Expectation>,
    /// The scope of the avoidance that counts this attempt as a running trial.
    trial_of: Option<CallerId>,
    has_output: bool,
    /// How often the attempt has been overdue.
    times_late: u8,
    /// Whether a fault of this attempt has been counted.
    is_judged: bool,
    /// What its lateness has added to the detector's score.
    slow_score: f32,
}

impl Attempt {
    /// Whether the wait for the first output has become overdue, for the first time or again.
    pub(super) fn is_overdue(&self, now_ms: u64) -> bool {
        let Some(expectation) = self.expectation else { return false };
        // Until the normal latency is known, an attempt has a limit only once its client has given up, which judges it.
        let limit_ms = expectation.overdue_after_ms.or(self.is_judged.then_some(DEFAULT_STALL_MS));
        let factor = LATE_AGAIN_FACTOR.pow(self.times_late.into());
        self.times_late < MAX_TIMES_LATE
            && limit_ms.is_some_and(|limit_ms| self.waited_ms(now_ms) > limit_ms * factor)
    }

    /// Subtracts `gap_ms`, during which this node was paused, from the attempt's wait.
    pub(super) fn postpone(&mut self, gap_ms: u64, now_ms: u64) {
        self.started_ms = now_ms.min(self.started_ms + gap_ms);
    }

    const fn waited_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.started_ms)
    }
}

impl Record {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) const fn attempts(&self) -> u64 {
        self.attempts
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.running == 0
    }

    pub(super) fn is_unreachable(&self) -> bool {
        self.active(CallerId::ANY).is_some_and(|avoidance| avoidance.fault == Fault::Unreachable)
    }

    /// The worst readiness among the avoidances for the request's consumer and for all.
    pub(super) fn readiness(&self, request: &Request<'_>, now_ms: u64) -> Readiness {
        let avoidances = [request.caller, CallerId::ANY].into_iter().filter_map(|scope| self.active(scope));
        let readiness = avoidances.map(|avoidance| avoidance.readiness(request, now_ms)).max();
        readiness.unwrap_or(if self.is_doubted() { Readiness::Suspect } else { Readiness::Ready })
    }

    pub(super) fn recent_latency(&self, class: RequestClass, now_ms: u64) -> Option<RecentLatency> {
        self.latencies.recent(class, now_ms)
    }

    pub(super) fn begin(&mut self, request: &Request<'_>, now_ms: u64) -> Attempt {
        // A record serves one model, so this sets the name only the first time.
        if self.name.len() != request.model.len() {
            self.name = request.model.into();
        }
        let mut trial_of = None;
        if let Some((scope, avoidance)) = self.covering(request.caller)
            && avoidance.applies_to(request)
        {
            avoidance.begin_trial(now_ms);
            trial_of = Some(scope);
        }
        let number = self.attempts;
        self.attempts += 1;
        self.running += 1;
        Attempt {
            number,
            caller: request.caller,
            started_ms: now_ms,
            expectation: request.class.map(|class| self.latencies.begin(class, now_ms)),
            trial_of,
            has_output: false,
            times_late: 0,
            is_judged: false,
            slow_score: 0.0,
        }
    }

    /// Records the length of a response that has arrived whole, before its `output`. If the length explains why the
    /// attempt was overdue, what was concluded from that is taken back.
    pub(super) fn weigh_length(&mut self, attempt: &mut Attempt, tokens: u64, now_ms: u64) {
        let Some(expectation) = attempt.expectation else { return };
        let waited_ms = u32::try_from(attempt.waited_ms(now_ms)).unwrap_or(u32::MAX);
        if attempt.times_late == 0 {
            self.latencies.learn_pace(&expectation, waited_ms, tokens);
        } else if self.latencies.is_usual_pace(&expectation, waited_ms, tokens) {
            self.detector.retract(attempt.caller, attempt.slow_score);
            self.avoidances.retain(|scope, avoidance| {
                let is_own = [attempt.caller, CallerId::ANY].contains(scope) && attempt.slow_score > 0.0;
                !(is_own && avoidance.fault == Fault::Slow && avoidance.since_ms >= attempt.started_ms)
            });
            attempt.times_late = 0;
            attempt.is_judged = false;
        }
    }

    /// Records an attempt's first output, which counts as a success unless the attempt has already had a fault.
    pub(super) fn output(&mut self, attempt: &mut Attempt, now_ms: u64) {
        attempt.has_output = true;
        self.detector.count_output();
        let waited_ms = u32::try_from(attempt.waited_ms(now_ms)).unwrap_or(u32::MAX);
        self.tally.latencies.push(waited_ms);
        if let Some(expectation) = attempt.expectation.take() {
            self.latencies.observe(&expectation, waited_ms, now_ms);
            if attempt.times_late == 0 || self.is_normal_delay(attempt, now_ms) {
                self.latencies.learn(&expectation, waited_ms, now_ms);
            }
            self.latencies.end_wait(&expectation);
        }
        if attempt.is_judged {
            return;
        }
        match self.covering(attempt.caller) {
            None => {
                self.last_good_start_ms = self.last_good_start_ms.max(Some(attempt.started_ms));
                self.detector.record_success(attempt.caller);
            }
            // Only the end of a response shows that responses no longer break off.
            Some((_, avoidance)) if avoidance.fault == Fault::Cut => {}
            Some(_) => self.pass_trial(attempt, now_ms),
        }
    }

    /// Records that an attempt has become overdue, and counts that as a fault if the target seems to be stalled.
    pub(super) fn overdue(&mut self, attempt: &mut Attempt, ejection: Ejection, now_ms: u64) {
        attempt.times_late += 1;
        if attempt.times_late == 1 {
            if self.is_stall(attempt) {
                self.judge_fault(attempt, Fault::Slow, ejection, now_ms);
            }
            return;
        }
        // The attempt counts once more, unless the target has served a later one or requests have already moved.
        if !self.is_overtaken(attempt) && self.covering(attempt.caller).is_none() {
            attempt.is_judged = false;
            self.judge_fault(attempt, Fault::Slow, ejection, now_ms);
        }
    }

    /// Records that the client has stopped waiting, which counts as a fault if it had waited unusually long.
    pub(super) fn give_up(&mut self, attempt: &mut Attempt, ejection: Ejection, now_ms: u64) {
        if self.has_outwaited_client(attempt, now_ms) {
            self.judge_fault(attempt, Fault::Slow, ejection, now_ms);
        }
    }

    /// Counts an outcome for operators.
    pub(super) fn count(&mut self, outcome: Outcome, now_ms: u64) {
        self.tally.count(outcome, now_ms);
    }

    /// Records how an attempt has ended.
    pub(super) fn end(&mut self, mut attempt: Attempt, outcome: Outcome, ejection: Ejection, now_ms: u64) {
        self.running -= 1;
        match outcome {
            Outcome::Succeeded => {
                self.detector.count_completion();
                self.pass_trial(&mut attempt, now_ms);
            }
            Outcome::Abandoned => self.give_up(&mut attempt, ejection, now_ms),
            Outcome::Rejected | Outcome::Denied => {}
            Outcome::Unreachable => self.record_failure(&mut attempt, Fault::Unreachable, ejection, now_ms),
            Outcome::Failed => {
                let fault = if attempt.has_output { Fault::Cut } else { Fault::Error };
                self.record_failure(&mut attempt, fault, ejection, now_ms);
            }
        }
        self.release_trial(&mut attempt);
        if let Some(expectation) = &attempt.expectation {
            self.latencies.end_wait(expectation);
        }
    }

    /// Lets time pass, and weighs the other nodes' findings about this record.
    pub(super) fn tick<'a>(
        &mut self,
        findings: &(impl Iterator<Item = &'a PeerFinding> + Clone),
        region_size: usize,
        ejection: Ejection,
        now_ms: u64,
    ) {
        self.detector.expire(now_ms);
        self.avoidances.retain(|_, avoidance| {
            avoidance.is_held = false;
            avoidance.tick(now_ms)
        });
        self.weigh_findings(findings, region_size, ejection, now_ms);
    }

    /// The target's health for operators.
    pub(super) fn summary(&self, now_ms: u64) -> Summary {
        let summary = self.tally.summary(now_ms);
        let active = self.avoidances.values().filter(|avoidance| avoidance.is_active());
        let worst = active.max_by_key(|avoidance| (avoidance.is_cooling(), avoidance.is_down));
        let for_all = self.active(CallerId::ANY);
        let Some(avoidance) = for_all.or(worst) else {
            if self.is_doubted() {
                return Summary { reason: Some(Reason::OtherNodes), ..summary };
            }
            return summary;
        };
        // One consumer's avoidance stands for all, unless another consumer has since shown that the target works.
        if for_all.is_none() && self.last_good_start_ms > Some(avoidance.last_fault_ms) {
            return Summary { reason: Some(Reason::SomeConsumers), ..summary };
        }
        let state = if avoidance.is_down { State::Down } else { State::Degraded };
        let reason = if avoidance.is_cooling() { Reason::Fault(avoidance.fault) } else { Reason::Recovering };
        Summary { state, reason: Some(reason), ..summary }
    }

    /// Counts a failed attempt. If all recent attempts have failed, the avoidance that is cooling is marked as down.
    fn record_failure(&mut self, attempt: &mut Attempt, fault: Fault, ejection: Ejection, now_ms: u64) {
        self.detector.count_failure(fault);
        self.judge_fault(attempt, fault, ejection, now_ms);
        let is_down = self.detector.is_down(ejection);
        if let Some((_, avoidance)) = self.covering(attempt.caller) {
            avoidance.is_down |= is_down && avoidance.is_cooling();
        }
    }

    /// If the attempt is a running trial, tells its avoidance of the success.
    fn pass_trial(&mut self, attempt: &mut Attempt, now_ms: u64) {
        if let Some(avoidance) = self.release_trial(attempt) {
            avoidance.record_success(attempt.caller, now_ms);
        }
    }

    /// Stops counting the attempt as a running trial. Returns its avoidance if it still was one.
    fn release_trial(&mut self, attempt: &mut Attempt) -> Option<&mut Avoidance> {
        let avoidance = self.avoidances.get_mut(&attempt.trial_of.take()?)?;
        if !avoidance.is_trial(attempt.number) {
            return None;
        }
        avoidance.end_trial();
        Some(avoidance)
    }

    /// Passes an attempt's first fault to the avoidance that covers its consumer, or else to the detector.
    fn judge_fault(&mut self, attempt: &mut Attempt, fault: Fault, ejection: Ejection, now_ms: u64) {
        if attempt.is_judged {
            return;
        }
        attempt.is_judged = true;
        self.release_trial(attempt);
        let caller = attempt.caller;
        let trip = self.trip(fault, ejection, now_ms);
        let weight = self.detector.weight(fault, ejection);
        // The fault of an attempt that began before the last cooldown says nothing new, so it is ignored.
        let mut remembered =
            [caller, CallerId::ANY].into_iter().filter_map(|scope| self.avoidances.get(&scope));
        if remembered.any(|avoidance| !avoidance.is_trial(attempt.number)) {
            return;
        }
        match self.covering(caller) {
            // Only this consumer still fails, so it gets an avoidance of its own, and the others can recover.
            Some((CallerId::ANY, avoidance)) if avoidance.is_only_culprit(caller) => self.avoid(caller, trip),
            Some((_, avoidance)) => avoidance.record_fault(caller, weight, trip),
            None => {
                if fault == Fault::Slow {
                    attempt.slow_score += weight;
                }
                self.detector.record_fault(caller, trip);
                if let Some(evidence) = self.detector.evidence() {
                    self.act_on(evidence, trip);
                }
            }
        }
    }

    /// If the evidence reaches the limit, avoids the target for the scope that it blames, unless it is covered.
    fn act_on(&mut self, evidence: Evidence, trip: Trip) {
        let Some(scope) = evidence.verdict(trip.limit) else { return };
        if self.covering(scope).is_some() {
            return;
        }
        self.avoid(scope, trip);
        if scope == CallerId::ANY {
            self.avoidances.retain(|scope, _| *scope == CallerId::ANY);
            self.detector.end_run();
        } else {
            self.detector.spend_run(trip.now_ms);
        }
    }

    /// Begins a cooldown for `scope`, with a new avoidance if it has none.
    fn avoid(&mut self, scope: CallerId, trip: Trip) {
        if let Some(avoidance) = self.avoidances.get_mut(&scope) {
            avoidance.cool_down(trip);
        } else if scope == CallerId::ANY || self.avoidances.len() < MAX_AVOIDANCES {
            self.avoidances.insert(scope, Avoidance::new(trip));
        }
    }

    /// Bundles a fault with the current state, for the detector and the avoidances.
    fn trip(&self, fault: Fault, ejection: Ejection, now_ms: u64) -> Trip {
        let is_down = self.detector.is_down(ejection);
        let limit = limit_at(self.tally.rate(now_ms));
        Trip { fault, is_down, limit, next_attempt: self.attempts, ejection, now_ms }
    }

    /// Whether a good attempt has begun since `attempt` did, which shows that the target still serves requests.
    fn is_overtaken(&self, attempt: &Attempt) -> bool {
        self.last_good_start_ms >= Some(attempt.started_ms)
    }

    /// Whether a long wait counts against the target. Until the normal latency is well known, it does so only if no
    /// later attempt has had output.
    fn is_stall(&self, attempt: &Attempt) -> bool {
        let is_known =
            attempt.expectation.is_some_and(|known| known.is_mature && known.overdue_after_ms.is_some());
        is_known || !self.is_overtaken(attempt)
    }

    /// Whether a client that gives up now has waited longer than nearly all attempts need for their first output.
    fn has_outwaited_client(&self, attempt: &Attempt, now_ms: u64) -> bool {
        let Some(expectation) = attempt.expectation else { return false };
        let patience_ms = expectation.overdue_after_ms.map_or(DEFAULT_STALL_MS, |overdue_ms| overdue_ms / 2);
        // An overdue attempt that nobody waits for is lost, so it counts even if `is_stall` is false.
        let is_lost = attempt.times_late > 0;
        is_lost || (attempt.waited_ms(now_ms) > patience_ms && self.is_stall(attempt))
    }

    /// Whether a late output is part of the target's normal behavior, and not of an incident.
    fn is_normal_delay(&self, attempt: &Attempt, now_ms: u64) -> bool {
        let is_old = |avoidance: &Avoidance| now_ms.saturating_sub(avoidance.since_ms) >= NEW_NORMAL_MS;
        if let Some(avoidance) = self.avoidances.get(&CallerId::ANY) {
            return is_old(avoidance);
        }
        // If others are served in time, this consumer's requests simply take longer.
        self.avoidances.get(&attempt.caller).is_none_or(|avoidance| {
            is_old(avoidance) || self.last_good_start_ms > Some(attempt.started_ms.max(avoidance.since_ms))
        })
    }

    /// Whether another node avoids the target, and no attempt of this node has succeeded since.
    fn is_doubted(&self) -> bool {
        self.doubted_since_ms.is_some() && self.last_good_start_ms < self.doubted_since_ms
    }

    /// The avoidance of `scope`, if it keeps any request away.
    fn active(&self, scope: CallerId) -> Option<&Avoidance> {
        self.avoidances.get(&scope).filter(|avoidance| avoidance.is_active())
    }

    /// The active avoidance for a consumer's requests, with its scope: the consumer's own, or else the one for all.
    fn covering(&mut self, caller: CallerId) -> Option<(CallerId, &mut Avoidance)> {
        let scope = [caller, CallerId::ANY].into_iter().find(|scope| self.active(*scope).is_some())?;
        Some((scope, self.avoidances.get_mut(&scope)?))
    }
}
