//! `tollgate pseudonymize`: replaces a person's names in the ledger and in incidents.

use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};

use super::admin_client::{RequestBody, call_admin_with_body};
use super::fail;
use super::inspect::{format_fields, format_value, items, sanitize};
use super::print;
use crate::settings::PseudonymizeArgs;

pub(crate) fn run(args: &PseudonymizeArgs) -> ExitCode {
    pseudonymize(args).unwrap_or_else(|reason| fail(&reason))
}

fn pseudonymize(
    PseudonymizeArgs { names, confirm, query_args }: &PseudonymizeArgs,
) -> Result<ExitCode, String> {
    let body = json!({"names": names, "confirm": confirm}).to_string().into();
    let body = Some(RequestBody { content_type: "application/json", body });
    let text = call_admin_with_body(&query_args.target, Method::POST, "/v1/ledger/pseudonymize", body)?;
    let report: Value =
        serde_json::from_str(&text).map_err(|error| format!("invalid admin API response: {error}"))?;
    let printed = print(&if query_args.json {
        text
    } else {
        lines(&report).iter().map(|line| sanitize(line) + "\n").collect()
    });
    if *confirm && items(&report["unreached"]).next().is_some() {
        return Err("some data was not reached; repeat the command when it is available".to_owned());
    }
    if *confirm
        && ["rows", "incidents", "requests", "content"]
            .iter()
            .all(|field| report[field].as_u64().unwrap_or(0) == 0)
    {
        eprintln!(
            "tollgate: warning: nothing has these names; check their spelling and case, unless this is a repeat"
        );
    }
    Ok(printed)
}

fn lines(report: &Value) -> Vec<String> {
    let [rows, segments, incidents] = format_fields(report, ["rows", "volumes", "incidents"]);
    let mut lines = vec![if report["confirmed"] == true {
        format!("Changed {rows} ledger rows in {segments} segments, and {incidents} incidents.")
    } else {
        format!(
            "Would change {rows} ledger rows, and the person's incidents, logged requests and content. To proceed, add --confirm."
        )
    }];
    if report["requests"].is_u64() {
        let [requests, content] = format_fields(report, ["requests", "content"]);
        lines.push(format!(
            "Changed {requests} records of the request log, and erased {content} prompts and responses."
        ));
    }
    let pseudonyms = report["pseudonyms"].as_object().into_iter().flatten();
    lines.extend(pseudonyms.map(|(name, pseudonym)| format!("  {name} -> {}", format_value(pseudonym))));
    for (field, heading) in [
        ("consumers", "The person's consumers:"),
        ("configured", "Still configured, so new requests are recorded under the real names:"),
        ("unreached", "Not reached:"),
        ("out_of_scope", "Never changed by this command:"),
    ] {
        if items(&report[field]).next().is_some() {
            lines.extend([String::new(), heading.to_owned()]);
            lines.extend(items(&report[field]).map(|item| format!("  {}", format_value(item))));
        }
    }
    lines
}
