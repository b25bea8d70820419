//! Finds placeholders such as `[EMAIL_3fa9c0d1e27b]` in a model's output, so that the masked values can be restored.
//!
//! Models also repeat a placeholder without brackets, in another case, or escaped for Markdown or a URL. So the search
//! is for the *hash*, which alone identifies the value. The *label* before it, here `EMAIL`, says the value's kind.

use std::ops::Range;

const HASH_DIGITS: usize = 12;
/// The max length of what precedes the hash. It allows for a label of 32 characters with escapes.
const MAX_START_BYTES: usize = 48;
/// The opening and the closing bracket: escaped for Markdown, as they are, and escaped for a URL.
const BRACKETS: [(&str, &str); 4] = [("\\[", "\\]"), ("[", "]"), ("%5B", "%5D"), ("%5b", "%5d")];

/// The hash in a placeholder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hash(pub(crate) [u8; HASH_DIGITS / 2]);

/// What may be a placeholder.
#[derive(Debug)]
pub struct Placeholder<'t> {
    /// Its hash.
    pub hash: Hash,
    /// The label as it is written, with the separator that ends it. Without brackets, it may start with other words.
    label: &'t str,
    hash_range: Range<usize>,
    /// The position with the brackets, if it has both.
    bracketed: Option<Range<usize>>,
}

impl std::fmt::Display for Hash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl Hash {
    /// Reads the hash that starts at `start`, unless more digits follow it.
    pub(crate) fn at(text: &str, start: usize) -> Option<Self> {
        let bytes = text.as_bytes();
        let mut hash = [0; HASH_DIGITS / 2];
        hex::decode_to_slice(bytes.get(start..start + HASH_DIGITS)?, &mut hash).ok()?;
        (!bytes.get(start + HASH_DIGITS).is_some_and(u8::is_ascii_hexdigit)).then_some(Self(hash))
    }
}

impl Placeholder<'_> {
    /// The label in capitals, without escapes and without the separator.
    pub fn label(&self) -> String {
        self.label.trim_end_matches(is_separator).replace('\\', "").to_ascii_uppercase()
    }

    /// The offset of its hash.
    pub const fn offset(&self) -> usize {
        self.hash_range.start
    }

    /// Whether it has the form of a placeholder, and not just that of an ID such as `card_3fa9c0d1e27b`.
    pub fn is_certain(&self) -> bool {
        let word = self.label.trim_end_matches(is_separator);
        let ends_with_capitals = word.bytes().rev().take_while(u8::is_ascii_uppercase).count() >= 2;
        // Only decimal digits are more likely a number, as in `PHONE_123456789012`.
        let has_letter = self.hash.0.iter().any(|byte| byte >> 4 > 9 || byte & 0xf > 9);
        self.label.ends_with('_') && (self.bracketed.is_some() || (ends_with_capitals && has_letter))
    }

    /// The part of the text to replace with the value. `label` is the label that the value was masked with. Without
    /// brackets, the range includes the word before the hash only if that is this label.
    pub(crate) fn range(&self, label: &str) -> Range<usize> {
        if let Some(bracketed) = &self.bracketed {
            return bracketed.clone();
        }
        let word = self.label.trim_end_matches(is_separator);
        let spellings = [label.to_owned(), label.replace('_', "\\_")];
        let ends_word = |spelling: &&String| {
            word.len() >= spelling.len() && word[word.len() - spelling.len()..].eq_ignore_ascii_case(spelling)
        };
        let separator_bytes = self.label.len() - word.len();
        let label_bytes =
            spellings.iter().find(ends_word).map_or(0, |spelling| spelling.len() + separator_bytes);
        self.hash_range.start - label_bytes..self.hash_range.end
    }
}

