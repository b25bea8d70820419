//! Looks up the `ModelRules` of a model at a backend. They say how a request must be adjusted for that model to accept
//! it.
//!
//! The gateway has built-in rules for known models, and a PriceList entry can override them.

use tollgate_api_types::model_rules::{Host, ModelRules};

use super::prices::PriceTable;
use crate::snapshot::Backend;

/// The rules of one PriceList entry.
#[derive(Debug)]
pub(crate) struct EntryRules {
    /// The rules that the entry sets itself.
    pub(crate) own: ModelRules,
    /// Use the built-in rules of this model instead of those of the entry's own model.
    pub(crate) rules_of: Option<String>,
}

impl PriceTable {
    /// The rules of the upstream model name `model` at `backend`. Each rule comes from the most specific entry that
    /// sets it, and otherwise from the built-in rules.
    pub fn rules(&self, backend: &Backend, model: &str, day: u32) -> ModelRules {
        let mut rules = ModelRules::default();
        let mut rules_of = None;
        for entry in self.rows_for(backend, model, day).filter_map(|row| row.rules.as_deref()) {
            rules = rules.or(entry.own);
            rules_of = rules_of.or(entry.rules_of.as_deref());
        }
        let host = Host { schema: backend.schema, preset: backend.preset };
        rules.or(ModelRules::built_in(host, rules_of.unwrap_or(model)))
    }
}
