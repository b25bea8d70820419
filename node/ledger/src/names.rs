//! Matches patterns against the names of resources.

use tollgate_ratelimit::selector::matches;

/// Whether `pattern` matches `namespace/name`. The pattern may omit the namespace.
pub fn matches_name(pattern: &str, full_name: &str) -> bool {
    match full_name.split_once('/') {
        Some((_, name)) => matches(pattern, name) || (pattern.contains('/') && matches(pattern, full_name)),
        None => matches(pattern, full_name),
    }
}
