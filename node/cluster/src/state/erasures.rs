//! Records the people who were pseudonymized, so that a node that was offline can rewrite its logs when it returns.
//!
//! An *erasure* identifies one such person, by keyed hashes of their names and never by the names themselves. Erasures
//! are numbered from 1, and each node remembers how many it has applied.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The oldest erasures are evicted beyond this number.
const MAX_ERASURES: usize = 10_000;

/// One run of `tollgate pseudonymize`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// When the nodes were asked to change their logs, in Unix milliseconds.
    pub at_ms: u64,
    /// The hashes of the person's names.
    pub names: BTreeSet<String>,
    /// The hashes of the last part of each name, which may be the name of a key.
    pub key_names: BTreeSet<String>,
    /// The pseudonyms of the person's consumers.
    pub consumers: BTreeSet<String>,
}

/// The newest erasures.
#[derive(Clone, Debug, Default)]
pub struct Erasures {
    /// Each erasure with its number, oldest first.
    pub(super) numbered: VecDeque<(u64, Arc<Erasure>)>,
}

impl Erasures {
    /// The number of erasures so far, including evicted ones.
    pub fn count(&self) -> u64 {
        self.numbered.back().map_or(0, |(number, _)| *number)
    }

    /// The erasures after the first `applied`, oldest first.
    pub fn after(&self, applied: u64) -> Vec<Arc<Erasure>> {
        let newer = self.numbered.iter().filter(|(number, _)| *number > applied);
        newer.map(|(_, erasure)| Arc::clone(erasure)).collect()
    }

    pub(super) fn push(&mut self, erasure: &Erasure) {
        let number = self.count() + 1;
        self.numbered.push_back((number, Arc::new(erasure.clone())));
        if self.numbered.len() > MAX_ERASURES {
            self.numbered.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erasures_keep_their_numbers_when_old_ones_are_evicted() {
        let mut erasures = Erasures::default();
        for at_ms in 1..=10_002 {
            erasures.push(&Erasure { at_ms, ..Erasure::default() });
        }
        assert_eq!((erasures.count(), erasures.after(0).len()), (10_002, MAX_ERASURES));
        let missed: Vec<u64> = erasures.after(10_000).iter().map(|erasure| erasure.at_ms).collect();
        assert_eq!(missed, [10_001, 10_002]);
    }
}
