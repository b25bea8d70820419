//! Compiles the rules that a PriceList entry has for its models' requests.

use tollgate_api_types::endpoint::Schema;
use tollgate_api_types::model_rules::ModelRules;

use crate::problem::{FieldError, excerpt};
use crate::resources::PriceEntry;
use crate::snapshot::EntryRules;

/// Returns `None` if the entry has no rules.
pub(super) fn read(entry: &PriceEntry) -> Result<Option<EntryRules>, FieldError> {
    let rules_of = entry.rules_of.as_ref().map(|model| model.to_string());
    if let Some(model) = &rules_of
        && ModelRules::built_in(Schema::OpenAi, model) == ModelRules::default()
    {
        let expected = "the name of a model that has built-in rules, such as claude-opus-5 or gpt-5.2";
        return Err(FieldError::new(".rulesOf", excerpt(model), expected));
    }
    let has_rules = entry.rules.is_some() || rules_of.is_some();
    Ok(has_rules.then(|| EntryRules { own: entry.rules.unwrap_or_default(), rules_of }))
}
