//! Whose content an entry has. That decides which nodes may keep the entry, and which erasures remove it, so it travels
//! with every copy.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tollgate_crds::Allowlist;
use tollgate_logs::pseudonym::{CallerNames, Pseudonymizer};

use crate::residency::NodeLabels;

/// The approximate memory of a source.
const SOURCE_BYTES: usize = 256;

/// The `limitedTo.backendLabels` of one allowlist.
pub type LabelLimit = Vec<(String, String)>;

/// The request that an entry is from.
#[derive(Clone, Serialize, Deserialize)]
pub struct Author {
    pub names: CallerNames,
    pub time_ms: u64,
}

/// An entry's author, and the other callers whose content it may repeat.
#[derive(Clone, Serialize, Deserialize)]
pub struct Provenance {
    pub author: Author,
    /// The other authors of the turns and items that the request has referred to, each with their earliest time.
    pub(super) sources: BTreeMap<CallerNames, u64>,
    /// The limits of the author and of all sources.
    pub(super) limits: BTreeSet<LabelLimit>,
}

impl Provenance {
    pub fn new<'a>(author: Author, allowlists: impl Iterator<Item = &'a Allowlist>) -> Self {
        let limits = allowlists.filter(|allowed| allowed.limits_labels());
        let limits = limits.map(|allowed| allowed.backend_labels().to_vec()).collect();
        Self { author, sources: BTreeMap::new(), limits }
    }

    /// Records that the request contains an entry with the provenance `other`.
    pub fn include(&mut self, other: &Self) {
        for (names, time_ms) in other.authors().filter(|(names, _)| **names != self.author.names) {
            let earliest_ms = self.sources.entry(names.clone()).or_insert(time_ms);
            *earliest_ms = time_ms.min(*earliest_ms);
        }
        self.limits.extend(other.limits.iter().cloned());
    }

    /// The residency limits of the author and of all sources.
    pub fn limits(&self) -> impl Iterator<Item = &LabelLimit> {
        self.limits.iter()
    }

    /// Whether residency lets a node with these labels store the content.
    pub(crate) fn may_be_stored_at(&self, labels: &NodeLabels) -> bool {
        self.limits().all(|limit| labels.satisfy(&Allowlist::of_backend_labels(limit.clone())))
    }

    /// The approximate memory of the sources.
    pub(crate) fn bytes(&self) -> usize {
        self.sources.len() * SOURCE_BYTES
    }

    /// Whether `person` is among those who wrote before `end_ms`.
    pub(crate) fn names(&self, person: &Pseudonymizer, end_ms: u64) -> bool {
        self.authors().any(|(names, time_ms)| {
            time_ms < end_ms && person.erases(time_ms, names.each_ref().map(String::as_str))
        })
    }

    fn authors(&self) -> impl Iterator<Item = (&CallerNames, u64)> {
        let sources = self.sources.iter().map(|(names, time_ms)| (names, *time_ms));
        sources.chain([(&self.author.names, self.author.time_ms)])
    }
}
