//! The accounts: budgets, buckets and leases. Only this module can write their totals, and `totals` lists every move.
//! It decides nothing: the rest of the quota state says which amounts move.

mod bucket;
mod budget_entry;
mod check;
mod debt;
mod history;
mod index;
mod lease;
mod resize;
mod schedule;
mod slab;
mod snapshot;
mod tables;
mod totals;

use std::collections::{BTreeMap, BTreeSet};
use std::ops;

pub(super) use self::bucket::{Bucket, RefilledElsewhere, base_capacity};
pub(super) use self::budget_entry::BudgetEntry;
pub use self::check::Violation;
pub use self::history::ClosedWindow;
use self::index::{BucketLookup, Index};
use self::lease::BucketLeases;
pub(crate) use self::lease::RECALL_RETRY_MS;
pub(super) use self::lease::{Lease, Recall};
use self::resize::Excess;
use self::slab::Slab;
pub(super) use self::slab::{BucketIndex, LeaseIndex};
use super::command::LeaseId;
use super::outcome::{LeaseRecord, Rejected};
use super::{Budget, BudgetId, SessionId};
use crate::budget::BucketName;
use crate::time::Timestamp;
use crate::unit::{Amount, Unit};
use crate::window::{Refill, Window};

/// All budgets, and their open buckets and leases.
#[derive(Clone, Default)]
pub(super) struct Accounts {
    /// Boxed, because IDs ascend, which leaves half of each tree node empty.
    pub(super) budgets: BTreeMap<BudgetId, Box<BudgetEntry>>,
    /// The budgets that are not deleted.
    pub(super) names: BTreeMap<String, BudgetId>,
    pub(super) last_budget_id: u32,
    pub(super) buckets: Slab<BucketIndex, Bucket>,
    pub(super) leases: Slab<LeaseIndex, Lease>,
    /// The part of `spent` that lost sessions forfeited.
    forfeited: BTreeMap<BucketIndex, Amount>,
    /// The spend beyond leases. It is a debt to the extent that the bucket cannot pay for it.
    overruns: BTreeMap<BucketIndex, Amount>,
    /// The spend beyond a lowered rolling limit.
    pub(super) excess: BTreeMap<BucketIndex, Excess>,

    /// Derived from `leases`.
    session_leases: BTreeMap<SessionId, BTreeSet<LeaseIndex>>,
    /// The buckets to check, by due time. Derived from `buckets`.
    pub(super) due: BTreeMap<Timestamp, BTreeSet<BucketIndex>>,
    /// Derived from `buckets`.
    index: Index,
}

impl Accounts {
    /// `seed` only affects an in-memory hash index.
    pub(super) fn new(seed: u64) -> Self {
        Self { index: Index::new(seed), ..Self::default() }
    }

    /// The open bucket with this name whose window begins at `start`.
    pub(super) fn find(&self, name: &BucketName, start: Timestamp) -> Option<BucketIndex> {
        self.index.find(BucketLookup { budget: name.budget, key: &name.key, start }, &self.buckets)
    }

    /// A budget's open buckets. Scans the buckets until it has found them all.
    pub(super) fn buckets_of(&self, id: BudgetId) -> Vec<BucketIndex> {
        // Without the budget, the number of its buckets is unknown, so the scan does not stop early.
        let open = self.budgets.get(&id).map_or(usize::MAX, |entry| entry.open_buckets as usize);
        self.buckets
            .iter()
            .filter(|(_, bucket)| bucket.budget == id)
            .map(|(bucket_index, _)| bucket_index)
            .take(open)
            .collect()
    }

    /// The budget of a bucket, with that bucket's override applied. See [`BudgetEntry::rule`].
    pub(super) fn rule_of(&self, bucket_index: BucketIndex) -> &Budget {
        let bucket = &self.buckets[bucket_index];
        self.budgets[&bucket.budget].rule(&bucket.key)
    }

