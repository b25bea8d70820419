//! Remembers the carried state, such as signed reasoning, that a backend has rejected. Later turns of the conversation
//! then need no retry, and keep the reasoning that the backend has written since.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::sync::OnceLock;

use lru::LruCache;
use parking_lot::Mutex;
use tollgate_api::exchange::carried_state::Fingerprint;

use crate::rejected_hints::RequestKind;

const MAX_KINDS: NonZeroUsize = NonZeroUsize::new(1_024).expect("it is not zero");
/// A conversation whose entry is forgotten pays one more retry.
const MAX_PER_KIND: usize = 256;

/// The rejections of one backend. They apply only to one consumer's requests for one model.
#[derive(Debug, Default)]
pub struct RejectedState(OnceLock<Mutex<LruCache<u64, VecDeque<Fingerprint>>>>);

impl RejectedState {
    /// What to remove from requests of this kind.
    pub fn of(&self, request: RequestKind<'_>) -> Vec<Fingerprint> {
        let Some(kinds) = self.0.get() else { return Vec::new() };
        kinds.lock().get(&request.key()).into_iter().flatten().copied().collect()
    }

    /// Records that a request has failed with this state, and has then succeeded without it.
    pub fn record(&self, request: RequestKind<'_>, state: Fingerprint) {
        let mut kinds = self.0.get_or_init(|| Mutex::new(LruCache::new(MAX_KINDS))).lock();
        let rejected = kinds.get_or_insert_mut(request.key(), VecDeque::new);
        if rejected.len() == MAX_PER_KIND {
            rejected.pop_front();
        }
        rejected.push_back(state);
    }
}
