//! The tables of buckets and leases, and their indexes. The order in which indexes are reused is part of the state, so
//! that every member assigns the same ones.

use std::fmt;
use std::marker::PhantomData;

use serde::{Deserialize, Serialize};

/// Identifies an open bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct BucketIndex(u32);

/// Identifies an open lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LeaseIndex(u32);

impl LeaseIndex {
    /// Ends a bucket's list of leases.
    pub(crate) const NONE: Self = Self(u32::MAX);
}

/// A vector whose indexes, of type `I`, are reused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slab<I, T> {
    pub(super) entries: Vec<SlabEntry<T>>,
    /// A stack of the vacant entries.
    pub(super) vacant: Vec<u32>,
    index: PhantomData<I>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SlabEntry<T> {
    /// How many times this entry was vacated.
    generation: u32,
    value: Option<T>,
}

impl<I, T> Default for Slab<I, T> {
    fn default() -> Self {
        Self { entries: Vec::new(), vacant: Vec::new(), index: PhantomData }
    }
}

impl<I: Copy + From<u32> + Into<u32>, T> Slab<I, T> {
    /// Stores a value. `None` if no index is left.
    pub(super) fn insert(&mut self, value: T) -> Option<I> {
        if let Some(index) = self.vacant.pop() {
            self.entries[index as usize].value = Some(value);
            return Some(index.into());
        }
        let index = u32::try_from(self.entries.len()).ok().filter(|index| *index != LeaseIndex::NONE.0)?;
        self.entries.push(SlabEntry { generation: 0, value: Some(value) });
        Some(index.into())
    }

    pub(super) fn remove(&mut self, index: I) -> Option<T> {
        let entry = self.entries.get_mut(index.into() as usize)?;
        let value = entry.value.take()?;
        entry.generation = entry.generation.wrapping_add(1);
        self.vacant.push(index.into());
        Some(value)
    }

    pub(crate) fn get(&self, index: I) -> Option<&T> {
        self.entries.get(index.into() as usize)?.value.as_ref()
    }

    pub(crate) fn get_mut(&mut self, index: I) -> Option<&mut T> {
        self.entries.get_mut(index.into() as usize)?.value.as_mut()
    }

    /// How many times `index` was vacated.
    pub(crate) fn generation(&self, index: I) -> u32 {
        self.entries.get(index.into() as usize).map_or(0, |entry| entry.generation)
    }

    /// Whether `index` exists, occupied or not.
    pub(crate) fn has_entry(&self, index: I) -> bool {
        (index.into() as usize) < self.entries.len()
    }

    pub(crate) const fn len(&self) -> usize {
        self.entries.len() - self.vacant.len()
    }

    /// All values in the order of their indexes.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (I, &T)> {
        (0_u32..).zip(&self.entries).filter_map(|(index, entry)| Some((index.into(), entry.value.as_ref()?)))
    }

    /// The occupied indexes, for a loop that changes the table.
    pub(crate) fn indexes(&self) -> Vec<I> {
        self.iter().map(|(index, _)| index).collect()
    }

    /// Checks that the vacant list names exactly the vacant entries.
    pub(super) fn check_vacant(&self) -> Result<(), String> {
        let vacant = self.entries.iter().filter(|entry| entry.value.is_none()).count();
        let mut listed = self.vacant.clone();
        listed.sort_unstable();
        listed.dedup();
        let is_vacant = |index: &u32| self.has_entry((*index).into()) && self.get((*index).into()).is_none();
        if listed.len() == vacant && self.vacant.len() == vacant && listed.iter().all(is_vacant) {
            Ok(())
        } else {
            Err(format!("{vacant} vacant entries, but {} listed", self.vacant.len()))
        }
    }
}

impl<I: Copy + From<u32> + Into<u32>, T> std::ops::Index<I> for Slab<I, T> {
    type Output = T;

    fn index(&self, index: I) -> &T {
        self.get(index).expect("the quota state only refers to occupied entries")
    }
}

impl<I: Copy + From<u32> + Into<u32>, T> std::ops::IndexMut<I> for Slab<I, T> {
    fn index_mut(&mut self, index: I) -> &mut T {
        self.get_mut(index).expect("the quota state only refers to occupied entries")
    }
}

impl From<u32> for BucketIndex {
    fn from(index: u32) -> Self {
        Self(index)
    }
}

impl From<BucketIndex> for u32 {
    fn from(index: BucketIndex) -> Self {
        index.0
    }
}

impl fmt::Display for BucketIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<u32> for LeaseIndex {
    fn from(index: u32) -> Self {
        Self(index)
    }
}

impl From<LeaseIndex> for u32 {
    fn from(index: LeaseIndex) -> Self {
        index.0
    }
}

impl fmt::Display for LeaseIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
