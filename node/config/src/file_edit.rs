//! Plans the reload of large files from the documents that were edited, so that a new key costs little more than reading
//! the files. If anything but valid Consumers, Budgets and Secrets is involved, the caller makes a full [`plan`].
//!
//! [`plan`]: crate::plan::plan

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Document, Loaded};

use super::entry::{ResourceMap, Source, StoredResource, key_of};
use super::plan::{FileText, Plan, PlanInput, plan_difference};
use super::resource_map::{Difference, differences, is_numerous};

/// Beyond this, a full plan is about as fast.
const MAX_EDITED_DOCUMENTS: usize = 10_000;

/// Resources in which those from files are exactly what some contents of the files define.
pub(crate) struct Synced(ResourceMap);

impl Synced {
    /// `stored` is the store after `plan` was written. Returns `None` if the files are not all of its resources from files.
    pub(crate) fn after(plan: &Plan, stored: &ResourceMap) -> Option<Self> {
        let is_as_planned = |Difference { before, after, .. }| file_source(before) == file_source(after);
        (plan.is_complete && differences(&plan.after, stored).all(is_as_planned))
            .then(|| Self(stored.clone()))
    }

    /// Plans the step from `earlier`, the contents that were synced, to `files`.
    pub(crate) fn plan(
        &self,
        earlier: &[FileText],
        resources: &ResourceMap,
        files: &PlanInput<'_>,
    ) -> Option<Plan> {
        let [removed, added] =
            edited_documents(earlier, files.texts)?.map(|documents| parse(&documents, files));
        let removed: BTreeSet<ResourceKey> = removed?.into_keys().collect();
        let added = added?;
        let is_free = |key: &ResourceKey| {
            (removed.contains(key) || !self.0.contains_key(key))
                && resources.get(key).is_none_or(|stored| stored.entry.source == Source::Files)
        };
        // Another node with the same files may have stored the edit first.
        let is_harmless = |Difference { key, before, after }| {
            let is_edited = removed.contains(key) || added.contains_key(key);
            is_numerous(key) && (is_edited || file_source(before) == file_source(after))
        };
        (added.keys().all(is_free) && differences(&self.0, resources).all(is_harmless))
            .then(|| plan_difference(resources, added, &removed, files))
    }
}

fn file_source(stored: Option<&Arc<StoredResource>>) -> Option<&tollgate_crds::ResourceSource> {
    stored.filter(|stored| stored.entry.source == Source::Files).map(|stored| &stored.entry.written)
}

/// The documents that only `before` has, and those that only `after` has.
fn edited_documents<'a>(before: &'a [FileText], after: &'a [FileText]) -> Option<[Vec<Document<'a>>; 2]> {
    let mut by_name: BTreeMap<&str, [Option<&FileText>; 2]> = BTreeMap::new();
    for (side, files) in [before, after].into_iter().enumerate() {
        for file in files {
            if by_name.entry(&file.name).or_default()[side].replace(file).is_some() {
                return None;
            }
        }
    }
    let mut edited = [Vec::new(), Vec::new()];
    for versions in by_name.into_values().filter(|[old, new]| old != new) {
        let [old, new] = versions.map(|file| file.map_or(Some(Vec::new()), documents));
        let old = old?;
        let new = new?;
        let is_same = |(old, new): &(&Document<'_>, &Document<'_>)| old.text == new.text;
        let start = old.iter().zip(&new).take_while(is_same).count();
        let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(is_same).count();
        let [old, new] = [&old, &new].map(|all| &all[start..all.len() - end]);
        let mut unmatched: HashMap<&str, Document<'_>> =
            old.iter().map(|document| (document.text, *document)).collect();
        edited[1].extend(new.iter().filter(|document| unmatched.remove(document.text).is_none()));
        edited[0].extend(unmatched.into_values());
    }
    edited.iter().all(|documents| documents.len() <= MAX_EDITED_DOCUMENTS).then_some(edited)
}

/// `None` for a file that the full plan has special rules for.
fn documents(file: &FileText) -> Option<Vec<Document<'_>>> {
    let text =
        file.text.as_ref().ok().filter(|text| file.server_list.is_none() && !text.trim().is_empty())?;
    Some(tollgate_crds::documents(&file.name, text).collect())
}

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
