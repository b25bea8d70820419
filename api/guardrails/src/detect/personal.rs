//! Detects personal data that has a fixed structure: addresses, and phone, card, account and social security numbers.
//!
//! Each `pub(super)` function is a [`Check`] for one of the patterns. It receives a match, called a candidate, and
//! returns the part of it that is personal data, if any. A *run* is a sequence of digits and separators. Its *words*
//! are the parts between spaces, and its *groups* are the parts that have only digits. A *label* is a word such as
//! "phone" that says what a number is, and `Candidate::follows` looks for one shortly before the match.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::Range;

use super::{CONTEXT_BYTES, Candidate, Check, hints, labels};

/// An e-mail address. An apostrophe is allowed only in names such as `pat.o'brien@example.com`.
pub(super) const EMAIL: &str =
    r"(?:[A-Za-z0-9]|[OoDd]')(?:[A-Za-z0-9._%+-]|\.[OoDd]')*@(?:[A-Za-z0-9-]+\.)+[A-Za-z]{2,24}";
/// A whole run, such as `+1 (415) 555-2671 ext. 12` or `4111 1111 1111 1111`. The pattern has three parts:
///
/// - An optional `+`, `(` or `(+`.
/// - 7 to 48 digits. Between two digits there may be a space, a dot, a hyphen or a parenthesis. The non-breaking spaces
///   and hyphens of word processors and web pages count too.
/// - An optional phone extension, such as `x12` or `ext. 12`.
///
/// The whole run is matched so that no part of a longer number is taken for a value. Its length is bounded so that a
/// stream of numbers is not held back forever.
pub(super) const NUMBER: &str = r"(?:\+|\(\+?|\b)[0-9](?:(?:[ .-]|(?u:[\xa0\u202f\u2011])|\)(?:[ .-]|(?u:\xa0))?|[ .-]?\()?[0-9]){6,47}(?: ?(?:x|ext\.? ?)[0-9]{1,6})?\b";
/// A phone number with a slash after its area code, such as `030/1234567`.
pub(super) const SLASHED_PHONE: &str = r"(?:\+[0-9]+[ -]?|\b0)[0-9]+ ?/ ?[0-9]+(?:[ /-][0-9]+){0,3}\b";
/// A country code, two check digits, and the account in blocks of four, such as `DE89 3704 0044 0532 0130 00`.
pub(super) const IBAN: &str = r"\b[A-Za-z]{2}[0-9]{2}(?:(?u:[ \xa0\u202f-])?[A-Za-z0-9]{4}){2,7}(?:(?u:[ \xa0\u202f-])?[A-Za-z0-9]{1,3})?\b";
/// Four or more numbers between dots. A longer sequence is matched whole, so that [`ipv4`] rejects all of it.
pub(super) const IPV4: &str = r"\b[0-9]{1,3}(?:\.[0-9]{1,3}){3,}\b";
/// Three or more hexadecimal numbers between colons, such as `2001:db8::1`.
pub(super) const IPV6: &str = r"\b[0-9A-Fa-f]{3,4}(?:::?[0-9A-Fa-f]{1,4}){2,}\b";

/// A card number may end at one of this many first spaces of a run. That covers the longest, which has five groups.
const MAX_CARD_WORDS: usize = 6;
/// The max length of a card number: 19 digits and four separators. A non-breaking separator takes up to three bytes.
const MAX_CARD_BYTES: usize = 32;
/// The max length of the part of an e-mail address before the `@` (RFC 5321).
const MAX_LOCAL_PART_BYTES: usize = 64;
/// The length of the shortest IBAN, which is Norway's.
const MIN_IBAN_BYTES: usize = 15;

/// The country codes of Denmark, Norway and Singapore, whose numbers have only eight digits.
const SHORT_PLANS: [&str; 3] = ["45", "47", "65"];

/// Names such as `icon@2x.png` look like addresses.
const FILE_EXTENSIONS: [&str; 10] =
    ["png", "jpg", "jpeg", "gif", "svg", "webp", "js", "css", "json", "service"];

impl Candidate<'_> {
    /// Whether the candidate continues a number, a path or a name, as in `id_4111…` or `orders/4111…`.
    fn is_attached(self) -> bool {
        match self.before.as_bytes() {
            [.., last, b'.' | b'-' | b'/' | b'+'] => last.is_ascii_alphanumeric(),
            [.., last] => last.is_ascii_alphanumeric() || *last == b'_',
            [] => false,
        }
    }

    /// Whether the candidate is only the tail of a very long run. [`NUMBER`] stops after 48 digits, and the rest of the
    /// run then arrives as a new candidate. This is assumed if all the visible text before the candidate is a run that
    /// ends with a digit and a space.
    fn continues_run(self) -> bool {
        let in_run = |c: char| c.is_ascii_digit() || " .-".contains(c);
        let run_fills_context = self.before.len() == CONTEXT_BYTES && self.before.chars().all(in_run);
        let follows_digit_and_space =
            matches!(self.before.as_bytes(), [.., last, b' '] if last.is_ascii_digit());
        run_fills_context && follows_digit_and_space && self.text.starts_with(in_run)
    }
}

