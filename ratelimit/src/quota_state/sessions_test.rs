//! Ended and superseded sessions: which of them may still send batches, and what is accepted.

use super::command::{Batch, Command, Item, Keep, Target};
use super::edges_test::free;
use super::limits::MAX_SESSIONS;
use super::outcome::{BatchVerdict, ItemResponse, Outcome, Rejected, UnfinishedSession, Verdict};
use super::quota_state_test::{Harness, ask, budget, name, report};
use super::*;
use crate::window::Window;

fn open(harness: &mut Harness, node: u64, incarnation: u64) -> (SessionId, Vec<UnfinishedSession>) {
    let outcome = harness.apply(10, &Command::OpenSession { node: NodeId(node), incarnation });
    let Outcome::SessionOpened { session, earlier } = outcome else { panic!("{outcome:?}") };
    (session, earlier)
}

fn row(requests: u64) -> (RowKey, Row) {
    let key = RowKey { consumer: "c".into(), model: "m".into(), backend: "d/b".into(), hour: 0 };
    (key, Row { requests, ..Row::default() })
}

fn requests(harness: &Harness) -> u64 {
    harness.quota_state.rows().rows().map(|(_, row)| row.requests).sum()
}

fn batch(session: SessionId, sequence: u64, items: Vec<Item>) -> Batch {
    Batch { session, sequence, items, rows: vec![row(1)] }
}

#[test]
fn superseded_session_settles_but_gets_no_grants() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 2);
    let lease = harness.ask(0, 1, 40, 40).lease;
    let (newer, earlier) = open(&mut harness, 1, 2);
    assert_eq!(earlier.len(), 1);

    // This batch was sent before the restart.
    let late = batch(
        SessionId(1),
        2,
        vec![Item { want: 20, need: 20, ..report(lease, 30, 0, 0) }, ask(Target::Current(name()), 20, 20)],
    );
    let response = harness.batch(11, late);
    assert_eq!(response.verdict, BatchVerdict::Applied);
    for item in &response.items {
        let ItemResponse::Lease(state) = item else { panic!("a lease was expected: {item:?}") };
        assert_eq!(state.verdict, Verdict::Exhausted { until: Timestamp::NEVER }, "{state:?}");
    }
    let view = harness.quota_state.bucket(&name(), Timestamp(0)).expect("open");
    assert_eq!((view.spent, view.outstanding), (30, 10), "what it spent is spent, and it got no more");
    assert_eq!(requests(&harness), 1, "what it says of finished requests counts");
    let fenced = |session| {
        let one = harness.quota_state.sessions().find(|(id, ..)| *id == session);
        one.is_some_and(|(.., fenced)| fenced)
    };
    assert_eq!((fenced(SessionId(1)), fenced(newer)), (true, false), "nobody waits for it again");
    assert_eq!(
        harness.ask(12, 2, 0, 65).verdict,
        Verdict::Exhausted { until: Timestamp(12_000 + 5_000) },
        "the 10 that it held do not come back by waiting, but when the newer run has told of it"
    );
    assert_eq!(
        harness.ask(12, 2, 0, 75).verdict,
        Verdict::Exhausted { until: Timestamp::NEVER },
        "they would not be enough"
    );
}

#[test]
fn superseded_incarnation_cannot_open_a_session() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let (newer, _) = open(&mut harness, 1, 2);
    assert_eq!(
        harness.apply(11, &Command::OpenSession { node: NodeId(1), incarnation: 1 }),
        Outcome::Rejected(Rejected::OldIncarnation { newest: 2 }),
        "a question that was long on its way: the newer run is not one of its earlier ones"
    );
    let (same, earlier) = open(&mut harness, 1, 2);
    assert_eq!((same, earlier.len()), (newer, 1), "asked twice, the same is named");
}

