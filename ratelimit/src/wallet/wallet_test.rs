//! The wallet against a minimal quota state: table tests, and random walks that check invariant I2 (avail + held +
//! spent = granted - returned, per lease) after every step.

use std::collections::BTreeMap;

use super::*;
use crate::budget::{BudgetId, Enforcement, Key};
use crate::quota_state::command::{Item, Keep, LeaseId, Target};
use crate::quota_state::outcome::{BatchVerdict, ItemResponse, LeaseState, Rejected, Verdict};
use crate::quota_state::rows::{Row, RowKey};
use crate::time::{Span, Timestamp};
use crate::unit::{Amount, Unit};

const SESSION: SessionId = SessionId(7);
const START: u64 = 1_700_000_000_000;

/// One lease as the quota state knows it.
#[derive(Clone, Debug, Default)]
struct Lease {
    bucket: Option<(BucketName, Timestamp)>,
    granted: Amount,
    settled: Amount,
    overrun: Amount,
    returned: Amount,
    closed: bool,
}

/// A minimal quota state with one limit, one window length and one session.
struct SmallQuotaState {
    limit: Amount,
    window_ms: u64,
    leases: Vec<Lease>,
    applied: u64,
    last: Option<BatchResponse>,
    rows: BTreeMap<RowKey, Row>,
    recall: bool,
}

impl SmallQuotaState {
    fn new(limit: Amount, window_ms: u64) -> Self {
        let leases = Vec::new();
        let rows = BTreeMap::new();
        Self { limit, window_ms, leases, applied: 0, last: None, rows, recall: false }
    }

    fn window(&self, at: Timestamp) -> Span {
        if self.window_ms == 0 {
            return Span::ALWAYS;
        }
        let start = Timestamp(at.0 - at.0 % self.window_ms);
        Span { start, end: start.plus(self.window_ms) }
    }

    fn used(&self, bucket: &(BucketName, Timestamp)) -> Amount {
        let of_bucket = self.leases.iter().filter(|lease| lease.bucket.as_ref() == Some(bucket));
        of_bucket.map(|lease| lease.granted - lease.returned + lease.overrun).sum()
    }

    fn apply(&mut self, batch: &Batch, at: Timestamp) -> BatchResponse {
        let response =
            |verdict, items| BatchResponse { session: SESSION, sequence: batch.sequence, at, verdict, items };
        if let Some(last) = self.last.as_ref().filter(|last| last.sequence == batch.sequence) {
            return last.clone();
        }
        assert_eq!(batch.sequence, self.applied + 1, "one batch after the other");
        for (key, row) in &batch.rows {
            self.rows.entry(key.clone()).or_default().merge(row);
        }
        let items = batch.items.iter().map(|item| self.item(item, at)).collect();
        self.applied += 1;
        self.last = Some(response(BatchVerdict::Applied, items));
        self.last.clone().expect("just set")
    }

    fn item(&mut self, item: &Item, at: Timestamp) -> ItemResponse {
        let index = match &item.target {
            Target::Lease(id) => id.index as usize,
            Target::Current(name) => self.lease_of(name, self.window(at).start),
            Target::Share { .. } | Target::Ahead { .. } => panic!("these tests use no shares"),
            Target::Next(_) if self.window_ms == 0 => return ItemResponse::Rejected(Rejected::NoWindow),
            Target::Next(name) => self.lease_of(name, self.window(at).end),
        };
        let is_named = matches!(item.target, Target::Lease(_));
        let lease = &mut self.leases[index];
        assert!(!lease.closed, "nothing is said of a closed lease: {item:?}");
        if is_named {
            let grows = item.settled >= lease.settled && item.returned >= lease.returned;
            assert!(grows && item.overrun >= lease.overrun, "totals only grow: {item:?} after {lease:?}");
            assert!(item.settled + item.returned <= lease.granted, "no more than was granted: {item:?}");
            lease.settled = item.settled;
            lease.returned = item.returned;
            lease.overrun = item.overrun;
        } else {
            assert_eq!((item.settled, item.overrun, item.returned), (0, 0, 0), "a name has no totals");
        }
        if item.keep == Keep::Close {
            assert_eq!(
                lease.settled + lease.returned,
                lease.granted,
                "nothing is held of a lease that closes"
            );
            lease.closed = true;
            return ItemResponse::Closed;
        }
        self.grant(index, item, at)
    }

