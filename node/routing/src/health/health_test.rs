//! Tests the health model on one node. The simulator's `health_sim` has whole incidents and several nodes.

use super::*;
use crate::picker::Readiness::{Degraded, Impaired, Ready, Unhealthy};

/// An address that has served 40 requests in one second each.
struct Bench {
    health: AddressHealth,
    now_ms: u64,
}

fn request(caller: &str) -> Request<'static> {
    let caller = if caller.is_empty() { CallerId::ANY } else { CallerId::of(caller) };
    Request { caller, model: "m", class: Some(RequestClass::new(0, 100)), draw: 0, may_probe: true }
}

impl Bench {
    fn new() -> Self {
        let mut bench = Self { health: AddressHealth::default(), now_ms: 0 };
        bench.send(40, &request("bob"), 1_000, Outcome::Succeeded);
        bench
    }

    fn wait(&mut self, time_ms: u64) {
        for _ in 0..time_ms / TICK_MS {
            self.now_ms += TICK_MS;
            self.health.tick(&[], 1, self.now_ms);
        }
    }

    /// Sends requests one after the other.
    fn send(&mut self, count: u32, request: &Request<'_>, takes_ms: u64, outcome: Outcome) {
        for _ in 0..count {
            let ticket = self.health.begin(request, self.now_ms);
            self.wait(takes_ms);
            self.health.end(ticket, outcome, self.now_ms);
        }
    }

    fn readiness(&self, request: &Request<'_>) -> Readiness {
        self.health.readiness(request, self.now_ms)
    }

    fn state(&self) -> (State, Option<Reason>) {
        let summary = self.health.summary(None, self.now_ms);
        (summary.state, summary.reason)
    }
}

#[test]
fn a_late_response_is_no_fault_if_its_length_explains_it() {
    for (tokens, expected) in [(6_000, Ready), (60, Impaired)] {
        let mut bench = Bench { health: AddressHealth::default(), now_ms: 0 };
        for (count, takes_ms, tokens) in [(40, 300, 60), (2, 30_000, tokens)] {
            for _ in 0..count {
                let ticket = bench.health.begin(&request("bob"), bench.now_ms);
                bench.wait(takes_ms.max(TICK_MS));
                bench.health.whole_output(&ticket, tokens, bench.now_ms);
                bench.health.end(ticket, Outcome::Succeeded, bench.now_ms);
            }
        }
        assert_eq!(bench.readiness(&Request { may_probe: false, ..request("bob") }), expected, "{tokens}");
    }
}

#[test]
fn a_few_faults_in_a_row_move_requests() {
    #[rustfmt::skip]
    let rows = [
        // count  ms      outcome               then       why
        (4,       0,      Outcome::Failed,      Ready,     "four errors may be chance"),
        (5,       0,      Outcome::Failed,      Unhealthy, "five are not"),
        (5,       0,      Outcome::Unreachable, Unhealthy, "the same for connections"),
        (50,      0,      Outcome::Rejected,    Ready,     "a refused request is no fault"),
        (50,      1_000,  Outcome::Abandoned,   Ready,     "nor is a client that leaves early"),
        (4,       2_000,  Outcome::Abandoned,   Impaired,  "but one that has waited unusually long is"),
        (50,      2_900,  Outcome::Succeeded,   Ready,     "under three times the usual latency"),
    ];
    for (count, takes_ms, outcome, expected, why) in rows {
        let mut bench = Bench::new();
        bench.send(count, &request(""), takes_ms, outcome);
        assert_eq!(bench.readiness(&request("bob")), expected, "{why}");
    }
}

#[test]
fn attempts_count_while_they_wait_and_only_for_their_model_and_class() {
    let mut bench = Bench::new();
    let long_prompt = Request { class: Some(RequestClass::new(0, 500_000)), ..request("") };
    let _long = [(); 9].map(|()| bench.health.begin(&long_prompt, bench.now_ms));
    bench.wait(60_000);
    assert_eq!(bench.readiness(&request("")), Ready, "nothing is known about long prompts");

    let _short = [(); 4].map(|()| bench.health.begin(&request(""), bench.now_ms));
    bench.wait(3_100);
    assert_eq!(bench.readiness(&request("")), Impaired);
    assert_eq!(bench.state(), (State::Degraded, Some(Reason::Fault(Fault::Slow))));
    assert_eq!(bench.readiness(&Request { model: "other", ..request("") }), Ready);
    assert_eq!(bench.readiness(&Request { class: None, ..request("") }), Ready, "latency is turned off");
}

