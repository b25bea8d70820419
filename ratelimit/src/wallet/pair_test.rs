//! Real wallets against the real quota state, with time passing, terms changing and responses getting lost.

use super::*;
use crate::budget::{Budget, BudgetId, Enforcement, Key, OnExhausted};
use crate::quota_state::QuotaState;
use crate::quota_state::command::{Adjustment, BucketAdjustment, Command, NodeId};
use crate::quota_state::outcome::{ItemResponse, Outcome, Rejected};
use crate::quota_state::rows::{Row, RowKey};
use crate::selector::BudgetSelector;
use crate::test_rng::TestRng;
use crate::time::Timestamp;
use crate::unit::{Amount, Unit};
use crate::window::{Fixed, Period, Window};

pub(super) fn minute() -> Window {
    Window::Fixed(Fixed { every: Period::Minute, zone: "UTC".to_owned(), boundaries: Vec::new() })
}

pub(super) fn budget(limit: Amount, window: Window, enforcement: Enforcement) -> Budget {
    Budget {
        name: "b".to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit: Unit::TotalTokens,
        limit,
        window,
        enforcement,
        on_exhausted: OnExhausted::Refuse,
    }
}

pub(super) fn row() -> (RowKey, Row) {
    let text = |text: &str| text.to_owned();
    let key = RowKey { consumer: text("alice"), model: text("gpt"), backend: text("d/o"), hour: 0 };
    (key, Row { requests: 1, ..Row::default() })
}

/// Wallets that share one bucket, their quota state and a common clock.
pub(super) struct Pair {
    pub(super) quota_state: QuotaState,
    pub(super) wallets: Vec<Arc<Wallet>>,
    pub(super) local_buckets: Vec<Arc<LocalBucket>>,
    /// Undelivered notifications.
    notifications: Vec<LeaseNotification>,
    pub(super) now: u64,
    /// Cluster time stops here, as if there were no leader or its clock were behind.
    clock_stops_at: u64,
    /// The number of batches that the quota state received.
    pub(super) batches: u64,
}

impl Pair {
    pub(super) fn new(budget: &Budget, nodes: u32) -> Self {
        let terms = Terms::of(budget);
        let mut pair = Self {
            quota_state: QuotaState::new(3),
            wallets: vec![],
            local_buckets: vec![],
            notifications: vec![],
            now: 1_000,
            clock_stops_at: u64::MAX,
            batches: 0,
        };
        pair.apply(&Command::SetBudget(Box::new(budget.clone())));
        for node in 1..=nodes {
            pair.apply(&Command::OpenSession { node: NodeId(node.into()), incarnation: 1 });
            let wallet = Wallet::new(SessionId(node));
            let name = BucketName { budget: BudgetId(1), key: Key::default() };
            pair.local_buckets.push(wallet.local_bucket(&name, &terms).unwrap());
            pair.wallets.push(wallet);
        }
        pair
    }

    pub(super) fn now(&self) -> NodeTime {
        NodeTime(self.now)
    }

    pub(super) fn apply(&mut self, command: &Command) -> Outcome {
        let applied = self.quota_state.apply(command, Timestamp(self.now.min(self.clock_stops_at)));
        assert_eq!(self.quota_state.check(), Ok(()), "after {command:?}");
        self.notifications.extend(applied.notifications);
        applied.outcome
    }

    pub(super) fn respond(&mut self, batch: Batch) -> BatchResponse {
        self.batches += 1;
        let Outcome::Answers(mut responses) = self.apply(&Command::Batches(vec![batch])) else {
            panic!("answers were expected")
        };
        let response = responses.remove(0);
        for item in &response.items {
            // A node may think that a window is nearly over when it is not.
            let is_taken = !matches!(item, ItemResponse::Rejected(why) if *why != Rejected::NoWindow);
            assert!(is_taken, "nothing impossible was said: {item:?}");
        }
        response
    }

    pub(super) fn deliver(&mut self) {
        for notification in std::mem::take(&mut self.notifications) {
            self.wallets[notification.session.0 as usize - 1].notify(&notification, self.now());
        }
    }

    /// Advances time and lets every node exchange one batch.
    pub(super) fn advance(&mut self, ms: u64) -> Vec<WaitResult> {
        self.now += ms;
        let mut woken = Vec::new();
        for node in 0..self.wallets.len() {
            let wallet = Arc::clone(&self.wallets[node]);
            woken.extend(wallet.tick(self.now()));
            if let Some(batch) = wallet.poll(self.now()) {
                let response = self.respond(batch);
                woken.extend(wallet.handle(&response, self.now()));
            }
            self.deliver();
        }
        woken
    }

