//! The bounded cache in which a node remembers facts about servers, sessions and tokens.

use std::hash::Hash;
use std::time::{Duration, Instant};

use lru::LruCache;
use parking_lot::Mutex;

/// The max size of each cache. The least recently used entry is evicted.
const MAX_CACHE_ENTRIES: usize = 10_000;

/// A bounded map whose entries expire.
pub(crate) struct Cache<K, V> {
    entries: Mutex<LruCache<K, Entry<V>>>,
    /// The lifetime of an entry that is inserted without its own.
    ttl: Duration,
}

struct Entry<V> {
    value: V,
    inserted: Instant,
    ttl: Duration,
}

impl<K: Hash + Eq, V: Clone> Cache<K, V> {
    pub(super) fn new(ttl: Duration) -> Self {
        Self { entries: Mutex::new(LruCache::unbounded()), ttl }
    }

    pub(super) fn get(&self, key: &K) -> Option<V> {
        let mut entries = self.entries.lock();
        let Entry { value, inserted, ttl } = entries.get(key)?;
        (inserted.elapsed() < *ttl).then(|| value.clone())
    }

    pub(super) fn insert(&self, key: K, value: V) {
        self.insert_for(key, value, self.ttl);
    }

    pub(super) fn insert_for(&self, key: K, value: V, ttl: Duration) {
        let mut entries = self.entries.lock();
        entries.put(key, Entry { value, inserted: Instant::now(), ttl });
        if entries.len() > MAX_CACHE_ENTRIES {
            entries.pop_lru();
        }
    }

    pub(super) fn remove(&self, key: &K) {
        self.entries.lock().pop(key);
    }
}
