//! Limits a plan to what has changed in this node's own files, so that old files never undo newer ones.
//!
//! The node remembers a digest of each resource that it has loaded. It writes a resource only if that digest changes,
//! and deletes only resources that it had. A node that remembers nothing makes the store match its files, unless other
//! nodes have already gone past them. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ring::hmac;
use serde::{Deserialize, Serialize};
use tollgate_cluster::state::file_versions::Digest;
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Loaded, ResourceSource};

use crate::defaults::{ENVIRONMENT_FILE, is_provider_copy};
use crate::entry::{StoredResource, name_of};

/// Digests of resources, by a hash of each resource's key.
type Digests = HashMap<u64, Digest>;

/// What a node remembers of the files that it has loaded last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadedFiles {
    /// The digest of all documents together.
    pub(crate) digest: Digest,
    /// The resources that the files define, and those that are kept because their definition cannot be read.
    present: Digests,
    /// The resources that have left the files, in a version that the cluster had already replaced. If that version
    /// returns, as when a half-written file is completed, it is still not news.
    outdated: Digests,
}

/// What a node knows about the past of its files.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    /// The digests are keyed, because they cover secrets.
    pub(crate) key: &'a hmac::Key,
    /// `None` if the node has never loaded files in this cluster.
    pub(crate) loaded: Option<&'a LoadedFiles>,
    /// Whether other nodes have already gone past the files with this digest.
    pub(crate) is_superseded: &'a dyn Fn(Digest) -> bool,
    /// Whether the node may delete a resource at all.
    pub(crate) may_delete: &'a dyn Fn(&StoredResource) -> bool,
}

/// The result of a merge.
#[derive(Clone, Debug, Default)]
pub(crate) struct Merged {
    /// What the node remembers once the plan is stored.
    pub(crate) loaded: LoadedFiles,
    /// Whether the plan changes the content of a resource.
    pub(crate) has_changes: bool,
    /// The resources in which the store will differ from the files.
    pub(crate) differing: Vec<String>,
}

/// Decides on each write and deletion of one plan.
pub(super) struct Merge<'a> {
    past: Past<'a>,
    is_superseded: bool,
    result: Merged,
    /// The resources that the plan deletes in the very version that the node had loaded.
    deleted: BTreeSet<u64>,
}

impl<'a> Merge<'a> {
    /// Begins a plan for files that define `defined`.
    pub(super) fn of_all(past: Past<'a>, defined: &BTreeMap<ResourceKey, Arc<Loaded>>) -> Self {
        Self::new(past, LoadedFiles::default(), defined)
    }

    /// Begins a plan for files that differ from the loaded ones by `added` and `removed`.
    pub(super) fn of_difference(
        past: Past<'a>,
        added: &BTreeMap<ResourceKey, Arc<Loaded>>,
        removed: &BTreeSet<ResourceKey>,
    ) -> Self {
        let mut rest = past.loaded.cloned().unwrap_or_default();
        for key in removed {
            if let Some(digest) = rest.present.remove(&past.id(key)) {
                rest.digest.text ^= digest.text;
                rest.digest.content ^= digest.content;
            }
        }
        Self::new(past, rest, added)
    }

    fn new(past: Past<'a>, mut loaded: LoadedFiles, added: &BTreeMap<ResourceKey, Arc<Loaded>>) -> Self {
        for (key, resource) in added {
            let digest = past.digest(resource.source());
            loaded.present.insert(past.id(key), digest);
            // A provider copy comes from the environment, in which nodes with the same files may differ.
            if resource.source().file != ENVIRONMENT_FILE {
                // The combination does not depend on the order of the documents.
                loaded.digest.text ^= digest.text;
                loaded.digest.content ^= digest.content;
            }
        }
        Self {
            past,
            is_superseded: (past.is_superseded)(loaded.digest),
            result: Merged { loaded, ..Merged::default() },
            deleted: BTreeSet::new(),
        }
    }

