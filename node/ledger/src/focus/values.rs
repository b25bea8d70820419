//! Reads numbers and dates, also as a spreadsheet has saved them.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;

use crate::reconcile::invoice::{Day, day_of};

const A_DATE: &str = "a date such as 2026-11-23 or 2026-11-23T14:00:00Z";
const AMBIGUOUS: &str = "a date whose day and month can be told apart, or the column BillingPeriodStart";

/// What a single comma in a number means.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Decimals {
    /// It groups thousands if it can, as in files whose fields are separated by commas.
    Point,
    /// It is the decimal separator.
    Comma,
}

impl Decimals {
    pub(super) fn parse(self, text: &str) -> Option<f64> {
        if let Ok(number) = text.parse::<f64>() {
            return number.is_finite().then_some(number);
        }
        let (sign, text) = text
            .strip_prefix('(')
            .and_then(|rest| rest.strip_suffix(')'))
            .map_or((1.0, text), |inner| (-1.0, inner));
        let text = text.replace(['$', ' ', '\'', '\u{a0}', '\u{202f}'], "").replace('\u{2212}', "-");
        let are_thousands = |whole: &str, separator| {
            let mut groups = whole.trim_start_matches('-').split(separator);
            groups.next().is_some_and(|first: &str| (1..=3).contains(&first.len()) && !first.starts_with('0'))
                && groups.all(|group| group.len() == 3)
        };
        let ungrouped = |whole: &str, separator: char| {
            (!whole.contains(separator) || are_thousands(whole, separator))
                .then(|| whole.replace(separator, ""))
        };
        let plain = match text.rfind([',', '.']).map(|at| (&text[..at], &text[at..=at], &text[at + 1..])) {
            Some((whole, ",", _))
                if (self == Self::Point || whole.contains(','))
                    && !whole.contains('.')
                    && are_thousands(&text, ',') =>
            {
                text.replace(',', "")
            }
            Some((whole, ".", _)) if whole.contains('.') => ungrouped(&text, '.')?,
            Some((whole, point, fraction)) => {
                format!("{}.{fraction}", ungrouped(whole, if point == "," { '.' } else { ',' })?)
            }
            None => text.clone(),
        };
        plain.parse::<f64>().ok().filter(|number| number.is_finite()).map(|number| sign * number)
    }
}

/// Reads the dates of one column. Neighboring rows mostly have the same.
#[derive(Default)]
pub(super) struct Dates(Option<(String, Day)>);

impl Dates {
    /// The UTC day of a time. `first_of_month` tells `3/4/2026` from `4/3/2026`. An error is what was expected.
    pub(super) fn day(&mut self, text: &str, first_of_month: &str) -> Result<Day, &'static str> {
        if let Some((_, day)) = self.0.as_ref().filter(|(known, _)| known == text) {
            return Ok(*day);
        }
        let plain = text.trim_end_matches(" UTC");
        let at = plain.parse::<Timestamp>().or_else(|_| {
            let local = plain
                .parse::<DateTime>()
                .or_else(|_| local_date(plain, first_of_month).map(DateTime::from))?;
            Offset::UTC.to_timestamp(local).map_err(|_| A_DATE)
        })?;
        Ok(self.0.insert((text.to_owned(), day_of(at))).1)
    }
}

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
    let orders = match numbers.as_deref() {
        Some(&[year, month, day]) if year >= 1970 => vec![(year, month, day)],
        Some(&[day, month, year]) if date.contains('.') || day == month => vec![(year, month, day)],
        Some(&[one, other, year]) => vec![(year, one, other), (year, other, one)],
        _ => Vec::new(),
    };
    let date = |(year, month, day): (i16, i16, i16)| {
        Date::new(if year < 100 { year + 2000 } else { year }, month.try_into().ok()?, day.try_into().ok()?)
            .ok()
    };
    orders.into_iter().filter_map(date).filter(|date| date.year() >= 1970).collect()
}
