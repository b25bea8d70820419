//! Reads numbers, including the local formats in which spreadsheets save them.

use std::borrow::Cow;

/// Reads the numbers of one file. `1.234` and `1,234` can each be about a thousand or about one, so the
/// decimal separator is learned from the file's other numbers.
#[derive(Clone, Copy, Default)]
pub(super) struct Decimals {
    /// The file's decimal separator, once it is known.
    known: Option<char>,
    /// The decimal separator that was guessed for an ambiguous number, while none was known.
    assumed: Option<char>,
    /// Whether an ambiguous number is read with a decimal point, so that `1,234` is about a thousand.
    prefers_point: bool,
}

impl Decimals {
    /// A decimal point, for Parquet.
    pub(super) const POINT: Self = Self { known: Some('.'), assumed: None, prefers_point: true };
    /// For comma-separated files. They have decimal commas only in quotes, which is rare.
    pub(super) const LIKELY_POINT: Self = Self { known: None, assumed: None, prefers_point: true };

    /// Whether a number such as `1,500` was read by a guess that no other number has confirmed.
    pub(super) const fn has_guessed(self) -> bool {
        self.known.is_none() && self.assumed.is_some()
    }

    /// Learns the separator from a number. Returns false if it shows that earlier ones were misread.
    pub(super) fn observe(&mut self, text: &str) -> bool {
        if self.known.is_none() {
            let (_sign, text) = strip_formatting(text);
            self.known = Self::separator(&text);
        }
        let (Some(known), Some(assumed)) = (self.known, self.assumed) else { return true };
        known == assumed
    }

    /// Parses a number such as `1,234.5`, `1.234,5` or `($12)`. Returns `None` if it is malformed.
    pub(super) fn parse(&mut self, text: &str) -> Option<f64> {
        let (sign, text) = strip_formatting(text);
        let point = match Self::separator(&text).or(self.known) {
            Some(point) => point,
            None => self.guess_separator(&text),
        };

        let (whole, fraction) = text.split_once(point).unwrap_or((&text, ""));
        // The thousands separator is whichever of `.` and `,` is not the decimal one.
        let group = other(point);
        let number = if point == '.' && !whole.contains(group) {
            text.parse::<f64>()
        } else if whole.contains(group) && !are_thousands(whole, group) {
            return None;
        } else {
            format!("{}.{fraction}", whole.replace(group, "")).trim_end_matches('.').parse()
        };
        number.ok().filter(|number| number.is_finite()).map(|number| sign * number)
    }

    /// Guesses the decimal separator when neither the number nor the file shows it. Records the guess in `assumed`, so
    /// that `observe` can check it later.
    fn guess_separator(&mut self, text: &str) -> char {
        let Some(last) = text.chars().rfind(|c| matches!(c, ',' | '.')) else { return '.' };
        if !self.prefers_point {
            // The first ambiguous separator in the file is taken to be the decimal one.
            return *self.assumed.get_or_insert(last);
        }
        // Reading `1.234` with a decimal point is the normal case here, so only `1,234` counts as a guess.
        if last == ',' {
            self.assumed = Some('.');
        }
        '.'
    }

    /// The decimal separator, if the number alone shows it.
    fn separator(text: &str) -> Option<char> {
        let last = text.chars().rfind(|c| matches!(c, ',' | '.'))?;
        match text.matches(last).count() {
            // `1,234` is ambiguous.
            1 if are_thousands(text, last) && !text.contains(other(last)) => None,
            // In `1,5` and `1.234,5`, the last separator is the decimal one.
            1 => Some(last),
            // A repeated separator, as in `1,234,567`, groups thousands.
            _ => Some(other(last)),
        }
    }
}

const fn other(separator: char) -> char {
    if separator == '.' { ',' } else { '.' }
}

/// Whether `separator` can be a thousands separator in `text`.
fn are_thousands(text: &str, separator: char) -> bool {
    let mut groups = text.trim_start_matches('-').split(separator);
    groups.next().is_some_and(|first| (1..=3).contains(&first.len()) && !first.starts_with('0'))
        && groups.all(|group| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns a sign and the bare number. The sign is -1 for the accountants' forms `(5)` and `5-`.
/// Currency signs, apostrophes and spaces (also non-breaking ones) are removed, and a Unicode minus becomes `-`.
fn strip_formatting(text: &str) -> (f64, Cow<'_, str>) {
    if let Some(number) = text.strip_suffix('-')
        && !number.contains('-')
    {
        return (-1.0, strip_formatting(number).1);
    }
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".,-+".contains(&byte)) {
        return (1.0, text.into());
    }
    let inner = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let text = inner
        .unwrap_or(text)
        .replace(['$', '€', '£', '¥', ' ', '\'', '\u{a0}', '\u{202f}'], "")
        .replace('\u{2212}', "-");
    (if inner.is_some() { -1.0 } else { 1.0 }, text.into())
}