    /// Whether to write a resource that the files define, and that the store does not have exactly so.
    pub(super) fn may_write(
        &mut self,
        key: &ResourceKey,
        defined: &Loaded,
        stored: Option<&StoredResource>,
    ) -> bool {
        // If the resource has only moved, the write updates its location.
        if stored.is_some_and(|stored| stored.entry.written.has_same_content(defined.source())) {
            return true;
        }
        let id = self.past.id(key);
        let earlier =
            self.past.loaded.and_then(|loaded| loaded.present.get(&id).or(loaded.outdated.get(&id)));
        let is_news = !self.is_superseded && earlier != self.result.loaded.present.get(&id);
        if defined.source().file == ENVIRONMENT_FILE {
            return is_news || stored.is_none();
        }
        if is_news {
            self.result.has_changes = true;
        } else {
            self.result.differing.push(name_of(key));
        }
        is_news
    }

    /// Whether to delete a stored resource that the files do not define.
    pub(super) fn may_delete(&mut self, key: &ResourceKey, stored: &StoredResource) -> bool {
        if !(self.past.may_delete)(stored) {
            self.keep(key, stored);
            return false;
        }
        let id = self.past.id(key);
        let is_own = self.past.loaded.is_none_or(|loaded| loaded.present.contains_key(&id));
        if self.is_superseded || !is_own {
            if !is_provider_copy(stored) {
                self.result.differing.push(name_of(key));
            }
            return false;
        }
        if self.earlier(id) == Some(self.past.digest(&stored.entry.written)) {
            self.deleted.insert(id);
        }
        self.result.has_changes = true;
        true
    }

    /// Notes that a stored resource stays as it is for now, so that a later plan can still change or delete it.
    pub(super) fn keep(&mut self, key: &ResourceKey, stored: &StoredResource) {
        let id = self.past.id(key);
        let remembered = match self.past.loaded {
            Some(_) => self.earlier(id),
            None => Some(self.past.digest(&stored.entry.written)),
        };
        match remembered {
            Some(digest) => self.result.loaded.present.insert(id, digest),
            None => self.result.loaded.present.remove(&id),
        };
    }

    /// Notes that a resource could not be written, so that a later plan tries again.
    pub(super) fn postpone(&mut self, key: &ResourceKey, stored: Option<&StoredResource>) {
        match stored {
            Some(stored) => self.keep(key, stored),
            None => _ = self.result.loaded.present.remove(&self.past.id(key)),
        }
    }

    /// Ends the plan. `is_complete` tells whether all documents could be read.
    pub(super) fn finish(mut self, is_complete: bool) -> Merged {
        let loaded = &mut self.result.loaded;
        loaded.outdated.clear();
        let is_in_step = is_complete && self.result.differing.is_empty();
        if let Some(earlier) = self.past.loaded
            && !is_in_step
        {
            let all = earlier.outdated.iter().chain(&earlier.present);
            let gone = all.filter(|(id, _)| !loaded.present.contains_key(id) && !self.deleted.contains(id));
            loaded.outdated = gone.map(|(id, digest)| (*id, *digest)).collect();
        }
        self.result
    }

    fn earlier(&self, id: u64) -> Option<Digest> {
        self.past.loaded?.present.get(&id).copied()
    }
}

impl Past<'_> {
    fn id(self, key: &ResourceKey) -> u64 {
        hash(self.key, [&key.group, &key.kind, &key.namespace, &key.name].map(String::as_str))
    }

    fn digest(self, source: &ResourceSource) -> Digest {
        digest(self.key, source)
    }
}

/// The digest of one resource. It does not depend on the resource's place in its file.
pub(crate) fn digest(key: &hmac::Key, source: &ResourceSource) -> Digest {
    // The first document of a file needs no separator.
    let document = source.text().trim_start_matches("---").trim();
    let text = hash(key, [document]);
    if source.variables().next().is_none() {
        return Digest { text, content: text };
    }
    let variables = source.variables().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
    Digest { text, content: hash(key, [document].into_iter().chain(variables)) }
}

fn hash<'t>(key: &hmac::Key, texts: impl IntoIterator<Item = &'t str>) -> u64 {
    let mut context = hmac::Context::with_key(key);
    for text in texts {
        context.update(&(text.len() as u64).to_le_bytes());
        context.update(text.as_bytes());
    }
    u64::from_le_bytes(*context.sign().as_ref().first_chunk().expect("a tag has 32 bytes"))
}
