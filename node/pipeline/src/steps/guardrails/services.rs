//! Asks the external services that a call's Guardrail rules name, concurrently, and turns their verdicts into findings.
//!
//! A *span* is one text in a body, and a *finding* is a range in it that a rule matches. Services get the spans of
//! prose, and some also get each tool call and tool definition as a JSON object. The values that the built-in scanners
//! have found are *hidden* behind asterisks first, so that no service sees them.

use futures_util::future::join_all;
use tollgate_api::spans::tools::Tools;
use tollgate_api::spans::{self, Format, Kind, Replacement, Role};
use tollgate_crds::{GuardrailAction, GuardrailRule, GuardrailService};
use tollgate_guardrails::service::{Form, Text, Verdict};
use tollgate_guardrails::{Finding, Phase};
use tollgate_runtime::compute::Effort;
use tollgate_telemetry::guardrails::Outcome;

use super::Guard;
use super::reading::{Reading, SpanPosition};
use crate::refusal::Refusal;
use crate::refusal::guardrail::{Cause, GuardrailRefusal, Location};

/// What the services get of a body. Masked values are hidden in it.
#[derive(Default)]
struct Outgoing {
    /// The index and the text of each span of prose.
    prose: Vec<(usize, String)>,
    /// The JSON of each tool call and each tool's definition.
    objects: Vec<(Form, String)>,
}

impl Guard {
    /// Fails if a rule requires its service, but the caller's content must not be sent there.
    pub(crate) fn check_residency(&self, phase: Phase) -> Result<(), Refusal> {
        for (_, rule) in self.rules_of(phase).filter(|(_, rule)| self.forbidden.contains(&rule.name)) {
            if is_required(rule) {
                self.note(rule, phase, Outcome::Failed);
                return Err(GuardrailRefusal::of(&rule.name, phase, Cause::ServiceForbidden));
            }
        }
        Ok(())
    }

    /// Whether a service of this phase gets texts of this form.
    pub(super) fn sends(&self, phase: Phase, form: Form) -> bool {
        self.services_of(phase).any(|(_, service)| service.protocol.takes(form))
    }

    /// Adds the services' findings for each span. Services are not asked about content that is blocked anyway.
    pub(super) async fn add_service_findings(
        &self,
        phase: Phase,
        body: &[u8],
        format: Format<'_>,
        reading: &mut Reading,
    ) -> Result<(), Refusal> {
        if self.blocks(reading.findings.iter().flatten()) {
            return Ok(());
        }
        let bytes = body.len().max(reading.text_bytes());
        let prepare = || self.outgoing(phase, body, format, reading);
        let Outgoing { prose, objects } = self.owner.run_sized(Effort::Parse, bytes, prepare).await;

        let mut texts = Vec::new();
        for (index, text) in &prose {
            let part = &reading.parts[*index];
            // `group` identifies the tool result or the message that a text belongs to. To keep the two kinds apart,
            // tool results get odd numbers and messages even ones.
            let group =
                part.result.map(|result| 2 * result + 1).or(part.origin.message.map(|message| 2 * message));
            texts.push(Text { text, group, role: part.origin.role, form: Form::Prose });
        }
        texts.extend(objects.iter().map(|(form, json)| object(*form, json)));

        let mut found = self.ask_services(phase, &texts).await?;
        // `texts` and `found` have the prose first and the objects after it. Objects can only be rejected as a whole.
        let found_in_objects = found.split_off(prose.len());
        self.refuse_rejected(phase, &texts[prose.len()..], &found_in_objects)?;
        for ((index, _), more) in prose.iter().zip(found) {
            // The new values must be searched for in the other spans too.
            if !more.is_empty() {
                reading.has_repeats = false;
            }
            reading.findings[*index].extend(more);
        }
        Ok(())
    }

    /// Collects what the services get of a body. Withheld tool results are left out.
    fn outgoing(&self, phase: Phase, body: &[u8], format: Format<'_>, reading: &mut Reading) -> Outgoing {
        self.add_repeats(phase, reading);
        let withheld = self.withheld_results(reading);
        let mut outgoing = Outgoing::default();
        for (index, part) in reading.parts.iter().enumerate() {
            let text = reading.span(index).text;
            let is_prose = part.kind != Kind::Keyword || part.origin.role == Role::Parameter;
            let is_withheld = part.result.is_some_and(|result| withheld.contains_key(&result));
            if is_prose && !is_withheld && !text.trim().is_empty() {
                outgoing.prose.push((index, self.hide(text, &reading.findings[index])));
            }
        }

        let is_about_tools =
            |part: &SpanPosition| matches!(part.origin.role, Role::ToolCall | Role::ToolDefinition);
        if self.sends(phase, Form::ToolCall) && reading.parts.iter().any(is_about_tools) {
            let hidden = self.hidden_body(body, format, reading);
            let Tools { calls, definitions } = Tools::read(hidden.as_deref().unwrap_or(body));
            // The arguments in an event are only a fragment. They are sent once they are complete.
            let has_fragments = matches!(format, Format::Api(skipped) if !skipped.is_empty());
            let calls = calls.into_iter().map(|mut call| {
                if has_fragments {
                    call["function"]["arguments"] = "{}".into();
                }
                (Form::ToolCall, call.to_string())
            });
            outgoing.objects.extend(calls);
            outgoing.objects.extend(definitions.iter().map(|tool| (Form::ToolDefinition, tool.to_string())));
        }
        outgoing
    }

