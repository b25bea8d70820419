//! Limits a plan to what has changed in this node's own files, so that old files never undo newer ones.
//!
//! Every node loads its own copy of the files, and during a rollout the copies differ. So a plan is a three-way merge
//! of the files as they are now, the files as this node loaded them last, and the store. The node writes a resource
//! only if it has changed in its files, and deletes only resources that it had. A node that remembers no files makes
//! the store match them, unless the cluster already knows them. This module does no I/O.
//!
//! The node remembers each resource as a [`Digest`] of two hashes. `text` covers the exact text. `content` ignores
//! comments and layout, but includes the values of variables. A resource's `id` is a hash of its key.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use ring::hmac;
use serde::{Deserialize, Serialize};
use tollgate_cluster::state::file_versions::{Digest, Standing};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Loaded, ResourceSource};

use crate::defaults::{ENVIRONMENT_FILE, is_provider_copy};
use crate::entry::{StoredResource, name_of};
use crate::fail_closed::CONSUMER;

/// Digests of resources, by a hash of each resource's key.
type Digests = HashMap<u64, Digest>;

/// What a node remembers of the files that it has loaded last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadedFiles {
    /// The digest of all documents together.
    pub(crate) digest: Digest,
    /// The resources that the files define, and those that are kept because their definition cannot be read.
    present: Digests,
    /// Versions that this node's files once had, and that newer files of other nodes have replaced. If such a version
    /// returns, as when a half-written file is completed, it must not count as an edit.
    outdated: Digests,
}

