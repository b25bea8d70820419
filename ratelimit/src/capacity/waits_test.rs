//! How long requests wait, and which of them an overloaded queue refuses.

use super::queue_test::{Rig, limited};
use super::*;

/// A queue that serves 1,000 tokens a second, with a max wait of 10 s.
fn rig() -> Rig {
    let mut rig = Rig::new(limited(Meter::Tokens, 60_000));
    rig.timing.max_wait_ms = 10_000;
    rig
}

/// The whole seconds for which a request waits if it gets no turn.
fn seconds_until_refusal(mut rig: Rig) -> u64 {
    rig.add(0, 1, 60_000);
    rig.run(1_000);
    rig.add(0, 1, 1);
    let mut seconds = 0;
    while rig.dismissed.is_empty() {
        rig.run(1_000);
        seconds += 1;
    }
    seconds
}

#[test]
fn a_wait_ends_before_the_stated_timeout() {
    for (timeout_ms, seconds) in [(None, 10), (Some(60_000), 10), (Some(4_000), 4)] {
        let mut rig = rig();
        rig.timing.timeout_ms = timeout_ms;
        assert_eq!(seconds_until_refusal(rig), seconds, "{timeout_ms:?}");
    }
}

#[test]
fn callers_who_often_leave_get_a_shorter_wait() {
    for (departures, seconds) in [(3, 10), (4, 3)] {
        let mut rig = rig();
        for _ in 0..departures {
            rig.queue.record_departure(&Flow { class: 0, owner: "team".into() }, 5_000, rig.now);
        }
        assert_eq!(seconds_until_refusal(rig), seconds, "{departures} departures");
    }
}

#[test]
fn a_burst_that_fits_the_max_wait_is_served_whole() {
    let mut rig = rig();
    rig.add(0, 90, 100);
    assert_eq!(rig.run(10_000), [9_000, 0]);
}

#[test]
fn a_request_that_spills_over_shortens_no_wait() {
    let mut rig = rig();
    rig.add(0, 90, 100);
    rig.timing.max_wait_ms = 0;
    rig.add(0, 1, 100);
    assert_eq!(rig.run(10_000), [9_000, 0]);
}

#[test]
fn an_overloaded_line_refuses_its_largest_requests_at_once() {
    let mut rig = rig();
    for second in 0..50 {
        if second == 20 {
            rig.dismissed.clear();
            rig.served.clear();
        }
        rig.add(0, 5, 100);
        rig.add(0, 1, 2_000);
        rig.run(1_000);
    }
    assert!(rig.served.len() >= 150, "{:?}", rig.served);
    assert!(
        rig.dismissed.iter().all(|refusal| *refusal == (2_000, Dismissal::Hopeless)),
        "{:?}",
        rig.dismissed
    );
}

#[test]
fn a_large_request_yields_to_small_ones_of_its_overloaded_flow_on_another_node() {
    #[rustfmt::skip]
    let rows = [
        // seconds  class  tokens  is served  why
        (  9,       0,     300,    false,     "it would displace three"),
        (  9,       0,     150,    true,      "it is not much larger"),
        (  9,       1,     300,    true,      "it is of another flow"),
        (  2,       0,     300,    true,      "the other line is not overloaded yet"),
    ];
    for (seconds, class, tokens, is_served, why) in rows {
        let mut busy = rig();
        busy.add(0, 200, 100);
        busy.run(seconds * 1_000);
        // A node reports its first request only while that is blocked.
        let report = loop {
            let report = busy.queue.report(busy.now);
            if report.first.is_some() {
                break report;
            }
            busy.step();
        };

        let mut quiet = rig();
        quiet.queue.receive(1, report, 0, quiet.now);
        quiet.add(class, 1, tokens);
        assert_eq!(!quiet.step().is_empty(), is_served, "{why}");
    }
}
