//! Caches the tool, prompt and resource lists of MCP servers for the TTL that each server allows. Every principal has
//! its own entries, even for a list that the server calls public.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_api::mcp::Fields;

use super::cache::Cache;

/// The max time that a list is cached.
const MAX_TTL: Duration = Duration::from_hours(1);

/// Identifies a list.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct ListKey {
    pub(super) server: String,
    pub(super) method: String,
    /// The principal and its client's capabilities, which some servers adapt their lists to.
    pub(super) owner: String,
}

#[derive(Clone)]
struct CachedList {
    pages: Arc<[Fields]>,
    /// When the list was requested. A change that is reported later makes it stale.
    requested: Instant,
}

/// The cached lists of all servers and principals.
pub(crate) struct ListCache {
    lists: Cache<ListKey, CachedList>,
    /// When each server last reported a change.
    changes: Cache<String, Instant>,
}

impl ListCache {
    pub(super) fn new() -> Self {
        Self { lists: Cache::new(MAX_TTL), changes: Cache::new(MAX_TTL) }
    }

    /// Returns the cached pages of a list and their age.
    pub(super) fn get(&self, key: &ListKey) -> Option<(Arc<[Fields]>, Duration)> {
        let CachedList { pages, requested } = self.lists.get(key)?;
        let is_current = self.changes.get(&key.server).is_none_or(|changed| changed < requested);
        is_current.then(|| (pages, requested.elapsed()))
    }

    /// Caches the pages of a list, if the server gave each of them a TTL.
    pub(super) fn insert(&self, key: ListKey, pages: &Arc<[Fields]>, requested: Instant) {
        let ttl_ms = pages.iter().map(|page| page.number("ttlMs").unwrap_or(0)).min().unwrap_or(0);
        if ttl_ms > 0 {
            let list = CachedList { pages: Arc::clone(pages), requested };
            self.lists.insert_for(key, list, Duration::from_millis(ttl_ms).min(MAX_TTL));
        }
    }

    /// Discards all cached lists of a server.
    pub(super) fn invalidate(&self, server: &str) {
        self.changes.insert(server.to_owned(), Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_cached_for_its_owner_until_it_changes() {
        #[rustfmt::skip]
        let rows = [
            // result                                       seen by ann, bob
            (r#"{"ttlMs":60000,"cacheScope":"public"}"#,    [true, false]),
            (r#"{"ttlMs":60000,"cacheScope":"private"}"#,   [true, false]),
            (r#"{"ttlMs":0,"cacheScope":"public"}"#,        [false, false]),
            ("{}",                                          [false, false]),
        ];
        let key = |owner: &str| ListKey {
            server: "a".to_owned(),
            method: "tools/list".to_owned(),
            owner: owner.to_owned(),
        };
        for (result, want) in rows {
            let lists = ListCache::new();
            lists.insert(key("ann"), &Arc::from([serde_json::from_str(result).unwrap()]), Instant::now());
            assert_eq!(["ann", "bob"].map(|owner| lists.get(&key(owner)).is_some()), want, "{result}");
            lists.invalidate("a");
            assert!(lists.get(&key("ann")).is_none(), "it has changed");
        }
    }
}
