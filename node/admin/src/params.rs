//! Parses query strings such as `consumer=…&group_by=model,day`. Unknown names and values are errors, so that a typo
//! cannot silently change the result.

use jiff::Zoned;
use tollgate_ledger::query::time;
use tollgate_runtime::clock;

use super::route::{Parameter, Values};

pub(super) const SINCE: Parameter = Parameter::new(
    "since",
    Values::Text,
    "Start of the time range: a date, a timestamp or an age such as `2h`.",
);
pub(super) const UNTIL: Parameter =
    Parameter::new("until", Values::Text, "End of the time range, exclusive.");
pub(super) const TIME_ZONE: Parameter =
    Parameter::new("time_zone", Values::Text, "An IANA time zone. The default is UTC.");

const MAX_PATTERN_BYTES: usize = 300;

/// A parameter that filters by the field of the same name.
pub(super) const fn filter(name: &'static str) -> Parameter {
    Parameter::new(name, Values::Text, "Filter by this field. `*` matches any text.")
}

/// Returns the current time in the query's `time_zone`, or in UTC.
pub(super) fn now(pairs: &[(String, String)]) -> Result<Zoned, String> {
    let zone_name = pairs.iter().rfind(|(name, _)| name == "time_zone").map_or("UTC", |(_, zone)| zone);
    Ok(clock::now().to_zoned(time::zone(zone_name)?))
}

/// Parses a time into Unix milliseconds.
pub(super) fn parse_time_ms(name: &str, value: &str, now: &Zoned) -> Result<u64, String> {
    time::parse_time(value, now)
        .map(|at| at.as_millisecond().unsigned_abs())
        .map_err(|error| format!("{name}: {error}"))
}

/// Checks the length of a name or wildcard pattern.
pub(super) fn pattern(name: &str, value: &str) -> Result<String, String> {
    if value.len() > MAX_PATTERN_BYTES {
        return Err(format!("{name}: expected at most {MAX_PATTERN_BYTES} bytes"));
    }
    Ok(value.to_owned())
}

/// Parses a positive integer.
pub(super) fn count(name: &str, value: &str) -> Result<usize, String> {
    value
        .parse()
        .ok()
        .filter(|count| *count > 0)
        .ok_or_else(|| format!("{name}: expected a positive integer, got `{value}`"))
}

/// Parses a join token's lifetime in hours. `None` means no expiry.
pub(super) fn valid_hours(query: Option<&str>) -> Result<Option<u32>, String> {
    only(query, "valid_hours", |name, value| {
        let hours = value.parse::<u32>().ok().filter(|hours| *hours > 0);
        hours.ok_or_else(|| format!("{name}: expected a positive integer, got `{value}`"))
    })
}

/// Parses a query whose only allowed parameter is `expected`. If the parameter is repeated, the last value is used.
pub(super) fn only<T>(
    query: Option<&str>,
    expected: &str,
    parse: impl Fn(&str, &str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    pairs(query).into_iter().try_fold(None, |_, (name, value)| {
        if name != expected {
            return Err(format!("expected {expected}, got `{name}`"));
        }
        parse(&name, &value).map(Some)
    })
}

/// Returns the decoded name-value pairs.
pub(super) fn pairs(query: Option<&str>) -> Vec<(String, String)> {
    form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect()
}

/// Percent-decodes `text`, treating `+` as a space.
pub(super) fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}
