//! Computes the changes that make the store match the configuration files. This module does no I/O.
//!
//! A resource that came from a file is deleted when no file defines it any more. A read error never causes a deletion:
//! the resource is kept if its own file is unreadable, or if another unreadable path may be a mistyped name of that
//! file. A node changes only what has changed in its own files: see `merge`.
//!
//! Terms:
//! - A stored resource keeps its *last valid version*, which stays active while its latest version is invalid.
//! - A *provider copy* is a stored copy of the resources that a node generates from an API key in its environment. It
//!   is stored while a route refers to that provider, for the nodes that lack the key.
//! - A *hold* postpones an edit that grants new access while a policy is broken: see [`crate::hold`].
//! - `revise` compiles a set of resources, which shows which of them are invalid.

mod desired;
pub(crate) mod merge;
mod mistyped_teams;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{Loaded, Problem};

use self::desired::DesiredState;
use self::merge::{Merge, Merged, Past};
use super::defaults::is_provider_copy;
use super::entry::{Entry, MAX_ENTRY_BYTES, ResourceMap, Source, StoredResource, name_of};
use super::fail_closed::CONSUMER;
use super::files::FileError;
use super::resource_map::{Item, differences};
use super::revision::{CompileContext, Revision, rejected, revise, revise_change};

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
    /// What the node should remember and report. `None` without [`PlanInput::past`], or if the files cannot be stored.
    pub(crate) merged: Option<Merged>,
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
    /// What the node knows about its earlier files, which limits the plan to what has changed in them. With `None`, the
    /// plan makes the store match the files in full.
    pub past: Option<Past<'a>>,
}

/// Resolves an environment variable.
pub type Variable<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// Parsed documents by file and text.
type KnownDocuments<'a> = HashMap<(&'a str, &'a str), &'a Arc<Loaded>>;

/// Computes the changes that make the store match the files.
pub fn plan(resources: &ResourceMap, files: &PlanInput<'_>) -> Plan {
    let can_hold = files.context.next_revision.is_some();
    let mut desired = DesiredState { can_hold, ..DesiredState::default() };
    let known = known_documents(resources);
    for text in files.texts {
        desired.read(text, resources, &known, files.variable);
    }
    desired.allow_for_unread_files(resources, files);
    let referenced = desired.copy_providers(resources, files.context.defaults);
    desired.referenced = referenced;
    let merge = files.past.map(|past| Merge::of_all(past, &desired.resources));
    Comparison::new(resources, desired, merge, files).run(resources.iter())
}

/// Like [`plan`], for files that are known to differ from the store only by the resources `added` and `removed`.
pub(crate) fn plan_difference(
    resources: &ResourceMap,
    added: BTreeMap<ResourceKey, Arc<Loaded>>,
    removed: &BTreeSet<ResourceKey>,
    files: &PlanInput<'_>,
) -> Plan {
    let merge = files.past.map(|past| Merge::of_difference(past, &added, removed));
    let desired = DesiredState { resources: added, ..DesiredState::default() };
    let removed = removed.iter().filter_map(|key| resources.get_key_value(key));
    Comparison::new(resources, desired, merge, files).run(removed)
}

/// Compares the desired resources with the stored ones.
struct Comparison<'a> {
    /// The store as it is.
    resources: &'a ResourceMap,
    /// The compilation of `resources`.
    current: Revision,
    desired: DesiredState,
    /// Vetoes the writes and deletions that would undo newer files of other nodes. `None` allows all.
    merge: Option<Merge<'a>>,
    files: &'a PlanInput<'a>,
    plan: Plan,
}

impl<'a> Comparison<'a> {
    fn new(
        resources: &'a ResourceMap,
        desired: DesiredState,
        merge: Option<Merge<'a>>,
        files: &'a PlanInput<'a>,
    ) -> Self {
        let plan = Plan { after: resources.clone(), ..Plan::default() };
        Self { resources, current: revise(resources, files.context), desired, merge, files, plan }
    }

