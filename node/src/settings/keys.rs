//! Arguments of `tollgate key`.

use clap::{Args, Subcommand};
use jiff::tz::TimeZone;
use jiff::{RoundMode, Span, Timestamp, TimestampRound, Zoned};

use super::{AdminArgs, QueryArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// List all API keys with their consumer, expiry and last use.
    List(QueryArgs),
    /// Create an API key, and its consumer if needed. The key is printed only once: the cluster stores only its hash.
    Create(CreateKeyArgs),
    /// Replace an API key with a new one, which continues its budgets. The old key stays valid for a grace period.
    Replace {
        /// The key to replace, as CONSUMER/KEY (see `key list`).
        key: String,
        /// When the old key expires: a duration from now (0s, 24h, 7d), a UTC date or an RFC 3339 timestamp.
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_grace_end)]
        until: Timestamp,
        #[command(flatten)]
        target: AdminArgs,
    },
    /// Revoke an API key, and list the nodes that have not confirmed it.
    ///
    /// If the cluster leader is unreachable, the key is revoked only on the reachable nodes, and the exit code is 3.
    Delete {
        /// The key to revoke, as CONSUMER/KEY (see `key list`), or the key itself.
        key: String,
        #[command(flatten)]
        target: AdminArgs,
    },
}

/// Arguments of `tollgate key create`.
#[derive(Debug, Args)]
pub(crate) struct CreateKeyArgs {
    /// The consumer that owns the key, as NAME, NAMESPACE/NAME or a user's e-mail address [default: yourself, after
    /// `tollgate login`].
    pub(crate) consumer: Option<String>,
    /// The consumer's team. A new consumer gets it, and an existing one must have it.
    #[arg(long)]
    pub(crate) team: Option<String>,
    /// Name of the key in budgets, the ledger and the access log [default: key-1, or the next free number].
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// When the key expires: a duration from now (12h, 90d), a UTC date (2027-01-31) or an RFC 3339 timestamp [default:
    /// never, or the latest time that your role allows].
    #[arg(long, value_name = "TIME", value_parser = parse_expiry)]
    pub(crate) until: Option<Timestamp>,
    /// Restrict the key to this model. `*` is a wildcard. Can be repeated.
    #[arg(long = "model", value_name = "MODEL")]
    pub(crate) models: Vec<String>,
    /// Maximum number of concurrent requests with this key, across all nodes.
    #[arg(long = "max-concurrent-requests", alias = "at-once", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) at_once: Option<u32>,
    #[command(flatten)]
    pub(crate) target: AdminArgs,
}

/// Parses a future time: a duration from now, a date (midnight UTC) or a timestamp.
pub(super) fn parse_expiry(text: &str) -> Result<Timestamp, String> {
    parse_expiry_at(text, &Timestamp::now().to_zoned(TimeZone::UTC))
}

/// Like `parse_expiry`, and also accepts the present, which ends a key at once.
fn parse_grace_end(text: &str) -> Result<Timestamp, String> {
    parse_grace_end_at(text, &Timestamp::now().to_zoned(TimeZone::UTC))
}

fn parse_expiry_at(text: &str, now: &Zoned) -> Result<Timestamp, String> {
    let at = parse_grace_end_at(text, now)?;
    if at <= now.timestamp() { Err(format!("{at} is in the past")) } else { Ok(at) }
}

fn parse_grace_end_at(text: &str, now: &Zoned) -> Result<Timestamp, String> {
    let expected = "expected a duration (12h, 90d), date (2027-01-31) or timestamp (2027-01-31T12:00:00Z)";
    let day = || text.parse::<jiff::civil::Date>().ok()?.to_zoned(TimeZone::UTC).ok();
    let exact = || text.parse::<Timestamp>().ok();
    let span = || now.checked_add(text.parse::<Span>().ok()?).ok();
    let at = exact().or_else(|| Some(day()?.timestamp())).or_else(|| Some(span()?.timestamp()));
    let at = at.ok_or_else(|| expected.to_owned())?;
    // Whole seconds are precise enough and easier to read. The present is rounded down, so that it has passed.
    let mode = if at <= now.timestamp() { RoundMode::Floor } else { RoundMode::HalfExpand };
    let at = at.round(TimestampRound::new().smallest(jiff::Unit::Second).mode(mode)).unwrap_or(at);
    if at.as_second() < now.timestamp().as_second() { Err(format!("{at} is in the past")) } else { Ok(at) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grace_period_of_zero_has_always_ended() {
        for fraction in ["0", "499", "5", "999"] {
            let now: Zoned = format!("2026-12-22T10:00:00.{fraction}+00:00[UTC]").parse().unwrap();
            assert_eq!(parse_grace_end_at("0s", &now).unwrap().to_string(), "2026-12-22T10:00:00Z");
            assert!(parse_grace_end_at("-1s", &now).is_err() && parse_expiry_at("0s", &now).is_err());
        }
    }

    #[test]
    fn expiry_accepts_durations_dates_and_timestamps() {
        let now: Zoned = "2026-12-22T10:00:00+00:00[UTC]".parse().unwrap();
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
                (Err(why), Err(want)) => assert!(why.contains(want), "{text}: {why}"),
                (got, want) => panic!("{text}: {got:?}, not {want:?}"),
            }
        }
    }
}
