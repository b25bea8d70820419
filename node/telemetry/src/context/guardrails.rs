//! What the rules of Guardrails have done with a request and its response. It never has any content.

use std::sync::{Arc, Mutex, PoisonError};

use http::StatusCode;
use serde::Serialize;

use super::{EndReason, RequestContext};
use crate::SpanContent;

/// What a rule has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has read everything, and found nothing.
    Passed,
    Masked,
    Blocked,
    /// It has found something, and only monitors.
    Flagged,
    /// Some content could not be read.
    Unreadable,
    /// It has found something in signed thinking, which cannot be changed.
    Unmasked,
    /// Its service gave no decision.
    Failed,
}

/// One outcome of one rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RuleResult {
    pub rule: Arc<str>,
    pub phase: &'static str,
    pub result: &'static str,
}

/// Distinct results. A rule has passed only if nothing else is known about it.
#[derive(Debug, Default)]
pub struct Results(Vec<RuleResult>);

/// Delays a request's record until its response has been checked and collected, which can be after it is settled.
#[derive(Default)]
pub struct PendingCheck(Mutex<Pending>);

#[derive(Default)]
struct Pending {
    context: Option<Box<RequestContext>>,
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
            Self::Unmasked => "unmasked",
            Self::Failed => "failed",
        }
    }
}

impl Results {
    pub fn add(&mut self, rule: &Arc<str>, phase: &'static str, result: &'static str) {
        let passed = Outcome::Passed.name();
        let is_same = |known: &RuleResult| (&known.rule, known.phase) == (rule, phase);
        if !self.0.iter().any(|known| is_same(known) && [known.result, passed].contains(&result)) {
            self.0.retain(|known| !(is_same(known) && known.result == passed));
            self.0.push(RuleResult { rule: Arc::clone(rule), phase, result });
        }
    }

    pub fn extend(&mut self, other: &Self) {
        other.0.iter().for_each(|one| self.add(&one.rule, one.phase, one.result));
    }

    pub fn all(&self) -> &[RuleResult] {
        &self.0
    }

    /// Whether a value that a rule has found may have reached the provider, or has come from it.
    pub(crate) fn has_exposed_finding(&self) -> bool {
        self.0.iter().any(|RuleResult { phase, result, .. }| {
            let is_any = |outcomes: &[Outcome]| outcomes.iter().any(|outcome| outcome.name() == *result);
            is_any(&[Outcome::Flagged, Outcome::Unmasked])
                || *phase == "response" && is_any(&[Outcome::Masked, Outcome::Blocked])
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner).results.extend(results);
    }

    pub fn refuse(&self, refusal: Refused) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).refusal = Some(refusal);
    }

    /// Changes the content of the request's span.
    pub fn with_content(&self, change: impl FnOnce(&mut SpanContent)) {
        change(self.0.lock().unwrap_or_else(PoisonError::into_inner).content.get_or_insert_default());
    }

    pub(crate) fn keep(&self, context: RequestContext) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).context = Some(Box::new(context));
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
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
