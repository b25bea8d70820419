//! The model checker runs the wallet's balance through every order that its threads can take. Does nothing in a normal
//! test run: `deploy/test loom`.
#![cfg(loom)]

use std::sync::Arc;

use loom::thread;
use tollgate_ratelimit::wallet::balance::{Balance, Taken, Usable};
use tollgate_ratelimit::wallet::sync::Swap;

fn balance(allowance: u64, granted: u64) -> Arc<Balance> {
    let balance = Arc::new(Balance::new(allowance));
    balance.lease.grant(granted);
    balance
}

#[test]
fn never_more_is_taken_than_was_granted() {
    loom::model(|| {
        let balance = balance(0, 3);
        let takers: Vec<_> = (0..2)
            .map(|_| {
                let balance = Arc::clone(&balance);
                thread::spawn(move || balance.take(2, Usable::Lease).map_or(0, Taken::total))
            })
            .collect();
        let taken: u64 = takers.into_iter().map(|taker| taker.join().unwrap()).sum();
        assert_eq!(taken, 2, "one of them gets it");
        assert_eq!(balance.lease.avail(), 1);
    });
}

#[test]
fn nothing_is_lost_between_take_settle_undo_and_withdraw() {
    // Three threads with some ten steps each: all orders with up to three switches between threads that could go on.
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(3);
    model.check(|| {
        let balance = balance(1, 4);
        let settler = {
            let balance = Arc::clone(&balance);
            thread::spawn(move || {
                let taken = balance.take(2, Usable::Lease)?;
                balance.settle(taken, 3);
                Some(())
            })
        };
        let undoer = {
            let balance = Arc::clone(&balance);
            thread::spawn(move || {
                if let Some(taken) = balance.take(2, Usable::Lease) {
                    balance.release(taken);
                }
            })
        };
        let withdrawn = balance.lease.withdraw(1);
        // I3: what is reported now never passes what was granted.
        assert!(balance.lease.withdrawn() + balance.lease.spent() <= 4);
        let settled = settler.join().unwrap().is_some();
        undoer.join().unwrap();
        let portions = balance.lease.counters();
        assert_eq!(portions.held(), Some(0));
        let spent = portions.spent + balance.overrun();
        assert_eq!(spent, if settled { 3 } else { 0 }, "withdrawn {withdrawn}");
    });
}

#[test]
fn a_lease_is_over_only_when_its_last_word_is_said() {
    loom::model(|| {
        let old = balance(0, 2);
        let current = Arc::new(Swap::new(Arc::clone(&old)));
        let request = {
            let current = Arc::clone(&current);
            thread::spawn(move || {
                let balance = current.load();
                let taken = balance.take(2, Usable::Lease)?;
                balance.settle(taken, 5);
                Some(())
            })
        };
        // The window rolls over: the reporter swaps, empties, and closes what is over.
        current.store(balance(0, 7));
        old.withdraw_all();
        let over = old.is_final();
        let last_words = (old.lease.spent(), old.overrun(), old.lease.withdrawn());
        let _ = request.join().unwrap();
        old.withdraw_all();
        assert!(old.is_final());
        let in_the_end = (old.lease.spent(), old.overrun(), old.lease.withdrawn());
        assert!(!over || last_words == in_the_end, "{last_words:?} were not the last: {in_the_end:?}");
    });
}

#[test]
fn a_grant_races_with_takers_and_is_installed_once() {
    loom::model(|| {
        let balance = balance(0, 1);
        let spender = {
            let balance = Arc::clone(&balance);
            thread::spawn(move || balance.take(2, Usable::Lease).map_or(0, Taken::total))
        };
        assert_eq!(balance.lease.grant(3), 2);
        assert_eq!(balance.lease.grant(3), 0, "the same answer again");
        let taken = spender.join().unwrap();
        assert_eq!(balance.lease.avail() + taken, 3);
    });
}

#[test]
fn what_is_spent_is_seen_or_noticed() {
    loom::model(|| {
        let balance = balance(0, 2);
        let held = [(); 2].map(|()| balance.take(1, Usable::Lease).expect("there are two"));
        balance.settle(held[0], 1);
        assert!(balance.mark_dirty(), "the first one is");
        let request = {
            let balance = Arc::clone(&balance);
            thread::spawn(move || {
                balance.settle(held[1], 1);
                balance.mark_dirty()
            })
        };
        // The reporter reads the total and reports it.
        balance.clear_dirty();
        let told = balance.lease.spent();
        let is_noticed = request.join().unwrap();
        assert!(is_noticed || told == 2, "{told} were told, and nobody looks again");
    });
}
