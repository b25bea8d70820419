//! Clocks, and parsing and formatting of durations. Other modules take the time as an argument.
//!
//! The *wall clock* is the system's Unix time, which can be wrong. The *current time* is the wall clock, unless the
//! cluster has found that to be wrong and has called [`correct`]. Everything that dates or expires something uses the
//! current time.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

/// Seconds in an hour.
const HOUR_S: u64 = 3_600;

/// Linux stops its monotonic clock during suspend, unlike this one.
#[cfg(not(target_os = "macos"))]
const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// On macOS, this clock "will continue to increment while the system is asleep" (`man 3 clock_gettime`).
#[cfg(target_os = "macos")]
const BOOT_CLOCK: ClockId = ClockId::Monotonic;

/// The value of `BOOT_OFFSET_MS` while the wall clock is right.
const UNCORRECTED: i64 = i64::MIN;
/// The current time minus the time since boot. This stays right when somebody sets the wall clock.
static BOOT_OFFSET_MS: AtomicI64 = AtomicI64::new(UNCORRECTED);

/// Milliseconds since boot, including time in suspend. This clock cannot be set.
pub fn boot_ms() -> u64 {
    let now = clock_gettime(BOOT_CLOCK);
    now.tv_sec.unsigned_abs() * 1_000 + now.tv_nsec.unsigned_abs() / 1_000_000
}

/// The wall clock in Unix milliseconds. Only code that checks the clock needs this; use [`unix_ms`] otherwise.
pub fn wall_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

/// Makes the current time [`boot_ms`] plus this offset. `None` returns to the wall clock.
pub fn correct(boot_offset_ms: Option<i64>) {
    BOOT_OFFSET_MS.store(boot_offset_ms.unwrap_or(UNCORRECTED), Ordering::Relaxed);
}

/// The current time in Unix milliseconds, if it is not that of the wall clock.
fn corrected_ms() -> Option<u64> {
    match BOOT_OFFSET_MS.load(Ordering::Relaxed) {
        UNCORRECTED => None,
        offset_ms => Some(boot_ms().saturating_add_signed(offset_ms)),
    }
}

/// The current time in Unix milliseconds. It can jump, so never use it for ordering or timeouts.
pub fn unix_ms() -> u64 {
    corrected_ms().unwrap_or_else(wall_ms)
}

/// The current time, in the standard library's type.
pub fn system_time() -> SystemTime {
    corrected_ms().map_or_else(SystemTime::now, |unix_ms| UNIX_EPOCH + Duration::from_millis(unix_ms))
}

/// The current time, in the calendar library's type.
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
