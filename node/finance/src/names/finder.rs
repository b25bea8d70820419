//! Finds known models in the descriptions of charges.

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
        let mut text = words(description);
        text.truncate(MAX_WORDS);
        let mut brands = brands_in(description);
        let is_found = |found: &Found<'_>| !found.closest.is_empty();
        if spellings.is_empty() {
            // A name does not start in the middle of another: `5.1 codex mini` is not `codex-mini`.
            let is_start = |index: &usize| {
                let previous = index.checked_sub(1).map_or("", |previous| text[previous].as_str());
                let follows_number = previous.starts_with(|c: char| c.is_ascii_digit());
                !is_brand(previous) && (!follows_number || is_brand(&text[*index]))
            };
            let mut all = (0..text.len()).filter(is_start).map(|start| self.find_at(&text[start..], &brands));
            return all.find(is_found).unwrap_or_default();
        }

        brands.extend(spellings.iter().flat_map(|spelling| words(spelling)).filter(|word| is_brand(word)));
        let mut all = spellings.iter().map(|spelling| self.find_alternatives(spelling, &brands));
        all.find(is_found).unwrap_or_default()
    }

    /// Reads `Gemini 3.0 / 3.1 Pro` as two names.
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

/// The brands that a description names. Without any, the products of OpenAI are GPT models.
fn brands_in(description: &str) -> BTreeSet<String> {
    let text = words(description);
    let mut brands: BTreeSet<String> = text.iter().filter(|word| is_brand(word)).cloned().collect();
    if brands.is_empty() && text.iter().any(|word| word == "openai") {
        brands.insert("gpt".to_owned());
    }
    brands
}
