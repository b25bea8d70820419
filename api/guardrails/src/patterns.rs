//! Compiles the patterns of rules: those of the built-in detectors, and the operator's own.

use std::collections::BTreeMap;
use std::ops::Range;

use aho_corasick::{AhoCorasick, MatchKind};
use regex_automata::hybrid::dfa::DFA;
use regex_automata::meta::Regex;
use regex_automata::nfa::thompson::{self, WhichCaptures};

use crate::detect::{Candidate, Check, Detector, spellings};

/// The label of an operator's patterns and words.
pub const CUSTOM_LABEL: &str = "REDACTED";
const MAX_AUTOMATON_BYTES: usize = 32 << 20;

/// What one rule looks for.
#[derive(Clone, Debug, Default)]
pub struct Rule {
    /// Built-in detectors.
    pub detectors: Vec<Detector>,
    /// Regular expressions.
    pub patterns: Vec<String>,
    /// Whole words or phrases, in any case.
    pub words: Vec<String>,
    /// Regular expressions. A value that one of them matches in full is not reported.
    pub exceptions: Vec<String>,
}

/// Why rules cannot be compiled.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRule {
    /// One expression or word is at fault.
    #[error("rule {rule}: `{text}`: {reason}")]
    Pattern {
        /// The index of the rule.
        rule: usize,
        /// The expression or word.
        text: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The automaton exceeds its limit.
    #[error("the rules are too large: {0}")]
    TooLarge(String),
}

/// One compiled pattern of a rule.
#[derive(Debug)]
pub(crate) struct Pattern {
    expression: String,
    pub(crate) regex: Regex,
    /// The index of the rule.
    pub(crate) rule: usize,
    pub(crate) label: &'static str,
    pub(crate) search: Search,
    pub(crate) has_word_boundary: bool,
}

/// Where a pattern is tried, and how its candidates are checked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Search {
    /// Near a hint, which is a cheap sign of a value, such as an `@`. See `detect::hints`.
    NearHints(Check),
    /// Where one of `keywords` starts.
    AtKeywords { keywords: &'static [&'static str], check: fn(Candidate<'_>) -> Vec<Range<usize>> },
    /// The operator wrote the pattern. Each match is a value.
    Everywhere,
}

/// Patterns that are searched together in one pass.
#[derive(Debug)]
pub(crate) struct PatternSet {
    pub(crate) regex: Regex,
    /// The patterns' indexes in the list of all patterns.
    pub(crate) indexes: Vec<usize>,
}

/// Keywords that are searched together in one pass.
#[derive(Debug)]
pub(crate) struct Keywords {
    pub(crate) finder: AhoCorasick,
    /// For each keyword of `finder`, the indexes of its patterns.
    pub(crate) indexes: Vec<Vec<usize>>,
}

impl Rule {
    /// The patterns of the rule's detectors, followed by the operator's own. `rule` is the rule's index.
    pub(crate) fn compile_patterns(&self, rule: usize) -> Result<Vec<Pattern>, InvalidRule> {
        let mut patterns = Vec::new();
        for detector in &self.detectors {
            let hinted =
                detector.patterns().iter().map(|&(expression, check)| (expression, Search::NearHints(check)));
            let others = detector.keyword_patterns().iter().map(|pattern| {
                (pattern.expression, Search::AtKeywords { keywords: pattern.keywords, check: pattern.check })
            });
            for (expression, search) in hinted.chain(others) {
                patterns.push(Pattern::new(format!("(?-u:{expression})"), rule, detector.label(), search)?);
            }
        }

        for pattern in self.patterns.iter().cloned().chain(word_pattern(&self.words)) {
            patterns.push(Pattern::new(
                validate_pattern(rule, &pattern)?,
                rule,
                CUSTOM_LABEL,
                Search::Everywhere,
            )?);
        }
        Ok(patterns)
    }

    /// Compiles the exceptions so that they match only whole values. `rule` is the rule's index.
    pub(crate) fn compile_exceptions(&self, rule: usize) -> Result<Regex, InvalidRule> {
        let mut expressions = Vec::new();
        for pattern in &self.exceptions {
            expressions.push(format!("^(?:{})$", validate_pattern(rule, pattern)?));
        }
        Regex::new_many(&expressions).map_err(|error| too_large(&error))
    }
}

impl Pattern {
    fn new(
        expression: String,
        rule: usize,
        label: &'static str,
        search: Search,
    ) -> Result<Self, InvalidRule> {
        let regex = compile_regex(&[&expression])?;
        let has_word_boundary = expression.contains(r"\b");
        Ok(Self { expression, regex, rule, label, search, has_word_boundary })
    }

    /// Whether the operator wrote this pattern.
    pub(crate) const fn is_custom(&self) -> bool {
        matches!(self.search, Search::Everywhere)
    }

    /// The part of a candidate that is the value, for a pattern that has no keywords.
    pub(crate) fn value(&self, candidate: Candidate<'_>) -> Option<Range<usize>> {
        if let Search::NearHints(check) = self.search { check(candidate) } else { candidate.whole_if(true) }
    }

    /// The length of the shortest match.
    pub(crate) fn min_bytes(&self) -> Option<usize> {
        regex_syntax::parse(&self.expression).ok()?.properties().minimum_len()
    }
}

