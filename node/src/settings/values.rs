//! Parsers for argument values.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use std::net::SocketAddr;
use std::time::Duration;
use tollgate_admin_types::limits::Period;

use jiff::{Span, SpanRelativeTo};
use tollgate_cluster::state::presence::RemoveAfter;
use tollgate_ratelimit::quota_state::regions::Rules;
use tollgate_runtime::clock;

/// Trims whitespace, because secrets copied from files often end with a newline.
#[expect(clippy::unnecessary_wraps, reason = "clap value parsers must return a Result")]
pub(super) fn secret(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(text.trim().to_owned())
}

/// Parses an address to listen on. `localhost` and a bare port stand for 127.0.0.1.
pub(super) fn address(text: &str) -> Result<SocketAddr, &'static str> {
    let text = text.trim().trim_start_matches("http://").trim_end_matches('/');
    if let Ok(port) = text.strip_prefix("localhost:").unwrap_or(text).parse::<u16>() {
        return Ok(SocketAddr::from(([127, 0, 0, 1], port)));
    }
    text.parse().map_err(
        |_| "expected an IP address and a port, such as 127.0.0.1:4000, or 0.0.0.0:4000 for all networks",
    )
}

/// Parses a non-zero duration. A bare number is in seconds.
pub(super) fn nonzero_seconds(text: &str) -> Result<Duration, &'static str> {
    clock::seconds(text)
        .and_then(|time| if time.is_zero() { Err("expected a duration above 0") } else { Ok(time) })
}

/// Parses the time for which a partitioned region keeps serving.
pub(super) fn partition_timeout(text: &str) -> Result<Rules, &'static str> {
    let partition_ms = with_days(text).and_then(|duration| u64::try_from(duration.as_millis()).ok());
    let partition_ms = partition_ms.filter(|ms| Rules::PARTITION_MS.contains(ms));
    partition_ms.map(|partition_ms| Rules { partition_ms }).ok_or("expected a duration from 1m to 7d")
}

/// Parses the time after which an absent node is removed.
pub(super) fn remove_after(text: &str) -> Result<RemoveAfter, &'static str> {
    if text.eq_ignore_ascii_case("never") {
        return Ok(RemoveAfter::Never);
    }
    let ms = retention(text).ok().and_then(|duration| u64::try_from(duration.as_millis()).ok());
    ms.map(RemoveAfter::Millis).ok_or("expected a duration such as 2h or 3d, or `never`")
}

/// Parses how long something is kept.
pub(super) fn retention(text: &str) -> Result<Duration, &'static str> {
    with_days(text).filter(|duration| duration.as_secs() > 0).ok_or("expected a duration such as 12h or 30d")
}

/// Like [`size`], for a limit that can be 0.
pub(super) fn size_or_zero(text: &str) -> Result<u64, &'static str> {
    if text.trim() == "0" { Ok(0) } else { size(text) }
}

/// Parses a number of bytes with a unit, such as `500Mi` or `2 GB`.
pub(super) fn size(text: &str) -> Result<u64, &'static str> {
    const EXPECTED: &str = "expected a whole number with a unit, such as 500Mi or 2Gi, of at least 64Ki";
    const MIN_BYTES: u64 = 64 << 10;

    let text = text.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let number: u64 = number.parse().map_err(|_| EXPECTED)?;

    let unit = unit.trim().to_ascii_lowercase();
    let unit = unit.strip_suffix('b').unwrap_or(&unit);
    let (prefix, base) = match unit.strip_suffix('i') {
        Some(prefix) => (prefix, 1_024_u64),
        None => (unit, 1_000),
    };
    let power = match prefix {
        "" => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        _ => return Err(EXPECTED),
    };

    match number.checked_mul(base.pow(power)) {
        Some(bytes) if bytes >= MIN_BYTES => Ok(bytes),
        Some(_) | None => Err(EXPECTED),
    }
}

/// Parses a duration that may have days, such as `30d`. A day is 24 hours.
fn with_days(text: &str) -> Option<Duration> {
    let duration =
        text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    duration.ok()?.try_into().ok()
}

/// Reads `NAME=VALUE`.
pub(super) fn label(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
        Some((name, value)) if !name.is_empty() && !value.is_empty() => {
            Ok((name.to_owned(), value.to_owned()))
        }
        Some(_) | None => Err("expected NAME=VALUE, such as region=eu-west"),
    }
}

/// Parses a duration of at least a second, which may be in days.
pub(super) fn nonzero_duration(text: &str) -> Result<Duration, &'static str> {
    with_days(text)
        .filter(|duration| duration.as_secs() > 0)
        .ok_or("expected a duration of at least 1s, such as 1h or 7d")
}

/// Parses when a budget resets.
pub(super) fn period() -> impl TypedValueParser<Value = Period> {
    PossibleValuesParser::new(Period::ALL.map(Period::name))
        .map(|name| Period::named(&name).expect("the name is a period's"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_a_decimal_or_a_binary_unit() {
        for (text, bytes) in
            [("500Mi", 500 << 20), ("2 GB", 2_000_000_000), ("1gib", 1 << 30), ("100000", 100_000)]
        {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "500", "1.5Gi", "-1Gi", "2 days", "99999999999Ti"] {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_partition_timeout_is_from_one_minute_to_seven_days() {
        let minutes = |text| partition_timeout(text).map(|rules| rules.partition_ms / 60_000).ok();
        for (text, expected) in
            [("1m", 1), ("90s", 1), ("1.5h", 90), ("1h30m", 90), ("48h", 2_880), ("7d", 10_080)]
        {
            assert_eq!(minutes(text), Some(expected), "{text}");
        }
        for text in ["", "74", "59s", "8d", "-5m", "1mo", "soon"] {
            assert_eq!(minutes(text), None, "{text}");
        }
    }
}