    pub(super) fn reserve(&self, node: usize, amount: Amount) -> Result<WalletReservation, RefusalReason> {
        let portions = [Portion { local_bucket: &self.local_buckets[node], amount }];
        self.wallets[node].reserve(&portions, self.now()).map_err(|refused| refused.reason)
    }

    /// Reserves, waiting for a lease if necessary.
    pub(super) fn acquire(
        &mut self,
        node: usize,
        amount: Amount,
    ) -> Result<WalletReservation, RefusalReason> {
        match self.reserve(node, amount) {
            Err(RefusalReason::NeedsLease) => {}
            known @ (Ok(_) | Err(_)) => return known,
        }
        let portions = [Portion { local_bucket: &self.local_buckets[node], amount }];
        match self.wallets[node].enqueue(&portions, self.now().plus(1_000), self.now()) {
            Enqueued::Ready(known) => return known.map_err(|refused| refused.reason),
            Enqueued::Pending(_) => {}
        }
        for _ in 0..110 {
            if let Some(woken) = self.advance(10).pop() {
                return woken.result.map_err(|refused| refused.reason);
            }
        }
        panic!("a request waits past its deadline")
    }
}

#[test]
fn deleted_budget_is_not_requested_again() {
    let mut pair = Pair::new(&budget(100, minute(), Enforcement::Strict), 1);
    let hold = pair.acquire(0, 60).unwrap();
    pair.apply(&Command::DeleteBudget { name: "b".to_owned() });
    assert_eq!(
        pair.acquire(0, 30).err(),
        Some(RefusalReason::NoBucket { budget: BudgetId(1) }),
        "not spent: gone"
    );
    for second in 0..70 {
        let known = pair.reserve(0, 30).err();
        assert_eq!(
            known,
            Some(RefusalReason::NoBucket { budget: BudgetId(1) }),
            "after {second} s, without a question"
        );
        pair.advance(1_000);
    }
    hold.settle(&[60], row());
    pair.advance(1_000);
    pair.advance(121_000);
    pair.advance(1_000);
    assert_eq!(
        (pair.quota_state.total_spent(BudgetId(1)), pair.quota_state.buckets().count()),
        (60, 0),
        "it settled"
    );
}

#[test]
fn lease_stays_open_while_a_request_uses_the_allowance() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Bounded { per_node: 50 }), 1);
    let stream = pair.acquire(0, 50).expect("the allowance has it");
    pair.acquire(0, 10).expect("a lease").release();
    for _ in 0..60 {
        pair.advance(1_000);
    }
    for _ in 0..3 {
        pair.acquire(0, 50).expect("950 are free, whatever else is running").settle(&[50], row());
    }
    stream.settle(&[50], row());
}

#[test]
fn a_budget_that_became_strict_lends_nothing_in_the_next_window() {
    let mut pair = Pair::new(&budget(100, minute(), Enforcement::Bounded { per_node: 50 }), 1);
    pair.now = 50_000;
    for _ in 0..40 {
        pair.acquire(0, 1).expect("plenty").settle(&[1], row());
        pair.advance(200);
    }
    let terms = Terms {
        unit: Unit::TotalTokens,
        enforcement: Enforcement::Strict,
        limit: 100,
        refill: crate::window::Refill::Rarely,
        idle_ms: None,
        has_slots: false,
        stock_ms: None,
        max_parallel_stock: 0,
    };
    let name = pair.local_buckets[0].name().clone();
    pair.wallets[0].local_bucket(&name, &terms).unwrap();
    pair.apply(&Command::SetBudget(Box::new(budget(100, minute(), Enforcement::Strict))));
    pair.now = 60_500;
    pair.advance(1);
    let mut spent = 0;
    while let Ok(hold) = pair.acquire(0, 10) {
        hold.settle(&[10], row());
        spent += 10;
    }
    assert!(spent <= 100, "{spent} of 100");
}

#[test]
fn an_allowance_that_shrank_and_grew_is_no_larger_than_it_was() {
    let pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Bounded { per_node: 10 }), 1);
    let name = pair.local_buckets[0].name().clone();
    let mut lent = 0;
    for per_node in [10, 1, 10, 1, 10] {
        let enforcement = Enforcement::Bounded { per_node };
        let terms = Terms {
            unit: Unit::TotalTokens,
            enforcement,
            limit: 1_000,
            refill: crate::window::Refill::Rarely,
            idle_ms: None,
            has_slots: false,
            stock_ms: None,
            max_parallel_stock: 0,
        };
        pair.wallets[0].local_bucket(&name, &terms).unwrap();
        while let Ok(hold) = pair.reserve(0, 1) {
            hold.settle(&[1], row());
            lent += 1;
        }
    }
    assert_eq!(lent, 10);
}

