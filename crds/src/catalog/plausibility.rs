//! Finds the changes in imported data that nobody should apply unseen. A wrong price either lets a team spend without
//! limit, or uses up its budget in minutes.

use super::entry::Entry;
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
        let in_effect = Self { models: imported.models.iter().chain(&built_in.models).cloned().collect() };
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

/// The first implausible price of `model`, which would replace `old`.
fn doubt_about(model: &Model, old: Option<&Model>) -> Option<String> {
    let before = old.map(|old| prices(&old.entries[0])).unwrap_or_default();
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
        // Tokens without a price are free.
        let is_lost = |path: &String| after.iter().all(|(kept, _)| kept != path);
        let mut main =
            before.iter().filter(|(path, old)| matches!(&**path, "input" | "output") && *old > 0.0);
        if let Some((path, old)) = main.find(|(path, _)| is_lost(path)) {
            return Some(format!("{path} {old} -> none"));
        }
    }
    None
}

/// An entry's prices and factors by their paths, whenever the entry starts.
fn prices(entry: &Entry) -> Vec<(String, f64)> {
    let values = Entry { not_before: None, ..entry.clone() }.values();
    let values = values.into_iter().filter(|(path, _)| !LIMITS.contains(&path.as_str()));
    values.filter_map(|(path, value)| Some((path, value.parse().ok()?))).collect()
}
