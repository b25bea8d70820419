//! The configuration resources, stored as operators wrote them. A proposal changes any number of resources atomically,
//! and may name the revisions that it expects, so two writers cannot silently overwrite each other. A *revision* is the
//! index of the Raft entry that made a change. A *manifest* is the text of a resource.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use super::Applied;
use super::ciphertext::Ciphertext;
use super::refused::{Refused, check_size};

/// The limits of the store.
pub const CAPACITY: Capacity = Capacity { resources: 1_000_000, bytes: 2 << 30 };
/// The limits while the cluster's data format is below 8. Such a cluster may have older nodes, which enforce these
/// limits, and all replicas must refuse the same edits.
pub const FORMER_CAPACITY: Capacity = Capacity { resources: 50_000, bytes: 256 << 20 };
/// The maximum size of a manifest. A snapshot chunk holds 1 MiB, of which 4 KiB are left for the key.
pub const MAX_MANIFEST_BYTES: usize = (1 << 20) - 4_096;
/// The maximum length of each part of a key, as in Kubernetes.
pub const MAX_NAME_BYTES: usize = 253;

/// How much the store holds.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// The maximum number of resources.
    pub resources: usize,
    /// The maximum total size of all manifests.
    pub bytes: u64,
}

/// Identifies a resource. Clones share their memory, because several maps and the history have each key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ResourceKey(Arc<KeyParts>);

/// The parts of a [`ResourceKey`], in the order in which keys are sorted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyParts {
    /// The API group, such as `gateway.networking.k8s.io`. Empty for the core group.
    pub group: String,
    /// The kind, such as `HTTPRoute`.
    pub kind: String,
    /// The namespace. Empty for cluster-scoped resources.
    pub namespace: String,
    /// The name.
    pub name: String,
}

/// The text of a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Manifest {
    /// Unencrypted text.
    Plain(Vec<u8>),
    /// Encrypted text, for a resource that contains secrets.
    Encrypted(Ciphertext),
}

/// A stored resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// The log index of the entry that wrote it.
    pub revision: u64,
    /// The resource's text.
    pub manifest: Manifest,
}

/// A change to one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The resource to change.
    pub key: ResourceKey,
    /// The precondition.
    pub expects: Expected,
    /// The new manifest, or `None` to delete the resource.
    pub manifest: Option<Manifest>,
}

/// The precondition of an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// No precondition.
    Any,
    /// The resource must not exist.
    Absent,
    /// The resource must have this revision.
    Revision(u64),
}

/// All resources. A clone is cheap, and shares what later edits leave unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    all: OrdMap<ResourceKey, Arc<Resource>>,
    /// The total size of all manifests.
    bytes: u64,
    pub(super) revision: u64,
}

impl Resources {
    /// The log index of the last entry that changed a resource.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Looks up a resource.
    pub fn resource(&self, key: &ResourceKey) -> Option<&Arc<Resource>> {
        self.all.get(key)
    }

    /// All resources, ordered by key.
    pub fn all(&self) -> impl Iterator<Item = (&ResourceKey, &Arc<Resource>)> {
        self.all.iter()
    }

    /// Whether there is a resource of this kind.
    pub fn has_kind(&self, group: &str, kind: &str) -> bool {
        self.all
            // Keys sort by group and kind first, so only the next key can match.
            .get_next(&ResourceKey::first_of(group, kind))
            .is_some_and(|(key, _)| key.group == group && key.kind == kind)
    }

    /// The resources that have changed since `earlier`. A deleted resource has the value `None`.
    pub fn changes_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = (&'a ResourceKey, Option<&'a Arc<Resource>>)> {
        earlier.all.diff(&self.all).map(|item| match item {
            DiffItem::Add(key, new) | DiffItem::Update { new: (key, new), .. } => (key, Some(new)),
            DiffItem::Remove(key, _) => (key, None),
        })
    }

    /// Applies all edits of the Raft entry at `index`, or none if one is invalid.
    pub(super) fn edit(
        &mut self,
        index: u64,
        edits: &[Edit],
        capacity: Capacity,
    ) -> Result<Applied, Refused> {
        self.check(edits, capacity)?;
        for edit in edits {
            let existing = self.all.get(&edit.key);
            if existing.map(|resource| &resource.manifest) == edit.manifest.as_ref() {
                continue; // An unchanged resource keeps its revision.
            }
            self.revision = index;
            let before = match &edit.manifest {
                Some(manifest) => {
                    self.bytes += manifest.size();
                    let resource = Resource { revision: index, manifest: manifest.clone() };
                    self.all.insert(edit.key.clone(), Arc::new(resource))
                }
                None => self.all.remove(&edit.key),
            };
            self.bytes -= before.map_or(0, |resource| resource.manifest.size());
        }
        Ok(Applied::ResourcesEdited { revision: self.revision })
    }

