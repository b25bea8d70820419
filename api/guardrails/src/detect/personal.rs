//! Personal data that has a structure.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::Range;

use super::{CONTEXT_BYTES, Candidate, hints, labels};

pub(super) const EMAIL: &str =
    r"(?:[A-Za-z0-9]|[OoDd]')(?:[A-Za-z0-9._%+-]|\.[OoDd]')*@(?:[A-Za-z0-9-]+\.)+[A-Za-z]{2,24}";
/// A whole run of digits and separators, so that no part of a longer number is taken for a value. Word processors and web
/// pages have non-breaking ones. The bound keeps a stream of numbers moving.
pub(super) const NUMBER: &str = r"(?:\+|\(\+?|\b)[0-9](?:(?:[ .-]|(?u:[\xa0\u202f\u2011])|\)(?:[ .-]|(?u:\xa0))?|[ .-]?\()?[0-9]){6,47}(?: ?(?:x|ext\.? ?)[0-9]{1,6})?\b";
pub(super) const IBAN: &str = r"\b[A-Za-z]{2}[0-9]{2}(?:(?u:[ \xa0\u202f-])?[A-Za-z0-9]{4}){2,7}(?:(?u:[ \xa0\u202f-])?[A-Za-z0-9]{1,3})?\b";
pub(super) const IPV4: &str = r"\b[0-9]{1,3}(?:\.[0-9]{1,3}){3,}\b";
pub(super) const IPV6: &str = r"\b[0-9A-Fa-f]{3,4}(?:::?[0-9A-Fa-f]{1,4}){2,}\b";

/// Names such as `icon@2x.png` look like addresses.
const FILE_EXTENSIONS: [&str; 10] =
    ["png", "jpg", "jpeg", "gif", "svg", "webp", "js", "css", "json", "service"];

impl Candidate<'_> {
    /// Whether it continues a number, a path or a name.
    fn is_attached(self) -> bool {
        match self.before.as_bytes() {
            [.., last, b'.' | b'-' | b'/' | b'+'] => last.is_ascii_alphanumeric(),
            [.., last] => last.is_ascii_alphanumeric() || *last == b'_',
            [] => false,
        }
    }

    /// Whether it is the rest of a run that is longer than [`NUMBER`] allows.
    fn continues_run(self) -> bool {
        let in_run = |c: char| c.is_ascii_digit() || " .-".contains(c);
        self.before.len() == CONTEXT_BYTES
            && self
                .before
                .strip_suffix(' ')
                .is_some_and(|before| before.ends_with(|c: char| c.is_ascii_digit()))
            && self.before.chars().all(in_run)
            && self.text.starts_with(in_run)
    }
}

fn groups(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_ascii_digit()).filter(|group| !group.is_empty()).collect()
}

fn shape(groups: &[&str]) -> Vec<usize> {
    groups.iter().map(|group| group.len()).collect()
}

pub(super) fn email(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let (local, domain) = candidate.text.split_once('@')?;
    let is_login = local == "git" || candidate.before.ends_with("://");
    let is_product = domain.starts_with("self."); // Python multiplies matrices with `@`.
    candidate.whole_if(
        local.len() <= 64
            && !is_login
            && !is_product
            && !FILE_EXTENSIONS.contains(&domain.rsplit('.').next()?),
    )
}

