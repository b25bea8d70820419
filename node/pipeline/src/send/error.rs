//! Why an attempt failed, whether it is charged, and where it may be retried.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use tollgate_api::exchange::Additions;
use tollgate_ratelimit::Usage;

use crate::billing::AttemptState;
use crate::refusal::Refusal;

/// A failed attempt.
pub(crate) struct AttemptError {
    pub(crate) refusal: Refusal,
    /// The usage to charge despite the failure, if some parts of a split batch succeeded.
    pub(crate) spent: Option<Box<Usage>>,
    pub(crate) progress: AttemptProgress,
    /// The fields that the gateway added and the backend rejected.
    pub(crate) rejected_fields: Additions,
    /// The gateway's output cap, if the backend rejected it as too high.
    pub(crate) rejected_cap: Option<u64>,
    pub(crate) retry: RetryDecision,
}

/// How far a failed attempt got, which decides whether it is charged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttemptProgress {
    NotSent,
    /// The backend returned an error.
    Rejected,
    /// The backend received the request and may have processed all of it.
    Started,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// Do not retry: the request is invalid or its deadline has passed.
    Never,
    /// Retry at a context window fallback: the prompt is too long for this model.
    WithLargerContext,
    /// Retry the same backend immediately with another API key.
    WithAnotherKey,
    /// Retry the same backend immediately, because it did not read the request.
    OnAnotherConnection,
    /// Retry only at another backend, for example after a rate limit or a timeout.
    OtherBackend,
    /// Retry at another backend, or at the same one after a backoff.
    AnyBackend,
}

impl From<AttemptProgress> for AttemptState {
    fn from(progress: AttemptProgress) -> Self {
        match progress {
            AttemptProgress::NotSent => Self::NotStarted,
            AttemptProgress::Rejected => Self::Rejected,
            AttemptProgress::Started => Self::Started { at: Instant::now(), ended: None },
        }
    }
}

impl AttemptError {
    pub(crate) fn permanent(refusal: Refusal) -> Self {
        Self::new(refusal, RetryDecision::Never)
    }

    pub(crate) const fn new(refusal: Refusal, retry: RetryDecision) -> Self {
        Self {
            refusal,
            spent: None,
            progress: AttemptProgress::NotSent,
            rejected_fields: Additions::NONE,
            rejected_cap: None,
            retry,
        }
    }

    /// Marks the attempt as started if the request was sent.
    pub(crate) fn started_if_sent(self, was_sent: &AtomicBool) -> Self {
        let progress = if was_sent.load(Ordering::Relaxed) {
            AttemptProgress::Started
        } else {
            AttemptProgress::NotSent
        };
        Self { progress, ..self }
    }

    /// Marks the attempt as started, because the backend had begun to respond.
    pub(crate) fn mid_response(self) -> Self {
        Self { progress: AttemptProgress::Started, ..self }
    }

    /// Whether the status is one that servers return for an unknown path. OpenAI also returns 404 for a missing object:
    /// "Item with id 'rs_…' not found".
    pub(crate) fn is_unknown_path(&self) -> bool {
        let Refusal::Upstream { status, body, .. } = &self.refusal else { return false };
        matches!(status.as_u16(), 404 | 405 | 501) && memchr::memmem::find(body, b" with id ").is_none()
    }
}
