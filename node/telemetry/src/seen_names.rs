//! Bounds the names that appear in logs and metric labels although clients or backends choose them.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tollgate_crds::ResourceName;

const MAX_NAMES: usize = 1_000;

/// The names that were seen so far, by backend.
pub(super) struct SeenNames(Mutex<BTreeSet<String>>);

/// The result of [`SeenNames::insert`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Seen {
    FirstTime,
    Before,
    /// The name is new, but the set is full. It must not be logged or become a label.
    OverLimit,
}

impl SeenNames {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(BTreeSet::new()))
    }

    /// Remembers the name, if there is room for it.
    pub(super) fn insert(&self, backend: &ResourceName, name: &str) -> Seen {
        let key = format!("{backend} {name}");
        let mut names = self.0.lock();
        if names.len() >= MAX_NAMES && !names.contains(&key) {
            return Seen::OverLimit;
        }
        if names.insert(key) { Seen::FirstTime } else { Seen::Before }
    }
}
