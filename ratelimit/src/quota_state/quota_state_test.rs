//! Step-by-step quota state tests. Each table row holds a command, its response and the reason.

use super::command::{Batch, BucketAdjustment, Item, Keep, LeaseId, Target};
use super::limits::MAX_BATCHES_IN_FLIGHT;
use super::outcome::{
    BatchResponse, BatchVerdict, Field, ItemResponse, LeaseState, NotificationReason, Rejected, Verdict,
};
use super::*;
use crate::budget::{BucketName, Enforcement, Key, OnExhausted};
use crate::selector::BudgetSelector;
use crate::unit::{Amount, Unit};
use crate::window::{Fixed, Period, Rolling, Window};
use crate::wire::snapshot::{Reader, Writer};

pub(crate) fn budget(limit: Amount, window: Window) -> Budget {
    Budget {
        name: "b".to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit: Unit::TotalTokens,
        limit,
        window,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    }
}

pub(crate) fn minute() -> Window {
    Window::Fixed(Fixed { every: Period::Minute, zone: "UTC".to_owned(), boundaries: Vec::new() })
}

pub(super) fn name() -> BucketName {
    BucketName { budget: BudgetId(1), key: Key::default() }
}

/// A quota state and the batch sequence number of each node.
pub(super) struct Harness {
    pub(super) quota_state: QuotaState,
    sequences: Vec<u64>,
    pub(super) notifications: Vec<(SessionId, NotificationReason)>,
    known: BTreeMap<u32, (Timestamp, Item)>,
}

impl Harness {
    pub(super) fn new(budget: Budget, nodes: u32) -> Self {
        let mut harness = Self {
            quota_state: QuotaState::new(7),
            sequences: vec![0; nodes as usize + 1],
            notifications: Vec::new(),
            known: BTreeMap::new(),
        };
        harness.apply(0, &Command::SetBudget(Box::new(budget)));
        for node in 1..=nodes {
            harness.apply(0, &Command::OpenSession { node: NodeId(node.into()), incarnation: 1 });
        }
        harness
    }

    pub(super) fn apply(&mut self, at_s: u64, command: &Command) -> Outcome {
        let applied = self.quota_state.apply(command, Timestamp(at_s * 1000));
        assert_eq!(self.quota_state.check(), Ok(()), "after {command:?}");
        assert_eq!(
            restored(&self.quota_state),
            written(&self.quota_state),
            "a snapshot gives the same bytes back"
        );
        self.notifications = applied
            .notifications
            .iter()
            .map(|notification| (notification.session, notification.reason))
            .collect();
        applied.outcome
    }

    pub(super) fn send(&mut self, at_s: u64, node: u32, item: Item) -> ItemResponse {
        self.sequences[node as usize] += 1;
        let sequence = self.sequences[node as usize];
        let batch = Batch { session: SessionId(node), sequence, items: vec![item], rows: Vec::new() };
        let sent = batch.items[0].clone();
        let mut response = self.batch(at_s, batch);
        assert_eq!(response.verdict, BatchVerdict::Applied);
        let response = response.items.remove(0);
        self.remember(node, sent, &response);
        response
    }

    /// Tracks each node's latest lease and the last item sent for it.
    fn remember(&mut self, node: u32, sent: Item, response: &ItemResponse) {
        match response {
            ItemResponse::Lease(state)
                if !self.known.contains_key(&node) || sent.target != Target::Lease(state.lease) =>
            {
                let sent = Item { target: Target::Lease(state.lease), ..sent };
                self.known.insert(node, (state.window.end, sent));
            }
            ItemResponse::Lease(state) => {
                let known = self.known.get_mut(&node).filter(|(_, known)| known.target == sent.target);
                if let Some(known) = known {
                    *known = (state.window.end, sent);
                }
            }
            ItemResponse::Closed => self.known.retain(|_, (_, known)| known.target != sent.target),
            ItemResponse::Rejected(_) => {}
        }
    }

    /// Sends many items in one batch without tracking their leases.
    pub(super) fn send_all(&mut self, at_s: u64, node: u32, items: Vec<Item>) {
        self.sequences[node as usize] += 1;
        let sequence = self.sequences[node as usize];
        let batch = Batch { session: SessionId(node), sequence, items, rows: Vec::new() };
        assert_eq!(self.batch(at_s, batch).verdict, BatchVerdict::Applied);
    }

