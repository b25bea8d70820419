//! Keeps recent entries within a fixed size. The owner that uses the most loses entries first, so that one caller
//! cannot evict the entries of the others. An *owner* is the consumer or team that may use an entry.

use std::collections::{BTreeMap, BTreeSet};

use lru::LruCache;
use parking_lot::Mutex;

use crate::owner::Owner;

/// The approximate memory of an entry besides its content.
pub const ENTRY_BYTES: usize = 512;

/// What a shelf holds. Clones share their content.
pub(crate) trait Stored: Clone {
    /// The memory that the entry takes, besides [`ENTRY_BYTES`].
    fn bytes(&self) -> usize;
}

/// Entries by owner and ID.
pub(crate) struct Shelf<Entry> {
    max_bytes: usize,
    contents: Mutex<Contents<Entry>>,
}

struct Contents<Entry> {
    by_owner: BTreeMap<Owner, Share<Entry>>,
    /// The owners, ordered by the size of their entries.
    by_size: BTreeSet<(usize, Owner)>,
    bytes: usize,
}

/// One owner's entries.
struct Share<Entry> {
    entries: LruCache<String, Entry>,
    bytes: usize,
}

impl<Entry: Stored> Shelf<Entry> {
    pub(crate) fn new(max_bytes: usize) -> Self {
        let contents = Contents { by_owner: BTreeMap::new(), by_size: BTreeSet::new(), bytes: 0 };
        Self { max_bytes, contents: Mutex::new(contents) }
    }

    /// The memory of all entries.
    pub(crate) fn bytes(&self) -> usize {
        self.contents.lock().bytes
    }

    pub(crate) fn owners(&self) -> Vec<Owner> {
        self.contents.lock().by_owner.keys().copied().collect()
    }

    /// Returns whether the entry is kept.
    pub(crate) fn insert(&self, owner: Owner, id: String, entry: Entry) -> bool {
        if !fits(entry.bytes(), self.max_bytes) {
            return false;
        }
        let mut contents = self.contents.lock();
        contents.change(owner, |share| {
            share.bytes += size(&entry);
            share.entries.put(id, entry)
        });
        while contents.bytes > self.max_bytes
            && let Some(&(_, largest)) = contents.by_size.last()
        {
            contents.change(largest, |share| share.entries.pop_lru().map(|(_, entry)| entry));
        }
        true
    }

    /// The entry and its owner, if that is one of `owners`.
    pub(crate) fn get(&self, owners: &[Owner], id: &str) -> Option<(Owner, Entry)> {
        let mut contents = self.contents.lock();
        owners
            .iter()
            .find_map(|owner| Some((*owner, contents.by_owner.get_mut(owner)?.entries.get(id)?.clone())))
    }

    /// Returns whether there was such an entry.
    pub(crate) fn remove(&self, owner: Owner, id: &str) -> bool {
        self.contents.lock().change(owner, |share| share.entries.pop(id))
    }

    pub(crate) fn remove_if(&self, owner: Owner, is_removed: impl Fn(&str, &Entry) -> bool) {
        let mut contents = self.contents.lock();
        let entries = contents.by_owner.get(&owner).into_iter().flat_map(|share| &share.entries);
        let ids: Vec<String> =
            entries.filter(|(id, entry)| is_removed(id, entry)).map(|(id, _)| id.clone()).collect();
        for id in ids {
            contents.change(owner, |share| share.entries.pop(&id));
        }
    }

    /// Removes the entries of all owners for which a slow check is true. The check runs without the lock.
    pub(crate) fn remove_all_if(&self, is_removed: impl Fn(&Entry) -> bool) {
        for (owner, id, entry) in self.entries() {
            if is_removed(&entry) {
                self.remove(owner, &id);
            }
        }
    }

    /// All entries. Those of one owner start with the least recently used.
    pub(crate) fn entries(&self) -> Vec<(Owner, String, Entry)> {
        let mut all = Vec::new();
        for (owner, share) in &self.contents.lock().by_owner {
            all.extend(share.entries.iter().rev().map(|(id, entry)| (*owner, id.clone(), entry.clone())));
        }
        all
    }
}

impl<Entry: Stored> Contents<Entry> {
    /// Runs `change` on one owner's entries, and updates the sizes and their index. Returns whether an entry was
    /// removed. `change` must add the size of a new entry to `Share::bytes`, and return the entry that it removed or
    /// replaced, whose size is subtracted here.
    fn change(&mut self, owner: Owner, change: impl FnOnce(&mut Share<Entry>) -> Option<Entry>) -> bool {
        let mut share = self
            .by_owner
            .remove(&owner)
            .unwrap_or_else(|| Share { entries: LruCache::unbounded(), bytes: 0 });
        let before = share.bytes;
        let removed = change(&mut share);
        share.bytes -= removed.as_ref().map_or(0, size);
        self.bytes = self.bytes + share.bytes - before;
        self.by_size.remove(&(before, owner));
        if !share.entries.is_empty() {
            self.by_size.insert((share.bytes, owner));
            self.by_owner.insert(owner, share);
        }
        removed.is_some()
    }
}

/// Whether an entry or a conversation of this size may be kept in a shelf of `max_bytes`. It may take half of the room.
pub(crate) const fn fits(bytes: usize, max_bytes: usize) -> bool {
    bytes.saturating_add(ENTRY_BYTES) <= max_bytes / 2
}

fn size(entry: &impl Stored) -> usize {
    entry.bytes() + ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::kept::Entry;
    use crate::kept::provenance::{Author, Provenance};

    const MAX_BYTES: usize = 64 * 1024;

    fn entry(bytes: usize) -> Entry {
        let author = Author { names: Default::default(), time_ms: 0 };
        let provenance = Arc::new(Provenance::new(author, std::iter::empty()));
        Entry { json: vec![0; bytes].into(), previous: None, provenance }
    }

    #[test]
    fn the_largest_owner_loses_its_oldest_entries() {
        let small = Owner([1; 8]);
        let large = Owner([2; 8]);
        let shelf = Shelf::new(MAX_BYTES);
        shelf.insert(small, "0".to_owned(), entry(1024));
        for id in 0..200 {
            shelf.insert(large, id.to_string(), entry(1024));
        }
        assert!(!shelf.insert(large, "huge".to_owned(), entry(MAX_BYTES / 2)));
        let has = |owner, id| shelf.get(&[owner], id).is_some();
        assert_eq!(
            [has(small, "0"), has(large, "0"), has(large, "199"), has(small, "199")],
            [true, false, true, false]
        );
        assert!((MAX_BYTES - size(&entry(1024))..=MAX_BYTES).contains(&shelf.contents.lock().bytes));

        shelf.remove_if(large, |_, _| true);
        assert!(shelf.remove(small, "0"));
        assert_eq!(shelf.contents.lock().bytes, 0);
    }
}
