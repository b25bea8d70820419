//! Compiles the `rules` and `rulesOf` of a PriceList entry. Model rules describe which request settings a model
//! accepts, such as the range of its thinking budget. `rulesOf` names a model whose built-in rules the entry reuses.

use tollgate_api_types::endpoint::Schema;
use tollgate_api_types::model_rules::{BudgetRange, ModelRules};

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
    if let Some(BudgetRange { min, max, .. }) = entry.rules.and_then(|rules| rules.thinking_budget)
        && min > max
    {
        return Err(FieldError::new(".rules.thinkingBudget.min", min.to_string(), "at most max"));
    }
    let has_rules = entry.rules.is_some() || rules_of.is_some();
    Ok(has_rules.then(|| EntryRules { own: entry.rules.unwrap_or_default(), rules_of }))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rules_that_cannot_apply_are_refused() {
        for (entry, field) in [
            (json!({"models": ["m"], "rulesOf": "nonsense"}), ".rulesOf"),
            (
                json!({"models": ["m"], "rules": {"thinkingBudget": {"min": 9, "max": 1, "off": 0}}}),
                ".rules.thinkingBudget.min",
            ),
        ] {
            assert_eq!(read(&serde_json::from_value(entry).unwrap()).unwrap_err().field, field);
        }
    }
}
