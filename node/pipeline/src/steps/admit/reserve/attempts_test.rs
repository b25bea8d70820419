//! The steps that follow each kind of denial. The admission wait is 200 ms, and the contention wait 2 s.

use tollgate_ratelimit::unit::Unit;

use super::OutputControl::{Capped, Full, Growing};
use super::*;
use crate::refusal::budget::{BudgetRefusal, Unavailable};
use crate::refusal::budget_state::tests::state;

const MAX_COST: Option<ReservationSize> = Some(size(1_000, Full));

const fn size(length: u64, control: OutputControl) -> ReservationSize {
    ReservationSize { length, control, is_generous: false }
}

fn exhausted() -> Denial {
    BudgetRefusal::Exhausted(Box::new(state(Unit::TotalTokens, None))).into()
}

fn contended() -> Denial {
    BudgetRefusal::Contended { state: Box::new(state(Unit::TotalTokens, None)), wait: Duration::ZERO }.into()
}

fn timeout() -> Denial {
    BudgetRefusal::Unavailable { budget: None, cause: Unavailable::NoResponse }.into()
}

fn denied(denial: Denial) -> Event {
    Event::Denied { denial, is_ample: false }
}

fn chosen(sizes: &[ReservationSize]) -> Event {
    Event::Chosen { sizes: sizes.into(), starts_small: false, lease: StreamLease::Present }
}

fn counted(ms: u64) -> Event {
    Event::Counted { took: Duration::from_millis(ms) }
}

struct Run {
    attempts: Attempts,
    facts: Facts,
}

impl Run {
    fn new(max_cost: Option<ReservationSize>) -> Self {
        let now = Instant::now();
        let admission_wait = Duration::from_millis(200);
        let mut attempts =
            Attempts::new(OtherCandidates::Available, now, admission_wait, Duration::from_secs(2));
        attempts.start(max_cost);
        let facts = Facts {
            now,
            admission_wait,
            can_count: true,
            is_alone: false,
            is_partitioned: false,
            is_regional: false,
            expects_election: false,
            is_draining: false,
        };
        Self { attempts, facts }
    }

    #[track_caller]
    fn check<const N: usize>(&mut self, steps: [(u64, Event, &str); N]) {
        let started = self.attempts.started;
        for (at_ms, event, expected) in steps {
            self.facts.now = started + Duration::from_millis(at_ms);
            let described = match self.attempts.next(event, self.facts) {
                Next::Reserve { size, until } => {
                    format!("reserve {} until {:?}", size.length, until - started)
                }
                Next::CountInput { awaited: Some(size) } => format!("count, awaiting {}", size.length),
                Next::CountInput { awaited: None } => "count".to_owned(),
                Next::ChooseSizes => "choose".to_owned(),
                Next::ChooseShorter { max_length, delay } => {
                    format!("choose up to {max_length} after {delay:?}")
                }
                Next::AskToWait => "ask to wait".to_owned(),
                Next::Pause { limit, .. } => format!("pause within {limit:?}"),
                Next::Refuse(denial) if denial.is_final() => "refuse: exhausted".to_owned(),
                Next::Refuse(denial) if denial.is_temporary() => "refuse: contended".to_owned(),
                Next::Refuse(denial) if denial.is_inconclusive() => "refuse: timeout".to_owned(),
                Next::Refuse(denial) => format!("refuse: {:?}", denial.refusal),
                Next::NoSize => "no size".to_owned(),
            };
            assert_eq!(described, expected, "at {at_ms} ms");
        }
    }
}

#[test]
#[rustfmt::skip]
fn an_exhausted_budget_leads_to_ever_shorter_sizes() {
    let shorter = |length| Event::ChosenShorter([size(length, Capped)].as_slice().into());
    Run::new(MAX_COST).check([
        (  5, denied(exhausted()),                             "count"),
        ( 35, counted(30),                                     "choose"),
        ( 35, chosen(&[size(500, Growing), size(90, Capped)]), "reserve 500 until 230ms"), // counting is not waiting
        ( 40, denied(exhausted()),                             "reserve 90 until 230ms"),
        ( 45, denied(exhausted()),                             "choose up to 89 after 0ns"),
        ( 45, shorter(80),                                     "reserve 80 until 245ms"),
        ( 50, denied(exhausted()),                             "choose up to 79 after 10ms"),
        ( 60, Event::ChosenShorter(ReservationSizes::new()),   "refuse: exhausted"),
    ]);
}