    fn grant(&mut self, index: usize, item: &Item, at: Timestamp) -> ItemResponse {
        let bucket = self.leases[index].bucket.clone().expect("leases have buckets");
        let free = self.limit.saturating_sub(self.used(&bucket));
        let window = self.window(bucket.1);
        let amount = item.want.max(item.need).min(item.need.max(free / 2)).min(free);
        let verdict = if item.need > self.limit {
            Verdict::TooLarge { limit: self.limit }
        } else if item.need > free || item.need > 0 && at >= window.end {
            Verdict::Exhausted { until: window.end }
        } else {
            self.leases[index].granted += amount;
            Verdict::Granted
        };
        let lease = LeaseId { index: u32::try_from(index).unwrap(), generation: 1 };
        let granted = self.leases[index].granted;
        let covered = 0;
        let recalled = self.recall;
        let scarce = false;
        ItemResponse::Lease(LeaseState { lease, window, granted, covered, verdict, recalled, scarce })
    }

    fn lease_of(&mut self, name: &BucketName, start: Timestamp) -> usize {
        let bucket = Some((name.clone(), start));
        let known = self.leases.iter().position(|lease| lease.bucket == bucket && !lease.closed);
        known.unwrap_or_else(|| {
            self.leases.push(Lease { bucket, ..Lease::default() });
            self.leases.len() - 1
        })
    }
}

/// A wallet, its quota state, and the time.
struct Harness {
    wallet: Arc<Wallet>,
    quota_state: SmallQuotaState,
    now: u64,
    woken: Vec<WaitResult>,
}

impl Harness {
    fn new(limit: Amount, window_ms: u64) -> Self {
        let wallet = Wallet::new(SESSION);
        Self { wallet, quota_state: SmallQuotaState::new(limit, window_ms), now: 1_000, woken: Vec::new() }
    }

    fn now(&self) -> NodeTime {
        NodeTime(self.now)
    }

    fn at(&self) -> Timestamp {
        Timestamp(START + self.now)
    }

    /// Advances time and exchanges one batch with the quota state, if one is due.
    fn advance(&mut self, ms: u64) -> Option<Batch> {
        self.now += ms;
        self.woken.extend(self.wallet.tick(self.now()));
        let batch = self.wallet.poll(self.now())?;
        let response = self.quota_state.apply(&batch, self.at());
        self.woken.extend(self.wallet.handle(&response, self.now()));
        Some(batch)
    }

    /// Reserves one portion, waiting for a lease if necessary.
    fn acquire(
        &mut self,
        local_bucket: &Arc<LocalBucket>,
        amount: Amount,
    ) -> Result<WalletReservation, RefusalReason> {
        let portions = [Portion { local_bucket, amount }];
        match self.wallet.reserve(&portions, self.now()) {
            Ok(hold) => return Ok(hold),
            Err(Refused { reason: RefusalReason::NeedsLease, .. }) => {}
            Err(refused) => return Err(refused.reason),
        }
        match self.wallet.enqueue(&portions, self.now().plus(100), self.now()) {
            Enqueued::Ready(known) => return known.map_err(|refused| refused.reason),
            Enqueued::Pending(_) => {}
        }
        for _ in 0..20 {
            self.advance(5);
            if let Some(woken) = self.woken.pop() {
                return woken.result.map_err(|refused| refused.reason);
            }
        }
        panic!("a request waits past its deadline")
    }
}

fn name(key: &str) -> BucketName {
    BucketName { budget: BudgetId(1), key: Key(key.into()) }
}

fn terms(enforcement: Enforcement, limit: Amount) -> Terms {
    Terms {
        unit: Unit::TotalTokens,
        enforcement,
        limit,
        refill: crate::window::Refill::Rarely,
        idle_ms: None,
        has_slots: false,
        stock_ms: None,
        max_parallel_stock: 0,
    }
}

/// Terms whose first lease is a twentieth of a small limit.
fn per_minute(limit: Amount) -> Terms {
    Terms { refill: crate::window::Refill::EveryMinute, ..terms(Enforcement::Strict, limit) }
}

fn row() -> (RowKey, Row) {
    let text = |text: &str| text.to_owned();
    let key = RowKey { consumer: text("alice"), model: text("gpt"), backend: text("d/o"), hour: 1 };
    (key, Row { requests: 1, ..Row::default() })
}

