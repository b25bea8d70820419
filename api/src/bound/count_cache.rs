//! Remembers the token counts of long texts. An agent sends its whole conversation with every turn, and tokenizing it
//! again would cost several times more than all other work on the request.
//!
//! Only hashes are stored. They have a secret key, so that a client cannot make a text collide with a shorter one.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash, RandomState};

use parking_lot::Mutex;

/// A shorter text is tokenized about as fast as it is looked up.
const MIN_TEXT_BYTES: usize = 256;
/// Max entries per generation: a table of 8.5 MiB, or 2,000 conversations of 200 messages. When the newer generation is
/// full, it replaces the older one.
const MAX_ENTRIES: usize = 450_000;

/// Token counts by the hash of their text, in two generations.
#[derive(Default)]
pub struct CountCache {
    hasher: RandomState,
    generations: Mutex<[HashMap<u64, u64>; 2]>,
}

/// The part of the cache that one caller uses. Callers share no entries, because a fast response would reveal that
/// somebody else has sent the same text.
#[derive(Clone, Copy)]
pub struct CacheScope<'a> {
    /// The cache of all callers.
    pub cache: &'a CountCache,
    /// Identifies the caller.
    pub owner: &'a str,
}

impl CacheScope<'_> {
    /// Returns the result of `count`, which must depend on only `text` and `method`.
    pub(super) fn count(self, text: &str, method: impl Hash, count: impl FnOnce() -> u64) -> u64 {
        if text.len() < MIN_TEXT_BYTES {
            return count();
        }
        let key = self.cache.hasher.hash_one((self.owner, method, text));
        let known = self.cache.generations.lock().iter().find_map(|generation| generation.get(&key).copied());
        let tokens = known.unwrap_or_else(count);
        let [newer, older] = &mut *self.cache.generations.lock();
        if newer.len() >= MAX_ENTRIES {
            *older = std::mem::take(newer);
        }
        newer.insert(key, tokens);
        tokens
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bound::{ImageRule, count, count_cached};
    use crate::endpoint::Endpoint;

    #[test]
    fn a_count_is_reused_only_for_the_same_owner_method_and_text() {
        let cache = CountCache::default();
        let text = "a".repeat(MIN_TEXT_BYTES);
        let other_text = "b".repeat(MIN_TEXT_BYTES);
        #[rustfmt::skip]
        let steps = [
            // owner  method   text         fresh count  result
            ("ann",   "gpt-5", &text,       1,           1),
            ("ann",   "gpt-5", &text,       2,           1),
            ("bob",   "gpt-5", &text,       3,           3),
            ("ann",   "gpt-4", &text,       4,           4),
            ("ann",   "gpt-5", &other_text, 5,           5),
        ];
        for (owner, method, text, fresh, expected) in steps {
            assert_eq!(CacheScope { cache: &cache, owner }.count(text, method, || fresh), expected);
        }
    }

    #[test]
    fn a_text_in_use_outlives_a_generation_and_others_do_not() {
        let cache = CountCache::default();
        let text = "a".repeat(MIN_TEXT_BYTES);
        let count = |owner, fresh| CacheScope { cache: &cache, owner }.count(&text, (), || fresh);
        assert_eq!((count("active", 1), count("idle", 1)), (1, 1));
        for _ in 0..2 {
            cache.generations.lock()[0].extend((0..MAX_ENTRIES as u64).map(|key| (key, 0)));
            assert_eq!(count("active", 2), 1);
        }
        assert_eq!(count("idle", 2), 2);
    }

    #[test]
    fn cached_counts_equal_fresh_ones() {
        // The same string is decoded in a message, and counted as raw JSON in an unknown field.
        let text = r"naïve \u00e9\n\t世界 ".repeat(40);
        let body = format!(r#"{{"messages":[{{"role":"user","content":"{text}"}}],"notes":"{text}"}}"#);
        let endpoint = Endpoint::ChatCompletions;
        let cache = CountCache::default();
        for model in ["gpt-4", "gpt-5", "gpt-4", "gpt-5"] {
            let scope = CacheScope { cache: &cache, owner: "ann" };
            let cached = count_cached((endpoint, body.as_bytes()), model, ImageRule::UNKNOWN, Some(scope));
            assert_eq!(cached, count(endpoint, body.as_bytes(), model, ImageRule::UNKNOWN), "{model}");
        }
        assert_eq!(cache.generations.lock()[0].len(), 4);
    }
}
