//! Decides what follows each step of reserving: another size, a wait, or a refusal. It is pure: the loop in `reserve`
//! supplies the facts and acts on the result.
//!
//! ```text
//! max cost ─denied─▶ count the input ─▶ choose sizes ─▶ reserve each ─denied─▶ refuse
//!                                            ▲           │  ▲     │ exhausted
//!                                            └── pause ◀─┘  └ shorter sizes
//! ```
//!
//! A round tries its sizes within one `admission_wait`. Rounds are repeated for up to `contention_wait`, while other
//! requests hold the quota or a leader is being elected.

use std::time::{Duration, Instant};

use tollgate_ratelimit::budget::OnExhausted;

use crate::refusal::Refusal;
use crate::steps::admit::decision::{OutputControl, ReservationSize, ReservationSizes};
use crate::steps::admit::denial::Denial;
use crate::steps::admit::stream_lease::StreamLease;

/// The nth time that an outdated balance is read again, the request first waits n times this long.
const READ_DELAY: Duration = Duration::from_millis(10);
/// After this many reads of an outdated balance in a round, each refusal halves the length.
const MAX_OUTDATED_READS: u32 = 6;
/// An inconclusive round that took at least this long counts as a timeout. A shorter one failed without waiting.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);
/// The further time that a request waits for other nodes to return their leases, before it accepts a lower cap.
const RECALL_WAIT: Duration = Duration::from_secs(1);

/// Whether another candidate could serve the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OtherCandidates {
    Available,
    None,
}

/// The next step.
pub(super) enum Next {
    Reserve {
        size: ReservationSize,
        until: Instant,
    },
    /// Count the input. The lease for `awaited` is only late, and may arrive meanwhile.
    CountInput {
        awaited: Option<ReservationSize>,
    },
    ChooseSizes,
    ChooseShorter {
        max_length: u64,
        delay: Duration,
    },
    /// Ask for one of the node's permits for long waits.
    AskToWait,
    Pause {
        since: Instant,
        limit: Duration,
    },
    Refuse(Denial),
    /// There was no size to try.
    NoSize,
}

/// The result of a step.
pub(super) enum Event {
    /// `is_ample` says that the budgets have far more left than the request's max cost.
    Denied {
        denial: Denial,
        is_ample: bool,
    },
    /// A small reservation was given up for these sizes, because large ones have appeared.
    Crowded(ReservationSizes),
    Counted {
        took: Duration,
    },
    Chosen {
        sizes: ReservationSizes,
        starts_small: bool,
        lease: StreamLease,
    },
    ChosenShorter(ReservationSizes),
    Waiting {
        is_long: bool,
    },
    Paused,
}

/// The state of the node after a step.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(super) struct Facts {
    pub(super) now: Instant,
    pub(super) admission_wait: Duration,
    /// Whether counting the input could lower the cost.
    pub(super) can_count: bool,
    /// Whether no other request on this node competes for the budgets.
    pub(super) is_alone: bool,
    pub(super) is_partitioned: bool,
    /// Whether a regional group pays.
    pub(super) is_regional: bool,
    pub(super) expects_election: bool,
    pub(super) is_draining: bool,
}

/// What a request has tried so far at one candidate.
pub(super) struct Attempts {
    others: OtherCandidates,
    contention_wait: Duration,
    started: Instant,
    round_started: Instant,
    round_deadline: Instant,
    /// Each round gets its own timeout, which is seconds in a multi-region cluster. This bounds their sum.
    final_deadline: Instant,
    /// The size that was tried last, and until when.
    tried: Option<(ReservationSize, Instant)>,
    /// `None` while the max cost is tried.
    round: Option<Round>,
    /// The most informative denial before the current round.
    denial: Option<Denial>,
    wait: Option<WaitLimits>,
}

#[derive(Default)]
struct Round {
    /// The sizes that are left, longest first.
    sizes: ReservationSizes,
    starts_small: bool,
    outdated_reads: u32,
    /// The most informative denial.
    denial: Option<Denial>,
}

#[derive(Clone, Copy)]
struct WaitLimits {
    since: Instant,
    for_contention: Duration,
    for_election: Duration,
}

