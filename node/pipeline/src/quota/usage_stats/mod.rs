//! Response statistics per consumer and model, used to estimate the cost of requests. All workers share them.

mod conversations;
mod learned_price;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use hashbrown::DefaultHashBuilder;
use lru::LruCache;
use parking_lot::Mutex;
use tollgate_ratelimit::response::{LengthCache, ModelProfile};

use conversations::Conversations;
pub(crate) use learned_price::LearnedPrice;

/// Max consumer and model pairs. Beyond this, the least recently used are evicted.
const MAX_PAIRS: usize = 10_000;

/// The statistics for one consumer and model.
#[derive(Clone)]
pub(crate) struct UsageStats {
    /// The response lengths of this consumer with this model.
    consumer: Arc<ModelProfile>,
    /// Calls of provider-hosted tools, such as web search, per response. Only requests that offer such tools count.
    /// The profile's lengths are numbers of calls here.
    tool_uses: Arc<ModelProfile>,
    conversations: Arc<Conversations>,
    by_request_size: Arc<LengthCache>,
    /// Hash of the model name, which identifies the model in `by_request_size`.
    model_hash: u64,
    /// The model's statistics across all consumers, including its token rate and tokens per byte.
    pub(crate) model: Arc<ModelProfile>,
}

/// Statistics keyed by consumer and model.
type Profiles = LruCache<(String, String), Arc<ModelProfile>>;

/// The statistics of all consumers and models.
pub(crate) struct UsageStatsRegistry {
    lengths: Mutex<Profiles>,
    tool_uses: Mutex<Profiles>,
    /// By the hash of backend, model and price version.
    prices: Mutex<LruCache<u64, Arc<LearnedPrice>>>,
    price_hasher: DefaultHashBuilder,
    conversations: Arc<Conversations>,
    by_request_size: Arc<LengthCache>,
}

impl Default for UsageStatsRegistry {
    fn default() -> Self {
        Self {
            lengths: Mutex::new(LruCache::unbounded()),
            tool_uses: Mutex::new(LruCache::unbounded()),
            prices: Mutex::new(LruCache::unbounded()),
            price_hasher: DefaultHashBuilder::default(),
            conversations: Arc::default(),
            by_request_size: Arc::default(),
        }
    }
}

impl UsageStatsRegistry {
    /// Returns the learned price of a model at a backend. `names` is the backend, the model and the version of its
    /// configured price.
    pub(crate) fn learned_price(&self, names: impl Hash) -> Arc<LearnedPrice> {
        let mut all = self.prices.lock();
        if all.len() >= MAX_PAIRS {
            // Clients choose model names, and must not make the node forget a price. So the entries that have learned
            // nothing go first, and the least recently used others only if they fill more than half of the table.
            all.retain(|_, price| !price.is_empty());
            while all.len() > MAX_PAIRS / 2 {
                all.pop_lru();
            }
        }
        Arc::clone(all.get_or_insert(self.price_hasher.hash_one(names), Arc::default))
    }

    /// Returns the statistics for a consumer and model. The empty consumer name holds those of all consumers.
    pub(crate) fn get(&self, consumer: &str, model: &str) -> UsageStats {
        let find = |profiles: &Mutex<Profiles>, consumer: &str| {
            let mut all = profiles.lock();
            let profile =
                Arc::clone(all.get_or_insert((consumer.to_owned(), model.to_owned()), Arc::default));
            if all.len() > MAX_PAIRS {
                all.pop_lru();
            }
            profile
        };
        UsageStats {
            consumer: find(&self.lengths, consumer),
            tool_uses: find(&self.tool_uses, consumer),
            model: find(&self.lengths, ""),
            conversations: Arc::clone(&self.conversations),
            by_request_size: Arc::clone(&self.by_request_size),
            model_hash: BuildHasherDefault::<DefaultHasher>::default().hash_one(model),
        }
    }
}

impl UsageStats {
    /// Returns a quantile of the response length in tokens. For example, `thousandths` = 500 gives the median.
    pub(crate) fn length(&self, thousandths: u64) -> Option<u64> {
        self.consumer.length_quantile(thousandths).or_else(|| self.model.length_quantile(thousandths))
    }

    /// Whether the consumer's responses, or all of the model's, have had about the same length.
    pub(crate) fn has_uniform_lengths(&self) -> bool {
        self.consumer.has_uniform_lengths() || self.model.has_uniform_lengths()
    }

    /// Returns the longest response to requests of a similar size, if enough were seen.
    pub(crate) fn length_by_request_size(&self, request_bytes: usize) -> Option<u64> {
        self.by_request_size.max_tokens(self.model_hash, request_bytes as u64)
    }

    /// Returns a quantile of the number of hosted tool calls per response, among requests that offer hosted tools.
    pub(crate) fn tool_uses(&self, thousandths: u64) -> Option<u64> {
        self.tool_uses.length_quantile(thousandths)
    }

    /// Records the number of hosted tool calls in a response whose request offered hosted tools.
    pub(crate) fn record_tool_uses(&self, uses: u64) {
        // `false` means that the count was not truncated.
        self.tool_uses.record_length(uses, false);
    }

    /// Returns the length in tokens of the conversation that ends with response `id`.
    pub(crate) fn conversation(&self, id: &str) -> Option<u64> {
        self.conversations.tokens(id)
    }

    /// Records the length of the conversation that ends with response `id`, which a later request may continue.
    pub(crate) fn record_conversation(&self, id: &str, tokens: u64) {
        self.conversations.record(id, tokens);
    }

    /// Records the length of a finished response. A truncated one counts as twice its length, because it would have
    /// been longer.
    pub(crate) fn record_length(&self, request_bytes: usize, tokens: u64, was_truncated: bool) {
        // A response that reached its limit counts as complete if similar requests got exactly this length.
        let was_truncated = was_truncated && self.length_by_request_size(request_bytes) != Some(tokens);
        self.by_request_size.record(
            self.model_hash,
            request_bytes as u64,
            if was_truncated { 2 * tokens } else { tokens },
        );
        self.consumer.record_length(tokens, was_truncated);
        self.model.record_length(tokens, was_truncated);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_registry_keeps_what_is_in_use() {
        let registry = UsageStatsRegistry::default();
        let idle = registry.get("bob", "gpt").consumer;
        let busy = registry.get("alice", "gpt").consumer;
        let price = registry.learned_price("gpt");
        price.record([1, 1]);
        for number in 0..=MAX_PAIRS {
            registry.get(&number.to_string(), "gpt");
            registry.learned_price(number).record([1, 1]);
            assert!(Arc::ptr_eq(&busy, &registry.get("alice", "gpt").consumer), "{number}");
            assert!(Arc::ptr_eq(&price, &registry.learned_price("gpt")), "{number}");
        }
        assert!(!Arc::ptr_eq(&idle, &registry.get("bob", "gpt").consumer));
    }
}
