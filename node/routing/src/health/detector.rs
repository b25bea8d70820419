//! Decides when a *target* (a model or an address) has failed often enough that requests should *move* away from it.
//!
//! The detector keeps a score, by the cumulative sum test (CUSUM; E. S. Page, "Continuous Inspection Schemes", 1954).
//! A fault raises the score, by more if such faults are normally rare, and a success lowers it. A *run* is the outcomes
//! since the score was last 0. When the score reaches a limit, requests move: only those of one consumer if that
//! consumer has caused most of the score, and otherwise everybody's. `Record` feeds the detector and acts on it.

use super::{CallerId, Ejection, Fault};

/// The score at which requests move away from a target with up to `QUIET_RATE` requests per second.
pub(super) const LIMIT: f32 = 14.0;
const QUIET_RATE: f32 = 1.5;
/// A busy target has more chances of a false alarm, and gathers evidence faster. Its limit is higher by this much for
/// each factor of e in the request rate.
const LIMIT_GROWTH: f32 = 4.0;
/// What a success takes off the score: `-ln(1 - DEGRADED_RATE)`.
pub(super) const SUCCESS_CREDIT: f32 = 0.35;
/// The fault rate of a degraded target.
const DEGRADED_RATE: f32 = 0.3;
/// No higher fault rate is learned as normal.
const MAX_NORMAL_RATE: f32 = 0.1;
/// A new target counts as having had this many successes, so that a few early faults are not learned as normal.
const PRIOR_OUTCOMES: f32 = 150.0;
/// At this many outcomes, the counts are halved, so that old ones fade.
const MAX_OUTCOMES: f32 = 10_000.0;
/// Everybody's requests move only if the consumers other than the worst one have added this much to the score. It is
/// more than any single fault weighs.
const OTHERS_LIMIT: f32 = 5.5;
/// This many errors in a row reach the limit, whatever is normal.
const DEFAULT_ERRORS_IN_ROW: u32 = 5;
/// The max number of consumers that a run tells apart.
const MAX_CALLERS: usize = 16;
/// A run ends this long after its last fault.
const RUN_LIFETIME_MS: u64 = 5 * 60_000;
/// A run is *spent* once it has moved one consumer. It ends this long afterwards, and until then the faults of others
/// can still add to it. The successes of a moved consumer do not reach the detector, so nothing else would end it.
const SPENT_RUN_LIFETIME_MS: u64 = 40_000;
/// A spent run adds to the region's evidence only for this time, which is shorter than any recovery. Otherwise, idle
/// nodes would move the consumer again without a new fault.
const SPENT_REPORT_MS: u64 = 10_000;
/// Other nodes hear of a run for this long after its last fault. A node without requests has no successes to end it.
const REPORT_MS: u64 = 60_000;

/// The evidence against one model or address.
#[derive(Debug, Default)]
pub(super) struct Detector {
    run: Run,
    /// The attempts in a row that failed before their first output.
    errors_in_row: u32,
    /// The responses in a row that broke off after their first output.
    cuts_in_row: u32,
    /// The outcomes from which the normal rates are learned. A run joins them only once successes have ended it, so
    /// that an incident is not learned as normal.
    normal: Counts,
}

/// The number of outcomes, and how many of them were each kind of fault.
#[derive(Debug, Default)]
struct Counts {
    outcomes: f32,
    errors: f32,
    cuts: f32,
    overdue: f32,
}

/// The outcomes since the score was last 0.
#[derive(Debug, Default)]
struct Run {
    score: f32,
    outcomes: u32,
    counts: Counts,
    by_caller: Vec<Share>,
    last_fault: Fault,
    last_fault_ms: u64,
    last_faulty_caller: CallerId,
    /// When the run first moved a consumer.
    spent_ms: Option<u64>,
}

/// One consumer's part in a run.
#[derive(Clone, Copy, Debug, Default)]
struct Share {
    caller: CallerId,
    /// What its faults have added.
    score: f32,
    faults: u32,
    successes: u32,
}

/// A fault that may trip the circuit breaker (`Avoidance`), with the state and settings needed to decide that.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trip {
    pub(super) fault: Fault,
    /// Whether all recent attempts have failed.
    pub(super) is_down: bool,
    /// The score at which requests move away.
    pub(super) limit: f32,
    /// The sequence number of the target's next attempt, which would be the first trial after a cooldown.
    pub(super) next_attempt: u64,
    /// The operator's settings.
    pub(super) ejection: Ejection,
    pub(super) now_ms: u64,
}

