//! Decides what follows a failed attempt: another address, API, field, key or backend, or the end. It is pure: the
//! driver's attempt loop supplies the facts and acts on the result.
//!
//! A rule's primaries are its backends of the first priority, and the others are fallbacks. Adding a fallback never
//! costs a primary its retry: that retry is only *deferred* until the other backends have failed.
//!
//! A *candidate* is one of the rule's backends. An *attempt* has one candidate and one reservation, and may send
//! several requests. A *policy* is a retry policy that the operator has configured. The node's *retry budget* limits
//! retries that add load to a failing backend, and has nothing to do with quota. A *context window fallback* is a
//! backend for prompts that are too long for the others.
//!
//! For example, without a policy: a primary fails with a transient error, so its retry is deferred and a fallback is
//! tried. If the fallback fails too, the call returns to the primary after a backoff, and then to the fallback.

use tollgate_api::exchange::Additions;
use tollgate_api::exchange::carried_state::Fingerprint;

/// The max number of API keys that are tried at one backend when keys are rejected or rate limited.
const MAX_KEYS: u32 = 8;
/// The max number of retries after a backend rejects fields that the gateway added or may leave out. OpenAI names one field
/// in each error.
const MAX_FIELD_RETRIES: u32 = 8;
/// If a backend rejects the max output length that the gateway has set (its *cap*), the cap is halved. A cap at or
/// below this is not halved again.
const MIN_CAP: u64 = 1_024;
/// A halved cap is at most this high.
const MAX_CAP: u64 = 65_536;

/// What a failure is attributed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The request is invalid, or its deadline has passed.
    Request,
    /// The prompt is too long for this model.
    ContextOverflow,
    /// The API key is rejected or rate limited, and the backend has another.
    Key,
    /// Like `Key`, but reported within a 200 response, which may have been charged.
    KeyInResponse,
    /// This backend cannot serve the request for now, for example after a rate limit or a timeout.
    Backend,
    /// The provider's rate limit is reached, and the backend has a queue in which the request can wait for it.
    Throttled,
    /// The backend has no capacity now, and the rule prefers another to waiting. Nothing was sent.
    Spilled,
    /// While the request waited for this backend's capacity, it got a turn at [`Retries::origin`]. Nothing was sent.
    Returned,
    /// The request cannot be translated for this backend, or paid for there. Nothing was sent.
    Unfit,
    /// The response headers or the first output missed a timeout that applies while another backend is left to try.
    Slow,
    /// The same backend may succeed later.
    Transient,
}

/// A change to the request that may help at the same backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// The backend has another address.
    Address,
    /// The backend does not serve the path, and the request can be translated to Chat Completions.
    ChatApi,
    /// The backend rejected this output cap of the gateway's as too high.
    SmallerCap(u64),
    /// The gateway's output cap does not fit the provider's rate limit, but this one does.
    FittingCap(u64),
    /// The backend rejected these fields, which the gateway added or may leave out.
    FewerFields(Additions),
    /// The backend rejected the state that the conversation carries, so this and the earlier state is left out.
    LessState(Fingerprint),
}

/// A candidate's place in its rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    Fallback,
}

/// The options that the call has left.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Alternatives {
    /// The candidate that has failed.
    pub(crate) current: usize,
    pub(crate) role: Role,
    /// A candidate that was passed over for its health: a primary, unless one has been tried, or a fallback as the last resort.
    pub(crate) avoided: Option<usize>,
    /// False if the node's retry budget is exhausted.
    pub(crate) may_add_load: bool,
    /// The max number of attempts after the first. `None` forbids a new attempt: the client is gone, the deadline has
    /// passed, or the failed request is only one part of an attempt.
    pub(crate) max_retries: Option<u32>,
    /// Whether a policy sets `max_retries`. If so, all of them may be used, but never more.
    pub(crate) has_policy: bool,
    /// False if the call uses stored objects, such as files, that only the current API key can reach.
    pub(crate) may_change_key: bool,
    /// Whether the failure may be that of one address, and the candidate has another one that is ready.
    pub(crate) has_other_address: bool,
    /// The best candidate that has not been tried.
    pub(crate) backend: Option<usize>,
    /// The best context window fallback. `None` if the call has already moved to those fallbacks.
    pub(crate) larger_context: Option<usize>,
}

