//! Shows what a text would trigger in each Guardrail, whatever its `match`.

use std::sync::Arc;

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::guardrails::{Found, GuardrailReport, TestReport, TestRequest};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Guardrail, Snapshot};
use tollgate_pipeline::guardrails::trial::{self, Phase, Role, Sample, Trial};
use tollgate_pipeline::state::gateway::Gateway;
use tollgate_ratelimit::selector::matches;

use super::admin_request::AdminRequest;
use super::reply::{Json, JsonResult};

/// No Guardrail has the name.
#[derive(Debug, thiserror::Error)]
#[error("no Guardrail matches `{0}`")]
pub struct NoGuardrail(String);

/// Handles `/v1/guardrails/test`.
pub(super) async fn test(AdminRequest { admin, body, .. }: AdminRequest) -> JsonResult<TestReport> {
    let request = body.json().await?;
    let config = admin.gateway.config.latest();
    let report = run(&config.snapshot, &request, Some((&admin.gateway, &config))).await;
    report.map(Json).map_err(|error| ApiError::bad_request(error.to_string()))
}

/// Tests the text as a request, or as a response if `response` is set. `node` is `None` outside a running gateway.
/// Rules that call an external service are then skipped with a note.
pub async fn run(
    snapshot: &Snapshot,
    TestRequest { text, guardrail, response, tool_result }: &TestRequest,
    node: Option<(&Arc<Gateway>, &Arc<ActiveConfig>)>,
) -> Result<TestReport, NoGuardrail> {
    let pattern = guardrail.as_deref().unwrap_or("*");
    let mut guardrails = Vec::new();
    let phase = if *response { Phase::Response } else { Phase::Request };
    let sample = Sample { text, phase, role: tool_result.then_some(Role::ToolResult) };
    // Guardrails are named `namespace/name`. A pattern without a namespace matches in all of them.
    let full = if pattern.contains('/') { pattern.to_owned() } else { format!("*/{pattern}") };

    for guardrail in snapshot.guardrails.iter().filter(|guardrail| matches(&full, &guardrail.name)) {
        let mut report = describe(guardrail, text, trial::run(guardrail, sample, node).await);
        if node.is_none() {
            for rule in guardrail.rules.iter().filter(|rule| rule.service.is_some() && rule.applies_to(phase))
            {
                report.notes.push(format!("{}: not asked, because only a node calls services", rule.name));
            }
        }
        guardrails.push(report);
    }
    if guardrails.is_empty() { Err(NoGuardrail(pattern.to_owned())) } else { Ok(TestReport { guardrails }) }
}

/// Converts a trial to its report. A rule's result without a place in the text becomes a note.
fn describe(
    guardrail: &Guardrail,
    text: &str,
    Trial { findings, results, text: outcome }: Trial,
) -> GuardrailReport {
    let is_located = |name: &Arc<str>| findings.iter().any(|(rule, _)| rule.name == *name);
    let notes = results
        .all()
        .iter()
        .filter(|one| !is_located(&one.rule))
        .map(|one| format!("{}: {}", one.rule, one.result));
    let notes = notes.collect();

    // The findings are in the order of the text, so each line break is counted once.
    let mut line = 1;
    let mut counted = 0;
    let findings = findings.into_iter().map(|(rule, finding)| {
        line += text[counted..finding.range.start].matches('\n').count();
        counted = finding.range.start;
        let action = format!("{:?}", rule.action);
        let label = finding.label.into();
        Found { rule: rule.name.to_string(), action, label, line, text: text[finding.range].to_owned() }
    });

    GuardrailReport {
        name: guardrail.name.to_string(),
        findings: findings.collect(),
        notes,
        refused: outcome.as_ref().err().map(ToString::to_string),
        masked: outcome.ok().filter(|masked| masked != text),
    }
}