impl PatternSet {
    /// Compiles the selected patterns into one regex. Returns `None` if there are none.
    pub(crate) fn compile(
        patterns: &[Pattern],
        is_selected: fn(&Pattern) -> bool,
    ) -> Result<Option<Self>, InvalidRule> {
        let indexes: Vec<usize> =
            (0..patterns.len()).filter(|index| is_selected(&patterns[*index])).collect();
        if indexes.is_empty() {
            return Ok(None);
        }
        let expressions: Vec<&str> = indexes.iter().map(|index| &*patterns[*index].expression).collect();
        Ok(Some(Self { regex: compile_regex(&expressions)?, indexes }))
    }
}

impl Keywords {
    pub(crate) const MAX_SETS: usize = 2;

    /// Returns one set for the short keywords and one for the others, if there are any. A search compares as many first
    /// bytes as its shortest keyword has, and is much slower with three than with four.
    pub(crate) fn compile(patterns: &[Pattern]) -> Result<Vec<Self>, InvalidRule> {
        let mut by_keyword: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, pattern) in patterns.iter().enumerate() {
            let Search::AtKeywords { keywords, .. } = pattern.search else { continue };
            // The fastest search cannot ignore case.
            let ignores_case = pattern.expression.contains("(?i");
            let spell =
                |keyword: &&str| if ignores_case { spellings(keyword) } else { vec![(*keyword).to_owned()] };
            for keyword in keywords.iter().flat_map(spell) {
                by_keyword.entry(keyword).or_default().push(index);
            }
        }

        let (short, long): (BTreeMap<_, _>, _) =
            by_keyword.into_iter().partition(|(keyword, _)| keyword.len() < 4);
        let mut sets = Vec::new();
        for keywords in [short, long].into_iter().filter(|keywords| !keywords.is_empty()) {
            let finder = AhoCorasick::builder().match_kind(MatchKind::LeftmostFirst).build(keywords.keys());
            let finder = finder.map_err(|error| too_large(&error))?;
            sets.push(Self { finder, indexes: keywords.into_values().collect() });
        }
        Ok(sets)
    }
}

/// Builds the automaton that tells whether a text is the start of a match of any pattern.
pub(crate) fn prefixes(patterns: &[Pattern]) -> Result<DFA, InvalidRule> {
    let expressions: Vec<&str> = patterns.iter().map(|pattern| &*pattern.expression).collect();
    let nfa_config =
        thompson::Config::new().which_captures(WhichCaptures::None).nfa_size_limit(Some(MAX_AUTOMATON_BYTES));
    DFA::builder()
        .configure(DFA::config().match_kind(regex_automata::MatchKind::All).skip_cache_capacity_check(true))
        .thompson(nfa_config)
        .build_many(&expressions)
        .map_err(|error| too_large(&error))
}

fn compile_regex(expressions: &[&str]) -> Result<Regex, InvalidRule> {
    let config = Regex::config()
        .which_captures(WhichCaptures::Implicit)
        .nfa_size_limit(Some(MAX_AUTOMATON_BYTES))
        .hybrid_cache_capacity(MAX_AUTOMATON_BYTES);
    Regex::builder().configure(config).build_many(expressions).map_err(|error| too_large(&error))
}

fn too_large(error: &dyn std::error::Error) -> InvalidRule {
    InvalidRule::TooLarge(error.source().unwrap_or(error).to_string())
}

/// One expression that matches any of `words`, and prefers the longest. Returns `None` if there are no words.
fn word_pattern(words: &[String]) -> Option<String> {
    if words.is_empty() {
        return None;
    }
    let mut words: Vec<&str> = words.iter().map(|word| word.trim()).collect();
    words.sort_by_key(|word| std::cmp::Reverse(word.len()));
    // `\b` is useful only next to a letter or digit. After the `+` of `C++`, it would require a letter to follow.
    let boundary = |c: Option<char>| if c.is_some_and(|c| c.is_ascii_alphanumeric()) { r"\b" } else { "" };
    let pattern = |word: &&str| {
        let parts: Vec<_> = word.split_whitespace().map(regex_syntax::escape).collect();
        [boundary(word.chars().next()), &parts.join(r"\s+"), boundary(word.chars().next_back())].concat()
    };
    let alternatives: Vec<String> = words.iter().map(pattern).collect();
    Some(format!("(?i:{})", alternatives.join("|")))
}

/// Validates an operator's expression, and returns it with ASCII word boundaries, because a DFA cannot match Unicode
/// ones.
fn validate_pattern(rule: usize, pattern: &str) -> Result<String, InvalidRule> {
    let invalid =
        |reason: String| InvalidRule::Pattern { rule, text: pattern.chars().take(100).collect(), reason };
    let parsed = regex_syntax::parse(pattern)
        .map_err(|error| invalid(error.to_string().lines().last().unwrap_or_default().to_owned()))?;
    if parsed.properties().minimum_len() == Some(0) {
        return Err(invalid("it matches the empty text".to_owned()));
    }

    let mut result = String::new();
    let mut chars = pattern.chars();
    while let Some(next) = chars.next() {
        if next != '\\' {
            result.push(next);
            continue;
        }
        match chars.next() {
            Some('b') => result.push_str(r"(?-u:\b)"),
            Some('B') => result.push_str(r"(?-u:\B)"),
            escaped => {
                result.push('\\');
                result.extend(escaped);
            }
        }
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Detector::{Passwords, Secrets};

    /// `aho-corasick` searches with vector instructions only for up to 64 patterns.
    #[test]
    fn the_keywords_fit_the_fast_search() {
        let rule = Rule { detectors: vec![Secrets, Passwords], ..Rule::default() };
        for set in Keywords::compile(&rule.compile_patterns(0).unwrap()).unwrap() {
            assert!(set.finder.patterns_len() <= 64, "{}", set.finder.patterns_len());
        }
    }
}