#[test]
fn a_pause_of_this_node_makes_nothing_overdue() {
    let mut bench = Bench::new();
    let _waiting = [(); 9].map(|()| bench.health.begin(&request(""), bench.now_ms));
    bench.now_ms += 20_000;
    bench.wait(500);
    assert_eq!(bench.readiness(&request("")), Ready);
}

#[test]
fn one_consumers_faults_move_only_that_consumer() {
    for (takes_ms, outcome) in [(0, Outcome::Failed), (2_000, Outcome::Abandoned)] {
        let mut bench = Bench::new();
        bench.send(6, &request("ann"), takes_ms, outcome);
        bench.send(1, &request("bob"), 0, Outcome::Failed);
        assert!(bench.readiness(&request("ann")) > Ready);
        assert_eq!(bench.readiness(&request("bob")), Ready, "one fault of another may be chance");
        bench.send(1, &request("eve"), 0, Outcome::Failed);
        assert!(bench.readiness(&request("bob")) > Ready, "two are not");
    }
}

#[test]
fn rare_faults_of_others_add_to_those_of_a_moved_consumer() {
    let mut bench = Bench::new();
    bench.send(5, &request("ann"), 0, Outcome::Failed);
    for _ in 0..2 {
        bench.wait(6_000);
        bench.send(1, &request("bob"), 0, Outcome::Failed);
    }
    assert!(bench.readiness(&request("eve")) > Ready);
}

#[test]
fn consumers_that_keep_failing_do_not_move_one_that_succeeds() {
    let mut bench = Bench::new();
    for _ in 0..4 {
        bench.send(1, &request("ann"), 0, Outcome::Failed);
        bench.send(1, &request("eve"), 0, Outcome::Failed);
        bench.send(1, &request("bob"), 0, Outcome::Succeeded);
    }
    assert_eq!(
        ["ann", "eve", "bob"].map(|name| bench.readiness(&request(name))),
        [Degraded, Degraded, Ready]
    );
}

#[test]
fn a_few_stalled_attempts_count_again_unless_a_later_one_has_output() {
    for (successes, expected) in [(0, Impaired), (1, Ready)] {
        let mut bench = Bench::new();
        let _stalled = [(); 2].map(|()| bench.health.begin(&request(""), bench.now_ms));
        bench.send(successes, &request(""), 1_000, Outcome::Succeeded);
        bench.wait(9_500);
        assert_eq!(bench.readiness(&request("")), expected);
    }
}

#[test]
fn attempts_that_outlive_their_clients_keep_counting() {
    let unknown = Request { class: Some(RequestClass::new(1, 100)), ..request("") };
    let mut bench = Bench::new();
    let stalled = [(); 2].map(|()| bench.health.begin(&unknown, bench.now_ms));
    bench.wait(6_000);
    for ticket in stalled {
        bench.health.give_up(ticket, bench.now_ms);
    }
    assert_eq!(bench.readiness(&unknown), Ready);
    bench.wait(10_000);
    assert_eq!(bench.readiness(&unknown), Impaired);
}

#[test]
fn lost_requests_count_while_a_class_is_new() {
    let new = Request { class: Some(RequestClass::new(1, 100)), ..request("") };
    let mut bench = Bench::new();
    bench.send(5, &new, 100, Outcome::Succeeded);
    let stalled = [(); 4].map(|()| bench.health.begin(&new, bench.now_ms));
    bench.send(1, &new, 100, Outcome::Succeeded);
    bench.wait(8_000);
    assert_eq!(bench.readiness(&new), Ready, "they may only be reasoning");
    for ticket in stalled {
        bench.health.end(ticket, Outcome::Abandoned, bench.now_ms);
    }
    assert_eq!(bench.readiness(&new), Impaired);
}

#[test]
fn a_model_that_is_denied_is_shown_but_moves_nothing() {
    let mut bench = Bench::new();
    bench.send(20, &request(""), 0, Outcome::Denied);
    assert_eq!(bench.state(), (State::Degraded, Some(Reason::NoSuccess)));
    assert_eq!(bench.readiness(&request("")), Ready);
}

#[test]
fn one_consumer_cannot_keep_the_others_away_after_an_incident() {
    let mut bench = Bench::new();
    bench.send(5, &request(""), 0, Outcome::Failed);
    for _ in 0..2 {
        bench.wait(30_000);
        bench.send(1, &request("bob"), 0, Outcome::Succeeded);
        bench.send(1, &request("ann"), 0, Outcome::Failed);
    }
    assert_eq!([request("ann"), request("bob")].map(|one| bench.readiness(&one)), [Degraded, Ready]);
}

