//! Reads when a key or a token expires, as people write it.

use jiff::tz::TimeZone;
use jiff::{RoundMode, Span, Timestamp, TimestampRound, ZonedDateTime};

/// Why a text is no expiry.
#[derive(Debug, thiserror::Error)]
pub enum ExpiryError {
    #[error("expected a duration (12h, 90d), date (2027-01-31) or timestamp (2027-01-31T12:00:00Z)")]
    Unreadable,
    #[error("{0} is in the past")]
    Past(Timestamp),
}

/// Parses a future time: a duration from now, a date (midnight UTC) or a timestamp.
pub fn parse_expiry(text: &str) -> Result<Timestamp, ExpiryError> {
    parse_expiry_at(text, &Timestamp::now().to_zoned_datetime(TimeZone::UTC))
}

/// Like `parse_expiry`, and also accepts the present, which ends a key at once.
pub fn parse_grace_end(text: &str) -> Result<Timestamp, ExpiryError> {
    parse_grace_end_at(text, &Timestamp::now().to_zoned_datetime(TimeZone::UTC))
}

fn parse_expiry_at(text: &str, now: &ZonedDateTime) -> Result<Timestamp, ExpiryError> {
    let at = parse_grace_end_at(text, now)?;
    if at <= now.timestamp() { Err(ExpiryError::Past(at)) } else { Ok(at) }
}

fn parse_grace_end_at(text: &str, now: &ZonedDateTime) -> Result<Timestamp, ExpiryError> {
    let day = || text.parse::<jiff::civil::Date>().ok()?.to_zoned_datetime(TimeZone::UTC).ok();
    let exact = || text.parse::<Timestamp>().ok();
    let span = || now.checked_add(text.parse::<Span>().ok()?).ok();
    let at = exact().or_else(|| Some(day()?.timestamp())).or_else(|| Some(span()?.timestamp()));
    let at = at.ok_or(ExpiryError::Unreadable)?;
    // Whole seconds are precise enough and easier to read. The present is rounded down, so that it has passed.
    let mode = if at <= now.timestamp() { RoundMode::Floor } else { RoundMode::HalfExpand };
    let at = at.round(TimestampRound::new().smallest(jiff::Unit::Second).mode(mode)).unwrap_or(at);
    if at.as_second() < now.timestamp().as_second() { Err(ExpiryError::Past(at)) } else { Ok(at) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grace_period_of_zero_has_always_ended() {
        for fraction in ["0", "499", "5", "999"] {
            let now: ZonedDateTime = format!("2026-12-22T10:00:00.{fraction}+00:00[UTC]").parse().unwrap();
            assert_eq!(parse_grace_end_at("0s", &now).unwrap().to_string(), "2026-12-22T10:00:00Z");
            assert!(parse_grace_end_at("-1s", &now).is_err() && parse_expiry_at("0s", &now).is_err());
        }
    }

    #[test]
    fn expiry_accepts_durations_dates_and_timestamps() {
        let now: ZonedDateTime = "2026-12-22T10:00:00+00:00[UTC]".parse().unwrap();
        #[rustfmt::skip]
        let rows = [
            ("24h",                  Ok("2026-12-23T10:00:00Z")),
            ("90d",                  Ok("2027-03-22T10:00:00Z")),
            ("2027-01-31",           Ok("2027-01-31T00:00:00Z")),
            ("2027-01-31T12:00:00Z", Ok("2027-01-31T12:00:00Z")),
            ("2026-12-22",           Err("is in the past")),
            ("-1h",                  Err("is in the past")),
            ("soon",                 Err("expected a duration")),
        ];
        for (text, want) in rows {
            match (parse_expiry_at(text, &now), want) {
                (Ok(at), Ok(want)) => assert_eq!(at.to_string(), want, "{text}"),
                (Err(why), Err(want)) => assert!(why.to_string().contains(want), "{text}: {why}"),
                (got, want) => panic!("{text}: {got:?}, not {want:?}"),
            }
        }
    }
}
