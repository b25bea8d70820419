//! Why an attempt failed, whether it is charged, and where it may be retried.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use tollgate_ratelimit::Usage;

use crate::billing::AttemptState;
use crate::refusal::Refusal;
use crate::state::limits::RateLimited;
use crate::steps::retry::{Cause, Remedy};

/// A failed attempt.
pub(crate) struct AttemptError {
    pub(crate) refusal: Refusal,
    pub(crate) reported: Option<Box<Reported>>,
    pub(crate) progress: AttemptProgress,
    /// What the failure is attributed to, which decides whether and where the call is retried.
    pub(crate) cause: Cause,
    /// A change that may help at the same backend, such as a smaller output cap.
    pub(crate) remedy: Option<Remedy>,
}

/// What the provider has reported besides the error.
pub(crate) enum Reported {
    /// The usage to charge despite the failure, if some subrequests of a split batch succeeded.
    Usage(Usage),
    /// The meaning of a 429 that no other key can avoid, for the backend's capacity queues.
    RateLimit(RateLimited),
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
    /// A failure of the request itself, which no retry can fix.
    pub(crate) fn permanent(refusal: Refusal) -> Self {
        Self::new(refusal, Cause::Request)
    }

    pub(crate) const fn new(refusal: Refusal, cause: Cause) -> Self {
        Self { refusal, reported: None, progress: AttemptProgress::NotSent, cause, remedy: None }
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

    /// Turns the failure of one request of a split batch into that of the whole attempt. That request has already tried
    /// the other keys and the remedies, so they are not offered again.
    pub(crate) fn of_subrequest(self) -> Self {
        Self {
            cause: if self.cause == Cause::Key { Cause::Backend } else { self.cause },
            remedy: None,
            ..self
        }
    }

    /// Whether the request cannot be translated for the backend, or paid for there.
    pub(crate) const fn is_unfit(&self) -> bool {
        matches!(self.refusal, Refusal::Untranslatable(_) | Refusal::Budget(_))
    }

    /// Whether the deadline of the whole call has passed.
    pub(crate) fn is_past_deadline(&self) -> bool {
        self.cause == Cause::Request && matches!(self.refusal, Refusal::UpstreamTimeout { .. })
    }

    /// Whether the status is one that servers return for an unknown path. OpenAI also returns 404 for a missing object:
    /// "Item with id 'rs_…' not found".
    pub(crate) fn is_unknown_path(&self) -> bool {
        let Refusal::Upstream { status, body, .. } = &self.refusal else { return false };
        matches!(status.as_u16(), 404 | 405 | 501) && memchr::memmem::find(body, b" with id ").is_none()
    }
}
