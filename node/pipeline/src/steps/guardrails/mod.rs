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

mod chains;
mod decision;
mod events;
mod reading;
mod restoring;
mod service_call;
mod services;
pub mod trial;

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, header};
use parking_lot::{Mutex, MutexGuard};
use tollgate_api::spans::{self, Format, Kind, Role};
use tollgate_crds::{Guardrail, GuardrailAction, GuardrailRule, Unreadable};
use tollgate_guardrails::{Finding, Masks, Phase, Scanner};
use tollgate_runtime::compute::{Effort, Owner};
use tollgate_telemetry::guardrails::{Outcome, Results};

use crate::refusal::Refusal;
use crate::refusal::guardrail::{Cause, GuardrailRefusal, Location};
pub(crate) use events::EventFilter;
pub(crate) use restoring::{Expected, Vault};
pub(crate) use service_call::Services;

/// Who gets the content that is being checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// A model's provider or another backend, or a ContentLog.
    Backend,
    /// An MCP server. It gets the real values where a rule restores them.
    Tool,
    Client,
}

/// The rules for one call or session, and what they have done so far.
pub(crate) struct Guard {
    pub(crate) guardrails: Vec<Arc<Guardrail>>,
    /// The rules of all Guardrails. A finding has an index into this list.
    rules: Vec<Arc<GuardrailRule>>,
    /// The masked values that are to be restored, with their placeholders.
    pub(crate) masks: Arc<Mutex<Masks>>,
    /// Where the caller's other calls find those values.
    pub(crate) vault: Option<Vault>,
    /// The values of the turn before this one.
    chain: Mutex<chains::Chain>,
    /// Whether the response may have the placeholders of earlier calls.
    pub(crate) expected: Expected,
    /// `None` leaves the external checks out.
    services: Option<Services>,
    /// The names of the rules whose service must not get the caller's content.
    pub(crate) forbidden: Vec<Arc<str>>,
    /// Whether the request's size must not change, as for a part of an upload. A value that would be masked is then
    /// blocked instead.
    pub(crate) has_fixed_size: bool,
    /// Whose queue for compute threads a long scan waits in.
    pub(crate) owner: Owner,
    results: Mutex<Results>,
}

