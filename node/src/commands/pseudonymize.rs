//! `tollgate pseudonymize`: replaces a person's names in the ledger and in incidents.

use std::process::ExitCode;

use tollgate_admin_types::pseudonymize::{PseudonymizeReport, PseudonymizeRequest};

use super::admin_client::post_json;
use super::output::{cell, join_lines, print_warning};
use super::{fail, print};
use crate::settings::PseudonymizeArgs;

pub(crate) fn run(args: &PseudonymizeArgs) -> ExitCode {
    pseudonymize(args).unwrap_or_else(|reason| fail(&reason))
}

fn pseudonymize(args: &PseudonymizeArgs) -> Result<ExitCode, String> {
    let PseudonymizeArgs { names, confirm, query_args } = args;
    let request = PseudonymizeRequest { names: names.iter().cloned().collect(), confirm: *confirm };
    let text = post_json(&query_args.target, "/v1/ledger/pseudonymize", &request)?;
    let report: PseudonymizeReport =
        serde_json::from_str(&text).map_err(|error| format!("invalid admin API response: {error}"))?;
    let printed = print(&if query_args.json { text } else { join_lines(&format_report(&report)) });
    for warning in &report.warnings {
        print_warning(warning);
    }
    if !confirm {
        return Ok(printed);
    }

    if !report.unreached.is_empty() {
        return Err("some data was not reached; repeat the command when it is available".to_owned());
    }
    Ok(printed)
}

fn format_report(report: &PseudonymizeReport) -> Vec<String> {
    let PseudonymizeReport { rows, segments, .. } = report;
    let summary = if report.confirmed {
        format!(
            "Changed {rows} ledger rows in {segments} segments, and {} incidents.",
            cell(&report.incidents)
        )
    } else {
        format!(
            "Would change {rows} ledger rows, and the person's incidents, logged requests and content. \
             To proceed, add --confirm."
        )
    };
    let mut lines = vec![summary];
    if let Some(requests) = report.requests {
        let content = cell(&report.content);
        lines.push(format!(
            "Changed {requests} records of the request log, and erased {content} prompts and responses."
        ));
    }
    lines.extend(report.pseudonyms.iter().map(|(name, pseudonym)| format!("  {name} -> {pseudonym}")));

    let consumers: Vec<String> = report.consumers.iter().cloned().collect();
    let sections = [
        ("The person's consumers:", &consumers),
        ("Disconnected MCP servers:", &report.mcp_connections),
        ("Still configured, so new requests are recorded under the real names:", &report.configured),
        ("Stopped nodes, which change their logs when they start again:", &report.stopped),
        ("Not reached:", &report.unreached),
        ("Never changed by this command:", &report.out_of_scope),
    ];
    for (heading, items) in sections {
        if !items.is_empty() {
            lines.extend([String::new(), heading.to_owned()]);
            lines.extend(items.iter().map(|item| format!("  {item}")));
        }
    }
    lines
}