    /// Sends an item and expects the lease to stay open.
    pub(super) fn lease(&mut self, at_s: u64, node: u32, item: Item) -> LeaseState {
        let response = self.send(at_s, node, item);
        let ItemResponse::Lease(state) = response else { panic!("a lease was expected, got {response:?}") };
        state
    }

    pub(super) fn batch(&mut self, at_s: u64, batch: Batch) -> BatchResponse {
        let outcome = self.apply(at_s, &Command::Batches(vec![batch]));
        let Outcome::Answers(mut responses) = outcome else {
            panic!("answers were expected, got {outcome:?}")
        };
        responses.remove(0)
    }

    pub(super) fn ask(&mut self, at_s: u64, node: u32, want: Amount, need: Amount) -> LeaseState {
        let now = self.quota_state.now().max(Timestamp(at_s * 1000));
        let item = match self.known.get(&node) {
            Some((end, known)) if *end > now => Item { want, need, ..known.clone() },
            Some(_) | None => ask(Target::Current(name()), want, need),
        };
        self.lease(at_s, node, item)
    }
}

pub(super) fn written(quota_state: &QuotaState) -> Vec<u8> {
    let mut writer = Writer::begin([1; 16], Vec::new()).expect("memory can be written");
    quota_state.write(&mut writer).expect("memory can be written");
    writer.finish().expect("memory can be written")
}

fn restored(quota_state: &QuotaState) -> Vec<u8> {
    let bytes = written(quota_state);
    let mut reader = Reader::begin(bytes.as_slice()).expect("a header");
    written(&QuotaState::read(&mut reader, 99).expect("what was written"))
}

pub(super) fn ask(target: Target, want: Amount, need: Amount) -> Item {
    Item { target, want, need, settled: 0, overrun: 0, returned: 0, idle: 0, keep: Keep::Open }
}

pub(super) fn report(lease: LeaseId, settled: Amount, overrun: Amount, returned: Amount) -> Item {
    Item {
        target: Target::Lease(lease),
        want: 0,
        need: 0,
        settled,
        overrun,
        returned,
        idle: 0,
        keep: Keep::Open,
    }
}

pub(super) fn until(at_s: u64) -> Verdict {
    Verdict::Exhausted { until: Timestamp(at_s * 1000) }
}

#[test]
fn leases_are_shares_of_the_remaining_budget() {
    let mut harness = Harness::new(budget(100, minute()), 3);
    #[rustfmt::skip]
    let steps = [
        // at, node, want, need, granted in all, verdict,                         why
        ( 0,  1,      60,   10,  50, Verdict::Granted,                            "half of what is left, not the wish"),
        ( 1,  2,      60,   10,  62, Verdict::Granted,                            "its share is smaller than its need: 12 of 50, then"),
        ( 2,  3,      60,   45,   0, Verdict::Wait,                               "38 are left: the others are asked first"),
        ( 3,  3,       0,   38,  38, Verdict::Granted,                            "the rest"),
        ( 4,  3,       0,  101,  38, Verdict::TooLarge { limit: 100 },            "never, not later"),
    ];
    let mut granted = 0;
    for (at, node, want, need, total, verdict, why) in steps {
        let state = harness.ask(at, node, want, need);
        if node == 2 {
            granted = state.granted;
            assert_eq!((50 + granted, state.verdict), (total, verdict), "{why}");
            continue;
        }
        assert_eq!((state.granted, state.verdict), (total, verdict), "{why}");
    }
    let view = harness.quota_state.bucket(&name(), Timestamp(0)).expect("open");
    assert_eq!((view.outstanding, view.free), (100, 0));
    assert_eq!(granted, 12);
}

