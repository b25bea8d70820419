//! Caches the tool, prompt and resource lists of MCP servers for the TTL that each server allows. Also tracks which
//! servers timed out, so that later list requests do not wait for them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use tollgate_api::mcp::Fields;

/// The max number of cached lists. At the limit, expired lists are evicted, and new ones are not cached until there is
/// space.
const MAX_ENTRIES: usize = 10_000;
/// How long a server that timed out is skipped in list requests.
const SKIP_PERIOD: Duration = Duration::from_secs(30);

/// A shared handle to the node's list cache.
#[derive(Clone, Default)]
pub(super) struct ListCache(Arc<Mutex<CacheState>>);

#[derive(Default)]
struct CacheState {
    /// Keyed by server, method and consumer. The consumer is empty for a public list.
    entries: HashMap<(String, String, String), Entry>,
    timed_out: HashMap<String, Instant>,
}

struct Entry {
    results: Arc<[Fields]>,
    cached_at: Instant,
    ttl: Duration,
}

impl ListCache {
    /// Returns the cached pages of a list and their age.
    pub(super) fn get(
        &self,
        server: &str,
        method: &str,
        consumer: &str,
    ) -> Option<(Arc<[Fields]>, Duration)> {
        let state = self.lock();
        let lookup =
            |consumer: &str| state.entries.get(&(server.to_owned(), method.to_owned(), consumer.to_owned()));
        let entry =
            lookup("").or_else(|| lookup(consumer)).filter(|entry| entry.cached_at.elapsed() < entry.ttl)?;
        Some((Arc::clone(&entry.results), entry.cached_at.elapsed()))
    }

    /// Caches the pages of a list, if the server gave each of them a TTL.
    pub(super) fn insert(&self, server: &str, method: &str, consumer: &str, results: &Arc<[Fields]>) {
        let ttl = results.iter().map(|result| result.number("ttlMs").unwrap_or(0)).min().unwrap_or(0);
        if ttl == 0 {
            return;
        }
        let is_public = results.iter().all(|result| result.text("cacheScope").as_deref() == Some("public"));
        let consumer = if is_public { "" } else { consumer };
        let mut state = self.lock();
        if state.entries.len() >= MAX_ENTRIES {
            state.entries.retain(|_, entry| entry.cached_at.elapsed() < entry.ttl);
        }
        if state.entries.len() < MAX_ENTRIES {
            let ttl = Duration::from_millis(ttl);
            let entry = Entry { results: Arc::clone(results), cached_at: Instant::now(), ttl };
            state.entries.insert((server.to_owned(), method.to_owned(), consumer.to_owned()), entry);
        }
    }

    /// Removes all cached lists of a server.
    pub(super) fn invalidate(&self, server: &str) {
        self.lock().entries.retain(|(key, _, _), _| key != server);
    }

    /// Whether the server timed out within the last `SKIP_PERIOD`.
    pub(super) fn is_unresponsive(&self, server: &str) -> bool {
        self.lock().timed_out.get(server).is_some_and(|since| since.elapsed() < SKIP_PERIOD)
    }

    /// Records whether the server responded in time.
    pub(super) fn record_outcome(&self, server: &str, in_time: bool) {
        let mut state = self.lock();
        if in_time {
            state.timed_out.remove(server);
        } else {
            state.timed_out.insert(server.to_owned(), Instant::now());
        }
    }

    fn lock(&self) -> MutexGuard<'_, CacheState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn results(text: &str) -> Arc<[Fields]> {
        Arc::from([serde_json::from_str(text).expect("an object")])
    }

    #[test]
    fn lists_are_kept_as_their_servers_allow() {
        #[rustfmt::skip]
        let rows = [
            // result                                       seen by ann, bob
            (r#"{"ttlMs":60000,"cacheScope":"public"}"#,    [true, true]),
            (r#"{"ttlMs":60000,"cacheScope":"private"}"#,   [true, false]),
            (r#"{"ttlMs":0,"cacheScope":"public"}"#,        [false, false]),
            ("{}",                                          [false, false]),
        ];
        for (result, want) in rows {
            let lists = ListCache::default();
            lists.insert("a", "tools/list", "ann", &results(result));
            let seen = ["ann", "bob"].map(|caller| lists.get("a", "tools/list", caller).is_some());
            assert_eq!(seen, want, "{result}");
            lists.invalidate("a");
            assert!(lists.get("a", "tools/list", "ann").is_none(), "it has changed");
        }
    }
}
