//! The last step of a Guardrail check: applies the action of each finding's rule. The result is a refusal, or the
//! replacements to make in each text.
//!
//! A *span* is one text in a body, and a *finding* is a range in it that a rule matches. A rule's action monitors it,
//! blocks the content, *masks* the value with a placeholder, or *withholds* the tool result that contains it. A
//! withheld result is replaced as a whole by a *notice*, which tells the model why.

use std::collections::BTreeMap;

use tollgate_api::spans::{Kind, Replacement, Span};
use tollgate_crds::{GuardrailAction, GuardrailRule};
use tollgate_guardrails::{Finding, Phase, Reach};
use tollgate_telemetry::guardrails::Outcome;

use super::reading::{self, Reading};
use super::{Guard, Recipient, blocks_unread};
use crate::refusal::Refusal;
use crate::refusal::guardrail::{Cause, Location};

/// The max number of findings whose lines a notice lists.
const MAX_LISTED: usize = 20;

/// A finding that must not pass, and cannot be masked.
pub(super) struct Objection {
    /// The index of the rule.
    pub(super) rule: usize,
    pub(super) cause: Cause,
    /// The finding's label, which is empty if it has none, and its offset in the text.
    pub(super) label: String,
    pub(super) offset: usize,
}

/// Why a tool result is withheld.
pub(super) struct Withheld {
    /// The index of the first rule that withholds it.
    rule: usize,
    /// Such as `SECRET in line 3`.
    reasons: Vec<String>,
}

impl Guard {
    /// Applies the action of each finding, and returns the replacements for each span.
    pub(super) fn decide_all(
        &self,
        recipient: Recipient,
        body: &[u8],
        mut reading: Reading,
    ) -> Result<Vec<Vec<Replacement>>, Refusal> {
        let phase = recipient.phase();
        self.add_repeats(phase, &mut reading);
        let withheld = self.withheld_results(&reading);
        let is_strict = self.refuses_placeholders(recipient, body);

        let mut all = Vec::new();
        for (index, mut findings) in std::mem::take(&mut reading.findings).into_iter().enumerate() {
            let span = reading.span(index);
            let withheld_result = reading.parts[index].result.and_then(|result| withheld.get(&result));
            let decided = match withheld_result {
                // The first span of a tool result stands for all of it, and is replaced by the notice.
                Some(result) if span.kind == Kind::ToolResult => Ok(vec![self.notice(phase, result)]),
                // A text within a withheld result is not passed on, so it needs no masking. Rules that block or monitor
                // still apply.
                Some(_) => {
                    findings.retain(|finding| !self.rules[finding.rule].masks());
                    self.decide(recipient, span, findings, false)
                }
                None => self.decide(recipient, span, findings, is_strict),
            };
            match decided {
                Ok(replacements) => all.push(replacements),
                Err(objection) => {
                    let location = locate(&objection, span, body);
                    return Err(self.refuse(phase, objection, location));
                }
            }
        }
        self.store_new_values();

        // Record which rules have run. `Passed` never overwrites another outcome of the same rule. A rule with a
        // service has not run if external checks are left out.
        for (_, rule) in self.rules_of(phase) {
            let is_checked = rule.service.is_none() || self.services.is_some();
            if is_checked {
                self.note(rule, phase, Outcome::Passed);
            }
        }
        Ok(all)
    }

    /// The tool results that a rule withholds, by the index of their first span.
    pub(super) fn withheld_results(&self, reading: &Reading) -> BTreeMap<usize, Withheld> {
        let mut all = BTreeMap::new();
        for (&result, &(rule, cause)) in &reading.unread_results {
            let reason = if cause == Cause::TooLarge {
                "a file that is too large to check"
            } else {
                "content that cannot be checked"
            };
            all.insert(result, Withheld { rule, reasons: vec![reason.to_owned()] });
        }
        for (index, findings) in reading.findings.iter().enumerate() {
            let Some(result) = reading.parts[index].result else { continue };
            for finding in
                findings.iter().filter(|one| self.rules[one.rule].action == GuardrailAction::Withhold)
            {
                let Withheld { reasons, .. } =
                    all.entry(result).or_insert(Withheld { rule: finding.rule, reasons: Vec::new() });
                if reasons.len() < MAX_LISTED && !finding.is_rejection() {
                    reasons.push(describe(finding, reading.span(index).text));
                }
            }
        }
        all
    }

    /// The text that replaces a tool result. It is the same in every turn, so that prompt caches stay valid.
    fn notice(&self, phase: Phase, Withheld { rule, reasons }: &Withheld) -> Replacement {
        let rule = &self.rules[*rule];
        self.note(rule, phase, Outcome::Withheld);
        let why =
            if reasons.is_empty() { String::new() } else { format!(" It has: {}.", reasons.join(", ")) };
        let text = format!(
            "[The tool has run, but guardrail rule {} withheld its result.{why} Continue without that content.]",
            rule.name
        );
        Replacement { range: 0..0, text }
    }

