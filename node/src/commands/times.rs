//! Time range options: builds their query string and formats response times in the requested time zone.

use jiff::Timestamp;
use serde_json::Value;
use tollgate_ledger::query::time;

use super::budget::when;
use super::look::escaped;
use crate::settings::Times;

impl Times {
    /// Builds a query string from `others` and the time range. Unset values are omitted.
    pub(super) fn query(&self, others: &[(&str, &Option<String>)]) -> String {
        let own = [("since", &self.since), ("until", &self.until), ("time_zone", &self.time_zone)];
        let pairs = others
            .iter()
            .chain(&own)
            .filter_map(|(name, value)| Some(format!("{name}={}", escaped(value.as_ref()?))));
        pairs.collect::<Vec<_>>().join("&")
    }

    pub(super) fn shown(&self, at_ms: &Value) -> String {
        let local = || {
            Some(
                Timestamp::from_millisecond(at_ms.as_i64()?)
                    .ok()?
                    .to_zoned(time::zone(self.time_zone.as_ref()?).ok()?),
            )
        };
        local().map_or_else(|| when(at_ms), |at| at.strftime("%Y-%m-%d %H:%M:%S %Z").to_string())
    }
}
