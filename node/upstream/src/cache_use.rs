//! Finds the requests that write a backend's prompt cache in vain. A job with a few examples looks like a conversation,
//! but none of its prompts is ever sent again.

use std::num::NonZeroUsize;
use std::sync::Arc;

use lru::LruCache;
use parking_lot::Mutex;

const MAX_CONVERSATIONS: NonZeroUsize = NonZeroUsize::new(16_384).expect("it is not zero");
/// Caching stops after this many writes in a row that the next request did not read.
const MAX_UNREAD_WRITES: u8 = 8;

/// The use of one backend's cache, by conversation.
#[derive(Debug, Default)]
pub struct CacheUse(Mutex<Option<LruCache<u32, History>>>);

/// One conversation's entry.
#[derive(Debug)]
pub struct CacheWatch {
    all: Arc<CacheUse>,
    conversation: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct History {
    /// What the last request has read, in tokens, and whether it has written anything.
    read: u64,
    has_written: bool,
    unread_writes: u8,
}

impl CacheUse {
    /// The entry of the conversation with this hash.
    pub fn watch(self: &Arc<Self>, conversation: u32) -> CacheWatch {
        CacheWatch { all: Arc::clone(self), conversation }
    }
}

impl CacheWatch {
    /// Whether the end of the prompt should no longer be cached. Its earlier part still is, so a real conversation reads
    /// more with each turn, which ends this.
    pub fn writes_in_vain(&self) -> bool {
        let mut all = self.all.0.lock();
        let history = all.as_mut().and_then(|all| all.get(&self.conversation));
        history.is_some_and(|history| history.unread_writes >= MAX_UNREAD_WRITES)
    }

    /// Records the tokens that a response has read from the cache, and written to it.
    pub fn record(&self, read: u64, written: u64) {
        let mut all = self.all.0.lock();
        let all = all.get_or_insert_with(|| LruCache::new(MAX_CONVERSATIONS));
        let history = all.get_or_insert_mut(self.conversation, History::default);
        let unread_writes = if read > history.read {
            0
        } else {
            history.unread_writes.saturating_add(history.has_written.into())
        };
        *history = History { read, has_written: written > 0, unread_writes };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_conversation_that_never_reads_its_writes_stops_writing() {
        let all = Arc::<CacheUse>::default();
        let [job, chat] = [1, 2].map(|conversation| all.watch(conversation));
        for turn in 0..20 {
            assert_eq!(job.writes_in_vain(), turn > 8, "{turn}");
            job.record(0, 3_000);
            chat.record(turn * 500, 500);
            assert!(!chat.writes_in_vain());
        }
        job.record(3_000, 500);
        assert!(!job.writes_in_vain(), "it has become a conversation");
    }
}
