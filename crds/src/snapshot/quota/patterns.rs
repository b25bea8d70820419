//! An index of wildcard patterns. Exact patterns are keyed by their text, and the others by the prefix before their
//! first `*`. A lookup costs one hash map access for each distinct prefix length, not for each pattern.

use foldhash::fast::FixedState;
use tollgate_ratelimit::selector;

/// A fixed seed is safe here: the keys come from the configuration, so clients cannot cause collisions.
type HashMap<K, V> = std::collections::HashMap<K, V, FixedState>;

/// Maps wildcard patterns to items.
#[derive(Clone, Debug)]
pub(super) struct PatternIndex<T> {
    exact: HashMap<Box<str>, Vec<T>>,
    by_prefix: HashMap<Box<str>, Vec<(Box<str>, T)>>,
    /// The distinct prefix lengths, in ascending order.
    prefix_lengths: Vec<usize>,
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self { exact: HashMap::default(), by_prefix: HashMap::default(), prefix_lengths: Vec::new() }
    }
}

impl<T: Copy> PatternIndex<T> {
    pub(super) fn insert(&mut self, pattern: &str, item: T) {
        let Some((prefix, _)) = pattern.split_once('*') else {
            self.exact.entry(pattern.into()).or_default().push(item);
            return;
        };
        self.by_prefix.entry(prefix.into()).or_default().push((pattern.into(), item));
        if let Err(index) = self.prefix_lengths.binary_search(&prefix.len()) {
            self.prefix_lengths.insert(index, prefix.len());
        }
    }

    /// Calls `visit` with each item whose pattern matches `value`.
    pub(super) fn for_each_match(&self, value: &str, mut visit: impl FnMut(T)) {
        self.exact.get(value).into_iter().flatten().for_each(|item| visit(*item));
        // Skip a length that splits a UTF-8 character. Longer prefixes may still match.
        for prefix in self.prefix_lengths.iter().filter_map(|length| value.get(..*length)) {
            for (pattern, item) in self.by_prefix.get(prefix).into_iter().flatten() {
                if selector::matches(pattern, value) {
                    visit(*item);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_agrees_with_a_linear_scan() {
        let patterns = ["gpt-4o", "gpt-*", "*", "gpt-4*-mini", "ä*", "a*z", "gpt-4o*"];
        let mut index = PatternIndex::default();
        for (at, pattern) in patterns.iter().enumerate() {
            index.insert(pattern, at);
        }
        for value in ["gpt-4o", "gpt-4o-mini", "gpt-", "ä", "äb", "é", "az", "a", "", "€uro"] {
            let mut found = Vec::new();
            index.for_each_match(value, |at| found.push(at));
            found.sort_unstable();
            let want: Vec<usize> =
                (0..patterns.len()).filter(|at| selector::matches(patterns[*at], value)).collect();
            assert_eq!(found, want, "{value}");
        }
    }
}