    /// Plans to store the desired resources, and to delete those in `deletable` that came from files and are not
    /// desired.
    fn run(mut self, deletable: impl Iterator<Item = Item<'a>>) -> Plan {
        // A stored resource carries its own problems, but `desired.problems` has those of all files. So unless that
        // list is empty, each changed resource is parsed again to get its own.
        let is_clean = self.desired.problems.is_empty();
        self.remove_undefined(deletable);
        for (key, loaded) in std::mem::take(&mut self.desired.resources) {
            let Some(entry) = self.entry_to_write(&key, &loaded) else { continue };
            let stored = if is_clean {
                StoredResource::with_parsed(entry, loaded)
            } else {
                StoredResource::parse(0, entry) // Revision 0 means that it is not stored yet.
            };
            self.plan.after.insert(key, Arc::new(stored));
        }
        self.finish()
    }

    /// Removes the resources that no file defines any more.
    fn remove_undefined(&mut self, deletable: impl Iterator<Item = Item<'a>>) {
        let desired = &self.desired;
        let texts = self.files.texts;
        // By file, the Consumers that are no longer defined but stay stored, because the file has a mistake.
        let mut kept = BTreeMap::<_, Vec<_>>::new();
        for (key, stored) in deletable.filter(|(_, stored)| stored.entry.source == Source::Files) {
            if desired.resources.contains_key(key) {
                continue;
            }
            // Keep a provider copy if routes still reference it and this node lacks the API key, or if this node could
            // not read all routes.
            let keeps_copy = is_provider_copy(stored)
                && (desired.referenced.contains(&key.name) || desired.may_be_incomplete(texts));
            let must_stay = keeps_copy || desired.retains(key, stored, texts);
            if !must_stay {
                if self.merge.as_mut().is_none_or(|merge| merge.may_delete(key, stored)) {
                    self.plan.after.remove(key);
                }
                continue;
            }

            if let Some(merge) = &mut self.merge {
                merge.keep(key, stored);
            }
            // `retained` is later added to `Revision::fallbacks`, which already counts the invalid resources.
            if !keeps_copy && !self.current.invalid.contains(&name_of(key)) {
                self.plan.retained += 1;
            }
            if key.kind == CONSUMER {
                kept.entry(&*stored.entry.written.file).or_default().push(name_of(key));
            }
        }
        self.desired.report_kept(kept, texts);
    }

    /// Returns the new entry of a resource that the files define, or `None` if the stored one stays.
    fn entry_to_write(&mut self, key: &ResourceKey, loaded: &Loaded) -> Option<Entry> {
        let stored = self.resources.get(key).map(Arc::as_ref);
        if stored.is_some_and(|stored| stored.entry.written == *loaded.source()) {
            return None;
        }
        if let Some(merge) = &mut self.merge
            && !merge.may_write(key, loaded, stored)
        {
            return None;
        }
        let entry = Entry {
            source: Source::Files,
            written_at_s: self.files.written_at_s,
            written: loaded.source().clone(),
            good: stored.and_then(|stored| last_good(stored, self.current.invalid.contains(&name_of(key)))),
            hold: None,
        };
        if entry.encode().len() <= MAX_ENTRY_BYTES {
            return Some(entry);
        }
        let expected = format!("at most {MAX_ENTRY_BYTES} bytes including the previous version");
        self.desired.problems.push(loaded.problem("", "", expected));
        if let Some(merge) = &mut self.merge {
            merge.postpone(key, stored);
        }
        None
    }

