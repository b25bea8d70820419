//! Turns an admin API request into an atomic set of store changes. This module does no I/O.
//!
//! The request is applied to a copy of the store, and the copy is compiled with `revise`. The request fails if its own
//! resources are invalid, or if it makes others invalid.
//!
//! A *provider copy* is a stored copy of the resources that a node generates from an API key in its environment. It is
//! stored while a route refers to that provider, for the nodes that lack the key.

use std::collections::{BTreeMap, HashSet, btree_map};
use std::sync::Arc;

use tollgate_cluster::state::resources::{Expected, ResourceKey};
use tollgate_crds::{Loaded, Problem, Severity, without_consequences};

use super::defaults::{is_provider_copy, outdated_copies, unused_copies};
use super::entry::{Entry, MAX_ENTRY_BYTES, ResourceMap, Source, StoredResource, key_of, name_of, rejection};
use super::fields::is_equivalent;
use super::plan::{Change, name_conflict, precondition};
use super::revision::{CompileContext, deduplicate, rejected, revise, revise_change};

/// The resources of an apply request.
pub struct ApplyRequest {
    pub loaded: Vec<Loaded>,
    /// Problems found while parsing the request.
    pub problems: Vec<Problem>,
    /// Time of the request, in Unix seconds.
    pub at_s: u64,
    /// The stored resources to delete in the same change.
    pub deleted: Vec<ResourceKey>,
    pub scope: EditScope,
}

/// Which existing resources a request may modify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditScope {
    /// Only resources created through the admin API.
    ApiOnly,
    /// Also resources that came from files (`--force`), for when no node has those files any more.
    ApiAndFiles,
    /// Resources of any source, as if that source made the change. This is only for a preview.
    AsOwner,
}

impl ApplyRequest {
    /// Replaces each redacted secret in the request with its stored value, so that the output of `tollgate get` can be
    /// edited and applied again.
    pub fn restore_secrets(&mut self, resources: &ResourceMap) {
        for loaded in &mut self.loaded {
            let stored = resources.get(&key_of(loaded)).and_then(|stored| stored.written.as_deref());
            match loaded.with_secrets_of(stored) {
                Ok(Some(source)) => {
                    // `self.problems` keeps the problems of the text as it was sent. Those of the restored text are not
                    // added.
                    if let (Some(restored), _problems) = source.load() {
                        *loaded = restored;
                    }
                }
                // The resource has no redacted value.
                Ok(None) => {}
                Err(problem) => self.problems.push(*problem),
            }
        }
    }
}

impl EditScope {
    /// Whether a request with this scope may modify the resource.
    fn covers(self, stored: &StoredResource) -> bool {
        match stored.entry.source {
            _ if self == Self::AsOwner => true,
            Source::Api => true,
            Source::Files => self == Self::ApiAndFiles,
            Source::Kubernetes(_) | Source::Environment => false,
        }
    }

    /// The last valid version to save with a write over `stored`. The admin API saves none, because it rejects invalid
    /// edits. Files and Kubernetes save one, and some checks compare an edit with it, so their previews do too.
    fn last_valid_version(
        self,
        stored: Option<&Arc<StoredResource>>,
    ) -> Option<tollgate_crds::ResourceSource> {
        let stored = stored?;
        let previews_other_source = self == Self::AsOwner && stored.entry.source != Source::Api;
        previews_other_source.then(|| stored.entry.active().clone())
    }

    /// Whether writing `entry` would change nothing. A preview ignores the source, the file and the line.
    fn is_already_stored(self, stored: &StoredResource, entry: &Entry) -> bool {
        if self == Self::AsOwner {
            stored.entry.written.has_same_content(&entry.written)
        } else {
            stored.entry.written == entry.written && stored.entry.source == entry.source
        }
    }

    /// Returns the hint to append to the error for a resource that is out of scope. The hint names the commands,
    /// because `tollgate key` gets the same error and has no `--force` flag.
    fn hint(stored: &StoredResource) -> &'static str {
        if stored.entry.source == Source::Files {
            "; if no node has the file any more, pass --force to `tollgate apply` or `tollgate delete`"
        } else {
            ""
        }
    }
}

/// The result of a valid request.
#[derive(Debug, Default)]
pub struct Edits {
    pub changes: Vec<Change>,
    /// The action for each resource, keyed by its name as in `Problem::resource`.
    pub actions: BTreeMap<String, EditAction>,
    /// Fields that are recognized but have no effect.
    pub warnings: Vec<Problem>,
    /// The stored resources after the changes.
    pub after: ResourceMap,
}