impl Attempts {
    pub(super) fn new(
        others: OtherCandidates,
        now: Instant,
        admission_wait: Duration,
        contention_wait: Duration,
    ) -> Self {
        Self {
            others,
            contention_wait,
            started: now,
            round_started: now,
            round_deadline: now + admission_wait,
            final_deadline: now + admission_wait + contention_wait,
            tried: None,
            round: None,
            denial: None,
            wait: None,
        }
    }

    /// The first step. `max_cost` is the size that needs no count of the input, if the budgets allow it.
    pub(super) const fn start(&mut self, max_cost: Option<ReservationSize>) -> Next {
        match max_cost {
            Some(size) => self.reserve(size, self.round_deadline),
            None => Next::CountInput { awaited: None },
        }
    }

    /// The step that follows `event`.
    pub(super) fn next(&mut self, event: Event, facts: Facts) -> Next {
        let fresh_deadline = facts.now + facts.admission_wait;
        match event {
            Event::Denied { denial, .. } if self.round.is_none() => self.after_max_cost(denial, facts),
            Event::Denied { denial, is_ample } => {
                let is_quota_likely = denial.is_inconclusive() || (denial.is_temporary() && is_ample);
                // A partitioned region will get no more quota, so it accepts a cap.
                let is_cut_off = facts.is_regional && facts.is_partitioned;
                if is_quota_likely && !is_cut_off && self.would_cap_next() {
                    return self.avoid_cap(denial, facts);
                }
                self.after_size(denial, facts)
            }
            Event::Counted { took } => {
                self.round_deadline += took;
                self.final_deadline += took;
                Next::ChooseSizes
            }
            Event::Chosen { sizes, starts_small, lease } => {
                if lease == StreamLease::Arrived {
                    self.round_deadline = fresh_deadline;
                }
                self.round = Some(Round { sizes, starts_small, ..Round::default() });
                self.try_next_size(facts)
            }
            Event::Crowded(sizes) => {
                self.round_deadline = fresh_deadline;
                self.round().starts_small = false;
                self.round().sizes = sizes;
                self.try_next_size(facts)
            }
            Event::ChosenShorter(sizes) => {
                self.round_deadline = self.round_deadline.max(fresh_deadline);
                self.round().sizes = sizes;
                self.try_next_size(facts)
            }
            Event::Waiting { is_long } => {
                let max_wait = if is_long { self.contention_wait } else { facts.admission_wait };
                let time_left = self.final_deadline.saturating_duration_since(facts.now);
                // The last round gets its whole timeout. With less, it would accept a smaller reservation.
                let for_contention = max_wait.min(time_left.saturating_sub(facts.admission_wait));
                self.wait = Some(WaitLimits {
                    since: facts.now,
                    for_contention,
                    for_election: max_wait.min(time_left),
                });
                self.wait_or_refuse(facts)
            }
            Event::Paused => self.begin_round(facts),
        }
    }

    pub(super) const fn final_deadline(&self) -> Instant {
        self.final_deadline
    }