#[test]
fn forgotten_node_can_settle_after_restart() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let lease = harness.ask(0, 1, 40, 40).lease;
    harness.apply(1, &Command::ForgetNode { node: NodeId(1) });
    assert_eq!(free(&harness, 0), 60, "what it held counts as spent");
    assert_eq!(harness.quota_state.sessions().count(), 0);
    assert_eq!(harness.quota_state.forgotten().collect::<Vec<_>>(), [(SessionId(1), NodeId(1), 1, 1)]);

    let (_, earlier) = open(&mut harness, 1, 2);
    let summary: Vec<_> =
        earlier.iter().map(|one| (one.session, one.last_sequence, one.leases.len())).collect();
    assert_eq!(summary, [(SessionId(1), 1, 0)], "the next run settles it");
    let mut items = vec![report(lease, 30, 0, 10)];
    items.push(Item { overrun: 7, keep: Keep::Close, ..ask(Target::Current(name()), 0, 0) });
    let response = harness.batch(12, batch(SessionId(1), 2, items.clone()));
    assert_eq!(response.items, [ItemResponse::Rejected(Rejected::UnknownLease), ItemResponse::Closed]);
    assert_eq!(harness.batch(13, batch(SessionId(1), 2, items)), response, "once");
    assert_eq!(
        (requests(&harness), free(&harness, 0)),
        (1, 53),
        "the row, and what was spent without a lease"
    );
    assert_eq!(harness.apply(14, &Command::CloseSession { session: SessionId(1) }), Outcome::Done);
    assert_eq!((harness.quota_state.forgotten().count(), open(&mut harness, 1, 2).1.len()), (0, 0));
}

#[test]
fn running_forgotten_node_needs_a_new_session() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    harness.apply(1, &Command::ForgetNode { node: NodeId(1) });
    let refused = harness.batch(2, batch(SessionId(1), 1, Vec::new()));
    assert_eq!(refused.verdict, BatchVerdict::NoSession, "its process runs on: another session, please");
    let (other, earlier) = open(&mut harness, 1, 2);
    assert!(earlier.is_empty(), "it takes along what it has to tell");
    let copy = harness.batch(3, batch(SessionId(1), 1, Vec::new()));
    assert_eq!(copy.verdict, BatchVerdict::NoSession, "a second copy that was long on its way");
    assert_eq!(requests(&harness), 0);
    assert_eq!(harness.batch(4, batch(other, 1, Vec::new())).verdict, BatchVerdict::Applied);
    assert_eq!(requests(&harness), 1, "the row that was refused, under the new name");
}

#[test]
fn forgotten_sessions_are_evicted_at_capacity() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 0);
    let mut quota_state = std::mem::replace(&mut harness.quota_state, QuotaState::new(1));
    for node in 0..MAX_SESSIONS as u64 {
        quota_state.apply(&Command::OpenSession { node: NodeId(node), incarnation: 1 }, Timestamp(0));
    }
    let another = Command::OpenSession { node: NodeId(u64::MAX), incarnation: 1 };
    let full = Outcome::Rejected(Rejected::full("sessions", MAX_SESSIONS));
    assert_eq!(quota_state.apply(&another, Timestamp(1)).outcome, full);
    for node in [7, 5] {
        quota_state.apply(&Command::ForgetNode { node: NodeId(node) }, Timestamp(1));
    }
    assert!(matches!(quota_state.apply(&another, Timestamp(1)).outcome, Outcome::SessionOpened { .. }));
    let left: Vec<_> = quota_state.forgotten().map(|(_, node, ..)| node).collect();
    assert_eq!(left, [NodeId(7)], "the oldest goes first");
}

#[test]
fn leases_are_found_by_their_session() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 2);
    harness.ask(0, 1, 10, 10);
    harness.ask(0, 2, 10, 10);
    harness.send(0, 1, ask(Target::Current(name()), 0, 5));
    let (_, earlier) = open(&mut harness, 1, 2);
    let granted: Vec<_> = earlier[0].leases.iter().map(|lease| lease.granted).collect();
    assert_eq!(granted, [10, 5]);
    harness.apply(11, &Command::CloseSession { session: SessionId(1) });
    let view = harness.quota_state.bucket(&name(), Timestamp(0)).expect("open");
    assert_eq!((view.forfeited, view.outstanding), (15, 10), "and only its own");
}
