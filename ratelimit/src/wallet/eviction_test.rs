//! The local buckets of past users leave the wallet, unless they hold something that the quota state does not.

use super::pair_test::{Pair, budget, minute, row};
use crate::budget::Enforcement;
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
        assert_eq!(pair.quota_state.total_spent(crate::budget::BudgetId(1)), 40, "{why}");
    }
}