/// Checks I2 for every lease, and that the held amounts equal the open reservations.
fn check(wallet: &Wallet, holds: &[WalletReservation]) {
    let reporter = wallet.reporter.lock();
    let mut held = reporter.held();
    for portion in
        holds.iter().flat_map(WalletReservation::reserved_portions).filter(|portion| portion.leased > 0)
    {
        let lease = portion.lease.expect("what is leased has a number");
        let Some(left) = held.get_mut(&lease) else {
            panic!("{lease:?} is held, and not known any more");
        };
        *left = left.checked_sub(portion.leased).expect("no more is held than the balance says");
    }
    assert!(held.values().all(|left| *left == 0), "held, and by nobody: {held:?}");
}

#[test]
fn a_lease_is_asked_for_once_and_then_spent_without_asking() {
    let mut sim = Harness::new(1_000, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &per_minute(1_000)).unwrap();
    let first = sim.acquire(&local_bucket, 10).expect("there is plenty");
    assert_eq!(local_bucket.avail(sim.now()), 40, "a first lease is a twentieth of the limit");
    let second = sim.wallet.reserve(&[Portion { local_bucket: &local_bucket, amount: 40 }], sim.now());
    let second = second.expect("it lies on the lease");
    assert_eq!(sim.wallet.stats().held, 50);
    first.settle(&[4], row());
    second.release();
    assert_eq!((local_bucket.avail(sim.now()), sim.wallet.stats().held), (46, 0));
    sim.advance(1_000);
    assert_eq!(sim.quota_state.leases[0].settled, 4);
    assert_eq!(sim.quota_state.rows.values().map(|row| row.requests).sum::<u64>(), 1);
}

#[test]
fn settlement_splits_cost_between_lease_and_overrun() {
    #[rustfmt::skip]
    let cases = [
        // allowance  lease  hold  actual  spent overrun  why
        (  0,         100,   60,   30,     30,   0),   // less: the rest goes back
        (  0,         100,   60,   90,     90,   0),   // more: the lease has it
        (  0,         100,   60,   130,    100,  30),  // more than there is: debt, never forgiven
        (  50,        100,   60,   130,    100,  30),  // the allowance has it
        (  50,        100,   120,  110,    100,  10),  // held from both: the lease pays first
        (  50,        100,   120,  300,    100,  200), // past both
        (  50,        0,     20,   5,      0,    5),   // no lease at all
    ];
    for (allowance, lease, hold, actual, spent, overrun) in cases {
        let balance = balance::Balance::new(allowance);
        balance.lease.grant(lease);
        let taken = balance.take(hold, balance::Usable::Lease).expect("there is enough");
        balance.settle(taken, actual);
        let case = format!("{allowance} {lease} {hold} {actual}");
        assert_eq!((balance.lease.spent(), balance.overrun()), (spent, overrun), "{case}");
        assert_eq!(balance.lease.counters().held(), Some(0), "{case}");
        balance.withdraw_all();
        assert!(balance.is_final(), "{case}");
    }
}

#[test]
fn all_portions_or_none() {
    let mut sim = Harness::new(1_000, 0);
    let rich = sim.wallet.local_bucket(&name("rich"), &per_minute(1_000)).unwrap();
    let poor = sim.wallet.local_bucket(&name("poor"), &per_minute(1_000)).unwrap();
    sim.acquire(&rich, 10).expect("there is plenty").release();
    let portions = [Portion { local_bucket: &rich, amount: 5 }, Portion { local_bucket: &poor, amount: 5 }];
    let refused = sim.wallet.reserve(&portions, sim.now()).unwrap_err();
    assert_eq!(refused, Refused { portion: 1, reason: RefusalReason::NeedsLease });
    assert_eq!((sim.wallet.stats().held, rich.avail(sim.now())), (0, 50), "nothing is held after a refusal");
}