/// The offset of the value in a run. [`NUMBER`] includes a leading `(`, which only a phone number can contain.
fn skip_parenthesis(run: &str) -> usize {
    usize::from(run.starts_with('('))
}

/// The groups of digits in `text`.
fn groups(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_ascii_digit()).filter(|group| !group.is_empty()).collect()
}

/// The number of digits in each group.
fn shape(groups: &[&str]) -> Vec<usize> {
    groups.iter().map(|group| group.len()).collect()
}

/// Rejects what only looks like an address: logins such as `git@github.com`, Python code, and file names.
pub(super) fn email(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let (local, domain) = candidate.text.split_once('@')?;
    let is_login = local == "git" || candidate.before.ends_with("://");
    let is_product = domain.starts_with("self."); // Python multiplies matrices with `@`.
    let is_file_name = FILE_EXTENSIONS.contains(&domain.rsplit('.').next()?);
    candidate.whole_if(local.len() <= MAX_LOCAL_PART_BYTES && !is_login && !is_product && !is_file_name)
}

/// Applies `check` to a whole run. If that finds nothing, the run may be a row of a table with several values, such as
/// `12 123-45-6789 34`. Each word that has two hyphens is then checked by itself.
fn whole_or_word(candidate: Candidate<'_>, check: Check) -> Option<Range<usize>> {
    if let Some(value) = check(candidate) {
        return Some(value);
    }

    for (start, word) in words(candidate.text) {
        if word.matches('-').count() != 2 || word.len() == candidate.text.len() {
            continue;
        }
        // The text before the run is context only for its first word.
        let before = if start == 0 { candidate.before } else { "" };
        if let Some(value) = check(Candidate { before, text: word }) {
            return Some(start + value.start..start + value.end);
        }
    }
    None
}

/// The parts between spaces, with their offsets.
fn words(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut next_start = 0;
    text.split(' ').map(move |word| {
        let start = next_start;
        next_start += word.len() + 1;
        (start, word)
    })
}

/// Finds a card number at the start of the run, or after one of its spaces, as in `12 4111 1111 1111 1111`.
pub(super) fn card(candidate: Candidate<'_>) -> Option<Range<usize>> {
    if let Some(value) = leading_card(candidate) {
        return Some(value);
    }

    // Skip one word after another, and look for a card number at the start of the rest.
    for (word_start, word) in words(candidate.text) {
        let start = word_start + word.len() + 1;
        let rest = candidate.text.get(start..)?;
        // In a long row of four-digit numbers, some four in sequence would pass the checksum by chance.
        let is_in_row = word_start > 0 && word.len() == 4 && rest.find(' ') == Some(4);
        let starts_like_known_issuer = rest.starts_with(['2', '3', '4', '5', '6']);
        if is_in_row || !starts_like_known_issuer {
            continue;
        }
        if let Some(value) = leading_card(Candidate { before: "", text: rest }) {
            return Some(start + value.start..start + value.end);
        }
    }
    None
}

/// Finds the longest card number (ISO/IEC 7812) at the start of the candidate. An expiry date or another number may
/// follow it.
fn leading_card(candidate: Candidate<'_>) -> Option<Range<usize>> {
    if candidate.is_attached() {
        return None;
    }
    let start = skip_parenthesis(candidate.text);
    let text = &candidate.text[start..];
    let word_ends = text.match_indices(' ').map(|(at, _)| at).take(MAX_CARD_WORDS).chain([text.len()]);
    let card_ends =
        word_ends.filter(|end| *end <= MAX_CARD_BYTES && is_card_number(&text[..*end], candidate));
    let end = card_ends.max()?;
    Some(start..start + end)
}

