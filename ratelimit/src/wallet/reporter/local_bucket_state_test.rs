//! Allowance spend that the quota state covers later.

use super::*;
use crate::budget::{BucketName, BudgetId, Enforcement, Key};
use crate::unit::Unit;
use crate::wallet::balance::Usable;
use crate::wallet::local_bucket::Terms;
use crate::wallet::shared::SharedState;

#[test]
fn covered_overrun_restores_at_most_the_allowance() {
    let enforcement = Enforcement::Bounded { per_node: 30 };
    let terms = Terms {
        unit: Unit::TotalTokens,
        enforcement,
        limit: 100,
        refill: crate::window::Refill::Rarely,
        idle_ms: None,
        has_slots: false,
        stock_ms: None,
        max_parallel_stock: 0,
    };
    let name = BucketName { budget: BudgetId(1), key: Key::default() };
    let local_bucket = LocalBucket::new(name, terms, 0, &Arc::new(SharedState::new()));
    let mut tracked = TrackedLease::new(local_bucket.current.load(), Role::Current);
    let lent = tracked.handle.balance.take(30, Usable::Lease).expect("the allowance has it");
    tracked.handle.balance.settle(lent, 50); // 20 of it is debt, which nobody may spend again.
    #[rustfmt::skip]
    let steps = [
        // covered  avail  why
        (0,         0,     "nothing could be paid for"),
        (20,        20,    "as much as was"),
        (20,        20,    "the same answer again"),
        (10,        20,    "an older one"),
        (50,        30,    "all of it: what was lent, and not the debt"),
    ];
    for (covered, avail, why) in steps {
        tracked.install(0, covered);
        assert_eq!(tracked.handle.balance.allowance.avail(), avail, "{why}");
    }
}
