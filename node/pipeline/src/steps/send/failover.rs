//! Which backends a call has tried, and which it could still try.
//!
//! A *candidate* is one of the backends in the call's route rule. The *primaries* are those of the first priority.
//! `retry` makes the decisions, and this file supplies its facts.
//!
//! A *context window fallback* is a candidate for prompts that are too long for the others. `Tried` has one flag per
//! candidate, and the functions of `choice` pass over those that are set.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tollgate_routing::picker::Readiness;
use tollgate_upstream::retry::parse_retry_after;

use super::back_off::Pauses;
use super::error::{AttemptError, AttemptProgress};
use crate::call::choice::{self, Tried};
use crate::call::plan::Routed;
use crate::call::preference;
use crate::call::response::ClientLink;
use crate::refusal::Refusal;
use crate::steps::retry::{Alternatives, Cause, Next, Retries, Role};

/// The max number of attempts after the first, unless a policy overrides it.
const DEFAULT_RETRIES: u32 = 3;

/// The failover state of one call.
pub(crate) struct Failover<'a> {
    pub(crate) routed: Routed<'a>,
    pub(crate) client: &'a ClientLink,
    /// The candidate of the current attempt.
    pub(crate) index: usize,
    tried: Tried,
    /// The candidates that were really tried, once the call has returned to an earlier one.
    tried_before_return: Option<Tried>,
    /// How often the call has moved to a new candidate.
    moves: u32,
    /// Whether a fallback has been left for later because of its health. It keeps its turn if it recovers meanwhile.
    has_passed_over: bool,
    retries: Retries,
    /// The candidates that are not primaries of this call.
    fallbacks: Tried,
    /// A primary that was avoided for its health, unless a primary has been tried since.
    avoided_primary: Option<usize>,
    /// Whether this is one of several requests within an attempt, which cannot go to another backend on its own.
    is_subrequest: bool,
    deadline: Option<Instant>,
    pauses: Pauses,
    /// The number of failures so far.
    failures: usize,
}

impl<'a> Failover<'a> {
    /// Starts at the candidate `index`, and never goes to those in `skipped`.
    pub(crate) fn new(routed: Routed<'a>, client: &'a ClientLink, index: usize, mut skipped: Tried) -> Self {
        let fallbacks = choice::fallbacks(routed.plan, &skipped);
        // If the call starts at a fallback, remember a primary that it passed over. `choose_any` skips the candidates
        // that are set in `fallbacks`, and ignores health.
        let avoided_primary =
            if fallbacks[index] { choice::choose_any(routed.plan, &fallbacks) } else { None };
        skipped[index] = true;
        Self {
            routed,
            client,
            index,
            tried: skipped,
            tried_before_return: None,
            moves: 0,
            has_passed_over: false,
            retries: Retries::default(),
            fallbacks,
            avoided_primary,
            is_subrequest: false,
            deadline: None,
            pauses: Pauses::new(routed.plan.rule.retry_policy.back_off),
            failures: 0,
        }
    }

    /// Keeps the attempts, and the pauses between them, within the deadline of the entire call.
    pub(crate) const fn with_deadline(mut self, deadline: Option<Instant>) -> Self {
        self.deadline = deadline;
        self.pauses.deadline = deadline;
        self
    }

    /// The deadline of the entire call.
    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// The pause before a retry at the current candidate.
    pub(crate) fn pause(&mut self) -> Duration {
        self.pauses.next(self.index, rand::random(), Instant::now())
    }

    /// The state for one of several requests within the current attempt.
    pub(crate) fn for_subrequest(&self) -> Self {
        Self {
            tried: self.tried.clone(),
            tried_before_return: None,
            fallbacks: self.fallbacks.clone(),
            is_subrequest: true,
            pauses: Pauses::default(),
            ..*self
        }
    }