    /// Records an objection, and returns the refusal.
    pub(super) fn refuse(
        &self,
        phase: Phase,
        Objection { rule, cause, label, .. }: Objection,
        location: Location,
    ) -> Refusal {
        let label = (!label.is_empty()).then_some(label);
        self.block(&self.rules[rule], phase, cause, Some(Location { label, ..location }))
    }

    /// Applies the actions of the findings' rules to a text, and restores the values that the recipient may get. With
    /// `is_strict`, a tool call must not keep a placeholder.
    pub(super) fn decide(
        &self,
        recipient: Recipient,
        span: Span<'_>,
        findings: Vec<Finding>,
        is_strict: bool,
    ) -> Result<Vec<Replacement>, Objection> {
        let phase = recipient.phase();
        let mut masked = Vec::new();
        for finding in findings {
            let rule = &self.rules[finding.rule];
            let outcome = self.outcome(recipient, span, rule, &finding).map_err(|cause| Objection {
                rule: finding.rule,
                cause,
                label: finding.label.to_string(),
                offset: finding.range.start,
            })?;
            self.note(rule, phase, outcome);
            if outcome == Outcome::Masked {
                // `Reach` says who may get the real value back in place of its placeholder.
                let reach = match (rule.restores, phase) {
                    (false, _) => Reach::Nobody,
                    (true, Phase::Request) => Reach::Client,
                    (true, Phase::Response) => Reach::Tools,
                };
                masked.push((finding, reach));
            }
        }

        let mut replacements =
            if masked.is_empty() { Vec::new() } else { self.masks().mask(span.text, masked) };
        if recipient != Recipient::Backend && !span.origin.is_signed && span.kind != Kind::Document {
            replacements.extend(self.restore(recipient, span, is_strict)?);
            replacements.sort_by_key(|replacement| replacement.range.start);
            merge_overlaps(&mut replacements);
        }
        Ok(replacements)
    }

    /// What happens to one finding, or why it blocks the content.
    fn outcome(
        &self,
        recipient: Recipient,
        span: Span<'_>,
        rule: &GuardrailRule,
        finding: &Finding,
    ) -> Result<Outcome, Cause> {
        if rule.action == GuardrailAction::Monitor {
            return Ok(Outcome::Flagged);
        }
        if rule.action == GuardrailAction::Block || finding.is_rejection() {
            return Err(Cause::Found);
        }
        // An MCP tool gets the real value under a restoring rule, so nothing is masked.
        if recipient == Recipient::Tool && rule.restores && finding.replacement.is_none() {
            return Ok(Outcome::Restored);
        }

        let is_document = span.kind == Kind::Document;
        let is_fixed_size_request = self.has_fixed_size && recipient != Recipient::Client;
        if is_fixed_size_request || (is_document && rule.action == GuardrailAction::Withhold) {
            return Err(Cause::Unmaskable);
        }
        // A change would invalidate the provider's signature, or damage the document.
        if span.origin.is_signed || is_document {
            return if blocks_unread(rule, span.kind) {
                Err(Cause::Unmaskable)
            } else {
                Ok(Outcome::Unmasked)
            };
        }
        Ok(Outcome::Masked)
    }
}

/// Merges sorted replacements that overlap. They occur if a service mistakes a part of a placeholder for a value.
fn merge_overlaps(replacements: &mut Vec<Replacement>) {
    replacements.dedup_by(|next, last| {
        let overlaps = next.range.start < last.range.end;
        if overlaps {
            last.range.end = last.range.end.max(next.range.end);
        }
        overlaps
    });
}

/// Where in `body` an objection to `span` is.
fn locate(objection: &Objection, span: Span<'_>, body: &[u8]) -> Location {
    let has_offset = objection.cause == Cause::Unrestorable || !objection.label.is_empty();
    Location {
        label: None,
        line: has_offset.then(|| line_at(span.text, objection.offset)),
        path: reading::path(body, span.origin),
        role: span.origin.role,
    }
}

/// Describes a finding in `text` for a notice, such as `SECRET in lines 3 to 5`.
fn describe(finding: &Finding, text: &str) -> String {
    let first = line_at(text, finding.range.start);
    let last = first + text[finding.range.clone()].trim_end().matches('\n').count();
    let lines = if first == last { format!("line {first}") } else { format!("lines {first} to {last}") };
    format!("{} in {lines}", finding.label)
}

/// The number of the line that has this offset, counted from 1.
fn line_at(text: &str, offset: usize) -> usize {
    1 + memchr::memchr_iter(b'\n', &text.as_bytes()[..offset]).count()
}