/// Whether `text`, a part of `candidate`, is exactly one card number.
fn is_card_number(text: &str, candidate: Candidate<'_>) -> bool {
    let groups = groups(text);
    // Card numbers are written without separators, in groups of four, or as 4-6-5 (Amex) or 4-6-4 (Diners Club).
    let is_grouped =
        matches!(shape(&groups)[..], [_] | [4, 4, 4, 1..=4] | [4, 4, 4, 4, 1..=3] | [4, 6, 4 | 5]);
    let looks_like_phone = text.contains(['+', '(', 'x']);
    let mixes_separators = text.contains('.') && text.contains([' ', '-']);
    if !is_grouped || looks_like_phone || mixes_separators {
        return false;
    }

    let digits = groups.concat();
    // By first digits and length: Visa (4), Amex, Diners Club and JCB (3), Mastercard (5, 22 to 27), Discover (6).
    let has_known_issuer = matches!(
        (digits.as_bytes(), digits.len()),
        ([b'4', ..], 13 | 16 | 19)
            | ([b'3', ..], 14..=16)
            | ([b'5' | b'6', ..] | [b'2', b'2'..=b'7', ..], 16)
    );
    let is_labelled = candidate.follows(&labels::CARD) && (12..=19).contains(&digits.len());
    (has_known_issuer || is_labelled) && has_luhn_digit(&digits)
}

/// Whether the last digit is the check digit of the Luhn algorithm.
fn has_luhn_digit(digits: &str) -> bool {
    let mut sum = 0;
    for (digit, weight) in digits.bytes().rev().zip([1, 2].into_iter().cycle()) {
        let product = u32::from(digit - b'0') * weight;
        sum += product / 10 + product % 10;
    }
    sum % 10 == 0
}

/// Finds a US social security number.
pub(super) fn ssn(candidate: Candidate<'_>) -> Option<Range<usize>> {
    whole_or_word(candidate, whole_ssn)
}

/// Accepts a candidate that is exactly one social security number. Unless it follows a word such as "SSN", it must be
/// written with hyphens, as in `123-45-6789`.
fn whole_ssn(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let start = skip_parenthesis(candidate.text);
    let text = &candidate.text[start..];
    let groups = groups(text);
    let is_named = candidate.follows(&labels::SSN);
    let has_shape = match shape(&groups)[..] {
        [3, 2, 4] => is_named || text.matches(['-', '\u{2011}']).count() == 2,
        [9] => is_named,
        _ => false,
    };
    let is_whole = !text.starts_with('+') && !candidate.is_attached() && !candidate.continues_run();
    if !has_shape || !is_whole {
        return None;
    }

    let digits = groups.concat();
    let area = &digits[..3];
    let group = &digits[3..5];
    let serial = &digits[5..];
    // The Social Security Administration assigns no area 000, 666 or 9xx, no group 00 and no serial 0000.
    let is_assigned =
        area != "000" && area != "666" && !area.starts_with('9') && group != "00" && serial != "0000";
    is_assigned.then_some(start..candidate.text.len())
}

/// Finds a phone number.
pub(super) fn phone(candidate: Candidate<'_>) -> Option<Range<usize>> {
    whole_or_word(candidate, whole_phone)
}

/// Accepts a number with a slash if it has a country code, a label or a full length, because paths have slashes too.
pub(super) fn slashed_phone(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let digit_count = groups(candidate.text).concat().len();
    let is_announced = candidate.text.starts_with('+') || candidate.follows(&labels::PHONE);
    let has_area_code = groups(candidate.text)[0].len() >= 3 && (10..=13).contains(&digit_count);
    let has_one_slash = candidate.text.matches('/').count() == 1;
    let is_phone = (8..=15).contains(&digit_count) && has_one_slash && (is_announced || has_area_code);
    candidate.whole_if(is_phone && !candidate.is_attached())
}

/// Accepts a candidate that is exactly one phone number, with an optional extension.
fn whole_phone(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let has_unmatched_parenthesis = candidate.text.starts_with('(') && !candidate.text.contains(')');
    // An unmatched `(` belongs to the surrounding sentence, so it is skipped.
    let start = usize::from(has_unmatched_parenthesis);
    // An extension starts with `x` or `ext`.
    let number = candidate.text[start..].split(['x', 'e']).next()?;

    let is_phone = if number.trim_start_matches('(').starts_with('+') {
        is_international_phone(number, candidate)
    } else {
        is_national_phone(number, candidate)
    };
    if !is_phone || candidate.is_attached() || candidate.continues_run() {
        return None;
    }
    Some(start..candidate.text.len())
}

/// Whether a number that starts with `+` conforms to E.164.
fn is_international_phone(number: &str, candidate: Candidate<'_>) -> bool {
    let groups = groups(number);
    let digit_count = groups.concat().len();
    // Without separators the text may be just a signed number, so more digits are required.
    let min_digits = if groups.len() > 1 || candidate.follows(&labels::PHONE) {
        8
    } else if SHORT_PLANS.iter().any(|country| groups[0].starts_with(country)) {
        10
    } else {
        11
    };
    let is_decimal = groups.len() == 2 && number.contains('.');
    (min_digits..=15).contains(&digit_count) && !groups[0].starts_with('0') && !is_decimal
}

