//! `tollgate doctor`: checks a running cluster against a checklist for production.

use std::fmt::Write as _;
use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};
use tollgate_admin_types::doctor::{CatalogAge, Finding, Report};

use super::admin_client::call_admin;
use super::output::{parse_response, received_list};
use super::{fail, print};
use crate::settings::DoctorArgs;

/// Providers change some price about this often.
const OLD_CATALOG_DAYS: u32 = 30;

pub(crate) fn run(args: &DoctorArgs) -> ExitCode {
    doctor(args).unwrap_or_else(|reason| fail(&reason))
}

fn doctor(DoctorArgs { ignore, query_args }: &DoctorArgs) -> Result<ExitCode, String> {
    let response = call_admin(&query_args.target, Method::GET, "/v1/doctor")?;
    let report: Report = parse_response(&response)?;
    let checks: Vec<String> = report.checks.iter().map(ToString::to_string).collect();
    if let Some(unknown) = ignore.iter().find(|name| !checks.contains(name)) {
        return Err(format!("--ignore: expected one of {}, got `{unknown}`", checks.join(", ")));
    }

    let is_reported = |finding: &Finding| !ignore.contains(&finding.check.to_string());
    let findings: Vec<&Finding> = report.findings.iter().filter(|finding| is_reported(finding)).collect();
    let text = if query_args.json {
        let pairs = report.findings.iter().zip(received_list(&response, "findings")?);
        let received: Vec<Value> =
            pairs.filter(|(finding, _)| is_reported(finding)).map(|(_, received)| received).collect();
        let Report { passed, warnings, catalog, .. } = &report;
        format!(
            "{:#}\n",
            json!({"checks": checks, "passed": passed, "findings": received, "warnings": warnings, "catalog": catalog})
        )
    } else {
        format_report(&report, &findings)
    };

    let printed = print(&text);
    Ok(if findings.is_empty() { printed } else { ExitCode::FAILURE })
}

fn format_report(report: &Report, findings: &[&Finding]) -> String {
    let mut text = String::new();
    for Finding { check, problem, action } in findings {
        let _infallible = writeln!(text, "[{check}] {problem}\n  {action}\n");
    }
    for warning in &report.warnings {
        let _infallible = writeln!(text, "warning: {warning}\n");
    }
    if let Some(CatalogAge { date, days }) = &report.catalog {
        let advice = if *days > OLD_CATALOG_DAYS {
            " Run `tollgate prices import`, or set --prices-from."
        } else {
            ""
        };
        let _infallible =
            writeln!(text, "The catalog's prices are from {date} (age in days: {days}).{advice}\n");
    }
    let passed: Vec<String> = report.passed.iter().map(ToString::to_string).collect();
    let _infallible = writeln!(text, "Findings: {}. Passed: {}", findings.len(), passed.join(", "));
    text
}
