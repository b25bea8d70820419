//! Remembers how long a provider wants no more requests, as it says with a 429 and `Retry-After`. These *pauses* are
//! kept by model, because providers rate-limit each model separately.
//!
//! While no model is paused, a lookup takes no lock.

use std::sync::atomic::{AtomicU64, Ordering};

use hashbrown::HashMap;
use parking_lot::RwLock;

/// The max number of entries. A limit is needed because clients choose the model names.
const MAX_MODELS: usize = 256;
/// Caps the pause that a provider asks for, because some overstate it.
pub(crate) const MAX_PAUSE_MS: u64 = 60_000;

/// The pauses of the models at one address, or of one API key.
#[derive(Debug, Default)]
pub struct Pauses {
    /// The end of the last pause.
    until_ms: AtomicU64,
    /// The end of each model's pause.
    by_model: RwLock<HashMap<String, u64>>,
}

impl Pauses {
    /// Pauses a model, unless the table is full of running pauses.
    pub fn pause(&self, model: &str, now_ms: u64, pause_ms: u64) {
        let mut by_model = self.by_model.write();
        if by_model.len() >= MAX_MODELS && !by_model.contains_key(model) {
            by_model.retain(|_, until_ms| *until_ms > now_ms);
            if by_model.len() >= MAX_MODELS {
                return;
            }
        }
        let until_ms = by_model.entry_ref(model).or_default();
        *until_ms = (*until_ms).max(now_ms + pause_ms.min(MAX_PAUSE_MS));
        self.until_ms.fetch_max(*until_ms, Ordering::Relaxed);
    }

    /// The remaining pause of a model.
    pub fn remaining_ms(&self, model: &str, now_ms: u64) -> u64 {
        if self.longest_ms(now_ms) == 0 {
            return 0;
        }
        let by_model = self.by_model.read();
        by_model.get(model).map_or(0, |until_ms| until_ms.saturating_sub(now_ms))
    }

    /// The longest remaining pause of any model.
    pub fn longest_ms(&self, now_ms: u64) -> u64 {
        self.until_ms.load(Ordering::Relaxed).saturating_sub(now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_are_bounded_in_number_and_in_length() {
        let pauses = Pauses::default();
        for number in 0..2 * MAX_MODELS {
            pauses.pause(&number.to_string(), 0, 100);
        }
        assert_eq!(["0", "256"].map(|model| pauses.remaining_ms(model, 40)), [60, 0]);
        pauses.pause("late", 100, u64::MAX);
        assert_eq!(pauses.remaining_ms("late", 100), MAX_PAUSE_MS, "expired pauses make room");
    }
}
