//! Reads from a bucket's key and its budget whom the bucket is for.

use percent_encoding::percent_decode_str;
use tollgate_ratelimit::budget::{Budget, Key};
use tollgate_ratelimit::selector::Dimension;

/// The value that all requests of a bucket have in this dimension: the one in the bucket's key, or else the only value
/// that the budget's selector allows.
pub(super) fn only_value(budget: &Budget, key: &Key, dimension: &Dimension) -> Option<String> {
    // A key has one percent-encoded value for each dimension in `per`, joined by slashes.
    let mut values = budget.per.iter().zip(key.0.split('/'));
    if let Some((_, value)) = values.find(|(one, value)| *one == dimension && !value.is_empty()) {
        return Some(percent_decode_str(value).decode_utf8_lossy().into_owned());
    }
    let mut matchers = budget.covers.matchers.iter().filter(|matcher| matcher.dimension == *dimension);
    matchers.find_map(|matcher| exact_value(&matcher.patterns)).map(str::to_owned)
}

/// The only value that these patterns match, if they are a single one without a wildcard.
pub(super) fn exact_value(patterns: &[String]) -> Option<&str> {
    match patterns {
        [only] if !only.contains('*') => Some(only),
        _ => None,
    }
}
