//! Keeps recent output items in memory, within a fixed size. The owner that uses the most loses items first, so that
//! one caller cannot evict the conversations of the others.
//!
//! An *item* is one element of the `output` of a Responses API response, such as a message or a tool call. Its *owner*
//! is the consumer or team that may refer to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use lru::LruCache;

use super::ids::Owner;

const MAX_BYTES: usize = 64 * 1024 * 1024;
/// The approximate memory of an entry besides its JSON.
const ENTRY_BYTES: usize = 512;

/// The items that this node keeps.
#[derive(Default)]
pub(crate) struct ItemStore(Mutex<Items>);

#[derive(Default)]
struct Items {
    /// Each owner's items, and their size.
    by_owner: BTreeMap<Owner, (LruCache<String, Bytes>, usize)>,
    /// The owners, ordered by the size of their items.
    by_size: BTreeSet<(usize, Owner)>,
    bytes: usize,
}

impl ItemStore {
    pub(crate) fn insert(&self, owner: Owner, id: String, item: Bytes) {
        let mut items = self.lock();
        // `put` returns the earlier item with this ID, which counts as removed.
        items.change(owner, |cache| (size(&item), cache.put(id, item)));
        while items.bytes > MAX_BYTES
            && let Some(&(_, largest)) = items.by_size.last()
        {
            // Add nothing, and remove the least recently used item of the largest owner.
            items.change(largest, |cache| (0, cache.pop_lru().map(|(_, item)| item)));
        }
    }

    /// The item, if it belongs to one of `owners`.
    pub(crate) fn get(&self, owners: &[Owner], id: &str) -> Option<Bytes> {
        let mut items = self.lock();
        owners.iter().find_map(|owner| {
            let (cache, _) = items.by_owner.get_mut(owner)?;
            cache.get(id).cloned()
        })
    }

    fn lock(&self) -> MutexGuard<'_, Items> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Items {
    /// Changes one owner's items. `change` returns the size that it added and the item that it removed.
    fn change(
        &mut self,
        owner: Owner,
        change: impl FnOnce(&mut LruCache<String, Bytes>) -> (usize, Option<Bytes>),
    ) {
        let (mut cache, before) = self.by_owner.remove(&owner).unwrap_or_else(|| (LruCache::unbounded(), 0));
        let (added, removed) = change(&mut cache);
        let after = before + added - removed.as_ref().map_or(0, size);
        self.bytes = self.bytes + after - before;
        self.by_size.remove(&(before, owner));
        if !cache.is_empty() {
            self.by_size.insert((after, owner));
            self.by_owner.insert(owner, (cache, after));
        }
    }
}

fn size(item: &Bytes) -> usize {
    item.len() + ENTRY_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_owner_loses_its_oldest_items() {
        let small = Owner([1; 8]);
        let large = Owner([2; 8]);
        let store = ItemStore::default();
        let item = Bytes::from(vec![0; 1024 * 1024]);
        store.insert(small, "0".to_owned(), item.clone());
        for id in 0..200 {
            store.insert(large, id.to_string(), item.clone());
        }
        let has = |owner, id| store.get(&[owner], id).is_some();
        assert_eq!(
            [has(small, "0"), has(large, "0"), has(large, "199"), has(small, "199")],
            [true, false, true, false]
        );
        assert!((MAX_BYTES - size(&item)..=MAX_BYTES).contains(&store.lock().bytes));
    }
}