    /// Decides what follows a failure, and goes to that candidate.
    pub(crate) fn advance(&mut self, error: &AttemptError) -> Next {
        let larger_context =
            if self.has_context_fallback() { self.choose(&self.without_context_fallbacks()) } else { None };
        if self.role() == Role::Primary {
            self.avoided_primary = None;
        }
        let may_retry = !self.is_subrequest && !error.is_past_deadline();
        let cause = self.heed_retry_after(self.cause_of(error), error);
        let untried = self.choose(&self.tried);
        // An *impaired* backend is slow or cuts its streams. Retrying after a transient error is more promising, so
        // such a backend is offered only as `avoided`.
        let impaired = untried.filter(|index| cause == Cause::Transient && self.is_impaired(*index));
        let passed_over = impaired.or_else(|| self.last_resort(cause));
        self.has_passed_over |= passed_over.is_some();
        let alternatives = Alternatives {
            current: self.index,
            role: self.role(),
            avoided: self.avoided_primary.or(passed_over),
            may_add_load: true,
            max_retries: if may_retry { self.max_retries() } else { None },
            has_policy: self.has_policy(),
            may_change_key: !self.routed.plan.affinity.is_bound(),
            has_other_address: self.may_succeed_at_other_address(cause, error),
            backend: if impaired.is_some() { None } else { untried },
            larger_context,
        };
        let before = self.retries;
        let mut next = self.retries.next(cause, error.remedy, alternatives);
        if next.adds_load() && !self.has_policy() && !self.routed.gateway.retries.spend() {
            // The node's retry budget is exhausted, so the decision is made again without that option.
            self.retries = before;
            next =
                self.retries.next(cause, error.remedy, Alternatives { may_add_load: false, ..alternatives });
        }

        // After `LargerContext`, only context window fallbacks are left. `Back` and `BackLater` return to an earlier
        // candidate, whose retry was deferred until the others had failed.
        if let Next::LargerContext(_) = next {
            self.tried = self.without_context_fallbacks();
            self.tried_before_return = None;
        } else if let Next::Back(_) | Next::BackLater(_) = next {
            // With all candidates marked as tried, this one has no fallback. So it waits for capacity instead of
            // spilling over, and the early timeouts do not apply.
            self.tried_before_return.get_or_insert_with(|| self.tried.clone());
            self.tried.fill(true);
        }
        self.moves += u32::from(matches!(next, Next::Backend(_)));
        if let Some(index) = next.candidate() {
            self.index = index;
            if let Some(tried) = &mut self.tried_before_return {
                tried[index] = true;
            }
            self.tried[index] = true;
        }
        next
    }

    /// An untried candidate that was passed over for its health, which may have recovered since. A call goes to no more
    /// backends this way than its retries allow.
    fn last_resort(&self, cause: Cause) -> Option<usize> {
        if cause != Cause::Transient || self.has_policy() || self.max_retries()? <= self.moves {
            return None;
        }
        let Routed { gateway, plan, call } = self.routed;
        let index = choice::choose_any(plan, self.tried_before_return.as_ref().unwrap_or(&self.tried))?;
        let readiness = choice::readiness(plan, &plan.rule.candidates[index], call, gateway.elapsed_ms());
        let is_avoided = self.has_passed_over || readiness >= Readiness::Impaired;
        (is_avoided && readiness != Readiness::Paused).then_some(index)
    }

    /// The role of the current candidate.
    pub(crate) fn role(&self) -> Role {
        if self.fallbacks[self.index] { Role::Fallback } else { Role::Primary }
    }

    /// Whether a BackendTrafficPolicy says how often or what to retry.
    fn has_policy(&self) -> bool {
        let policy = &self.routed.plan.rule.retry_policy;
        policy.retries.is_some() || policy.statuses.is_some()
    }

