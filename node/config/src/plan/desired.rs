//! Collects the resources that the configuration files define, and records what could not be read, so that a mistake
//! in a file never deletes stored resources.
//!
//! A path is *given* if it is among this node's `-f` arguments now. A file *has loaded* if a stored resource came from
//! it. A *provider copy* is a stored copy of the resources that a node generates from an API key in its environment. A
//! `FileText` is a file, or a given path that could not be read, which may be a directory.
//!
//! `self.resources` is what the files define, while a parameter named `resources` is what the store has now.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::path::Path;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Loaded, Problem, SourceLocation};

use super::{FileText, KnownDocuments, PlanInput, Variable, is_in_directory, name_conflict};
use crate::defaults::{is_provider_copy, referenced_providers};
use crate::entry::{ResourceMap, Source, StoredResource, key_of, name_of, rejection};
use crate::fail_closed::{AUTH_KINDS, CONSUMER, keyless_consumer};
use crate::parallel::map_in_parallel;
use crate::resource_map::infrastructure;
use crate::revision::rejected;

/// Name of the Consumer without keys that stands in for any Consumers in an unreadable file. Authentication is enabled
/// while any Consumer exists, so it keeps a read error from allowing anonymous clients.
const UNREADABLE_PLACEHOLDER: &str = "unread";

/// An unchanged document that has moved to another line is stored again, so that messages show the right location. One
/// inserted line can move thousands of documents, so each reload stores at most this many of them.
const MAX_MOVED: usize = 1_000;

/// The Kubernetes kinds that any application's manifests may have.
const CORE_KINDS: [&str; 6] = ["ConfigMap", "EndpointSlice", "Namespace", "Pod", "Secret", "Service"];

/// How many resources a message names.
const MAX_NAMED: usize = 5;

/// The resources that the files define, and the parts of the files that could not be parsed.
#[derive(Default)]
pub(super) struct DesiredState {
    pub(super) resources: BTreeMap<ResourceKey, Arc<Loaded>>,
    /// How many unchanged documents have moved to another line. Only the first `MAX_MOVED` are parsed again.
    pub(super) moved: usize,
    pub(super) problems: Vec<Problem>,
    /// The number of resources whose name is already used by another source.
    pub(super) conflicts: usize,
    /// Files that could not be fully parsed, or that seem to be missing only because of a wrong path. Their stored
    /// resources are not deleted.
    pub(super) unreadable_files: BTreeSet<String>,
    /// Resources whose definition was rejected. They are not deleted either.
    pub(super) rejected_resources: BTreeSet<String>,
    /// The providers that routes refer to.
    pub(super) referenced: BTreeSet<String>,
    /// Whether all nodes support holds, which keep a broken policy from refusing all requests. See [`crate::hold`].
    pub(super) can_hold: bool,
}

impl DesiredState {
    /// Adds the resources and the problems of one file. `known` has the documents that need no parsing because they are
    /// stored already, and `variable` looks up environment variables.
    pub(super) fn read(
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

        let stored_keys = || {
            resources.iter().filter(|(_, stored)| stored.entry.written.file == file.name).map(|(key, _)| key)
        };
        // Without holds, a Budget, Guardrail or Team without a readable name would refuse all requests. If the file has
        // loaded before, skip such a resource, so that the file's last valid version stays active.
        if !self.can_hold
            && loaded.iter().any(|resource| is_unnamed_policy(resource))
            && stored_keys().next().is_some()
        {
            loaded.retain(|resource| !is_unnamed_policy(resource));
        }

        // A file that had a Consumer or a SignIn (`AUTH_KINDS`) and is now empty may be half written, so it counts as
        // unreadable.
        let is_empty = file.text.as_ref().is_ok_and(|text| text.trim().is_empty());
        if is_empty && stored_keys().any(|key| AUTH_KINDS.contains(&&*key.kind)) {
            found.push(unreadable(file, "an empty file"));
        }

        // A problem that names no known resource may belong to any resource of the file, so all of them must stay.
        let rejected_names = rejected(&found);
        if !rejected_names.is_empty() {
            let mut known_names: BTreeSet<String> = stored_keys().map(name_of).collect();
            known_names.extend(loaded.iter().map(|resource| name_of(&key_of(resource))));
            if !rejected_names.is_subset(&known_names) {
                self.unreadable_files.insert(file.name.clone());
            }
        }
        self.rejected_resources.extend(rejected_names);
        // For an `mcpServers` file, `server_list` has the problems of the servers that were skipped.
        self.problems.extend(found.into_iter().chain(file.server_list.iter().flatten().cloned()));
        for resource in loaded {
            self.add(resource, resources);
        }
    }