/// The next thing to try. The first five variants stay within the current attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Address,
    ChatApi,
    /// The same request with this smaller cap.
    Cap(u64),
    FewerFields,
    Key,
    /// A new attempt at the same backend, at once.
    Again,
    /// A new attempt after a backoff. It adds to the backend's load, so a policy or the node's retry budget must allow
    /// it.
    AgainLater,
    /// A new attempt at this other candidate.
    Backend(usize),
    /// A new attempt at this context window fallback.
    LargerContext(usize),
    /// A return to this earlier candidate, whose `Again` was deferred.
    Back(usize),
    /// A return to this earlier candidate, whose `AgainLater` was deferred.
    BackLater(usize),
    End,
}

/// What a call has tried so far.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Retries {
    /// The attempts after the first. An attempt has one backend and one reservation.
    attempts: u32,
    /// How often the API key was changed within this attempt.
    keys: u32,
    /// The retries with fewer fields with this key.
    fields: u32,
    /// The retry that an earlier candidate gave up so that others could be tried first.
    deferred: Option<Next>,
    /// Whether a primary has been granted the retry after a transient failure.
    has_retried_primary: bool,
    /// Whether a fallback has been granted the retry after a transient failure.
    has_retried_fallback: bool,
    /// Whether `deferred` is a primary's, which may exceed the max number of attempts.
    is_primary_deferred: bool,
    /// Whether the candidate of `deferred` lacked only capacity.
    is_deferred_for_capacity: bool,
    /// The prompt exceeded a context window, so only context window fallbacks are eligible.
    pub(crate) needs_larger_context: bool,
}

impl Cause {
    /// The cause of an error response under a retry policy. `is_listed` tells whether the policy retries its status. A
    /// listed status is retried, and any other counts as the request's fault. Causes with a remedy of their own stay as
    /// they are.
    pub(crate) const fn under_policy(self, is_listed: bool) -> Self {
        match self {
            Self::Throttled if is_listed => self,
            Self::Request | Self::Backend | Self::Transient | Self::Throttled => {
                if is_listed {
                    Self::Transient
                } else {
                    Self::Request
                }
            }
            Self::ContextOverflow
            | Self::Key
            | Self::KeyInResponse
            | Self::Spilled
            | Self::Returned
            | Self::Unfit
            | Self::Slow => self,
        }
    }

    /// Whether the backend was skipped, which does not count as an attempt.
    const fn is_skip(self) -> bool {
        matches!(self, Self::Spilled | Self::Returned | Self::Unfit)
    }

    /// Whether the request could have waited in the backend's capacity queue.
    const fn is_lack_of_capacity(self) -> bool {
        matches!(self, Self::Throttled | Self::Spilled | Self::Returned)
    }
}

impl Remedy {
    /// Whether an output cap is high enough to be halved.
    pub(crate) const fn can_halve(cap: u64) -> bool {
        cap > MIN_CAP
    }
}

impl Next {
    /// Whether this repeats an attempt at a failing backend, after a backoff.
    pub(crate) const fn adds_load(self) -> bool {
        matches!(self, Self::AgainLater | Self::BackLater(_))
    }

    /// The candidate to change to, if any.
    pub(crate) const fn candidate(self) -> Option<usize> {
        match self {
            Self::Backend(index)
            | Self::LargerContext(index)
            | Self::Back(index)
            | Self::BackLater(index) => Some(index),
            Self::Address
            | Self::ChatApi
            | Self::Cap(_)
            | Self::FewerFields
            | Self::Key
            | Self::Again
            | Self::AgainLater
            | Self::End => None,
        }
    }

    /// Whether the attempt is over, so that it is charged and logged.
    pub(crate) const fn ends_attempt(self) -> bool {
        match self {
            Self::Address | Self::ChatApi | Self::Cap(_) | Self::FewerFields | Self::Key => false,
            Self::Again
            | Self::AgainLater
            | Self::Backend(_)
            | Self::LargerContext(_)
            | Self::Back(_)
            | Self::BackLater(_)
            | Self::End => true,
        }
    }
}

