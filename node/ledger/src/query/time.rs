//! Time parsing and calendar periods. Rows cover UTC hours, and an hour belongs to the local day on which it starts.

use jiff::civil::{Date, DateTime};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Span, Timestamp, ZonedDateTime};

const HOUR_S: u64 = 3_600;

/// A calendar period, ordered from shortest to longest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Period {
    /// An hour.
    Hour,
    /// A day.
    Day,
    /// A month.
    Month,
}

/// A name that is not in the time zone database.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("time_zone: expected a name such as Europe/Berlin or UTC, got `{name}`")]
pub struct UnknownZone {
    name: String,
}

/// A text that [`parse_time`] does not accept.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a time such as 2026-11, 2026-11-23, 2026-11-23T14:00, yesterday or 7d, got `{text}`")]
pub struct InvalidTime {
    text: String,
}

impl Period {
    /// The start (inclusive) and end (exclusive) hour of the period that contains `hour`.
    pub fn bounds(self, hour: u32, zone: &TimeZone) -> (u32, u32) {
        let day = local(hour, zone).date();
        let (first, last) = match self {
            Self::Hour => return (hour, hour.saturating_add(1)),
            Self::Day => (day, day),
            Self::Month => (day.first_of_month(), day.last_of_month()),
        };
        let begin = |day: Date| day.to_zoned_datetime(zone.clone()).map(|at| hour_from(at.timestamp()));
        (begin(first).unwrap_or(0), last.tomorrow().and_then(begin).unwrap_or(u32::MAX))
    }
}

/// Looks up a time zone by its IANA name.
pub fn zone(name: &str) -> Result<TimeZone, UnknownZone> {
    let known = TimeZoneDatabase::bundled().get(name).ok().filter(|zone| !zone.is_unknown());
    known.ok_or_else(|| UnknownZone { name: name.to_owned() })
}

/// The start of `hour` in `zone`.
pub fn local(hour: u32, zone: &TimeZone) -> ZonedDateTime {
    Timestamp::from_second(i64::from(hour) * HOUR_S.cast_signed())
        .unwrap_or(Timestamp::MAX)
        .to_zoned_datetime(zone.clone())
}

/// The first hour that starts at or after `at`.
pub fn hour_from(at: Timestamp) -> u32 {
    u32::try_from(u64::try_from(at.as_second()).unwrap_or(0).div_ceil(HOUR_S)).unwrap_or(u32::MAX)
}

/// Parses a month, day or time, such as `2026-11`, `today`, `yesterday 14:00` or `7d` (7 days ago). Uses the time zone
/// of `now` unless the text has an offset.
pub fn parse_time(text: &str, now: &ZonedDateTime) -> Result<Timestamp, InvalidTime> {
    let yesterday = now.date().yesterday().unwrap_or(now.date());
    let dated =
        text.trim().replace("yesterday", &yesterday.to_string()).replace("today", &now.date().to_string());
    let civil = || {
        // A time of day alone means today, and a month means its first day.
        let completed =
            if dated.contains(':') { format!("{}T{dated}", now.date()) } else { format!("{dated}-01") };
        let forms = [&dated, &completed];
        let at = forms.iter().find_map(|form| form.parse::<DateTime>().ok())?;
        at.to_zoned_datetime(now.time_zone().clone()).ok()
    };
    let ago = || now.checked_sub(dated.parse::<Span>().ok()?.abs()).ok();
    let at = dated.parse::<Timestamp>().ok().or_else(|| civil().or_else(ago).map(|at| at.timestamp()));
    at.filter(|at| *at >= Timestamp::UNIX_EPOCH).ok_or_else(|| InvalidTime { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absolute_and_relative_times_are_parsed() {
        let now = "2026-12-18T10:20Z"
            .parse::<Timestamp>()
            .unwrap()
            .to_zoned_datetime(zone("europe/berlin").unwrap());
        for (text, want) in [
            ("2026-07", "2026-06-30T22:00Z"),
            ("2026-12-17 14:00", "2026-12-17T13:00Z"),
            ("2026-12-17T14:00Z", "2026-12-17T14:00Z"),
            ("yesterday 14:00", "2026-12-17T13:00Z"),
            ("today", "2026-12-17T23:00Z"),
            ("09:30", "2026-12-18T08:30Z"),
            ("7d", "2026-12-11T10:20Z"),
        ] {
            assert_eq!(parse_time(text, &now), Ok(want.parse().unwrap()), "{text}");
        }
        for wrong in ["", "soon", "2026-13", "1969-01-01", "99999y"] {
            assert!(parse_time(wrong, &now).is_err(), "{wrong}");
        }
    }

    #[test]
    fn days_follow_their_zone() {
        let hour = |text: &str| hour_from(text.parse().unwrap());
        #[rustfmt::skip]
        let rows = [
            ("Europe/Berlin",    Period::Day,   "2026-10-25T22:00Z", "2026-10-24T22:00Z", 25),
            ("Asia/Kolkata",     Period::Day,   "2026-10-25T18:00Z", "2026-10-24T19:00Z", 24),
            ("America/New_York", Period::Month, "2026-04-01T03:00Z", "2026-03-01T05:00Z", 31 * 24 - 1),
        ];
        for (name, period, at, first, hours) in rows {
            assert_eq!(
                period.bounds(hour(at), &zone(name).unwrap()),
                (hour(first), hour(first) + hours),
                "{name}"
            );
        }
    }
}
