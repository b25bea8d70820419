//! Settles a reservation, including limits that reserve one unit at admission and charge the actual usage at the end.
//!
//! For such a limit, the reservation is first extended by the *shortfall*: the usage beyond that one unit. As in Envoy,
//! the request that exceeds the limit runs to completion. It is charged at most the remaining balance, so no debt is
//! carried over.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;
use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::{PendingWrite, Reservation};
use tollgate_crds::ReservationMode;
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::budget::Enforcement;
use tollgate_ratelimit::unit::Amount;

use super::bill::Charge;
use crate::pools::Permit;
use crate::quota::{self, Account};

/// The amount charged to each budget.
pub(crate) type Charges = SmallVec<Amount, 8>;

/// The max attempts to extend a reservation. The balance can change concurrently, so each attempt reads it again.
const MAX_ATTEMPTS: u32 = 8;
/// How long the end of a response waits for its settlement to reach a stalled disk, unless a strict budget covers it.
/// If the node crashes before the write, the request is charged its reservation.
const MAX_STALL: Duration = Duration::from_secs(1);

/// The node that pays, and the request's slot among the node's in-flight requests. A background settlement keeps the
/// slot.
#[derive(Clone, Copy)]
pub(crate) struct Payer<'a> {
    pub(crate) member: &'a Arc<Member>,
    pub(crate) slot: Option<&'a Permit>,
}

/// One budget of an account.
#[derive(Clone, Copy)]
struct AccountBudget<'a> {
    account: &'a Account,
    index: usize,
}

/// Settles a request. If the reservation must be extended first, this happens in a background task.
/// Returns the pending journal write, or `None` if the settlement happens in the background.
pub(crate) fn settle(
    Payer { member, slot }: Payer<'_>,
    mut reservation: Reservation,
    mut actual: Charges,
    account: &Arc<Account>,
    Charge { key, main: mut row, others, .. }: Charge,
) -> Option<PendingWrite> {
    // `row` is the ledger row of the main model, and `others` are those of other models that the request called. A row
    // that cannot be recorded on its own is added to the main row.
    for (key, other) in others {
        if !reservation.record(Arc::new(key), other) {
            row.merge(&other);
        }
    }

    // For each limit that reserved only one unit: its index, and the usage beyond that reservation.
    let mut shortfall: SmallVec<(usize, Amount), 2> = SmallVec::new();
    for (index, bucket) in account.buckets.iter().enumerate() {
        let extra = actual[index].saturating_sub(reservation.amount(index));
        if bucket.budget.reservation_mode == ReservationMode::OneUnit && extra > 0 {
            shortfall.push((index, extra));
        }
    }
    if shortfall.is_empty() {
        let write = reservation.settle(&actual, key, row)?;
        let mut budgets = account.buckets.iter().map(|bucket| &bucket.budget.budget);
        let is_strict = budgets.any(|budget| budget.enforcement == Enforcement::Strict);
        return Some(if is_strict { write } else { write.with_max_stall(MAX_STALL) });
    }

    let member = Arc::clone(member);
    let account = Arc::clone(account);
    let slot = slot.map(Permit::duplicate);
    tokio::spawn(async move {
        for (index, extra) in shortfall {
            reserve_available(&member, &mut reservation, AccountBudget { account: &account, index }, extra)
                .await;
            // Usage that could not be reserved is not charged to this budget.
            actual[index] = actual[index].min(reservation.amount(index));
        }
        reservation.settle(&actual, key, row);
        drop(slot); // A draining node waits until all slots are free.
    });
    None
}

/// Extends the reservation for one budget by `shortfall`, or by as much as is available.
async fn reserve_available(
    member: &Member,
    reservation: &mut Reservation,
    AccountBudget { account, index }: AccountBudget<'_>,
    mut shortfall: Amount,
) {
    for _ in 0..MAX_ATTEMPTS {
        let bucket = &account.buckets[index];
        let mut available = quota::remaining_uncached(member, bucket).amount;
        if available == 0 {
            // The rest of the bucket may be leased to other nodes, each of which could admit another request with it.
            // Asking for that rest recalls their leases.
            available = quota::unspent(member, bucket).saturating_sub(reservation.amount(index));
        }
        let step = shortfall.min(available);
        if step == 0 {
            return;
        }
        let mut extra: Charges = std::iter::repeat_n(0, account.buckets.len()).collect();
        extra[index] = step;
        // The last argument is the usage and cost that the journal records with the extension, here none.
        if poll_fn(|cx| reservation.poll_extend(cx, &extra, (Usage::default(), 0))).await.is_ok() {
            shortfall -= step;
        }
    }
}
