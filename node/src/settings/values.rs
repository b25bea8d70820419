//! Parsers for argument values.

use std::time::Duration;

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
    let partition_ms =
        u64::try_from(clock::seconds(text)?.as_millis()).ok().filter(|ms| Rules::PARTITION_MS.contains(ms));
    partition_ms.map(|partition_ms| Rules { partition_ms }).ok_or("expected a duration from 1m to 7d")
}