/// Checks a run of numbers, and then each word of it that has hyphens, as in a table's row.
fn whole_or_word(
    candidate: Candidate<'_>,
    check: fn(Candidate<'_>) -> Option<Range<usize>>,
) -> Option<Range<usize>> {
    let in_word = |(start, word): (usize, &str)| {
        let part = check(Candidate { before: if start == 0 { candidate.before } else { "" }, text: word })?;
        Some(start + part.start..start + part.end)
    };
    check(candidate).or_else(|| {
        words(candidate.text)
            .filter(|(_, word)| word.matches('-').count() == 2 && word.len() < candidate.text.len())
            .find_map(in_word)
    })
}

/// The parts between spaces, with their positions.
fn words(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.split(' ').scan(0, |start, word| Some((std::mem::replace(start, *start + word.len() + 1), word)))
}

/// A card number may follow another number, except within a longer row of four-digit ones.
pub(super) fn card(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let after = |(start, word): (usize, &str)| {
        let next = start + word.len() + 1;
        let text = candidate.text.get(next..)?;
        let is_row = start > 0 && word.len() == 4 && text.find(' ') == Some(4);
        let part = (!is_row && text.starts_with(['2', '3', '4', '5', '6']))
            .then(|| leading_card(Candidate { before: "", text }))??;
        Some(next + part.start..next + part.end)
    };
    leading_card(candidate).or_else(|| words(candidate.text).find_map(after))
}

/// ISO/IEC 7812. A card number may be followed by its expiry date or another number.
fn leading_card(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let start = usize::from(candidate.text.starts_with('('));
    let text = &candidate.text[start..];
    let ends = text.match_indices(' ').map(|(at, _)| at).take(6).chain([text.len()]);
    let is_card = |end: &usize| {
        let text = &text[..*end];
        let groups = groups(text);
        let is_named = candidate.follows(labels::CARD);
        let digits = groups.concat();
        let is_grouped =
            matches!(shape(&groups)[..], [_] | [4, 4, 4, 1..=4] | [4, 4, 4, 4, 1..=3] | [4, 6, 4 | 5]);
        let is_issued = matches!(
            (digits.as_bytes(), digits.len()),
            ([b'4', ..], 13 | 16 | 19)
                | ([b'3', ..], 14..=16)
                | ([b'5' | b'6', ..] | [b'2', b'2'..=b'7', ..], 16)
        );
        is_grouped
            && !text.contains(['+', '(', 'x'])
            && (!text.contains('.') || !text.contains([' ', '-']))
            && (is_issued || is_named && (12..=19).contains(&digits.len()))
            && has_luhn_digit(&digits)
    };
    ends.filter(|end| *end <= 32 && !candidate.is_attached())
        .filter(is_card)
        .max()
        .map(|end| start..start + end)
}

fn has_luhn_digit(digits: &str) -> bool {
    let weighted = digits
        .bytes()
        .rev()
        .zip([1, 2].into_iter().cycle())
        .map(|(digit, weight)| u32::from(digit - b'0') * weight);
    weighted.map(|value| value / 10 + value % 10).sum::<u32>() % 10 == 0
}

pub(super) fn ssn(candidate: Candidate<'_>) -> Option<Range<usize>> {
    whole_or_word(candidate, whole_ssn)
}

/// The Social Security Administration assigns no area 000, 666 or 9xx, no group 00 and no serial 0000.
fn whole_ssn(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let start = usize::from(candidate.text.starts_with('('));
    let text = &candidate.text[start..];
    let groups = groups(text);
    let is_named = candidate.follows(labels::SSN);
    let has_shape = match shape(&groups)[..] {
        [3, 2, 4] => is_named || text.matches(['-', '\u{2011}']).count() == 2,
        [9] => is_named,
        _ => false,
    };
    let is_whole = !text.starts_with('+') && !candidate.is_attached() && !candidate.continues_run();
    let digits = Some(groups.concat()).filter(|_| has_shape && is_whole)?;
    let is_assigned = !["000", "666"].contains(&&digits[..3])
        && !digits.starts_with('9')
        && &digits[3..5] != "00"
        && &digits[5..] != "0000";
    is_assigned.then_some(start..candidate.text.len())
}

pub(super) fn phone(candidate: Candidate<'_>) -> Option<Range<usize>> {
    whole_or_word(candidate, whole_phone)
}

/// E.164 numbers, those of the North American plan, national ones with a trunk prefix, and any after a word for a phone.
fn whole_phone(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let start = usize::from(candidate.text.starts_with('(') && !candidate.text.contains(')'));
    let text = candidate.text[start..].split(['x', 'e']).next()?;
    let groups = groups(text);
    let shape = shape(&groups);
    let count = groups.concat().len();
    let is_date = matches!(shape[..], [4, 1 | 2, 1 | 2, ..] | [1 | 2, 1 | 2, 4, ..])
        && text.matches(['-', '.']).count() >= 2;
    let is_other = text.parse::<Ipv4Addr>().is_ok()
        || shape == [3, 2, 4]
        || text.matches('.').count() == 1 && shape.len() == 2;
    let is_valid = if text.trim_start_matches('(').starts_with('+') {
        let is_plain = shape.len() == 1;
        (8..=15).contains(&count)
            && !groups[0].starts_with('0')
            && (!is_plain || count >= 11)
            && !(shape.len() == 2 && text.contains('.'))
    } else {
        let is_american =
            matches!(shape[..], [3, 3, 4] | [1 | 3, 3, 3, 4]) && text.contains(['-', '\u{2011}', '.', '(']);
        let has_trunk_prefix = groups[0].starts_with('0')
            && groups[0].bytes().any(|digit| digit != b'0')
            && (2..=5).contains(&shape.len())
            && (10..=12).contains(&count)
            && shape.iter().all(|length| *length > 1);
        !is_date
            && !is_other
            && (is_american
                || has_trunk_prefix
                || (7..=15).contains(&count) && candidate.follows(labels::PHONE))
    };
    (is_valid && !candidate.is_attached() && !candidate.continues_run())
        .then_some(start..candidate.text.len())
}

/// ISO 13616. The pattern may have taken the next words for groups.
pub(super) fn iban(Candidate { text, .. }: Candidate<'_>) -> Option<Range<usize>> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let ends = text.match_indices(is_separator).map(|(at, _)| at).chain([text.len()]);
    ends.filter(|end| *end >= 15 && hints::is_in(&text[..*end]))
        .find(|end| text[..*end].replace(is_separator, "").to_ascii_uppercase().parse::<iban::Iban>().is_ok())
        .map(|end| 0..end)
}

/// These addresses, and netmasks, identify nobody. A version can look like an address.
pub(super) fn ipv4(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let address: Ipv4Addr = candidate.text.parse().ok()?;
    let is_version = candidate.follows(labels::VERSION) || candidate.before.ends_with('.');
    candidate.whole_if(!matches!(address.octets()[0], 0 | 127 | 255) && !is_version)
}

pub(super) fn ipv6(candidate: Candidate<'_>) -> Option<Range<usize>> {
    candidate.whole_if(candidate.text.parse::<Ipv6Addr>().is_ok() && hints::is_in(candidate.text))
}