#[test]
fn all_portions_that_lack_something_are_asked_for_in_one_batch() {
    let mut sim = Harness::new(1_000, 0);
    let [other, one, two] = ["other", "one", "two"]
        .map(|key| sim.wallet.local_bucket(&name(key), &terms(Enforcement::Strict, 1_000)).unwrap());
    let deadline = NodeTime(9_000);
    assert!(matches!(
        sim.wallet.enqueue(&[Portion { local_bucket: &other, amount: 5 }], deadline, sim.now()),
        Enqueued::Pending(_)
    ));
    let in_flight = sim.wallet.poll(sim.now()).expect("somebody waits");
    let portions = [Portion { local_bucket: &one, amount: 5 }, Portion { local_bucket: &two, amount: 5 }];
    assert!(matches!(sim.wallet.enqueue(&portions, deadline, sim.now()), Enqueued::Pending(_)));
    sim.now += 5;
    assert!(sim.wallet.tick(sim.now()).is_empty(), "time alone brings nothing");
    let response = sim.quota_state.apply(&in_flight, sim.at());
    sim.wallet.handle(&response, sim.now());
    let batch = sim.wallet.poll(sim.now()).expect("somebody waits");
    let asked: Vec<_> = batch.items.iter().map(|item| (item.target.clone(), item.need)).collect();
    assert_eq!(asked, [(Target::Current(name("one")), 5), (Target::Current(name("two")), 5)]);
}

#[test]
fn refusals_are_remembered_until_something_changes() {
    let mut sim = Harness::new(100, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &terms(Enforcement::Strict, 100)).unwrap();
    let budget = BudgetId(1);
    assert_eq!(sim.acquire(&local_bucket, 101).unwrap_err(), RefusalReason::TooLarge { limit: 100 });
    let again =
        sim.wallet.reserve(&[Portion { local_bucket: &local_bucket, amount: 101 }], sim.now()).unwrap_err();
    assert_eq!(again.reason, RefusalReason::TooLarge { limit: 100 }, "from the cache");
    sim.acquire(&local_bucket, 100).expect("all of it").settle(&[100], row());
    assert!(matches!(sim.acquire(&local_bucket, 1).unwrap_err(), RefusalReason::Exhausted { .. }));
    let before = sim.quota_state.applied;
    for _ in 0..10 {
        let why = sim.acquire(&local_bucket, 1).unwrap_err();
        assert!(matches!(why, RefusalReason::Exhausted { budget: of, .. } if of == budget), "{why:?}");
    }
    assert_eq!(sim.quota_state.applied, before, "nobody was asked");
    sim.quota_state.limit = 200;
    let lease = LeaseId { index: 0, generation: 1 };
    let notification = LeaseNotification {
        session: SESSION,
        lease,
        reason: crate::quota_state::outcome::NotificationReason::Changed,
    };
    sim.wallet.notify(&notification, sim.now());
    sim.acquire(&local_bucket, 1).expect("the limit was raised").release();
}

#[test]
fn enforcement_beyond_the_lease() {
    let mut sim = Harness::new(100, 0);
    let wallet = Arc::clone(&sim.wallet);
    let bounded =
        wallet.local_bucket(&name("b"), &terms(Enforcement::Bounded { per_node: 30 }, 100)).unwrap();
    let shadow = wallet.local_bucket(&name("s"), &terms(Enforcement::Shadow, 100)).unwrap();
    let reserve =
        |local_bucket, amount, now| wallet.reserve(&[Portion { local_bucket, amount }], NodeTime(now));
    let first = reserve(&bounded, 30, 1_000).expect("no lease is needed within the allowance");
    assert_eq!(
        reserve(&bounded, 1, 1_000).unwrap_err().reason,
        RefusalReason::NeedsLease,
        "the allowance is spent"
    );
    reserve(&shadow, 5_000, 1_000).expect("a shadow never refuses").settle(&[5_000], row());
    first.settle(&[30], row());
    sim.advance(1_000);
    sim.advance(1_000);
    sim.advance(1_000);
    let mut overruns: Vec<_> = sim.quota_state.leases.iter().map(|lease| lease.overrun).collect();
    overruns.sort_unstable();
    assert_eq!(overruns, [30, 5_000]);
    let cut_off = sim.now + 31_000;
    assert_eq!(reserve(&bounded, 1, cut_off).unwrap_err().reason, RefusalReason::Unreachable);
    reserve(&shadow, 1, cut_off).expect("not even then").release();
}

