//! `tollgate doctor`: checks a running cluster against a checklist for production.

use std::process::ExitCode;

use http::Method;
use serde_json::{Value, json};

use super::admin_client::call_admin;
use super::inspect::{format_fields, format_value, items, parse_response};
use super::{fail, print};
use crate::settings::DoctorArgs;

pub(crate) fn run(args: &DoctorArgs) -> ExitCode {
    doctor(args).unwrap_or_else(|reason| fail(&reason))
}

fn doctor(DoctorArgs { ignore, query_args }: &DoctorArgs) -> Result<ExitCode, String> {
    let report = parse_response(&call_admin(&query_args.target, Method::GET, "/v1/doctor")?)?;
    let checks: Vec<String> = items(&report["checks"]).map(format_value).collect();
    if let Some(unknown) = ignore.iter().find(|name| !checks.contains(name)) {
        return Err(format!("--ignore: expected one of {}, got `{unknown}`", checks.join(", ")));
    }
    let findings: Vec<&Value> =
        items(&report["findings"]).filter(|one| ignore.iter().all(|name| one["check"] != **name)).collect();
    let text = if query_args.json {
        format!("{:#}\n", json!({"checks": checks, "passed": report["passed"], "findings": findings}))
    } else {
        let described = findings.iter().map(|finding| {
            let [check, problem, action] = format_fields(finding, ["check", "problem", "action"]);
            format!("[{check}] {problem}\n  {action}\n\n")
        });
        let passed: Vec<String> = items(&report["passed"]).map(format_value).collect();
        described.chain([format!("Findings: {}. Passed: {}\n", findings.len(), passed.join(", "))]).collect()
    };
    let printed = print(&text);
    Ok(if findings.is_empty() { printed } else { ExitCode::FAILURE })
}
