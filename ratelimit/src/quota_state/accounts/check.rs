//! Checks the accounts' invariants.

use std::collections::{BTreeMap, BTreeSet};

use super::Accounts;
use super::bucket::Bucket;
use super::index::BucketLookup;
use super::slab::BucketIndex;
use crate::budget::Enforcement;

/// A violated invariant. This is a bug in the quota state, never the fault of an operator or a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation(pub String);

impl Accounts {
    /// Checks every bucket, lease and sum.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        let mut buckets_per_budget: BTreeMap<_, u32> = BTreeMap::new();
        let mut leases = 0;
        for (bucket_index, bucket) in self.buckets.iter() {
            *buckets_per_budget.entry(bucket.budget).or_default() += 1;
            leases += self.check_bucket_at(bucket_index, bucket)?;
        }
        expect_equal("leases in buckets", leases, self.leases.len())?;
        self.check_session_leases()?;
        for (id, entry) in &self.budgets {
            let counted = buckets_per_budget.get(id).copied().unwrap_or_default();
            expect_equal("open buckets per budget", counted as usize, entry.open_buckets as usize)?;
        }

        // Both tables record debts by bucket: spend beyond leases, and spend beyond a lowered limit.
        let mut indebted = self.overruns.keys().chain(self.excess.keys());
        if let Some(bucket_index) = indebted.find(|bucket_index| self.buckets.get(**bucket_index).is_none()) {
            return Err(Violation(format!("debt recorded for missing bucket {bucket_index}")));
        }
        for (bucket_index, forfeited) in &self.forfeited {
            let spent = self.buckets.get(*bucket_index).map_or(0, |bucket| bucket.spent);
            if *forfeited > spent {
                return Err(Violation(format!(
                    "bucket {bucket_index}: forfeited {forfeited} > spent {spent}"
                )));
            }
        }
        Ok(())
    }

    /// Checks that each lease is indexed under its session.
    fn check_session_leases(&self) -> Result<(), Violation> {
        for (lease_index, lease) in self.leases.iter() {
            let is_indexed =
                self.session_leases.get(&lease.session).is_some_and(|leases| leases.contains(&lease_index));
            if !is_indexed {
                return Err(Violation(format!("lease {lease_index} is missing from its session: {lease:?}")));
            }
        }
        expect_equal(
            "leases of sessions",
            self.session_leases.values().map(BTreeSet::len).sum(),
            self.leases.len(),
        )
    }

    /// Checks one bucket and returns its number of leases.
    fn check_bucket_at(&self, bucket_index: BucketIndex, bucket: &Bucket) -> Result<usize, Violation> {
        let lookup = BucketLookup { budget: bucket.budget, key: &bucket.key, start: bucket.window.start };
        if self.index.find(lookup, &self.buckets) != Some(bucket_index) {
            return Err(Violation(format!("bucket {bucket_index} is missing from the index")));
        }

        let mut outstanding = 0;
        let mut count = 0_usize;
        let mut denied = 0;
        for (lease_index, lease) in self.bucket_leases(bucket_index) {
            let used_up = lease.settled.checked_add(lease.returned);
            let exceeds_grant = used_up.is_none_or(|used_up| used_up > lease.granted);
            if exceeds_grant || lease.covered > lease.overrun {
                return Err(Violation(format!("lease {lease_index} has inconsistent totals: {lease:?}")));
            }
            if lease.bucket != bucket_index {
                return Err(Violation(format!(
                    "lease {lease_index} is misfiled under bucket {bucket_index}: {lease:?}"
                )));
            }
            outstanding = lease.outstanding().saturating_add(outstanding);
            if lease.denied_need > 0 {
                denied += 1;
            }
            count += 1;
            // A bucket's leases are a linked list. It can be longer than the whole table only if it has a cycle.
            if count > self.leases.len() {
                return Err(Violation(format!("the lease list of bucket {bucket_index} has a cycle")));
            }
        }

        expect_equal("leases of a bucket", count, bucket.leases as usize)?;
        expect_equal("denied leases of a bucket", denied, bucket.denied as usize)?;
        if outstanding != bucket.outstanding {
            let stored = bucket.outstanding;
            return Err(Violation(format!(
                "bucket {bucket_index}: outstanding is {stored}, but its leases sum to {outstanding}"
            )));
        }
        self.check_debt(bucket_index, bucket)?;
        Ok(count)
    }

    /// Checks that a negative free amount has a known cause.
    fn check_debt(&self, bucket_index: BucketIndex, bucket: &Bucket) -> Result<(), Violation> {
        let Some(entry) = self.budgets.get(&bucket.budget) else {
            return Err(Violation(format!("bucket {bucket_index} has no budget")));
        };
        // Only a lowered limit, spend beyond a lease, or a budget that is not enforced can overdraw a bucket.
        let excused = entry.lowered || entry.overran || entry.budget.enforcement == Enforcement::Shadow;
        let free = bucket.free(entry.rule(&bucket.key));
        if free < 0 && !excused {
            return Err(Violation(format!(
                "bucket {bucket_index} has a negative balance of {free}: {bucket:?}"
            )));
        }
        Ok(())
    }

    /// Whether checking is cheap enough to follow each command.
    pub(crate) fn is_small(&self) -> bool {
        self.buckets.len().max(self.leases.len()) <= 64
    }
}

fn expect_equal(what: &str, counted: usize, stored: usize) -> Result<(), Violation> {
    if counted == stored {
        Ok(())
    } else {
        Err(Violation(format!("{what}: counted {counted}, stored {stored}")))
    }
}