#[test]
fn spend_before_the_first_lease_is_attributed_to_it() {
    let mut sim = Harness::new(100, 0);
    let bounded = terms(Enforcement::Bounded { per_node: 30 }, 100);
    let local_bucket = sim.wallet.local_bucket(&name("b"), &bounded).unwrap();
    let hold = sim.wallet.reserve(&[Portion { local_bucket: &local_bucket, amount: 30 }], sim.now());
    let spending = hold.expect("no lease is needed within the allowance").spend(&[20]);
    let leases =
        |spending: &PendingSettlement| spending.portions().map(|portion| portion.lease).collect::<Vec<_>>();
    assert_eq!(leases(&spending), [None]);
    sim.advance(1_000);
    assert!(leases(&spending)[0].is_some(), "the journal would count it under both names");
    spending.record(row());
}

#[test]
fn leases_are_not_spent_when_the_leader_is_silent_for_too_long() {
    let mut sim = Harness::new(1_000, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &terms(Enforcement::Strict, 1_000)).unwrap();
    sim.acquire(&local_bucket, 1).expect("there is plenty").release();
    let sent = sim.now;
    let reserve =
        |at| sim.wallet.reserve(&[Portion { local_bucket: &local_bucket, amount: 1 }], NodeTime(at));
    reserve(sent + 29_999).expect("still valid").release();
    assert_eq!(reserve(sent + 30_000).unwrap_err().reason, RefusalReason::Unreachable);
}

#[test]
fn lost_response_causes_an_identical_resend() {
    let mut sim = Harness::new(1_000, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &per_minute(1_000)).unwrap();
    let asked =
        sim.wallet.enqueue(&[Portion { local_bucket: &local_bucket, amount: 5 }], NodeTime(9_000), sim.now());
    assert!(matches!(asked, Enqueued::Pending(Ticket(1))));
    let first = sim.wallet.poll(sim.now()).expect("somebody waits");
    let lost = sim.quota_state.apply(&first, sim.at());
    assert_eq!(sim.wallet.poll(sim.now().plus(10)), None, "not yet");
    let again = sim.wallet.poll(sim.now().plus(500)).expect("no answer came");
    assert_eq!(again, first);
    let response = sim.quota_state.apply(&again, sim.at());
    assert_eq!(response, lost);
    let woken = sim.wallet.handle(&response, sim.now().plus(500));
    assert!(woken[0].result.is_ok());
    assert_eq!(sim.wallet.handle(&lost, sim.now().plus(500)).len(), 0, "handled once");
    let next = sim.wallet.poll(sim.now().plus(20_000)).expect("a heartbeat is due");
    sim.wallet.handle(&lost, sim.now().plus(20_000));
    let again = sim.wallet.poll(sim.now().plus(21_000));
    assert_eq!(again, Some(next), "the answer to an earlier batch is none to this one");
    assert_eq!(local_bucket.avail(sim.now().plus(500)), 45);
}

#[test]
fn waiters_are_served_in_order_and_time_out() {
    let mut sim = Harness::new(100, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &terms(Enforcement::Strict, 100)).unwrap();
    let ask = |amount, deadline| {
        sim.wallet.enqueue(
            &[Portion { local_bucket: &local_bucket, amount }],
            NodeTime(deadline),
            NodeTime(1_000),
        )
    };
    for (amount, deadline) in [(60, 1_050), (30, 1_020), (10, 1_050)] {
        assert!(matches!(ask(amount, deadline), Enqueued::Pending(_)));
    }
    let late = sim.wallet.tick(NodeTime(1_020));
    assert_eq!(
        (late[0].ticket, late[0].result.as_ref().unwrap_err().reason),
        (Ticket(2), RefusalReason::Unreachable)
    );
    assert_eq!(sim.wallet.stats().waiting, 2);
    sim.advance(25);
    sim.advance(1);
    let served: Vec<_> = sim.woken.iter().map(|woken| (woken.ticket.0, woken.result.is_ok())).collect();
    assert_eq!(served, [(1, true), (3, true)]);
    assert_eq!(sim.wallet.stats().waiting, 0);
}

