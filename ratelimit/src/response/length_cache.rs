//! Caches response lengths by model and request size. Scripts often repeat the same request and get responses of
//! similar length, which may be far from the model's typical length.

use std::array;

use crate::wallet::sync::{AtomicU64, Ordering};

/// Cache slots, shared by all models. A colliding entry replaces the old one.
const SLOTS: usize = 4_096;
/// Samples needed before an entry is used.
const MIN_SAMPLES: u64 = 2;
const MAX_SAMPLES: u64 = 255;

/// A lock-free cache of the longest recent response for each model and request size.
#[derive(Debug)]
pub struct LengthCache {
    /// Each slot packs a hash tag (24 bits), a sample count (8 bits) and the max token count (32 bits).
    slots: [AtomicU64; SLOTS],
}

impl Default for LengthCache {
    fn default() -> Self {
        Self { slots: array::from_fn(|_| AtomicU64::new(0)) }
    }
}

impl LengthCache {
    /// Records that a request of `bytes` bytes to `model` produced `tokens` output tokens.
    pub fn record(&self, model: u64, bytes: u64, tokens: u64) {
        let (slot, tag) = self.find(model, bytes);
        let (samples, longest) = read(slot, tag).unwrap_or_default();
        // Keep the maximum, and let it decay slowly.
        let longest = tokens.min(u64::from(u32::MAX)).max(longest - longest / 8);
        slot.store(tag << 40 | (samples + 1).min(MAX_SAMPLES) << 32 | longest, Ordering::Relaxed);
    }

    /// The longest recent response to requests of this size, in tokens. `None` if there are too few samples.
    pub fn max_tokens(&self, model: u64, bytes: u64) -> Option<u64> {
        let (slot, tag) = self.find(model, bytes);
        read(slot, tag).filter(|(samples, _)| *samples >= MIN_SAMPLES).map(|(_, longest)| longest)
    }

    fn find(&self, model: u64, bytes: u64) -> (&AtomicU64, u64) {
        let hash = (model ^ size_class(bytes)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let slot = usize::try_from(hash >> 8 & u64::from(u32::MAX)).unwrap_or_default() % SLOTS;
        (&self.slots[slot], hash >> 40)
    }
}

fn read(slot: &AtomicU64, tag: u64) -> Option<(u64, u64)> {
    let entry = slot.load(Ordering::Relaxed);
    (entry >> 40 == tag).then_some((entry >> 32 & MAX_SAMPLES, entry & u64::from(u32::MAX)))
}

/// Maps a byte count to a size class. Sizes in one class differ by about 3% at most.
fn size_class(bytes: u64) -> u64 {
    let doublings = u64::from(bytes.max(32).ilog2());
    doublings << 5 | bytes >> (doublings - 5) & 31
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_size_gets_the_same_length() {
        let cache = LengthCache::default();
        cache.record(7, 540, 16);
        assert_eq!(cache.max_tokens(7, 540), None, "one sample is not enough");
        cache.record(7, 541, 24);
        #[rustfmt::skip]
        let rows = [
            (7, 540,   Some(24), "the longest"),
            (7, 530,   Some(24), "nearly the same"),
            (7, 580,   None,     "a longer one"),
            (7, 1_080, None,     "twice as long"),
            (8, 540,   None,     "another model's"),
            (7, 0,     None,     "nothing"),
        ];
        for (model, bytes, longest, why) in rows {
            assert_eq!(cache.max_tokens(model, bytes), longest, "{why}");
        }
        (0..20).for_each(|_| cache.record(7, 540, 3));
        assert_eq!(cache.max_tokens(7, 540), Some(7), "the others are long ago");
    }
}