#[test]
fn a_balance_that_stays_outdated_halves_the_length() {
    let mut run = Run::new(None);
    run.check([(0, chosen(&[size(100, Capped)]), "reserve 100 until 200ms")]);
    run.attempts.round().outdated_reads = MAX_OUTDATED_READS;
    run.check([(0, denied(exhausted()), "choose up to 50 after 0ns")]);
}

#[test]
#[rustfmt::skip]
fn quota_that_others_hold_is_awaited_instead_of_shortening_the_response() {
    let sizes = [size(500, Growing), size(90, Capped)];
    Run::new(None).check([
        (    0, chosen(&sizes),                   "reserve 500 until 200ms"),
        (   10, denied(contended()),              "ask to wait"),
        (   10, Event::Waiting { is_long: true }, "pause within 1.99s"), // the last round gets its 200 ms
        (   20, Event::Paused,                    "choose"),
        (   20, chosen(&sizes),                   "reserve 500 until 220ms"),
        (2_000, denied(timeout()),                "refuse: contended"),  // more informative than the timeout
    ]);
}

#[test]
#[rustfmt::skip]
fn a_wait_is_short_without_a_permit_and_ends_when_the_node_drains() {
    let mut run = Run::new(MAX_COST);
    run.facts.can_count = false;
    run.check([
        (0, denied(contended()),               "ask to wait"),
        (0, Event::Waiting { is_long: false }, "pause within 200ms"),
        (9, Event::Paused,                     "choose"),
        (9, chosen(&[size(1_000, Full)]),      "reserve 1000 until 209ms"),
    ]);
    run.facts.is_draining = true;
    run.check([(10, denied(contended()), "refuse: Draining")]);
}

#[test]
#[rustfmt::skip]
fn a_late_lease_caps_a_response_only_in_a_partitioned_region() {
    let sizes = [ReservationSize { is_generous: true, ..size(500, Growing) }, size(90, Capped)];
    Run::new(None).check([
        (  0, chosen(&sizes),    "reserve 500 until 100ms"),
        (100, denied(timeout()), "reserve 500 until 200ms"),
        (200, denied(timeout()), "refuse: timeout"),
    ]);

    let mut run = Run::new(None);
    run.facts = Facts { is_regional: true, is_partitioned: true, ..run.facts };
    run.check([
        (  0, chosen(&sizes),    "reserve 500 until 100ms"),
        (100, denied(timeout()), "reserve 90 until 200ms"),
    ]);
}

#[test]
fn a_request_that_is_alone_waits_for_a_recall_before_it_accepts_a_cap() {
    let mut run = Run::new(None);
    run.facts.is_alone = true;
    run.check([(0, chosen(&[size(500, Full), size(90, Capped)]), "reserve 500 until 1.2s")]);
}

#[test]
#[rustfmt::skip]
fn an_election_is_awaited_without_pauses() {
    let mut run = Run::new(MAX_COST);
    run.facts.expects_election = true;
    run.check([
        (  200, denied(timeout()),                "count, awaiting 1000"),
        (  200, counted(0),                       "choose"),
        (  200, chosen(&[size(500, Full)]),       "reserve 500 until 200ms"),
        (  200, denied(timeout()),                "ask to wait"),
        (  200, Event::Waiting { is_long: true }, "choose"),
        (  200, chosen(&[size(500, Full)]),       "reserve 500 until 400ms"),
        (  210, denied(timeout()),                "pause within 2s"), // it failed without waiting
        (  220, Event::Paused,                    "choose"),
        (  220, chosen(&[size(500, Full)]),       "reserve 500 until 420ms"),
        (2_200, denied(timeout()),                "refuse: timeout"),
    ]);
}

#[test]
fn a_budget_that_allows_a_fallback_is_neither_awaited_nor_shortened() {
    for (denial, expected) in [(exhausted(), "refuse: exhausted"), (contended(), "refuse: contended")] {
        let denial = Denial { on_exhausted: OnExhausted::NextPriority, ..denial };
        Run::new(None).check([
            (0, chosen(&[size(500, Growing), size(90, Capped)]), "reserve 500 until 200ms"),
            (5, denied(denial), expected),
        ]);
    }
}

#[test]
fn a_size_from_default_lengths_is_awaited_while_other_requests_run() {
    let denial = Denial { provisional_for: Some(Duration::from_secs(1)), ..exhausted() };
    Run::new(None).check([
        (0, chosen(&[size(16, Capped)]), "reserve 16 until 200ms"),
        (5, denied(denial), "choose up to 15 after 0ns"),
        (5, Event::ChosenShorter(ReservationSizes::new()), "ask to wait"),
    ]);
}
