//! Wall-clock access, and parsing and formatting of durations. Other modules take the time as an argument.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Seconds in an hour.
const HOUR_S: u64 = 3_600;

/// Milliseconds since the Unix epoch. Use for logs and ledger hours, never for ordering or timeouts.
pub fn unix_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

/// The current wall-clock time.
pub fn now() -> jiff::Timestamp {
    let milliseconds = i64::try_from(unix_ms()).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(milliseconds).unwrap_or(jiff::Timestamp::MAX)
}

/// The current time in RFC 3339 format with second precision, as Kubernetes writes it.
pub fn rfc3339() -> String {
    format_time(unix_ms())
}

/// Formats Unix milliseconds in RFC 3339 format with second precision.
pub fn format_time(unix_ms: u64) -> String {
    let seconds = i64::try_from(unix_ms / 1_000).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX).to_string()
}

/// Converts Unix milliseconds to hours since the epoch.
pub fn unix_hour(unix_ms: u64) -> u32 {
    u32::try_from(unix_ms / 1_000 / HOUR_S).unwrap_or(u32::MAX)
}

/// Formats a duration for humans, rounded up: `13 days`, `90 minutes`.
pub fn format_duration(time: Duration) -> String {
    const UNITS: [(u64, &str); 3] = [(24 * HOUR_S, "days"), (HOUR_S, "hours"), (60, "minutes")];
    let seconds = u64::try_from(time.as_millis().div_ceil(1_000)).unwrap_or(u64::MAX).max(1);
    // Use the largest unit that fits twice, so that rounding up stays reasonably accurate.
    match UNITS.into_iter().find(|(unit, _)| seconds >= 2 * unit) {
        Some((unit, name)) => format!("{} {name}", seconds.div_ceil(unit)),
        None if seconds == 1 => "1 second".to_owned(),
        None => format!("{seconds} seconds"),
    }
}

const MAX_DURATION: Duration = Duration::from_hours(24);

/// Parses a duration such as `250ms`, `1.5s`, `2m` or `1h`.
pub fn duration(text: &str) -> Result<Duration, &'static str> {
    const EXPECTED: &str = "a duration such as 250ms, 1.5s or 2m";
    let split = text.find(|c: char| c.is_ascii_alphabetic()).ok_or(EXPECTED)?;
    let (number, unit) = text.split_at(split);
    let scale = match unit {
        "us" => 1e-6,
        "ms" => 1e-3,
        "s" => 1.0,
        "m" => 60.0,
        "h" => 3_600.0,
        _ => return Err(EXPECTED),
    };
    let number: f64 = number.parse().map_err(|_| EXPECTED)?;
    match Duration::try_from_secs_f64(number * scale) {
        Ok(duration) if duration <= MAX_DURATION => Ok(duration),
        Ok(_) => Err("a duration of at most 24h"),
        Err(_) => Err(EXPECTED),
    }
}

/// Like [`duration`], but a number without a unit means seconds.
pub fn seconds(text: &str) -> Result<Duration, &'static str> {
    duration(text).or_else(|error| duration(&format!("{text}s")).map_err(|_| error))
}

/// Like [`duration`], but a number without a unit means milliseconds.
pub fn milliseconds(text: &str) -> Result<Duration, &'static str> {
    duration(text).or_else(|error| duration(&format!("{text}ms")).map_err(|_| error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_in_words() {
        #[rustfmt::skip]
        let rows = [
            (0,             "1 second"),
            (1_001,         "2 seconds"),
            (119_000,       "119 seconds"),
            (120_000,       "2 minutes"),
            (5_400_000,     "90 minutes"),
            (7_200_001,     "3 hours"),
            (1_132_027_000, "14 days"),
        ];
        for (ms, words) in rows {
            assert_eq!(format_duration(Duration::from_millis(ms)), words);
        }
    }

    #[test]
    fn durations_are_parsed() {
        let ms = |read: Result<Duration, _>| read.map(|time| time.as_millis()).ok();
        #[rustfmt::skip]
        let rows = [
            // written   as it is        of seconds       of milliseconds
            ("250ms",    Some(250),      Some(250),       Some(250)),
            ("1.5s",     Some(1_500),    Some(1_500),     Some(1_500)),
            ("2m",       Some(120_000),  Some(120_000),   Some(120_000)),
            ("30",       None,           Some(30_000),    Some(30)),
            ("1h",       Some(3_600_000), Some(3_600_000), Some(3_600_000)),
            ("25h",      None,           None,            None),
            ("-1s",      None,           None,            None),
            ("soon",     None,           None,            None),
            ("",         None,           None,            None),
        ];
        for (text, plain, of_seconds, of_milliseconds) in rows {
            assert_eq!(
                [ms(duration(text)), ms(seconds(text)), ms(milliseconds(text))],
                [plain, of_seconds, of_milliseconds],
                "{text}"
            );
        }
    }
}