    /// Compiles the result and lists the changes. Nothing is written if there would be too many budgets.
    fn finish(mut self) -> Plan {
        let planned_deletions = deletions(self.resources, &self.plan.after);
        let next = self.compile_with_safeguards(&planned_deletions);
        self.list_changes(planned_deletions, &next);

        let Self { current, mut desired, mut merge, files, mut plan, .. } = self;
        if let Some(problem) = next.too_many_budgets(&current, files.context) {
            plan.changes.clear();
            merge = None;
            desired.problems.push(problem);
        }

        let is_valid = rejected(&desired.problems).is_empty();
        // Leave out the problems that the stored resources will report by themselves.
        let reported: HashSet<&Problem> = next.problems.iter().collect();
        desired.problems.retain(|problem| !reported.contains(problem));
        let is_fully_read = is_valid && desired.problems.is_empty() && desired.unreadable_files.is_empty();
        let merged = merge.map(|merge| merge.finish(is_fully_read));
        let is_complete = is_fully_read && merged.as_ref().is_none_or(|merged| merged.differing.is_empty());
        Plan { is_complete, merged, problems: desired.problems, conflicts: desired.conflicts, ..plan }
    }

    /// Compiles `plan.after`. Two safeguards may first change it, and add warnings: the holds for a broken policy, and
    /// the check for mistyped Teams. Both can restore a resource that was to be deleted.
    fn compile_with_safeguards(&mut self, planned_deletions: &[Change]) -> Revision {
        let resources = self.resources;
        let context = self.files.context;
        let (mut next, hold_warnings) = revise_change(resources, &mut self.plan.after, context);
        self.desired.problems.extend(hold_warnings);

        let edit =
            mistyped_teams::Edit { before: resources, old: &self.current.snapshot, new: &next.snapshot };
        let restored_teams = mistyped_teams::keep(&edit, &mut self.plan.after);
        if !restored_teams.is_empty() {
            next = revise(&self.plan.after, context);
        }
        for (key, warning) in restored_teams {
            // `list_changes` tells the merge about the restored deletions, so only the edits are left.
            let was_deleted = planned_deletions.iter().any(|deletion| deletion.key == key);
            if !was_deleted && let Some(merge) = &mut self.merge {
                merge.postpone(&key, resources.get(&key).map(Arc::as_ref));
            }
            self.desired.problems.push(warning);
        }
        next
    }

    /// Fills `plan.changes` with the deletions that no safeguard has undone, followed by the writes.
    fn list_changes(&mut self, planned_deletions: Vec<Change>, next: &Revision) {
        for deletion in planned_deletions {
            let Some(restored) = self.plan.after.get(&deletion.key) else {
                self.plan.changes.push(deletion);
                continue;
            };
            if let Some(merge) = &mut self.merge {
                merge.keep(&deletion.key, restored);
            }
        }
        let writes = changes(self.resources, &self.plan.after, next, |source| *source == Source::Files);
        self.plan.changes.extend(writes);
    }
}

/// Returns the deletions that turn `before` into `after`.
pub fn deletions(before: &ResourceMap, after: &ResourceMap) -> Vec<Change> {
    let removed = differences(before, after).filter(|change| change.after.is_none());
    removed
        .map(|change| Change { key: change.key.clone(), expects: precondition(change.before), entry: None })
        .collect()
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
    // An unchanged resource also needs a write if it has become valid and still has a saved last valid version, or if
    // its hold has ended. All such resources are in `next.irregular`.
    let keys: BTreeSet<&ResourceKey> =
        differences(before, after).map(|change| change.key).chain(next.irregular.keys()).collect();
    keys.into_iter().filter_map(move |key| {
        let stored = after.get(key)?;
        // The saved last valid version is stale once the latest version is valid.
        let stale = stored.entry.good.is_some() && !next.invalid.contains(&name_of(key));
        let has_stale_hold = stored.entry.hold.is_some() && !next.held.contains(key);
        let existing = before.get(key);
        let changed = existing.is_none_or(|existing| !Arc::ptr_eq(existing, stored));
        let needs_write = changed || stale || has_stale_hold;
        if !ours(&stored.entry.source) || !needs_write {
            return None;
        }
        let good = if stale { None } else { stored.entry.good.clone() };
        let hold = if has_stale_hold { None } else { stored.entry.hold.clone() };
        let entry = Entry { good, hold, ..stored.entry.clone() };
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
