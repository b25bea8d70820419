//! The local buckets of past users leave the wallet, unless they hold something that the quota state does not.

use super::Terms;
use super::pair_test::{Pair, budget, minute, row};
use crate::budget::{BucketName, Budget, BudgetId, Enforcement, Key};
use crate::selector::Dimension;
use crate::window::Window;

#[test]
fn a_user_who_overspent_leaves_the_wallet_once_the_allowance_no_longer_matters() {
    let bounded = Enforcement::Bounded { per_node: 50 };
    #[rustfmt::skip]
    let rows = [
        // window          enforcement          stays  why
        (Window::Lifetime, Enforcement::Shadow, false, "a shadow budget has no allowance to remember"),
        (minute(),         bounded,             false, "the window has ended"),
        (Window::Lifetime, bounded,             true,  "forgetting would give the user another allowance"),
    ];
    for (window, enforcement, stays, why) in rows {
        let mut pair = Pair::new(&budget(10, window, enforcement), 1);
        pair.acquire(0, 40).unwrap().settle(&[40], row());
        pair.local_buckets.clear();
        for _ in 0..600 {
            pair.advance(1_000);
            pair.wallets[0].sweep();
        }
        assert_eq!(pair.wallets[0].stats().local_buckets, usize::from(stays), "{why}");
        assert_eq!(pair.quota_state.total_spent(BudgetId(1)), 40, "{why}");
    }
}

#[test]
fn a_crowd_of_users_who_come_once_leaves_within_seconds() {
    let budget =
        Budget { per: vec![Dimension::User], ..budget(1_000_000, Window::Lifetime, Enforcement::Strict) };
    #[rustfmt::skip]
    let rows = [
        // others  requests  keeps its lease
        (0,        1,        true),
        (10_000,   1,        false),
        (10_000,   3,        true),
    ];
    for (others, requests, keeps_lease) in rows {
        let mut pair = Pair::new(&budget, 1);
        let users = (0..=others).map(|user| {
            let name = BucketName { budget: BudgetId(1), key: Key(user.to_string().into()) };
            pair.wallets[0].local_bucket(&name, &Terms::of(&budget)).unwrap()
        });
        pair.local_buckets = users.collect();
        pair.local_buckets.reverse();

        for _ in 0..requests {
            pair.acquire(0, 40).unwrap().settle(&[10], row());
            (0..3).for_each(|_| drop(pair.advance(1_000)));
        }
        (0..12).for_each(|_| drop(pair.advance(1_000)));
        assert_eq!(pair.local_buckets[0].leased() > 0, keeps_lease, "{others} others, {requests} requests");
    }
}
