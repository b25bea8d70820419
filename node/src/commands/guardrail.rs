//! `tollgate guardrail test`: shows what a text would trigger, on a node or in files.

use std::io::{IsTerminal as _, Read as _};
use std::process::ExitCode;

use futures_util::FutureExt as _;
use serde_json::json;
use tollgate_admin::guardrails;
use tollgate_admin_types::guardrails::{Found, GuardrailReport, PATH, TestReport, TestRequest};

use super::admin_client::post_json;
use super::output::{cell, join_lines};
use super::{fail, print, validate};
use crate::settings::{GuardrailCommand, GuardrailTestArgs};

pub(crate) fn run(GuardrailCommand::Test(args): &GuardrailCommand) -> ExitCode {
    test(args).unwrap_or_else(|reason| fail(&reason))
}

fn test(
    GuardrailTestArgs { text, files, guardrail, response, tool_result, query_args }: &GuardrailTestArgs,
) -> Result<ExitCode, String> {
    let text = text.clone().map_or_else(read_input, Ok)?;
    let request =
        TestRequest { text, guardrail: guardrail.clone(), response: *response, tool_result: *tool_result };

    let report = if files.is_empty() {
        post_json(&query_args.target, PATH, &request)?
    } else {
        let validate::Compiled { snapshot, problems, .. } = validate::compile(files)?;
        // The problems of other resources matter only if no Guardrail was loaded.
        for problem in &problems {
            if problem.resource.starts_with("Guardrail ") || snapshot.guardrails.is_empty() {
                eprintln!("{problem}");
            }
        }
        // Without a node (`None`), no external service is asked, so the future is ready at once.
        let report = guardrails::run(&snapshot, &request, None).now_or_never().expect("only services wait");
        json!(report.map_err(|error| error.to_string())?).to_string() + "\n"
    };

    if query_args.json {
        return Ok(print(&report));
    }
    let report: TestReport =
        serde_json::from_str(&report).map_err(|error| format!("invalid admin API response: {error}"))?;
    let lines: Vec<String> = report.guardrails.iter().flat_map(format_report).collect();
    Ok(print(&join_lines(&lines)))
}

fn read_input() -> Result<String, String> {
    let mut bytes = Vec::new();
    if std::io::stdin().is_terminal() {
        return Err("pass the text as an argument or on standard input".to_owned());
    }
    std::io::stdin().read_to_end(&mut bytes).map_err(|error| format!("cannot read the text: {error}"))?;
    String::from_utf8(bytes).map_err(|_| "the text is not UTF-8".to_owned())
}

fn format_report(report: &GuardrailReport) -> Vec<String> {
    let mut lines = vec![format!("Guardrail {}", report.name)];
    for Found { rule, action, label, line, text } in &report.findings {
        lines.push(format!("  line {line}: {} `{}`: {action} by {rule}", cell(label), cell(text)));
    }
    lines.extend(report.notes.iter().map(|note| format!("  {note}")));

    match (&report.refused, &report.masked) {
        (Some(refused), _) => lines.push(format!("  Refused: {refused}")),
        (None, Some(masked)) => {
            lines.push("  Passed on as:".to_owned());
            lines.extend(masked.lines().map(|line| format!("    {line}")));
        }
        (None, None) => lines.push("  Passed on unchanged".to_owned()),
    }
    lines
}
