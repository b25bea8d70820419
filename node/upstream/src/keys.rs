//! The API keys of one backend. Each request uses the least busy key. A key that the provider rejects is paused while
//! the others serve. All state is atomic, because every request reads it.
//!
//! ```text
//! choose ─▶ KeyGuard ─▶ request ─┬─ response ─▶ dropped when it ends
//!              ▲                 └─ 429, 401, 402 ─▶ key is paused ─┐
//!              └──────────────── another key that is not paused ◀───┘
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use tollgate_crds::{ApiKey, Sensitive};
use tollgate_routing::picker::session_draw;

use crate::pauses::{MAX_PAUSE_MS, Pauses};

/// A spend limit lasts until the month ends or somebody raises it.
const ACCOUNT_LIMIT_PAUSE_MS: u64 = 15 * 60_000;

/// The API keys of one backend and their usage.
pub struct ApiKeyPool {
    keys: Vec<Arc<Key>>,
    /// Incremented on each selection. Among equally busy keys, the least recently used is next.
    sequence: AtomicU64,
}

/// Which key a request should use. Keys of one backend may belong to different accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAffinity {
    /// The least busy key.
    None,
    /// The same key for all requests of a session, unless it is paused.
    Session(u32),
    /// The key with this number, unless it is paused.
    Preferred(u32),
    /// The key with this number, even if it is paused. If it has been removed, the key with the nearest number.
    Required(u32),
}

struct Key {
    /// The key's position in the backend's list.
    number: u32,
    secret: Sensitive,
    in_flight: AtomicU32,
    requests: AtomicU64,
    rejected: AtomicU64,
    /// The pool's `sequence` when this key was last selected.
    last_used: AtomicU64,
    /// The end of the pause that applies to all models.
    paused_until_ms: AtomicU64,
    /// The pauses that apply to single models.
    rate_limits: Pauses,
    /// The fields of the key's [`Account`].
    organization: AtomicU32,
    project: AtomicU32,
}

/// Whose rate limits a key uses, as hashes of the names in the provider's responses. 0 means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Account {
    /// The organization.
    pub organization: u32,
    /// The project or workspace within it.
    pub project: u32,
}

/// How many separate rate limits the keys of a backend have. A key whose account is unknown counts as separate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountCount {
    /// The number of organizations.
    pub organizations: u64,
    /// The number of projects or workspaces.
    pub projects: u64,
}

impl AccountCount {
    /// The count for a backend with one credential.
    pub const ONE: Self = Self { organizations: 1, projects: 1 };
}

/// Counts a request as in flight on a key until it is dropped.
pub struct KeyGuard {
    key: Arc<Key>,
}

/// Usage statistics of a key, without the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyStats {
    /// The key's position in the backend's list.
    pub number: u32,
    /// Requests in flight.
    pub in_flight: u32,
    /// Total requests.
    pub requests: u64,
    /// Requests that the provider rejected because of the key.
    pub rejected: u64,
    /// The longest remaining pause for any model.
    pub pause_ms: u64,
}

impl ApiKeyPool {
    /// Creates the pool. Keys that are also in `previous` keep their state.
    pub fn new(keys: &[ApiKey], previous: Option<&Self>) -> Self {
        let existing = |wanted: &ApiKey| {
            let mut existing = previous.iter().flat_map(|previous| &previous.keys);
            existing.find(|key| key.number == wanted.number && key.secret == wanted.secret).cloned()
        };
        let keys = keys.iter().map(|key| existing(key).unwrap_or_else(|| Arc::new(Key::new(key))));
        let sequence = previous.map_or(0, |previous| previous.sequence.load(Ordering::Relaxed));
        Self { keys: keys.collect(), sequence: AtomicU64::new(sequence) }
    }

    /// Whether there is another key to fail over to.
    pub fn has_multiple(&self) -> bool {
        self.keys.len() > 1
    }

    /// Whether every key is paused for `model`.
    pub fn all_paused(&self, model: &str, now_ms: u64) -> bool {
        self.keys.iter().all(|key| key.model_pause_ms(model, now_ms) > 0)
    }

    /// Selects the least busy key that is not paused. If all are paused, selects the key whose pause ends first,
    /// because the request would otherwise certainly fail.
    pub fn choose(&self, model: &str, now_ms: u64) -> Option<KeyGuard> {
        self.choose_with(KeyAffinity::None, model, now_ms)
    }

