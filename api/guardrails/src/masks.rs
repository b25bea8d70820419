//! Placeholders such as `[EMAIL_3fa9c0d1e27b]`. One is a keyed hash of the caller and the value, so all nodes and turns agree
//! without shared state, and prompt caches and signed thinking stay valid.

use std::collections::BTreeMap;
use std::ops::Bound;

use aho_corasick::{AhoCorasick, MatchKind};
use ring::hmac;
use tollgate_api_types::spans::{Replacement, escaped};

use crate::scanner::Finding;

const HASH_BYTES: usize = 6;
/// The max size of the values that are kept. A session would otherwise collect them without end.
const MAX_KEPT_BYTES: usize = 4 << 20;

/// The values that one call or session has masked.
pub struct Masks {
    key: hmac::Key,
    /// By placeholder.
    values: BTreeMap<String, String>,
    bytes: usize,
}

impl Masks {
    /// `secret` is the same on all nodes.
    pub fn new(secret: &[u8], caller: &str) -> Self {
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), caller.as_bytes());
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), values: BTreeMap::new(), bytes: 0 }
    }

    /// The replacements for findings, each with whether its value may be restored. Those that overlap become one.
    pub fn mask(&mut self, text: &str, mut findings: Vec<(Finding, bool)>) -> Vec<Replacement> {
        findings.sort_by_key(|(finding, _)| finding.order());
        findings.dedup_by(|(next, is_next_kept), (last, is_kept)| {
            let overlaps = next.range.start < last.range.end;
            if overlaps {
                last.replacement.take_if(|_| next.range != last.range || next.replacement.is_none());
                last.range.end = last.range.end.max(next.range.end);
                *is_kept = *is_kept && *is_next_kept;
            }
            overlaps
        });
        let replace = |(Finding { label, range, replacement, .. }, is_kept)| {
            let text = replacement.unwrap_or_else(|| {
                let value = &text[range.clone()];
                let hash = hmac::sign(&self.key, value.as_bytes());
                let placeholder = format!("[{label}_{}]", hex::encode(&hash.as_ref()[..HASH_BYTES]));
                if is_kept && self.bytes < MAX_KEPT_BYTES && !self.values.contains_key(&placeholder) {
                    self.bytes += placeholder.len() + value.len();
                    self.values.insert(placeholder.clone(), value.to_owned());
                }
                placeholder
            });
            Replacement { range, text }
        };
        findings.into_iter().map(replace).collect()
    }

    /// Whether nothing can be restored.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The replacements that restore the values in a text.
    pub fn restore(&self, text: &str) -> Vec<Replacement> {
        let known = text.match_indices('[').filter_map(|(start, _)| {
            let mut before = self.values.range::<str, _>((Bound::Unbounded, Bound::Included(&text[start..])));
            let (placeholder, value) =
                before.next_back().filter(|(known, _)| text[start..].starts_with(*known))?;
            Some(Replacement { range: start..start + placeholder.len(), text: value.clone() })
        });
        known.collect()
    }

    /// Undoes [`Masks::restore`] in a body or a stream, where a value may be escaped once or twice.
    pub fn hide(&self, body: &[u8]) -> Vec<u8> {
        let forms = self.values.iter().flat_map(|(placeholder, value)| {
            [value.clone(), escaped(value), escaped(&escaped(value))].map(|form| (form, placeholder))
        });
        let (forms, placeholders): (Vec<_>, Vec<_>) = forms.unzip();
        let automaton = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(forms);
        automaton.map(|automaton| automaton.replace_all_bytes(body, &placeholders)).unwrap_or_default()
    }

    /// The start of a placeholder that more text could complete.
    pub(crate) fn unfinished(&self, text: &str) -> Option<usize> {
        let start = text.rfind('[')?;
        let (next, _) =
            self.values.range::<str, _>((Bound::Excluded(&text[start..]), Bound::Unbounded)).next()?;
        next.starts_with(&text[start..]).then_some(start)
    }
}

/// Adds the later occurrences of the values that will be restored. A restored value comes back in the next turn, where
/// its detector may lack the context to find it. Earlier texts stay as they are, so no turn changes an earlier one.
pub fn add_repeats(texts: &[&str], findings: &mut [Vec<Finding>], is_restored: impl Fn(&Finding) -> bool) {
    let mut firsts: BTreeMap<&str, (usize, Finding)> = BTreeMap::new();
    for (index, (text, findings)) in texts.iter().zip(&*findings).enumerate() {
        for finding in findings.iter().filter(|finding| finding.replacement.is_none() && is_restored(finding))
        {
            firsts.entry(&text[finding.range.clone()]).or_insert_with(|| (index, finding.clone()));
        }
    }
    let automaton = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(firsts.keys());
    let firsts: Vec<_> = firsts.into_values().collect();
    let (Ok(automaton), Some(start)) = (automaton, firsts.iter().map(|(index, _)| index + 1).min()) else {
        return;
    };
    for (index, (text, findings)) in texts.iter().zip(findings).enumerate().skip(start) {
        for found in automaton.find_iter(text) {
            let (first, finding) = &firsts[found.pattern().as_usize()];
            let is_word = !text[..found.start()].ends_with(|c: char| c.is_ascii_alphanumeric())
                && !text[found.end()..].starts_with(|c: char| c.is_ascii_alphanumeric());
            findings.extend(
                (*first < index && is_word).then(|| Finding { range: found.range(), ..finding.clone() }),
            );
        }
    }
}
