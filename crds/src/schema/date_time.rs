//! Parses RFC 3339 timestamps and dates.

use std::sync::LazyLock;

use jiff::civil::{DateTime, datetime};
use jiff::fmt::temporal::Pieces;
use regex::Regex;

const EPOCH: DateTime = datetime(1970, 1, 1, 0, 0, 0, 0);

/// Captures the local time, without its fraction, and the offset. jiff alone accepts ISO 8601 forms that API servers
/// reject.
static RFC_3339: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.\d+)?(Z|[+-](?:[01]\d|2[0-3]):\d\d)$")
        .expect("the pattern is valid")
});

/// Parses a timestamp into Unix seconds. Returns `None` if it is invalid or before 1970.
pub(crate) fn parse_unix_seconds(text: &str) -> Option<u64> {
    let (_, [local, offset]) = RFC_3339.captures(text)?.extract();
    let text = format!("{local}{offset}");
    // Not `jiff::Timestamp`: its range excludes 9999-12-31, a common way to write "never".
    let parsed = Pieces::parse(&text).ok()?;
    let local_s = parsed.date().to_datetime(parsed.time()?).duration_since(EPOCH).as_secs();
    u64::try_from(local_s - i64::from(parsed.to_numeric_offset()?.seconds())).ok()
}

/// Parses a date such as `2026-01-31` into days since 1970-01-01. Returns `None` if it is invalid or before 1970.
pub(crate) fn parse_unix_day(text: &str) -> Option<u32> {
    if text.len() != "YYYY-MM-DD".len() {
        return None;
    }
    let midnight_s = parse_unix_seconds(&format!("{text}T00:00:00Z"))?;
    u32::try_from(midnight_s / 86_400).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_parsed() {
        #[rustfmt::skip]
        let rows = [
            ("1970-01-01T00:00:00Z",          Some(0)),             // the epoch
            ("2026-11-22T15:56:03Z",          Some(1_795_362_963)), // today
            ("2024-02-29T12:00:00.25+02:00",  Some(1_709_200_800)), // leap day, fraction, offset
            ("2000-03-01T00:00:00z",          Some(951_868_800)),   // the day after a leap day
            ("9999-12-31T23:59:59Z",          Some(253_402_300_799)), // past `jiff::Timestamp::MAX`
            ("2023-02-29T00:00:00Z",          None),                // no such day
            ("2026-13-01T00:00:00Z",          None),                // no such month
            ("2026-01-01 00:00:00Z",          None),                // no T
            ("2026-01-01T00:00:00",           None),                // no zone
            ("2026-01-01T00:00:00.Z",         None),                // a point without digits
            ("2026-01-01T00:00:00+25:00",     None),                // no such zone
            ("1969-12-31T23:59:59Z",          None),                // before the epoch
            ("",                              None),                // nothing
            ("2026-01-01T00:00:0€Z",          None),                // no digit
        ];
        for (text, want) in rows {
            assert_eq!(parse_unix_seconds(text), want, "{text}");
        }
    }
}
