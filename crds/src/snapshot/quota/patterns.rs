//! An index of wildcard patterns. Exact patterns are keyed by their text, and the others by the prefix before their
//! first `*`. A lookup costs one map access for each distinct prefix length, not for each pattern.

use imbl::OrdMap;
use smallvec::SmallVec;
use tollgate_ratelimit::selector;

/// Maps wildcard patterns to items.
#[derive(Clone, Debug)]
pub(crate) struct PatternIndex<T> {
    exact: OrdMap<Box<str>, SmallVec<T, 1>>,
    by_prefix: OrdMap<Box<str>, Vec<(Box<str>, T)>>,
    /// The length of each prefix that was ever added, in ascending order. Patterns are short, so there are few.
    prefix_lengths: Vec<usize>,
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self { exact: OrdMap::new(), by_prefix: OrdMap::new(), prefix_lengths: Vec::new() }
    }
}

impl<T: Clone> PatternIndex<T> {
    pub(crate) fn insert(&mut self, pattern: &str, item: T) {
        let Some((prefix, _)) = pattern.split_once('*') else {
            self.exact.entry(pattern.into()).or_default().push(item);
            return;
        };
        self.by_prefix.entry(prefix.into()).or_default().push((pattern.into(), item));
        if let Err(index) = self.prefix_lengths.binary_search(&prefix.len()) {
            self.prefix_lengths.insert(index, prefix.len());
        }
    }

    /// Removes the items that satisfy `is_item` from the entry of `pattern`. Wildcard patterns with the same prefix
    /// share an entry, so `a*` also removes such items of `a*b`.
    pub(super) fn remove(&mut self, pattern: &str, is_item: impl Fn(&T) -> bool) {
        if let Some((prefix, _)) = pattern.split_once('*') {
            let Some(items) = self.by_prefix.get_mut(prefix) else { return };
            items.retain(|(_, item)| !is_item(item));
            if items.is_empty() {
                self.by_prefix.remove(prefix);
            }
        } else if let Some(items) = self.exact.get_mut(pattern) {
            items.retain(|item| !is_item(item));
            if items.is_empty() {
                self.exact.remove(pattern);
            }
        }
    }

    /// All items, once for each of their patterns.
    pub(super) fn items(&self) -> impl Iterator<Item = &T> {
        self.exact.values().flatten().chain(self.by_prefix.values().flatten().map(|(_, item)| item))
    }

    /// Calls `visit` with each item whose pattern matches `value`.
    pub(crate) fn for_each_match<'a>(&'a self, value: &str, mut visit: impl FnMut(&'a T)) {
        self.exact.get(value).into_iter().flatten().for_each(&mut visit);
        // Skip a length that splits a UTF-8 character. Longer prefixes may still match.
        for prefix in self.prefix_lengths.iter().filter_map(|length| value.get(..*length)) {
            for (pattern, item) in self.by_prefix.get(prefix).into_iter().flatten() {
                if selector::matches(pattern, value) {
                    visit(item);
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
            index.for_each_match(value, |at| found.push(*at));
            found.sort_unstable();
            let want: Vec<usize> =
                (0..patterns.len()).filter(|at| selector::matches(patterns[*at], value)).collect();
            assert_eq!(found, want, "{value}");
        }
    }
}
