//! Time range options: builds their query string and formats response times in the requested time zone.

use jiff::Timestamp;
use tollgate_ledger::query::time;

use super::output::escape_query;
use crate::settings::TimeRange;

impl TimeRange {
    /// Builds a query string from `others` and the time range. Unset values are omitted.
    pub(super) fn query(&self, others: &[(&str, &Option<String>)]) -> String {
        let own = [("since", &self.since), ("until", &self.until), ("time_zone", &self.time_zone)];
        let pairs = others
            .iter()
            .chain(&own)
            .filter_map(|(name, value)| Some(format!("{name}={}", escape_query(value.as_ref()?))));
        pairs.collect::<Vec<_>>().join("&")
    }

    /// Formats a Unix time in milliseconds in the requested time zone, or else in UTC.
    pub(super) fn format_time(&self, at_ms: u64) -> String {
        let zone = self.time_zone.as_ref().and_then(|name| time::zone(name).ok());
        match (timestamp(at_ms), zone) {
            (Some(at), Some(zone)) => at.to_zoned_datetime(zone).strftime("%Y-%m-%d %H:%M:%S %Z").to_string(),
            _ => format_time(Some(at_ms)),
        }
    }
}

/// Formats a Unix time in milliseconds as `2026-11-23 14:00:00Z`, or `never` if there is none.
pub(super) fn format_time(at_ms: Option<u64>) -> String {
    match at_ms.and_then(timestamp) {
        Some(at) => at.strftime("%Y-%m-%d %H:%M:%SZ").to_string(),
        None => "never".to_owned(),
    }
}

fn timestamp(at_ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(i64::try_from(at_ms).ok()?).ok()
}
