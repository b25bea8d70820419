//! The latest changes to the configuration, so that operators can see and undo them.
//!
//! A *revision* is one committed change. It stores only the *previous* value of each resource that it changed. The new
//! value is not stored again: it is the previous value in the next revision that changed the same resource, or else the
//! current value in the resource store. A revision that only creates resources, such as a large import, therefore
//! stores little more than their keys.

use std::collections::VecDeque;
use std::io::Write;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot::{Chunk, SnapshotError, Writer};

use super::ciphertext::Ciphertext;
use super::history::{AuditEntry, truncate};
use super::resources::{Edit, Manifest, Resource, ResourceKey, Resources};

/// The first data format that keeps revisions.
pub const SINCE_FORMAT: u32 = 9;
/// The oldest revisions are evicted beyond this number, or beyond [`MAX_BYTES`]. The newest is always kept.
pub const MAX_REVISIONS: usize = 10_000;
/// The total size of the keys and manifests in all revisions.
pub const MAX_BYTES: u64 = 16 << 20;

/// Snapshot section numbers, which must never change. Each change is an item of its own, apart from its revision's
/// header, because an item must fit into one chunk.
pub(super) const HEADERS: u8 = 153;
pub(super) const CHANGES: u8 = 154;

/// A proposal that changes resources atomically, and records that as a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedEdit {
    /// The changes.
    pub edits: Vec<Edit>,
    /// The indexes into `edits` of those that appear in the revision. The other edits are only bookkeeping, such as a
    /// resource's new line number.
    pub listed: Vec<usize>,
    /// The entries for the audit log.
    pub audit: Vec<AuditEntry>,
    /// Who has made the change.
    pub authorship: Authorship,
}

/// Who has made a change, when, and by which means.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorship {
    /// The time, according to the node that received the change.
    pub at: Timestamp,
    /// The author, as in the audit log.
    pub by: String,
    /// How the change was made.
    pub source: ChangeSource,
}

/// The means by which a change was made. Add new variants at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeSource {
    /// A node has loaded its files.
    Files,
    /// Resources were applied or deleted through the admin API.
    Api,
    /// A watcher has mirrored Kubernetes.
    Kubernetes,
    /// A key or a token was created or revoked, or a person was offboarded.
    Keys,
    /// Earlier revisions were undone.
    Rollback,
}

/// One committed change to the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The index of its log entry.
    pub number: u64,
    /// Who has made it.
    pub authorship: Authorship,
    /// The resources that it has created, changed or deleted.
    pub changes: Vec<Replaced>,
}

/// A resource as it was before a revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaced {
    /// The resource's key.
    pub key: ResourceKey,
    /// `None` if the revision has created the resource.
    pub before: Option<Arc<Resource>>,
}

/// The newest revisions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revisions {
    /// Oldest first.
    all: VecDeque<Arc<Revision>>,
    /// The sum of [`Replaced::size`] over all changes.
    bytes: u64,
}

impl RecordedEdit {
    /// Builds the revision for this proposal at the log entry `index`. `resources` is the store before the edits.
    pub(super) fn revision(&self, index: u64, resources: &Resources) -> Revision {
        let mut changes = Vec::new();
        for edit in self.listed.iter().filter_map(|position| self.edits.get(*position)) {
            let before = resources.resource(&edit.key);
            // A proposal that is retried after a lost response changes nothing the second time.
            if before.map(|resource| &resource.manifest) != edit.manifest.as_ref() {
                changes.push(Replaced { key: edit.key.clone(), before: before.cloned() });
            }
        }
        let mut authorship = self.authorship.clone();
        truncate(&mut authorship.by);
        Revision { number: index, authorship, changes }
    }
}

impl Revisions {
    /// The revisions that are kept, oldest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Arc<Revision>> + ExactSizeIterator {
        self.all.iter()
    }

    /// Adds a revision, unless it has no changes.
    pub(super) fn push(&mut self, revision: Revision) {
        if revision.changes.is_empty() {
            return;
        }
        self.bytes += revision.size();
        self.all.push_back(Arc::new(revision));
        while self.all.len() > MAX_REVISIONS || (self.bytes > MAX_BYTES && self.all.len() > 1) {
            self.bytes -= self.all.pop_front().map_or(0, |evicted| evicted.size());
        }
    }

    /// Replaces each encrypted manifest with the result of `convert`.
    pub(super) fn reencrypt(
        &mut self,
        convert: impl Fn(&ResourceKey, &Ciphertext) -> Result<Ciphertext, String>,
    ) -> Result<(), String> {
        for revision in &mut self.all {
            for Replaced { key, before } in &mut Arc::make_mut(revision).changes {
                if let Some(resource) = before
                    && let Manifest::Encrypted(old) = &resource.manifest
                {
                    Arc::make_mut(resource).manifest = Manifest::Encrypted(convert(key, old)?);
                }
            }
        }
        self.bytes = self.all.iter().map(|revision| revision.size()).sum();
        Ok(())
    }

    /// Writes the snapshot sections, or nothing if there are no revisions.
    pub(super) fn write<W: Write>(&self, out: &mut Writer<W>) -> Result<(), SnapshotError> {
        for revision in &self.all {
            out.item(HEADERS, &(revision.number, &revision.authorship))?;
        }
        for revision in &self.all {
            revision.changes.iter().try_for_each(|change| out.item(CHANGES, &(revision.number, change)))?;
        }
        Ok(())
    }

    /// Restores a chunk of [`HEADERS`] or [`CHANGES`].
    pub(super) fn restore_chunk(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        if chunk.section == HEADERS {
            for (number, authorship) in chunk.items()? {
                self.all.push_back(Arc::new(Revision { number, authorship, changes: Vec::new() }));
            }
            return Ok(());
        }
        for (number, change) in chunk.items::<(u64, Replaced)>()? {
            let position = self.all.binary_search_by_key(&number, |revision| revision.number);
            let position = position.map_err(|_| chunk.unknown())?;
            self.bytes += change.size();
            Arc::make_mut(&mut self.all[position]).changes.push(change);
        }
        Ok(())
    }
}

impl Revision {
    fn size(&self) -> u64 {
        self.changes.iter().map(Replaced::size).sum()
    }
}

impl Replaced {
    fn size(&self) -> u64 {
        let ResourceKey { group, kind, namespace, name } = &self.key;
        let key_bytes = group.len() + kind.len() + namespace.len() + name.len();
        key_bytes as u64 + self.before.as_ref().map_or(0, |resource| resource.manifest.size())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revision(number: u64, bytes: usize) -> Revision {
        let before = Resource { revision: 1, manifest: Manifest::Plain(vec![0; bytes]) };
        let change = Replaced { key: ResourceKey::first_of("", "Secret"), before: Some(Arc::new(before)) };
        let authorship = Authorship { at: Timestamp(0), by: String::new(), source: ChangeSource::Api };
        Revision { number, authorship, changes: vec![change] }
    }

    #[test]
    fn the_oldest_revisions_are_evicted_by_number_and_by_size() {
        let oldest = |revisions: &Revisions| revisions.all().next().map(|revision| revision.number);
        let mut revisions = Revisions::default();
        for number in 1..=10_002 {
            revisions.push(revision(number, 10));
        }
        assert_eq!(oldest(&revisions), Some(3));

        revisions.push(revision(20_000, 9 << 20));
        revisions.push(revision(20_001, 9 << 20));
        assert_eq!(oldest(&revisions), Some(20_001));
        revisions.push(revision(20_002, 17 << 20));
        assert_eq!(oldest(&revisions), Some(20_002), "the newest is kept whatever its size");
    }
}
