//! The API keys of one backend. Each request uses the least busy key. A key that the provider rejects is paused while
//! the others serve. All state is atomic, because every request reads it.
//!
//! ```text
//! choose ─▶ KeyGuard ─▶ request ─┬─ response ─▶ dropped when it ends
//!              ▲                 └─ 429, 401, 402 ─▶ key is paused ─┐
//!              └──────────────── another key that is not paused ◀───┘
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use tollgate_crds::{ApiKey, Sensitive};

use crate::per_model::PerModel;

/// Caps the pause that a provider asks for, because some overstate it.
const LONGEST_REST_MS: u64 = 60_000;

/// The API keys of one backend and their usage.
pub struct Keys {
    keys: Vec<Arc<Key>>,
    /// Incremented on each selection. Among equally busy keys, the least recently used is next.
    turn: AtomicU64,
}

struct Key {
    number: u32,
    secret: Sensitive,
    running: AtomicU32,
    requests: AtomicU64,
    turned_away: AtomicU64,
    last_turn: AtomicU64,
    rest_until_ms: AtomicU64,
    rate_limits: PerModel,
}

/// Counts a request as in flight on a key until it is dropped.
pub struct InUse {
    key: Arc<Key>,
}

/// Usage statistics of a key, without the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// The key's position in the backend's list.
    pub number: u32,
    /// Requests in flight.
    pub running: u32,
    /// Total requests.
    pub requests: u64,
    /// Requests that the provider rejected because of the key.
    pub turned_away: u64,
    /// The longest remaining pause for any model.
    pub rest_ms: u64,
}

impl Keys {
    /// Creates the pool. Keys that are also in `previous` keep their state.
    pub fn new(keys: &[ApiKey], before: Option<&Self>) -> Self {
        let known = |wanted: &ApiKey| {
            let mut known = before.iter().flat_map(|before| &before.keys);
            known.find(|key| key.number == wanted.number && key.secret == wanted.secret).cloned()
        };
        let keys = keys.iter().map(|key| known(key).unwrap_or_else(|| Arc::new(Key::new(key))));
        let turn = before.map_or(0, |before| before.turn.load(Ordering::Relaxed));
        Self { keys: keys.collect(), turn: AtomicU64::new(turn) }
    }

    /// Whether there is another key to fail over to.
    pub fn are_several(&self) -> bool {
        self.keys.len() > 1
    }

    /// Whether every key is paused for `model`.
    pub fn all_rest(&self, model: &str, now_ms: u64) -> bool {
        self.keys.iter().all(|key| key.rest_for_ms(model, now_ms) > 0)
    }

    /// Selects the least busy key that is not paused. If all are paused, selects the one whose pause ends first,
    /// because trying is better than a certain refusal.
    pub fn choose(&self, model: &str, now_ms: u64) -> Option<InUse> {
        let key = self.keys.iter().min_by_key(|key| {
            let running = key.running.load(Ordering::Relaxed);
            (key.rest_for_ms(model, now_ms), running, key.last_turn.load(Ordering::Relaxed))
        })?;
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) + 1;
        key.last_turn.store(turn, Ordering::Relaxed);
        key.running.fetch_add(1, Ordering::Relaxed);
        key.requests.fetch_add(1, Ordering::Relaxed);
        Some(InUse { key: Arc::clone(key) })
    }

    /// Returns the statistics of each key.
    pub fn standings(&self, now_ms: u64) -> impl Iterator<Item = Standing> {
        self.keys.iter().map(move |key| Standing {
            number: key.number,
            running: key.running.load(Ordering::Relaxed),
            requests: key.requests.load(Ordering::Relaxed),
            turned_away: key.turned_away.load(Ordering::Relaxed),
            rest_ms: key
                .rate_limits
                .all()
                .iter()
                .map(|(_, limit)| limit.rest_ms(now_ms))
                .fold(key.rest_ms(now_ms), u64::max),
        })
    }
}

impl Key {
    fn new(key: &ApiKey) -> Self {
        Self {
            number: key.number,
            secret: key.secret.clone(),
            running: AtomicU32::new(0),
            requests: AtomicU64::new(0),
            turned_away: AtomicU64::new(0),
            last_turn: AtomicU64::new(0),
            rest_until_ms: AtomicU64::new(0),
            rate_limits: PerModel::default(),
        }
    }

