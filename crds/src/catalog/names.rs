//! The IDs of the built-in catalog's models, for the model lists that clients request.
//!
//! The name patterns in `models.txt` cannot be listed, because they also match spellings that no vendor accepts. The
//! generated file `names.txt` therefore has the exact IDs, which come from LiteLLM.

use std::collections::BTreeSet;

use super::index::ModelIndex;
use super::{Catalog, Model, Vendor};

/// Each line is a vendor, a space and a model ID.
const NAMES: &str = include_str!("names.txt");

impl Vendor {
    /// The IDs of the vendor's models in the built-in catalog.
    pub(crate) fn models(self) -> impl Iterator<Item = &'static str> {
        NAMES.lines().filter_map(move |line| line.strip_prefix(self.name())?.strip_prefix(' '))
    }
}

impl Catalog {
    /// Generates the lines of `names.txt`: the model IDs in `source`, LiteLLM's data, that this catalog has prices for.
    ///
    /// A model of this catalog that `source` lacks is either retired or very new. It is taken to be new if it has a
    /// cache price, and is then listed by its first pattern.
    pub fn names(&self, source: &Self) -> Vec<String> {
        let index = ModelIndex::new(&[self]);
        let mut names = BTreeSet::new();
        // The models of this catalog that `source` has an ID for, each by its vendor and first pattern.
        let mut covered = BTreeSet::new();
        for Model { vendor, patterns, .. } in &source.models {
            if let Some(own) = index.find(*vendor, &patterns[0]) {
                names.insert((*vendor, &patterns[0]));
                covered.insert((*vendor, &own.patterns[0]));
            }
        }
        for model in &self.models {
            let name = (model.vendor, &model.patterns[0]);
            let is_new = model.entries[0].tokens.per_million_tokens.contains_key("cachedInput");
            if is_new && !covered.contains(&name) {
                names.insert(name);
            }
        }

        // `ft:` marks the price of fine-tuned models, whose IDs differ by account.
        names.retain(|(_, name)| !name.contains('*') && !name.starts_with("ft:"));
        names.into_iter().map(|(vendor, name)| format!("{} {name}", vendor.name())).collect()
    }
}
