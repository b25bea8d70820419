//! Replaces sensitive values with placeholders such as `[EMAIL_3fa9c0d1e27b]`, and restores them.
//!
//! A placeholder contains a keyed hash of the caller and the value. All nodes and turns therefore choose the same one
//! without shared state, which keeps prompt caches and signed thinking valid.
//!
//! A *finding* is a range of the text that a guardrail's rule matched, such as an e-mail address. Values are masked
//! before a request goes to the model. If the response repeats a placeholder, the value is restored for the client.

use std::collections::BTreeMap;
use std::ops::Bound;

use aho_corasick::{AhoCorasick, MatchKind};
use ring::hmac;
use tollgate_api_types::spans::{Replacement, escaped};

use crate::scanner::Finding;

/// How much of the hash a placeholder shows. Each byte takes two hex digits.
const HASH_BYTES: usize = 6;
/// The max size of the values that are kept. A session would otherwise collect them without end.
const MAX_KEPT_BYTES: usize = 4 << 20;

/// The values that one call or session has masked.
pub struct Masks {
    key: hmac::Key,
    /// The values that can be restored, keyed by placeholder.
    values: BTreeMap<String, String>,
    /// The total size of the keys and values in `values`.
    bytes: usize,
}

impl Masks {
    /// Derives the caller's hash key from `secret`, which must be the same on all nodes.
    pub fn new(secret: &[u8], caller: &str) -> Self {
        let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), caller.as_bytes());
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()), values: BTreeMap::new(), bytes: 0 }
    }

    /// Returns the replacements that mask `findings` in `text`. Each finding comes with a flag that says whether its
    /// value may be restored. Overlapping findings get one replacement.
    pub fn mask(&mut self, text: &str, mut findings: Vec<(Finding, bool)>) -> Vec<Replacement> {
        merge_overlaps(&mut findings);

        let replace = |(Finding { label, range, replacement, .. }, may_restore)| {
            // An external guardrail service chose its own replacement. Such a value is never restored.
            if let Some(text) = replacement {
                return Replacement { range, text };
            }
            let value = &text[range.clone()];
            let placeholder = self.placeholder(&label, value);
            if may_restore {
                self.remember(&placeholder, value);
            }
            Replacement { range, text: placeholder }
        };
        findings.into_iter().map(replace).collect()
    }

    fn placeholder(&self, label: &str, value: &str) -> String {
        let hash = hmac::sign(&self.key, value.as_bytes());
        format!("[{label}_{}]", hex::encode(&hash.as_ref()[..HASH_BYTES]))
    }

    /// Keeps a value so that it can be restored, unless too much is kept already.
    fn remember(&mut self, placeholder: &str, value: &str) {
        if self.bytes < MAX_KEPT_BYTES && !self.values.contains_key(placeholder) {
            self.bytes += placeholder.len() + value.len();
            self.values.insert(placeholder.to_owned(), value.to_owned());
        }
    }

    /// Whether nothing can be restored.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The replacements that restore the values in a text.
    pub fn restore(&self, text: &str) -> Vec<Replacement> {
        let mut replacements = Vec::new();
        for (start, _) in text.match_indices('[') {
            // A placeholder that `rest` starts with is the last one that does not sort after `rest`.
            let rest = &text[start..];
            let mut not_after = self.values.range::<str, _>((Bound::Unbounded, Bound::Included(rest)));
            if let Some((placeholder, value)) = not_after.next_back()
                && rest.starts_with(placeholder)
            {
                replacements
                    .push(Replacement { range: start..start + placeholder.len(), text: value.clone() });
            }
        }
        replacements
    }

    /// Undoes [`Masks::restore`] in a body or a stream, where a value may be JSON-escaped once or twice. If the search
    /// cannot be built, the result is empty, so that no value is revealed.
    pub fn hide(&self, body: &[u8]) -> Vec<u8> {
        let forms = self.values.iter().flat_map(|(placeholder, value)| {
            [value.clone(), escaped(value), escaped(&escaped(value))].map(|form| (form, placeholder))
        });
        let (forms, placeholders): (Vec<_>, Vec<_>) = forms.unzip();
        let automaton = AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(forms);
        automaton.map(|automaton| automaton.replace_all_bytes(body, &placeholders)).unwrap_or_default()
    }

    /// If `text` ends with an incomplete placeholder, returns the offset at which that starts.
    pub(crate) fn unfinished(&self, text: &str) -> Option<usize> {
        let start = text.rfind('[')?;
        // A placeholder that extends the end of `text` is the first one that sorts after it.
        let (next, _) =
            self.values.range::<str, _>((Bound::Excluded(&text[start..]), Bound::Unbounded)).next()?;
        next.starts_with(&text[start..]).then_some(start)
    }
}

/// Sorts findings, and merges those that overlap. A merged value may be restored only if all its parts may.
fn merge_overlaps(findings: &mut Vec<(Finding, bool)>) {
    findings.sort_by(|(one, _), (other, _)| one.sort_key().cmp(&other.sort_key()));
    // Returning true removes `next`, which has then been merged into the finding before it.
    findings.dedup_by(|(next, may_restore_next), (merged, may_restore_merged)| {
        if next.range.start >= merged.range.end {
            return false;
        }
        // A service's own replacement is valid only for the exact range that the service chose.
        if next.range != merged.range || next.replacement.is_none() {
            merged.replacement = None;
        }
        merged.range.end = merged.range.end.max(next.range.end);
        *may_restore_merged &= *may_restore_next;
        true
    });
}

/// The first finding of a value in a list of texts.
struct FirstFinding {
    text_index: usize,
    finding: Finding,
}

/// Adds the later occurrences of the values that will be restored. A restored value comes back in the next turn, where
/// its detector may lack the context to find it. Earlier texts stay as they are, so no turn changes an earlier one.
pub fn add_repeats(texts: &[&str], findings: &mut [Vec<Finding>], is_restored: impl Fn(&Finding) -> bool) {
    // Collect each distinct value with its first finding, and then search the later texts for all values at once.
    let mut first_by_value: BTreeMap<&str, FirstFinding> = BTreeMap::new();
    for (text_index, (text, findings)) in texts.iter().zip(&*findings).enumerate() {
        for finding in findings {
            if finding.replacement.is_none() && is_restored(finding) {
                let value = &text[finding.range.clone()];
                first_by_value
                    .entry(value)
                    .or_insert_with(|| FirstFinding { text_index, finding: finding.clone() });
            }
        }
    }

    let automaton =
        AhoCorasick::builder().match_kind(MatchKind::LeftmostLongest).build(first_by_value.keys());
    let Ok(automaton) = automaton else { return };
    let first_by_pattern: Vec<_> = first_by_value.into_values().collect();
    let Some(earliest_text) = first_by_pattern.iter().map(|first| first.text_index).min() else { return };

    for (text_index, (text, findings)) in texts.iter().zip(findings).enumerate().skip(earliest_text + 1) {
        for found in automaton.find_iter(text) {
            let first = &first_by_pattern[found.pattern().as_usize()];
            let is_whole_word = !text[..found.start()].ends_with(|c: char| c.is_ascii_alphanumeric())
                && !text[found.end()..].starts_with(|c: char| c.is_ascii_alphanumeric());
            if first.text_index < text_index && is_whole_word {
                findings.push(Finding { range: found.range(), ..first.finding.clone() });
            }
        }
    }
}
