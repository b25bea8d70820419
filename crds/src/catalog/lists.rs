//! Stores the result of a price import in the cluster's configuration.
//!
//! An import reads current model prices from a public source. What differs from the built-in catalog is stored in the
//! PriceLists `imported-1`, `imported-2` and so on. [`update`] merges a new import into these lists, and returns the
//! manifests to apply. A scheduled import *holds back* implausible changes, and lists them in an annotation.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::claims::Claims;
use super::{Catalog, Changes, Import, MODELS, Vendor};
use crate::schema::parse_unix_day;

/// The max size of a source's JSON.
pub const MAX_SOURCE_BYTES: usize = 64 << 20;
/// The maximum number of entries that the PriceList schema allows.
const MAX_LIST_ENTRIES: usize = 1_024;
const IMPORTED_PREFIX: &str = "imported-";
/// The lists with imported rules and shutdown dates. Release 0.3.0 rejects those, so they are apart from the prices.
const RULES_PREFIX: &str = "imported-rules-";
/// The annotation with the day of the import that wrote a list.
const IMPORTED_ON: &str = "tollgate.dev/imported-on";
/// The annotation with the changes that the last scheduled import has held back, one on each line.
const HELD_BACK: &str = "tollgate.dev/held-back";
const MAX_HELD_BACK_LINES: usize = 20;
/// An import that changes nothing is stored only if the catalog's date is older than this. The date then still shows
/// that the prices are fresh, without a new configuration revision every day.
const MAX_UNRECORDED_DAYS: u32 = 7;
/// An entry that has no effect, because it repeats the built-in catalog. It replaces the entries of a list that is no
/// longer needed, because a list cannot be empty and an apply request cannot delete a resource.
const NEUTRAL_ENTRY: &str = r#"{"models":["tollgate-demo"],"hiddenReasoning":false}"#;

/// One of the cluster's PriceLists.
#[derive(Debug)]
pub struct StoredList {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The whole resource.
    pub object: Value,
}

/// Which changes an import applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// All, because an operator sees them.
    AllChanges,
    /// Only the plausible ones.
    PlausibleChanges,
}

/// What an import would do.
#[derive(Debug)]
pub struct Update {
    /// The changes that it applies.
    pub changes: Changes,
    /// One line for each change that it does not apply.
    pub held_back: Vec<String>,
    /// The lists to store, as YAML. `None` if the stored ones stay.
    pub manifests: Option<String>,
}

/// What an import of rules and shutdown dates would do.
#[derive(Debug, Default)]
pub struct RulesUpdate {
    /// One line for each entry that it adds or removes.
    pub changes: Vec<String>,
    /// The lists to store, as YAML. `None` if the stored ones stay.
    pub manifests: Option<String>,
}

impl Import {
    /// Reads a file or a download.
    pub fn from_bytes(bytes: &[u8], today: &str) -> Result<Self, String> {
        let text = std::str::from_utf8(bytes)
            .map_err(|error| format!("expected uncompressed JSON in UTF-8: {error}"))?;
        // U+FEFF is a byte order mark.
        if text.trim_start_matches('\u{feff}').trim_start().starts_with('<') {
            return Err("expected JSON, got an HTML page; use the URL of the raw file".to_owned());
        }
        Self::read(text, today)
    }
}

impl StoredList {
    /// The name, if the list is in the namespace that imports write to.
    pub fn local_name(&self) -> Option<&str> {
        (self.namespace == "default").then_some(&self.name)
    }

    /// Whether the list has this `layer`.
    pub fn has_layer(&self, layer: &str) -> bool {
        self.object["spec"]["layer"] == layer
    }

    fn is_imported(&self) -> bool {
        let number = self.local_name().and_then(|name| name.strip_prefix(IMPORTED_PREFIX));
        number.is_some_and(|number| number.parse::<usize>().is_ok()) && self.has_layer("Catalog")
    }
}

/// Merges `new` into the prices of earlier imports. `max_list_bytes` limits the entries of one list.
pub fn update(
    mut new: Catalog,
    lists: &[StoredList],
    trust: Trust,
    today: &str,
    max_list_bytes: usize,
) -> Update {
    let imported = lists.iter().filter(|list| list.is_imported());
    let entries = imported.filter_map(|list| list.object["spec"]["prices"].as_array()).flatten();
    let mut catalog = Catalog::from_entries(&entries.cloned().collect::<Vec<_>>(), today);
    let drops_built_in = lists.iter().any(|list| list.object["spec"]["builtIn"] == "Drop");
    let built_in = if drops_built_in { Catalog::default() } else { Catalog::built_in(today) };
    let held_back = match trust {
        Trust::AllChanges => Vec::new(),
        Trust::PlausibleChanges => new.hold_back(&catalog, &built_in),
    };
    let changes = catalog.update(new, &built_in);

    // The stored lists are rewritten unless their prices, held-back changes and date are all current.
    let recorded = &held_back[..held_back.len().min(MAX_HELD_BACK_LINES)];
    let is_current = changes.added.is_empty()
        && changes.changed.is_empty()
        && recorded == self::held_back(lists)
        && age_days(date(lists), today) <= MAX_UNRECORDED_DAYS;
    let mut annotations = json!({IMPORTED_ON: today});
    if !recorded.is_empty() {
        annotations[HELD_BACK] = recorded.join("\n").into();
    }
    let manifests = (!is_current).then(|| manifests(catalog, lists, &annotations, max_list_bytes));
    Update { changes, held_back, manifests }
}

