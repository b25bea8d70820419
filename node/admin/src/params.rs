//! Parses query strings such as `consumer=…&group_by=model,day`. Unknown names and values are errors, so that a typo
//! cannot silently change the result.

use jiff::{Timestamp, ZonedDateTime};
use tollgate_ledger::query::time::{self, InvalidTime, UnknownZone};
use tollgate_runtime::clock;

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

/// A query parameter.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) values: Values,
    pub(super) is_required: bool,
}

/// The values that a query parameter accepts.
#[derive(Clone, Copy)]
pub(super) enum Values {
    Text,
    PositiveInteger,
    Boolean,
    OneOf(&'static [&'static str]),
    /// Any number of `PREFIX...=TEXT` pairs, with the parameter's name as the prefix.
    Prefixed,
}

impl Parameter {
    pub(super) const fn new(name: &'static str, values: Values, description: &'static str) -> Self {
        Self { name, description, values, is_required: false }
    }
}

/// Why a query parameter is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ParamError {
    #[error("expected {expected}, got `{name}`")]
    UnknownName { name: String, expected: String },
    #[error("{name}: expected {expected}, got `{value}`")]
    InvalidValue { name: String, value: String, expected: String },
    #[error("{name}: expected at most {MAX_PATTERN_BYTES} bytes")]
    TooLong { name: String },
    #[error("{name}: {source}")]
    InvalidTime { name: String, source: InvalidTime },
    #[error(transparent)]
    UnknownZone(#[from] UnknownZone),
}

impl ParamError {
    pub(super) fn unknown_name(name: &str, expected: impl Into<String>) -> Self {
        Self::UnknownName { name: name.to_owned(), expected: expected.into() }
    }

    pub(super) fn invalid_value(name: &str, value: &str, expected: impl Into<String>) -> Self {
        Self::InvalidValue { name: name.to_owned(), value: value.to_owned(), expected: expected.into() }
    }
}

/// A parameter that filters by the field of the same name.
pub(super) const fn filter(name: &'static str) -> Parameter {
    Parameter::new(name, Values::Text, "Filter by this field. `*` matches any text.")
}

/// Returns the current time in the query's `time_zone`, or in UTC.
pub(super) fn now(pairs: &[(String, String)]) -> Result<ZonedDateTime, ParamError> {
    let zone_name = pairs.iter().rfind(|(name, _)| name == "time_zone").map_or("UTC", |(_, zone)| zone);
    Ok(clock::now().to_zoned_datetime(time::zone(zone_name)?))
}

/// Parses a date, a timestamp or an age.
pub(super) fn parse_time(name: &str, value: &str, now: &ZonedDateTime) -> Result<Timestamp, ParamError> {
    time::parse_time(value, now).map_err(|source| ParamError::InvalidTime { name: name.to_owned(), source })
}

/// Parses a time into Unix milliseconds.
pub(super) fn parse_time_ms(name: &str, value: &str, now: &ZonedDateTime) -> Result<u64, ParamError> {
    Ok(parse_time(name, value, now)?.as_millisecond().unsigned_abs())
}

/// Checks the length of a name or wildcard pattern.
pub(super) fn pattern(name: &str, value: &str) -> Result<String, ParamError> {
    if value.len() > MAX_PATTERN_BYTES {
        return Err(ParamError::TooLong { name: name.to_owned() });
    }
    Ok(value.to_owned())
}

/// Parses a positive integer.
pub(super) fn count(name: &str, value: &str) -> Result<usize, ParamError> {
    match value.parse() {
        Ok(count) if count > 0 => Ok(count),
        Ok(_) | Err(_) => Err(ParamError::invalid_value(name, value, "a positive integer")),
    }
}

/// Parses a join token's lifetime in hours. `None` means no expiry.
pub(super) fn valid_hours(query: Option<&str>) -> Result<Option<u32>, ParamError> {
    only(query, "valid_hours", positive_integer)
}

/// Parses the value of the parameter `name`.
pub(super) fn positive_integer(name: &str, value: &str) -> Result<u32, ParamError> {
    let number = value.parse::<u32>().ok().filter(|number| *number > 0);
    number.ok_or_else(|| ParamError::invalid_value(name, value, "a positive integer"))
}

/// Parses a query whose only allowed parameter is `expected`. If the parameter is repeated, the last value is used.
pub(super) fn only<T>(
    query: Option<&str>,
    expected: &str,
    parse: impl Fn(&str, &str) -> Result<T, ParamError>,
) -> Result<Option<T>, ParamError> {
    let mut parsed = None;
    for (name, value) in pairs(query) {
        if name != expected {
            return Err(ParamError::unknown_name(&name, expected));
        }
        parsed = Some(parse(&name, &value)?);
    }
    Ok(parsed)
}

/// Returns the decoded name-value pairs.
pub(super) fn pairs(query: Option<&str>) -> Vec<(String, String)> {
    form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect()
}

/// Percent-decodes `text`, treating `+` as a space.
pub(super) fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}
