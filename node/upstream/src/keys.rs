//! The API keys of one backend. The one that is least used serves next, and one that its provider turned away rests while
//! others serve. All state is in atomics, since every request asks.
//!
//! ```text
//! choose ─▶ InUse ─▶ request ─┬─ answer ─▶ dropped at its end
//!              ▲              └─ 429, 401, 402 ─▶ turned_away: rests ─┐
//!              └──────────────── another that does not rest ◀────────┘
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use tollgate_crds::{ApiKey, Sensitive};

use crate::per_model::PerModel;

/// The longest rest, whatever the provider asks for: limits end sooner than some say.
const LONGEST_REST_MS: u64 = 60_000;

/// See the file's purpose.
pub struct Keys {
    keys: Vec<Arc<Key>>,
    /// Counts up with each choice: of keys that are used alike the one that served longest ago is next.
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

/// A key while a request is under way with it.
pub struct InUse {
    key: Arc<Key>,
}

/// What may be told of a key: never the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Its place in the backend's list.
    pub number: u32,
    /// Requests that use it now.
    pub running: u32,
    /// All that used it.
    pub requests: u64,
    /// Those of them that the provider refused because of it.
    pub turned_away: u64,
    /// For how long it is still left alone, for at least one model.
    pub rest_ms: u64,
}

impl Keys {
    /// Keys that were known `before` keep their standing.
    pub fn new(keys: &[ApiKey], before: Option<&Self>) -> Self {
        let known = |wanted: &ApiKey| {
            let mut known = before.iter().flat_map(|before| &before.keys);
            known.find(|key| key.number == wanted.number && key.secret == wanted.secret).cloned()
        };
        let keys = keys.iter().map(|key| known(key).unwrap_or_else(|| Arc::new(Key::new(key))));
        let turn = before.map_or(0, |before| before.turn.load(Ordering::Relaxed));
        Self { keys: keys.collect(), turn: AtomicU64::new(turn) }
    }

    /// Whether one could take over from another.
    pub fn are_several(&self) -> bool {
        self.keys.len() > 1
    }

    /// Whether none is left that does not rest.
    pub fn all_rest(&self, model: &str, now_ms: u64) -> bool {
        self.keys.iter().all(|key| key.rest_for_ms(model, now_ms) > 0)
    }

    /// The key for the next request: the least used that does not rest. Where all rest, the one whose rest ends first: better
    /// a try than a certain no.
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

    /// How each is used.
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
    /// The key itself, for the one place that sends it.
    pub fn expose(&self) -> &str {
        self.key.secret.expose()
    }

    /// Its number, for people.
    pub fn number(&self) -> u32 {
        self.key.number
    }

    /// It reached its rate limit for one model, and still serves the others.
    pub fn rate_limited(&self, model: &str, now_ms: u64, pause_ms: u64) {
        self.key.turned_away.fetch_add(1, Ordering::Relaxed);
        self.key.rate_limits.entry(model, now_ms).rest(now_ms, pause_ms);
    }

    /// The provider does not want it for a while.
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
