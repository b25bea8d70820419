//! Shows what a text would trigger. Nothing is logged.

use std::sync::Arc;

use tollgate_api::spans::{Span, splice};
use tollgate_config::ActiveConfig;
use tollgate_crds::{Guardrail, GuardrailRule};
pub use tollgate_guardrails::Phase;
use tollgate_guardrails::{Finding, Masks};
use tollgate_identity::consumer::Consumer;
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::guardrails::Results;

use super::{Guard, Services};
use crate::refusal::Refusal;
use crate::state::gateway::Gateway;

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
    (phase, text): (Phase, &str),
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
    let span = Span { text, message: None, is_signed: false, is_keyword: false };
    let mut findings = Vec::new();
    let mut found =
        vec![guard.owner.run_sized(Effort::Scan, text.len(), || guard.scan(phase, text, None)).await];
    let text = guard.add_service_findings(phase, &[span], &mut found).await.and_then(|()| {
        guard.add_repeats(phase, &[span], &mut found);
        findings = found.concat();
        Ok(splice(text, &guard.decide(phase, span, findings.clone())?))
    });
    findings.sort_by_key(|finding| finding.range.start);
    let findings =
        findings.into_iter().map(|finding| (Arc::clone(&guard.rules[finding.rule]), finding)).collect();
    Trial { findings, results: guard.take_results(), text }
}
