//! Parsers for argument values.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use tollgate_ratelimit::ledger::regions::Rules;
use tollgate_runtime::clock;

/// Trims whitespace, because secrets copied from files often end with a newline.
#[expect(clippy::unnecessary_wraps, reason = "clap value parsers must return a Result")]
pub(super) fn secret(text: &str) -> Result<String, std::convert::Infallible> {
    Ok(text.trim().to_owned())
}

/// Parses a non-zero duration. A bare number is in seconds.
pub(super) fn nonzero_seconds(text: &str) -> Result<Duration, &'static str> {
    clock::seconds(text)
        .and_then(|time| if time.is_zero() { Err("expected a duration above 0") } else { Ok(time) })
}

/// Parses the time for which a partitioned region keeps serving.
pub(super) fn partition_timeout(text: &str) -> Result<Rules, &'static str> {
    let duration =
        text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let partition_ms = duration.ok().and_then(|duration| u64::try_from(duration.as_millis()).ok());
    let partition_ms = partition_ms.filter(|ms| Rules::PARTITION_MS.contains(ms));
    partition_ms.map(|partition_ms| Rules { partition_ms }).ok_or("expected a duration from 1m to 7d")
}

#[cfg(test)]
mod tests {
    use super::*;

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