#[test]
fn stale_refusal_is_ignored_after_a_limit_change() {
    for first in [0, 10] {
        let mut pair = Pair::new(&budget(100, Window::Lifetime, Enforcement::Strict), 2);
        pair.acquire(1, 100).expect("all of it").settle(&[100], row());
        pair.advance(2_000);
        if first > 0 {
            assert!(pair.acquire(0, first).is_err(), "spent");
            pair.now += 10_100; // The cached refusal has expired.
        }
        let portions = [Portion { local_bucket: &pair.local_buckets[0], amount: 10 }];
        let enqueued = pair.wallets[0].enqueue(&portions, pair.now().plus(20_000), pair.now());
        assert!(matches!(enqueued, Enqueued::Pending(_)), "{enqueued:?}");
        let batch = pair.wallets[0].poll(pair.now()).expect("somebody waits");
        pair.respond(batch); // Lost.
        pair.apply(&Command::SetBudget(Box::new(budget(200, Window::Lifetime, Enforcement::Strict))));
        pair.deliver();
        let mut woken = Vec::new();
        for _ in 0..60 {
            woken.extend(pair.advance(20));
        }
        let result = woken.pop().expect("answered by now").result;
        assert!(result.is_ok(), "100 are free: {result:?}");
    }
}

#[test]
fn cached_refusal_is_dropped_with_its_lease() {
    let mut pair = Pair::new(&budget(6_000, Window::Lifetime, Enforcement::Strict), 1);
    while let Ok(hold) = pair.acquire(0, 10) {
        hold.settle(&[10], row());
        pair.advance(10);
    }
    let before = pair.now;
    while pair.wallets[0].stats().leases > 0 {
        pair.advance(100);
    }
    assert!(pair.now < before + 9_000, "a refusal is believed for ten seconds: {}", pair.now - before);
    pair.apply(&Command::SetBudget(Box::new(budget(7_000, Window::Lifetime, Enforcement::Strict))));
    pair.deliver();
    pair.acquire(0, 10).expect("there is more now").release();
}

#[test]
fn a_refusal_ends_with_the_window_it_is_about() {
    let mut pair = Pair::new(&budget(100, minute(), Enforcement::Strict), 2);
    let other = pair.acquire(0, 80).expect("there is enough");
    pair.acquire(1, 20).expect("the rest").settle(&[20], row());
    while pair.now < 59_600 {
        pair.advance(200); // The quota state does not wait for a node that stays silent.
    }
    assert!(
        matches!(pair.acquire(1, 20), Err(RefusalReason::Contended { .. })),
        "the other one was asked, and needs it"
    );
    pair.now = 59_990;
    let portions = [Portion { local_bucket: &pair.local_buckets[1], amount: 20 }];
    let enqueued = pair.wallets[1].enqueue(&portions, pair.now().plus(1_000), pair.now());
    assert!(matches!(enqueued, Enqueued::Pending(_)), "a refusal is not believed for long: {enqueued:?}");
    let batch = pair.wallets[1].poll(pair.now()).expect("somebody waits");
    let response = pair.respond(batch);
    pair.now = 60_010; // The window ends while the response is in flight.
    let mut woken = pair.wallets[1].handle(&response, pair.now());
    for _ in 0..10 {
        woken.extend(pair.advance(10));
    }
    let result = woken.pop().expect("answered by now").result;
    assert!(result.is_ok(), "a new window is whole: {result:?}");
    other.settle(&[80], row());
}

#[test]
fn spend_is_reported_once_per_period() {
    let mut pair = Pair::new(&budget(1_000_000, Window::Lifetime, Enforcement::Strict), 1);
    pair.acquire(0, 50_000).expect("there is enough").settle(&[10], row());
    let mut items = 0;
    for _ in 0..200 {
        pair.now += 10;
        pair.wallets[0].tick(pair.now());
        let batch = pair.wallets[0].poll(pair.now());
        // Spent while the batch is on its way.
        pair.reserve(0, 10).expect("the rest of the first reservation serves them all").settle(&[10], row());
        if let Some(batch) = batch {
            items += batch.items.len();
            let response = pair.respond(batch);
            pair.wallets[0].handle(&response, pair.now());
        }
    }
    assert!((1..=4).contains(&items), "two seconds, and a report in each: {items} items");
}