#[test]
fn a_refusal_is_final_only_after_a_recall() {
    let mut harness = Harness::new(budget(100, minute()), 2);
    let first = harness.ask(0, 1, 0, 100);
    assert_eq!(harness.ask(1, 2, 0, 30).verdict, Verdict::Wait);
    assert_eq!(
        harness.notifications,
        [(SessionId(1), NotificationReason::Recalled)],
        "node 1 is asked for what it does not need"
    );

    harness.send(2, 1, report(first.lease, 20, 0, 40));
    assert_eq!(
        harness.notifications,
        [(SessionId(2), NotificationReason::Changed)],
        "40 came back, 30 were needed"
    );
    assert_eq!(harness.ask(2, 2, 0, 30).granted, 30);
    assert_eq!(harness.ask(2, 2, 0, 30).verdict, Verdict::Held, "node 1 kept what it needs just now");
    harness.send(2, 1, report(first.lease, 60, 0, 40));
    let second = harness.ask(2, 2, 0, 0).lease;
    harness.send(3, 2, report(second, 30, 0, 0));
    assert_eq!(
        harness.ask(3, 2, 0, 30).verdict,
        until(60),
        "all but 10 are spent, and nobody holds anything"
    );
    assert_eq!(harness.ask(60, 2, 0, 30).verdict, Verdict::Granted, "a new window is whole again");
    assert_eq!(
        harness.ask(59, 2, 0, 30).window.start,
        Timestamp(60_000),
        "a stamp that is late is read as 60"
    );
}

#[test]
fn a_batch_is_applied_once() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let row = Row { requests: 1, ..Row::default() };
    let key = RowKey { consumer: "c".into(), model: "m".into(), backend: "d/b".into(), hour: 0 };
    let batch = |sequence| Batch {
        session: SessionId(1),
        sequence,
        items: vec![ask(Target::Current(name()), 0, 10)],
        rows: vec![(key.clone(), row)],
    };
    let first = harness.batch(0, batch(1));
    assert_eq!(harness.batch(5, batch(1)), first, "the same answer, with its old time");
    assert_eq!(harness.batch(6, batch(3)).verdict, BatchVerdict::OutOfSequence { expected: 2 });
    assert_eq!(harness.batch(6, batch(2)).verdict, BatchVerdict::Applied);
    assert_eq!(harness.batch(7, batch(1)), first, "it may still be in flight");

    let last = MAX_BATCHES_IN_FLIGHT as u64 + 1;
    for sequence in 3..=last {
        assert_eq!(harness.batch(7, batch(sequence)).verdict, BatchVerdict::Applied);
    }
    let long_answered = harness.batch(7, batch(1));
    assert_eq!(long_answered.verdict, BatchVerdict::OutOfSequence { expected: last + 1 });
    let requests: u64 = harness.quota_state.rows().rows().map(|(_, row)| row.requests).sum();
    assert_eq!(requests, last);
    let stranger = Batch { session: SessionId(9), sequence: 1, ..Batch::default() };
    assert_eq!(harness.batch(8, stranger).verdict, BatchVerdict::NoSession);
}

#[test]
fn impossible_totals_are_rejected_atomically() {
    let mut harness = Harness::new(budget(100, minute()), 2);
    let lease = harness.ask(0, 1, 0, 50).lease;
    harness.send(1, 1, report(lease, 20, 0, 10));
    let stale = LeaseId { generation: lease.generation + 1, ..lease };
    #[rustfmt::skip]
    let steps = [
        (1, report(lease, 19, 0, 10), "settled runs backwards"),
        (1, report(lease, 20, 0, 9),  "returned runs backwards"),
        (1, report(lease, 41, 0, 10), "more than was granted"),
        (1, report(lease, u64::MAX, 0, u64::MAX), "sums that overflow"),
        (1, report(lease, 20, u64::MAX, 10), "an overrun beyond all sense"),
        (2, report(lease, 20, 0, 10), "another's lease"),
        (1, report(stale, 20, 0, 10), "a lease of an earlier time"),
    ];
    let before = harness.quota_state.bucket(&name(), Timestamp(0));
    for (node, item, why) in steps {
        assert!(matches!(harness.send(2, node, item), ItemResponse::Rejected(_)), "{why}");
        assert_eq!(harness.quota_state.bucket(&name(), Timestamp(0)), before, "{why}");
    }
}

