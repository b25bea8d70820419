//! Computes the changes that make the store match the configuration files. This module does no I/O.
//!
//! A resource that came from a file is deleted when no file defines it any more. A read error never causes a deletion:
//! the resource is kept if its own file is unreadable, or if another unreadable path may be a mistyped name of that
//! file.
//!
//! Terms:
//! - A stored resource keeps its *last valid version*, which stays active while its latest version is invalid.
//! - A *provider copy* is a stored copy of the resources that a node generates from an API key in its environment. It
//!   is stored while a route refers to that provider, for the nodes that lack the key.
//! - `revise` compiles a set of resources, which shows which of them are invalid.

mod desired;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{Loaded, Problem};

use self::desired::DesiredState;
use super::defaults::is_provider_copy;
use super::entry::{Entry, MAX_ENTRY_BYTES, ResourceMap, Source, StoredResource, name_of};
use super::fail_closed::CONSUMER;
use super::files::FileError;
use super::resource_map::{Item, differences};
use super::revision::{CompileContext, Revision, rejected, revise};

/// A file's name, and its contents or read error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileText {
    pub name: String,
    pub text: Result<String, FileError>,
    /// Set for an `mcpServers` file: the problems of the entries that `text` leaves out.
    pub server_list: Option<Vec<Problem>>,
}

/// A change to one resource in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: ResourceKey,
    /// The state that the stored resource must be in. Otherwise the write fails with a conflict.
    pub expects: Expected,
    /// `None` deletes the resource.
    pub entry: Option<Entry>,
}

/// The result of comparing the files with the store.
#[derive(Default)]
pub struct Plan {
    pub changes: Vec<Change>,
    /// Problems with resources that cannot be stored. Stored resources report their own problems.
    pub problems: Vec<Problem>,
    /// Number of stored resources that are kept because their file or definition cannot be read.
    pub(crate) retained: usize,
    /// Number of resources whose name is already used by another source.
    pub conflicts: usize,
    /// The resources after the changes.
    pub(crate) after: ResourceMap,
    /// Whether every document of the files is valid on its own, and is in `after`.
    pub(crate) is_complete: bool,
}

/// The files to synchronize, and what is needed to interpret them.
pub struct PlanInput<'a> {
    pub texts: &'a [FileText],
    /// The directories that could be listed. A file that is missing from one of them has been deleted.
    pub directories: &'a [PathBuf],
    pub variable: Variable<'a>,
    /// Latest modification time of the files, in Unix seconds.
    pub written_at_s: u64,
    pub context: CompileContext<'a>,
}

/// Resolves an environment variable.
pub type Variable<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// Parsed documents by file and text.
type KnownDocuments<'a> = HashMap<(&'a str, &'a str), &'a Arc<Loaded>>;

/// Computes the changes that make the store match the files.
pub fn plan(resources: &ResourceMap, files: &PlanInput<'_>) -> Plan {
    let mut desired = DesiredState::default();
    let known = known_documents(resources);
    for text in files.texts {
        desired.read(text, resources, &known, files.variable);
    }
    desired.allow_for_unread_files(resources, files);
    let referenced = desired.copy_providers(resources, files.context.defaults);
    compare(resources, resources.iter(), DesiredState { referenced, ..desired }, files)
}

/// Like [`plan`], for files that are known to differ from the store only by the resources `added` and `removed`.
pub(crate) fn plan_difference(
    resources: &ResourceMap,
    added: BTreeMap<ResourceKey, Arc<Loaded>>,
    removed: &BTreeSet<ResourceKey>,
    files: &PlanInput<'_>,
) -> Plan {
    let removed = removed.iter().filter_map(|key| resources.get_key_value(key));
    compare(resources, removed, DesiredState { resources: added, ..DesiredState::default() }, files)
}