/// Finds each run of exactly 12 hex digits, with its label and brackets.
pub fn find(text: &str) -> impl Iterator<Item = Placeholder<'_>> {
    let bytes = text.as_bytes();
    // Any run of 12 digits includes one of every twelfth byte, so only those are probed. From a probed byte, the run's
    // start is found by reading backward.
    (HASH_DIGITS - 1..bytes.len()).step_by(HASH_DIGITS).filter_map(move |at| {
        let behind =
            bytes[..=at].iter().rev().take(HASH_DIGITS + 1).take_while(|byte| byte.is_ascii_hexdigit());
        let start = at + 1 - behind.count();
        let is_word_start = !bytes[..start].last().is_some_and(u8::is_ascii_alphanumeric);
        let includes_probe = start <= at && at < start + HASH_DIGITS;
        if !is_word_start || !includes_probe {
            return None;
        }
        let hash = Hash::at(text, start)?;
        Some(around(text, start..start + HASH_DIGITS, hash))
    })
}

/// The offset of the first placeholder with this label whose hash has lost or gained a few digits.
pub fn find_damaged(text: &str, label: &str) -> Option<usize> {
    let start = format!("[{label}_");
    text.match_indices(&start).map(|(at, _)| at).find(|at| {
        let rest = &text.as_bytes()[at + start.len()..];
        let digits = rest.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
        (1..=4).contains(&digits.abs_diff(HASH_DIGITS)) && rest.get(digits) == Some(&b']')
    })
}

/// Reads the label and the brackets around the hash at `hash_range`.
fn around(text: &str, hash_range: Range<usize>, hash: Hash) -> Placeholder<'_> {
    let before =
        &text[text.ceil_char_boundary(hash_range.start.saturating_sub(MAX_START_BYTES))..hash_range.start];
    for (opening, closing) in BRACKETS {
        if text[hash_range.end..].starts_with(closing)
            && let Some((_, label)) = before.rsplit_once(opening)
            && is_bracketed_label(label)
        {
            let bracketed = hash_range.start - label.len() - opening.len()..hash_range.end + closing.len();
            return Placeholder { hash, label, hash_range, bracketed: Some(bracketed) };
        }
    }
    let start = before.trim_end_matches(is_separator).trim_end_matches(is_in_label).len();
    Placeholder { hash, label: &before[start..], hash_range, bracketed: None }
}

/// Whether `text` is one word and a separator. More would be a list or a sentence in brackets.
fn is_bracketed_label(text: &str) -> bool {
    text.trim_end_matches(is_separator).chars().all(is_in_label)
}

/// If the end of `text` may be an incomplete placeholder with one of `labels`, returns the offset at which that starts.
pub(crate) fn unfinished<'l>(text: &str, mut labels: impl Iterator<Item = &'l str>) -> Option<usize> {
    // The tail is as long as the longest placeholder, whose closing bracket takes up to three bytes (`%5D`).
    let tail = &text[text.ceil_char_boundary(text.len().saturating_sub(MAX_START_BYTES + HASH_DIGITS + 3))..];
    let is_in_word = |c: char| is_in_label(c) || "[%-".contains(c);
    let mut start = tail.trim_end_matches(is_in_word).len();
    // A label in brackets may end with a space.
    let before_separator = tail[..start].trim_end_matches(is_separator);
    if let Some(before_bracket) = before_separator.trim_end_matches(is_in_label).strip_suffix('[') {
        start = before_bracket.trim_end_matches('\\').len();
    }

    let word = &tail[start..];
    // An ordinary word can be the start of neither a hash nor a label, so a stream need not hold it back.
    let is_ordinary = word.bytes().all(|byte| byte.is_ascii_alphabetic())
        && word.contains(char::is_lowercase)
        && !word.bytes().all(|byte| byte.is_ascii_hexdigit())
        && !labels.any(|label| label.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word)));
    (!word.is_empty() && !is_ordinary).then_some(text.len() - word.len())
}

const fn is_in_label(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '\\')
}

const fn is_separator(character: char) -> bool {
    matches!(character, '_' | '\\' | '-' | ' ' | ':')
}
