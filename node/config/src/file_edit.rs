//! Plans the reload of large files from the documents that were edited, so that a new key costs little more than
//! reading the files. If anything but valid Consumers, Budgets and Secrets is involved, the caller makes a full
//! [`plan`].
//!
//! [`plan`]: crate::plan::plan
//!
//! A *plan* is the list of changes that makes the store match the files. Consumers, Budgets and Secrets are the
//! *numerous* kinds: each API key may have its own.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Document, Loaded};

use super::entry::{ResourceMap, Source, StoredResource, key_of};
use super::plan::{FileText, Plan, PlanInput, plan_difference};
use super::resource_map::{Difference, differences, is_numerous};

/// Beyond this, a full plan is about as fast.
const MAX_EDITED_DOCUMENTS: usize = 10_000;

/// A state of the store whose resources from files are exactly those that the files defined at the time.
pub(crate) struct Synced(ResourceMap);

impl Synced {
    /// `stored` is the store after `plan` was written. Returns `None` if the plan was incomplete, or if the stored
    /// resources from files differ from the planned ones.
    pub(crate) fn after(plan: &Plan, stored: &ResourceMap) -> Option<Self> {
        let is_as_planned = |Difference { before, after, .. }| file_source(before) == file_source(after);
        (plan.is_complete && differences(&plan.after, stored).all(is_as_planned))
            .then(|| Self(stored.clone()))
    }

    /// Plans the step from `earlier`, the contents that were synced, to `files`. `resources` is the store as it is now,
    /// and `self.0` as it was then. Returns `None` if a full plan is needed.
    pub(crate) fn plan(
        &self,
        earlier: &[FileText],
        resources: &ResourceMap,
        files: &PlanInput<'_>,
    ) -> Option<Plan> {
        let edited = edited_documents(earlier, files.texts)?;
        let removed: BTreeSet<ResourceKey> = parse(&edited.removed, files)?.into_keys().collect();
        let added = parse(&edited.added, files)?;

        // An added document may replace a removed one or have a new name, but must not take a name from another source.
        let is_free = |key: &ResourceKey| {
            (removed.contains(key) || !self.0.contains_key(key))
                && resources.get(key).is_none_or(|stored| stored.entry.source == Source::Files)
        };
        // The store may have changed since it was synced. That is harmless for a Consumer, Budget or Secret whose text
        // from files is the same. It is also harmless for an edited one, because another node with the same files may
        // have stored the edit first.
        let is_harmless = |Difference { key, before, after }| {
            let is_edited = removed.contains(key) || added.contains_key(key);
            is_numerous(key) && (is_edited || file_source(before) == file_source(after))
        };
        if !added.keys().all(is_free) || !differences(&self.0, resources).all(is_harmless) {
            return None;
        }
        Some(plan_difference(resources, added, &removed, files))
    }
}

/// The text of a resource, if it came from a file.
fn file_source(stored: Option<&Arc<StoredResource>>) -> Option<&tollgate_crds::ResourceSource> {
    stored.filter(|stored| stored.entry.source == Source::Files).map(|stored| &stored.entry.written)
}

/// The difference between two contents of the files. A changed document is in both lists.
#[derive(Default)]
struct EditedDocuments<'a> {
    removed: Vec<Document<'a>>,
    added: Vec<Document<'a>>,
}

/// Returns `None` if a full plan is needed.
fn edited_documents<'a>(before: &'a [FileText], after: &'a [FileText]) -> Option<EditedDocuments<'a>> {
    let before = by_name(before)?;
    let after = by_name(after)?;
    let names: BTreeSet<&str> = before.keys().chain(after.keys()).copied().collect();

    let mut edited = EditedDocuments::default();
    for name in names {
        let old = before.get(name).copied();
        let new = after.get(name).copied();
        if old != new {
            edited.add_file(&documents(old)?, &documents(new)?);
        }
    }
    if edited.removed.len().max(edited.added.len()) > MAX_EDITED_DOCUMENTS {
        return None;
    }
    Some(edited)
}

impl<'a> EditedDocuments<'a> {
    /// Adds the difference between two versions of one file.
    fn add_file(&mut self, old: &[Document<'a>], new: &[Document<'a>]) {
        // Skip the documents at the start and at the end that are the same.
        let is_same = |(old, new): &(&Document<'_>, &Document<'_>)| old.text == new.text;
        let start = old.iter().zip(new).take_while(is_same).count();
        let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(is_same).count();
        let old = &old[start..old.len() - end];
        let new = &new[start..new.len() - end];

        let mut unmatched: HashMap<&str, Document<'a>> =
            old.iter().map(|document| (document.text, *document)).collect();
        for document in new {
            if unmatched.remove(document.text).is_none() {
                self.added.push(*document);
            }
        }
        self.removed.extend(unmatched.into_values());
    }
}

/// Returns `None` if a file is given twice.
fn by_name(files: &[FileText]) -> Option<BTreeMap<&str, &FileText>> {
    let by_name: BTreeMap<_, _> = files.iter().map(|file| (file.name.as_str(), file)).collect();
    (by_name.len() == files.len()).then_some(by_name)
}