/// The effect of a request on one resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EditAction {
    Created,
    Changed,
    Unchanged,
    Deleted,
}

/// Computes the changes that create or update the requested resources. Fails if any resource is rejected.
pub fn apply(
    resources: &ResourceMap,
    request: ApplyRequest,
    context: CompileContext<'_>,
) -> Result<Edits, Vec<Problem>> {
    // `resources` is the store as it is now, and `after` the store with the request applied.
    let ApplyRequest { loaded, mut problems, at_s, deleted, scope } = request;
    let mut edits = Edits::default();
    let mut after = resources.clone();
    // A stored resource carries its own problems, but `problems` has those of the whole request. So unless that list is
    // empty, each resource is parsed again below to get its own.
    let is_clean = problems.is_empty();

    for item in loaded {
        let key = key_of(&item);
        let stored = resources.get(&key);
        let entry = Entry {
            source: Source::Api,
            written_at_s: at_s,
            written: item.source().clone(),
            good: scope.last_valid_version(stored),
            hold: None,
        };
        let btree_map::Entry::Vacant(vacant) = edits.actions.entry(name_of(&key)) else {
            problems.push(item.problem("metadata.name", item.name.to_string(), "each resource only once"));
            continue;
        };
        // A request may replace a provider copy, whatever its source.
        if let Some(other) = stored.filter(|stored| !scope.covers(stored) && !is_provider_copy(stored)) {
            let problem = name_conflict(&item, other);
            problems.push(Problem { expected: problem.expected.clone() + EditScope::hint(other), ..problem });
        } else if entry.encode().len() > MAX_ENTRY_BYTES {
            // The problem concerns the whole resource, so it names no field and no value.
            problems.push(item.problem("", "", format!("at most {MAX_ENTRY_BYTES} bytes")));
        } else if stored.is_some_and(|stored| scope.is_already_stored(stored, &entry)) {
            vacant.insert(EditAction::Unchanged);
        } else {
            vacant.insert(EditAction::of_write(stored, &entry, scope));
            let expects = precondition(stored);
            let parsed = if is_clean {
                StoredResource::with_parsed(entry.clone(), Arc::new(item))
            } else {
                StoredResource::parse(0, entry.clone()) // Revision 0 means that it is not stored yet.
            };
            after.insert(key.clone(), Arc::new(parsed));
            edits.changes.push(Change { key, expects, entry: Some(entry) });
        }
    }
    for key in deleted {
        let Some(stored) = after.remove(&key) else { continue };
        edits.actions.insert(name_of(&key), EditAction::Deleted);
        edits.changes.push(Change { key, expects: precondition(Some(&stored)), entry: None });
    }
    edits.sync_provider_copies(resources, &mut after, context.defaults, at_s);

    // The requested resources must be valid, and must not make other resources invalid.
    let before = revise(resources, context);
    let (next, postponed_deletions) = revise_change(resources, &mut after, context);
    problems.extend(postponed_deletions);
    problems.extend(next.too_many_budgets(&before, context));
    // Ignore the problems that other resources had before the request.
    let known: HashSet<&Problem> = before.problems.iter().collect();
    problems.extend(
        next.problems
            .into_iter()
            .filter(|item| edits.actions.contains_key(&item.resource) || !known.contains(item)),
    );

    if rejected(&problems).is_empty() {
        edits.warnings = problems;
        edits.align_with(after);
        Ok(edits)
    } else {
        problems.retain(|problem| problem.severity == Severity::Rejected);
        Err(without_consequences(deduplicate(problems)))
    }
}

impl Edits {
    /// Whether any resource gets other content.
    pub fn has_differences(&self) -> bool {
        self.actions.values().any(|action| *action != EditAction::Unchanged)
    }

    /// Updates the changes to match `after`. While a policy is broken, `revise_change` modifies `after`: it puts holds
    /// on written resources, and restores deleted policies. See [`crate::hold`].
    fn align_with(&mut self, after: ResourceMap) {
        for mut change in std::mem::take(&mut self.changes) {
            if let Some(stored) = after.get(&change.key) {
                let Some(entry) = &mut change.entry else {
                    // The deleted resource was restored, so drop the deletion.
                    self.actions.insert(name_of(&change.key), EditAction::Unchanged);
                    continue;
                };
                entry.hold.clone_from(&stored.entry.hold);
            }
            self.changes.push(change);
        }
        self.after = after;
    }