    /// Validates all edits before any is applied.
    fn check(&self, edits: &[Edit], capacity: Capacity) -> Result<(), Refused> {
        let mut seen = BTreeSet::new();
        // The totals as they would be after the edits.
        let mut count = self.all.len();
        let mut bytes = self.bytes;
        for Edit { key, expects, manifest } in edits {
            key.check()?;
            if !seen.insert(key) {
                return Err(Refused::invalid("edits", "one edit per resource", format!("two for {key}")));
            }
            let existing = self.all.get(key);
            expects.check(key, existing.map_or(0, |resource| resource.revision))?;
            if let Some(manifest) = manifest {
                check_size(&format!("{key}"), manifest.as_bytes().len(), MAX_MANIFEST_BYTES)?;
                if existing.is_none() {
                    count += 1;
                }
                bytes += manifest.size();
            } else if existing.is_some() {
                count -= 1;
            }
            bytes -= existing.map_or(0, |resource| resource.manifest.size());
        }
        if count > capacity.resources {
            return Err(Refused::full("resources", capacity.resources));
        }
        if bytes > capacity.bytes {
            return Err(Refused::TooLong { what: "all manifests".to_owned(), bytes, max: capacity.bytes });
        }
        Ok(())
    }

    /// Replaces each encrypted manifest with the result of `convert`. Revisions do not change.
    pub(super) fn reencrypt(
        &mut self,
        convert: impl Fn(&ResourceKey, &Ciphertext) -> Result<Ciphertext, String>,
    ) -> Result<(), String> {
        for (key, resource) in &mut self.all {
            if let Manifest::Encrypted(old) = &resource.manifest {
                let manifest = Manifest::Encrypted(convert(key, old)?);
                self.bytes = self.bytes + manifest.size() - resource.manifest.size();
                *resource = Arc::new(Resource { revision: resource.revision, manifest });
            }
        }
        Ok(())
    }

    /// Adds a resource from a snapshot, without checks.
    pub(super) fn restore(&mut self, key: ResourceKey, resource: Resource) {
        self.bytes += resource.manifest.size();
        self.all.insert(key, Arc::new(resource));
    }
}

impl Expected {
    /// Compares the precondition with the resource's revision `got`, which is 0 if the resource does not exist.
    fn check(self, key: &ResourceKey, got: u64) -> Result<(), Refused> {
        let expected = match self {
            Self::Any => return Ok(()),
            Self::Absent => 0,
            Self::Revision(revision) => revision,
        };
        if expected == got { Ok(()) } else { Err(Refused::Conflict { what: key.to_string(), expected, got }) }
    }
}

impl Manifest {
    fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Plain(text) => text,
            Self::Encrypted(encrypted) => &encrypted.0,
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.as_bytes().len() as u64
    }
}

impl Deref for ResourceKey {
    type Target = KeyParts;

    fn deref(&self) -> &KeyParts {
        &self.0
    }
}

impl ResourceKey {
    /// The key of the resource with these parts.
    pub fn new(group: &str, kind: &str, namespace: &str, name: &str) -> Self {
        Self(Arc::new(KeyParts {
            group: group.to_owned(),
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }))
    }

    /// A key that sorts directly before those of a kind.
    pub fn first_of(group: &str, kind: &str) -> Self {
        Self::new(group, kind, "", "")
    }

    fn check(&self) -> Result<(), Refused> {
        let KeyParts { group, kind, namespace, name } = &**self;
        for (field, text) in [("group", group), ("kind", kind), ("namespace", namespace), ("name", name)] {
            check_size(field, text.len(), MAX_NAME_BYTES)?;
        }
        for (field, text) in [("kind", kind), ("name", name)] {
            if text.is_empty() {
                return Err(Refused::invalid(field, "a value", "an empty string"));
            }
        }
        Ok(())
    }
}

impl fmt::Display for ResourceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let KeyParts { group, kind, namespace, name } = &**self;
        write!(f, "{kind}.{group} {namespace}/{name}")
    }
}
