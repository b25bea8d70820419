//! The model name that a backend receives instead of the client's. Each `*` is replaced by the text that the rule's
//! corresponding wildcard matched, so mapping `openai/*` to `*` strips a prefix.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::fmt;
use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::specificity::Specificity;
use super::{HeaderMatch, MODEL_HEADER, ValueMatch};

/// Finds the wildcards `.*` and `.+` (group 1) in the text of a regular expression. It also matches escapes and
/// character classes, so that `\.*` and `[.*]` are not mistaken for wildcards.
static WILDCARD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\\.|\[[^\]]*\]|(\.[*+])\??").expect("the pattern is valid"));

/// A compiled `modelNameOverride`.
#[derive(Clone, Debug)]
pub struct ModelOverride {
    name: String,
    /// The rule's model matches, most specific first, with a named group for each wildcard. Empty for a fixed name.
    matches: Vec<ValueMatch>,
}

impl ModelOverride {
    /// Compiles the override `name`. `conditions` are the rule's matches.
    pub(crate) fn new(name: &str, conditions: &[Vec<HeaderMatch>]) -> Self {
        if !name.contains('*') {
            return Self { name: name.to_owned(), matches: Vec::new() };
        }
        let on_model = conditions.iter().flatten().filter(|header| header.name == MODEL_HEADER);
        let mut matches: Vec<_> = on_model.map(|header| &header.value).collect();
        matches.sort_by_key(|value| Reverse(Specificity::literals(value)));
        Self { name: name.to_owned(), matches: matches.into_iter().map(with_groups).collect() }
    }

    /// Returns the name if it is the same for all requests.
    pub fn fixed(&self) -> Option<&str> {
        (!self.name.contains('*')).then_some(&self.name)
    }

    /// The inverse of `apply`: the requested names that become `upstream`. It handles only overrides and patterns with
    /// a single wildcard.
    pub(super) fn sources(&self, upstream: &str) -> Vec<String> {
        // `middle` is the part of `upstream` that the override's `*` stands for.
        let ends = self.name.split_once('*');
        let Some(middle) = ends.and_then(|(start, end)| upstream.strip_prefix(start)?.strip_suffix(end))
        else {
            return Vec::new();
        };
        // A `*` may also stand for the whole requested name. Each guess is verified by applying the override to it.
        let filled = self.matches.iter().filter_map(|value| fill_wildcard(value, middle));
        let guesses = filled.chain([middle.to_owned()]);
        guesses.filter(|requested| self.apply(requested) == upstream).collect()
    }

    /// Substitutes the wildcards. A `*` without a corresponding wildcard is replaced by the entire requested name.
    pub(super) fn apply(&self, requested: &str) -> Cow<'_, str> {
        if let Some(name) = self.fixed() {
            return Cow::Borrowed(name);
        }
        let captures = match self.matches.iter().find(|value| value.matches(requested.as_bytes())) {
            Some(ValueMatch::Pattern(pattern)) => pattern.captures(requested),
            Some(ValueMatch::Exact(_)) | None => None,
        };
        // The text that each wildcard matched, from the groups `star1`, `star2` and so on. See `with_groups`.
        let groups = captures
            .iter()
            .flat_map(|all| (0..all.len()).filter_map(|index| all.name(&format!("star{index}"))));
        let mut matched = groups.map(|group| group.as_str());
        let mut literals = self.name.split('*');
        let mut name = literals.next().unwrap_or_default().to_owned();
        for literal in literals {
            name.push_str(matched.next().unwrap_or(requested));
            name.push_str(literal);
        }
        Cow::Owned(name)
    }
}

/// The name that a pattern from `with_groups` matches if its first wildcard stands for `middle`. For example,
/// `^(?:openai/(?<star1>.*?))$` and `gpt-5` give `openai/gpt-5`.
fn fill_wildcard(value: &ValueMatch, middle: &str) -> Option<String> {
    let ValueMatch::Pattern(pattern) = value else { return None };
    let (start, rest) = pattern.as_str().strip_prefix("^(?:")?.split_once("(?<star1>")?;
    let (_wildcard, end) = rest.strip_suffix(")$")?.split_once(')')?;
    // Dropping the backslashes turns escaped characters back into plain ones.
    Some([&start.replace('\\', ""), middle, &end.replace('\\', "")].concat())
}

/// Wraps each wildcard in a named group: `star1`, `star2` and so on.
///
/// The groups are lazy, so `*/*` splits `vendor/org/model` at the first slash.
fn with_groups(value: &ValueMatch) -> ValueMatch {
    let ValueMatch::Pattern(pattern) = value else { return value.clone() };
    let mut index = 0;
    let grouped = WILDCARD.replace_all(pattern.as_str(), |found: &Captures<'_>| {
        let Some(wildcard) = found.get(1) else { return found[0].to_owned() };
        index += 1;
        format!("(?<star{index}>{}?)", wildcard.as_str())
    });
    Regex::new(&grouped).map_or_else(|_| value.clone(), ValueMatch::Pattern)
}

impl fmt::Display for ModelOverride {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
