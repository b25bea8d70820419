//! Matches the names that providers' reports use for models with those in the ledger.

/// Words that distinguish a model from its relatives: `gpt-5-mini` is not `gpt-5`.
const VARIANTS: [&str; 16] = [
    "mini",
    "nano",
    "micro",
    "lite",
    "flash",
    "pro",
    "premier",
    "turbo",
    "haiku",
    "sonnet",
    "opus",
    "codex",
    "realtime",
    "transcribe",
    "tts",
    "max",
];
/// Words of a model's ID that descriptions leave out.
const OMITTED: [&str; 3] = ["instruct", "preview", "exp"];

/// A model's family: its name without a reseller's prefix, a date or a version. For example,
/// `us.anthropic.claude-sonnet-4-20250514-v1:0` gives `claude-sonnet-4`. Families are compared because an interrupted
/// request has only the undated alias, and reports may list a model under either name.
pub(super) fn family(model: &str) -> String {
    let lower_case = model.to_ascii_lowercase();
    let mut name = lower_case.rsplit('/').next().unwrap_or_default();

    // Remove prefixes such as `us.anthropic.`. A dot after a digit belongs to a version.
    while let Some((prefix, rest)) = name.split_once('.')
        && !prefix.contains(|c: char| c.is_ascii_digit())
    {
        name = rest;
    }
    name = name.split('@').next().unwrap_or_default();

    // Remove suffixes of these shapes, in which 9 stands for any digit.
    for shape in ["-v9:9", "-9999-99-99", "-99999999", "-latest"] {
        let start = name.len().saturating_sub(shape.len());
        let fits =
            |(byte, expected): (u8, u8)| byte == expected || (expected == b'9' && byte.is_ascii_digit());
        if start > 0 && name.get(start..).is_some_and(|end| end.bytes().zip(shape.bytes()).all(fits)) {
            name = &name[..start];
        }
    }
    name.to_owned()
}

/// The words and numbers of a text, in lower case: `NovaPro-4o` has `nova`, `pro`, `4` and `o`.
pub(crate) fn words(text: &str) -> Vec<String> {
    let mut words = Vec::<String>::new();
    let mut last = ' ';
    for next in text.chars() {
        if next.is_alphanumeric() {
            // A word ends at punctuation, between a letter and a digit, and before a capital that follows a small
            // letter.
            let continues = last.is_alphanumeric()
                && last.is_numeric() == next.is_numeric()
                && !(last.is_lowercase() && next.is_uppercase());
            match words.last_mut() {
                Some(word) if continues => word.extend(next.to_lowercase()),
                _ => words.push(next.to_lowercase().collect()),
            }
        }
        last = next;
    }
    words
}

/// Finds models in descriptions such as `Claude Sonnet 4.5 (Amazon Bedrock Edition)`.
pub(super) struct Finder<'a> {
    /// Each family and the words of its name, longest name first.
    families: Vec<(&'a str, Vec<String>)>,
}

impl<'a> Finder<'a> {
    pub(super) fn new(families: impl Iterator<Item = &'a str>) -> Self {
        let own_words =
            |family| words(family).into_iter().filter(|word| !OMITTED.contains(&&**word)).collect::<Vec<_>>();
        let mut all: Vec<_> = families
            .map(|family| (family, own_words(family)))
            .filter(|(_, words)| !words.is_empty())
            .collect();
        all.sort_by_key(|(_, words)| std::cmp::Reverse(words.len()));
        Self { families: all }
    }

    /// The family with the longest name that the description has.
    pub(super) fn find(&self, description: &str) -> Option<&'a str> {
        let text = words(description);
        self.families.iter().find(|(_, name)| is_named(name, &text)).map(|(family, _)| *family)
    }
}

/// Whether `text` names this model. The words may be in another order, as in `Claude 4.5 Sonnet`, but not the numbers.
fn is_named(name: &[String], text: &[String]) -> bool {
    let is_number = |word: &&String| word.bytes().all(|byte| byte.is_ascii_digit());
    let is_same = |part: &[String]| {
        name.iter().all(|word| part.contains(word))
            && part.iter().filter(is_number).eq(name.iter().filter(is_number))
    };
    // Whether the text continues the name after `end`, as `gpt-4o` and `gpt-4.1` continue `gpt-4`.
    let is_continued = |end: usize| {
        let Some(next) = text.get(end) else { return false };
        let is_minor_version = next.len() <= 2 && is_number(&next) && is_number(&&text[end - 1]);
        next == "o" || is_minor_version
    };

    let mut is_found = false;
    for (start, part) in text.windows(name.len()).enumerate() {
        if is_same(part) {
            if is_continued(start + name.len()) {
                return false;
            }
            is_found = true;
        }
    }
    let is_other_variant = text.iter().any(|word| VARIANTS.contains(&word.as_str()) && !name.contains(word));
    is_found && !is_other_variant
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_family_has_no_prefix_date_or_version() {
        for (model, expected) in [
            ("gpt-4.1-2025-04-14", "gpt-4.1"),
            ("us.anthropic.claude-sonnet-4-5-20250929-v1:0", "claude-sonnet-4-5"),
            ("claude-opus-4-1@20250805", "claude-opus-4-1"),
            ("models/Gemini-2.5-Pro", "gemini-2.5-pro"),
            ("claude-3-5-haiku-latest", "claude-3-5-haiku"),
            ("é-latest", "é"),
            ("", ""),
        ] {
            assert_eq!(family(model), expected);
        }
    }

    #[test]
    fn a_description_names_one_model_or_none() {
        let known = [
            "gpt-4",
            "gpt-4o",
            "gpt-5",
            "gpt-5-mini",
            "claude-sonnet-4",
            "claude-sonnet-4-5",
            "nova-pro",
            "gemini-2.5-flash",
        ];
        let finder = Finder::new(known.into_iter());
        for (description, expected) in [
            ("Azure OpenAI - gpt-4o-0806-Inp-glbl - US East", Some("gpt-4o")),
            ("Azure OpenAI - gpt-4o-mini-0718-Inp-glbl", None),
            ("Azure OpenAI - gpt 4.1 Outp glbl", None),
            ("Azure OpenAI GPT5 - GPT 5 Mini outpt Glbl", Some("gpt-5-mini")),
            ("Azure OpenAI GPT5 - GPT 5.1 inp Gl", None),
            ("Claude Sonnet 4.5 (Amazon Bedrock Edition)", Some("claude-sonnet-4-5")),
            ("USE1-Claude4Sonnet-input-tokens", Some("claude-sonnet-4")),
            ("Claude Sonnet 5.4", None),
            ("USE1-NovaPro-output-tokens", Some("nova-pro")),
            ("Gemini 2.5 Flash GA Text Input - Predictions", Some("gemini-2.5-flash")),
            ("Gemini 2.5 Flash Lite Text Input - Predictions", None),
        ] {
            assert_eq!(finder.find(description), expected, "{description}");
        }
    }
}
