//! Caches the lists of MCP servers for the TTL that they allow. Also tracks which servers timed out, so that later list
//! requests do not wait for them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use tollgate_api::mcp::Fields;

/// The max number of cached lists. At the limit, expired lists are evicted, and new ones are not cached until there is
/// space.
const MOST: usize = 10_000;
/// How long a server that timed out is skipped in list requests.
const SILENCE: Duration = Duration::from_secs(30);

/// A shared handle to the node's list cache.
#[derive(Clone, Default)]
pub(super) struct Lists(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// Keyed by server, method and consumer. The consumer is empty for a public list.
    kept: HashMap<(String, String, String), Kept>,
    silent: HashMap<String, Instant>,
}

struct Kept {
    results: Arc<[Fields]>,
    since: Instant,
    ttl: Duration,
}

impl Lists {
    /// Returns the cached pages of a list and their age.
    pub(super) fn get(&self, server: &str, method: &str, caller: &str) -> Option<(Arc<[Fields]>, Duration)> {
        let known = self.known();
        let of = |caller: &str| known.kept.get(&(server.to_owned(), method.to_owned(), caller.to_owned()));
        let kept = of("").or_else(|| of(caller)).filter(|kept| kept.since.elapsed() < kept.ttl)?;
        Some((Arc::clone(&kept.results), kept.since.elapsed()))
    }

    /// Caches the pages of a list, if the server gave each of them a TTL.
    pub(super) fn keep(&self, server: &str, method: &str, caller: &str, results: &Arc<[Fields]>) {
        let ttl = results.iter().map(|result| result.number("ttlMs").unwrap_or(0)).min().unwrap_or(0);
        if ttl == 0 {
            return;
        }
        let is_public = results.iter().all(|result| result.text("cacheScope").as_deref() == Some("public"));
        let caller = if is_public { "" } else { caller };
        let mut known = self.known();
        if known.kept.len() >= MOST {
            known.kept.retain(|_, kept| kept.since.elapsed() < kept.ttl);
        }
        if known.kept.len() < MOST {
            let kept =
                Kept { results: Arc::clone(results), since: Instant::now(), ttl: Duration::from_millis(ttl) };
            known.kept.insert((server.to_owned(), method.to_owned(), caller.to_owned()), kept);
        }
    }

    /// Removes all cached lists of a server.
    pub(super) fn forget(&self, server: &str) {
        self.known().kept.retain(|(key, _, _), _| key != server);
    }

    /// Whether the server timed out within the last `SKIP_PERIOD`.
    pub(super) fn is_silent(&self, server: &str) -> bool {
        self.known().silent.get(server).is_some_and(|since| since.elapsed() < SILENCE)
    }

    /// Records whether the server responded in time.
    pub(super) fn heard(&self, server: &str, in_time: bool) {
        let mut known = self.known();
        if in_time {
            known.silent.remove(server);
        } else {
            known.silent.insert(server.to_owned(), Instant::now());
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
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
            let lists = Lists::default();
            lists.keep("a", "tools/list", "ann", &results(result));
            let seen = ["ann", "bob"].map(|caller| lists.get("a", "tools/list", caller).is_some());
            assert_eq!(seen, want, "{result}");
            lists.forget("a");
            assert!(lists.get("a", "tools/list", "ann").is_none(), "it has changed");
        }
    }
}
