//! Guesses which of the nodes' files a set of manifests is meant to replace, so that a preview can show its deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::Loaded;

use super::defaults::is_provider_copy;
use super::entry::{ResourceMap, Source, key_of};

/// Which resources from files a preview deletes if the manifests lack them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pruning {
    /// Those of the files that the manifests replace.
    ReplacedFiles,
    /// The manifests are a whole directory. If they replace one file, they replace all.
    Directory,
    /// All, because the manifests are the complete configuration.
    All,
}

/// What the manifests would replace.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Replaced {
    /// The files that would lose resources.
    pub files: BTreeSet<String>,
    pub deleted: Vec<ResourceKey>,
}

/// A file is replaced if a manifest's file has its name, or if the manifests define at least half of its resources.
pub fn replaced_by(manifests: &[Loaded], resources: &ResourceMap, pruning: Pruning) -> Replaced {
    let defined: BTreeSet<ResourceKey> = manifests.iter().map(key_of).collect();
    let names: BTreeSet<_> = manifests.iter().map(|one| Path::new(&one.source().file).file_name()).collect();
    let mut by_file = BTreeMap::<&str, Vec<&ResourceKey>>::new();
    for (key, stored) in resources {
        if stored.entry.source == Source::Files && !is_provider_copy(stored) {
            by_file.entry(&stored.entry.written.file).or_default().push(key);
        }
    }

    let is_replaced = |file: &str, keys: &[&ResourceKey]| {
        let shared = keys.iter().filter(|key| defined.contains(**key)).count();
        2 * shared >= keys.len() || names.contains(&Path::new(file).file_name())
    };
    let replaces_all = match pruning {
        Pruning::ReplacedFiles => false,
        Pruning::Directory => by_file.iter().any(|(file, keys)| is_replaced(file, keys)),
        Pruning::All => true,
    };
    let mut replaced = Replaced::default();
    for (file, keys) in by_file.iter().filter(|(file, keys)| replaces_all || is_replaced(file, keys)) {
        for key in keys.iter().filter(|key| !defined.contains(**key)) {
            replaced.files.insert((*file).to_owned());
            replaced.deleted.push((*key).clone());
        }
    }
    replaced
}