#[test]
fn reservations_settle_into_their_original_window() {
    let mut sim = Harness::new(1_000, 60_000);
    let start = sim.quota_state.window(sim.at()).end.0 - START;
    let local_bucket = sim.wallet.local_bucket(&name("a"), &terms(Enforcement::Strict, 1_000)).unwrap();
    let old = sim.acquire(&local_bucket, 30).expect("there is plenty");
    while sim.now < start - 1_000 {
        sim.acquire(&local_bucket, 1).expect("there is plenty").settle(&[1], row());
        sim.advance(500);
    }
    assert_eq!(sim.quota_state.leases.len(), 2, "the next window's lease is there before it begins");
    sim.advance(start - sim.now);
    let applied = sim.quota_state.applied;
    let new = sim.wallet.reserve(&[Portion { local_bucket: &local_bucket, amount: 1 }], sim.now());
    let new = new.expect("the new window's lease is spent from the first moment on, without asking");
    assert_eq!(sim.quota_state.applied, applied);
    old.settle(&[20], row());
    new.settle(&[1], row());
    for _ in 0..5 {
        sim.advance(1_000);
    }
    assert!(sim.quota_state.leases[0].closed, "and nothing is left of the old one");
    assert!(sim.quota_state.leases[0].settled >= 20);
    assert_eq!(sim.quota_state.leases[1].settled, 1);
}

#[test]
fn ended_window_is_usable_only_if_the_leader_confirms_it() {
    let mut sim = Harness::new(1_000, 60_000);
    let end = sim.quota_state.window(sim.at()).end.0 - START;
    sim.now = end - 10_000;
    let local_bucket = sim.wallet.local_bucket(&name("a"), &terms(Enforcement::Strict, 1_000)).unwrap();
    sim.acquire(&local_bucket, 1).expect("there is plenty").release();
    let portions = [Portion { local_bucket: &local_bucket, amount: 1 }];
    let reserve = |at| sim.wallet.reserve(&portions, NodeTime(at));
    reserve(end - 1).expect("the window's last moment").release();
    assert_eq!(reserve(end).unwrap_err().reason, RefusalReason::NeedsLease);
    sim.now = end;
    assert!(matches!(sim.wallet.enqueue(&portions, NodeTime(end + 1_000), sim.now()), Enqueued::Pending(_)));
    let batch = sim.wallet.poll(sim.now()).expect("somebody waits");
    // The leader's clock is 40 ms behind this node's estimate.
    let response = sim.quota_state.apply(&batch, Timestamp(sim.at().0 - 40));
    let woken = sim.wallet.handle(&response, sim.now());
    assert!(woken[0].result.is_ok(), "the old window goes on: {woken:?}");
    assert_eq!(sim.quota_state.leases.len(), 1);
    assert_eq!(reserve(end + 40).unwrap_err().reason, RefusalReason::NeedsLease);
}

#[test]
fn idle_leases_go_back_and_recalled_ones_at_once() {
    let mut sim = Harness::new(1_000, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &per_minute(1_000)).unwrap();
    sim.acquire(&local_bucket, 5).expect("there is plenty").settle(&[5], row());
    let lease = LeaseId { index: 0, generation: 1 };
    let notification = LeaseNotification {
        session: SESSION,
        lease,
        reason: crate::quota_state::outcome::NotificationReason::Recalled,
    };
    sim.wallet.notify(&notification, sim.now());
    assert!(sim.wallet.is_urgent());
    sim.advance(1);
    assert_eq!((sim.quota_state.leases[0].returned, sim.quota_state.leases[0].closed), (45, false));
    sim.acquire(&local_bucket, 5).expect("there is plenty").settle(&[5], row());
    for _ in 0..110 {
        sim.advance(1_000);
    }
    assert!(!sim.quota_state.leases[0].closed, "who calls again within two minutes finds it");
    for _ in 0..20 {
        sim.advance(1_000);
    }
    assert!(sim.quota_state.leases[0].closed, "nobody used it for two minutes");
    assert_eq!(sim.wallet.stats().leases, 0);
    sim.acquire(&local_bucket, 5).expect("and it is had again").release();
}

#[test]
fn a_node_that_leaves_gives_everything_back() {
    let mut sim = Harness::new(1_000, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &per_minute(1_000)).unwrap();
    let open = sim.acquire(&local_bucket, 5).expect("there is plenty");
    let _ = sim.wallet.enqueue(
        &[Portion { local_bucket: &local_bucket, amount: 900 }],
        NodeTime(9_000_000),
        sim.now(),
    );
    let woken = sim.wallet.drain(sim.now());
    assert_eq!(woken[0].result.as_ref().unwrap_err().reason, RefusalReason::Draining);
    sim.advance(10);
    sim.advance(10);
    assert!(!sim.wallet.drained(), "a request is running");
    open.settle(&[3], row());
    for _ in 0..3 {
        sim.advance(10);
    }
    assert!(sim.wallet.drained());
    assert_eq!((sim.quota_state.leases[0].settled, sim.quota_state.leases[0].returned), (3, 47));
    assert!(sim.quota_state.leases[0].closed);
    assert_eq!(sim.quota_state.rows.len(), 1);
}

