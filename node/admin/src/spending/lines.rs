//! Formats ledger rows as JSON and CSV.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use tollgate_ledger::query::{Line, Period, Query, time};
use tollgate_ledger::spreadsheet::quoted;
use tollgate_ratelimit::Usage;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::rows::Change;

use crate::schemas;

/// The leading CSV columns, whose positions are stable. Other group-by fields follow them, and then
/// `provisional_requests`.
const CSV_COLUMNS: [&str; 19] = [
    "organization",
    "team",
    "consumer",
    "model",
    "backend",
    "day",
    "hour",
    "requests",
    "estimated_requests",
    "unknown_requests",
    "input_tokens",
    "output_tokens",
    "total_tokens",
    "cost_usd",
    "unpriced_requests",
    "key",
    "cached_input_tokens",
    "cache_creation_input_tokens",
    "reasoning_tokens",
];

/// The totals of one group. Further properties hold the grouped fields and the period: `day`, `until`, and `hour` or `month`.
#[derive(Serialize, JsonSchema)]
pub(super) struct LedgerRow {
    requests: u64,
    /// Requests whose usage was estimated, because the provider did not report it.
    estimated_requests: u64,
    /// Requests whose outcome is unknown. Their reservations count as spent.
    unknown_requests: u64,
    unpriced_requests: u64,
    /// Requests that were charged a fallback price.
    provisional_requests: u64,
    #[serde(with = "schemas::Usage")]
    usage: Usage,
    #[serde(with = "schemas::Usage")]
    estimated_usage: Usage,
    #[serde(with = "schemas::Usage")]
    unknown_usage: Usage,
    cost_nano_usd: u64,
    cost_usd: String,
    #[serde(with = "schemas::Corrections")]
    corrections: Change,
    #[serde(flatten)]
    group: BTreeMap<String, String>,
}

pub(super) fn to_json(query: &Query, line: &Line) -> Value {
    let row = line.counters.row();
    json!(LedgerRow {
        requests: row.requests,
        estimated_requests: row.estimated_requests,
        unknown_requests: row.unknown_requests,
        unpriced_requests: line.counters.unpriced_requests(),
        provisional_requests: line.counters.provisional_requests(),
        usage: row.usage,
        estimated_usage: row.estimated_usage,
        unknown_usage: row.unknown_usage,
        cost_nano_usd: row.cost_nano_usd,
        cost_usd: dollars(row.cost_nano_usd),
        corrections: line.counters.change(),
        group: group(query, line),
    })
}

fn group(query: &Query, line: &Line) -> BTreeMap<String, String> {
    let names = query.group_by.iter().map(ToString::to_string);
    let mut fields: BTreeMap<_, _> = names.zip(line.values().map(str::to_owned)).collect();
    if let Some(period) = query.period {
        let (first, end) = line.hours;
        let format_hour = |hour, form: &str| {
            time::local(hour, &query.zone).strftime(form).to_string().replace("+00:00", "Z")
        };
        let day = "%Y-%m-%d";
        let hour = "%Y-%m-%dT%H:%M%:z";
        let is_hour = end - first == 1;
        fields.insert("day".to_owned(), format_hour(first, day));
        fields.insert("until".to_owned(), format_hour(end, if is_hour { hour } else { day }));
        if is_hour {
            fields.insert("hour".to_owned(), format_hour(first, hour));
        } else if period == Period::Month {
            fields.insert("month".to_owned(), format_hour(first, "%Y-%m"));
        }
    }
    fields
}

pub(super) fn csv_columns(query: &Query) -> Vec<String> {
    let extra =
        query.group_by.iter().map(ToString::to_string).filter(|name| !CSV_COLUMNS.contains(&name.as_str()));
    CSV_COLUMNS
        .into_iter()
        .map(str::to_owned)
        .chain(extra)
        .chain(["provisional_requests".to_owned()])
        .collect()
}

pub(super) fn csv_header(columns: &[String]) -> String {
    columns.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(",")
}

pub(super) fn csv_line(columns: &[String], line: &Value) -> String {
    let cells = columns.iter().map(|name| {
        let value = line.get(name).or_else(|| line["usage"].get(name.strip_suffix("_tokens")?));
        value.map(|value| value.as_str().map_or_else(|| value.to_string(), quoted)).unwrap_or_default()
    });
    cells.collect::<Vec<_>>().join(",")
}

fn dollars(nano_usd: u64) -> String {
    format_usd(nano_usd).trim_end_matches(" USD").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_spreadsheets() {
        #[rustfmt::skip]
        let rows = [
            ("gpt-5",                      "gpt-5"),
            ("a,\"b\"",                    "\"a,\"\"b\"\"\""),
            ("=HYPERLINK(\"http://h\")",   "\"'=HYPERLINK(\"\"http://h\"\")\""),
            ("@SUM(A1)",                   "'@SUM(A1)"),
            ("-1",                         "'-1"),
        ];
        for (name, field) in rows {
            assert_eq!(quoted(name), field);
        }
    }
}
