//! Holds back implausible prices from a scheduled import, which no operator reviews. A wrong price either lets a team
//! spend without limit, or uses up its budget in minutes.
//!
//! A price is implausible if it changes by more than `MAX_FACTOR`, if it is new and above `MAX_NEW_PRICE`, or if it is
//! an input or output price that disappears. Prices are compared by their *path*, such as `input` or `flex output`.

use super::entry::Entry;
use super::index::ModelIndex;
use super::{Catalog, Model};

/// A price may rise or fall by this factor at most.
const MAX_FACTOR: f64 = 3.0;
/// The highest price of a million tokens of a new model, in US dollars.
const MAX_NEW_PRICE: f64 = 1_000.0;
/// The values of an entry that are not prices.
const LIMITS: [&str; 3] = ["contextWindow", "maxOutputTokens", "offPeak periods"];

impl Catalog {
    /// Removes the models whose prices are implausible, given the catalogs in effect. Returns one line for each.
    pub(super) fn hold_back(&mut self, imported: &Self, built_in: &Self) -> Vec<String> {
        let in_effect = ModelIndex::new(&[imported, built_in]);
        let mut held_back = Vec::new();
        self.models.retain(|model| {
            let doubt = model.patterns.iter().find_map(|pattern| {
                let doubt = doubt_about(model, in_effect.find(model.vendor, pattern))?;
                Some(format!("{} {pattern}: {doubt}", model.vendor.name()))
            });
            let is_plausible = doubt.is_none();
            held_back.extend(doubt);
            is_plausible
        });
        held_back
    }
}

/// Describes the first implausible price of `model`, as in `input 2 -> 20`. `old` is the model that it would replace.
fn doubt_about(model: &Model, old: Option<&Model>) -> Option<String> {
    let before = old.map_or_default(|old| prices(&old.entries[0]));
    for entry in &model.entries {
        let after = prices(entry);
        for (path, price) in &after {
            match before.iter().find(|(known, _)| known == path) {
                Some((_, old)) if *price > old * MAX_FACTOR || *old > price * MAX_FACTOR => {
                    return Some(format!("{path} {old} -> {price}"));
                }
                None if *price > MAX_NEW_PRICE => return Some(format!("{path} {price}")),
                Some(_) | None => {}
            }
        }
        // Tokens without a price would be free, so an input or output price must not disappear.
        let is_lost = |path: &String| after.iter().all(|(kept, _)| kept != path);
        let mut main =
            before.iter().filter(|(path, old)| matches!(&**path, "input" | "output") && *old > 0.0);
        if let Some((path, old)) = main.find(|(path, _)| is_lost(path)) {
            return Some(format!("{path} {old} -> none"));
        }
    }
    None
}

/// An entry's prices and factors by their paths. The start date is cleared, because it would be part of each path.
fn prices(entry: &Entry) -> Vec<(String, f64)> {
    let values = Entry { not_before: None, ..entry.clone() }.values();
    let values = values.into_iter().filter(|(path, _)| !LIMITS.contains(&path.as_str()));
    values.filter_map(|(path, value)| Some((path, value.parse().ok()?))).collect()
}