    /// Adds or updates the copies of the environment's providers that routes now reference, and deletes unreferenced
    /// copies. `resources` is the store before the request. Each change is also applied to `after`.
    fn sync_provider_copies(
        &mut self,
        resources: &ResourceMap,
        after: &mut ResourceMap,
        defaults: &ResourceMap,
        at_s: u64,
    ) {
        for (key, stored) in outdated_copies(after, defaults) {
            let existing = resources.get(&key);
            if existing.is_some_and(|existing| existing.entry.source != Source::Api) {
                continue; // The node that reads the files maintains this copy.
            }
            let entry = Entry { source: Source::Api, written_at_s: at_s, ..stored.entry.clone() };
            let action = if existing.is_some() { EditAction::Changed } else { EditAction::Created };
            self.actions.insert(name_of(&key), action);
            after.insert(key.clone(), Arc::new(StoredResource::parse(0, entry.clone())));
            self.changes.push(Change { key, expects: precondition(existing), entry: Some(entry) });
        }
        for key in unused_copies(after) {
            let Some(existing) = resources.get(&key).filter(|stored| stored.entry.source == Source::Api)
            else {
                continue;
            };
            self.actions.insert(name_of(&key), EditAction::Deleted);
            after.remove(&key);
            self.changes.push(Change { key, expects: precondition(Some(existing)), entry: None });
        }
    }
}

