//! Reads the revisions that the cluster keeps, each with the old and the new version of its resources.

use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_cluster::formats;
use tollgate_cluster::state::resources::{Resource, ResourceKey, Resources};
use tollgate_cluster::state::revisions::{Authorship, Revision};

use super::Store;
use crate::entry::{Entry, EntryCodec};

/// The revisions in this node's replica at one moment.
pub struct History {
    /// Oldest first.
    revisions: Vec<Arc<Revision>>,
    current: Resources,
    codec: EntryCodec,
}

/// A revision with its changes.
pub struct PastRevision<'h> {
    pub number: u64,
    pub authorship: &'h Authorship,
    pub changes: Vec<PastChange<'h>>,
}

/// What a revision has done to one resource. [`History::open`] decodes its versions.
#[derive(Clone, Copy)]
pub struct PastChange<'h> {
    pub key: &'h ResourceKey,
    /// `None` if the resource was created.
    pub before: Option<&'h Resource>,
    /// `None` if the resource was deleted.
    pub after: Option<&'h Resource>,
}

impl Store {
    /// Returns `None` while the cluster's data format has no revisions.
    pub fn history(&self) -> Option<History> {
        self.member.node.replica().with_state(|state| {
            state.has_format(formats::REVISIONS).then(|| History {
                revisions: state.revisions().all().cloned().collect(),
                current: state.resources().clone(),
                codec: self.codec.clone(),
            })
        })
    }
}

impl History {
    /// The revisions, newest first.
    pub fn newest_first(&self) -> impl Iterator<Item = PastRevision<'_>> {
        // A revision stores only the old version of each resource. Its new version is the old version in the next
        // revision that changed the resource, which `replaced_later` has. If there is none, the store still has it.
        let mut replaced_later = BTreeMap::new();
        self.revisions.iter().rev().map(move |revision| {
            let changes = revision.changes.iter().map(|change| {
                let before = change.before.as_deref();
                let current = || self.current.resource(&change.key).map(Arc::as_ref);
                let next = replaced_later.insert(&change.key, before);
                // `results` has the new version if the revision that replaced it was evicted.
                let result = revision.results.get(&change.key).map(Option::as_deref);
                let after = result.or(next).unwrap_or_else(current);
                PastChange { key: &change.key, before, after }
            });
            PastRevision {
                number: revision.number,
                authorship: &revision.authorship,
                changes: changes.collect(),
            }
        })
    }

    /// Decodes a version of a resource. Returns `None` if a newer release has written it.
    pub fn open(&self, key: &ResourceKey, version: &Resource) -> Option<Entry> {
        let (entry, _identity) = self.codec.decode(key, &version.manifest).ok()?;
        Some(entry)
    }
}
