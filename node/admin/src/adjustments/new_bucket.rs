//! Builds the key of a bucket that has no usage yet, so that it can get a top-up before its first request.
//!
//! A key has one value for each *dimension* in the budget's `per`, such as team or model. The caller of the admin API
//! (the *operator*) gives them in a *selector*, such as `team=search,model=gpt-5`. A typo would top up a bucket that
//! nobody uses, so each value must be known, unless requests can have arbitrary values in that dimension.

use std::collections::BTreeSet;

use tollgate_ratelimit::budget::Key;
use tollgate_ratelimit::selector::{Dimension, matches_name};

use super::{BudgetContext, Operator};
use crate::bucket_values::only_value;
use crate::names::{self, Kind};

/// The key that `selector` names. Returns `None` if a value is missing or may be a typo, or if the operator may not see
/// the bucket.
pub(super) fn key(BudgetContext { operator, budget, .. }: BudgetContext<'_>, selector: &str) -> Option<Key> {
    let dimensions = budget.per.len();
    if dimensions == 0 {
        return None;
    }

    let mut values = Vec::new();
    for dimension in &budget.per {
        let value = match value_in(selector, dimensions, dimension) {
            Some(text) => known(operator, dimension, text).or_else(|| unlisted(operator, dimension, text))?,
            // A budget with one dimension needs no `name=` before a known value.
            None if dimensions == 1 => known(operator, dimension, selector)?,
            None => return None,
        };
        values.push(value);
    }
    let key = Key::from_values(values.iter().map(String::as_str)).ok()?;
    operator.selection.has_bucket(budget, &key).then_some(key)
}

/// The only key of a budget that is for one organization, team or user. Returns `None` for any other budget, or if the
/// operator may not see the bucket.
pub(super) fn only_key(BudgetContext { operator, budget, .. }: BudgetContext<'_>) -> Option<Key> {
    let mut values = Vec::new();
    for dimension in &budget.per {
        Kind::of(dimension)?;
        values.push(only_value(budget, &Key::default(), dimension)?);
    }
    let key = Key::from_values(values.iter().map(String::as_str)).ok()?;
    operator.selection.has_bucket(budget, &key).then_some(key)
}

/// The value that `selector` gives for `dimension`. The selector has at most `dimensions` parts, so the last value may
/// contain commas.
fn value_in<'s>(selector: &'s str, dimensions: usize, dimension: &Dimension) -> Option<&'s str> {
    let mut pairs = selector.splitn(dimensions, ',').filter_map(|part| part.trim().split_once('='));
    pairs.find(|(name, _)| *name == dimension.to_string()).map(|(_, value)| value)
}

/// Looks `text` up among the values of the known callers and API keys. Returns the full name if exactly one matches.
fn known(operator: Operator<'_>, dimension: &Dimension, text: &str) -> Option<String> {
    // A session is named `consumer/id`, and only the consumer can be checked.
    if let (Dimension::Session { .. }, Some((consumer, id))) = (dimension, text.rsplit_once('/')) {
        return Some(format!("{}/{id}", known(operator, &Dimension::Consumer, consumer)?));
    }

    let of_callers = operator.selection.callers.iter().filter_map(|caller| caller.value(dimension));
    if let Some(kind) = Kind::of(dimension) {
        let resolved = names::resolve(kind, text, of_callers.filter(|name| !name.is_empty()));
        return resolved.is_known.then_some(resolved.name);
    }

    // Consumers and API keys have a namespace, which `text` may omit. A `*` must not act as a wildcard.
    let may_omit_namespace =
        matches!(dimension, Dimension::Consumer | Dimension::ApiKey) && !text.contains('*');
    let is_match =
        |name: &&str| !name.is_empty() && (*name == text || (may_omit_namespace && matches_name(text, name)));

    let mut found: BTreeSet<&str> = of_callers.filter(is_match).collect();
    if *dimension == Dimension::ApiKey {
        for record in operator.snapshot.consumers.keys() {
            // A key that has replaced another has that one's bucket, which can be given by either name.
            let bucket = record.consumer.key_successors.bucket_name(&record.key);
            if is_match(&&*record.key) || is_match(&bucket) {
                found.insert(bucket);
            }
        }
    }
    if found.len() == 1 { found.first().map(|name| (*name).to_owned()) } else { None }
}

/// Accepts a value that no known caller has, if requests can have such values.
fn unlisted(operator: Operator<'_>, dimension: &Dimension, value: &str) -> Option<String> {
    if !allows_unlisted(operator, dimension) {
        return None;
    }
    let Some(kind) = Kind::of(dimension) else { return Some(value.to_owned()) };
    let resolved = operator.principal.resolve(operator.snapshot, kind, value);
    // Only a sign-in converts a new e-mail address to lower case.
    let keeps_case = !resolved.is_known && operator.snapshot.sign_in.is_none();
    Some(if keeps_case { names::clean(value) } else { resolved.name })
}

/// Whether requests can have values that the configuration does not list.
fn allows_unlisted(operator: Operator<'_>, dimension: &Dimension) -> bool {
    // A token can name any organization, team or user.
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