/// A score, and who is responsible for it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    pub(super) fault: Fault,
    pub(super) score: f32,
    pub(super) outcomes: u32,
    /// The consumer whose faults have added the most.
    pub(super) caller: CallerId,
    /// That consumer's part of the score.
    pub(super) caller_score: f32,
}

/// The score at which requests move away, at this many requests per second.
pub(super) fn limit_at(rate: f32) -> f32 {
    LIMIT + LIMIT_GROWTH * (rate / QUIET_RATE).max(1.0).ln()
}

impl Evidence {
    /// Whose requests should move: one consumer's, everybody's (`CallerId::ANY`), or nobody's (`None`).
    pub(super) fn verdict(&self, limit: f32) -> Option<CallerId> {
        if self.score < limit {
            return None;
        }
        let others_score = self.score - self.caller_score;
        // On a busy target, this limit rises by half as much as the overall one.
        let others_limit = OTHERS_LIMIT + (limit - LIMIT) / 2.0;
        if others_score >= others_limit { Some(CallerId::ANY) } else { Some(self.caller) }
    }
}

impl Detector {
    pub(super) fn record_success(&mut self, caller: CallerId) {
        self.run.counts.count(None);
        self.run.score -= SUCCESS_CREDIT;
        self.run.outcomes += 1;
        if self.run.score <= 0.0 {
            self.normal.add(&self.run.counts);
            self.end_run();
        } else if let Some(share) = self.run.share_of(caller) {
            share.successes += 1;
        }
    }

    pub(super) fn record_fault(&mut self, caller: CallerId, trip: Trip) {
        let Trip { fault, is_down, limit, ejection, now_ms, .. } = trip;
        let mut weight = self.weight(fault, ejection);
        if fault != Fault::Slow && is_down {
            // A target that is down reaches the limit at once. The 0.01 makes up for rounding.
            weight = weight.max(limit - self.run.score + 0.01);
        }
        let run = &mut self.run;
        run.counts.count(Some(fault));
        run.score += weight;
        run.outcomes += 1;
        run.last_fault = fault;
        run.last_fault_ms = now_ms;
        run.last_faulty_caller = caller;
        if let Some(share) = run.share_of(caller) {
            share.score += weight;
            share.faults += 1;
        }
    }

    /// Takes back what an attempt's lateness has added to the score.
    pub(super) fn retract(&mut self, caller: CallerId, score: f32) {
        self.run.score -= score;
        if self.run.score <= 0.0 {
            self.end_run();
        } else if let Some(share) = self.run.share_of(caller) {
            share.score = (share.score - score).max(0.0);
        }
    }

    /// What a fault adds to the score: the log-likelihood ratio of a degraded target and a normal one.
    pub(super) fn weight(&self, fault: Fault, ejection: Ejection) -> f32 {
        // The lowest rates make five errors, three cut streams or four overdue attempts in a row reach the limit.
        let (count, min_rate) = match fault {
            Fault::Unreachable | Fault::Error => (self.normal.errors, 0.01),
            Fault::Cut => (self.normal.cuts, 0.002),
            Fault::Slow => (self.normal.overdue, 0.005),
        };
        let normal_rate = (count / (self.normal.outcomes + PRIOR_OUTCOMES)).clamp(min_rate, MAX_NORMAL_RATE);
        let weight = (DEGRADED_RATE / normal_rate).ln();
        if matches!(fault, Fault::Cut | Fault::Slow) {
            return weight;
        }
        match ejection.errors_in_row {
            None => weight,
            // The operator has turned off ejection for errors.
            Some(0) => 0.0,
            // Fewer errors than the operator has asked for must not reach the limit.
            Some(errors) => weight.min(LIMIT / f32::from(u16::try_from(errors).unwrap_or(u16::MAX))),
        }
    }

    /// Counts a failed attempt toward [`Self::is_down`], whether or not it is weighed.
    pub(super) fn count_failure(&mut self, fault: Fault) {
        let count = if fault == Fault::Cut { &mut self.cuts_in_row } else { &mut self.errors_in_row };
        *count = count.saturating_add(1);
    }

    /// Records an attempt's first output, which ends a series of errors.
    pub(super) const fn count_output(&mut self) {
        self.errors_in_row = 0;
    }

    /// Records a complete response, which ends a series of cut responses.
    pub(super) const fn count_completion(&mut self) {
        self.cuts_in_row = 0;
    }