#[test]
fn wallet_resumes_after_losing_its_session() {
    let mut sim = Harness::new(1_000, 0);
    let local_bucket = sim.wallet.local_bucket(&name("a"), &terms(Enforcement::Strict, 1_000)).unwrap();
    let open = sim.acquire(&local_bucket, 5).expect("there is plenty");
    let mut other = sim.acquire(&local_bucket, 5).expect("there is plenty");
    sim.now += 20_000;
    let batch = sim.wallet.poll(sim.now()).expect("a heartbeat is due");
    let verdict = BatchVerdict::NoSession;
    let response =
        BatchResponse { session: SESSION, sequence: batch.sequence, at: sim.at(), verdict, items: vec![] };
    sim.wallet.handle(&response, sim.now());
    assert!(sim.wallet.session_is_lost());
    let refused =
        sim.wallet.reserve(&[Portion { local_bucket: &local_bucket, amount: 1 }], sim.now()).unwrap_err();
    assert_eq!(refused.reason, RefusalReason::Unreachable);
    open.settle(&[5], row());
    sim.wallet.resume(SessionId(8), sim.now());
    let batch = sim.wallet.poll(sim.now().plus(1_000)).expect("it speaks again");
    assert_eq!((batch.session, batch.sequence, batch.rows.len()), (SessionId(8), 1, 1));
    let verdict = BatchVerdict::Applied;
    let response = BatchResponse { session: SessionId(8), sequence: 1, at: sim.at(), verdict, items: vec![] };
    sim.wallet.handle(&response, sim.now().plus(1_000));
    let refused = other.extend(&[1], sim.now().plus(1_000)).unwrap_err();
    assert_eq!(refused.reason, RefusalReason::NeedsLease, "what was leased to the old session is gone");
}

#[test]
fn random_walks_preserve_lease_invariants() {
    for seed in 1..=200 {
        walk(seed);
    }
}

