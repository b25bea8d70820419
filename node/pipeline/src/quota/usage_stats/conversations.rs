//! Tracks the length of conversations that a provider stores. A request that continues from an earlier response uses
//! the whole conversation as input, although the request does not contain it.

use hashbrown::HashMap;
use parking_lot::Mutex;

/// Max entries per generation. When the newer generation is full, it replaces the older one.
const MAX_ENTRIES: usize = 50_000;

/// Conversation length in tokens by response ID, in two generations.
#[derive(Default)]
pub(crate) struct Conversations(Mutex<[HashMap<Box<str>, u64>; 2]>);

impl Conversations {
    /// Records the length of the conversation that ends with response `id`.
    pub(super) fn record(&self, id: &str, tokens: u64) {
        let mut generations = self.0.lock();
        if generations[0].len() >= MAX_ENTRIES {
            let [newer, older] = &mut *generations;
            *older = std::mem::take(newer);
        }
        generations[0].insert(id.into(), tokens);
    }

    /// Returns `None` if this node did not serve the response or has evicted it.
    pub(super) fn tokens(&self, id: &str) -> Option<u64> {
        let generations = self.0.lock();
        generations.iter().find_map(|generation| generation.get(id).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_conversations_are_kept() {
        let conversations = Conversations::default();
        for number in 0..=2 * MAX_ENTRIES as u64 {
            conversations.record(&number.to_string(), number);
        }
        assert_eq!(conversations.tokens("100000"), Some(100_000));
        assert_eq!(conversations.tokens("50000"), Some(50_000));
        assert_eq!(conversations.tokens("49999"), None);
    }
}
