//! Runs one Guardrail on a sample text, so that an operator can test its rules. The text takes the same steps as real
//! content, but nothing is logged.

use std::sync::Arc;

use tollgate_api::spans::{Format, Replacement, splice};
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
    /// What the rules have matched, in the order of the text.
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
    if guard.has_services(phase)
        && let Err(refusal) = guard.add_service_findings(phase, &[], Format::File, &mut reading).await
    {
        return Trial { findings: Vec::new(), results: guard.take_results(), text: Err(refusal) };
    }
    guard.add_repeats(phase, &mut reading);
    let mut findings = reading.findings.concat();
    let text =
        guard.decide_all(recipient, &[], reading).map(|replacements| rewrite(text, role, replacements));

    findings.retain(|finding| !finding.is_rejection());
    findings.sort_by_key(|finding| finding.range.start);
    let findings =
        findings.into_iter().map(|finding| (Arc::clone(&guard.rules[finding.rule]), finding)).collect();
    Trial { findings, results: guard.take_results(), text }
}

/// Applies the replacements of each span to the sample text.
fn rewrite(text: &str, role: Role, mut replacements: Vec<Vec<Replacement>>) -> String {
    // A tool result has an extra span before its text. If the result is withheld, that span's replacement is the notice
    // that replaces the whole text.
    if role == Role::ToolResult
        && let Some(notice) = replacements[0].pop()
    {
        return notice.text;
    }
    splice(text, &replacements.concat())
}
