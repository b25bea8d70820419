//! Finds placeholders such as `[EMAIL_3fa9c0d1e27b]` in a model's output, so that the masked values can be restored.
//!
//! Models also repeat a placeholder without brackets, in another case, or escaped for Markdown or a URL. So the search
//! is for the *hash*, which alone identifies the value. The *label* before it, here `EMAIL`, says the value's kind.
//!
//! [`find`] returns the candidates in a text. [`find_damaged`] detects a placeholder that the model has miscopied, and
//! `unfinished` tells a stream how much to hold back because the next fragment may complete a placeholder.

use std::ops::Range;

const HASH_DIGITS: usize = 12;
/// The max length of what precedes the hash. It allows for a label of 32 characters with escapes.
const MAX_START_BYTES: usize = 48;
/// The max length of a placeholder. The longest closing bracket is `%5D`.
const MAX_PLACEHOLDER_BYTES: usize = MAX_START_BYTES + HASH_DIGITS + "%5D".len();
/// The max number of digits that a miscopied hash may have lost or gained.
const MAX_DAMAGED_DIGITS: usize = 4;
/// The opening and the closing bracket: escaped for Markdown, as they are, and escaped for a URL.
const BRACKETS: [(&str, &str); 4] = [("\\[", "\\]"), ("[", "]"), ("%5B", "%5D"), ("%5b", "%5d")];

/// The hash in a placeholder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Hash(pub(crate) [u8; HASH_DIGITS / 2]);

/// A run of 12 hex digits in a text, with its surroundings. It may be a placeholder, or just an ID.
#[derive(Debug)]
pub struct Placeholder<'t> {
    /// Its hash.
    pub hash: Hash,
    /// The label and the separator as they are written, such as `EMAIL_`. Without brackets, it is the whole word before
    /// the hash, such as `my_email_`.
    prefix: &'t str,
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
        self.written_label().replace('\\', "").to_ascii_uppercase()
    }

    /// The prefix without the separator.
    fn written_label(&self) -> &str {
        self.prefix.trim_end_matches(is_separator)
    }

    /// The offset of its hash.
    pub const fn offset(&self) -> usize {
        self.hash_range.start
    }

    /// Whether it has the form of a placeholder, and not just that of an ID such as `card_3fa9c0d1e27b`.
    pub fn is_certain(&self) -> bool {
        let word = self.written_label();
        let ends_with_capitals = word.bytes().rev().take_while(u8::is_ascii_uppercase).count() >= 2;
        // Only decimal digits are more likely a number, as in `PHONE_123456789012`.
        let has_letter = self.hash.0.iter().any(|byte| byte >> 4 > 9 || byte & 0xf > 9);
        self.prefix.ends_with('_') && (self.bracketed.is_some() || (ends_with_capitals && has_letter))
    }

    /// The part of the text to replace with the value. `label` is the label that the value was masked with. Without
    /// brackets, the range includes the word before the hash only if that is this label.
    pub(crate) fn range(&self, label: &str) -> Range<usize> {
        if let Some(bracketed) = &self.bracketed {
            return bracketed.clone();
        }
        let word = self.written_label();
        let separator_bytes = self.prefix.len() - word.len();
        let markdown_label = label.replace('_', "\\_");
        for spelling in [label, markdown_label.as_str()] {
            let Some(label_start) = word.len().checked_sub(spelling.len()) else { continue };
            if word[label_start..].eq_ignore_ascii_case(spelling) {
                return self.hash_range.start - separator_bytes - spelling.len()..self.hash_range.end;
            }
        }
        self.hash_range.clone()
    }
}

/// Finds each run of exactly 12 hex digits that starts a word, with its label and brackets.
pub fn find(text: &str) -> impl Iterator<Item = Placeholder<'_>> {
    // Any 12 consecutive bytes include exactly one of the offsets 11, 23, 35 and so on, so only those are probed.
    let probes = (HASH_DIGITS - 1..text.len()).step_by(HASH_DIGITS);
    probes.filter_map(move |probe| {
        let start = hash_start(text.as_bytes(), probe)?;
        let hash = Hash::at(text, start)?;
        Some(around(text, start..start + HASH_DIGITS, hash))
    })
}

