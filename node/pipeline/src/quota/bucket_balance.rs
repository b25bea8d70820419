//! Reads a bucket's balance from this node's replica of the quota state.
//!
//! Quota moves between the bucket, leases and reservations at any time. A sum of separate reads can miss an amount
//! that moved in between, and a response would then get too low an output cap. So the bucket is read once.

use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::clock::stamp;
use tollgate_ratelimit::budget::{BucketName, Budget};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::Window;

use super::request_buckets::RequestBucket;

/// A bucket's state at one point in the Raft log.
pub(super) struct BucketBalance {
    /// The limit plus adjustments.
    allowed: Amount,
    /// Neither spent nor leased.
    free: Amount,
    /// Leased to nodes and not yet reported as spent.
    outstanding: Amount,
    /// The part of `outstanding` that was granted to this node, but has not reached its wallet yet.
    in_transit: Amount,
    /// The part of `free` that only other regions may spend.
    reserved_elsewhere: Amount,
    /// Milliseconds until the bucket is fully replenished, or `None` if it never is.
    pub(super) until_ms: Option<u64>,
}

impl BucketBalance {
    /// Reads the balance of a request's bucket.
    pub(super) fn read(member: &Member, bucket: &RequestBucket) -> Self {
        // `own_lease` is the ID of this node's lease, and the amount that its wallet has received. It is `None` if the
        // wallet leases from a regional group, because the replica does not have those leases.
        let is_global = member.wallet.is_global(&member.wallet.current());
        let own_lease = if is_global { bucket.local_bucket.lease_granted(member.wallet.now()) } else { None };
        member.node.replica().with_state(|state| {
            let quota_state = state.quota();
            let name = bucket.local_bucket.name();
            // The wall clock, but never earlier than the time of the quota state.
            let now = stamp().max(quota_state.now());
            // The budget is looked up by name, which gives its current ID and its settings.
            let budget = quota_state.budget(&bucket.budget.budget.name);
            let limit = budget
                .and_then(|(budget, _)| quota_state.bucket_limit(&BucketName { budget, ..name.clone() }));
            let capacity = limit.map_or(0, |limit| limit.capacity);

            let budget = budget.map(|(_, budget)| budget);
            // `span` is the current window, and `view` is the bucket's state in it.
            let span = budget.and_then(|budget| budget.window.span_at(now));
            let view = span.and_then(|span| quota_state.bucket_at(name, span.start, now));
            // A bucket that the quota state does not have yet is unused, so its whole capacity is free.
            let (free, full_at) = match (&view, budget) {
                (Some(view), _) => (Amount::try_from(view.free).unwrap_or(0), Some(view.full_at)),
                (None, Some(Budget { window: Window::Rolling(_), .. })) => (capacity, Some(now)),
                (None, _) => (capacity, span.map(|span| span.end)),
            };

            // The replica has what the leader granted, and `received` is what has reached the wallet.
            let in_transit = own_lease.zip(span).and_then(|((id, received), span)| {
                let lease =
                    quota_state.leases(name, span.start).into_iter().find(|one| one.record.lease == id)?;
                lease.record.granted.checked_sub(received)
            });
            let region = &member.node.member().region;
            Self {
                allowed: view.as_ref().map_or(free, |view| Amount::try_from(view.allowed).unwrap_or(0)),
                free,
                outstanding: view.map_or(0, |view| view.outstanding),
                in_transit: in_transit.unwrap_or(0),
                reserved_elsewhere: span
                    .map_or(0, |span| quota_state.reserved_elsewhere(name, span.start, region)),
                until_ms: full_at
                    .filter(|full_at| *full_at != Timestamp::NEVER)
                    .map(|full_at| full_at.since(now)),
            }
        })
    }

    /// What this node's wallet can still get. The result is capped by the limit minus `own_lease`, because the replica
    /// may not include that lease yet: a regional group reports its leases to the leader after granting them.
    pub(super) fn unleased(&self, own_lease: Amount) -> Amount {
        let free = self.free.min(self.allowed.saturating_sub(own_lease));
        free.saturating_sub(self.reserved_elsewhere).saturating_add(self.in_transit)
    }

    /// What is free, leased or reserved by requests. The result is capped by the limit minus `own_spend`, because the
    /// replica may not include this node's spend yet.
    pub(super) fn unspent(&self, own_spend: Amount) -> Amount {
        let unspent = self.free.saturating_sub(self.reserved_elsewhere).saturating_add(self.outstanding);
        unspent.min(self.allowed.saturating_sub(own_spend))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spending_lowers_the_unspent_amount() {
        #[rustfmt::skip]
        let cases = [
            // free  outstanding  elsewhere  own spend  unspent
            (  400,    0,           0,         0,       400), // nothing is leased
            (    0,  400,           0,         0,       400), // the rest is leased
            (  100,  300,           0,       600,       400), // this node's spend is reported
            ( 1000,    0,           0,       250,       750), // the replica lacks this node's lease
            (  300,  100,         200,         0,       200), // another region has a reserve
        ];
        for (free, outstanding, reserved_elsewhere, own_spend, unspent) in cases {
            let balance = BucketBalance {
                allowed: 1_000,
                free,
                outstanding,
                in_transit: 0,
                reserved_elsewhere,
                until_ms: None,
            };
            assert_eq!(balance.unspent(own_spend), unspent, "{free} free, {outstanding} outstanding");
        }
    }
}