/// Plans to store the desired resources, and to delete those in `deletable` that came from files and are not desired.
fn compare<'a>(
    resources: &ResourceMap,
    deletable: impl Iterator<Item = Item<'a>>,
    mut desired: DesiredState,
    files: &PlanInput<'_>,
) -> Plan {
    let current = revise(resources, files.context);
    let mut plan = Plan::default();
    // By file, the Consumers that are no longer defined but stay stored, because the file has a mistake.
    let mut kept = BTreeMap::<_, Vec<_>>::new();
    let mut after = resources.clone();
    // A stored resource carries its own problems, but `desired.problems` has those of all files. So unless that list is
    // empty, each changed resource is parsed again below to get its own.
    let is_clean = desired.problems.is_empty();

    // First, delete the resources that no file defines any more.
    for (key, stored) in deletable.filter(|(_, stored)| stored.entry.source == Source::Files) {
        // Keep a provider copy if routes still reference it and this node lacks the API key, or if this node could not
        // read all routes.
        let keeps_copy = || desired.referenced.contains(&key.name) || desired.may_be_incomplete(files.texts);
        if desired.resources.contains_key(key) || (is_provider_copy(stored) && keeps_copy()) {
            continue;
        }
        if desired.retains(key, stored, files.texts) {
            // `retained` is later added to `Revision::fallbacks`, which already counts the invalid resources.
            if !current.invalid.contains(&name_of(key)) {
                plan.retained += 1;
            }
            if key.kind == CONSUMER {
                kept.entry(&*stored.entry.written.file).or_default().push(name_of(key));
            }
            continue;
        }
        after.remove(key);
        plan.changes.push(Change { key: key.clone(), expects: precondition(Some(stored)), entry: None });
    }
    desired.report_kept(kept, files.texts);

    // Second, put the new and changed resources into `after`.
    for (key, loaded) in &desired.resources {
        let stored = resources.get(key);
        if stored.is_some_and(|stored| stored.entry.written == *loaded.source()) {
            continue;
        }
        let entry = Entry {
            source: Source::Files,
            written_at_s: files.written_at_s,
            written: loaded.source().clone(),
            good: stored.and_then(|stored| last_good(stored, current.invalid.contains(&name_of(key)))),
        };
        if entry.encode().len() > MAX_ENTRY_BYTES {
            let expected = format!("at most {MAX_ENTRY_BYTES} bytes including the previous version");
            desired.problems.push(loaded.problem("", "", expected));
            continue;
        }
        let stored = if is_clean {
            StoredResource::with_parsed(entry, Arc::clone(loaded))
        } else {
            StoredResource::parse(0, entry) // Revision 0 means that it is not stored yet.
        };
        after.insert(key.clone(), Arc::new(stored));
    }

    // Finally, compile the result and list the writes. Nothing is written if there would be too many budgets.
    let next = revise(&after, files.context);
    plan.changes.extend(changes(resources, &after, &next, |source| *source == Source::Files));
    if let Some(problem) = next.too_many_budgets(&current, files.context) {
        plan.changes.clear();
        desired.problems.push(problem);
    }
    plan.conflicts = desired.conflicts;
    let is_valid = rejected(&desired.problems).is_empty();
    // Leave out the problems that the stored resources will report by themselves.
    let reported: HashSet<&Problem> = next.problems.iter().collect();
    desired.problems.retain(|problem| !reported.contains(problem));
    let is_complete = is_valid && desired.problems.is_empty() && desired.unreadable_files.is_empty();
    Plan { is_complete, problems: desired.problems, after, ..plan }
}

/// The stored documents from files that need not be parsed again if their text is unchanged.
fn known_documents(resources: &ResourceMap) -> KnownDocuments<'_> {
    let mut known = KnownDocuments::new();
    for stored in resources.values() {
        let is_sound =
            stored.entry.source == Source::Files && stored.problems.is_empty() && stored.is_valid();
        if is_sound
            // A document that uses environment variables may load differently, so it is always parsed.
            && let Some(text) = stored.entry.written.constant_document()
            && let Some(loaded) = &stored.written
        {
            known.insert((&*stored.entry.written.file, text), loaded);
        }
    }
    known
}

/// Returns the writes that turn `before` into `after`, without deletions, for the resources whose source matches
/// `ours`. `next` is the compilation of `after`. A resource that is valid in it loses its saved last valid version.
pub fn changes<'a>(
    before: &'a ResourceMap,
    after: &'a ResourceMap,
    next: &'a Revision,
    ours: fn(&Source) -> bool,
) -> impl Iterator<Item = Change> + 'a {
    // An unchanged resource also needs a write if it has become valid and still has a saved last valid version. All
    // resources with such a version are in `next.irregular`.
    let keys: BTreeSet<&ResourceKey> =
        differences(before, after).map(|change| change.key).chain(next.irregular.keys()).collect();
    keys.into_iter().filter_map(move |key| {
        let stored = after.get(key)?;
        // The saved last valid version is stale once the latest version is valid.
        let stale = stored.entry.good.is_some() && !next.invalid.contains(&name_of(key));
        let existing = before.get(key);
        let changed = existing.is_none_or(|existing| !Arc::ptr_eq(existing, stored));
        if !ours(&stored.entry.source) || !(changed || stale) {
            return None;
        }
        let good = if stale { None } else { stored.entry.good.clone() };
        let entry = Entry { good, ..stored.entry.clone() };
        Some(Change { key: key.clone(), expects: precondition(existing), entry: Some(entry) })
    })
}

/// Returns the version to fall back to when `stored` is overwritten.
pub fn last_good(stored: &StoredResource, is_invalid: bool) -> Option<tollgate_crds::ResourceSource> {
    if is_invalid { stored.entry.good.clone() } else { Some(stored.entry.written.clone()) }
}

/// The condition that a resource is still as it was read.
pub fn precondition(stored: Option<&Arc<StoredResource>>) -> Expected {
    stored.map_or(Expected::Absent, |stored| Expected::Revision(stored.revision))
}

/// Whether the file is directly in one of the directories.
pub(crate) fn is_in_directory(file: &str, directories: &[PathBuf]) -> bool {
    directories.iter().any(|directory| Path::new(file).parent() == Some(directory))
}

/// Returns the problem for a name that another source already uses. The existing resource is kept.
pub fn name_conflict(resource: &Loaded, other: &StoredResource) -> Problem {
    let Entry { source, written, .. } = &other.entry;
    let expected = format!(
        "an unused name: the existing resource from {source} ({}:{}) is kept",
        written.file, written.line
    );
    resource.problem("metadata.name", resource.name.to_string(), expected)
}
