//! The first pass of a Guardrail check: collects the texts of a body, and runs the built-in scanners over them.
//!
//! A *span* is one text in a body, such as a JSON key, a string or an attached document. A *finding* is a range in a
//! span that a rule matches. The resulting `Reading` goes to the external services, and then to `decision`. Content
//! that cannot be read, such as an image, is *unread*, and each rule says whether it may pass.

use std::collections::BTreeMap;
use std::ops::Range;

use tollgate_api::spans::{self, Format, Kind, Origin, Role, Span};
use tollgate_crds::GuardrailAction;
use tollgate_documents::{Budget, Extracted, Unread};
use tollgate_guardrails::{Finding, Phase, repeats};

use super::{Guard, Recipient, blocks_unread};
use crate::refusal::Refusal;
use crate::refusal::guardrail::{Cause, Location};

/// The spans of a body, and what has been found in them. Spans are identified by their index.
#[derive(Default)]
pub(super) struct Reading {
    /// The texts that later steps need, one after the other.
    joined: String,
    pub(super) parts: Vec<SpanPosition>,
    /// The findings of each span.
    pub(super) findings: Vec<Vec<Finding>>,
    /// The files whose text has yet to be extracted, each with the index of its span.
    documents: Vec<(usize, Vec<u8>)>,
    /// The spans that could not be read, or not completely, each with the cause of refusing it.
    unread: Vec<(usize, Kind, Cause)>,
    /// The tool results that are withheld for their unread content: from the result's first span to the rule's index
    /// and the cause.
    pub(super) unread_results: BTreeMap<usize, (usize, Cause)>,
    /// Whether `add_repeats` has run since the findings last changed.
    pub(super) has_repeats: bool,
}

/// A span without its text.
pub(super) struct SpanPosition {
    /// The text's position in [`Reading::joined`].
    range: Range<usize>,
    pub(super) kind: Kind,
    pub(super) origin: Origin,
    /// The span that starts the tool result which this one belongs to.
    pub(super) result: Option<usize>,
}

impl Reading {
    /// A body that is one text.
    pub(super) fn of_text(text: &str, role: Role, findings: Vec<Finding>) -> Self {
        let mut reading = Self::default();
        let origin = Origin { is_in_result: role == Role::ToolResult, ..Origin::of(role) };
        if origin.is_in_result {
            reading.push(Span::new(Kind::ToolResult, "", origin), Vec::new());
        }
        reading.push(Span::new(Kind::Prose, text, origin), findings);
        reading
    }

    /// The span with this index. Its text is empty unless a later step needs it. A document has its extracted text.
    pub(super) fn span(&self, index: usize) -> Span<'_> {
        let SpanPosition { range, kind, origin, .. } = &self.parts[index];
        Span::new(*kind, &self.joined[range.clone()], *origin)
    }

    /// The texts that can be changed.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        let spans = (0..self.parts.len()).map(|index| self.span(index));
        spans.filter(|span| !span.origin.is_signed && span.kind != Kind::Document).map(|span| span.text)
    }

    pub(super) const fn text_bytes(&self) -> usize {
        self.joined.len()
    }

    pub(super) const fn has_documents(&self) -> bool {
        !self.documents.is_empty()
    }

    pub(super) fn has_findings(&self) -> bool {
        self.findings.iter().any(|found| !found.is_empty())
    }

    fn push(&mut self, Span { kind, text, origin, .. }: Span<'_>, findings: Vec<Finding>) {
        let result = if kind == Kind::ToolResult {
            Some(self.parts.len())
        } else {
            self.parts.last().and_then(|last| last.result).filter(|_| origin.is_in_result)
        };
        let range = self.append(text);
        self.parts.push(SpanPosition { range, kind, origin, result });
        self.findings.push(findings);
    }

    fn append(&mut self, text: &str) -> Range<usize> {
        self.joined.push_str(text);
        self.joined.len() - text.len()..self.joined.len()
    }

    /// The name under which the next span is stored, which helps to detect secrets. It is `TOKEN` for the span `abc` in
    /// both `{"TOKEN": "abc"}` and `{"name": "TOKEN", "value": "abc"}`.
    fn next_name(&self) -> Option<&str> {
        let text = |part: &SpanPosition| &self.joined[part.range.clone()];
        match &self.parts[..] {
            [.., key, name, last] if text(key) == "name" && text(last) == "value" => Some(text(name)),
            [.., last] if last.kind == Kind::Keyword => Some(text(last)),
            _ => None,
        }
    }
}