    /// The body with asterisks in place of the masked values in its tool calls and definitions.
    /// Returns `None` if there are none.
    fn hidden_body(&self, body: &[u8], format: Format<'_>, reading: &Reading) -> Option<Vec<u8>> {
        // `visit` yields the spans in the same order as when they were read.
        let mut findings_by_span = reading.findings.iter();
        spans::visit(body, format, &mut |span| {
            let Some(found) = findings_by_span.next() else { return Vec::new() };
            let is_about_tools = matches!(span.origin.role, Role::ToolCall | Role::ToolDefinition);
            if found.is_empty() || span.kind == Kind::Document || !is_about_tools {
                return Vec::new();
            }
            vec![Replacement { range: 0..span.text.len(), text: self.hide(span.text, found) }]
        })
    }

    /// Fails if a service has rejected one of `texts`.
    pub(super) fn refuse_rejected(
        &self,
        phase: Phase,
        texts: &[Text<'_>],
        found: &[Vec<Finding>],
    ) -> Result<(), Refusal> {
        for (text, findings) in texts.iter().zip(found) {
            if let Some(rejection) = findings.iter().find(|finding| finding.is_rejection()) {
                let location = Location { role: text.role, ..Location::default() };
                return Err(self.block(&self.rules[rejection.rule], phase, Cause::Found, Some(location)));
            }
        }
        Ok(())
    }

    /// Asks the service of each rule, and returns the findings for each text. Fails if a service rejects the content
    /// without saying where, or if a required one gives no decision.
    pub(super) async fn ask_services(
        &self,
        phase: Phase,
        texts: &[Text<'_>],
    ) -> Result<Vec<Vec<Finding>>, Refusal> {
        self.check_residency(phase)?;
        let verdicts = join_all(self.services_of(phase).map(|(index, service)| async move {
            let rule = &self.rules[index];
            let is_read = |at: &usize| rule.reads(texts[*at].role) && service.protocol.takes(texts[*at].form);
            // The indexes of the texts that this service gets.
            let read: Vec<usize> = (0..texts.len()).filter(is_read).collect();
            let verdict = self
                .ask_service(rule, service, phase, &read.iter().map(|at| texts[*at]).collect::<Vec<_>>())
                .await;
            (index, read, verdict)
        }));

        let mut findings_by_text = vec![Vec::new(); texts.len()];
        let mut failed_rule = None;
        for (index, read, verdict) in verdicts.await {
            let rule = &self.rules[index];
            match verdict {
                Some(verdict) if verdict.has_rejection() && rule.action == GuardrailAction::Monitor => {
                    self.note(rule, phase, Outcome::Flagged);
                }
                Some(Verdict { is_rejected: true, .. }) => {
                    return Err(self.block(rule, phase, Cause::Found, None));
                }
                Some(Verdict { findings, .. }) => {
                    for (at, found) in read.into_iter().zip(findings) {
                        findings_by_text[at]
                            .extend(found.into_iter().map(|finding| Finding { rule: index, ..finding }));
                    }
                }
                None => {
                    self.note(rule, phase, Outcome::Failed);
                    if failed_rule.is_none() && is_required(rule) {
                        failed_rule = Some(&rule.name);
                    }
                }
            }
        }
        match failed_rule {
            Some(rule) => Err(GuardrailRefusal::of(rule, phase, Cause::ServiceFailed)),
            None => Ok(findings_by_text),
        }
    }

    /// Returns `None` if the service gives no decision, or must not be asked.
    async fn ask_service(
        &self,
        rule: &GuardrailRule,
        service: &GuardrailService,
        phase: Phase,
        texts: &[Text<'_>],
    ) -> Option<Verdict> {
        let services = self.services.as_ref().filter(|_| !self.forbidden.contains(&rule.name))?;
        let isolates_results = rule.action == GuardrailAction::Withhold;
        let verdict = services.check_in_pieces(service, phase, texts, isolates_results).await;
        let verdict = verdict
            .inspect_err(|error| tracing::warn!(rule = &*rule.name, "a guardrail's service failed: {error}"))
            .ok()?;
        if service.has_unknown_names && !services.supports_all_names(service).await {
            self.note(rule, phase, Outcome::Incomplete);
        }
        Some(verdict)
    }

    /// The service of each rule that has one, with the rule's index.
    fn services_of(&self, phase: Phase) -> impl Iterator<Item = (usize, &GuardrailService)> {
        self.rules_of(phase).filter_map(|(index, rule)| Some((index, rule.service.as_ref()?)))
    }
}

/// The text for the JSON of a tool call or of a tool's definition.
pub(super) fn object(form: Form, json: &str) -> Text<'_> {
    let role = if form == Form::ToolCall { Role::ToolCall } else { Role::ToolDefinition };
    Text { text: json, group: None, role, form }
}

/// Whether a call is refused if the rule's service gives no decision.
fn is_required(rule: &GuardrailRule) -> bool {
    rule.action != GuardrailAction::Monitor
        && rule.service.as_ref().is_some_and(|service| !service.fails_open)
}
