//! Computes the changes that make the store match the configuration files. This module does no I/O.
//!
//! A resource that came from a file is deleted when no file defines it any more, unless its file is unreadable.
//! Failing to read is never a deletion, even if the path that failed is not the one that the resource came from.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, btree_map};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{Loaded, Problem, SourceLocation};

use super::defaults::{is_provider_copy, referenced_providers};
use super::entry::{Entry, MAX_ENTRY_BYTES, ResourceMap, Source, StoredResource, key_of, name_of, rejection};
use super::fail_closed::{AUTH_KINDS, CONSUMER, keyless_consumer};
use super::files::FileError;
use super::parallel::map_in_parallel;
use super::resource_map::{Item, differences, infrastructure};
use super::revision::{CompileContext, Revision, rejected, revise};

/// Name of the keyless Consumer that stands in for any Consumers in an unreadable file.
const UNREADABLE_PLACEHOLDER: &str = "unread";

/// Unchanged documents whose line has changed are stored again, for the locations in messages. One new line may move
/// very many, so each reload stores at most this number.
const MAX_MOVED: usize = 1_000;

/// The Kubernetes kinds that any application's manifests may have.
const CORE_KINDS: [&str; 6] = ["ConfigMap", "EndpointSlice", "Namespace", "Pod", "Secret", "Service"];

/// How many resources a message names.
const MAX_NAMED: usize = 5;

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

/// The resources that the files define, and the parts of the files that could not be parsed.
#[derive(Default)]
struct DesiredState {
    resources: BTreeMap<ResourceKey, Arc<Loaded>>,
    /// How many unchanged documents were parsed again because they have moved.
    moved: usize,
    problems: Vec<Problem>,
    conflicts: usize,
    /// Files that could not be fully parsed, or that an unreadable path may stand for. Their stored resources are not
    /// deleted.
    unreadable_files: BTreeSet<String>,
    /// Resources whose definition was rejected. They are not deleted either.
    rejected_resources: BTreeSet<String>,
    /// The providers that routes refer to.
    referenced: BTreeSet<String>,
}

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

/// Like [`plan`], if the files equal the store except that they have `added`, and lack `removed`.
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
    let mut kept = BTreeMap::<_, Vec<_>>::new();
    let mut after = resources.clone();
    // Without problems, parsed resources are reused. Otherwise each is parsed again, to get its own problems.
    let is_clean = desired.problems.is_empty();

    for (key, stored) in deletable.filter(|(_, stored)| stored.entry.source == Source::Files) {
        // Keep a provider copy if routes still reference it and this node lacks the API key, or if this node could not
        // read all routes.
        let keeps_copy = || desired.referenced.contains(&key.name) || desired.may_be_incomplete(files.texts);
        if desired.resources.contains_key(key) || is_provider_copy(stored) && keeps_copy() {
            continue;
        }
        if desired.retains(key, stored, files.texts) {
            // An invalid resource is left out of this count, because `revise` accounts for it.
            plan.retained += usize::from(!current.invalid.contains(&name_of(key)));
            if key.kind == CONSUMER {
                kept.entry(&*stored.entry.written.file).or_default().push(name_of(key));
            }
            continue;
        }
        after.remove(key);
        plan.changes.push(Change { key: key.clone(), expects: precondition(Some(stored)), entry: None });
    }
    desired.report_kept(kept, files.texts);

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
            StoredResource::parse(0, entry)
        };
        after.insert(key.clone(), Arc::new(stored));
    }

    let next = revise(&after, files.context);
    plan.changes.extend(changes(resources, &after, &next, |source| *source == Source::Files));
    if let Some(problem) = next.too_many_budgets(&current, files.context) {
        plan.changes.clear();
        desired.problems.push(problem);
    }
    plan.conflicts = desired.conflicts;
    let is_valid = rejected(&desired.problems).is_empty();
    // Leave out the problems that the stored resources will report by themselves.
    let stored: HashSet<&Problem> = next.problems.iter().collect();
    desired.problems.retain(|problem| !stored.contains(problem));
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
            && let Some(text) = stored.entry.written.constant_document()
            && let Some(loaded) = &stored.written
        {
            known.insert((&*stored.entry.written.file, text), loaded);
        }
    }
    known
}

