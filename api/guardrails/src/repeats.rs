//! Finds the other occurrences of a sensitive value, so that all of them are masked.
//!
//! A detector may recognize a value only by its context, as in `password: hunter22`, and would miss a bare `hunter22`
//! elsewhere. [`add`] handles the texts of a whole body, and `Streamed` a text that arrives in chunks.

use std::collections::BTreeMap;
use std::ops::Range;

use aho_corasick::{AhoCorasick, MatchKind};

use crate::scanner::Finding;

/// A stream follows at most this many values, each up to this size.
const MAX_STREAMED_VALUES: usize = 256;
const MAX_STREAMED_BYTES: usize = 256;

/// One of the texts of a body.
#[derive(Clone, Copy)]
pub struct Text<'a> {
    /// The text.
    pub text: &'a str,
    /// Whether it is thinking that a provider has signed together with all that precedes it.
    pub is_signed: bool,
}

/// The first finding of a value by one rule.
struct First {
    finding: Finding,
    /// The index of the first text in which occurrences are added: the one after the last signed thinking so far.
    from: usize,
}

/// Extends `findings`, which has one list for each of `texts`, with the other occurrences of the values that
/// `is_masked` selects. No occurrence is added at or before signed thinking that precedes the value's first finding,
/// because the provider would reject the thinking if the text before it changed.
pub fn add(texts: &[Text<'_>], findings: &mut [Vec<Finding>], is_masked: impl Fn(&Finding) -> bool) {
    let mut by_value: BTreeMap<&str, Vec<First>> = BTreeMap::new();
    let mut from = 0;
    for (index, (Text { text, is_signed }, findings)) in texts.iter().zip(&*findings).enumerate() {
        if *is_signed {
            from = index + 1;
        }
        for finding in findings.iter().filter(|finding| is_repeatable(finding) && is_masked(finding)) {
            let firsts = by_value.entry(&text[finding.range.clone()]).or_default();
            if firsts.iter().all(|first| first.finding.rule != finding.rule) {
                firsts.push(First { finding: finding.clone(), from });
            }
        }
    }
    if by_value.is_empty() {
        return;
    }

    let automaton = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(by_value.keys());
    let Ok(automaton) = automaton else { return };
    let by_pattern: Vec<Vec<First>> = by_value.into_values().collect();
    for (index, (Text { text, .. }, findings)) in texts.iter().zip(findings).enumerate() {
        let known = findings.len();
        for found in automaton.find_iter(text).filter(|found| is_whole_word(text, found.range())) {
            let firsts = by_pattern[found.pattern().as_usize()].iter().filter(|first| first.from <= index);
            findings.extend(firsts.map(|first| Finding { range: found.range(), ..first.finding.clone() }));
        }
        if findings.len() > known {
            crate::scanner::sort(findings);
        }
    }
}

/// The values that have been masked in one streamed text.
#[derive(Default)]
pub(crate) struct Streamed {
    findings: BTreeMap<String, Finding>,
}

impl Streamed {
    /// Follows the value of a finding in `text` from now on.
    pub(crate) fn follow(&mut self, text: &str, finding: &Finding) {
        let Some(value) = text.get(finding.range.clone()) else { return };
        let has_room = self.findings.len() < MAX_STREAMED_VALUES && value.len() <= MAX_STREAMED_BYTES;
        if has_room && is_repeatable(finding) && !self.findings.contains_key(value) {
            self.findings.insert(value.to_owned(), finding.clone());
        }
    }

    /// The occurrences in `text`. One at its very end counts only if the text `is_complete`.
    pub(crate) fn find(&self, text: &str, is_complete: bool) -> Vec<Finding> {
        let mut all = Vec::new();
        for (value, finding) in &self.findings {
            let ranges = text.match_indices(value).map(|(at, _)| at..at + value.len());
            let whole = ranges.filter(|range| {
                is_whole_word(text, range.clone()) && (is_complete || range.end < text.len())
            });
            all.extend(whole.map(|range| Finding { range, ..finding.clone() }));
        }
        all
    }

    /// The offset from which `text` must be held back, because its end may be the start of a followed value or is
    /// within a word. Returns `None` if no value is followed.
    pub(crate) fn unfinished(&self, text: &str) -> Option<usize> {
        if self.findings.is_empty() {
            return None;
        }
        let first = text.ceil_char_boundary(text.len().saturating_sub(MAX_STREAMED_BYTES));
        let is_start = |at: &usize| {
            let rest = &text[*at..];
            let next = self
                .findings
                .range::<str, _>((std::ops::Bound::Included(rest), std::ops::Bound::Unbounded))
                .next();
            next.is_some_and(|(value, _)| value.starts_with(rest))
        };
        let mut starts = text[first..].char_indices().map(|(at, _)| first + at);
        let start = starts.find(is_start).unwrap_or(text.len());
        // The word's start is kept too, so that a value within a word is not taken for a whole one.
        Some(first + text[first..start].trim_end_matches(|c: char| c.is_ascii_alphanumeric()).len())
    }
}

/// Whether a finding applies to other occurrences too. An external service's rejection or own replacement does not.
fn is_repeatable(finding: &Finding) -> bool {
    finding.replacement.is_none() && !finding.is_rejection()
}

/// Whether no digit or cased letter adjoins `range`. Letters without case do not count, because scripts such as Chinese
/// have no spaces between their words.
pub(crate) fn is_whole_word(text: &str, range: Range<usize>) -> bool {
    let is_in_word = |c: char| c.is_ascii_digit() || c.is_lowercase() || c.is_uppercase();
    !text[..range.start].ends_with(is_in_word) && !text[range.end..].starts_with(is_in_word)
}