    /// Like `choose`, but `affinity` ranks before the keys' load.
    pub fn choose_with(&self, affinity: KeyAffinity, model: &str, now_ms: u64) -> Option<KeyGuard> {
        let key = self.keys.iter().min_by_key(|key| {
            let is_required = affinity == KeyAffinity::Required(key.number);
            let rank = match affinity {
                KeyAffinity::None => 0,
                // A hash of the session and the key gives each session its own stable order of the keys.
                KeyAffinity::Session(session) => session_draw(session, key.number.to_le_bytes()),
                KeyAffinity::Preferred(number) | KeyAffinity::Required(number) => key.number.abs_diff(number),
            };
            let load = (key.in_flight.load(Ordering::Relaxed), key.last_used.load(Ordering::Relaxed));
            // The smallest tuple wins: the required key, then the shortest pause, the affinity, and the lowest load.
            (!is_required, key.model_pause_ms(model, now_ms), rank, load)
        })?;
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed) + 1;
        key.last_used.store(sequence, Ordering::Relaxed);
        key.in_flight.fetch_add(1, Ordering::Relaxed);
        key.requests.fetch_add(1, Ordering::Relaxed);
        Some(KeyGuard { key: Arc::clone(key) })
    }

    /// Pauses a key for one model after a rate limit, and with it the other keys of its account.
    pub fn record_rate_limit(&self, limited: &KeyGuard, model: &str, now_ms: u64, pause_ms: u64) {
        limited.record_rate_limit(model, now_ms, pause_ms);
        let Some(account) = limited.key.account() else { return };
        for key in self.keys.iter().filter(|key| key.account() == Some(account)) {
            key.rate_limits.pause(model, now_ms, pause_ms);
        }
    }

    /// Counts the accounts of the keys.
    pub fn count_accounts(&self) -> AccountCount {
        if !self.has_multiple() {
            return AccountCount::ONE;
        }
        let unknown = self.keys.iter().filter(|key| key.account().is_none()).count();
        let projects: BTreeSet<Account> = self.keys.iter().filter_map(|key| key.account()).collect();
        let organizations: BTreeSet<u32> = projects.iter().map(|account| account.organization).collect();
        AccountCount {
            organizations: (unknown + organizations.len()) as u64,
            projects: (unknown + projects.len()) as u64,
        }
    }

    /// The numbers of the keys.
    pub fn numbers(&self) -> impl Iterator<Item = u32> {
        self.keys.iter().map(|key| key.number)
    }

    /// Returns the statistics of each key.
    pub fn stats(&self, now_ms: u64) -> impl Iterator<Item = KeyStats> {
        self.keys.iter().map(move |key| KeyStats {
            number: key.number,
            in_flight: key.in_flight.load(Ordering::Relaxed),
            requests: key.requests.load(Ordering::Relaxed),
            rejected: key.rejected.load(Ordering::Relaxed),
            pause_ms: key.remaining_pause_ms(now_ms).max(key.rate_limits.longest_ms(now_ms)),
        })
    }
}

impl Key {
    fn new(key: &ApiKey) -> Self {
        Self {
            number: key.number,
            secret: key.secret.clone(),
            in_flight: AtomicU32::new(0),
            requests: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            last_used: AtomicU64::new(0),
            paused_until_ms: AtomicU64::new(0),
            rate_limits: Pauses::default(),
            organization: AtomicU32::new(0),
            project: AtomicU32::new(0),
        }
    }

    /// `None` until a response has named the key's organization.
    fn account(&self) -> Option<Account> {
        let organization = self.organization.load(Ordering::Relaxed);
        (organization != 0).then(|| Account { organization, project: self.project.load(Ordering::Relaxed) })
    }

    fn model_pause_ms(&self, model: &str, now_ms: u64) -> u64 {
        self.remaining_pause_ms(now_ms).max(self.rate_limits.remaining_ms(model, now_ms))
    }

    fn remaining_pause_ms(&self, now_ms: u64) -> u64 {
        self.paused_until_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }
}

impl KeyGuard {
    /// Returns the secret. Use it only to send the request.
    pub fn expose(&self) -> &str {
        self.key.secret.expose()
    }

