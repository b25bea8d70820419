//! Parses a model's name into parts, so that a bill's spelling can be compared with the ledger's.
//!
//! For example, `llama-3.3-70b-instruct` has the *brand* `llama`, the version `33`, the *size* `70b` and the
//! *qualifier* `instruct`. The version and all unclassified words, such as `mini`, form the [`Core`], which must
//! match exactly. Most other parts are *optional*: one side may omit them, but the two must not contradict each
//! other. A *modality* is a word such as `audio`. The lists of words are in `vocabulary`.

use std::collections::BTreeSet;

use super::vocabulary::{FILLERS, MODALITIES, MULTIMODAL, QUALIFIERS, is_billing_word, is_brand};

/// The letters after a number that make it a size: parameters (`70b`), experts (`128e`, `8x`) or context (`32k`).
const SIZE_UNITS: [&str; 5] = ["b", "e", "x", "k", "m"];

/// A parsed name, from a bill or from the ledger.
#[derive(Debug, Default)]
pub(super) struct ModelName {
    pub(super) core: Core,
    brands: BTreeSet<String>,
    modalities: BTreeSet<String>,
    /// A modality just before the word `input`, as in `Gemini 2.5 Flash Image Input`. It may be no part of the name.
    input_modality: Option<String>,
    qualifiers: BTreeSet<String>,
    sizes: BTreeSet<String>,
    /// The digits of a date or of a build number, such as `0324` or `001`.
    date: String,
    /// The number in a suffix such as `v2`.
    revision: String,
}

/// The parts that must be equal in two names of the same model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Core {
    words: BTreeSet<String>,
    /// The digits of the version, because Azure writes both `5.6` and `56`.
    version: String,
}

/// How well a model fits the name on a bill. Lower is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Distance {
    /// The optional parts that only the bill has.
    pub(super) only_billed: usize,
    /// The optional parts that only the model has.
    pub(super) only_known: usize,
}

impl ModelName {
    /// Parses the words of a model's ID.
    pub(super) fn of_model(words: &[String]) -> Self {
        let own: Vec<&str> = words.iter().map(String::as_str).filter(|word| !is_billing_word(word)).collect();
        Self::parse(&own)
    }

    /// Parses the first name in the words of a description. It ends at the next billing word.
    pub(super) fn in_description(words: &[String]) -> Self {
        let mut rest = words
            .iter()
            .map(String::as_str)
            .filter(|word| !FILLERS.contains(word))
            .skip_while(|word| is_billing_word(word))
            .peekable();
        let mut own = Vec::new();
        while let Some(word) = rest.next_if(|word| !is_billing_word(word)) {
            own.push(word);
        }

        // Fillers are gone, so the original words tell whether the modality stands directly before `input`.
        let is_before_input =
            |modality: &str| words.windows(2).any(|pair| pair[0] == modality && pair[1] == "input");
        let input_modality = own.pop_if(|last| MODALITIES.contains(last) && is_before_input(last));
        Self { input_modality: input_modality.map(str::to_owned), ..Self::parse(&own) }
    }

    fn parse(words: &[&str]) -> Self {
        let mut name = Self::default();
        let mut rest = words;
        while !rest.is_empty() {
            rest = name.take_part(rest);
        }
        // Bills write `Whisper` for `whisper-1`.
        if name.core.version == "1" {
            name.core.version.clear();
        }
        // Bills have one name for the `reasoning` and `non-reasoning` modes of a Grok model, so make those optional.
        if name.brands.contains("grok") {
            for word in ["reasoning", "non"] {
                if let Some(word) = name.core.words.take(word) {
                    name.qualifiers.insert(word);
                }
            }
        }
        name
    }

