//! How long conversations are that a provider keeps: a request that goes on from an answer reads all that went before it, though
//! none of it is in the request.

use std::sync::{Mutex, PoisonError};

use hashbrown::HashMap;

/// Answers of one age; past it, those of the age before are forgotten.
const MOST: usize = 50_000;

/// Tokens by the answer's id.
#[derive(Default)]
pub(crate) struct Conversations(Mutex<[HashMap<Box<str>, u64>; 2]>);

impl Conversations {
    /// An answer has ended, and its conversation has so many tokens now.
    pub(super) fn note(&self, id: &str, tokens: u64) {
        let mut ages = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ages[0].len() >= MOST {
            let [newer, older] = &mut *ages;
            *older = std::mem::take(newer);
        }
        ages[0].insert(id.into(), tokens);
    }

    /// None: this node did not see it, or long ago.
    pub(super) fn tokens(&self, id: &str) -> Option<u64> {
        let ages = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        ages.iter().find_map(|answers| answers.get(id).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_are_known() {
        let conversations = Conversations::default();
        for number in 0..=2 * MOST as u64 {
            conversations.note(&number.to_string(), number);
        }
        assert_eq!(conversations.tokens("100000"), Some(100_000));
        assert_eq!(conversations.tokens("50000"), Some(50_000));
        assert_eq!(conversations.tokens("49999"), None);
    }
}