#[test]
fn what_a_lease_pays_for_is_charged_to_its_window() {
    let mut harness = Harness::new(budget(100, minute()), 2);
    let old = harness.ask(59, 1, 0, 80);
    let new = harness.ask(60, 1, 0, 80);
    assert_ne!(old.lease, new.lease);
    harness.send(61, 1, report(old.lease, 80, 0, 0));
    let spent = |harness: &Harness, start| {
        harness.quota_state.bucket(&name(), Timestamp(start)).map(|view| view.spent)
    };
    assert_eq!((spent(&harness, 0), spent(&harness, 60_000)), (Some(80), Some(0)));
    harness.apply(61, &Command::Tick);
    assert_eq!(spent(&harness, 0), Some(80), "held open by its lease");
    let last = Item { keep: Keep::Close, ..report(old.lease, 80, 0, 0) };
    assert_eq!(harness.send(62, 1, last), ItemResponse::Closed);
    assert_eq!(spent(&harness, 0), None);
    let (_, closed) = harness.quota_state.closed(BudgetId(1));
    assert_eq!(closed.iter().map(|one| (one.window.start.0, one.spent)).collect::<Vec<_>>(), [(0, 80)]);
}

#[test]
fn silent_node_is_not_awaited_and_keeps_its_lease() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 2);
    let lease = harness.ask(0, 1, 0, 70).lease;
    assert_eq!(harness.ask(1, 2, 0, 50).verdict, Verdict::Wait);
    harness.apply(32, &Command::Tick);
    assert_eq!(
        harness.ask(33, 2, 0, 50).verdict,
        Verdict::Exhausted { until: Timestamp(38_000) },
        "what it holds may be spent, or come back with it: look again"
    );
    harness.send(40, 1, report(lease, 10, 0, 60));
    assert_eq!(harness.notifications, [(SessionId(2), NotificationReason::Changed)], "it was only cut off");
    assert_eq!(harness.ask(41, 2, 0, 50).granted, 50);

    harness.apply(50, &Command::ForgetNode { node: NodeId(2) });
    let view = harness.quota_state.bucket(&name(), Timestamp(0)).expect("open");
    assert_eq!((view.spent, view.forfeited, view.free), (60, 50, 40), "forfeits count as spent");
    assert_eq!(
        harness.apply(51, &Command::OpenSession { node: NodeId(2), incarnation: 1 }),
        Outcome::Rejected(Rejected::OldIncarnation { newest: 1 })
    );
}

#[test]
fn rolling_bucket_view_includes_future_refill() {
    let mut harness = Harness::new(budget(100, Window::Rolling(Rolling { period_ms: 1_000, burst: 30 })), 1);
    let lease = harness.ask(0, 1, 0, 30).lease;
    harness.send(0, 1, report(lease, 30, 0, 0));
    #[rustfmt::skip]
    let rows = [
        // at, free, whole, why
        (  0,  0, 300, "all is spent"),
        (105, 10, 300, "10.5 came back"),
        (400, 30, 400, "full: whole already"),
    ];
    for (at, free, whole, why) in rows {
        let view = harness.quota_state.bucket_at(&name(), Timestamp(0), Timestamp(at)).expect("open");
        assert_eq!((view.free, view.full_at), (free, Timestamp(whole)), "{why}");
    }
}