/// Returns the changed entries whose source matches `ours`. Valid resources drop their saved last valid version.
pub fn changes<'a>(
    before: &'a ResourceMap,
    after: &'a ResourceMap,
    next: &'a Revision,
    ours: fn(&Source) -> bool,
) -> impl Iterator<Item = Change> + 'a {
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

impl DesiredState {
    /// Adds the resources and the problems of one file.
    fn read(
        &mut self,
        file: &FileText,
        resources: &ResourceMap,
        known: &KnownDocuments<'_>,
        variable: Variable<'_>,
    ) {
        let (mut loaded, mut found) = match &file.text {
            Ok(text) => self.parse(&file.name, text, known, variable),
            Err(reason) => (Vec::new(), vec![unreadable(file, &reason.to_string())]),
        };

        let is_from_file = |stored: &Arc<StoredResource>| stored.entry.written.file == file.name;
        // A Budget or Guardrail without a readable name would refuse all requests. If the file has loaded before, skip
        // it, so that the file's last valid version stays active.
        let is_unnamed = |resource: &Arc<Loaded>| {
            ["Budget", "Guardrail"].contains(&resource.kind) && resource.name.name.is_empty()
        };
        if loaded.iter().any(is_unnamed) && resources.values().any(is_from_file) {
            loaded.retain(|resource| !is_unnamed(resource));
        }
        // A file that had Consumers and is now empty may be half written, so it counts as unreadable.
        let is_empty = file.text.as_ref().is_ok_and(|text| text.trim().is_empty());
        if is_empty
            && resources.iter().any(|(key, stored)| AUTH_KINDS.contains(&&*key.kind) && is_from_file(stored))
        {
            found.push(unreadable(file, "an empty file"));
        }

        let rejected = rejected(&found);
        if !rejected.is_empty() {
            let stored =
                resources.iter().filter(|(_, stored)| is_from_file(stored)).map(|(key, _)| name_of(key));
            let known: BTreeSet<String> =
                stored.chain(loaded.iter().map(|resource| name_of(&key_of(resource)))).collect();
            // A problem that names no known resource may belong to any resource of the file.
            if !rejected.is_subset(&known) {
                self.unreadable_files.insert(file.name.clone());
            }
        }
        self.rejected_resources.extend(rejected);
        self.problems.extend(found.into_iter().chain(file.server_list.iter().flatten().cloned()));
        for resource in loaded {
            self.add(resource, resources);
        }
    }

    /// Keeps the resources of files that are no longer given, if a path that failed to load may be meant for them.
    fn allow_for_unread_files(&mut self, resources: &ResourceMap, files: &PlanInput<'_>) {
        let from_files = || {
            resources.iter().filter(|(key, stored)| {
                let is_placeholder = key.kind == CONSUMER && key.name == UNREADABLE_PLACEHOLDER;
                stored.entry.source == Source::Files && !is_placeholder && !is_provider_copy(stored)
            })
        };
        let has_loaded = |file: &FileText| from_files().any(|(_, stored)| is_from(stored, file));
        // A path that cannot be read and has never loaded may be a mistyped name of a file that has.
        let unknown_path = files.texts.iter().find(|file| file.text.is_err() && !has_loaded(file));
        let is_partly_parsed =
            |file: &FileText| file.text.is_ok() && self.unreadable_files.contains(&file.name);
        let are_all_read = !files.texts.is_empty() && files.texts.iter().all(|file| file.text.is_ok());
        // An empty file, or the manifests of a Deployment, are more likely a wrong path than a wish to delete
        // everything.
        let is_unrelated = are_all_read && self.resources.keys().all(|key| CORE_KINDS.contains(&&*key.kind));
        if unknown_path.is_none() && !is_unrelated && !files.texts.iter().any(is_partly_parsed) {
            return;
        }

        // Find the files that stored resources came from, and that are neither given now nor deleted from a directory.
        let missing = from_files().filter(|(key, _)| !self.resources.contains_key(*key));
        let mut former_files: BTreeSet<&str> =
            missing.map(|(_, stored)| &*stored.entry.written.file).collect();
        former_files.retain(|former| {
            let is_given = files.texts.iter().any(|file| Path::new(former).starts_with(&file.name));
            !is_given && !is_in_directory(former, files.directories)
        });
        // A path that replaces no file has no earlier state to keep, and it may define Consumers.
        if let Some(file) = unknown_path
            && former_files.is_empty()
        {
            self.add(Arc::new(keyless_consumer(&file.name, UNREADABLE_PLACEHOLDER)), resources);
        }
        self.unreadable_files.extend(former_files.into_iter().map(str::to_owned));
    }