#[test]
fn many_threads_spend_what_was_granted_and_not_one_more() {
    let mut sim = Harness::new(50_000, 0);
    let strict = terms(Enforcement::Strict, 50_000);
    let local_buckets = ["team", "user"].map(|key| sim.wallet.local_bucket(&name(key), &strict).unwrap());
    let wallet = Arc::clone(&sim.wallet);
    let worker = |seed| {
        let mut rng = SplitMix64(seed);
        let portions: Vec<_> =
            local_buckets.iter().map(|local_bucket| Portion { local_bucket, amount: 20 }).collect();
        let mut spent = 0;
        let mut done = 0;
        for _ in 0..200_000 {
            match wallet.reserve(&portions, NodeTime(1_000)) {
                Ok(hold) if rng.below(3) == 0 => hold.release(),
                Ok(hold) => {
                    let actual = rng.below(20);
                    spent += actual;
                    done += 1;
                    hold.settle(&[actual, actual], row());
                }
                Err(refused) if refused.reason.needs_lease() => {
                    let _ = wallet.enqueue(&portions, NodeTime(1_000), NodeTime(1_000));
                    std::thread::yield_now();
                }
                // Late in the run the budget is exhausted. Earlier, another thread holds what this one needs.
                Err(_) if done > 1_000 => break,
                Err(_) => std::thread::yield_now(),
            }
        }
        spent
    };
    let spent: Amount = std::thread::scope(|scope| {
        let threads: Vec<_> = (1..=4).map(|seed| scope.spawn(move || worker(seed))).collect();
        while threads.iter().any(|thread| !thread.is_finished()) {
            sim.advance(0);
            sim.woken.clear();
        }
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    sim.woken.clear();
    sim.wallet.drain(sim.now());
    for _ in 0..10 {
        sim.advance(1_000);
    }
    assert!(spent > 0, "something was done");
    assert!(sim.wallet.drained());
    for local_bucket in ["team", "user"] {
        let of_local_bucket =
            sim.quota_state.leases.iter().filter(|lease| {
                lease.bucket.as_ref().is_some_and(|(bucket, _)| *bucket == name(local_bucket))
            });
        assert_eq!(
            of_local_bucket.map(|lease| lease.settled + lease.overrun).sum::<Amount>(),
            spent,
            "{local_bucket}"
        );
    }
}

/// A deterministic random number generator (SplitMix64).
struct SplitMix64(u64);

impl SplitMix64 {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }
}

fn walk(seed: u64) {
    let mut rng = SplitMix64(seed);
    let window_ms = [0, 2_000, 60_000][usize::try_from(rng.below(3)).unwrap()];
    let mut sim = Harness::new(2_000, window_ms);
    let enforcements = [Enforcement::Strict, Enforcement::Bounded { per_node: 50 }, Enforcement::Shadow];
    let local_buckets: Vec<_> = (0..3)
        .map(|at| sim.wallet.local_bucket(&name(&at.to_string()), &terms(enforcements[at], 2_000)).unwrap())
        .collect();
    let mut holds = Vec::new();
    let mut spent = [0; 3];
    let mut settled = 0;
    let mut lost: Option<BatchResponse> = None;
    for _ in 0..600 {
        match rng.below(10) {
            0..=3 => {
                let amount = 1 + rng.below(60);
                let portions: Vec<_> =
                    local_buckets.iter().map(|local_bucket| Portion { local_bucket, amount }).collect();
                match sim.wallet.reserve(&portions, sim.now()) {
                    Ok(hold) => holds.push(hold),
                    Err(_) => match sim.wallet.enqueue(&portions, sim.now().plus(50), sim.now()) {
                        Enqueued::Ready(Ok(hold)) => holds.push(hold),
                        Enqueued::Ready(Err(_)) | Enqueued::Pending(_) => {}
                    },
                }
            }
            4..=5 if !holds.is_empty() => {
                let hold = holds.swap_remove(usize::try_from(rng.below(holds.len() as u64)).unwrap());
                let actual = [0, 1, 2].map(|portion| rng.below(2 * hold.amount(portion)));
                (0..3).for_each(|portion| spent[portion] += actual[portion]);
                hold.settle(&actual, row());
                settled += 1;
            }
            6 if !holds.is_empty() => drop(holds.pop()),
            7 if !holds.is_empty() => {
                let more = [rng.below(20), rng.below(20), rng.below(20)];
                let _ = holds[0].extend(&more, sim.now());
            }
            8 => {
                sim.quota_state.recall = rng.below(4) == 0;
                if let Some(response) = lost.take() {
                    sim.woken.extend(sim.wallet.handle(&response, NodeTime(sim.now)));
                }
                if let Some(batch) = sim.wallet.poll(sim.now()) {
                    lost = Some(sim.quota_state.apply(&batch, sim.at()));
                }
            }
            _ => {
                sim.advance(rng.below(300));
            }
        }
        holds.extend(sim.woken.drain(..).filter_map(|woken| woken.result.ok()));
        check(&sim.wallet, &holds);
    }
    holds.clear();
    sim.wallet.drain(sim.now());
    for _ in 0..40 {
        sim.advance(600);
        sim.woken.clear();
    }
    assert!(sim.wallet.drained(), "seed {seed}: {:?}", sim.wallet.stats());
    assert_eq!(sim.wallet.stats().rejected, 0, "seed {seed}: nothing impossible was said");
    for (portion, spent) in spent.into_iter().enumerate() {
        let of_local_bucket = |lease: &&Lease| {
            lease.bucket.as_ref().map(|bucket| &bucket.0) == Some(local_buckets[portion].name())
        };
        let reported: Amount = sim
            .quota_state
            .leases
            .iter()
            .filter(of_local_bucket)
            .map(|lease| lease.settled + lease.overrun)
            .sum();
        assert_eq!(reported, spent, "seed {seed}: every unit of part {portion} is in the ledger once");
    }
    assert!(sim.quota_state.leases.iter().all(|lease| lease.closed), "seed {seed}: nothing is stranded");
    assert_eq!(sim.quota_state.rows.values().map(|row| row.requests).sum::<u64>(), settled, "seed {seed}");
}
