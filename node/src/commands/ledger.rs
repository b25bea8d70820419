//! `tollgate ledger` and `tollgate segment`: usage reports and the files that store the ledger.

use std::process::ExitCode;

use http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::admin_client::{RequestBody, call_admin, call_admin_with_body};
use super::fail;
use super::inspect::{escape_query, format_value, print_warnings, show, table, usd};
use super::print;
use crate::settings::{LedgerArgs, SegmentCommand};

/// The response of `/v1/ledger`. Older nodes send only `rows`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct LedgerResponse {
    fields: Option<Vec<String>>,
    notes: Vec<String>,
    unmatched: Vec<String>,
    missing_regions: Value,
    rows: Vec<Box<RawValue>>,
}

pub(crate) fn run(args: &LedgerArgs) -> ExitCode {
    report(args).unwrap_or_else(|message| fail(&message))
}

fn report(args: &LedgerArgs) -> Result<ExitCode, String> {
    let get = |more: &str| call_admin(&args.query_args.target, Method::GET, &(path(args) + more));
    let read = |text: &str| {
        serde_json::from_str::<LedgerResponse>(text)
            .map_err(|error| format!("invalid admin API response: {error}"))
    };
    let is_csv = args.csv || args.focus;
    let text = get(if args.focus {
        "&format=focus"
    } else if is_csv {
        "&format=csv"
    } else {
        ""
    })?;
    // CSV cannot carry the report's notes, so a second, ungrouped query fetches them.
    let response = if is_csv { read(&get("&group_by=")?)? } else { read(&text)? };
    let printed = print(&if is_csv || args.query_args.json { text } else { format_report(&response) });
    for note in &response.notes {
        super::report(&format!("tollgate: note: {note}"));
    }
    print_warnings(&response.missing_regions);
    if response.unmatched.is_empty() { Ok(printed) } else { Err(response.unmatched.join("; ")) }
}

fn path(args: &LedgerArgs) -> String {
    let query = args.times.query(&[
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

fn format_report(response: &LedgerResponse) -> String {
    let rows = || response.rows.iter().filter_map(|row| serde_json::from_str::<Value>(row.get()).ok());
    let last = rows().next_back().unwrap_or_default();
    let legacy_fields =
        || ["organization", "team", "consumer", "key", "model", "backend"].map(str::to_owned).into();
    let mut fields = response.fields.clone().unwrap_or_else(legacy_fields);
    fields.extend([if last["month"].is_null() { "day" } else { "month" }, "hour"].map(str::to_owned));
    fields.retain(|field| !last[field].is_null());
    fields.extend(["requests", "input", "output", "total", "usd"].map(str::to_owned));
    let flat = rows().map(|mut row| {
        row["usd"] = usd(&row);
        fields
            .iter()
            .map(|field| (field, row.get(field).unwrap_or(&row["usage"][field]).clone()))
            .collect::<Value>()
    });
    let headings: Vec<String> = fields.iter().map(|field| field.to_uppercase()).collect();
    let columns: Vec<(&str, &str)> =
        headings.iter().zip(&fields).map(|(head, field)| (&**head, &**field)).collect();
    table(&flat.collect(), &columns)
}

pub(crate) fn segments(command: &SegmentCommand) -> ExitCode {
    let (args, changed) = match command {
        SegmentCommand::List(args) => (args, Ok(String::new())),
        SegmentCommand::Close(args) => (args, call_admin(&args.target, Method::POST, "/v1/volumes/close")),
        SegmentCommand::Retention { keep, confirm, query_args: args } => {
            let body = json!({"keep": keep, "confirm": confirm}).to_string().into();
            let body = Some(RequestBody { content_type: "application/json", body });
            (args, call_admin_with_body(&args.target, Method::POST, "/v1/volumes/retention", body))
        }
    };
    if let Err(message) = changed {
        return fail(&message);
    }
    show(args, "/v1/volumes", |response| {
        let columns = [
            ("DIGEST", "digest"),
            ("SINCE", "since"),
            ("UNTIL", "until"),
            ("ROWS", "rows"),
            ("BYTES", "bytes"),
            ("LOCAL", "here"),
            ("DAMAGED", "damaged"),
        ];
        let exported =
            response["exported"].as_u64().map(|count| format!(", {count} exported")).unwrap_or_default();
        let format = format_value(&response["format"]);
        let rows = format_value(&response["rows_in_memory"]);
        let retention = response["retention_days"]
            .as_u64()
            .map_or_else(|| "forever".to_owned(), |days| format!("{days}d"));
        let expired = response["expired"].as_u64().unwrap_or(0);
        format!(
            "{}\ndata format {format}, {rows} rows in memory{exported}\nretention {retention}, {expired} segments expired\n",
            table(&response["volumes"], &columns)
        )
    })
}
