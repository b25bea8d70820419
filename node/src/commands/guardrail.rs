//! `tollgate guardrail test`: shows what a text would trigger, on a node or in files.

use std::io::{IsTerminal as _, Read as _};
use std::process::ExitCode;

use futures_util::FutureExt as _;
use http::Method;
use serde_json::{Value, json};
use tollgate_admin::guardrails::{self, TestRequest};

use super::admin_client::{RequestBody, call_admin_with_body};
use super::inspect::{format_fields, format_value, items, sanitize};
use super::{fail, print, validate};
use crate::settings::{GuardrailCommand, GuardrailTestArgs};

pub(crate) fn run(GuardrailCommand::Test(args): &GuardrailCommand) -> ExitCode {
    test(args).unwrap_or_else(|reason| fail(&reason))
}

fn test(
    GuardrailTestArgs { text, files, guardrail, response, query_args }: &GuardrailTestArgs,
) -> Result<ExitCode, String> {
    let text = text.clone().map_or_else(read_input, Ok)?;
    let request = TestRequest { text, guardrail: guardrail.clone(), response: *response };
    let report = if files.is_empty() {
        let body = RequestBody { content_type: "application/json", body: json!(request).to_string().into() };
        call_admin_with_body(&query_args.target, Method::POST, guardrails::PATH, Some(body))?
    } else {
        let (snapshot, _, problems) = validate::compile(files)?;
        problems
            .iter()
            .filter(|problem| {
                problem.resource.starts_with("Guardrail ") || snapshot.quota.guardrails.is_empty()
            })
            .for_each(|problem| eprintln!("{problem}"));
        let report = guardrails::run(&snapshot, &request, None).now_or_never().expect("only services wait");
        json!(report.map_err(|error| error.to_string())?).to_string() + "\n"
    };
    if query_args.json {
        return Ok(print(&report));
    }
    let report: Value =
        serde_json::from_str(&report).map_err(|error| format!("invalid admin API response: {error}"))?;
    Ok(print(
        &items(&report["guardrails"]).flat_map(lines).map(|line| sanitize(&line) + "\n").collect::<String>(),
    ))
}

fn read_input() -> Result<String, String> {
    let mut bytes = Vec::new();
    if std::io::stdin().is_terminal() {
        return Err("pass the text as an argument or on standard input".to_owned());
    }
    std::io::stdin().read_to_end(&mut bytes).map_err(|error| format!("cannot read the text: {error}"))?;
    String::from_utf8(bytes).map_err(|_| "the text is not UTF-8".to_owned())
}

fn lines(report: &Value) -> Vec<String> {
    let mut lines = vec![format!("Guardrail {}", format_value(&report["name"]))];
    lines.extend(items(&report["findings"]).map(|finding| {
        let [line, label, text, rule, action] =
            format_fields(finding, ["line", "label", "text", "rule", "action"]);
        format!("  line {line}: {label} `{text}`: {action} by {rule}")
    }));
    lines.extend(items(&report["notes"]).map(|note| format!("  {}", format_value(note))));
    match (report["refused"].as_str(), report["masked"].as_str()) {
        (Some(refused), _) => lines.push(format!("  Refused: {refused}")),
        (None, Some(masked)) => {
            lines.push("  Passed on as:".to_owned());
            lines.extend(masked.lines().map(|line| format!("    {line}")));
        }
        (None, None) => lines.push("  Passed on unchanged".to_owned()),
    }
    lines
}