/// Computes the changes that delete `keys`. Resources that still reference them report a problem afterwards.
pub fn delete(
    resources: &ResourceMap,
    keys: &[ResourceKey],
    scope: EditScope,
) -> Result<Edits, Vec<Problem>> {
    let mut edits = Edits::default();
    let mut problems = Vec::new();
    for key in keys {
        let problem = |expected| rejection(name_of(key), expected);
        match resources.get(key) {
            None => problems.push(problem("a resource that exists".to_owned())),
            Some(stored) if !scope.covers(stored) => {
                let Entry { source, written, .. } = &stored.entry;
                let message = "a resource created through the admin API: delete this resource at its source";
                let location = format!("{source} ({}:{})", written.file, written.line);
                problems.push(problem(format!("{message}, {location}{}", EditScope::hint(stored))));
            }
            Some(stored) => {
                // A key may be named twice, but is deleted only once.
                let is_first = edits.actions.insert(name_of(key), EditAction::Deleted).is_none();
                if is_first {
                    let expects = Expected::Revision(stored.revision);
                    edits.changes.push(Change { key: key.clone(), expects, entry: None });
                }
            }
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let mut after = resources.clone();
    for key in keys {
        after.remove(key);
    }
    // A deletion can only make provider copies unused. No copy is added, so no defaults and no time are needed.
    edits.sync_provider_copies(resources, &mut after, &ResourceMap::new(), 0);
    Ok(Edits { after, ..edits })
}

impl EditAction {
    /// What writing `entry` does. A resource that only gets another place or layout is unchanged.
    fn of_write(stored: Option<&Arc<StoredResource>>, entry: &Entry, scope: EditScope) -> Self {
        let Some(stored) = stored else { return Self::Created };
        let keeps_owner = scope == EditScope::AsOwner || stored.entry.source == entry.source;
        if keeps_owner && is_equivalent(&stored.entry.written, &entry.written) {
            Self::Unchanged
        } else {
            Self::Changed
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Unchanged => "unchanged",
            Self::Deleted => "deleted",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(resources: &ResourceMap, request: ApplyRequest) -> Result<Edits, Vec<Problem>> {
        super::apply(resources, request, CompileContext::empty())
    }

    fn apply_request(text: &str) -> ApplyRequest {
        let (loaded, problems) = tollgate_crds::parse_as_is("api", text);
        ApplyRequest { loaded, problems, at_s: 1, deleted: Vec::new(), scope: EditScope::ApiOnly }
    }

    fn secret(name: &str, key: &str) -> String {
        format!(
            "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{apiKey: \"{key}\"}}\n"
        )
    }

    fn policy(secret: &str) -> String {
        format!(
            "---\napiVersion: aigateway.envoyproxy.io/v1beta1\nkind: BackendSecurityPolicy\nmetadata: {{name: p}}\nspec:\n  \
             targetRefs: [{{group: aigateway.envoyproxy.io, kind: AIServiceBackend, name: b}}]\n  type: APIKey\n  \
             apiKey: {{secretRef: {{name: {secret}}}}}\n---\n\
             apiVersion: aigateway.envoyproxy.io/v1beta1\nkind: AIServiceBackend\nmetadata: {{name: b}}\nspec:\n  \
             schema: {{name: OpenAI}}\n  backendRef: {{group: tollgate.dev, kind: Host, name: \"127.0.0.1:9000\"}}\n"
        )
    }

    fn put(resources: &mut ResourceMap, edits: Edits) {
        for Change { key, entry, .. } in edits.changes {
            match entry {
                Some(entry) => _ = resources.insert(key, Arc::new(StoredResource::parse(5, entry))),
                None => _ = resources.remove(&key),
            }
        }
    }

    #[test]
    fn apply_is_all_or_nothing() {
        let mut resources = ResourceMap::new();
        let good = apply(&resources, apply_request(&(secret("k", "sk-1") + &policy("k")))).unwrap();
        assert_eq!(good.changes.len(), 3);
        assert!(good.changes.iter().all(|change| change.expects == Expected::Absent));
        put(&mut resources, good);
        let from_files = secret("f", "sk-2");
        let loaded = tollgate_crds::parse_as_is("a.yaml", &from_files).0.remove(0);
        let entry = Entry {
            source: Source::Files,
            written_at_s: 0,
            written: loaded.source().clone(),
            good: None,
            hold: None,
        };
        resources.insert(key_of(&loaded), Arc::new(StoredResource::parse(6, entry)));

        #[rustfmt::skip]
        let rows = [
            // asked for                                      a word of the problem
            (secret("n", "x") + &policy("absent"),            "absent"),            // it refers to nobody
            (secret("n", "x") + "---\nkind: [",               "expected valid YAML"),// it can't be read
            (secret("n", "x") + &secret("n", "y"),            "each resource only once"),
            (secret("n", "x") + &secret("f", "y"),            "existing resource from files (a.yaml:1)"), // it is not ours
            (secret("k", ""),                                 "is empty"),          // what is there needs it
        ];
        for (text, word) in rows {
            let problems = apply(&resources, apply_request(&text)).unwrap_err();
            assert!(problems.iter().any(|one| one.to_string().contains(word)), "{word}: {problems:?}");
        }

        let again = apply(&resources, apply_request(&(secret("k", "sk-1") + &secret("n", "x")))).unwrap();
        let done: Vec<_> = again.actions.iter().map(|(name, done)| (name.as_str(), *done)).collect();
        assert_eq!(
            done,
            [("Secret default/k", EditAction::Unchanged), ("Secret default/n", EditAction::Created)]
        );
        assert_eq!(again.changes.len(), 1);
        let changed = apply(&resources, apply_request(&secret("k", "sk-3"))).unwrap();
        assert_eq!(changed.changes[0].expects, Expected::Revision(5));
    }

    #[test]
    fn delete_removes_only_resources_in_scope() {
        let mut resources = ResourceMap::new();
        put(&mut resources, apply(&ResourceMap::new(), apply_request(&secret("k", "sk-1"))).unwrap());
        let key = resources.keys().next().unwrap().clone();
        let absent = ResourceKey::new(&key.group, &key.kind, &key.namespace, "absent");
        let deleted = delete(&resources, &[key.clone(), key.clone()], EditScope::ApiOnly).unwrap();
        assert_eq!((deleted.changes.len(), deleted.actions["Secret default/k"]), (1, EditAction::Deleted));
        let problems = delete(&resources, &[key.clone(), absent], EditScope::ApiOnly).unwrap_err();
        assert_eq!(problems[0].to_string(), "Secret default/absent: expected a resource that exists");

        let entry = Entry { source: Source::Files, ..resources[&key].entry.clone() };
        resources.insert(key.clone(), Arc::new(StoredResource::parse(6, entry)));
        let problems = delete(&resources, std::slice::from_ref(&key), EditScope::ApiOnly).unwrap_err();
        assert!(problems[0].to_string().contains("at its source, files (api:1)"), "{problems:?}");
        let problems = apply(&resources, apply_request(&secret("k", "sk-2"))).unwrap_err();
        assert!(problems[0].expected.contains("--force to `tollgate apply`"), "{problems:?}");

        // The file no longer exists on any node.
        let taken = ApplyRequest { scope: EditScope::ApiAndFiles, ..apply_request(&secret("k", "sk-1")) };
        let taken = apply(&resources, taken).unwrap();
        assert_eq!(taken.actions["Secret default/k"], EditAction::Changed);
        assert_eq!(taken.changes[0].entry.as_ref().map(|entry| &entry.source), Some(&Source::Api));
        assert_eq!(delete(&resources, &[key], EditScope::ApiAndFiles).unwrap().changes.len(), 1);
    }
}