    /// Parses the documents of a file. Those that are stored unchanged and have no problems are not parsed again.
    fn parse(
        &mut self,
        file: &str,
        text: &str,
        known: &KnownDocuments<'_>,
        variable: Variable<'_>,
    ) -> (Vec<Arc<Loaded>>, Vec<Problem>) {
        let documents = tollgate_crds::documents(file, text).map(|document| {
            let known = known.get(&(file, document.text)).copied();
            let has_moved = known.is_some_and(|known| !document.is_at(known.source()));
            self.moved += usize::from(has_moved);
            let needs_new_line = has_moved && self.moved <= MAX_MOVED;
            (document, if needs_new_line { None } else { known })
        });
        let parsed = map_in_parallel(&documents.collect::<Vec<_>>(), |(document, known)| {
            if let Some(known) = known {
                return (vec![Arc::clone(known)], Vec::new());
            }
            let (loaded, problems) = document.parse(variable);
            (loaded.into_iter().map(Arc::new).collect(), problems)
        });
        let (loaded, problems): (Vec<_>, Vec<_>) = parsed.into_iter().unzip();
        (loaded.concat(), problems.concat())
    }

    /// Adds a resource, unless another source or an earlier document has its name.
    fn add(&mut self, resource: Arc<Loaded>, resources: &ResourceMap) {
        let key = key_of(&resource);
        let other = resources
            .get(&key)
            .filter(|stored| stored.entry.source != Source::Files && !is_provider_copy(stored));
        if let Some(other) = other {
            self.conflicts += 1;
            self.problems.push(name_conflict(&resource, other));
            return;
        }
        match self.resources.entry(key) {
            btree_map::Entry::Occupied(_) => {
                let expected = "a name that is unique for this kind (the first resource is used)";
                self.problems.push(resource.problem("metadata.name", resource.name.to_string(), expected));
                // The duplicate may be a stored resource whose name was edited by mistake.
                self.unreadable_files.insert(resource.source().file.clone());
                if let Some(blocker) = blocker_for(&resource) {
                    self.resources.insert(key_of(&blocker), Arc::new(blocker));
                }
            }
            btree_map::Entry::Vacant(slot) => _ = slot.insert(resource),
        }
    }

