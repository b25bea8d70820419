//! A hash index of buckets by budget, key and window. It is derived from the buckets and never iterated, so its order
//! does not affect replicated state. The seed protects against hash flooding with chosen keys.

use std::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use super::bucket::Bucket;
use super::slab::{BucketIndex, Slab};
use crate::budget::{BudgetId, Key};
use crate::time::Timestamp;

/// The lookup key of a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct BucketLookup<'a> {
    pub(crate) budget: BudgetId,
    pub(crate) key: &'a Key,
    pub(crate) start: Timestamp,
}

/// Maps a `BucketLookup` to the bucket's index.
#[derive(Clone, Default)]
pub(crate) struct Index {
    table: HashTable<BucketIndex>,
    seed: u64,
}

impl Index {
    pub(crate) fn new(seed: u64) -> Self {
        Self { table: HashTable::new(), seed }
    }

    pub(crate) fn find(
        &self,
        lookup: BucketLookup<'_>,
        buckets: &Slab<BucketIndex, Bucket>,
    ) -> Option<BucketIndex> {
        self.table.find(self.hash(lookup), |bucket| lookup_of(&buckets[*bucket]) == lookup).copied()
    }

    pub(crate) fn insert(&mut self, bucket: BucketIndex, buckets: &Slab<BucketIndex, Bucket>) {
        let hash = self.hash(lookup_of(&buckets[bucket]));
        let seed = self.seed;
        self.table.insert_unique(hash, bucket, |bucket| hash_with(seed, lookup_of(&buckets[*bucket])));
    }

    /// Call this before the bucket is removed from `buckets`.
    pub(crate) fn remove(&mut self, bucket: BucketIndex, buckets: &Slab<BucketIndex, Bucket>) {
        let hash = self.hash(lookup_of(&buckets[bucket]));
        if let Ok(entry) = self.table.find_entry(hash, |other| *other == bucket) {
            entry.remove();
        }
    }

    fn hash(&self, lookup: BucketLookup<'_>) -> u64 {
        hash_with(self.seed, lookup)
    }
}

fn hash_with(seed: u64, lookup: BucketLookup<'_>) -> u64 {
    FixedState::with_seed(seed).hash_one(lookup)
}

fn lookup_of(bucket: &Bucket) -> BucketLookup<'_> {
    BucketLookup { budget: bucket.budget, key: &bucket.key, start: bucket.window.start }
}
