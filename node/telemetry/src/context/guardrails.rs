//! The results of guardrail rules for one request and its response. The results never quote any content.
//!
//! A response may still be checked after its request is settled. The checker and the request's context then share a
//! [`PendingCheck`]. The finished context is moved into it, and is recorded with the late results when the last
//! reference to the check is dropped.

use std::sync::Arc;

use http::StatusCode;
use parking_lot::Mutex;
use serde::Serialize;

use super::{EndReason, RequestContext};
use crate::SpanContent;

/// What a rule has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The rule has read everything, and found nothing.
    Passed,
    Masked,
    Blocked,
    /// The rule has found something, and only monitors.
    Flagged,
    /// Some content could not be read.
    Unreadable,
    /// A file exceeds a limit. This accompanies `Unreadable`.
    TooLarge,
    /// The rule has found something in signed thinking or in a document, which cannot be changed.
    Unmasked,
    /// A tool's result was replaced by a notice.
    Withheld,
    /// The placeholders of masked values were replaced by the real values, for an MCP tool.
    Restored,
    /// A response has a placeholder whose value is no longer known.
    Unrestored,
    /// The rule has found nothing, but its external service does not check everything that the rule lists.
    Incomplete,
    /// The rule's service gave no decision.
    Failed,
}

/// One outcome of one rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RuleResult {
    pub rule: Arc<str>,
    pub phase: &'static str,
    pub result: &'static str,
}

/// The distinct results of a request. A rule counts as passed in a phase only if it has no other result there.
#[derive(Debug, Default)]
pub struct Results(Vec<RuleResult>);

/// Delays a request's record until its response has been checked and collected, which can be after it is settled.
#[derive(Default)]
pub struct PendingCheck(Mutex<Pending>);

/// When this is dropped, it completes the context and then drops it, which records the request.
#[derive(Default)]
struct Pending {
    context: Option<Box<RequestContext>>,
    action: Option<Box<dyn FnOnce(bool) + Send>>,
    results: Results,
    refusal: Option<Refused>,
    content: Option<SpanContent>,
}

/// How a Guardrail has ended a response.
pub struct Refused {
    pub reason: &'static str,
    pub message: String,
    /// `None` if the headers had been sent.
    pub status: Option<StatusCode>,
}

impl Outcome {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Masked => "masked",
            Self::Blocked => "blocked",
            Self::Flagged => "flagged",
            Self::Unreadable => "unreadable",
            Self::TooLarge => "too_large",
            Self::Unmasked => "unmasked",
            Self::Withheld => "withheld",
            Self::Restored => "restored",
            Self::Unrestored => "unrestored",
            Self::Incomplete => "incomplete",
            Self::Failed => "failed",
        }
    }
}

impl Results {
    /// Adds a result, unless it is already known. Any other result replaces `passed` for the same rule and phase.
    /// `phase` is `request` or `response`, and `result` is the name of an [`Outcome`].
    pub fn add(&mut self, rule: &Arc<str>, phase: &'static str, result: &'static str) {
        let passed = Outcome::Passed.name();
        let is_same_check = |known: &RuleResult| known.rule == *rule && known.phase == phase;
        let is_redundant =
            self.0.iter().any(|known| is_same_check(known) && (known.result == result || result == passed));
        if is_redundant {
            return;
        }

        self.0.retain(|known| !(is_same_check(known) && known.result == passed));
        self.0.push(RuleResult { rule: Arc::clone(rule), phase, result });
    }

    pub fn extend(&mut self, other: &Self) {
        for RuleResult { rule, phase, result } in other.all() {
            self.add(rule, phase, result);
        }
    }

    pub fn all(&self) -> &[RuleResult] {
        &self.0
    }

    /// Whether a value that a rule has found may have reached the provider, or has come from it.
    pub(crate) fn has_exposed_finding(&self) -> bool {
        self.0.iter().any(|RuleResult { phase, result, .. }| {
            let is_any = |outcomes: &[Outcome]| outcomes.iter().any(|outcome| outcome.name() == *result);
            // Flagged, unmasked and restored values are passed on unchanged. A masked or blocked value has been at the
            // provider only if it was found in the response.
            is_any(&[Outcome::Flagged, Outcome::Unmasked, Outcome::Restored])
                || (*phase == "response" && is_any(&[Outcome::Masked, Outcome::Blocked, Outcome::Withheld]))
        })
    }

    /// A sentence about the rules that only monitor and have found something, if there are any.
    pub(crate) fn flagged(&self) -> Option<String> {
        let flagged = self.0.iter().filter(|one| one.result == Outcome::Flagged.name());
        let all: Vec<_> =
            flagged.map(|one| format!("guardrail rule {} flagged the {}", one.rule, one.phase)).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }
}

impl PendingCheck {
    pub fn add(&self, results: &Results) {
        self.0.lock().results.extend(results);
    }

    pub fn refuse(&self, refusal: Refused) {
        self.0.lock().refusal = Some(refusal);
    }

    /// Changes the prompt and response that are attached to the request's trace span.
    pub fn with_content(&self, change: impl FnOnce(&mut SpanContent)) {
        change(self.0.lock().content.get_or_insert_default());
    }

    /// Runs `action` when the response has passed or failed, and tells it whether the response was refused.
    pub fn when_done(&self, action: impl FnOnce(bool) + Send + 'static) {
        self.0.lock().action = Some(Box::new(action));
    }

    /// Holds a finished request's context until the check is dropped.
    pub(crate) fn keep(&self, context: RequestContext) {
        self.0.lock().context = Some(Box::new(context));
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(action) = self.action.take() {
            action(self.refusal.is_some());
        }
        let Some(context) = &mut self.context else { return };
        context.guardrails.extend(&self.results);
        context.span_content = self.content.take().map(Arc::new);
        if let Some(Refused { reason, message, status }) = self.refusal.take() {
            context.end = EndReason::Refused(reason);
            context.client_message = message;
            context.status = status.unwrap_or(context.status);
        }
    }
}
