//! Remembers the optional request fields, or *hints*, that a backend has called unsupported.
//!
//! A provider's error can repeat what a caller wrote, and can depend on the request's reasoning settings. What is
//! learned therefore applies only to requests of the same consumer, model, API and settings.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::num::NonZeroUsize;
use std::sync::OnceLock;

use lru::LruCache;
use parking_lot::Mutex;
use tollgate_api::endpoint::Endpoint;
use tollgate_api::model_rules::Hints;

const MAX_ENTRIES: NonZeroUsize = NonZeroUsize::new(4_096).expect("it is not zero");
/// After this time the hints are sent again, in case the provider supports them by then.
const LIFETIME_MS: u64 = 60 * 60 * 1_000;

/// The requests that a rejection applies to.
#[derive(Clone, Copy, Debug, Hash)]
pub struct RequestKind<'a> {
    /// The caller's name.
    pub consumer: &'a str,
    /// The model's name at the backend.
    pub model: &'a str,
    /// The API that the client called.
    pub endpoint: Endpoint,
    /// A checksum of the reasoning settings.
    pub reasoning: u32,
}

/// The rejections of one backend. Most backends have none, and then no lock is taken.
#[derive(Debug, Default)]
pub struct RejectedHints(OnceLock<Mutex<LruCache<u64, Rejection>>>);

#[derive(Debug)]
struct Rejection {
    hints: Hints,
    until_ms: u64,
}

impl RejectedHints {
    /// The hints to remove from requests of this kind.
    pub fn of(&self, request: RequestKind<'_>, now_ms: u64) -> Hints {
        let Some(entries) = self.0.get() else { return Hints::NONE };
        let mut entries = entries.lock();
        match entries.get(&request.key()) {
            Some(rejection) if now_ms < rejection.until_ms => rejection.hints,
            Some(_) | None => Hints::NONE,
        }
    }

    /// Records that a request has failed with `hints`, and has then succeeded without them.
    pub fn record(&self, request: RequestKind<'_>, hints: Hints, now_ms: u64) {
        let rejection =
            Rejection { hints: hints.union(self.of(request, now_ms)), until_ms: now_ms + LIFETIME_MS };
        let entries = self.0.get_or_init(|| Mutex::new(LruCache::new(MAX_ENTRIES)));
        entries.lock().put(request.key(), rejection);
    }
}

impl RequestKind<'_> {
    pub(crate) fn key(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

#[cfg(test)]
mod tests {
    use tollgate_api::model_rules::Hint;

    use super::*;

    #[test]
    fn a_rejection_applies_to_the_same_kind_of_request_for_an_hour() {
        let request = RequestKind { consumer: "a", model: "m", endpoint: Endpoint::Responses, reasoning: 0 };
        let rejected = RejectedHints::default();
        rejected.record(request, vec![Hint::Seed].into(), 0);
        rejected.record(request, vec![Hint::TopP].into(), 5);

        assert_eq!(rejected.of(request, LIFETIME_MS), vec![Hint::Seed, Hint::TopP].into());
        assert_eq!(rejected.of(request, LIFETIME_MS + 5), Hints::NONE);
        assert_eq!(rejected.of(RequestKind { consumer: "b", ..request }, 9), Hints::NONE);
        assert_eq!(rejected.of(RequestKind { model: "n", ..request }, 9), Hints::NONE);
        assert_eq!(rejected.of(RequestKind { reasoning: 1, ..request }, 9), Hints::NONE);
    }
}