/// What a node knows about the past of its files.
#[derive(Clone, Copy)]
pub struct Past<'a> {
    /// The digests are keyed, because they cover secrets.
    pub(crate) key: &'a hmac::Key,
    /// `None` if the node has never loaded files in this cluster.
    pub(crate) loaded: Option<&'a LoadedFiles>,
    /// Tells whether the files with this digest are new to the cluster, its newest version, or an older one.
    pub(crate) standing: &'a dyn Fn(Digest) -> Standing,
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
    standing: Standing,
    result: Merged,
    /// The IDs of the resources that the plan deletes, and whose stored version was the one that this node had loaded.
    deleted: BTreeSet<u64>,
    /// The IDs of the resources that the plan writes, and whose stored version was not the one that this node had
    /// loaded.
    overwritten: BTreeSet<u64>,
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
                // XOR makes the total independent of the order of the documents, and lets `of_difference` take one out.
                loaded.digest.text ^= digest.text;
                loaded.digest.content ^= digest.content;
            }
        }
        Self {
            past,
            standing: (past.standing)(loaded.digest),
            result: Merged { loaded, ..Merged::default() },
            deleted: BTreeSet::new(),
            overwritten: BTreeSet::new(),
        }
    }

    /// Decides whether to write a resource that the files define differently from the store, and records the decision.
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
        let is_edit = self.is_edit(id, stored);
        // A provider copy is also written if it is missing, and never counts as a difference.
        if defined.source().file == ENVIRONMENT_FILE {
            return is_edit || stored.is_none();
        }
        if !is_edit {
            self.result.differing.push(name_of(key));
            return false;
        }
        let replaces_own_version = stored.is_some_and(|stored| self.has_loaded(id, stored));
        if !replaces_own_version {
            self.overwritten.insert(id);
        }
        self.result.has_changes = true;
        true
    }

    /// Whether the files' version of a resource is an edit that has yet to take effect, and not an old version.
    fn is_edit(&self, id: u64, stored: Option<&StoredResource>) -> bool {
        if self.standing == Standing::Superseded {
            return false;
        }
        let defined = self.result.loaded.present.get(&id);

        let Some(earlier) = self.past.loaded else {
            // This node remembers no files. If another node has already applied the same text, only the values of
            // variables can be new, and those count only if the store still has that text.
            if self.standing == Standing::Newest {
                let stored_text = stored.map(|stored| self.past.digest(&stored.entry.written).text);
                return stored_text == defined.map(|digest| digest.text);
            }
            return true;
        };

        // While the store has this node's version, any change of the text is an edit. Once the cluster has replaced
        // that version, only a change of content is, so that a new comment does not bring the old version back.
        let store_has_own_version = stored.is_some_and(|stored| self.has_loaded(id, stored));
        let is_same = |known: &Digest| {
            let Some(defined) = defined else { return false };
            if store_has_own_version { defined == known } else { defined.content == known.content }
        };
        let was_loaded_before =
            earlier.present.get(&id).is_some_and(is_same) || earlier.outdated.get(&id).is_some_and(is_same);
        !was_loaded_before
    }

    /// Decides whether to delete a stored resource that the files do not define, and records the decision.
    pub(super) fn may_delete(&mut self, key: &ResourceKey, stored: &StoredResource) -> bool {
        if !(self.past.may_delete)(stored) {
            self.keep(key, stored);
            return false;
        }
        let id = self.past.id(key);
        let store_has_own_version = self.has_loaded(id, stored);
        let was_in_files = self.earlier(id).is_some();
        let remembers_files = self.past.loaded.is_some();
        let should_delete = match self.standing {
            // Old files delete nothing.
            Standing::Superseded => false,
            // Without a memory, files that the cluster does not know replace what the store has.
            Standing::Unordered | Standing::New if !remembers_files => true,
            Standing::Newest | Standing::Unordered => was_in_files,
            // Removing an old version from the files leaves a newer stored one alone. A Consumer is the exception,
            // because deleting it revokes keys.
            Standing::New => store_has_own_version || (was_in_files && key.kind == CONSUMER),
        };

        if should_delete {
            self.result.has_changes = true;
            if store_has_own_version {
                self.deleted.insert(id);
            }
        } else if !is_provider_copy(stored) {
            self.result.differing.push(name_of(key));
        }
        should_delete
    }

    /// Whether the store has the text of a resource that this node has loaded last.
    fn has_loaded(&self, id: u64, stored: &StoredResource) -> bool {
        self.earlier(id).is_some_and(|earlier| earlier.text == self.past.digest(&stored.entry.written).text)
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
        // The outdated versions can be forgotten once the files match the store. That does not hold for files that are
        // new to the cluster, because they may be the first half of old files that are still being written.
        let is_in_step = is_complete && self.result.differing.is_empty() && self.standing != Standing::New;
        if let Some(earlier) = self.past.loaded
            && !is_in_step
        {
            // An earlier version is outdated if the cluster had replaced it before it left the files.
            let is_outdated = |id: &u64| {
                let has_left_files = !loaded.present.contains_key(id);
                self.overwritten.contains(id) || (has_left_files && !self.deleted.contains(id))
            };
            let replaced = earlier.present.iter().filter(|(id, _)| is_outdated(id));
            let outdated = replaced.chain(&earlier.outdated).map(|(id, digest)| (*id, *digest)).collect();
            loaded.outdated = outdated;
        }
        self.result
    }

    /// The digest of a resource in the files that this node loaded last.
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
    let words =
        document.lines().flat_map(|line| line.split_whitespace().take_while(|word| !word.starts_with('#')));
    let without_comments = words.collect::<Vec<_>>().join(" ");
    let variables = source.variables().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
    let mut content = vec![without_comments.as_str()];
    content.extend(variables);
    Digest { text: hash(key, [document]), content: hash(key, content) }
}

fn hash<'t>(key: &hmac::Key, texts: impl IntoIterator<Item = &'t str>) -> u64 {
    let mut context = hmac::Context::with_key(key);
    for text in texts {
        context.update(&(text.len() as u64).to_le_bytes());
        context.update(text.as_bytes());
    }
    u64::from_le_bytes(*context.sign().as_ref().first_chunk().expect("a tag has 32 bytes"))
}