#[test]
fn limits_can_change_with_outstanding_leases() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 2);
    let lease = harness.ask(0, 1, 0, 90).lease;
    harness.apply(1, &Command::SetBudget(Box::new(budget(50, Window::Lifetime))));
    assert_eq!(harness.notifications, [(SessionId(1), NotificationReason::Recalled)]);
    let free = |harness: &Harness| harness.quota_state.bucket(&name(), Timestamp(0)).map(|view| view.free);
    assert_eq!(free(&harness), Some(-40));
    assert_eq!(harness.ask(2, 2, 0, 1).verdict, Verdict::Wait, "down below what is out: grants stop");
    let recalled = |harness: &Harness| harness.quota_state.recalled(SessionId(1)).len();
    assert_eq!(recalled(&harness), 1, "a disconnected node gets the recall on reconnect");
    harness.send(3, 1, report(lease, 60, 0, 30));
    assert_eq!(recalled(&harness), 0, "it has answered");
    assert_eq!(free(&harness), Some(-10), "down below what is spent is legal");
    assert_eq!(harness.ask(4, 2, 0, 1).verdict, Verdict::Exhausted { until: Timestamp::NEVER });
    harness.apply(5, &Command::SetBudget(Box::new(budget(80, Window::Lifetime))));
    assert_eq!(
        harness.notifications,
        [(SessionId(2), NotificationReason::Changed)],
        "a raise notifies refused sessions"
    );
    assert_eq!(harness.ask(6, 2, 0, 20).granted, 20);
    let other_unit = Budget { unit: Unit::Cost, ..budget(80, Window::Lifetime) };
    assert!(matches!(harness.apply(7, &Command::SetBudget(Box::new(other_unit))), Outcome::Rejected(_)));
    let week = budget(80, Window::Rolling(Rolling { period_ms: 1, burst: 1 }));
    assert!(matches!(harness.apply(7, &Command::SetBudget(Box::new(week))), Outcome::Rejected(_)));

    harness.apply(8, &Command::DeleteBudget { name: "b".to_owned() });
    let last = Item { keep: Keep::Close, ..report(lease, 60, 0, 30) };
    assert_eq!(harness.send(9, 1, last), ItemResponse::Closed, "leases of a deleted budget still settle");
    assert_eq!(
        harness.send(9, 2, ask(Target::Current(name()), 0, 1)),
        ItemResponse::Rejected(Rejected::UnknownBudget)
    );
    assert_eq!(harness.quota_state.total_spent(BudgetId(1)), 60);
}

#[test]
fn ended_window_or_deleted_budget_sends_no_notifications() {
    let cases = [
        (60, false, until(60), "the window is over"),
        (1, true, Verdict::NotKept, "the budget is deleted"),
        (60, true, Verdict::NotKept, "both"),
    ];
    for (at_s, deletes, verdict, why) in cases {
        let mut harness = Harness::new(budget(100, minute()), 1);
        let lease = harness.ask(0, 1, 0, 60).lease;
        if deletes {
            harness.apply(at_s, &Command::DeleteBudget { name: "b".to_owned() });
        }
        let asks = Item { need: 5, ..report(lease, 60, 0, 0) };
        let ItemResponse::Lease(state) = harness.send(at_s, 1, asks) else { panic!("a lease") };
        assert_eq!(state.verdict, verdict, "{why}");
        assert_eq!(harness.notifications, [], "40 are free, and stay so: {why}");
    }
}

#[test]
fn overruns_are_covered_or_carried_forward() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let lease = harness.ask(0, 1, 0, 60).lease;
    let ItemResponse::Lease(state) = harness.send(1, 1, report(lease, 60, 30, 0)) else { panic!("a lease") };
    assert_eq!(state.covered, 30, "40 were free");
    let ItemResponse::Lease(state) = harness.send(2, 1, report(lease, 60, 55, 0)) else { panic!("a lease") };
    assert_eq!(state.covered, 40, "15 are a debt");
    harness.send(3, 1, Item { keep: Keep::Close, ..report(lease, 60, 55, 0) });
    harness.apply(60, &Command::Tick);
    assert_eq!(harness.ask(61, 1, 0, 86).verdict, Verdict::TooLarge { limit: 85 }, "the next window pays it");
}

#[test]
fn allowance_spent_without_a_lease_is_reported_by_bucket() {
    let mut harness = Harness::new(budget(100, minute()), 1);
    let item = |overrun, keep| Item { overrun, keep, ..ask(Target::Current(name()), 0, 0) };
    assert_eq!(harness.send(0, 1, item(30, Keep::Close)), ItemResponse::Closed);
    assert_eq!(harness.quota_state.bucket(&name(), Timestamp(0)).map(|view| view.spent), Some(30));
    let ItemResponse::Lease(state) = harness.send(1, 1, item(30, Keep::Open)) else { panic!("a lease") };
    assert_eq!(state.covered, 30, "another lease has totals of its own");
    let backwards = harness.send(2, 1, report(state.lease, 0, 0, 0));
    assert!(matches!(backwards, ItemResponse::Rejected(Rejected::Impossible { field: Field::Overrun, .. })));
}