#[test]
fn report_rate_is_unaffected_by_a_previous_window_request() {
    let mut pair = Pair::new(&budget(1_000_000, minute(), Enforcement::Strict), 1);
    let long = pair.acquire(0, 10).expect("there is enough");
    while pair.now < 60_500 {
        pair.advance(500);
    }
    pair.acquire(0, 100_000).expect("a new window").settle(&[10], row());
    let mut items = 0;
    for _ in 0..200 {
        pair.now += 10;
        pair.wallets[0].tick(pair.now());
        let batch = pair.wallets[0].poll(pair.now());
        // Spent while the batch is on its way.
        pair.reserve(0, 10).expect("what was held is there").settle(&[10], row());
        if let Some(batch) = batch {
            items += batch.items.len();
            let response = pair.respond(batch);
            pair.wallets[0].handle(&response, pair.now());
        }
    }
    long.settle(&[10], row());
    assert!((1..=5).contains(&items), "two seconds, and a report in each: {items} items");
}

#[test]
fn lease_remainders_are_pooled_for_one_request() {
    let mut pair = Pair::new(&budget(100, Window::Lifetime, Enforcement::Strict), 2);
    for node in [0, 1] {
        pair.acquire(node, 50).expect("half each").settle(&[20], row());
    }
    for node in [0, 1] {
        let portions = [Portion { local_bucket: &pair.local_buckets[node], amount: 50 }];
        let enqueued = pair.wallets[node].enqueue(&portions, pair.now().plus(200), pair.now());
        assert!(matches!(enqueued, Enqueued::Pending(_)), "30 are there: {enqueued:?}");
    }
    let mut woken = Vec::new();
    for _ in 0..30 {
        woken.extend(pair.advance(10));
    }
    let served = woken.iter().filter(|woken| woken.result.is_ok()).count();
    assert_eq!((woken.len(), served), (2, 1), "60 are enough for one: {woken:?}");
}

#[test]
fn recalled_amount_goes_to_the_refused_node() {
    let mut pair = Pair::new(&budget(100, Window::Lifetime, Enforcement::Strict), 2);
    let holds = [0, 1].map(|_| pair.acquire(0, 50).expect("all of it"));
    assert!(matches!(pair.acquire(1, 50), Err(RefusalReason::Contended { .. })), "requests hold it");
    for hold in holds {
        hold.settle(&[10], row());
    }
    for _ in 0..10 {
        pair.advance(10);
    }
    pair.acquire(1, 50).expect("80 came back, and nobody needs them elsewhere").release();
}

#[test]
fn a_recall_ends_with_its_window() {
    let second = Fixed { every: Period::Second, zone: "UTC".to_owned(), boundaries: Vec::new() };
    let mut pair = Pair::new(&budget(1_000, Window::Fixed(second), Enforcement::Strict), 2);
    pair.now = 1_600;
    pair.acquire(0, 10).expect("there is enough").settle(&[10], row());
    pair.acquire(1, 960).expect("the other one has 40 to give back").settle(&[960], row());
    pair.now = 2_010;
    pair.acquire(0, 10).expect("a new window").settle(&[10], row());
    for _ in 0..10 {
        pair.advance(10);
    }
    let left = pair.local_buckets[0].avail(pair.now());
    assert!(left > 0, "nobody is short of anything in this window, and all was given back");
}

#[test]
fn allowance_is_available_once_per_window() {
    let mut pair = Pair::new(&budget(10, minute(), Enforcement::Bounded { per_node: 10 }), 1);
    let name = pair.local_buckets[0].name().clone();
    pair.now = 50_000;
    pair.clock_stops_at = 59_950;
    for tenth in 0..700 {
        // Two a second until nothing is left, then nothing for so long that the next window's lease goes back unused.
        if tenth % 5 == 0
            && !(100..500).contains(&tenth)
            && let Ok(hold) = pair.reserve(0, 1)
        {
            hold.settle(&[1], row());
        }
        pair.advance(100);
    }
    let spent = pair.quota_state.bucket(&name, Timestamp(0)).map(|bucket| bucket.spent);
    assert_eq!(spent, Some(20), "all of its limit and its allowance, and no more");
    pair.clock_stops_at = u64::MAX;
    pair.acquire(0, 10).expect("this is another minute").release();
}