impl Retries {
    pub(crate) const fn is_first_attempt(&self) -> bool {
        self.attempts == 0
    }

    /// Whether another attempt is allowed.
    pub(crate) fn has_more(&self, max_retries: Option<u32>) -> bool {
        max_retries.is_some_and(|max| self.attempts < max)
    }

    /// The earlier candidate that the call has left for lack of capacity, and to which it may return. The call may
    /// fail there, so it returns only if an attempt would then be left for the current candidate.
    pub(crate) fn origin(&self, max_retries: Option<u32>) -> Option<usize> {
        if self.is_deferred_for_capacity && self.has_more(max_retries) {
            self.deferred?.candidate()
        } else {
            None
        }
    }

    /// Decides what follows a failure, and updates the counts and the deferred retry accordingly.
    pub(crate) fn next(&mut self, cause: Cause, remedy: Option<Remedy>, alternatives: Alternatives) -> Next {
        let next = self.decide(cause, remedy, alternatives);
        if next.ends_attempt() {
            self.defer_retry(cause, next, alternatives);
        }
        // A new attempt resets the counts of keys and fields. The context window fallbacks start with a fresh count of
        // attempts.
        *self = match next {
            Next::Address | Next::ChatApi | Next::Cap(_) | Next::End => *self,
            Next::Backend(_) | Next::Back(_) | Next::BackLater(_) if cause.is_skip() => *self,
            Next::FewerFields => Self { fields: self.fields + 1, ..*self },
            Next::Key => Self { keys: self.keys + 1, fields: 0, ..*self },
            Next::Again | Next::AgainLater | Next::Backend(_) | Next::Back(_) | Next::BackLater(_) => {
                Self { attempts: self.attempts + 1, keys: 0, fields: 0, ..*self }
            }
            Next::LargerContext(_) => {
                Self { needs_larger_context: true, attempts: 0, keys: 0, fields: 0, ..*self }
            }
        };
        next
    }

    /// Prefers a remedy within the current attempt, then another API key, and then a new attempt.
    fn decide(&self, cause: Cause, remedy: Option<Remedy>, alternatives: Alternatives) -> Next {
        match remedy {
            Some(Remedy::Address) if cause == Cause::Transient => return Next::Address,
            Some(Remedy::ChatApi) => return Next::ChatApi,
            Some(Remedy::SmallerCap(cap)) if Remedy::can_halve(cap) => {
                return Next::Cap((cap / 2).min(MAX_CAP));
            }
            Some(Remedy::FittingCap(cap)) => return Next::Cap(cap),
            Some(Remedy::FewerFields(_) | Remedy::LessState(_)) if self.fields < MAX_FIELD_RETRIES => {
                return Next::FewerFields;
            }
            Some(Remedy::Address | Remedy::SmallerCap(_) | Remedy::FewerFields(_) | Remedy::LessState(_))
            | None => {}
        }
        if cause == Cause::Key && alternatives.may_change_key && self.keys + 1 < MAX_KEYS {
            return Next::Key;
        }
        if alternatives.max_retries.is_none() {
            return Next::End;
        }
        self.next_attempt(cause, alternatives).unwrap_or(Next::End)
    }