    fn rest_for_ms(&self, model: &str, now_ms: u64) -> u64 {
        self.rest_ms(now_ms).max(self.rate_limits.get(model).map_or(0, |limit| limit.rest_ms(now_ms)))
    }

    fn rest_ms(&self, now_ms: u64) -> u64 {
        self.rest_until_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }
}

impl InUse {
    /// Returns the secret. Use it only to send the request.
    pub fn expose(&self) -> &str {
        self.key.secret.expose()
    }

    /// The key's number, which identifies it to operators.
    pub fn number(&self) -> u32 {
        self.key.number
    }

    /// Pauses the key for one model after a rate limit. Other models are unaffected.
    pub fn rate_limited(&self, model: &str, now_ms: u64, pause_ms: u64) {
        self.key.turned_away.fetch_add(1, Ordering::Relaxed);
        self.key.rate_limits.entry(model, now_ms).rest(now_ms, pause_ms);
    }

    /// Pauses the key for all models after the provider rejected it.
    pub fn turned_away(&self, now_ms: u64, pause_ms: u64) {
        self.key.turned_away.fetch_add(1, Ordering::Relaxed);
        let until_ms = now_ms + pause_ms.min(LONGEST_REST_MS);
        self.key.rest_until_ms.fetch_max(until_ms, Ordering::Relaxed);
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.key.running.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32, secret: &str) -> ApiKey {
        ApiKey { number, secret: Sensitive::new(secret) }
    }

    #[test]
    fn the_least_used_that_does_not_rest() {
        let keys = Keys::new(&[key(1, "a"), key(2, "b"), key(3, "c")], None);
        let choose = |now_ms| keys.choose("m", now_ms).unwrap();
        let [first, second, third] = [choose(0), choose(0), choose(0)];
        assert_eq!([&first, &second, &third].map(InUse::number), [1, 2, 3], "each has its turn");
        drop(second);
        assert_eq!(choose(0).number(), 2, "it has less to do than the others");
        drop((first, third));
        assert_eq!([choose(0), choose(0)].map(|key| key.number()), [1, 3], "then who served longest ago");

        choose(0).turned_away(0, 500);
        assert_eq!((0..4).map(|_| choose(499).number()).collect::<Vec<_>>(), [1, 3, 1, 3]);
        assert_eq!(choose(500).number(), 2, "its rest is over");
        assert!(!keys.all_rest("m", 500));
        for (number, pause_ms) in [(1, 300), (3, u64::MAX), (2, 200)] {
            let chosen = choose(1_000);
            assert_eq!(chosen.number(), number);
            chosen.turned_away(1_000, pause_ms);
        }
        assert!(keys.all_rest("m", 1_000));
        assert_eq!(choose(1_000).number(), 2, "all rest: the one that is back first");
        assert!(!keys.all_rest("m", 1_200));
        let of_third = keys.standings(1_000).nth(2).unwrap();
        assert_eq!((of_third.rest_ms, of_third.turned_away, of_third.running), (LONGEST_REST_MS, 1, 0));
    }

    #[test]
    fn an_edit_costs_no_key_its_standing() {
        let before = Keys::new(&[key(1, "a"), key(2, "b")], None);
        before.choose("m", 0).unwrap().turned_away(0, 1_000);
        let after = Keys::new(&[key(1, "a"), key(2, "new")], Some(&before));
        let standings: Vec<_> =
            after.standings(0).map(|key| (key.number, key.requests, key.rest_ms)).collect();
        assert_eq!(standings, [(1, 1, 1_000), (2, 0, 0)]);
    }

    #[test]
    fn a_rate_limit_holds_for_its_model_only() {
        let keys = Keys::new(&[key(1, "a"), key(2, "b")], None);
        for _ in 0..2 {
            keys.choose("busy", 0).unwrap().rate_limited("busy", 0, 500);
        }
        assert!(keys.all_rest("busy", 0) && !keys.all_rest("other", 0));
        assert!(keys.standings(0).all(|key| key.rest_ms == 500));
    }
}
