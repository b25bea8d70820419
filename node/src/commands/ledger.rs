//! `tollgate ledger` and `tollgate segment`: usage reports and the files that store the ledger.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::process::ExitCode;
use tollgate_ledger::query::time;

use http::Method;
use serde_json::{Value, json};
use tollgate_admin_types::ledger::LedgerReport;
use tollgate_admin_types::segments::{RetentionChange, SegmentList, SegmentStatus};

use super::admin_client::{call_admin, post_json};
use super::bills::days_of_month;
use super::output::{align, cell, escape_query, show, usd, warn_of_missing_regions};
use super::{fail, print};
use crate::settings::{LedgerArgs, SegmentCommand, TimeRange, parse_month};

/// The fields that the rows of an older node can be grouped by. Such a node does not list them in its response.
const LEGACY_FIELDS: [&str; 6] = ["organization", "team", "consumer", "key", "model", "backend"];

pub(crate) fn run(args: &LedgerArgs) -> ExitCode {
    report(args).unwrap_or_else(|message| fail(&message))
}

fn report(args: &LedgerArgs) -> Result<ExitCode, String> {
    let path = path(args, &time_range(args)?);
    let get = |more: &str| call_admin(&args.query_args.target, Method::GET, &format!("{path}{more}"));
    let read = |text: &str| {
        serde_json::from_str::<LedgerReport>(text)
            .map_err(|error| format!("invalid admin API response: {error}"))
    };

    let is_csv = args.csv || args.focus;
    let format = if args.focus {
        "&format=focus"
    } else if args.csv {
        "&format=csv"
    } else {
        ""
    };
    let text = get(format)?;
    // CSV cannot carry the report's notes, so a second, ungrouped query fetches them.
    let response = if is_csv { read(&get("&group_by=")?)? } else { read(&text)? };

    let printed = print(&if is_csv || args.query_args.json { text } else { format_report(&response) });
    for note in &response.notes {
        super::report(&format!("tollgate: note: {note}"));
    }
    warn_of_missing_regions(&response.missing_regions);
    // `unmatched` has a message for each filter that matches no known name.
    if response.unmatched.is_empty() { Ok(printed) } else { Err(response.unmatched.join("; ")) }
}

fn time_range(LedgerArgs { times, month, .. }: &LedgerArgs) -> Result<TimeRange, String> {
    let first = match month.as_deref() {
        None => return Ok(times.clone()),
        Some("") => {
            let zone = times.time_zone.as_deref().and_then(|name| time::zone(name).ok());
            Timestamp::now().to_zoned_datetime(zone.unwrap_or(TimeZone::UTC)).date().first_of_month()
        }
        Some(month) => parse_month(month)?,
    };
    Ok(TimeRange { time_zone: times.time_zone.clone(), ..days_of_month(first) })
}

fn path(args: &LedgerArgs, times: &TimeRange) -> String {
    let query = times.query(&[
        ("consumer", &args.consumer),
        ("key", &args.key),
        ("user", &args.user),
        ("end_user", &args.end_user),
        ("team", &args.team),
        ("organization", &args.organization),
        ("model", &args.model),
        ("served_model", &args.served_model),
        ("backend", &args.backend),
        ("account", &args.account),
        ("billed_model", &args.billed_model),
        ("price_source", &args.price_source),
        ("route", &args.route),
        ("region", &args.region),
        ("top", &args.top),
        ("group_by", &Some(args.group_by.clone())),
        ("freshness", &args.replica.then(|| "replica".to_owned())),
        ("partial", &args.partial.then(|| "true".to_owned())),
    ]);
    let tags: Vec<String> = args
        .tag
        .iter()
        .map(|(name, value)| format!("&tag:{}={}", escape_query(name), escape_query(value)))
        .collect();
    format!("/v1/ledger?{query}{}", tags.concat())
}

fn format_report(report: &LedgerReport) -> String {
    // The fields of the last row decide which columns the table has.
    let has_field = |field: &str| report.rows.last().is_some_and(|row| row.group.contains_key(field));
    let mut fields: Vec<&str> = match &report.fields {
        Some(fields) => fields.iter().map(String::as_str).collect(),
        None => LEGACY_FIELDS.into(),
    };
    fields.extend([if has_field("month") { "month" } else { "day" }, "hour"]);
    fields.retain(|field| has_field(field));

    let has_savings = report.rows.iter().any(|row| row.saved.is_some());
    let rows = report.rows.iter().map(|row| {
        let group = fields.iter().map(|field| json!(row.group.get(*field)));
        let counts = [row.requests, row.usage.input, row.usage.output, row.usage.total];
        let mut cells: Vec<Value> = group.chain(counts.map(Value::from)).collect();
        cells.push(usd(row).into());
        if has_savings {
            cells.push(json!(row.saved.as_ref().map(|saved| saved.requests)));
            cells.push(json!(row.saved.as_ref().map(|saved| &saved.cost_usd)));
        }
        Value::from(cells)
    });
    let group_headings: Vec<String> = fields.iter().map(|field| field.to_uppercase()).collect();
    let mut headings: Vec<&str> = group_headings.iter().map(String::as_str).collect();
    headings.extend(["REQUESTS", "INPUT", "OUTPUT", "TOTAL", "USD"]);
    if has_savings {
        headings.extend(["CACHE HITS", "SAVED USD"]);
    }
    align(&headings, rows)
}

pub(crate) fn segments(command: &SegmentCommand) -> ExitCode {
    // Every command ends by listing the segments. `List` changes nothing before that.
    let (args, changed) = match command {
        SegmentCommand::List(args) => (args, Ok(String::new())),
        SegmentCommand::Close(args) => (args, call_admin(&args.target, Method::POST, "/v1/volumes/close")),
        SegmentCommand::Retention { keep, confirm, query_args: args } => {
            let change = RetentionChange { keep: keep.clone(), confirm: *confirm };
            (args, post_json(&args.target, "/v1/volumes/retention", &change))
        }
    };
    if let Err(message) = changed {
        return fail(&message);
    }
    show(args, "/v1/volumes", format_segments)
}

fn format_segments(list: &SegmentList) -> String {
    let rows =
        list.segments.iter().map(|SegmentStatus { digest, since, until, rows, bytes, here, damaged }| {
            json!([digest, since, until, rows, bytes, here, damaged])
        });
    let table = align(&["DIGEST", "SINCE", "UNTIL", "ROWS", "BYTES", "LOCAL", "DAMAGED"], rows);

    let SegmentList { rows_in_memory, expired, .. } = list;
    let format = cell(&list.format);
    let exported = list.exported.map_or_default(|count| format!(", {count} exported"));
    let retention = list.retention_days.map_or_else(|| "forever".to_owned(), |days| format!("{days}d"));
    format!(
        "{table}\ndata format {format}, {rows_in_memory} rows in memory{exported}\n\
         retention {retention}, {expired} segments expired\n"
    )
}
