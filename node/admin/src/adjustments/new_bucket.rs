//! Names a bucket that has no usage yet, so that it can get a top-up before its first request.

use std::collections::BTreeSet;

use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::selector::{Dimension, matches_name};

use super::{BudgetContext, Operator};

/// The key that `selector` names, as in `team=search,model=gpt-5`. Returns `None` if a value may be a typo.
pub(super) fn key(BudgetContext { operator, budget, .. }: BudgetContext<'_>, selector: &str) -> Option<Key> {
    let named = |dimension: &Dimension| {
        let parts = selector.splitn(budget.per.len(), ',').filter_map(|part| part.trim().split_once('='));
        parts.into_iter().find(|(name, _)| *name == dimension.to_string()).map(|(_, value)| value)
    };
    let value = |dimension: &Dimension| match named(dimension) {
        Some(value) => known(operator, dimension, value).or_else(|| unlisted(operator, dimension, value)),
        // A budget with one dimension needs no `name=` before the value.
        None if budget.per.len() == 1 => known(operator, dimension, selector),
        None => None,
    };

    let values: Vec<String> = budget.per.iter().map(value).collect::<Option<_>>()?;
    let key = Key::from_values(values.iter().map(String::as_str)).ok()?;
    (!budget.per.is_empty() && operator.selection.has_bucket(budget, &key)).then_some(key)
}

/// The full name of the only known value that `text` names.
fn known(operator: Operator<'_>, dimension: &Dimension, text: &str) -> Option<String> {
    // A session is named `consumer/id`, and only the consumer can be checked.
    if let (Dimension::Session { .. }, Some((consumer, id))) = (dimension, text.rsplit_once('/')) {
        return Some(format!("{}/{id}", known(operator, &Dimension::Consumer, consumer)?));
    }
    let of_callers = operator.selection.callers.iter().filter_map(|caller| caller.value(dimension));
    let keys = operator.snapshot.consumers.keys().filter(|_| *dimension == Dimension::ApiKey);
    let has_namespace = matches!(dimension, Dimension::Consumer | Dimension::ApiKey) && !text.contains('*');
    let is_match =
        |name: &&str| !name.is_empty() && (*name == text || has_namespace && matches_name(text, name));
    let found: BTreeSet<&str> = of_callers.chain(keys.map(|record| &*record.key)).filter(is_match).collect();
    if found.len() == 1 { found.first().map(|name| (*name).to_owned()) } else { None }
}

/// Accepts a value that no known caller has, if requests can have such values.
fn unlisted(operator: Operator<'_>, dimension: &Dimension, value: &str) -> Option<String> {
    if !is_open(operator, dimension) {
        return None;
    }
    // Sign-in converts e-mail addresses to lower case.
    let is_address =
        *dimension == Dimension::User && value.contains('@') && operator.snapshot.sign_in.is_some();
    Some(if is_address { value.to_lowercase() } else { value.to_owned() })
}

/// Whether requests can have values that the configuration does not list.
fn is_open(operator: Operator<'_>, dimension: &Dimension) -> bool {
    let has_tokens = operator.snapshot.sign_in.is_some() || !operator.snapshot.issuers.all().is_empty();
    match dimension {
        Dimension::Organization | Dimension::Team | Dimension::User => has_tokens,
        Dimension::Consumer | Dimension::ApiKey | Dimension::Session { .. } => false,
        Dimension::Model
        | Dimension::Route
        | Dimension::Backend
        | Dimension::Label(_)
        | Dimension::Header(_)
        | Dimension::Source
        | Dimension::Capacity
        | Dimension::EndUser => true,
    }
}
