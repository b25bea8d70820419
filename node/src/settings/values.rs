//! Parsers for argument values.

use std::time::Duration;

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
