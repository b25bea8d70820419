//! The latest changes to the configuration, so that operators can see and undo them.
//!
//! A *revision* is one committed change. It stores only the *previous* value of each resource that it changed. The new
//! value is not stored again: it is the previous value in the next revision that changed the same resource, or else the
//! current value in the resource store. A revision that only creates resources, such as a large import, therefore
//! stores little more than their keys.
//!
//! Any member can change their own keys, so those revisions have limits of their own. Evicting one leaves a gap, and
//! the revision before the gap then takes over the values that it wrote.

use std::collections::{BTreeMap, VecDeque};
use std::io::Write;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::wire::snapshot::{Chunk, SnapshotError, Writer};

use super::ciphertext::Ciphertext;
use super::history::{AuditEntry, truncate};
use super::resources::{Edit, KeyParts, Manifest, Resource, ResourceKey, Resources};

/// The oldest revisions are evicted beyond this number, or beyond [`MAX_BYTES`]. The newest is always kept.
pub const MAX_REVISIONS: usize = 10_000;
/// The total size of the keys and manifests in all revisions.
pub const MAX_BYTES: u64 = 16 << 20;

/// Snapshot section numbers, which must never change. Each change is an item of its own, apart from its revision's
/// header, because an item must fit into one chunk.
pub(super) const HEADERS: u8 = 153;
pub(super) const CHANGES: u8 = 154;
/// Since data format 10.
pub(super) const RESULTS: u8 = 156;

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
    /// The new values of those resources whose next revision was evicted. `None` is a deletion.
    pub results: BTreeMap<ResourceKey, Option<Arc<Resource>>>,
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
    key_changes: Size,
    others: Size,
}

/// Whether key changes and other revisions count towards the same limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limits {
    Shared,
    Separate,
}

/// The total size of some revisions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Size {
    count: usize,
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
        Revision { number: index, authorship, changes, results: BTreeMap::new() }
    }
}

impl Revisions {
    /// The revisions that are kept, oldest first.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Arc<Revision>> + ExactSizeIterator {
        self.all.iter()
    }

    /// Adds a revision, unless it has no changes.
    pub(super) fn push(&mut self, revision: Revision, limits: Limits) {
        if revision.changes.is_empty() {
            return;
        }
        self.size_of(revision.authorship.source).add(&revision);
        self.all.push_back(Arc::new(revision));

        while limits == Limits::Separate && self.key_changes.exceeds_limits() {
            self.evict_key_change();
        }
        // This also evicts older key changes: a rollback to one of them would miss the revisions in the gap.
        while self.limited_size(limits).exceeds_limits()
            && let Some(evicted) = self.all.pop_front()
        {
            self.size_of(evicted.authorship.source).subtract(&evicted);
        }
    }

    /// The size that decides whether the oldest revision is evicted.
    const fn limited_size(&self, limits: Limits) -> Size {
        match limits {
            Limits::Separate => self.others,
            Limits::Shared => Size {
                count: self.others.count + self.key_changes.count,
                bytes: self.others.bytes + self.key_changes.bytes,
            },
        }
    }

    fn size_of(&mut self, source: ChangeSource) -> &mut Size {
        if source == ChangeSource::Keys { &mut self.key_changes } else { &mut self.others }
    }

    /// Evicts the oldest key change, and hands each value that it replaced to the revision that wrote the value.
    fn evict_key_change(&mut self) {
        let position = self.all.iter().position(|revision| revision.authorship.source == ChangeSource::Keys);
        let position = position.expect("key changes exceed their limits");
        let evicted = self.all.remove(position).expect("the position was just found");
        self.key_changes.subtract(&evicted);

        let mut replaced: BTreeMap<_, _> =
            evicted.changes.iter().map(|change| (&change.key, &change.before)).collect();
        for earlier in self.all.range_mut(..position).rev() {
            if replaced.is_empty() {
                return;
            }
            let written: Vec<_> =
                earlier.changes.iter().filter_map(|change| replaced.remove_entry(&change.key)).collect();
            for (key, value) in written {
                if !earlier.results.contains_key(key) {
                    self.others.bytes += stored_bytes(key, value.as_deref());
                    Arc::make_mut(earlier).results.insert(key.clone(), value.clone());
                }
            }
        }
    }

    /// Replaces each encrypted manifest with the result of `convert`.
    pub(super) fn reencrypt(
        &mut self,
        convert: impl Fn(&ResourceKey, &Ciphertext) -> Result<Ciphertext, String>,
    ) -> Result<(), String> {
        for revision in &mut self.all {
            let Revision { changes, results, .. } = Arc::make_mut(revision);
            let replaced = changes.iter_mut().map(|Replaced { key, before }| (&*key, before));
            for (key, value) in replaced.chain(results) {
                if let Some(resource) = value
                    && let Manifest::Encrypted(old) = &resource.manifest
                {
                    Arc::make_mut(resource).manifest = Manifest::Encrypted(convert(key, old)?);
                }
            }
        }

        self.key_changes = Size::default();
        self.others = Size::default();
        for revision in self.all.clone() {
            self.size_of(revision.authorship.source).add(&revision);
        }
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
        for revision in &self.all {
            revision.results.iter().try_for_each(|result| out.item(RESULTS, &(revision.number, result)))?;
        }
        Ok(())
    }

    /// Restores a chunk of [`HEADERS`], [`CHANGES`] or [`RESULTS`].
    pub(super) fn restore_chunk(&mut self, chunk: &Chunk) -> Result<(), SnapshotError> {
        if chunk.section == HEADERS {
            for (number, authorship) in chunk.items()? {
                let revision = Revision { number, authorship, changes: Vec::new(), results: BTreeMap::new() };
                self.size_of(revision.authorship.source).add(&revision);
                self.all.push_back(Arc::new(revision));
            }
            return Ok(());
        }
        for (number, (key, value)) in chunk.items::<(u64, (ResourceKey, Option<Arc<Resource>>))>()? {
            let position = self.all.binary_search_by_key(&number, |revision| revision.number);
            let position = position.map_err(|_| chunk.unknown())?;
            let source = self.all[position].authorship.source;
            self.size_of(source).bytes += stored_bytes(&key, value.as_deref());
            let revision = Arc::make_mut(&mut self.all[position]);
            if chunk.section == CHANGES {
                revision.changes.push(Replaced { key, before: value });
            } else {
                revision.results.insert(key, value);
            }
        }
        Ok(())
    }
}