    /// Normally the resources of a file that is no longer given are deleted. This function keeps them, by adding such
    /// files to `unreadable_files`, if the given paths look like a mistake: a new path cannot be read, a file is only
    /// partly parsed, or the files have nothing for Tollgate. It may also add the Consumer `UNREADABLE_PLACEHOLDER`.
    pub(super) fn allow_for_unread_files(&mut self, resources: &ResourceMap, files: &PlanInput<'_>) {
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
        let looks_mistaken =
            unknown_path.is_some() || is_unrelated || files.texts.iter().any(is_partly_parsed);
        if !looks_mistaken {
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
        // If the unreadable path replaces no file, there is nothing to keep. It may define Consumers, though, so add
        // the placeholder that keeps authentication enabled.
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
            if has_moved {
                self.moved += 1;
            }
            // A moved document is treated as unknown, so that it is parsed again and gets its new line number.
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

    /// Adds a resource. If another source or an earlier document has its name, records a problem instead.
    fn add(&mut self, resource: Arc<Loaded>, resources: &ResourceMap) {
        let key = key_of(&resource);
        let other = resources
            .get(&key)
            .filter(|stored| stored.entry.source != Source::Files && !is_provider_copy(stored));
        if let Some(other) = other {
            self.conflicts += 1;
            self.problems.push(name_conflict(&resource, other));
            self.add_renamed(&resource, other.written.as_deref());
            return;
        }
        match self.resources.entry(key) {
            btree_map::Entry::Occupied(first) => {
                let first = Arc::clone(first.get());
                self.add_renamed(&resource, Some(&first));
                let expected = resource.expected_unique_name();
                self.problems.push(resource.problem("metadata.name", resource.name.to_string(), expected));
                // The duplicate may be a stored resource that was renamed by mistake. Marking its file as unreadable
                // keeps it stored under its old name.
                self.unreadable_files.insert(resource.source().file.clone());
                if let Some(blocker) = blocker_for(&resource) {
                    self.resources.insert(key_of(&blocker), Arc::new(blocker));
                }
            }
            btree_map::Entry::Vacant(vacant) => _ = vacant.insert(resource),
        }
    }

    /// If `duplicate` is a Guardrail, adds it under an unused name, because `first` already has its name. Dropping it
    /// would leave requests unguarded.
    fn add_renamed(&mut self, duplicate: &Loaded, first: Option<&Loaded>) {
        if let Some(copy) =
            duplicate.renamed_guardrail(first, |copy| !self.resources.contains_key(&key_of(copy)))
        {
            self.resources.insert(key_of(&copy), Arc::new(copy));
        }
    }

    /// Adds copies of the referenced providers that this node has. Returns the names of all referenced providers.
    pub(super) fn copy_providers(
        &mut self,
        resources: &ResourceMap,
        defaults: &ResourceMap,
    ) -> BTreeSet<String> {
        // Look for references in the stored resources of other sources, and in the resources of the files.
        let others = infrastructure(resources).filter(|(key, stored)| {
            // Routes from Kubernetes cannot use default providers, so only routes from the admin API count here.
            let is_relevant = key.kind != "AIGatewayRoute" || stored.entry.source == Source::Api;
            stored.entry.source != Source::Files && !is_provider_copy(stored) && is_relevant
        });
        let others = others.filter_map(|(key, stored)| Some((key, stored.written.as_ref()?.json())));
        // Only the kinds `AIGatewayRoute` and `AIServiceBackend` refer to providers or define them. The prefix selects
        // these.
        let own = self.resources.iter().filter(|(key, _)| key.kind.starts_with("AI"));
        let referenced =
            referenced_providers(others.chain(own.map(|(key, resource)| (key, resource.json()))));
        for (key, stored) in defaults.iter().filter(|(key, _)| referenced.contains(&key.name)) {
            // Add a copy unless another source or the files define a resource of that name. Problems of the defaults
            // are logged when they are generated, so they are ignored here.
            let is_free = resources
                .get(key)
                .is_none_or(|stored| stored.entry.source == Source::Files || is_provider_copy(stored));
            if is_free
                && let btree_map::Entry::Vacant(vacant) = self.resources.entry(key.clone())
                && let (Some(copy), _problems) = stored.entry.written.load()
            {
                vacant.insert(Arc::new(copy));
            }
        }
        referenced
    }

    /// Warns that Consumers that were removed from a file still work. `kept` has, by file, the Consumers that are
    /// missing from the file but stay stored because it has a mistake. Each mistake can make one Consumer unparsable.
    /// So if more Consumers are missing than the file has problems, the operator has removed some on purpose.
    pub(super) fn report_kept(&mut self, kept: BTreeMap<&str, Vec<String>>, texts: &[FileText]) {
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
    pub(super) fn may_be_incomplete(&self, texts: &[FileText]) -> bool {
        !self.unreadable_files.is_empty()
            || !self.rejected_resources.is_empty()
            || texts.iter().any(|text| text.text.is_err())
    }

    /// Whether a stored resource that no file defines must be kept, because its definition may be unreadable.
    pub(super) fn retains(&self, key: &ResourceKey, stored: &StoredResource, texts: &[FileText]) -> bool {
        let file = &stored.entry.written.file;
        // Whether `text` is an unreadable directory that the resource came from. If the resource's own file is listed
        // in `texts`, the first two conditions below decide instead.
        let in_unreadable_dir = |text: &FileText| {
            let is_listed = || texts.iter().any(|text| text.name == *file);
            text.text.is_err() && is_from(stored, text) && !is_listed()
        };
        self.unreadable_files.contains(file)
            || self.rejected_resources.contains(&name_of(key))
            || texts.iter().any(in_unreadable_dir)
    }
}

fn is_unnamed_policy(resource: &Loaded) -> bool {
    ["Budget", "Guardrail", "Team"].contains(&resource.kind) && resource.name.name.is_empty()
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
    // The route is invalid on purpose, so its problems are ignored. The closure says that no variable is set.
    let (mut loaded, _) = tollgate_crds::parse(&duplicate.source().file, &route.to_string(), &|_| None);
    loaded.pop()
}

/// Whether the resource came from this file, or from a file in this directory.
fn is_from(stored: &StoredResource, file: &FileText) -> bool {
    Path::new(&stored.entry.written.file).starts_with(&file.name)
}

fn unreadable(file: &FileText, reason: &str) -> Problem {
    Problem {
        location: Some(SourceLocation { file: file.name.clone(), line: 1 }),
        ..rejection(file.name.clone(), format!("a readable file ({reason})"))
    }
}