/// If the byte at `probe` can be part of a hash, returns the offset at which that hash would start.
fn hash_start(bytes: &[u8], probe: usize) -> Option<usize> {
    // Count the digits that end at the probe. One more than a hash has is enough to rule it out.
    let backward = bytes[..=probe].iter().rev().take(HASH_DIGITS + 1);
    let digits = backward.take_while(|byte| byte.is_ascii_hexdigit()).count();
    if digits == 0 || digits > HASH_DIGITS {
        return None;
    }
    let start = probe + 1 - digits;
    let is_inside_word = bytes[..start].last().is_some_and(u8::is_ascii_alphanumeric);
    if is_inside_word { None } else { Some(start) }
}

/// The offset of the first placeholder with this label whose hash has lost or gained a few digits.
pub fn find_damaged(text: &str, label: &str) -> Option<usize> {
    let start = format!("[{label}_");
    text.match_indices(&start).map(|(at, _)| at).find(|at| {
        let rest = &text.as_bytes()[at + start.len()..];
        let digits = rest.iter().take_while(|byte| byte.is_ascii_hexdigit()).count();
        (1..=MAX_DAMAGED_DIGITS).contains(&digits.abs_diff(HASH_DIGITS)) && rest.get(digits) == Some(&b']')
    })
}

/// Reads the label and the brackets around the hash at `hash_range`.
fn around(text: &str, hash_range: Range<usize>, hash: Hash) -> Placeholder<'_> {
    let before =
        &text[text.ceil_char_boundary(hash_range.start.saturating_sub(MAX_START_BYTES))..hash_range.start];
    for (opening, closing) in BRACKETS {
        if text[hash_range.end..].starts_with(closing)
            && let Some((_, prefix)) = before.rsplit_once(opening)
            && is_bracketed_label(prefix)
        {
            let bracketed = hash_range.start - prefix.len() - opening.len()..hash_range.end + closing.len();
            return Placeholder { hash, prefix, hash_range, bracketed: Some(bracketed) };
        }
    }
    let start = before.trim_end_matches(is_separator).trim_end_matches(is_in_label).len();
    Placeholder { hash, prefix: &before[start..], hash_range, bracketed: None }
}

/// Whether `text` is one word and a separator. More would be a list or a sentence in brackets.
fn is_bracketed_label(text: &str) -> bool {
    text.trim_end_matches(is_separator).chars().all(is_in_label)
}

/// If the end of `text` may be an incomplete placeholder with one of `labels`, returns the offset at which that starts.
pub(crate) fn unfinished<'l>(text: &str, labels: impl Iterator<Item = &'l str>) -> Option<usize> {
    let tail = &text[text.ceil_char_boundary(text.len().saturating_sub(MAX_PLACEHOLDER_BYTES))..];
    let word = last_word(tail);
    if word.is_empty() || is_ordinary_word(word, labels) {
        return None;
    }
    Some(text.len() - word.len())
}

/// The end of `text` that consists of a placeholder's characters, such as `[EMAIL_3f` in `Write to [EMAIL_3f`.
fn last_word(text: &str) -> &str {
    let before_word = text.trim_end_matches(|c: char| is_in_label(c) || "[%-".contains(c));
    // In brackets, a space may separate the label from the hash, as in `[EMAIL 3f`. The word then starts at the
    // bracket.
    let before_label = before_word.trim_end_matches(is_separator).trim_end_matches(is_in_label);
    let start = match before_label.strip_suffix('[') {
        Some(before_bracket) => before_bracket.trim_end_matches('\\').len(),
        None => before_word.len(),
    };
    &text[start..]
}

/// Whether `word` is plain prose that starts neither a hash nor one of `labels`, so that a stream need not hold it
/// back.
fn is_ordinary_word<'l>(word: &str, mut labels: impl Iterator<Item = &'l str>) -> bool {
    let is_prose = word.bytes().all(|byte| byte.is_ascii_alphabetic()) && word.contains(char::is_lowercase);
    let may_start_hash = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_prose || may_start_hash {
        return false;
    }
    !labels.any(|label| label.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word)))
}

const fn is_in_label(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '_' | '\\')
}

const fn is_separator(character: char) -> bool {
    matches!(character, '_' | '\\' | '-' | ' ' | ':')
}
