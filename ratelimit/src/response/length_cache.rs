//! Caches response lengths by model and request size. Scripts often repeat the same request and get responses of
//! similar length, which may be far from the model's typical length.

use std::array;

use crate::wallet::sync::{AtomicU64, Ordering};

/// Cache entries, shared by all models.
/// Larger: it takes more memory. Smaller: consumers replace each other's entries.
const CELLS: usize = 4_096;
/// Samples needed before an entry is used.
/// Larger: more requests use the model's figures instead. Smaller: one response sizes the next.
const MIN_SAMPLES: u64 = 2;
/// The highest sample count, which is also the mask of its 8 bits.
const MAX_SAMPLES: u64 = 255;
/// The positions of the tag and the sample count within a cell.
const TAG_SHIFT: u32 = 40;
const SAMPLES_SHIFT: u32 = 32;
/// 2^64 divided by the golden ratio, the multiplier of Fibonacci hashing.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A lock-free cache of the longest recent response for each model and request size.
#[derive(Debug)]
pub struct LengthCache {
    /// Each cell packs a hash tag (24 bits), a sample count (8 bits) and the max token count (32 bits).
    cells: [AtomicU64; CELLS],
}

/// What the cache knows about one model and request size.
#[derive(Default)]
struct Entry {
    samples: u64,
    /// The longest recent response, in tokens.
    longest: u64,
}

/// The place of one model and request size in the cache.
struct Cell<'a> {
    packed: &'a AtomicU64,
    /// Distinguishes the entry from others that map to the same cell.
    tag: u64,
}

impl Default for LengthCache {
    fn default() -> Self {
        Self { cells: array::from_fn(|_| AtomicU64::new(0)) }
    }
}

impl LengthCache {
    /// Records that a request of `bytes` bytes to `model` produced `tokens` output tokens. `model` is a number that
    /// identifies the model.
    pub fn record(&self, model: u64, bytes: u64, tokens: u64) {
        let cell = self.find(model, bytes);
        let before = cell.load().unwrap_or_default();

        // Keep the maximum, but let it decay by an eighth with each response, so that one outlier is forgotten.
        let decayed = before.longest - before.longest / 8;
        let longest = tokens.min(u64::from(u32::MAX)).max(decayed);
        let samples = (before.samples + 1).min(MAX_SAMPLES);
        cell.store(&Entry { samples, longest });
    }

    /// The longest recent response to requests of this size, in tokens. `None` if there are too few samples.
    pub fn max_tokens(&self, model: u64, bytes: u64) -> Option<u64> {
        let entry = self.find(model, bytes).load()?;
        if entry.samples < MIN_SAMPLES {
            return None;
        }
        Some(entry.longest)
    }

    fn find(&self, model: u64, bytes: u64) -> Cell<'_> {
        let hash = (model ^ size_class(bytes)).wrapping_mul(HASH_MULTIPLIER);
        // The index comes from bits 8 to 39 of the hash, so it is independent of the tag in bits 40 to 63.
        let index_bits = (hash >> 8) & u64::from(u32::MAX);
        let index = usize::try_from(index_bits).unwrap_or_default() % CELLS;
        Cell { packed: &self.cells[index], tag: hash >> TAG_SHIFT }
    }
}

impl Cell<'_> {
    /// The cell's entry. `None` if it has another tag.
    fn load(&self) -> Option<Entry> {
        let packed = self.packed.load(Ordering::Relaxed);
        if packed >> TAG_SHIFT != self.tag {
            return None;
        }
        let samples = (packed >> SAMPLES_SHIFT) & MAX_SAMPLES;
        let longest = packed & u64::from(u32::MAX);
        Some(Entry { samples, longest })
    }

    fn store(&self, entry: &Entry) {
        let packed = (self.tag << TAG_SHIFT) | (entry.samples << SAMPLES_SHIFT) | entry.longest;
        self.packed.store(packed, Ordering::Relaxed);
    }
}

/// Maps a byte count to a size class. Sizes in one class differ by about 3% at most.
fn size_class(bytes: u64) -> u64 {
    let doublings = u64::from(bytes.max(32).ilog2());
    // The five bits after the leading one divide each doubling into 32 classes.
    let step = (bytes >> (doublings - 5)) & 31;
    (doublings << 5) | step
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
