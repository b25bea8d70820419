//! Compiles BillMappings into one list of rules. An invalid BillMapping is left out.
//!
//! The rules are used when a provider's bill is compared with the ledger. A rule applies to the charges whose
//! name contains its text (`contains`), and says which model, token type or kind of charge they stand for.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::index::{Entry, Index};
use crate::problem::{FieldError, Problem, excerpt};
use crate::resources::{BillRuleSpec, ChargeKind};
use crate::snapshot::BillRule;

/// Returns the rules in the order in which they are tried: the longest text first.
pub(super) fn compile(index: &Index<'_>, problems: &mut Vec<Problem>) -> Arc<[BillRule]> {
    // The oldest rule for each text, with the name of its BillMapping.
    let mut by_text = BTreeMap::new();
    for Entry { loaded, spec } in index.bill_mappings.oldest_first() {
        if index.is_tenant(loaded) {
            let expected = "a namespace that is listed in platformNamespaces";
            problems.push(loaded.problem("metadata.namespace", excerpt(&loaded.name.namespace), expected));
            continue;
        }
        let rules = spec.rules.iter().enumerate().map(|(position, spec)| rule(position, spec));
        let rules = match rules.collect::<Result<Vec<_>, _>>() {
            Ok(rules) => rules,
            Err(FieldError { field, value, expected }) => {
                problems.push(loaded.problem(&field, value, expected));
                continue;
            }
        };
        for (position, rule) in rules.into_iter().enumerate() {
            let (owner, oldest) =
                by_text.entry(rule.contains.clone()).or_insert_with(|| (&loaded.name, rule.clone()));
            // An exact duplicate is harmless. A different rule for the same text is ignored, with a warning.
            if *oldest != rule {
                let expected = format!(
                    "a text that no earlier rule has (BillMapping {owner} has `{}`)",
                    excerpt(&rule.contains)
                );
                problems.push(loaded.ignored(&format!("spec.rules[{position}]"), &expected));
            }
        }
    }
    let mut rules: Vec<BillRule> = by_text.into_values().map(|(_, rule)| rule).collect();
    rules.sort_by_key(|rule| Reverse(rule.contains.len()));
    rules.into()
}

/// Validates and compiles one rule. The text given to `invalid` completes the phrase "expected …".
fn rule(position: usize, spec: &BillRuleSpec) -> Result<BillRule, FieldError> {
    let BillRuleSpec { contains, model, token_type, treat_as } = spec;
    let invalid = |expected| FieldError::new(format!("spec.rules[{position}]"), excerpt(contains), expected);
    if contains.trim().is_empty() {
        return Err(invalid("`contains` with other characters than spaces"));
    }
    match treat_as {
        None if model.is_none() && token_type.is_none() => {
            return Err(invalid("`model`, `tokenType` or `treatAs`"));
        }
        Some(ChargeKind::Excluded) if model.is_some() || token_type.is_some() => {
            return Err(invalid("no `model` or `tokenType` for an excluded charge"));
        }
        Some(ChargeKind::Fee) if token_type.is_some() => return Err(invalid("no `tokenType` for a fee")),
        None | Some(ChargeKind::Usage | ChargeKind::Fee | ChargeKind::Excluded) => {}
    }
    Ok(BillRule {
        contains: contains.trim().to_lowercase(),
        model: model.as_ref().map(|model| model.trim().to_owned()),
        token_type: *token_type,
        treat_as: *treat_as,
    })
}
