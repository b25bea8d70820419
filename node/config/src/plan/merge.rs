//! Limits a plan to what has changed in this node's own files, so that old files never undo newer ones.
//!
//! The node remembers a digest of each resource that it has loaded. It writes a resource only if that digest changes,
//! and deletes only resources that it had. A node that remembers nothing makes the store match its files, unless the
//! cluster already knows them. This module does no I/O.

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
    /// The versions that have left the files after the cluster had already replaced them. If such a version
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
    /// Where the files with this digest stand among the cluster's versions.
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
    /// The resources that the plan deletes in the very version that the node had loaded.
    deleted: BTreeSet<u64>,
    /// The resources that the plan overwrites although the cluster had already replaced the node's version.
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
                // The combination does not depend on the order of the documents.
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
        let is_news = self.is_news(id, stored);
        if defined.source().file == ENVIRONMENT_FILE {
            return is_news || stored.is_none();
        }
        if !is_news {
            self.result.differing.push(name_of(key));
            return false;
        }
        if stored.is_none_or(|stored| !self.has_loaded(id, stored)) {
            self.overwritten.insert(id);
        }
        self.result.has_changes = true;
        true
    }

    /// Whether the files' version of a resource has yet to take effect.
    fn is_news(&self, id: u64, stored: Option<&StoredResource>) -> bool {
        let defined = self.result.loaded.present.get(&id);
        match (self.standing, self.past.loaded) {
            (Standing::Superseded, _) => false,
            (_, Some(earlier)) => {
                // If the cluster has gone past this node's version, a new comment or layout does not bring it back.
                let is_current = stored.is_some_and(|stored| self.has_loaded(id, stored));
                let is_same = |known: &Digest| {
                    defined.is_some_and(
                        |new| if is_current { new == known } else { new.content == known.content },
                    )
                };
                !earlier.present.get(&id).is_some_and(is_same)
                    && !earlier.outdated.get(&id).is_some_and(is_same)
            }
            // Another node has applied this text, so only the variables of a new node can be news.
            (Standing::Newest, None) => {
                stored.map(|stored| self.past.digest(&stored.entry.written).text)
                    == defined.map(|digest| digest.text)
            }
            (Standing::Unordered | Standing::New, None) => true,
        }
    }

    /// Whether to delete a stored resource that the files do not define.
    pub(super) fn may_delete(&mut self, key: &ResourceKey, stored: &StoredResource) -> bool {
        if !(self.past.may_delete)(stored) {
            self.keep(key, stored);
            return false;
        }
        let id = self.past.id(key);
        let has_loaded = self.has_loaded(id, stored);
        let is_news = match (self.standing, self.past.loaded) {
            (Standing::Superseded, _) | (Standing::Newest, None) => false,
            (Standing::Newest | Standing::Unordered, Some(_)) => self.earlier(id).is_some(),
            // The deletion of an old version leaves a newer one alone, unless it revokes keys.
            (Standing::New, Some(_)) => has_loaded || (key.kind == CONSUMER && self.earlier(id).is_some()),
            (Standing::Unordered | Standing::New, None) => true,
        };
        if is_news {
            self.result.has_changes = true;
            self.deleted.extend(has_loaded.then_some(id));
        } else if !is_provider_copy(stored) {
            self.result.differing.push(name_of(key));
        }
        is_news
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
        // New files that agree with the store prove nothing: they may be the first half of old ones.
        let is_in_step = is_complete && self.result.differing.is_empty() && self.standing != Standing::New;
        if let Some(earlier) = self.past.loaded
            && !is_in_step
        {
            let is_outdated = |id: &u64| {
                self.overwritten.contains(id)
                    || !(loaded.present.contains_key(id) || self.deleted.contains(id))
            };
            let replaced = earlier.present.iter().filter(|(id, _)| is_outdated(id));
            let outdated = replaced.chain(&earlier.outdated).map(|(id, digest)| (*id, *digest)).collect();
            loaded.outdated = outdated;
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
