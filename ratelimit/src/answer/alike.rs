//! Caches response lengths by model and request size. Scripts repeat the same request and get responses of similar
//! length, whatever is typical for the model.

use std::array;

use crate::wallet::sync::{AtomicU64, Ordering};

/// Cache slots, shared by all models. A colliding entry replaces the old one.
const PLACES: usize = 4_096;
/// Samples needed before an entry is used.
const LEAST_SEEN: u64 = 2;
const MOST_SEEN: u64 = 255;

/// A lock-free cache of the longest recent response for each model and request size.
#[derive(Debug)]
pub struct Alike {
    /// Each slot packs a hash tag (24 bits), a sample count (8 bits) and the max token count (32 bits).
    places: [AtomicU64; PLACES],
}

impl Default for Alike {
    fn default() -> Self {
        Self { places: array::from_fn(|_| AtomicU64::new(0)) }
    }
}

impl Alike {
    /// Records that a request of `bytes` bytes to `model` produced `tokens` output tokens.
    pub fn learn(&self, model: u64, bytes: u64, tokens: u64) {
        let (place, mark) = self.find(model, bytes);
        let (seen, longest) = read(place, mark).unwrap_or_default();
        // Keep the maximum, and let it decay slowly.
        let longest = tokens.min(u64::from(u32::MAX)).max(longest - longest / 8);
        place.store(mark << 40 | (seen + 1).min(MOST_SEEN) << 32 | longest, Ordering::Relaxed);
    }

    /// The longest recent response to requests of this size, in tokens. `None` if there are too few samples.
    pub fn longest(&self, model: u64, bytes: u64) -> Option<u64> {
        let (place, mark) = self.find(model, bytes);
        read(place, mark).filter(|(seen, _)| *seen >= LEAST_SEEN).map(|(_, longest)| longest)
    }

    fn find(&self, model: u64, bytes: u64) -> (&AtomicU64, u64) {
        let mixed = (model ^ size(bytes)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let place = usize::try_from(mixed >> 8 & u64::from(u32::MAX)).unwrap_or_default() % PLACES;
        (&self.places[place], mixed >> 40)
    }
}

fn read(place: &AtomicU64, mark: u64) -> Option<(u64, u64)> {
    let entry = place.load(Ordering::Relaxed);
    (entry >> 40 == mark).then_some((entry >> 32 & MOST_SEEN, entry & u64::from(u32::MAX)))
}

/// Maps a byte count to a size class. Sizes in one class differ by about 3% at most.
fn size(bytes: u64) -> u64 {
    let doublings = u64::from(bytes.max(32).ilog2());
    doublings << 5 | bytes >> (doublings - 5) & 31
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_size_gets_the_same_length() {
        let alike = Alike::default();
        alike.learn(7, 540, 16);
        assert_eq!(alike.longest(7, 540), None, "one says nothing");
        alike.learn(7, 541, 24);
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
            assert_eq!(alike.longest(model, bytes), longest, "{why}");
        }
        (0..20).for_each(|_| alike.learn(7, 540, 3));
        assert_eq!(alike.longest(7, 540), Some(7), "the others are long ago");
    }
}