/// Whether a number is in the North American plan, has a trunk prefix, or follows a word such as "phone".
fn is_national_phone(number: &str, candidate: Candidate<'_>) -> bool {
    let groups = groups(number);
    let shape = shape(&groups);
    let digit_count = groups.concat().len();

    let is_date = matches!(shape[..], [4, 1 | 2, 1 | 2, ..] | [1 | 2, 1 | 2, 4, ..])
        && number.matches(['-', '.']).count() >= 2;
    let is_ssn = shape == [3, 2, 4];
    let is_decimal = shape.len() == 2 && number.matches('.').count() == 1;
    if is_date || is_ssn || is_decimal || number.parse::<Ipv4Addr>().is_ok() {
        return false;
    }

    // Such as `415-555-2671` or `1 (415) 555 2671`. With spaces alone, the area code and the exchange must be possible.
    let is_american = matches!(shape[..], [3, 3, 4] | [1 | 3, 3, 3, 4])
        && (number.contains(['-', '\u{2011}', '.', '('])
            || (shape.len() == 3 && groups[..2].iter().all(|group| !group.starts_with(['0', '1']))));
    // Many countries dial a 0 before the area code, as in `020 7946 0958`, and 00 before a country code.
    let has_trunk_prefix = groups[0].starts_with('0')
        && groups[0].bytes().any(|digit| digit != b'0')
        && (2..=5).contains(&shape.len())
        && (10..=if shape.len() > 2 { 14 } else { 12 }).contains(&digit_count)
        && shape.iter().all(|length| *length > 1);
    // Such as `(11) 91234-5678` or `8 (912) 345-67-89`.
    let has_area_code = number.contains(") ")
        && (10..=12).contains(&digit_count)
        && matches!(shape[..], [2..=4, 3..=5, 4] | [1, 3, 3, 2, 2]);
    let has_national_shape = match shape[..] {
        // Brazil and Japan, such as `11 91234-5678`.
        [2, 4 | 5, 4] => number.rfind([' ', '-']) == number.rfind('-'),
        // Russia's trunk prefix, such as `8 912 345 67 89`.
        [1, 3, 3, 4] | [1, 3, 3, 2, 2] => groups[0] == "8",
        // Sweden, such as `08-123 45 67`.
        [2..=4, 2 | 3, 2] | [2..=4, 2 | 3, 2, 2] => {
            let follows_area_code = number.get(shape[0]..).is_some_and(|rest| rest.starts_with('-'));
            let has_spaces = number.matches(' ').count() == shape.len() - 2;
            number.starts_with('0') && follows_area_code && has_spaces && digit_count >= 8
        }
        _ => false,
    };
    // After a label, any length from a local number to the maximum of E.164 is enough.
    let has_phone_length = (7..=15).contains(&digit_count);
    is_american
        || has_trunk_prefix
        || has_area_code
        || has_national_shape
        || (has_phone_length && candidate.follows(&labels::PHONE))
}

/// Finds the shortest valid IBAN (ISO 13616) at the start of the candidate, because the pattern may also have matched
/// the words that follow it.
pub(super) fn iban(Candidate { text, .. }: Candidate<'_>) -> Option<Range<usize>> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let ends = text.match_indices(is_separator).map(|(at, _)| at).chain([text.len()]);
    // For speed, the scanner searches only near *hints*: cheap signs of a value, such as three digits close together. A
    // value without a hint would be found only if one happened to be nearby, so it is never accepted.
    ends.filter(|end| *end >= MIN_IBAN_BYTES && hints::is_in(&text[..*end]))
        .find(|end| text[..*end].replace(is_separator, "").to_ascii_uppercase().parse::<iban::Iban>().is_ok())
        .map(|end| 0..end)
}

/// Rejects version numbers, and what identifies nobody: netmasks, and unspecified and loopback addresses.
pub(super) fn ipv4(candidate: Candidate<'_>) -> Option<Range<usize>> {
    let address: Ipv4Addr = candidate.text.parse().ok()?;
    let is_version = candidate.follows(&labels::VERSION) || candidate.before.ends_with('.');
    candidate.whole_if(!matches!(address.octets()[0], 0 | 127 | 255) && !is_version)
}

/// Accepts a valid address that contains one of the [`hints`], for the same reason as in [`iban()`].
pub(super) fn ipv6(candidate: Candidate<'_>) -> Option<Range<usize>> {
    candidate.whole_if(candidate.text.parse::<Ipv6Addr>().is_ok() && hints::is_in(candidate.text))
}