    /// Adds copies of the referenced providers that this node has. Returns the names of all referenced providers.
    fn copy_providers(&mut self, resources: &ResourceMap, defaults: &ResourceMap) -> BTreeSet<String> {
        let others = infrastructure(resources).filter(|(key, stored)| {
            // Routes from Kubernetes cannot use default providers.
            let is_relevant = key.kind != "AIGatewayRoute" || stored.entry.source == Source::Api;
            stored.entry.source != Source::Files && !is_provider_copy(stored) && is_relevant
        });
        let others = others.filter_map(|(key, stored)| Some((key, stored.written.as_ref()?.json())));
        // Only AIGatewayRoutes and AIServiceBackends refer to providers or define them.
        let own = self.resources.iter().filter(|(key, _)| key.kind.starts_with("AI"));
        let referenced =
            referenced_providers(others.chain(own.map(|(key, resource)| (key, resource.json()))));
        for (key, stored) in defaults.iter().filter(|(key, _)| referenced.contains(&key.name)) {
            let is_free = resources
                .get(key)
                .is_none_or(|stored| stored.entry.source == Source::Files || is_provider_copy(stored));
            if is_free
                && let btree_map::Entry::Vacant(slot) = self.resources.entry(key.clone())
                && let (Some(copy), _problems) = stored.entry.written.load()
            {
                slot.insert(Arc::new(copy));
            }
        }
        referenced
    }

    /// Warns if more Consumers are missing from a file than it has problems. Some were then removed on purpose, but
    /// their keys still work. `kept` has the names of the missing Consumers by file.
    fn report_kept(&mut self, kept: BTreeMap<&str, Vec<String>>, texts: &[FileText]) {
        for (file, names) in kept {
            let is_in_file = |problem: &&Problem| problem.location.as_ref().is_some_and(|at| at.file == file);
            let is_readable = texts.iter().any(|text| text.name == file && text.text.is_ok());
            if is_readable && names.len() > self.problems.iter().filter(is_in_file).count() {
                let expected = format!(
                    "a file without mistakes before anything is removed from it: {} missing Consumers still work ({}). \
                     `tollgate key delete` revokes a key now",
                    names.len(),
                    names[..names.len().min(MAX_NAMED)].join(", ")
                );
                let location = Some(SourceLocation { file: file.to_owned(), line: 1 });
                self.problems.push(Problem { location, ..rejection(file.to_owned(), expected) });
            }
        }
    }

    /// Whether the files may define resources that could not be read.
    fn may_be_incomplete(&self, texts: &[FileText]) -> bool {
        !self.unreadable_files.is_empty()
            || !self.rejected_resources.is_empty()
            || texts.iter().any(|text| text.text.is_err())
    }

    /// Whether a stored resource that no file defines must be kept, because its definition may be unreadable.
    fn retains(&self, key: &ResourceKey, stored: &StoredResource, texts: &[FileText]) -> bool {
        let file = &stored.entry.written.file;
        // The resource came from a directory that is now unreadable.
        let in_unreadable_dir = |text: &FileText| {
            let is_listed = || texts.iter().any(|text| text.name == *file);
            text.text.is_err() && is_from(stored, text) && !is_listed()
        };
        self.unreadable_files.contains(file)
            || self.rejected_resources.contains(&name_of(key))
            || texts.iter().any(in_unreadable_dir)
    }
}

/// Returns a rejected placeholder route that claims the models of `duplicate`. The store cannot hold two routes with
/// the same name, and without the placeholder, a broader rule would serve these models.
fn blocker_for(duplicate: &Loaded) -> Option<Loaded> {
    let models: Vec<&str> = duplicate.model_names().collect();
    if models.is_empty() {
        return None;
    }
    let route = serde_json::json!({
        "kind": duplicate.kind,
        "metadata": {"namespace": duplicate.name.namespace, "name": format!("{}_duplicate", duplicate.name.name)},
        "spec": {"rules": [{"models": models}]},
    });
    let (mut loaded, _) = tollgate_crds::parse(&duplicate.source().file, &route.to_string(), &|_| None);
    loaded.pop()
}

/// Whether the resource came from this file, or from a file in this directory.
fn is_from(stored: &StoredResource, file: &FileText) -> bool {
    Path::new(&stored.entry.written.file).starts_with(&file.name)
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

fn unreadable(file: &FileText, reason: &str) -> Problem {
    Problem {
        location: Some(SourceLocation { file: file.name.clone(), line: 1 }),
        ..rejection(file.name.clone(), format!("a readable file ({reason})"))
    }
}
