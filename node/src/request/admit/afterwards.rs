//! Settles a reservation, including limits that reserve one unit at admission and charge the actual usage at the end.
//!
//! As in Envoy, the request that exceeds such a limit runs to completion. It is charged at most the remaining balance,
//! so no debt is carried over.

use std::future::poll_fn;
use std::sync::Arc;

use smallvec::SmallVec;
use tollgate_cluster::wallet::Reservation;
use tollgate_crds::Holding;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Row, Usage};

use crate::member::Member;
use crate::quota::{self, Account};

/// The amount charged to each budget.
pub(super) type Charged = SmallVec<[Amount; 8]>;

/// The balance can change concurrently, so it is read again up to this many times.
const MOST_TRIES: u32 = 8;

/// Settles a request. If the reservation must be extended first, this happens in a background task.
pub(super) fn settle(
    member: &Arc<Member>,
    mut reservation: Reservation,
    mut actual: Charged,
    account: &Arc<Account>,
    row: Row,
) {
    let key = Arc::clone(&account.key);
    let lacking = |(at, share): (usize, &quota::Share)| {
        let more = actual[at].saturating_sub(reservation.amount(at));
        (share.budget.holding == Holding::Least && more > 0).then_some((at, more))
    };
    let lacking: SmallVec<[(usize, Amount); 2]> =
        account.shares.iter().enumerate().filter_map(lacking).collect();
    if lacking.is_empty() {
        return reservation.settle(&actual, key, row);
    }
    let (member, account) = (Arc::clone(member), Arc::clone(account));
    tokio::spawn(async move {
        for (at, more) in lacking {
            take(&member, &mut reservation, (&account, at), more).await;
            actual[at] = actual[at].min(reservation.amount(at));
        }
        reservation.settle(&actual, key, row);
    });
}

/// Extends the reservation for one budget by `shortfall`, or by as much as is available.
async fn take(
    member: &Member,
    reservation: &mut Reservation,
    (account, at): (&Account, usize),
    mut lacking: Amount,
) {
    for _ in 0..MOST_TRIES {
        let step = lacking.min(quota::left_now(member, &account.shares[at]).amount);
        if step == 0 {
            return;
        }
        let mut more: Charged = SmallVec::from_elem(0, account.shares.len());
        more[at] = step;
        if poll_fn(|context| reservation.poll_extend(context, &more, (Usage::default(), 0))).await.is_ok() {
            lacking -= step;
        }
    }
}
