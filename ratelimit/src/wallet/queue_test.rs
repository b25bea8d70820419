//! Requests that wait for a lease.

use super::pair_test::{Pair, budget, row};
use super::*;
use crate::budget::{Budget, BudgetId, Enforcement, Key};
use crate::selector::Dimension;
use crate::window::Window;

#[test]
fn a_large_request_is_not_starved_by_small_ones() {
    let mut pair = Pair::new(&budget(2_000, Window::Lifetime, Enforcement::Strict), 1);
    // 100 are on the lease and 700 are free: as much as is needed is granted, and no stock.
    pair.acquire(0, 1_300).expect("more than half of it").settle(&[1_200], row());
    let portions = [Portion { local_bucket: &pair.local_buckets[0], amount: 500 }];
    let deadline = pair.now().plus(1_000);
    let Enqueued::Pending(ticket) = pair.wallets[0].enqueue(&portions, deadline, pair.now()) else {
        panic!("there is too little on the lease")
    };
    let mut small = 0;
    for _ in 0..100 {
        let batch = pair.wallets[0].poll(pair.now());
        // While the response is in flight, small requests take all that they can.
        while let Ok(hold) = pair.reserve(0, 10) {
            hold.settle(&[10], row());
            small += 10;
        }
        pair.now += 10;
        let mut woken = pair.wallets[0].tick(pair.now());
        if let Some(batch) = batch {
            let response = pair.respond(batch);
            woken.extend(pair.wallets[0].handle(&response, pair.now()));
        }
        if let Some(woken) = woken.pop() {
            assert_eq!(woken.ticket, ticket);
            woken
                .result
                .unwrap_or_else(|refused| panic!("{refused:?} after {small} for small ones"))
                .release();
            assert!(small < 200, "small ones took {small} first");
            pair.reserve(0, 10).expect("nothing is kept for it any more").release();
            return;
        }
    }
    panic!("a request waits past its deadline");
}

#[test]
fn a_request_is_queued_until_its_grant_arrives() {
    let mut pair = Pair::new(&budget(100, Window::Lifetime, Enforcement::Strict), 1);
    let portions = [Portion { local_bucket: &pair.local_buckets[0], amount: 100 }];
    let Enqueued::Pending(ticket) = pair.wallets[0].enqueue(&portions, pair.now().plus(250), pair.now())
    else {
        panic!("there is no lease yet")
    };
    let state = |pair: &Pair| {
        let granted = pair.local_buckets[0].lease_granted(pair.now()).map(|(_, granted)| granted);
        (pair.wallets[0].is_queued(ticket), granted)
    };
    let batch = pair.wallets[0].poll(pair.now()).expect("a request waits");
    let response = pair.respond(batch);
    assert_eq!(state(&pair), (true, None));
    let _undelivered = pair.wallets[0].handle(&response, pair.now());
    assert_eq!(state(&pair), (false, Some(100)));
}

#[test]
fn timed_out_wait_reports_its_reason() {
    let mut pair = Pair::new(&budget(100, Window::Lifetime, Enforcement::Strict), 2);
    let late = |pair: &Pair| {
        let mut woken = pair.wallets[0].tick(pair.now());
        woken.pop().expect("its time is up").result.unwrap_err().reason
    };
    let ask = |pair: &Pair, amount| {
        let portions = [Portion { local_bucket: &pair.local_buckets[0], amount }];
        let enqueued = pair.wallets[0].enqueue(&portions, pair.now().plus(250), pair.now());
        assert!(matches!(enqueued, Enqueued::Pending(_)), "{enqueued:?}");
    };
    ask(&pair, 60);
    let lost = pair.wallets[0].poll(pair.now()).expect("somebody waits");
    pair.now += 250;
    assert_eq!(late(&pair), RefusalReason::Unreachable, "no answer came");
    let response = pair.respond(lost);
    drop(pair.wallets[0].handle(&response, pair.now()));
    pair.acquire(1, 5).expect("40 are left").settle(&[1], row());
    // The other node has some of the rest and does not hear that it should give it back.
    ask(&pair, 99);
    let batch = pair.wallets[0].poll(pair.now()).expect("somebody waits");
    let response = pair.respond(batch);
    assert!(pair.wallets[0].handle(&response, pair.now()).is_empty(), "{response:?}");
    pair.now += 250;
    assert!(matches!(late(&pair), RefusalReason::Contended { .. }), "others have it");
}

#[test]
fn waiter_is_registered_before_any_response() {
    let pair = Pair::new(&budget(100, Window::Lifetime, Enforcement::Strict), 1);
    let portions = [Portion { local_bucket: &pair.local_buckets[0], amount: 10 }];
    let mut registered = None;
    let enqueued = pair.wallets[0].enqueue_with(&portions, pair.now().plus(250), pair.now(), |ticket| {
        registered = Some(ticket);
        assert!(pair.wallets[0].reporter.try_lock().is_none(), "nobody can be answered yet");
    });
    assert!(matches!(enqueued, Enqueued::Pending(ticket) if Some(ticket) == registered));
    pair.wallets[0].cancel(registered.expect("it waits"));
    assert_eq!(pair.wallets[0].stats().waiting, 0);
    assert!(pair.wallets[0].tick(pair.now().plus(1_000)).is_empty(), "nobody is woken who went away");
}

#[test]
fn a_first_request_joins_the_batch_that_is_still_being_flushed() {
    let budget = Budget { per: vec![Dimension::User], ..budget(100, Window::Lifetime, Enforcement::Strict) };
    let mut pair = Pair::new(&budget, 1);
    let wallet = Arc::clone(&pair.wallets[0]);
    let now = pair.now();
    let enqueue = |user: &str| {
        let name = BucketName { budget: BudgetId(1), key: Key(user.into()) };
        let local_bucket = wallet.local_bucket(&name, &Terms::of(&budget)).unwrap();
        let queued =
            wallet.enqueue(&[Portion { local_bucket: &local_bucket, amount: 10 }], now.plus(250), now);
        assert!(matches!(queued, Enqueued::Pending(_)));
    };
    enqueue("ann");
    let first = wallet.poll(now).expect("a request waits");
    assert_eq!(wallet.amend(now), None);
    enqueue("ann");
    enqueue("bob");
    let amended = wallet.amend(now).expect("another bucket needs a lease");
    assert_eq!((amended.sequence, amended.items.len()), (first.sequence, 2), "one item for each bucket");
    assert_eq!(wallet.poll(now.plus(60_000)).as_ref(), Some(&amended), "a resend is the same batch");
    let response = pair.respond(amended);
    let admitted = wallet.handle(&response, now).into_iter().map(|woken| woken.result.unwrap().release());
    assert_eq!(admitted.count(), 2, "the first request of each user, whose amounts the batch asked for");
}