impl Recipient {
    const fn phase(self) -> Phase {
        match self {
            Self::Backend | Self::Tool => Phase::Request,
            Self::Client => Phase::Response,
        }
    }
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
            vault: None,
            chain: Mutex::default(),
            expected: Expected::Never,
            services,
            forbidden: Vec::new(),
            has_fixed_size: false,
            owner: Owner::default(),
            results: Mutex::default(),
        })
    }

    /// Whether the content of this phase must pass [`Guard::inspect`]. A response must also pass if it may have
    /// placeholders to restore.
    pub(crate) fn reads(&self, phase: Phase) -> bool {
        self.has_rules(phase) || (phase == Phase::Response && self.restores_for(Recipient::Client))
    }

    pub(crate) fn has_rules(&self, phase: Phase) -> bool {
        self.rules_of(phase).next().is_some()
    }

    /// Applies the rules of `phase` to each text in `body`. Returns the new body, if anything is masked or restored.
    pub(crate) async fn inspect(
        &self,
        phase: Phase,
        body: &[u8],
        format: Format<'_>,
    ) -> Result<Option<Bytes>, Refusal> {
        let recipient = if phase == Phase::Request { Recipient::Backend } else { Recipient::Client };
        self.inspect_for(recipient, body, format).await
    }

    /// Like [`Guard::inspect`], for any recipient.
    pub(crate) async fn inspect_for(
        &self,
        recipient: Recipient,
        body: &[u8],
        format: Format<'_>,
    ) -> Result<Option<Bytes>, Refusal> {
        let phase = recipient.phase();
        let inherits = recipient == Recipient::Backend && self.inherit_values(body).await;
        if recipient == Recipient::Client {
            self.pass_on_values(body);
        }
        let mut reading =
            self.owner.run_sized(Effort::Scan, body.len(), || self.read(recipient, body, format)).await;
        if reading.has_documents() {
            // A small file can expand to much text.
            Box::pin(self.owner.run(|| self.read_documents(phase, &mut reading))).await;
        }
        self.check_unread(phase, body, &mut reading)?;
        if self.has_services(phase) {
            Box::pin(self.add_service_findings(phase, body, format, &mut reading)).await?;
        }
        let may_restore = self.restores_for(recipient);
        if may_restore {
            let find = || self.missing_values(recipient, reading.texts());
            let missing = self.owner.run_sized(Effort::Parse, body.len(), find).await;
            self.recall(missing).await;
        }

        // The size decides whether the rewrite runs on a compute thread. It is quick if there is nothing to replace.
        let bytes = if reading.has_findings() || may_restore || inherits {
            body.len().max(reading.text_bytes())
        } else {
            0
        };
        let rewrite = || {
            let replacements = self.decide_all(recipient, body, reading)?;
            if replacements.iter().all(Vec::is_empty) {
                return Ok(None);
            }
            // The second pass visits the same texts in the same order, and replaces within them.
            let mut replacements = replacements.into_iter();
            Ok(spans::visit(body, format, &mut |_| replacements.next().unwrap_or_default()).map(Bytes::from))
        };
        self.owner.run_sized(Effort::Scan, bytes, rewrite).await
    }

    /// Handles content that cannot be read and has no place in a body, such as a stream's audio. Fails if a rule blocks
    /// such content, and otherwise records that it went unchecked.
    pub(crate) fn unreadable(&self, phase: Phase, kind: Kind) -> Result<(), Refusal> {
        self.skip(phase, kind, Cause::Unreadable)
    }

    /// Like [`Self::unreadable`], for an upload that exceeds what can be checked.
    pub(crate) fn too_large(&self, kind: Kind) -> Result<(), Refusal> {
        self.skip(Phase::Request, kind, Cause::TooLarge)
    }

    fn skip(&self, phase: Phase, kind: Kind, cause: Cause) -> Result<(), Refusal> {
        for (_, rule) in self.rules_of(phase) {
            if blocks_unread(rule, kind) {
                return Err(self.block(rule, phase, cause, None));
            }
            self.note_unread(rule, phase, cause);
        }
        Ok(())
    }

    fn note_unread(&self, rule: &GuardrailRule, phase: Phase, cause: Cause) {
        self.note(rule, phase, Outcome::Unreadable);
        if cause == Cause::TooLarge {
            self.note(rule, phase, Outcome::TooLarge);
        }
    }

    /// Puts the placeholders back into a response whose values were restored. Returns `None` if nothing was masked.
    pub(crate) fn without_restored(&self, body: &[u8]) -> Option<Vec<u8>> {
        let masks = self.masks();
        if masks.is_empty() { None } else { Some(masks.hide(body)) }
    }

    /// The results since the last call.
    pub(crate) fn take_results(&self) -> Results {
        std::mem::take(&mut self.results.lock())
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

    /// Whether a finding's rule reads texts with this role.
    fn counts(&self, finding: &Finding, role: Role) -> bool {
        self.rules[finding.rule].reads(role)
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
    fn block(&self, rule: &GuardrailRule, phase: Phase, cause: Cause, location: Option<Location>) -> Refusal {
        self.note(rule, phase, Outcome::Blocked);
        GuardrailRefusal::at(&rule.name, phase, cause, location)
    }

    fn note(&self, rule: &GuardrailRule, phase: Phase, outcome: Outcome) {
        let mut results = self.results.lock();
        results.add(&rule.name, phase.name(), outcome.name());
    }

    fn masks(&self) -> MutexGuard<'_, Masks> {
        self.masks.lock()
    }
}

/// Whether a rule refuses content of this kind that it cannot read or mask.
fn blocks_unread(rule: &GuardrailRule, kind: Kind) -> bool {
    match rule.unreadable {
        Unreadable::Allow => false,
        Unreadable::AllowImages => kind != Kind::Image,
        Unreadable::Block => true,
    }
}

pub(crate) fn content_type(headers: &HeaderMap) -> &str {
    headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// What a body is, if its headers show that it cannot be read, so that it need not be collected.
pub(crate) fn opaque_kind(headers: &HeaderMap) -> Option<Kind> {
    let content_type = content_type(headers).to_ascii_lowercase();
    if content_type.starts_with("image/") {
        return Some(Kind::Image);
    }
    let is_opaque = headers.get(header::CONTENT_ENCODING).is_some_and(|encoding| encoding != "identity")
        || ["audio/", "video/", "application/grpc"].iter().any(|start| content_type.starts_with(start));
    is_opaque.then_some(Kind::Unreadable)
}
