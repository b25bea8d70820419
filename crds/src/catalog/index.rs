//! Finds the model that a name or a pattern belongs to. An import does this several times for each of its models.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Catalog, Model, Vendor};
use crate::snapshot::PatternIndex;

/// The models of some catalogs, by vendor and pattern.
pub(super) struct ModelIndex<'c> {
    by_vendor: BTreeMap<Vendor, PatternIndex<Listing<'c>>>,
}

/// One pattern of a model.
#[derive(Clone, Copy)]
struct Listing<'c> {
    pattern: &'c str,
    model: &'c Model,
    /// The model's position among those of all catalogs.
    position: usize,
}

impl<'c> ModelIndex<'c> {
    /// The models of an earlier catalog win a tie in `find`.
    pub(super) fn new(catalogs: &[&'c Catalog]) -> Self {
        let mut by_vendor = BTreeMap::<_, PatternIndex<_>>::new();
        let models = catalogs.iter().flat_map(|catalog| &catalog.models);
        for (position, model) in models.enumerate() {
            let listings = by_vendor.entry(model.vendor).or_default();
            for pattern in &model.patterns {
                listings.insert(pattern, Listing { pattern, model, position });
            }
        }
        Self { by_vendor }
    }

    /// The model with exactly this pattern, or else the model with the longest wildcard pattern that matches. In a tie,
    /// the first model wins.
    pub(super) fn find(&self, vendor: Vendor, pattern: &str) -> Option<&'c Model> {
        let mut matches = Vec::new();
        self.by_vendor.get(&vendor)?.for_each_match(pattern, |listing| matches.push(listing));
        let best = matches.into_iter().max_by_key(|listing| {
            let is_exact = listing.pattern == pattern;
            (is_exact, listing.pattern.len(), Reverse(listing.position))
        });
        best.map(|listing| listing.model)
    }

    /// Finds the first pattern of `model` for which the index has different entries or none. Returns it with the
    /// index's model for it, if there is one. Returns `None` if nothing differs.
    pub(super) fn find_difference<'m>(&self, model: &'m Model) -> Option<(&'m str, Option<&'c Model>)> {
        // Further announced changes in the index do not count as a difference.
        let is_same = |old: &Model| old.entries.starts_with(&model.entries);
        let mut listings =
            model.patterns.iter().map(|pattern| (pattern.as_str(), self.find(model.vendor, pattern)));
        listings.find(|(_, old)| !old.is_some_and(is_same))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn catalog(models: &[(Vendor, &str)]) -> Catalog {
        let model = |(vendor, patterns): &(Vendor, &str)| Model {
            vendor: *vendor,
            patterns: patterns.split(' ').map(str::to_owned).collect(),
            entries: Vec::new(),
        };
        Catalog { models: models.iter().map(model).collect() }
    }

    #[test]
    fn the_exact_pattern_wins_then_the_longest_then_the_first() {
        let first = catalog(&[(Vendor::Xai, "first-a a* ab*z"), (Vendor::Xai, "first-b abc* *yz same")]);
        let second = catalog(&[(Vendor::Xai, "second abc ay* same"), (Vendor::Groq, "other-vendor *")]);
        let index = ModelIndex::new(&[&first, &second]);
        #[rustfmt::skip]
        let rows = [
            (Vendor::Xai,  "abc",  Some("second")),
            (Vendor::Xai,  "abcd", Some("first-b")),
            (Vendor::Xai,  "abc*", Some("first-b")),
            (Vendor::Xai,  "ab",   Some("first-a")),
            (Vendor::Xai,  "abcz", Some("first-a")),
            (Vendor::Xai,  "ayz",  Some("first-b")),
            (Vendor::Xai,  "same", Some("first-b")),
            (Vendor::Xai,  "b",    None),
            (Vendor::Groq, "abc",  Some("other-vendor")),
            (Vendor::Aws,  "abc",  None),
        ];
        for (vendor, name, expected) in rows {
            let found = index.find(vendor, name).map(|model| model.patterns[0].as_str());
            assert_eq!(found, expected, "{name}");
        }
    }
}