    /// Adjusts the cause of a failure to the rule's retry policy. If the policy lists statuses, they decide about every
    /// error response. A timeout counts as a 504, as in Envoy.
    fn cause_of(&self, error: &AttemptError) -> Cause {
        let policy = &self.routed.plan.rule.retry_policy;
        if error.cause == Cause::Backend && error.is_unfit() {
            return Cause::Unfit;
        }
        // `headers_timeout` is the shorter timeout that applies only while another backend is left to try.
        if let Refusal::UpstreamTimeout { timeout, .. } = error.refusal
            && Some(timeout) == policy.headers_timeout
        {
            return Cause::Slow;
        }
        let Some(statuses) = &policy.statuses else { return error.cause };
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

    /// Notes the `Retry-After` of a failure that could be retried at the same backend. If that is too long to wait for,
    /// only other backends are left.
    fn heed_retry_after(&mut self, cause: Cause, error: &AttemptError) -> Cause {
        self.failures += 1;
        let Refusal::Upstream { headers, .. } = &error.refusal else { return cause };
        // The retry goes to another of the backend's addresses, if one is left.
        let has_other_address =
            self.routed.plan.rule.candidates[self.index].backend.endpoints.len() > self.failures;
        if cause == Cause::Transient
            && !has_other_address
            && let Some(retry_after) = parse_retry_after(headers)
            && !self.pauses.record(self.index, retry_after, Instant::now())
        {
            return Cause::Backend;
        }
        cause
    }

    /// Whether the failure may concern only one address of the backend, and another address is ready.
    fn may_succeed_at_other_address(&self, cause: Cause, error: &AttemptError) -> bool {
        let status =
            if let Refusal::Upstream { status, .. } = &error.refusal { Some(status.as_u16()) } else { None };
        let may_be_one_address = match cause {
            // A request that could not be sent has tried all addresses.
            Cause::Transient => error.progress != AttemptProgress::NotSent,
            Cause::Slow => true,
            Cause::Backend if !self.has_policy() => {
                matches!(status, Some(404 | 429)) || matches!(error.refusal, Refusal::UpstreamTimeout { .. })
            }
            Cause::Request
            | Cause::ContextOverflow
            | Cause::Key
            | Cause::KeyInResponse
            | Cause::Backend
            | Cause::Throttled
            | Cause::Spilled
            | Cause::Returned
            | Cause::Unfit => false,
        };
        // A 429 has paused the current address.
        let is_paused = status == Some(429);
        may_be_one_address && self.has_other_address(is_paused)
    }

    /// Whether another of the current candidate's addresses could take over. `is_paused` says that the address of the
    /// current attempt is no longer among the ready ones.
    pub(crate) fn has_other_address(&self, is_paused: bool) -> bool {
        let Routed { gateway, plan, call } = self.routed;
        let candidate = &plan.rule.candidates[self.index];
        let Some(upstream) = plan.config.upstream(candidate).filter(|upstream| !upstream.is_pool()) else {
            return false;
        };
        let name = preference::health_name(plan, call, candidate);
        let request = preference::health_request(plan, call, &name);
        // Unless it is paused, the current address is one of the ready ones.
        let min_ready = if is_paused { 1 } else { 2 };
        candidate.backend.endpoints.len() > 1
            && self.retries.is_first_attempt()
            && self.retries.has_more(self.max_retries())
            && upstream.count_ready(&request, gateway.elapsed_ms()) >= min_ready
    }

    fn is_impaired(&self, index: usize) -> bool {
        let Routed { gateway, plan, call } = self.routed;
        choice::readiness(plan, &plan.rule.candidates[index], call, gateway.elapsed_ms())
            == Readiness::Impaired
    }

    /// Whether another candidate could take over from the current attempt. An impaired one does not count, because it
    /// would be slow too.
    pub(crate) fn has_fallback(&self) -> bool {
        self.retries.has_more(self.max_retries())
            && self.choose(&self.tried).is_some_and(|index| !self.is_impaired(index))
    }

    /// Whether a candidate is left that has not been tried.
    pub(crate) fn has_untried(&self) -> bool {
        self.choose(&self.tried).is_some()
    }

    /// The earlier candidate that the call has left for lack of capacity, and to which it may return.
    pub(crate) fn origin(&self) -> Option<usize> {
        self.retries.origin(self.max_retries())
    }

    /// Whether the rule has context window fallbacks that are not in use yet.
    pub(crate) fn has_context_fallback(&self) -> bool {
        !self.retries.needs_larger_context
            && self.routed.plan.rule.candidates.iter().any(|candidate| candidate.is_context_fallback)
    }

    /// The candidates to skip once the prompt has exceeded a context window: all except the context window fallbacks.
    fn without_context_fallbacks(&self) -> Tried {
        self.routed.plan.rule.candidates.iter().map(|candidate| !candidate.is_context_fallback).collect()
    }

    fn choose(&self, tried: &[bool]) -> Option<usize> {
        choice::choose(self.routed.gateway, self.routed.plan, self.routed.call, tried)
    }

    /// `None` if the client has disconnected, which forbids any further attempt.
    fn max_retries(&self) -> Option<u32> {
        let retries = self.routed.plan.rule.retry_policy.retries.unwrap_or(DEFAULT_RETRIES);
        (!self.client.is_gone.load(Ordering::Relaxed)).then_some(retries)
    }
}
