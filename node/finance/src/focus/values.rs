//! Reads numbers and dates, including the local formats in which spreadsheets save them.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;

use crate::reconcile::invoice::{Day, day_of};

// What an error says was expected.
const A_DATE: &str = "a date such as 2026-11-23 or 2026-11-23T14:00:00Z";
const AMBIGUOUS: &str = "a date whose day and month can be told apart, or the column BillingPeriodStart";

/// Reads the numbers of one file. `1.234` and `1,234` can each be about a thousand or about one, so the
/// decimal separator is learned from the file's other numbers.
#[derive(Clone, Copy, Default)]
pub(super) struct Decimals {
    /// The file's decimal separator, once it is known.
    known: Option<char>,
    /// The separator that was assumed for an ambiguous number, while none was known.
    assumed: Option<char>,
}

impl Decimals {
    /// A decimal point, for comma-separated files and for Parquet.
    pub(super) const POINT: Self = Self { known: Some('.'), assumed: None };

    /// Learns the separator from a number. Returns false if it shows that earlier ones were misread.
    pub(super) fn observe(&mut self, text: &str) -> bool {
        if self.known.is_none() {
            let (_sign, text) = strip_formatting(text);
            self.known = Self::separator(&text);
        }
        self.known.zip(self.assumed).is_none_or(|(known, assumed)| known == assumed)
    }

    /// Parses a number such as `1,234.5`, `1.234,5` or `($12)`. Returns `None` if it is malformed.
    pub(super) fn parse(&mut self, text: &str) -> Option<f64> {
        let (sign, text) = strip_formatting(text);
        let last = text.chars().rfind(|c| matches!(c, ',' | '.'));
        // The decimal separator is the one that the number shows, or else the file's. If neither is known, the first
        // ambiguous separator is assumed to be it.
        let point = match (Self::separator(&text).or(self.known), last) {
            (Some(point), _) => point,
            (None, Some(last)) => *self.assumed.get_or_insert(last),
            (None, None) => '.',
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

/// Returns a sign and the bare number. The sign is -1 for a number in parentheses, as accountants write a negative one.
/// `$`, apostrophes and spaces (also non-breaking ones) are removed, and a Unicode minus becomes `-`.
fn strip_formatting(text: &str) -> (f64, Cow<'_, str>) {
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".,-+".contains(&byte)) {
        return (1.0, text.into());
    }
    let inner = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let text =
        inner.unwrap_or(text).replace(['$', ' ', '\'', '\u{a0}', '\u{202f}'], "").replace('\u{2212}', "-");
    (if inner.is_some() { -1.0 } else { 1.0 }, text.into())
}

/// Reads the dates of one column. It caches the last one, because neighboring rows mostly have the same date.
#[derive(Default)]
pub(super) struct Dates {
    last: Option<(String, Day)>,
}

impl Dates {
    /// The UTC day of a time. `first_of_month` is the row's `BillingPeriodStart`, whose month tells `3/4/2026` from
    /// `4/3/2026`. An error describes what was expected.
    pub(super) fn day(&mut self, text: &str, first_of_month: &str) -> Result<Day, &'static str> {
        if let Some((last_text, day)) = &self.last
            && last_text == text
        {
            return Ok(*day);
        }

        let time = text.trim_end_matches(" UTC");
        let at = if let Ok(at) = time.parse::<Timestamp>() {
            at
        } else {
            let local = match time.parse::<DateTime>() {
                Ok(local) => local,
                Err(_) => local_date(time, first_of_month)?.into(),
            };
            Offset::UTC.to_timestamp(local).map_err(|_| A_DATE)?
        };

        let day = day_of(at);
        self.last = Some((text.to_owned(), day));
        Ok(day)
    }
}

/// Parses a date in a local format. Of two readings, it takes the one in the month of `first_of_month`.
fn local_date(text: &str, first_of_month: &str) -> Result<Date, &'static str> {
    match readings(text)[..] {
        [] => Err(A_DATE),
        [only] => Ok(only),
        ref both => {
            let months: Vec<Date> =
                readings(first_of_month).into_iter().filter(|date| date.day() == 1).collect();
            both.iter().copied().find(|date| months.contains(&date.first_of_month())).ok_or(AMBIGUOUS)
        }
    }
}

/// The dates that a text can mean. Its time of day is left out, and taken to be in UTC.
fn readings(text: &str) -> Vec<Date> {
    let date = text.split([' ', 'T']).next().unwrap_or_default();
    let numbers: Option<Vec<i16>> = date.split(['/', '.', '-']).map(|part| part.parse().ok()).collect();
    // A date with dots has the day first. With other separators and the year last, both orders are possible.
    let orders = match numbers.as_deref() {
        Some(&[year, month, day]) if year >= 1970 => vec![(year, month, day)],
        Some(&[day, month, year]) if date.contains('.') || day == month => vec![(year, month, day)],
        Some(&[one, other, year]) => vec![(year, one, other), (year, other, one)],
        _ => Vec::new(),
    };
    let date = |(year, month, day): (i16, i16, i16)| {
        let year = if year < 100 { year + 2000 } else { year };
        Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()
    };
    orders.into_iter().filter_map(date).filter(|date| date.year() >= 1970).collect()
}