#[test]
fn allowance_spent_without_a_window_is_reported_later() {
    let boundaries = vec![Timestamp(0), Timestamp(60_000)];
    let calendar =
        Window::Fixed(Fixed { every: Period::Month, zone: "Europe/Berlin".to_owned(), boundaries });
    let mut pair = Pair::new(&budget(100, calendar, Enforcement::Bounded { per_node: 10 }), 1);
    pair.now = 70_000;
    pair.advance(0);
    pair.reserve(0, 10).expect("the allowance has it").settle(&[10], row());
    pair.advance(5_000);
    pair.wallets[0].drain(pair.now());
    pair.advance(5_000);
    assert!(!pair.wallets[0].drained(), "it owes 10");
    let boundaries = vec![Timestamp(120_000)];
    pair.apply(&Command::ExtendCalendar { name: "b".to_owned(), boundaries });
    for _ in 0..20 {
        pair.advance(200);
    }
    let name = pair.local_buckets[0].name().clone();
    assert_eq!(pair.quota_state.bucket(&name, Timestamp(60_000)).map(|bucket| bucket.spent), Some(10));
    assert!(pair.wallets[0].drained());
}

#[test]
fn retired_lease_in_use_does_not_block_new_requests() {
    let mut pair = Pair::new(&budget(1_000, Window::Lifetime, Enforcement::Strict), 1);
    pair.acquire(0, 50).expect("plenty").settle(&[10], row());
    let leased = pair.local_buckets[0].current.load();
    for _ in 0..60 {
        pair.now += 1_000;
        pair.wallets[0].tick(pair.now());
        if !Arc::ptr_eq(&pair.local_buckets[0].current.load(), &leased) {
            break;
        }
        pair.advance(0);
    }
    let taken = leased.take(10, Precedence::New, pair.now()).expect("a request that had loaded it before");
    for _ in 0..5 {
        pair.acquire(0, 50).expect("900 are free").settle(&[50], row());
    }
    leased.settle(taken, 10);
}

/// A random walk over three nodes and one budget. `settled` is the true spend.
struct Walk {
    pair: Pair,
    rng: TestRng,
    holds: Vec<(usize, WalletReservation)>,
    /// Responses to applied batches, kept for late or duplicate delivery.
    responses: Vec<(usize, BatchResponse)>,
    limit: Amount,
    /// The highest limit so far.
    max_limit: Amount,
    credits: Amount,
    entries: u64,
    settled: u64,
    requests: u64,
}

impl Walk {
    fn new(seed: u64, window: Window) -> Self {
        let pair = Pair::new(&budget(1_000, window, Enforcement::Strict), 3);
        let holds = Vec::new();
        let responses = Vec::new();
        let rng = TestRng(seed);
        Self {
            pair,
            rng,
            holds,
            responses,
            limit: 1_000,
            max_limit: 1_000,
            credits: 0,
            entries: 0,
            settled: 0,
            requests: 0,
        }
    }

    fn step(&mut self) {
        let node = self.pick(3);
        match self.rng.below(20) {
            0..=5 => self.reserve(node),
            6..=9 if !self.holds.is_empty() => self.settle(),
            10 if !self.holds.is_empty() => {
                let at = self.pick(self.holds.len() as u64);
                self.holds.swap_remove(at).1.release();
            }
            11..=13 => self.send(node),
            14 if !self.responses.is_empty() => {
                let at = self.pick(self.responses.len() as u64);
                let (node, response) = self.responses[at].clone();
                let woken = self.pair.wallets[node].handle(&response, self.pair.now());
                self.keep(node, woken);
            }
            15 => self.pair.deliver(),
            16 if self.rng.below(4) == 0 => self.change_limit(),
            17 if self.rng.below(4) == 0 => self.adjust(),
            18 => drop(self.pair.apply(&Command::Tick)),
            _ => {
                self.pair.now += self.rng.below(400);
                let woken = self.pair.wallets[node].tick(self.pair.now());
                self.keep(node, woken);
            }
        }
    }

    fn pick(&mut self, of: u64) -> usize {
        usize::try_from(self.rng.below(of)).unwrap()
    }

    fn keep(&mut self, node: usize, woken: Vec<WaitResult>) {
        self.holds.extend(woken.into_iter().filter_map(|woken| Some((node, woken.result.ok()?))));
    }