/// The documents of a file, or none if it does not exist. `None` for a file that the full plan has special rules for.
fn documents(file: Option<&FileText>) -> Option<Vec<Document<'_>>> {
    let Some(file) = file else { return Some(Vec::new()) };
    let text = file.text.as_ref().ok()?;
    // `server_list` is set for an `mcpServers` file. An empty file may be half written.
    if file.server_list.is_some() || text.trim().is_empty() {
        return None;
    }
    Some(tollgate_crds::documents(&file.name, text).collect())
}

/// Returns `None` unless the documents are valid Consumers, Budgets and Secrets with distinct names.
fn parse(documents: &[Document<'_>], files: &PlanInput<'_>) -> Option<BTreeMap<ResourceKey, Arc<Loaded>>> {
    let mut all = BTreeMap::new();
    for document in documents {
        let (loaded, problems) = document.parse(files.variable);
        if !problems.is_empty() {
            return None;
        }
        for resource in loaded {
            let key = key_of(&resource);
            if !is_numerous(&key) || all.insert(key, Arc::new(resource)).is_some() {
                return None;
            }
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::entry::Entry;
    use crate::plan::plan;
    use crate::revision::CompileContext;

    fn random_document(rng: &mut StdRng) -> String {
        let name = rng.random_range(0..40);
        let value = rng.random_range(1..4);
        let (kind, content) = match rng.random_range(0..40) {
            0 => ("Consumer", "spec: {teams: a}".to_owned()),
            1 => ("ConfigMap\napiVersion: v1", "data: {a: b}".to_owned()),
            2..8 => ("Secret\napiVersion: v1", format!("stringData: {{key: sk-{name}-{value}}}")),
            8..24 => ("Consumer", format!("spec: {{team: t{value}}}")),
            _ => ("Budget", format!("spec: {{unit: requests, limit: {value}, window: {{every: day}}}}")),
        };
        format!("---\nkind: {kind}\nmetadata: {{name: n{name}}}\n{content}\n")
    }

    /// The files and objects, without the line numbers, which only a full plan renews.
    fn contents(resources: &ResourceMap) -> Vec<String> {
        let describe = |(key, stored): (&ResourceKey, &Arc<StoredResource>)| {
            let Entry { source, written, .. } = &stored.entry;
            format!("{key} {source} {} {:?}", written.file, written.to_raw_json())
        };
        resources.iter().map(describe).collect()
    }

    #[test]
    fn the_plan_of_an_edit_equals_the_full_plan() {
        let mut edit_plans = 0;
        for seed in 0..60 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut files = [Vec::new(), Vec::new()];
            let mut earlier = Vec::new();
            let mut resources = ResourceMap::new();
            let mut synced = None::<Synced>;
            for step in 0..20 {
                for _ in 0..rng.random_range(1..3) {
                    let file: &mut Vec<String> = &mut files[rng.random_range(0..2)];
                    let at = rng.random_range(0..=file.len());
                    match rng.random_range(0..8) {
                        0..3 if at < file.len() => _ = file.remove(at),
                        3 if at < file.len() => {
                            file[at] = file[at].replace("t1", "t2").replace("limit: 1", "limit: 2");
                        }
                        _ => file.insert(at, random_document(&mut rng)),
                    }
                }
                // Another node with other files, or the admin API, has changed the store.
                if rng.random_ratio(1, 8) {
                    let other =
                        tollgate_crds::parse("c.yaml", &random_document(&mut rng), &|_| None).0.remove(0);
                    let source = if rng.random() { Source::Files } else { Source::Api };
                    resources
                        .insert(key_of(&other), Arc::new(StoredResource::new(other, Vec::new(), source, 0)));
                }
                let texts = ["a.yaml", "b.yaml"]
                    .iter()
                    .zip(&files)
                    .filter(|(_, file)| !file.is_empty() || step % 2 == 0);
                let texts: Vec<FileText> = texts
                    .map(|(name, file)| FileText {
                        name: (*name).to_owned(),
                        text: Ok(file.concat()),
                        server_list: None,
                    })
                    .collect();
                let input = PlanInput {
                    texts: &texts,
                    directories: &[],
                    past: None,
                    variable: &|_| None,
                    written_at_s: 0,
                    context: CompileContext::empty(),
                };
                let full = plan(&resources, &input);
                let narrow = synced.and_then(|synced| synced.plan(&earlier, &resources, &input));
                if let Some(narrow) = &narrow {
                    edit_plans += 1;
                    let outcome =
                        |plan: &Plan| (contents(&plan.after), plan.problems.clone(), plan.is_complete);
                    assert_eq!(outcome(narrow), outcome(&full), "seed {seed}, step {step}");
                }
                let chosen = narrow.unwrap_or(full);
                resources = chosen.after.clone();
                synced = Synced::after(&chosen, &resources);
                earlier = texts;
            }
        }
        assert!(edit_plans > 300, "{edit_plans}");
    }
}
