//! Shows what a text would trigger. Nothing is logged.

use std::sync::Arc;

use tollgate_api::spans::{Format, splice};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Guardrail, GuardrailRule};
use tollgate_guardrails::{Finding, Masks};
pub use tollgate_guardrails::{Phase, Role};
use tollgate_identity::consumer::Consumer;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::guardrails::Results;

use super::reading::Reading;
use super::{Guard, Recipient, Services};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;

/// A text to test.
#[derive(Clone, Copy)]
pub struct Sample<'a> {
    pub text: &'a str,
    pub phase: Phase,
    /// The default is a user's input in a request, and a model's output in a response.
    pub role: Option<Role>,
}

/// What one Guardrail does with a text.
pub struct Trial {
    /// In the order of the text.
    pub findings: Vec<(Arc<GuardrailRule>, Finding)>,
    pub results: Results,
    /// The text as it would be passed on.
    pub text: Result<String, Refusal>,
}

/// Passes `text` through one Guardrail. Its external services are asked only if `node` is given.
pub async fn run(
    guardrail: &Arc<Guardrail>,
    Sample { text, phase, role }: Sample<'_>,
    node: Option<(&Arc<Gateway>, &Arc<ActiveConfig>)>,
) -> Trial {
    let services = node
        .map(|(gateway, config)| Services::new(gateway, config, &Consumer::Anonymous, "", "guardrail-test"));
    let guard = match Guard::new(vec![Arc::clone(guardrail)], Masks::new(b"", ""), services) {
        Ok(guard) => guard,
        Err(invalid) => {
            return Trial { findings: Vec::new(), results: Results::default(), text: Err(invalid) };
        }
    };
    let (recipient, usual_role) = match phase {
        Phase::Request => (Recipient::Backend, Role::User),
        Phase::Response => (Recipient::Client, Role::Assistant),
    };
    let role = role.unwrap_or(usual_role);
    let found = guard.owner.run_sized(Effort::Scan, text.len(), || guard.scan(phase, text, role, None)).await;
    let mut reading = Reading::of_text(text, role, found);
    let mut findings = Vec::new();
    let checked = async {
        if guard.has_services(phase) {
            guard.add_service_findings(phase, &[], Format::File, &mut reading).await?;
        }
        guard.add_repeats(phase, &mut reading);
        findings = reading.findings.concat();
        let is_result = role == Role::ToolResult;
        let mut replacements = guard.decide_all(recipient, &[], reading)?;
        // A tool result has a span before its text, whose replacement stands for all of it.
        let notice = replacements[0].pop_if(|_| is_result).map(|notice| notice.text);
        Ok(notice.unwrap_or_else(|| splice(text, &replacements.concat())))
    };
    let text = checked.await;
    findings.retain(|finding| !finding.is_rejection());
    findings.sort_by_key(|finding| finding.range.start);
    let findings =
        findings.into_iter().map(|finding| (Arc::clone(&guard.rules[finding.rule]), finding)).collect();
    Trial { findings, results: guard.take_results(), text }
}