    /// The part of a bucket that is neither spent nor leased.
    pub(super) fn free(&self, bucket_index: BucketIndex) -> i128 {
        let bucket = &self.buckets[bucket_index];
        self.budgets.get(&bucket.budget).map_or(0, |entry| bucket.free(entry.rule(&bucket.key)))
    }

    /// The part of a bucket's spend that was forfeited.
    pub(super) fn forfeited_in(&self, bucket: BucketIndex) -> Amount {
        self.forfeited.get(&bucket).copied().unwrap_or(0)
    }

    pub(super) fn refill_of(&self, bucket: BucketIndex) -> Refill {
        Refill::of(self.rule_of(bucket))
    }

    pub(super) fn is_rolling(&self, bucket: BucketIndex) -> bool {
        matches!(self.budgets[&self.buckets[bucket].budget].budget.window, Window::Rolling(_))
    }

    pub(super) fn bucket_leases(&self, bucket: BucketIndex) -> BucketLeases<'_> {
        BucketLeases { leases: &self.leases, at: self.buckets[bucket].first_lease }
    }

    pub(super) fn leases_of(&self, session: SessionId) -> impl Iterator<Item = LeaseIndex> {
        self.session_leases.get(&session).into_iter().flatten().copied()
    }

    /// The index of a group's lease on a bucket. A group has at most one lease per bucket.
    pub(super) fn lease_of(&self, group: SessionId, bucket: BucketIndex) -> Option<LeaseIndex> {
        self.bucket_leases(bucket).find(|(_, lease)| lease.session == group).map(|(lease, _)| lease)
    }

    pub(super) fn lease_id(&self, lease: LeaseIndex) -> LeaseId {
        LeaseId { index: lease.into(), generation: self.leases.generation(lease) }
    }

    pub(super) fn lease_record(&self, lease_index: LeaseIndex) -> LeaseRecord {
        let lease = &self.leases[lease_index];
        LeaseRecord {
            lease: self.lease_id(lease_index),
            granted: lease.granted,
            settled: lease.settled,
            overrun: lease.overrun,
            returned: lease.returned,
        }
    }

    /// The lease with this ID, if it still exists and belongs to `session`.
    pub(super) fn own_lease(&self, session: SessionId, id: LeaseId) -> Result<LeaseIndex, Rejected> {
        let index = LeaseIndex::from(id.index);
        let lease = self.leases.get(index).ok_or(Rejected::UnknownLease)?;
        if self.leases.generation(index) != id.generation {
            return Err(Rejected::UnknownLease);
        }
        if lease.session == session { Ok(index) } else { Err(Rejected::NotYours) }
    }

    /// The amount in a bucket's exact leases. It counts as spent, although the nodes have not reported it yet.
    pub(super) fn exactly_leased(&self, bucket_index: BucketIndex) -> Amount {
        let bucket = &self.buckets[bucket_index];
        // Only limits on requests have exact leases, so the leases of other buckets need not be read.
        if self.budgets.get(&bucket.budget).is_none_or(|entry| entry.budget.unit != Unit::Requests) {
            return 0;
        }
        self.bucket_leases(bucket_index).map(|(_, lease)| lease.outstanding() - lease.returnable()).sum()
    }

    /// The buckets with a forfeit.
    pub(super) fn buckets_with_forfeits(&self) -> impl Iterator<Item = BucketIndex> {
        self.forfeited.keys().copied()
    }
}

impl ops::Index<BucketIndex> for Accounts {
    type Output = Bucket;

    fn index(&self, index: BucketIndex) -> &Bucket {
        &self.buckets[index]
    }
}

impl ops::IndexMut<BucketIndex> for Accounts {
    fn index_mut(&mut self, index: BucketIndex) -> &mut Bucket {
        &mut self.buckets[index]
    }
}

impl ops::Index<LeaseIndex> for Accounts {
    type Output = Lease;

    fn index(&self, index: LeaseIndex) -> &Lease {
        &self.leases[index]
    }
}

impl ops::IndexMut<LeaseIndex> for Accounts {
    fn index_mut(&mut self, index: LeaseIndex) -> &mut Lease {
        &mut self.leases[index]
    }
}