impl Revision {
    fn bytes(&self) -> u64 {
        let replaced = self.changes.iter().map(|change| (&change.key, &change.before));
        replaced.chain(&self.results).map(|(key, value)| stored_bytes(key, value.as_deref())).sum()
    }
}

impl Size {
    fn add(&mut self, revision: &Revision) {
        self.count += 1;
        self.bytes += revision.bytes();
    }

    fn subtract(&mut self, revision: &Revision) {
        self.count -= 1;
        self.bytes -= revision.bytes();
    }

    const fn exceeds_limits(self) -> bool {
        self.count > MAX_REVISIONS || (self.bytes > MAX_BYTES && self.count > 1)
    }
}

/// The size of one version of a resource.
fn stored_bytes(key: &ResourceKey, value: Option<&Resource>) -> u64 {
    let KeyParts { group, kind, namespace, name } = &**key;
    let key_bytes = group.len() + kind.len() + namespace.len() + name.len();
    key_bytes as u64 + value.map_or(0, |resource| resource.manifest.size())
}

#[cfg(test)]
mod tests {
    use tollgate_ratelimit::wire::snapshot::Reader;

    use super::*;

    fn revision(number: u64, bytes: usize) -> Revision {
        let before = Resource { revision: 1, manifest: Manifest::Plain(vec![0; bytes]) };
        let change = Replaced { key: ResourceKey::first_of("", "Secret"), before: Some(Arc::new(before)) };
        let authorship = Authorship { at: Timestamp(0), by: String::new(), source: ChangeSource::Api };
        Revision { number, authorship, changes: vec![change], results: BTreeMap::new() }
    }

    #[test]
    fn the_oldest_revisions_are_evicted_by_number_and_by_size() {
        let oldest = |revisions: &Revisions| revisions.all().next().map(|revision| revision.number);
        let mut revisions = Revisions::default();
        for number in 1..=10_002 {
            revisions.push(revision(number, 10), Limits::Separate);
        }
        assert_eq!(oldest(&revisions), Some(3));

        revisions.push(revision(20_000, 9 << 20), Limits::Separate);
        revisions.push(revision(20_001, 9 << 20), Limits::Separate);
        assert_eq!(oldest(&revisions), Some(20_001));
        revisions.push(revision(20_002, 17 << 20), Limits::Separate);
        assert_eq!(oldest(&revisions), Some(20_002), "the newest is kept whatever its size");
    }

    fn key_change(number: u64, bytes: usize) -> Revision {
        let mut revision = revision(number, bytes);
        revision.authorship.source = ChangeSource::Keys;
        revision
    }

    fn numbers(revisions: &Revisions) -> Vec<u64> {
        revisions.all().map(|revision| revision.number).collect()
    }

    fn after_key_changes(limits: Limits) -> Revisions {
        let mut revisions = Revisions::default();
        revisions.push(revision(1, 10), limits);
        revisions.push(key_change(2, 20), limits);
        for number in 3..=6 {
            revisions.push(key_change(number, 7 << 20), limits);
        }
        revisions
    }

    #[test]
    fn key_changes_evict_only_key_changes() {
        assert_eq!(numbers(&after_key_changes(Limits::Shared)), [5, 6], "as in data format 9");
        let mut revisions = after_key_changes(Limits::Separate);
        assert_eq!(numbers(&revisions), [1, 5, 6]);
        let written: Vec<_> = revisions.all[0].results.values().cloned().collect();
        assert_eq!(written, [key_change(2, 20).changes.remove(0).before]);

        revisions.push(revision(7, 9 << 20), Limits::Separate);
        revisions.push(revision(8, 9 << 20), Limits::Separate);
        assert_eq!(numbers(&revisions), [8], "no key change is older than an evicted revision");
    }

    #[test]
    fn a_history_with_a_gap_survives_a_snapshot() {
        let mut revisions = Revisions::default();
        revisions.push(revision(1, 10), Limits::Separate);
        for number in 2..=10_003 {
            revisions.push(key_change(number, 20), Limits::Separate);
        }
        assert_eq!(numbers(&revisions)[..2], [1, 4]);

        let mut out = Writer::begin([0; 16], Vec::new()).unwrap();
        revisions.write(&mut out).unwrap();
        let bytes = out.finish().unwrap();
        let mut reader = Reader::begin(&bytes[..]).unwrap();
        let mut restored = Revisions::default();
        while let Some(chunk) = reader.chunk().unwrap() {
            restored.restore_chunk(&chunk).unwrap();
        }
        assert_eq!(restored, revisions);
    }
}
