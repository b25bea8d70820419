//! Which backends a call has tried, and which it could still try.

use std::sync::atomic::Ordering;

use super::error::AttemptError;
use crate::call::choice::{self, Tried};
use crate::call::plan::Routed;
use crate::call::response::ClientLink;
use crate::refusal::Refusal;
use crate::retry::{Alternatives, Cause, Next, Retries};

/// The max number of attempts after the first, unless a policy overrides it.
const DEFAULT_RETRIES: u32 = 3;

/// The failover state of one call.
pub(crate) struct Failover<'a> {
    pub(crate) routed: Routed<'a>,
    pub(crate) client: &'a ClientLink,
    /// The candidate of the current attempt.
    pub(crate) index: usize,
    tried: Tried,
    retries: Retries,
    /// Whether this is one of several requests within an attempt, which cannot go to another backend on its own.
    is_part: bool,
}

impl<'a> Failover<'a> {
    /// Starts at the candidate `index`, and never goes to those in `skipped`.
    pub(crate) fn new(routed: Routed<'a>, client: &'a ClientLink, index: usize, mut skipped: Tried) -> Self {
        skipped[index] = true;
        Self { routed, client, index, tried: skipped, retries: Retries::default(), is_part: false }
    }

    /// The state for one of several requests within the current attempt.
    pub(crate) fn for_part(&self) -> Self {
        Self { tried: self.tried.clone(), is_part: true, ..*self }
    }

    /// Decides what follows a failure, and goes to that candidate.
    pub(crate) fn advance(&mut self, error: &AttemptError) -> Next {
        let larger_context =
            self.has_context_fallback().then(|| self.choose(&self.without_context_fallbacks()));
        let alternatives = Alternatives {
            max_retries: self.max_retries().filter(|_| !self.is_part),
            has_policy: self.has_policy(),
            may_change_key: !self.routed.plan.affinity.is_bound(),
            backend: self.choose(&self.tried),
            larger_context: larger_context.flatten(),
        };
        let next = self.retries.next(self.cause_of(error), error.remedy, alternatives);
        if let Next::LargerContext(_) = next {
            self.tried = self.without_context_fallbacks();
        }
        if let Next::Backend(index) | Next::LargerContext(index) = next {
            (self.index, self.tried[index]) = (index, true);
        }
        next
    }

    /// Whether a BackendTrafficPolicy says how often or what to retry.
    pub(crate) fn has_policy(&self) -> bool {
        let policy = &self.routed.plan.rule.retry_policy;
        policy.retries.is_some() || policy.statuses.is_some()
    }

    /// A policy's statuses decide about every error response. Envoy treats a timeout like a 504.
    fn cause_of(&self, error: &AttemptError) -> Cause {
        let Some(statuses) = &self.routed.plan.rule.retry_policy.statuses else { return error.cause };
        let is_listed = |status: u16| statuses.iter().any(|range| range.contains(&status));
        if let Refusal::Upstream { status, .. } = &error.refusal {
            error.cause.under_policy(is_listed(status.as_u16()))
        } else if matches!(error.refusal, Refusal::CredentialRejected { .. }) {
            error.cause.under_policy(is_listed(401))
        } else if matches!(error.refusal, Refusal::UpstreamTimeout { .. })
            && error.cause == Cause::Backend
            && is_listed(504)
        {
            Cause::Transient
        } else {
            error.cause
        }
    }

    /// Whether another candidate could take over from the current attempt.
    pub(crate) fn has_fallback(&self) -> bool {
        self.retries.has_more(self.max_retries()) && self.choose(&self.tried).is_some()
    }

    /// Whether a candidate is left that has not been tried.
    pub(crate) fn has_untried(&self) -> bool {
        self.choose(&self.tried).is_some()
    }

    /// Whether the rule has context window fallbacks that are not in use yet.
    pub(crate) fn has_context_fallback(&self) -> bool {
        !self.retries.needs_larger_context
            && self.routed.plan.rule.candidates.iter().any(|candidate| candidate.is_context_fallback)
    }

    /// The candidates to skip once the prompt has exceeded a context window.
    fn without_context_fallbacks(&self) -> Tried {
        self.routed.plan.rule.candidates.iter().map(|candidate| !candidate.is_context_fallback).collect()
    }

    fn choose(&self, tried: &[bool]) -> Option<usize> {
        choice::choose(self.routed.gateway, self.routed.plan, self.routed.call, tried)
    }

    fn max_retries(&self) -> Option<u32> {
        let retries = self.routed.plan.rule.retry_policy.retries.unwrap_or(DEFAULT_RETRIES);
        (!self.client.is_gone.load(Ordering::Relaxed)).then_some(retries)
    }
}