    /// Adds the part at the start of `words`, and returns the words after it.
    fn take_part<'w>(&mut self, words: &'w [&'w str]) -> &'w [&'w str] {
        match words {
            // Skip a price unit such as `1k`, or a format of the weights such as `fp8`.
            ["1", "k" | "m", rest @ ..] | ["fp", "4" | "8" | "16", rest @ ..] => rest,
            // `a22b` counts the active parameters.
            ["a", number, "b", rest @ ..] if is_number(number) => {
                self.sizes.insert(format!("a{number}b"));
                rest
            }
            [number, unit, rest @ ..] if is_number(number) && SIZE_UNITS.contains(unit) => {
                self.sizes.insert(format!("{number}{unit}"));
                rest
            }
            // `4o` is not `o4`.
            [number, "o", rest @ ..] if is_number(number) => {
                self.core.version.push_str(number);
                self.core.version.push('o');
                rest
            }
            ["v" | "g", number, rest @ ..] if is_number(number) => match rest {
                // `v3.1` is a version. Drop only the `v`, so that the next calls read the numbers.
                [minor, ..] if minor.len() == 1 && is_number(minor) && *minor != "0" => &words[1..],
                // `v2` and `v2.0` are revisions.
                _ => {
                    (*number).clone_into(&mut self.revision);
                    rest
                }
            },
            [number, rest @ ..] if is_number(number) && starts_date(number, rest) => {
                // The date includes the numbers after it, up to one that is a size.
                let is_size =
                    |index: usize| rest.get(index + 1).is_some_and(|unit| SIZE_UNITS.contains(unit));
                let length =
                    (0..rest.len()).take_while(|index| is_number(rest[*index]) && !is_size(*index)).count();
                self.date = words[..=length].concat();
                &rest[length..]
            }
            [number, rest @ ..] if is_number(number) => {
                // `2.0` is version 2.
                if *number != "0" {
                    self.core.version.push_str(number);
                }
                rest
            }
            // Ignore the rest of a fine-tuned model's name, which is its owner and its job.
            ["ft", ..] if !self.core.version.is_empty() => {
                self.core.words.insert("ft".to_owned());
                &[]
            }
            [word, rest @ ..] => {
                self.add_word(word);
                rest
            }
            [] => words,
        }
    }

    fn add_word(&mut self, word: &str) {
        let set = if FILLERS.contains(&word) {
            return;
        } else if is_brand(word) {
            &mut self.brands
        } else if MODALITIES.contains(&word) {
            &mut self.modalities
        } else if QUALIFIERS.contains(&word) {
            &mut self.qualifiers
        } else {
            &mut self.core.words
        };
        set.insert(word.to_owned());
    }

    /// How well this model fits a name on a bill that has the same [`Core`]. `None` if it is another model. `brands`
    /// has those of the whole description.
    pub(super) fn distance(&self, billed: &Self, brands: &BTreeSet<String>) -> Option<Distance> {
        let fits = self.has_brands_of(billed, brands)
            && self.has_modalities_of(billed)
            && (self.sizes.is_subset(&billed.sizes) || billed.sizes.is_subset(&self.sizes))
            && (self.date.ends_with(&billed.date) || billed.date.ends_with(&self.date))
            && (self.revision == billed.revision || self.revision.is_empty() || billed.revision.is_empty())
            && self.is_identified_by(billed);
        if !fits {
            return None;
        }
        // `Flash Image Input` may be image input to `flash`, or any input to `flash-image`. Prefer the former.
        let needs_input_modality = !self.modalities.is_subset(&billed.modalities);
        Some(Distance {
            only_billed: billed.count_parts_not_in(self) + usize::from(needs_input_modality),
            only_known: self.count_parts_not_in(billed),
        })
    }

    /// Whether the description has all of this model's brands, and the billed name has no other.
    fn has_brands_of(&self, billed: &Self, brands: &BTreeSet<String>) -> bool {
        // A name such as `mixtral` identifies the model without a brand, so the bill may add any.
        let needs_no_brand = self.brands.is_empty() && self.core.words.iter().any(|word| word.len() > 1);
        self.brands.is_subset(brands) && (needs_no_brand || billed.brands.is_subset(&self.brands))
    }

    /// Whether the bill names all of this model's modalities. It may name further ones only for a multimodal model.
    fn has_modalities_of(&self, billed: &Self) -> bool {
        let is_billed = |modality: &String| {
            billed.modalities.contains(modality) || billed.input_modality.as_ref() == Some(modality)
        };
        let is_multimodal = !self.modalities.is_empty()
            || self.core.words.iter().any(|word| MULTIMODAL.contains(&word.as_str()));
        self.modalities.iter().all(is_billed) && (is_multimodal || billed.modalities.is_empty())
    }

    /// Whether the names agree in more than the brand. `deepseek-v3` and `mistral-7b` have an empty core, so the bill
    /// must state their revision or size, although those are normally optional.
    fn is_identified_by(&self, billed: &Self) -> bool {
        self.core != Core::default()
            || !self.modalities.is_empty()
            || (!self.revision.is_empty() && self.revision == billed.revision)
            || (!self.sizes.is_empty() && !billed.sizes.is_empty())
    }

    fn count_parts_not_in(&self, other: &Self) -> usize {
        self.qualifiers.difference(&other.qualifiers).count()
            + self.modalities.difference(&other.modalities).count()
            + self.sizes.difference(&other.sizes).count()
            + usize::from(!self.date.is_empty() && other.date.is_empty())
            + usize::from(!self.revision.is_empty() && other.revision.is_empty())
    }
}

fn is_number(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a number starts a date or a build number: `1120`, `001`, `05-20` or `12-2025`.
fn starts_date(number: &str, rest: &[&str]) -> bool {
    let is_before_year = rest.first().is_some_and(|next| next.len() == 4 && next.starts_with("20"));
    number.len() >= 4
        || (number.len() >= 2 && number.starts_with('0'))
        || (number.len() == 2 && is_before_year)
}
