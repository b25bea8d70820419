//! What answers are like that a consumer gets of a model: learned from them, by all workers together.

mod conversations;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, PoisonError};

use hashbrown::HashMap;
use tollgate_ratelimit::answer::{Alike, Typical};

use conversations::Conversations;

/// Pairs of consumer and model that are remembered; past it, all are learned anew.
const MOST: usize = 10_000;

/// See the file's purpose.
#[derive(Clone)]
pub(crate) struct Habits {
    own: Arc<Typical>,
    /// How often the provider searched for answers when it was allowed to.
    searches: Arc<Typical>,
    conversations: Arc<Conversations>,
    alike: Arc<Alike>,
    /// What that knows the model by.
    mark: u64,
    /// Of everybody's answers: also how fast they come, and how many tokens texts have.
    pub(crate) model: Arc<Typical>,
}

/// By consumer and model.
type Pairs = HashMap<(String, String), Arc<Typical>>;

/// All that is known.
#[derive(Default)]
pub(crate) struct AllHabits {
    typical: Mutex<Pairs>,
    searches: Mutex<Pairs>,
    conversations: Arc<Conversations>,
    alike: Arc<Alike>,
}

impl AllHabits {
    /// Of a consumer; an empty name is everybody's.
    pub(super) fn of(&self, consumer: &str, model: &str) -> Habits {
        let find = |pairs: &Mutex<Pairs>, consumer: &str| {
            let mut all = pairs.lock().unwrap_or_else(PoisonError::into_inner);
            if all.len() >= MOST {
                all.clear();
            }
            Arc::clone(all.entry((consumer.to_owned(), model.to_owned())).or_default())
        };
        Habits {
            own: find(&self.typical, consumer),
            searches: find(&self.searches, consumer),
            model: find(&self.typical, ""),
            conversations: Arc::clone(&self.conversations),
            alike: Arc::clone(&self.alike),
            mark: BuildHasherDefault::<DefaultHasher>::default().hash_one(model),
        }
    }
}

impl Habits {
    /// So long, or shorter, are this many of a thousand answers.
    pub(crate) fn length(&self, thousandths: u64) -> Option<u64> {
        self.own.length(thousandths).or_else(|| self.model.length(thousandths))
    }

    /// The longest answer to requests of so many bytes, where they are alike.
    pub(crate) fn length_alike(&self, request_bytes: usize) -> Option<u64> {
        self.alike.longest(self.mark, request_bytes as u64)
    }

    /// So often, or less, the provider searches for this many of a thousand answers, if it may.
    pub(crate) fn searches(&self, thousandths: u64) -> Option<u64> {
        self.searches.length(thousandths)
    }

    /// An answer has ended for which it was allowed to.
    pub(crate) fn learn_searches(&self, searches: u64) {
        self.searches.learn_length(searches, false);
    }

    /// Tokens of the conversation that ends with this answer.
    pub(crate) fn conversation(&self, id: &str) -> Option<u64> {
        self.conversations.tokens(id)
    }

    /// An answer of this name has ended, and a request may go on from it.
    pub(crate) fn learn_conversation(&self, id: &str, tokens: u64) {
        self.conversations.note(id, tokens);
    }

    /// An answer to a request of so many bytes has ended.
    pub(crate) fn learn_length(&self, request_bytes: usize, tokens: u64, was_cut: bool) {
        // As long as it may be, and as long as others like it: it was whole.
        let was_cut = was_cut && self.length_alike(request_bytes) != Some(tokens);
        self.alike.learn(self.mark, request_bytes as u64, if was_cut { 2 * tokens } else { tokens });
        self.own.learn_length(tokens, was_cut);
        self.model.learn_length(tokens, was_cut);
    }
}
