//! Formats ledger rows as JSON and CSV.

use std::collections::BTreeMap;

use serde_json::Value;
use tollgate_admin_types::ledger::{LedgerRow, Savings};
use tollgate_ledger::query::{Line, Period, Query, time};
use tollgate_ledger::spreadsheet::quoted;
use tollgate_ratelimit::money::format_usd;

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

/// The last CSV columns, if the response cache is in use.
pub(super) const SAVINGS_COLUMNS: [&str; 3] = ["saved_requests", "saved_tokens", "saved_usd"];

pub(super) fn row(query: &Query, line: &Line) -> LedgerRow {
    let row = line.counters.row();
    LedgerRow {
        requests: row.requests,
        estimated_requests: row.estimated_requests,
        unknown_requests: row.unknown_requests,
        unpriced_requests: line.counters.unpriced_requests(),
        provisional_requests: line.counters.provisional_requests(),
        usage: row.usage.into(),
        estimated_usage: row.estimated_usage.into(),
        unknown_usage: row.unknown_usage.into(),
        cost_nano_usd: row.cost_nano_usd,
        cost_usd: dollars(row.cost_nano_usd),
        corrections: line.counters.change().into(),
        saved: (row.saved.requests > 0).then(|| Savings {
            requests: row.saved.requests,
            tokens: row.saved.tokens,
            cost_nano_usd: row.saved.cost_nano_usd,
            cost_usd: dollars(row.saved.cost_nano_usd),
        }),
        group: group(query, line).into_iter().map(|(name, value)| (name, value.into())).collect(),
    }
}

/// The values that identify a row: its group-by fields and, if the query has a period, its start and end in the query's
/// time zone. `line.hours` has the first hour and the hour after the last, counted from 1970.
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

pub(super) fn csv_line(columns: &[String], row: &LedgerRow) -> String {
    columns.iter().map(|column| csv_cell(row, column)).collect::<Vec<_>>().join(",")
}

/// The cell is empty if the column is a field that the query does not group by.
fn csv_cell(row: &LedgerRow, column: &str) -> String {
    match column {
        "requests" => row.requests.to_string(),
        "estimated_requests" => row.estimated_requests.to_string(),
        "unknown_requests" => row.unknown_requests.to_string(),
        "unpriced_requests" => row.unpriced_requests.to_string(),
        "provisional_requests" => row.provisional_requests.to_string(),
        "input_tokens" => row.usage.input.to_string(),
        "output_tokens" => row.usage.output.to_string(),
        "total_tokens" => row.usage.total.to_string(),
        "cached_input_tokens" => row.usage.cached_input.to_string(),
        "cache_creation_input_tokens" => row.usage.cache_creation_input.to_string(),
        "reasoning_tokens" => row.usage.reasoning.to_string(),
        "cost_usd" => quoted(&row.cost_usd),
        "saved_requests" => row.saved.as_ref().map_or(0, |saved| saved.requests).to_string(),
        "saved_tokens" => row.saved.as_ref().map_or(0, |saved| saved.tokens).to_string(),
        "saved_usd" => dollars(row.saved.as_ref().map_or(0, |saved| saved.cost_nano_usd)),
        field => row.group.get(field).and_then(Value::as_str).map_or_default(quoted),
    }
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