impl Guard {
    /// Runs the scanners over each text in `body`.
    pub(super) fn read(&self, recipient: Recipient, body: &[u8], format: Format<'_>) -> Reading {
        let phase = recipient.phase();
        // Normally only texts with findings are copied. All texts are needed if services check them, if a masked value
        // must be found again elsewhere, or if placeholders must be restored.
        let needs_all_texts = self.has_services(phase)
            || self.rules_of(phase).any(|(_, rule)| rule.masks())
            || self.restores_for(recipient);
        let notes_placeholders = recipient == Recipient::Backend && self.has_restoring_rule();

        let mut reading = Reading::default();
        reading.joined.reserve(if needs_all_texts { body.len() } else { 0 });
        spans::visit(body, format, &mut |mut span| {
            // The last events of a stream repeat its text without saying whose it is.
            if phase == Phase::Response && span.origin.role == Role::Other && matches!(format, Format::Api(_))
            {
                span.origin.role = Role::Assistant;
            }
            let index = reading.parts.len();
            let is_from_model =
                span.origin.is_signed || matches!(span.origin.role, Role::Assistant | Role::ToolCall);
            match span.kind {
                Kind::Document if self.reads_role(phase, span.origin.role) => {
                    reading.documents.push((index, span.document.to_vec()));
                }
                Kind::Image | Kind::Unreadable => reading.unread.push((index, span.kind, Cause::Unreadable)),
                Kind::Prose | Kind::Keyword if notes_placeholders && !is_from_model => {
                    self.masks().note_sent(span.text);
                }
                Kind::Prose | Kind::Keyword | Kind::Document | Kind::ToolResult => {}
            }

            let name = reading.next_name();
            let found = self.scan(phase, span.text, span.origin.role, name);
            // Keywords and the values of `name` members are always copied, because `next_name` reads them.
            let is_needed =
                needs_all_texts || span.kind == Kind::Keyword || name == Some("name") || !found.is_empty();
            reading.push(Span { text: if is_needed { span.text } else { "" }, ..span }, found);
            Vec::new() // This pass replaces nothing.
        });
        reading
    }

    /// Extracts the text of each document, and scans it.
    pub(super) fn read_documents(&self, phase: Phase, reading: &mut Reading) {
        let mut budget = Budget::default();
        for (index, file) in std::mem::take(&mut reading.documents) {
            let Extracted { text, has_images, unread } = tollgate_documents::extract(&file, &mut budget);
            reading.findings[index] = self.scan(phase, &text, reading.parts[index].origin.role, None);
            reading.parts[index].range = reading.append(&text);
            let cause = unread.map(|why| match why {
                Unread::Undecodable => Cause::Unreadable,
                Unread::TooLarge => Cause::TooLarge,
            });
            reading.unread.extend(cause.map(|cause| (index, Kind::Unreadable, cause)));
            reading.unread.extend(has_images.then_some((index, Kind::Image, Cause::Unreadable)));
        }
    }

    /// Fails if a rule blocks content that could not be read, and otherwise records that it went unchecked.
    pub(super) fn check_unread(
        &self,
        phase: Phase,
        body: &[u8],
        reading: &mut Reading,
    ) -> Result<(), Refusal> {
        for (index, kind, cause) in std::mem::take(&mut reading.unread) {
            let SpanPosition { origin, result, .. } = reading.parts[index];
            for (rule_index, rule) in self.rules_of(phase).filter(|(_, rule)| rule.reads(origin.role)) {
                if !blocks_unread(rule, kind) {
                    self.note_unread(rule, phase, cause);
                } else if let Some(result) = result.filter(|_| rule.action == GuardrailAction::Withhold) {
                    reading.unread_results.entry(result).or_insert((rule_index, cause));
                } else {
                    let location =
                        Location { path: path(body, origin), role: origin.role, ..Location::default() };
                    return Err(self.block(rule, phase, cause, Some(location)));
                }
            }
        }
        Ok(())
    }

    /// Adds a finding for every other occurrence of a value that is masked.
    pub(super) fn add_repeats(&self, phase: Phase, reading: &mut Reading) {
        let is_masked = |finding: &Finding| self.rules[finding.rule].masks();
        if reading.has_repeats {
            return;
        }
        reading.has_repeats = true;
        let inherited = if phase == Phase::Request { self.inherited_findings() } else { Vec::new() };
        if inherited.is_empty() && !reading.findings.iter().flatten().any(is_masked) {
            return;
        }
        let Reading { joined, parts, findings, .. } = reading;
        let text = |part: &SpanPosition| repeats::Text {
            text: &joined[part.range.clone()],
            is_signed: part.origin.is_signed,
        };
        // The values inherited from the previous turn are searched for too. For that, they are put in front of the
        // body's texts with their findings, and removed again afterwards.
        let earlier = inherited.iter().map(|(text, _)| repeats::Text { text, is_signed: false });
        let texts: Vec<_> = earlier.chain(parts.iter().map(text)).collect();
        findings.splice(..0, inherited.iter().map(|(_, finding)| vec![finding.clone()]));
        repeats::add(&texts, findings, is_masked);
        findings.drain(..inherited.len());
        for (part, findings) in parts.iter().zip(findings) {
            findings.retain(|finding| self.counts(finding, part.origin.role));
        }
    }

    /// What the built-in detectors and the patterns find in a text, which may be the value of the member `name`.
    pub(super) fn scan(&self, phase: Phase, text: &str, role: Role, name: Option<&str>) -> Vec<Finding> {
        let mut all = Vec::new();
        if text.is_empty() || !self.reads_role(phase, role) {
            return all;
        }
        for (scanner, first) in self.scanners(phase) {
            let mut found = scanner.scan(text);
            if let Some(name) = name {
                let mut by_name = scanner.scan_named(name, text);
                by_name.retain(|finding| !found.contains(finding));
                found.append(&mut by_name);
            }
            // A scanner numbers the rules of its own Guardrail. Adding `first` gives the index in `self.rules`.
            all.extend(found.into_iter().map(|finding| Finding { rule: first + finding.rule, ..finding }));
        }
        all.retain(|finding| self.counts(finding, role));
        all
    }

    fn reads_role(&self, phase: Phase, role: Role) -> bool {
        self.rules_of(phase).any(|(_, rule)| rule.reads(role))
    }
}

/// The path of a span's JSON value, if the body is JSON.
pub(super) fn path(body: &[u8], origin: Origin) -> Option<String> {
    Some(spans::path_at(body, origin.offset?)).filter(|path| !path.is_empty())
}