/// Replaces the rules and shutdown dates of earlier imports with those in `source`, which is LiteLLM's JSON.
pub fn update_rules(
    source: &[u8],
    lists: &[StoredList],
    max_list_bytes: usize,
) -> Result<RulesUpdate, String> {
    let entries = Claims::read(&String::from_utf8_lossy(source))?.changed_entries();
    let name = |index: usize| format!("{RULES_PREFIX}{}", index + 1);
    let is_own = |list: &&StoredList| list.local_name().is_some_and(|name| name.starts_with(RULES_PREFIX));
    let own: Vec<_> = lists.iter().filter(is_own).collect();
    if let Some(list) = own.iter().find(|list| !list.has_layer("Catalog")) {
        return Err(format!(
            "PriceList default/{} exists without `layer: Catalog`; rename it first",
            list.name
        ));
    }
    let stored = own.iter().filter_map(|list| list.object["spec"]["prices"].as_array()).flatten();
    let stored: BTreeSet<String> =
        stored.map(Value::to_string).filter(|entry| entry.contains("\"vendor\"")).collect();
    let new: BTreeSet<String> = entries.iter().map(Value::to_string).collect();
    let added = new.difference(&stored).map(|entry| format!("set {entry}"));
    let changes: Vec<String> =
        added.chain(stored.difference(&new).map(|entry| format!("unset {entry}"))).collect();
    if changes.is_empty() {
        return Ok(RulesUpdate { changes, manifests: None });
    }

    let mut parts = split(new.into_iter().map(|entry| vec![entry]).collect(), max_list_bytes);
    parts.resize(parts.len().max(own.len()), vec![NEUTRAL_ENTRY.to_owned()]);
    let documents = parts
        .iter()
        .enumerate()
        .map(|(index, part)| manifest(&json!({"name": name(index)}), "Catalog", part));
    Ok(RulesUpdate { changes, manifests: Some(documents.collect()) })
}

/// The day of the newest prices: those of the last import, or the built-in ones.
pub fn date(lists: &[StoredList]) -> &str {
    // The built-in catalog has a line that starts with `source` and ends with its date.
    let source = MODELS.lines().find_map(|line| line.strip_prefix("source ")).unwrap_or_default();
    let built_in = source.rsplit(' ').next().unwrap_or_default();
    annotations(lists, IMPORTED_ON).filter(|day| parse_unix_day(day).is_some()).fold(built_in, Ord::max)
}

/// The days from `date` to `today`.
pub fn age_days(date: &str, today: &str) -> u32 {
    parse_unix_day(today).unwrap_or(0).saturating_sub(parse_unix_day(date).unwrap_or(0))
}

/// The first changes that the last import has held back.
pub fn held_back(lists: &[StoredList]) -> Vec<&str> {
    annotations(lists, HELD_BACK).next().unwrap_or_default().lines().collect()
}

fn annotations<'a>(lists: &'a [StoredList], name: &'static str) -> impl Iterator<Item = &'a str> {
    let imported = lists.iter().filter(|list| list.is_imported());
    imported.filter_map(move |list| list.object["metadata"]["annotations"][name].as_str())
}

/// The lists that hold `catalog`. They replace all imported lists among `existing`, and no others.
fn manifests(
    catalog: Catalog,
    existing: &[StoredList],
    annotations: &Value,
    max_list_bytes: usize,
) -> String {
    let imported: Vec<String> =
        existing.iter().filter(|list| list.is_imported()).map(|list| list.name.clone()).collect();
    // A node of release 0.2.0 rejects a whole list if an entry names a provider preset. Such entries get lists of their
    // own, so that the node still accepts the others.
    let (presets, others) =
        catalog.models.into_iter().partition(|model| matches!(model.vendor, Vendor::Preset(_)));
    let mut lists = split(Catalog { models: others }.to_entries(), max_list_bytes);
    lists.extend(split(Catalog { models: presets }.to_entries(), max_list_bytes));
    // Imported lists that are no longer needed are overwritten with the neutral entry.
    lists.resize(lists.len().max(imported.len()).max(1), vec![NEUTRAL_ENTRY.to_owned()]);
    // New lists get the lowest numbers that are free. This range has enough even if every existing list uses one.
    let unused = (1..=existing.len() + lists.len())
        .map(|number| format!("{IMPORTED_PREFIX}{number}"))
        .filter(|name| existing.iter().all(|list| list.local_name() != Some(name.as_str())));
    let names = imported.into_iter().chain(unused);
    let mut yaml = String::new();
    for (name, entries) in names.zip(&lists) {
        yaml.push_str(&manifest(&json!({"name": name, "annotations": annotations}), "Catalog", entries));
    }
    yaml
}

/// Distributes the entries of each model over lists. One model's entries stay together and in order.
fn split(models: Vec<Vec<String>>, max_list_bytes: usize) -> Vec<Vec<String>> {
    let mut lists = Vec::<Vec<String>>::new();
    let mut list_bytes = 0;
    for entries in models {
        let bytes: usize = entries.iter().map(String::len).sum();
        list_bytes += bytes;
        match lists.last_mut() {
            Some(list) if list.len() + entries.len() <= MAX_LIST_ENTRIES && list_bytes <= max_list_bytes => {
                list.extend(entries);
            }
            Some(_) | None => {
                lists.push(entries);
                list_bytes = bytes;
            }
        }
    }
    lists
}

/// A PriceList as a YAML document. Each entry is one line of JSON.
pub fn manifest(metadata: &Value, layer: &str, entries: &[String]) -> String {
    let head = "---\napiVersion: tollgate.dev/v1alpha1\nkind: PriceList";
    let entries = entries.join("\n  - ");
    format!("{head}\nmetadata: {metadata}\nspec:\n  layer: {layer}\n  prices:\n  - {entries}\n")
}

#[cfg(test)]
#[path = "lists_test.rs"]
mod tests;
