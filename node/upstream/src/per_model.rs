//! Circuit breakers per model. Providers rate-limit each model separately, and one model can be overloaded while the
//! others work.
//!
//! Only models that failed have an entry. While the table is empty, a lookup takes no lock.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use hashbrown::HashMap;

use crate::breaker::{Breaker, Health};

/// The max number of entries. A limit is needed because clients choose the model names.
const MAX_MODELS: usize = 256;

/// The circuit breakers of the models at one address, or of one API key.
#[derive(Debug, Default)]
pub struct PerModel {
    has_entries: AtomicBool,
    breakers: RwLock<HashMap<String, Arc<Breaker>>>,
}

impl PerModel {
    /// None if the model has not failed since its last success.
    pub fn get(&self, model: &str) -> Option<Arc<Breaker>> {
        if !self.has_entries.load(Ordering::Relaxed) {
            return None;
        }
        self.breakers.read().unwrap_or_else(PoisonError::into_inner).get(model).cloned()
    }

    /// The breaker in which to record a failure of `model`. If the table is full of open or paused breakers, the new
    /// breaker is not stored.
    pub fn entry(&self, model: &str, now_ms: u64) -> Arc<Breaker> {
        let mut breakers = self.breakers.write().unwrap_or_else(PoisonError::into_inner);
        if breakers.len() >= MAX_MODELS && !breakers.contains_key(model) {
            breakers.retain(|_, breaker| matches!(breaker.check(now_ms), Health::Open | Health::Paused));
            if breakers.len() >= MAX_MODELS {
                return Arc::default();
            }
        }
        self.has_entries.store(true, Ordering::Relaxed);
        Arc::clone(breakers.entry(model.to_owned()).or_default())
    }

    /// Records a success. A `Retry-After` that another request received still applies.
    pub fn record_success(&self, model: &str, now_ms: u64) {
        let Some(breaker) = self.get(model) else { return };
        breaker.record_success();
        if breaker.remaining_pause_ms(now_ms) == 0 {
            let mut breakers = self.breakers.write().unwrap_or_else(PoisonError::into_inner);
            breakers.remove(model);
            self.has_entries.store(!breakers.is_empty(), Ordering::Relaxed);
        }
    }

    /// Every model that has an entry.
    pub fn all(&self) -> Vec<(String, Arc<Breaker>)> {
        let breakers = self.breakers.read().unwrap_or_else(PoisonError::into_inner);
        breakers.iter().map(|(model, breaker)| (model.clone(), Arc::clone(breaker))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_bounded_and_expired_ones_make_room() {
        let models = PerModel::default();
        for number in 0..2 * MAX_MODELS {
            models.entry(&number.to_string(), 0).pause(0, 100);
        }
        assert_eq!(models.all().len(), MAX_MODELS);
        models.entry("late", 100).pause(100, 100);
        models.record_success("late", 199);
        assert_eq!(models.all().len(), 1, "its pause is not over");
        models.record_success("late", 200);
        assert!(models.get("late").is_none());
    }
}
