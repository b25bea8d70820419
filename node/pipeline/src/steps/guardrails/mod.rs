//! Applies the rules of the Guardrails that cover a call to its content, in both directions.
//!
//! ```text
//! body ─ spans ─▶ texts ─▶ scanners ─▶ services ─▶ findings ─ decide ─▶ replacements, or a refusal
//! ```
//!
//! [`EventFilter`] does the same for a streamed response, as its texts arrive.
//!
//! A *span* is one text in a body. *Scanners* are the built-in detectors and patterns, and *services* are external
//! checks. Both produce *findings*: the ranges that a rule matches. A masked value is replaced by a placeholder, and a
//! rule that *restores* puts the value back where the response repeats the placeholder.

mod events;
mod services;
pub mod trial;

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use http::{HeaderMap, header};
use tollgate_api::spans::{self, Format, Replacement, Span};
use tollgate_crds::{Guardrail, GuardrailAction, GuardrailRule};
use tollgate_guardrails::service::Text;
use tollgate_guardrails::{Finding, Masks, Phase, Scanner, add_repeats};
use tollgate_runtime::compute::{Effort, Owner};
use tollgate_telemetry::guardrails::{Outcome, Results};

use crate::refusal::Refusal;
use crate::refusal::guardrail::{Cause, GuardrailRefusal};
pub(crate) use events::EventFilter;
pub(crate) use services::Services;

/// What the scanners have found in a body.
struct Scanned {
    /// The texts that later steps need, one after the other.
    joined: String,
    /// Each text's range in `joined`, and its span without the text.
    spans: Vec<(Range<usize>, Span<'static>)>,
    /// The findings of each span.
    findings: Vec<Vec<Finding>>,
    has_unreadable: bool,
}

/// The rules for one call or session, and what they have done so far.
pub(crate) struct Guard {
    pub(crate) guardrails: Vec<Arc<Guardrail>>,
    /// The rules of all Guardrails. A finding has an index into this list.
    rules: Vec<Arc<GuardrailRule>>,
    /// The masked values that are to be restored, with their placeholders.
    pub(crate) masks: Arc<Mutex<Masks>>,
    /// `None` leaves the external checks out.
    services: Option<Services>,
    /// Whether the request's size must not change, as for a part of an upload. A value that would be masked is then
    /// blocked instead.
    pub(crate) has_fixed_size: bool,
    /// Whose queue for compute threads a long scan waits in.
    pub(crate) owner: Owner,
    results: Mutex<Results>,
}

impl Guard {
    /// Fails if one of the Guardrails is invalid.
    pub(crate) fn new(
        guardrails: Vec<Arc<Guardrail>>,
        masks: Masks,
        services: Option<Services>,
    ) -> Result<Self, Refusal> {
        // An invalid Guardrail is compiled without rules. It refuses all calls that it covers.
        if let Some(invalid) = guardrails.iter().find(|guardrail| guardrail.rules.is_empty()) {
            return Err(GuardrailRefusal::of(&invalid.name, Phase::Request, Cause::Invalid));
        }
        let rules = guardrails.iter().flat_map(|guardrail| &guardrail.rules).cloned().collect();
        let masks = Arc::new(Mutex::new(masks));
        Ok(Self {
            guardrails,
            rules,
            masks,
            services,
            has_fixed_size: false,
            owner: Owner::default(),
            results: Mutex::default(),
        })
    }

    /// Whether the content of this phase must pass [`Guard::inspect`]. A response must also pass if it may have
    /// placeholders to restore.
    pub(crate) fn reads(&self, phase: Phase) -> bool {
        self.rules_of(phase).next().is_some() || (phase == Phase::Response && !self.masks().is_empty())
    }

    /// Applies the rules of `phase` to each text in `body`. Returns the new body, if anything is masked or restored.
    pub(crate) async fn inspect(
        &self,
        phase: Phase,
        body: &[u8],
        format: Format<'_>,
    ) -> Result<Option<Bytes>, Refusal> {
        let scan = || self.scan_body(phase, body, format);
        let Scanned { joined, spans, mut findings, has_unreadable } =
            self.owner.run_sized(Effort::Scan, body.len(), scan).await;
        if has_unreadable {
            self.unreadable(phase)?;
        }
        let spans: Vec<_> =
            spans.into_iter().map(|(range, span)| Span { text: &joined[range], ..span }).collect();
        self.add_service_findings(phase, &spans, &mut findings).await?;

        // The rest takes time only if there is something to replace.
        let has_findings = findings.iter().any(|found| !found.is_empty());
        let may_restore = phase == Phase::Response && !self.masks().is_empty();
        let bytes = if has_findings || may_restore { body.len() } else { 0 };
        let rewrite = || {
            let replacements = self.decide_all(phase, &spans, findings)?;
            if replacements.iter().all(Vec::is_empty) {
                return Ok(None);
            }
            // The second pass visits the same texts in the same order, and replaces within them.
            let mut replacements = replacements.into_iter();
            let rewritten = spans::visit(body, format, &mut |_| replacements.next().unwrap_or_default());
            Ok(rewritten.body.map(Bytes::from))
        };
        self.owner.run_sized(Effort::Scan, bytes, rewrite).await
    }

