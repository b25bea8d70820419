//! Time range options: builds their query string and formats response times in the requested time zone.

use jiff::Timestamp;
use serde_json::Value;
use tollgate_ledger::query::time;

use super::budget::format_time;
use super::inspect::escape_query;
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

    pub(super) fn format_time(&self, at_ms: &Value) -> String {
        let local = || {
            let at = Timestamp::from_millisecond(at_ms.as_i64()?).ok()?;
            Some(at.to_zoned(time::zone(self.time_zone.as_ref()?).ok()?))
        };
        local().map_or_else(|| format_time(at_ms), |at| at.strftime("%Y-%m-%d %H:%M:%S %Z").to_string())
    }
}