    /// Whether all recent attempts have failed.
    pub(super) fn is_down(&self, ejection: Ejection) -> bool {
        let limit = ejection.errors_in_row.unwrap_or(DEFAULT_ERRORS_IN_ROW);
        limit > 0 && self.errors_in_row.max(self.cuts_in_row) >= limit
    }

    /// The run's score, and the consumer that is most to blame for it. `None` if there is no run.
    pub(super) fn evidence(&self) -> Option<Evidence> {
        let Run { score, outcomes, last_fault: fault, .. } = self.run;
        if score <= 0.0 {
            return None;
        }
        // The faults are specific to some consumers, so the last of them gets all the blame, and only it can move.
        if self.run.is_concentrated() {
            let caller = self.run.last_faulty_caller;
            return Some(Evidence { fault, score, outcomes, caller, caller_score: score });
        }
        let faulty = self.run.by_caller.iter().filter(|share| share.faults > 0);
        let worst =
            faulty.max_by(|one, other| one.score.total_cmp(&other.score)).copied().unwrap_or_default();
        Some(Evidence { fault, score, outcomes, caller: worst.caller, caller_score: worst.score.min(score) })
    }

    /// The evidence, if it is recent enough to be added to that of the region's other nodes.
    pub(super) fn recent_evidence(&self, now_ms: u64) -> Option<Evidence> {
        let is_spent =
            self.run.spent_ms.is_some_and(|spent_ms| now_ms.saturating_sub(spent_ms) > SPENT_REPORT_MS);
        let is_recent = now_ms.saturating_sub(self.run.last_fault_ms) < REPORT_MS;
        if is_recent && !is_spent { self.evidence() } else { None }
    }

    /// Marks the run as spent, because it has moved a consumer.
    pub(super) fn spend_run(&mut self, now_ms: u64) {
        if self.run.score > 0.0 {
            self.run.spent_ms.get_or_insert(now_ms);
        }
    }

    /// Ends a run that has outlived its lifetime.
    pub(super) fn expire(&mut self, now_ms: u64) {
        let is_older = |at_ms: u64, limit_ms: u64| now_ms.saturating_sub(at_ms) > limit_ms;
        if is_older(self.run.last_fault_ms, RUN_LIFETIME_MS)
            || self.run.spent_ms.is_some_and(|spent_ms| is_older(spent_ms, SPENT_RUN_LIFETIME_MS))
        {
            self.end_run();
        }
    }

    pub(super) fn end_run(&mut self) {
        self.run = Run::default();
    }
}

impl Run {
    /// Finds or adds a consumer's share. If the list is full, a consumer without faults is evicted. Returns `None` if
    /// there is no such consumer, or if the caller is unknown.
    fn share_of(&mut self, caller: CallerId) -> Option<&mut Share> {
        if caller == CallerId::ANY {
            return None;
        }
        if let Some(index) = self.by_caller.iter().position(|share| share.caller == caller) {
            return self.by_caller.get_mut(index);
        }
        if self.by_caller.len() >= MAX_CALLERS {
            let index = self.by_caller.iter().position(|share| share.faults == 0)?;
            self.by_caller.swap_remove(index);
        }
        self.by_caller.push(Share { caller, ..Share::default() });
        self.by_caller.last_mut()
    }

    /// Whether some consumers fail again and again, while another one only succeeds. They then have something in common
    /// that the others do not.
    fn is_concentrated(&self) -> bool {
        let shares = &self.by_caller;
        let one_only_succeeds = shares.iter().any(|share| share.faults == 0 && share.successes >= 2);
        let all_faults_repeat = shares.iter().all(|share| share.faults != 1);
        let tracks_last_fault = shares.iter().any(|share| share.caller == self.last_faulty_caller);
        one_only_succeeds && all_faults_repeat && tracks_last_fault
    }
}

impl Counts {
    /// Counts one outcome. `None` is a success.
    fn count(&mut self, fault: Option<Fault>) {
        self.outcomes += 1.0;
        match fault {
            Some(Fault::Unreachable | Fault::Error) => self.errors += 1.0,
            Some(Fault::Cut) => self.cuts += 1.0,
            Some(Fault::Slow) => self.overdue += 1.0,
            None => {}
        }
    }

    fn add(&mut self, other: &Self) {
        self.outcomes += other.outcomes;
        self.errors += other.errors;
        self.cuts += other.cuts;
        self.overdue += other.overdue;
        if self.outcomes >= MAX_OUTCOMES {
            for count in [&mut self.outcomes, &mut self.errors, &mut self.cuts, &mut self.overdue] {
                *count /= 2.0;
            }
        }
    }
}