    /// The key's number, which identifies it to operators.
    pub fn number(&self) -> u32 {
        self.key.number
    }

    /// Records the account that a response to this key has named.
    pub fn record_account(&self, account: Account) {
        self.key.project.store(account.project, Ordering::Relaxed);
        self.key.organization.store(account.organization, Ordering::Relaxed);
    }

    /// Pauses the key for one model after a rate limit. Other models are unaffected.
    pub fn record_rate_limit(&self, model: &str, now_ms: u64, pause_ms: u64) {
        self.key.rejected.fetch_add(1, Ordering::Relaxed);
        self.key.rate_limits.pause(model, now_ms, pause_ms);
    }

    /// Pauses the key for all models, because its account has no credit or has reached a spend limit.
    pub fn record_account_limit(&self, now_ms: u64) {
        self.key.rejected.fetch_add(1, Ordering::Relaxed);
        self.key.paused_until_ms.fetch_max(now_ms + ACCOUNT_LIMIT_PAUSE_MS, Ordering::Relaxed);
    }

    /// Pauses the key for all models after the provider rejected it.
    pub fn record_rejection(&self, now_ms: u64, pause_ms: u64) {
        self.key.rejected.fetch_add(1, Ordering::Relaxed);
        let until_ms = now_ms + pause_ms.min(MAX_PAUSE_MS);
        self.key.paused_until_ms.fetch_max(until_ms, Ordering::Relaxed);
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.key.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32, secret: &str) -> ApiKey {
        ApiKey { number, secret: Sensitive::new(secret) }
    }

    #[test]
    fn the_least_used_unpaused_key_is_chosen() {
        let keys = ApiKeyPool::new(&[key(1, "a"), key(2, "b"), key(3, "c")], None);
        let choose = |now_ms| keys.choose("m", now_ms).unwrap();
        let [first, second, third] = [choose(0), choose(0), choose(0)];
        assert_eq!([&first, &second, &third].map(KeyGuard::number), [1, 2, 3], "each has its turn");
        drop(second);
        assert_eq!(choose(0).number(), 2, "it has less to do than the others");
        drop((first, third));
        assert_eq!([choose(0), choose(0)].map(|key| key.number()), [1, 3], "then least recently used");

        choose(0).record_rejection(0, 500);
        assert_eq!((0..4).map(|_| choose(499).number()).collect::<Vec<_>>(), [1, 3, 1, 3]);
        assert_eq!(choose(500).number(), 2, "its pause is over");
        assert!(!keys.all_paused("m", 500));
        for (number, pause_ms) in [(1, 300), (3, u64::MAX), (2, 200)] {
            let chosen = choose(1_000);
            assert_eq!(chosen.number(), number);
            chosen.record_rejection(1_000, pause_ms);
        }
        assert!(keys.all_paused("m", 1_000));
        assert_eq!(choose(1_000).number(), 2, "all paused: the earliest to resume");
        assert!(!keys.all_paused("m", 1_200));
        let of_third = keys.stats(1_000).nth(2).unwrap();
        assert_eq!((of_third.pause_ms, of_third.rejected, of_third.in_flight), (MAX_PAUSE_MS, 1, 0));
    }

    #[test]
    fn unchanged_keys_keep_their_state_after_an_edit() {
        let before = ApiKeyPool::new(&[key(1, "a"), key(2, "b")], None);
        before.choose("m", 0).unwrap().record_rejection(0, 1_000);
        let after = ApiKeyPool::new(&[key(1, "a"), key(2, "new")], Some(&before));
        let states: Vec<_> = after.stats(0).map(|key| (key.number, key.requests, key.pause_ms)).collect();
        assert_eq!(states, [(1, 1, 1_000), (2, 0, 0)]);
    }

    #[test]
    fn a_rate_limit_holds_for_its_model_only() {
        let keys = ApiKeyPool::new(&[key(1, "a"), key(2, "b")], None);
        for _ in 0..2 {
            keys.choose("busy", 0).unwrap().record_rate_limit("busy", 0, 500);
        }
        assert!(keys.all_paused("busy", 0) && !keys.all_paused("other", 0));
        assert!(keys.stats(0).all(|key| key.pause_ms == 500));
    }
}