#[test]
fn traffic_returns_gradually_and_a_relapse_doubles_the_cooldown() {
    let mut bench = Bench::new();
    let share = |bench: &Bench| {
        (0..100).filter(|&draw| bench.readiness(&Request { draw, ..request("") }) == Ready).count()
    };
    bench.send(5, &request(""), 0, Outcome::Failed);
    bench.wait(1_900);
    assert_eq!(share(&bench), 0);
    bench.wait(100);
    let probe = bench.health.begin(&request(""), bench.now_ms);
    assert_eq!(share(&bench), 0, "one probe at a time");
    bench.health.end(probe, Outcome::Succeeded, bench.now_ms);
    assert_eq!(share(&bench), 20);
    bench.wait(5_000);
    assert_eq!(share(&bench), 60);

    bench.send(1, &request(""), 0, Outcome::Failed);
    bench.wait(3_900);
    assert_eq!(share(&bench), 0);
    bench.wait(100);
    bench.send(8, &request(""), 1_000, Outcome::Succeeded);
    assert_eq!(bench.state(), (State::Degraded, Some(Reason::Recovering)));
    bench.wait(3_000);
    assert_eq!((share(&bench), bench.state()), (100, (State::Healthy, None)));
}

#[test]
fn latency_that_stays_high_becomes_normal_after_an_hour() {
    let mut bench = Bench::new();
    let _hung = [(); 4].map(|()| bench.health.begin(&request(""), bench.now_ms));
    let started_ms = bench.now_ms;
    bench.wait(4_000);
    while bench.state().0 != State::Healthy {
        bench.send(1, &request(""), 20_000, Outcome::Succeeded);
        assert!(bench.now_ms - started_ms < 70 * 60_000);
    }
    assert!(bench.now_ms - started_ms > 60 * 60_000);
}

#[test]
fn the_state_follows_the_evidence() {
    let mut bench = Bench { health: AddressHealth::default(), now_ms: 0 };
    assert_eq!(bench.state(), (State::Unknown, None));
    bench.send(1, &request("ann"), 0, Outcome::Unreachable);
    assert_eq!(bench.state(), (State::Degraded, Some(Reason::NoSuccess)));
    bench.send(10, &request("ann"), 0, Outcome::Unreachable);
    assert_eq!(bench.health.summary(None, 0).error_rate(), Some(1.0));
    bench.wait(600_000);
    assert_eq!(
        bench.state(),
        (State::Down, Some(Reason::Fault(Fault::Unreachable))),
        "time alone heals nothing"
    );

    let mut bench = Bench::new();
    bench.send(5, &request("ann"), 0, Outcome::Failed);
    assert_eq!(bench.state().0, State::Down, "nobody else has used it since");
    bench.wait(100);
    bench.send(1, &request("bob"), 0, Outcome::Succeeded);
    assert_eq!(bench.state(), (State::Healthy, Some(Reason::SomeConsumers)));
}

#[test]
fn an_operator_sets_the_errors_and_the_cooldown() {
    for errors in [2, 20] {
        let mut bench = Bench::new();
        bench
            .health
            .configure(Ejection { errors_in_row: Some(errors), base_cooldown_ms: Some(45_000) }, false);
        bench.send(errors - 1, &request(""), 0, Outcome::Failed);
        assert_eq!(bench.readiness(&request("")), Ready);
        bench.send(1, &request(""), 0, Outcome::Failed);
        bench.wait(44_900);
        assert_eq!(bench.readiness(&request("")), Unhealthy);
        bench.wait(100);
        assert_eq!(bench.readiness(&request("")), Ready);
    }
}

#[test]
fn an_active_check_changes_its_verdict_at_the_thresholds() {
    let mut health = AddressHealth::default();
    health.configure(Ejection::default(), true);
    let steps = [
        (true, Ready),
        (false, Ready),
        (false, Unhealthy),
        (true, Unhealthy),
        (true, Unhealthy),
        (true, Ready),
    ];
    for (has_passed, expected) in steps {
        health.record_check(has_passed, CheckThresholds { unhealthy: 2, healthy: 3 }, 0);
        assert_eq!(health.readiness(&request(""), 0), expected);
    }
    assert_eq!(health.summary(None, 0).state, State::Healthy);
}

#[test]
fn made_up_model_names_are_bounded_and_evict_no_real_one() {
    let mut bench = Bench::new();
    for number in 0..3 * MAX_MODELS {
        bench.send(1, &Request { model: &number.to_string(), ..request("") }, 0, Outcome::Rejected);
    }
    assert_eq!(bench.health.models().count(), MAX_MODELS);
    assert!(bench.health.models().any(|name| name == "m"));
}