    pub(super) fn elapsed(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.started)
    }

    /// Whether the sizes were chosen while no large reservation competed for the budgets.
    pub(super) fn starts_small(&self) -> bool {
        self.round.as_ref().is_some_and(|round| round.starts_small)
    }

    /// Those of `sizes` that are shorter than the one that was tried last.
    pub(super) fn keep_shorter(&self, mut sizes: ReservationSizes) -> ReservationSizes {
        sizes.retain(|size| self.tried.is_none_or(|(tried, _)| size.length < tried.length));
        sizes
    }

    fn after_max_cost(&mut self, denial: Denial, facts: Facts) -> Next {
        if !facts.can_count {
            self.denial = Some(denial);
            return self.wait_or_refuse(facts);
        }
        let awaited = self.tried.filter(|_| denial.is_inconclusive()).map(|(size, _)| size);
        self.denial = denial.is_temporary().then_some(denial);
        Next::CountInput { awaited }
    }

    fn try_next_size(&mut self, facts: Facts) -> Next {
        if self.round().sizes.is_empty() {
            return self.end_round(facts);
        }
        let size = self.round().sizes.remove(0);
        let mut until = self.round_deadline;
        if size.is_generous {
            // The next size is long enough too, so it gets half of the time.
            until = facts.now + until.saturating_duration_since(facts.now) / 2;
        }
        // A recall may spare the response a cap, if nobody here would take what it brings.
        if size.control == OutputControl::Full
            && self.would_cap_next()
            && facts.is_alone
            && !facts.is_partitioned
        {
            until += RECALL_WAIT;
            self.round_deadline += RECALL_WAIT;
        }
        self.reserve(size, until)
    }

    /// A late lease is no reason to cap the response: this size gets the rest of the round, and the others are skipped.
    fn avoid_cap(&mut self, denial: Denial, facts: Facts) -> Next {
        if let Some((size, until)) = self.tried
            && until < self.round_deadline
        {
            return self.reserve(size, self.round_deadline);
        }
        self.round().sizes.clear();
        self.after_size(denial, facts)
    }

    fn after_size(&mut self, denial: Denial, facts: Facts) -> Next {
        let (size, _) = self.tried.expect("a denial follows a size");
        let fails_over = self.fails_over(&denial);
        let round = self.round();
        // The cluster has refused the last size, so this node's balance was too high.
        let is_outdated = round.sizes.is_empty() && denial.is_final();
        if round.denial.is_none() || !denial.is_inconclusive() {
            round.denial = Some(denial);
        }
        // Waiting or failing over is better than a shorter reservation, which could truncate the response.
        let can_wait = round.denial.as_ref().is_some_and(Denial::is_temporary);
        if !size.is_generous && (fails_over || can_wait) {
            return self.end_round(facts);
        }
        if !is_outdated {
            return self.try_next_size(facts);
        }
        if round.outdated_reads == MAX_OUTDATED_READS {
            return Next::ChooseShorter { max_length: size.length / 2, delay: Duration::ZERO };
        }
        let delay = READ_DELAY * round.outdated_reads;
        round.outdated_reads += 1;
        Next::ChooseShorter { max_length: size.length.saturating_sub(1), delay }
    }

    fn end_round(&mut self, facts: Facts) -> Next {
        let Some(denial) = self.round().denial.take() else { return Next::NoSize };
        // A timeout is less informative than an earlier refusal, unless a partition has begun during the wait.
        let is_partition_news = self.wait.is_some() && facts.is_partitioned;
        if self.denial.is_none() || !denial.is_inconclusive() || is_partition_news {
            self.denial = Some(denial.temporary_if_provisional());
        }
        self.wait_or_refuse(facts)
    }

    fn wait_or_refuse(&mut self, facts: Facts) -> Next {
        let denial = self.denial.take().expect("a wait follows a denial");
        let is_election = denial.is_inconclusive() && facts.expects_election;
        if !(denial.is_temporary() || is_election) || self.fails_over(&denial) {
            return Next::Refuse(denial);
        }
        let Some(wait) = self.wait else {
            self.denial = Some(denial);
            return Next::AskToWait;
        };
        let limit = if is_election { wait.for_election } else { wait.for_contention };
        if facts.now >= wait.since + limit {
            return Next::Refuse(denial);
        }
        if facts.is_draining {
            return Next::Refuse(Refusal::Draining.into());
        }
        self.denial = Some(denial);
        // A pause after a timeout could miss the next batch of leases.
        if is_election && facts.now >= self.round_started + MIN_TIMEOUT {
            return self.begin_round(facts);
        }
        Next::Pause { since: wait.since, limit }
    }

    fn begin_round(&mut self, facts: Facts) -> Next {
        self.round_started = facts.now;
        self.round_deadline = facts.now + facts.admission_wait;
        Next::ChooseSizes
    }

    const fn reserve(&mut self, size: ReservationSize, until: Instant) -> Next {
        self.tried = Some((size, until));
        Next::Reserve { size, until }
    }

    fn would_cap_next(&self) -> bool {
        let next = self.round.as_ref().and_then(|round| round.sizes.first());
        next.is_some_and(|size| size.control == OutputControl::Capped)
    }

    fn fails_over(&self, denial: &Denial) -> bool {
        denial.on_exhausted == OnExhausted::NextPriority && self.others == OtherCandidates::Available
    }

    fn round(&mut self) -> &mut Round {
        self.round.get_or_insert_default()
    }
}

#[cfg(test)]
#[path = "attempts_test.rs"]
mod tests;