    /// Runs the scanners over each text in `body`.
    fn scan_body(&self, phase: Phase, body: &[u8], format: Format<'_>) -> Scanned {
        // Normally only texts with findings are copied. All texts are needed if services check them, if a masked value
        // must be found again elsewhere in the request, or if placeholders must be restored in the response.
        let needs_all_texts = self.has_services(phase)
            || match phase {
                Phase::Request => self.rules_of(phase).any(|(_, rule)| rule.restores),
                Phase::Response => !self.masks().is_empty(),
            };

        // The visitor only borrows a text, so it is copied to `joined`.
        let mut joined = String::new();
        let mut spans = Vec::<(Range<usize>, Span<'_>)>::new();
        let mut findings = Vec::new();
        joined.reserve(if needs_all_texts { body.len() } else { 0 });
        let visited = spans::visit(body, format, &mut |span| {
            // A keyword is a text that is not prose, such as a JSON member's name. Some detectors need the name before
            // a value as context.
            let keyword_before = spans.last().filter(|(_, before)| before.is_keyword);
            let name = keyword_before.map(|(range, _)| &joined[range.clone()]);
            let found = self.scan(phase, span.text, name);
            let text = if needs_all_texts || span.is_keyword || !found.is_empty() { span.text } else { "" };
            spans.push((joined.len()..joined.len() + text.len(), Span { text: "", ..span }));
            joined.push_str(text);
            findings.push(found);
            Vec::new() // This pass replaces nothing.
        });
        Scanned { joined, spans, findings, has_unreadable: visited.has_unreadable }
    }

    /// Applies the action of each finding, and returns the replacements for each span.
    fn decide_all(
        &self,
        phase: Phase,
        spans: &[Span<'_>],
        mut findings: Vec<Vec<Finding>>,
    ) -> Result<Vec<Vec<Replacement>>, Refusal> {
        self.add_repeats(phase, spans, &mut findings);
        let replacements =
            spans.iter().zip(findings).map(|(span, findings)| self.decide(phase, *span, findings));
        let replacements = replacements.collect::<Result<Vec<_>, _>>()?;
        // Record which rules have run. `Passed` never overwrites another outcome of the same rule. A rule with a
        // service has not run if external checks are left out.
        for (_, rule) in self.rules_of(phase) {
            let is_checked = rule.service.is_none() || self.services.is_some();
            if is_checked {
                self.note(rule, phase, Outcome::Passed);
            }
        }
        Ok(replacements)
    }

    /// Handles content that cannot be read, such as audio. Fails if a rule blocks such content, and otherwise records
    /// that it went unchecked.
    pub(crate) fn unreadable(&self, phase: Phase) -> Result<(), Refusal> {
        for (_, rule) in self.rules_of(phase) {
            if rule.blocks_unreadable {
                return Err(self.block(rule, phase, Cause::Unreadable));
            }
            self.note(rule, phase, Outcome::Unreadable);
        }
        Ok(())
    }

    /// Puts the placeholders back into a response whose values were restored. Returns `None` if nothing was masked.
    pub(crate) fn without_restored(&self, body: &[u8]) -> Option<Vec<u8>> {
        let masks = self.masks();
        if masks.is_empty() { None } else { Some(masks.hide(body)) }
    }

    /// The results since the last call.
    pub(crate) fn take_results(&self) -> Results {
        std::mem::take(&mut self.results.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// What the built-in detectors and the patterns find in a text, which may be the value of the member `name`.
    fn scan(&self, phase: Phase, text: &str, name: Option<&str>) -> Vec<Finding> {
        let mut all = Vec::new();
        for (scanner, first) in self.scanners(phase) {
            let mut found = scanner.scan(text);
            let mut more = name.map_or_else(Vec::new, |name| scanner.scan_named(name, text));
            more.retain(|finding| !found.contains(finding));
            found.append(&mut more);
            // A scanner numbers the rules of its own Guardrail. Adding `first` gives the index in `self.rules`.
            all.extend(found.into_iter().map(|finding| Finding { rule: first + finding.rule, ..finding }));
        }
        all
    }

    /// Adds the services' findings for each span. Services are not asked about content that is blocked anyway.
    async fn add_service_findings(
        &self,
        phase: Phase,
        spans: &[Span<'_>],
        findings: &mut [Vec<Finding>],
    ) -> Result<(), Refusal> {
        if self.has_services(phase) && !self.blocks(findings.iter().flatten()) {
            let is_prose = |index: &usize| !spans[*index].is_keyword && !spans[*index].text.trim().is_empty();
            let prose: Vec<usize> = (0..spans.len()).filter(is_prose).collect();
            let hidden: Vec<_> =
                prose.iter().map(|index| self.hide(spans[*index].text, &findings[*index])).collect();
            let texts: Vec<_> = prose
                .iter()
                .zip(&hidden)
                .map(|(index, text)| Text { text, message: spans[*index].message })
                .collect();
            for (index, more) in prose.iter().zip(Box::pin(self.ask_services(phase, &texts)).await?) {
                findings[*index].extend(more);
            }
        }
        Ok(())
    }

    /// Adds a finding for every repetition of a value that will be restored.
    fn add_repeats(&self, phase: Phase, spans: &[Span<'_>], findings: &mut [Vec<Finding>]) {
        let is_restored = |finding: &Finding| self.rules[finding.rule].restores;
        if phase == Phase::Request && findings.iter().flatten().any(is_restored) {
            add_repeats(&spans.iter().map(|span| span.text).collect::<Vec<_>>(), findings, is_restored);
        }
    }

    /// Applies the actions of the findings' rules to a text, and restores the values in a response.
    fn decide(
        &self,
        phase: Phase,
        span: Span<'_>,
        findings: Vec<Finding>,
    ) -> Result<Vec<Replacement>, Refusal> {
        let mut masked = Vec::new();
        for finding in findings {
            let rule = &self.rules[finding.rule];
            match rule.action {
                GuardrailAction::Monitor => self.note(rule, phase, Outcome::Flagged),
                GuardrailAction::Block => return Err(self.block(rule, phase, Cause::Found)),
                // The value cannot be masked, because the size is fixed or the text is signed. For signed text, the
                // rule's setting for unreadable content decides whether to block.
                GuardrailAction::Mask
                    if (self.has_fixed_size && phase == Phase::Request)
                        || (span.is_signed && rule.blocks_unreadable) =>
                {
                    return Err(self.block(rule, phase, Cause::Unmaskable));
                }
                // Changing text that the provider has signed would invalidate the signature.
                GuardrailAction::Mask if span.is_signed => self.note(rule, phase, Outcome::Unmasked),
                GuardrailAction::Mask => {
                    self.note(rule, phase, Outcome::Masked);
                    // The flag tells whether to remember the value, so that it can be restored in the response.
                    masked.push((finding, rule.restores && phase == Phase::Request));
                }
            }
        }

        let mut replacements =
            if masked.is_empty() { Vec::new() } else { self.masks().mask(span.text, masked) };
        if phase == Phase::Response && !span.is_signed {
            replacements.extend(self.masks().restore(span.text));
            replacements.sort_by_key(|replacement| replacement.range.start);
            // Overlapping replacements are merged. They occur if a service mistakes a part of a placeholder for a
            // value.
            replacements.dedup_by(|next, last| {
                let overlaps = next.range.start < last.range.end;
                if overlaps {
                    last.range.end = last.range.end.max(next.range.end);
                }
                overlaps
            });
        }
        Ok(replacements)
    }

    /// The text for a service, with asterisks in place of the values that are masked or blocked. Byte offsets stay the
    /// same.
    fn hide(&self, text: &str, findings: &[Finding]) -> String {
        let mut hidden = text.to_owned();
        for Finding { range, .. } in
            findings.iter().filter(|one| self.rules[one.rule].action != GuardrailAction::Monitor)
        {
            let range = range.start.min(text.len())..range.end.min(text.len());
            hidden.replace_range(range.clone(), &"*".repeat(range.len()));
        }
        hidden
    }

    fn blocks<'f>(&self, mut findings: impl Iterator<Item = &'f Finding>) -> bool {
        findings.any(|finding| self.rules[finding.rule].action == GuardrailAction::Block)
    }

    fn has_services(&self, phase: Phase) -> bool {
        self.services.is_some() && self.rules_of(phase).any(|(_, rule)| rule.service.is_some())
    }

    fn rules_of(&self, phase: Phase) -> impl Iterator<Item = (usize, &Arc<GuardrailRule>)> {
        self.rules.iter().enumerate().filter(move |(_, rule)| rule.applies_to(phase))
    }

    /// The scanner of each Guardrail, with the index of that Guardrail's first rule in `rules`.
    fn scanners(&self, phase: Phase) -> impl Iterator<Item = (&Arc<Scanner>, usize)> {
        let mut next = 0;
        self.guardrails.iter().filter_map(move |guardrail| {
            let first = next;
            next += guardrail.rules.len();
            Some((guardrail.scanner(phase)?, first))
        })
    }

    /// Records that `rule` has blocked the content, and returns the refusal.
    fn block(&self, rule: &GuardrailRule, phase: Phase, cause: Cause) -> Refusal {
        self.note(rule, phase, Outcome::Blocked);
        GuardrailRefusal::of(&rule.name, phase, cause)
    }

    fn note(&self, rule: &GuardrailRule, phase: Phase, outcome: Outcome) {
        let mut results = self.results.lock().unwrap_or_else(PoisonError::into_inner);
        results.add(&rule.name, phase.name(), outcome.name());
    }

    fn masks(&self) -> MutexGuard<'_, Masks> {
        self.masks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) fn content_type(headers: &HeaderMap) -> &str {
    headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Whether a body's headers show that it cannot be read, so that it need not be collected.
pub(crate) fn is_opaque(headers: &HeaderMap) -> bool {
    let content_type = content_type(headers).to_ascii_lowercase();
    headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity")
        || ["audio/", "image/", "video/", "application/grpc"]
            .iter()
            .any(|start| content_type.starts_with(start))
}
