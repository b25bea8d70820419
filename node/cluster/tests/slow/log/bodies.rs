//! Log entries whose body is derived from their index, so that a reader can verify them.

use tollgate_cluster::engine::sled::{Owner, SledEngine};
use tollgate_cluster::engine::{LogEngine, Record};

/// The owner of the test logs.
pub(crate) const OWNER: Owner = Owner { cluster: 42, node: 7 };
/// Every 37th entry may be long enough to be split into several parts in sled.
const LONG_EVERY: u64 = 37;
const LONG_BYTES: u64 = 13_000;
const SHORT_BYTES: u64 = 700;

/// Returns the entry for an index.
pub(crate) fn record(index: u64) -> Record {
    let mut random = Random(index);
    let max_bytes = if index.is_multiple_of(LONG_EVERY) { LONG_BYTES } else { SHORT_BYTES };
    let length = random.below(max_bytes);
    Record { index, body: (0..length).map(|_| random.byte()).collect() }
}

/// Returns the entries from `first` to `last`, inclusive.
pub(crate) fn records(first: u64, last: u64) -> Vec<Record> {
    (first..=last).map(record).collect()
}

/// Reads the entire log and panics on an incorrect entry. Returns the first and the last index.
pub(crate) fn verify(engine: &SledEngine) -> Option<(u64, u64)> {
    let (first, last) = engine.range().unwrap()?;
    for begin in (first..=last).step_by(1000) {
        let end = last.min(begin + 999);
        assert_eq!(engine.entries(begin, end + 1).unwrap(), records(begin, end), "entries {begin} to {end}");
    }
    Some((first, last))
}

/// A seeded random number generator (splitmix64).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    /// Returns the next number below `bound`.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    fn byte(&mut self) -> u8 {
        self.below(256).to_le_bytes()[0]
    }
}
