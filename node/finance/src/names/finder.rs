//! Finds known models in the descriptions of charges on a cloud's bill.
//!
//! A *family* is a model's name without a reseller's prefix or a date. The families are indexed by their [`Core`]: the
//! words and the version that a bill must match exactly. Among the families with the right core, the smallest
//! [`Distance`] wins. A *brand*, such as `gpt` or `claude`, may appear anywhere in the description.

use std::collections::BTreeSet;

use hashbrown::HashMap;

use super::model_name::{Core, Distance, ModelName};
use super::vocabulary::{is_brand, words};

/// A description is searched for a name up to this many words.
const MAX_WORDS: usize = 100;

/// An index of model families.
pub(crate) struct Finder<'a> {
    by_core: HashMap<Core, Vec<(&'a str, ModelName)>>,
}

/// The models that a description can mean.
#[derive(Clone, Debug, Default)]
pub(crate) struct Found<'a> {
    /// The models that fit best. There are several if the bill does not tell them apart.
    pub(crate) closest: Vec<&'a str>,
    /// Models that are billed under the same name if they have none of their own, such as a preview.
    pub(crate) related: Vec<&'a str>,
}

impl<'a> Finder<'a> {
    pub(crate) fn new(families: impl IntoIterator<Item = &'a str>) -> Self {
        let mut by_core = HashMap::<_, Vec<_>>::new();
        for family in families {
            let name = ModelName::of_model(&words(family));
            by_core.entry(name.core.clone()).or_default().push((family, name));
        }
        Self { by_core }
    }

    /// Finds the models of a charge. `spellings` are the parts of its description that start with the model's name, in
    /// order of preference. If there are none, the name may start anywhere.
    pub(crate) fn find(&self, description: &str, spellings: &[String]) -> Found<'a> {
        let mut brands = brands_in(description);
        if spellings.is_empty() {
            return self.find_anywhere(description, &brands);
        }

        brands.extend(spellings.iter().flat_map(|spelling| words(spelling)).filter(|word| is_brand(word)));
        let mut results = spellings.iter().map(|spelling| self.find_alternatives(spelling, &brands));
        results.find(|found| !found.closest.is_empty()).unwrap_or_default()
    }

    /// Tries each word of the description as the start of a name, and returns the first match.
    fn find_anywhere(&self, description: &str, brands: &BTreeSet<String>) -> Found<'a> {
        let mut text = words(description);
        text.truncate(MAX_WORDS);
        // A name must not start in the middle of another: `5.1 codex mini` is not `codex-mini`. So it cannot follow a
        // brand, and can follow a number only if it starts with a brand itself.
        let can_start_name = |index: &usize| {
            let previous = index.checked_sub(1).map_or("", |previous| text[previous].as_str());
            let follows_number = previous.starts_with(|c: char| c.is_ascii_digit());
            !is_brand(previous) && (!follows_number || is_brand(&text[*index]))
        };
        let mut results =
            (0..text.len()).filter(can_start_name).map(|start| self.find_at(&text[start..], brands));
        results.find(|found| !found.closest.is_empty()).unwrap_or_default()
    }

    /// Finds the models of one spelling. `Gemini 3.0 / 3.1 Pro` is read as two names. If the first is a known model,
    /// the second counts as related to it.
    fn find_alternatives(&self, spelling: &str, brands: &BTreeSet<String>) -> Found<'a> {
        let alternatives = spelling.split_once(" / ").and_then(|(before, after)| {
            let (start, first) = before.rsplit_once(' ')?;
            let (second, end) = after.split_once(' ')?;
            Some([first, second].map(|version| format!("{start} {version} {end}")))
        });
        let Some(alternatives) = alternatives else { return self.find_at(&words(spelling), brands) };

        let [mut first, second] = alternatives.map(|text| self.find_at(&words(&text), brands));
        if first.closest.is_empty() {
            return second;
        }
        first.related.extend(second.closest);
        first
    }

    /// Finds the models whose name is at the start of `words`.
    fn find_at(&self, words: &[String], brands: &BTreeSet<String>) -> Found<'a> {
        let billed = ModelName::in_description(words);
        let candidates = self.by_core.get(&billed.core).into_iter().flatten();
        let fitting: Vec<(Distance, &str)> = candidates
            .filter_map(|(family, name)| Some((name.distance(&billed, brands)?, *family)))
            .collect();

        let mut found = Found::default();
        let Some(best) = fitting.iter().map(|(distance, _)| *distance).min() else { return found };
        for (distance, family) in fitting {
            if distance == best {
                found.closest.push(family);
            } else if distance.only_billed == best.only_billed {
                found.related.push(family);
            }
        }
        found
    }
}

/// The brands that a description names. One that mentions OpenAI and no brand is taken to be about `gpt`.
fn brands_in(description: &str) -> BTreeSet<String> {
    let text = words(description);
    let mut brands: BTreeSet<String> = text.iter().filter(|word| is_brand(word)).cloned().collect();
    if brands.is_empty() && text.iter().any(|word| word == "openai") {
        brands.insert("gpt".to_owned());
    }
    brands
}