    /// Chooses the backend for a new attempt, or returns `None` if the call ends.
    fn next_attempt(&self, cause: Cause, alternatives: Alternatives) -> Option<Next> {
        let Alternatives { max_retries, has_policy, role, .. } = alternatives;
        // The call got a turn at the candidate that it had left, so it goes back there.
        if cause == Cause::Returned {
            return self.deferred;
        }
        let is_first_overflow = cause == Cause::ContextOverflow && !self.needs_larger_context;
        if is_first_overflow && let Some(index) = alternatives.larger_context {
            return Some(Next::LargerContext(index));
        }
        // If a primary rejects the request, the call ends. A fallback's rejection does not end it, because a fallback
        // may refuse what a primary accepts.
        let is_rejected = cause == Cause::Request || is_first_overflow;
        if is_rejected && role == Role::Primary {
            return None;
        }
        let has_more = self.has_more(max_retries) || cause.is_skip();
        if has_more && let Some(next) = self.retry_before_failover(cause, alternatives) {
            return Some(next);
        }

        // There are four options: a candidate that was not tried, one that was avoided for its health, the
        // deferred retry of an earlier candidate, and a retry of the current one.
        let untried = alternatives.backend.map(Next::Backend);
        let avoided = alternatives.avoided.map(Next::Backend);
        let may_return = has_more || self.is_primary_deferred;
        let deferred =
            self.deferred.filter(|next| may_return && (alternatives.may_add_load || !next.adds_load()));
        let retry = self.retry(cause, alternatives);
        if has_policy {
            // A policy says which errors fail over, and its maximum is never exceeded.
            if !has_more {
                return None;
            }
            let untried = if is_rejected { None } else { untried };
            untried.or(avoided).or(deferred).or(retry)
        } else {
            // The max limits only new candidates. A primary still gets the attempt that it would have had without
            // fallbacks.
            let untried = if has_more { untried } else { None };
            untried.or(deferred).or(retry).or(avoided)
        }
    }

    /// The retry at the same backend that is preferred to other candidates, because it uses another key or address.
    /// Only the call's first attempt gets one.
    fn retry_before_failover(&self, cause: Cause, alternatives: Alternatives) -> Option<Next> {
        if !self.is_first_attempt() {
            return None;
        }
        // Another key will probably succeed. This takes a new attempt, because the failed one may have been charged.
        if cause == Cause::KeyInResponse {
            return Some(Next::Again);
        }

        // Another address is as good as the first, but trying it must not use up a fallback's only attempt.
        let max_retries = alternatives.max_retries;
        let has_fallback = alternatives.backend.is_some() || self.origin(max_retries).is_some();
        let leaves_an_attempt = !has_fallback || max_retries > Some(1);
        if !alternatives.has_other_address || !leaves_an_attempt {
            return None;
        }
        if cause == Cause::Transient {
            alternatives.may_add_load.then_some(Next::AgainLater)
        } else {
            Some(Next::Again)
        }
    }

    /// The retry that the current candidate would get if there were no other candidate.
    fn retry(&self, cause: Cause, alternatives: Alternatives) -> Option<Next> {
        // A request that has spilled over was not sent, so waiting after all is no retry.
        if !self.has_more(alternatives.max_retries) && !matches!(cause, Cause::Spilled | Cause::Returned) {
            return None;
        }
        // These attempts ended only to wait in a queue or to try another backend, so they need no backoff.
        if cause.is_lack_of_capacity() || cause == Cause::Slow {
            return Some(Next::Again);
        }
        // Without a policy, a transient failure is retried once for all primaries together, and once for all
        // fallbacks.
        let is_first = match alternatives.role {
            Role::Primary => !self.has_retried_primary,
            Role::Fallback => !self.has_retried_fallback,
        };
        let is_allowed = alternatives.has_policy || (is_first && alternatives.may_add_load);
        (cause == Cause::Transient && is_allowed).then_some(Next::AgainLater)
    }

    /// Remembers the current candidate's retry if `next` moves to another candidate. Only one retry is remembered, and
    /// a primary's replaces any other.
    fn defer_retry(&mut self, cause: Cause, next: Next, alternatives: Alternatives) {
        let Alternatives { current, role, .. } = alternatives;
        // The deferred retry is being used now.
        if self.deferred == Some(next) {
            self.deferred = None;
        }
        let Some(retry) = self.retry(cause, alternatives) else { return };
        self.has_retried_primary |= role == Role::Primary && retry.adds_load();
        self.has_retried_fallback |= role == Role::Fallback && retry.adds_load();
        if next.candidate().is_some() && (role == Role::Primary || self.deferred.is_none()) {
            self.is_primary_deferred = role == Role::Primary;
            self.is_deferred_for_capacity = cause.is_lack_of_capacity();
            self.deferred =
                Some(if retry.adds_load() { Next::BackLater(current) } else { Next::Back(current) });
        }
    }
}

#[cfg(test)]
#[path = "retry_test.rs"]
mod tests;
