//! Response statistics per consumer and model, used to estimate the cost of requests. All workers share them.

mod conversations;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, PoisonError};

use hashbrown::HashMap;
use tollgate_ratelimit::answer::{Alike, Typical};

use conversations::Conversations;

/// Max consumer and model pairs. The statistics are cleared when this is reached.
const MOST: usize = 10_000;

/// The statistics for one consumer and model.
#[derive(Clone)]
pub(crate) struct Habits {
    own: Arc<Typical>,
    /// Number of searches per response, for requests that allowed searches.
    searches: Arc<Typical>,
    conversations: Arc<Conversations>,
    alike: Arc<Alike>,
    /// Hash of the model name, which identifies the model in `by_request_size`.
    mark: u64,
    /// The model's statistics across all consumers, including its token rate and tokens per byte.
    pub(crate) model: Arc<Typical>,
}

/// Statistics keyed by consumer and model.
type Pairs = HashMap<(String, String), Arc<Typical>>;

/// The statistics of all consumers and models.
#[derive(Default)]
pub(crate) struct AllHabits {
    typical: Mutex<Pairs>,
    searches: Mutex<Pairs>,
    conversations: Arc<Conversations>,
    alike: Arc<Alike>,
}

impl AllHabits {
    /// Returns the statistics for a consumer and model. The empty consumer name holds those of all consumers.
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
    /// Returns a quantile of the response length in tokens, such as the median for 500.
    pub(crate) fn length(&self, thousandths: u64) -> Option<u64> {
        self.own.length(thousandths).or_else(|| self.model.length(thousandths))
    }

    /// Returns the longest response to requests of a similar size, if enough were seen.
    pub(crate) fn length_alike(&self, request_bytes: usize) -> Option<u64> {
        self.alike.longest(self.mark, request_bytes as u64)
    }

    /// Returns a quantile of the number of searches per response, for requests that allow searches.
    pub(crate) fn searches(&self, thousandths: u64) -> Option<u64> {
        self.searches.length(thousandths)
    }

    /// Records the number of searches of a response to a request that allowed them.
    pub(crate) fn learn_searches(&self, searches: u64) {
        self.searches.learn_length(searches, false);
    }

    /// Returns the length in tokens of the conversation that ends with response `id`.
    pub(crate) fn conversation(&self, id: &str) -> Option<u64> {
        self.conversations.tokens(id)
    }

    /// Records the length of the conversation that ends with response `id`, which a later request may continue.
    pub(crate) fn learn_conversation(&self, id: &str, tokens: u64) {
        self.conversations.note(id, tokens);
    }

    /// Records the length of a finished response.
    pub(crate) fn learn_length(&self, request_bytes: usize, tokens: u64, was_cut: bool) {
        // A response that reached its limit counts as complete if similar requests got exactly this length.
        let was_cut = was_cut && self.length_alike(request_bytes) != Some(tokens);
        self.alike.learn(self.mark, request_bytes as u64, if was_cut { 2 * tokens } else { tokens });
        self.own.learn_length(tokens, was_cut);
        self.model.learn_length(tokens, was_cut);
    }
}