#[test]
fn idle_amount_decides_between_too_large_and_held() {
    let mut harness = Harness::new(budget(100, minute()), 2);
    let lease = harness.ask(0, 1, 0, 60).lease;
    let ask = |need, idle| Item { need, idle, ..report(lease, 0, 0, 0) };
    #[rustfmt::skip]
    let steps = [
        // need, idle, verdict,                             why
        (    41,   60, Verdict::TooLarge { limit: 100 },    "101 are more than there ever are, though it has 60 of them"),
        (    41,   59, Verdict::Held,                       "100 in all: what its one request holds is lacking"),
        (    60,    0, Verdict::Held,                       "its own requests will end"),
    ];
    for (need, idle, verdict, why) in steps {
        let ItemResponse::Lease(state) = harness.send(1, 1, ask(need, idle)) else { panic!("{why}") };
        assert_eq!(state.verdict, verdict, "{why}");
    }
    harness.send(2, 1, report(lease, 30, 0, 0));
    assert_eq!(
        harness.ask(2, 2, 0, 71).verdict,
        until(60),
        "70 are not spent: nobody need be asked for them"
    );
    assert_eq!(harness.notifications, []);
    assert_eq!(harness.ask(2, 2, 0, 70).verdict, Verdict::Wait);
}

#[test]
fn unused_bucket_leaves_no_record() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    let lease = harness.ask(0, 1, 0, 50).lease;
    assert_eq!(
        harness.send(1, 1, Item { keep: Keep::Close, ..report(lease, 0, 0, 50) }),
        ItemResponse::Closed
    );
    assert_eq!(
        (harness.quota_state.buckets().count(), harness.quota_state.closed(BudgetId(1)).1.len()),
        (0, 0)
    );
}

#[test]
fn adjustments_are_idempotent() {
    let mut harness = Harness::new(budget(100, Window::Lifetime), 1);
    harness.ask(0, 1, 0, 100);
    assert_eq!(harness.ask(1, 1, 0, 5).verdict, Verdict::Held);
    let entry = |amount| {
        Command::Adjust(Box::new(Adjustment {
            id: "credit-1".to_owned(),
            by: "ops".to_owned(),
            reason: "goodwill".to_owned(),
            buckets: vec![BucketAdjustment { bucket: name(), window: None, amount }],
            rows: Vec::new(),
        }))
    };
    assert_eq!(harness.apply(2, &entry(10)), Outcome::Done);
    assert_eq!(harness.notifications, [(SessionId(1), NotificationReason::Changed)]);
    assert_eq!(harness.apply(3, &entry(10)), Outcome::Done);
    let view = harness.quota_state.bucket(&name(), Timestamp(0)).expect("open");
    assert_eq!((view.allowed, view.adjusted, harness.quota_state.adjustments().count()), (110, 10, 1));
    let Command::Adjust(mut wrong) = entry(i64::MAX) else { unreachable!() };
    wrong.id = "credit-2".to_owned();
    assert!(matches!(harness.apply(4, &Command::Adjust(wrong)), Outcome::Rejected(_)), "beyond all sense");
}

#[test]
fn rolling_window_refills_at_its_rate() {
    let window = Window::Rolling(Rolling { period_ms: 60_000, burst: 60 });
    let mut harness = Harness::new(budget(60, window), 1);
    let lease = harness.ask(0, 1, 0, 60).lease;
    harness.send(0, 1, report(lease, 60, 0, 0));
    assert_eq!(harness.ask(0, 1, 0, 5).verdict, until(5), "one a second");
    assert_eq!(harness.ask(5, 1, 0, 5).verdict, Verdict::Granted);
    assert_eq!(harness.ask(5, 1, 0, 61).verdict, Verdict::TooLarge { limit: 60 }, "more than the burst");
    harness.send(6, 1, Item { keep: Keep::Close, ..report(lease, 65, 0, 0) });
    assert_eq!(harness.quota_state.buckets().count(), 1);
    harness.apply(100, &Command::Tick);
    assert_eq!(harness.quota_state.buckets().count(), 0, "full again: as if it had never been opened");
    assert_eq!(harness.quota_state.total_spent(BudgetId(1)), 65);
}