    fn reserve(&mut self, node: usize) {
        let amount = 1 + self.rng.below(120);
        let now = self.pair.now();
        let portions = [Portion { local_bucket: &self.pair.local_buckets[node], amount }];
        match self.pair.wallets[node].reserve(&portions, now) {
            Ok(hold) => self.holds.push((node, hold)),
            Err(_) => match self.pair.wallets[node].enqueue(&portions, now.plus(500), now) {
                Enqueued::Ready(Ok(hold)) => self.holds.push((node, hold)),
                Enqueued::Ready(Err(_)) | Enqueued::Pending(_) => {}
            },
        }
    }

    fn settle(&mut self) {
        let at = self.pick(self.holds.len() as u64);
        let (_, hold) = self.holds.swap_remove(at);
        let actual = self.rng.below(hold.amount(0) + 1);
        self.settled += actual;
        self.requests += 1;
        hold.settle(&[actual], row());
    }

    /// Sends a batch once or twice. Each response arrives now, later or never.
    fn send(&mut self, node: usize) {
        let Some(batch) = self.pair.wallets[node].poll(self.pair.now()) else { return };
        for _ in 0..=self.rng.below(2) {
            let response = self.pair.respond(batch.clone());
            self.responses.push((node, response.clone()));
            if self.rng.below(3) > 0 {
                let woken = self.pair.wallets[node].handle(&response, self.pair.now());
                self.keep(node, woken);
            }
        }
        let old = self.responses.len().saturating_sub(8);
        self.responses.drain(..old);
    }

    fn change_limit(&mut self) {
        self.limit = 200 + self.rng.below(1_500);
        self.max_limit = self.max_limit.max(self.limit);
        let window = self.pair.quota_state.budget("b").map(|(_, budget)| budget.window.clone()).unwrap();
        let command = Command::SetBudget(Box::new(budget(self.limit, window, Enforcement::Strict)));
        self.pair.apply(&command);
    }

    fn adjust(&mut self) {
        self.entries += 1;
        let amount = i64::try_from(self.rng.below(200)).unwrap() - 100;
        self.credits += amount.max(0).unsigned_abs();
        let bucket = self.pair.local_buckets[0].name().clone();
        let entry = Adjustment {
            id: self.entries.to_string(),
            by: "ops".to_owned(),
            reason: "a walk".to_owned(),
            buckets: vec![BucketAdjustment { bucket, window: None, amount }],
            rows: Vec::new(),
        };
        self.pair.apply(&Command::Adjust(Box::new(entry)));
    }

    /// Checks that leased plus spent stays within the highest limit, and that wallets hold no more than is leased.
    fn check(&self, seed: u64) {
        for bucket in self.pair.quota_state.buckets() {
            let gone = bucket.spent + bucket.outstanding;
            let max = self.max_limit + self.credits;
            assert!(gone <= max, "seed {seed}: {gone} of {max}: {bucket:?}");
        }
        let open: Amount = self.pair.quota_state.buckets().map(|bucket| bucket.outstanding).sum();
        let stats = self.pair.wallets.iter().map(|wallet| wallet.stats());
        let reach: Amount = stats.map(|stats| stats.avail + stats.held).sum();
        assert!(reach <= open, "seed {seed}: {reach} can be spent, {open} are leased");
    }

    /// Drains all nodes, then checks that the quota state matches the true spend and no lease is outstanding.
    fn end(mut self, seed: u64) {
        self.holds.clear();
        for wallet in &self.pair.wallets {
            drop(wallet.drain(self.pair.now()));
        }
        for _ in 0..60 {
            drop(self.pair.advance(700));
        }
        for wallet in &self.pair.wallets {
            assert!(wallet.drained(), "seed {seed}: {:?}", wallet.stats());
        }
        assert!(self.pair.quota_state.buckets().all(|bucket| bucket.outstanding == 0), "seed {seed}");
        assert_eq!(self.pair.quota_state.total_spent(BudgetId(1)), self.settled, "seed {seed}");
        let requests: u64 = self.pair.quota_state.rows().rows().map(|(_, row)| row.requests).sum();
        assert_eq!(requests, self.requests, "seed {seed}");
    }
}

#[test]
fn quota_state_matches_true_spend_and_enforces_the_limit() {
    for seed in 0..150 {
        let window = if seed % 2 == 0 { minute() } else { Window::Lifetime };
        let mut walk = Walk::new(seed, window);
        for _ in 0..1_500 {
            walk.step();
            walk.check(seed);
        }
        assert!(walk.requests > 10, "seed {seed}: the walk did something");
        walk.end(seed);
    }
}
