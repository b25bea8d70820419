//! The attempt loop. It is the only place where a call is sent again, and [`crate::steps::retry`] decides how.
//!
//! An *attempt* has one candidate backend and one reservation. It may send several requests, for example with another
//! API key. The *primaries* are the candidates of the first priority, and the others are *fallbacks*.

use crate::refusal::Refusal;
use crate::steps::retry::{Cause, Next, Role};
use crate::steps::send::error::AttemptError;
use crate::steps::send::failover::Failover;

/// Something to send: a model call, a part of one, or a Realtime handshake.
pub(super) trait Exchange {
    type Output;

    /// Sends it once, to the current candidate.
    async fn send(&mut self, failover: &Failover<'_>) -> Result<Self::Output, AttemptError>;

    /// Prepares the next request within the same attempt.
    fn amend(&mut self, next: Next, error: AttemptError);

    /// Charges and logs the failed attempt at `candidate`.
    fn end_attempt(&mut self, candidate: usize, error: &AttemptError);

    /// Logs `candidate` as the call's backend, because the client gets its error instead of the last one.
    fn report_earlier(&mut self, candidate: usize, error: &AttemptError);
}

/// A failed attempt whose error the client may get.
struct Failure {
    candidate: usize,
    relevance: Relevance,
    error: AttemptError,
}

/// How useful an error is to the client, in ascending order. A fallback's final error must not hide an error that the
/// client would retry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// The request cannot be translated for the backend, or paid for there.
    Unfit,
    /// The client would not retry after this error.
    Final,
    RetryableAtFallback,
    RetryableAtPrimary,
}

/// Sends until a backend responds or nothing is left to try. Returns the last of the most relevant errors.
pub(super) async fn run<E: Exchange>(
    exchange: &mut E,
    mut failover: Failover<'_>,
) -> Result<E::Output, AttemptError> {
    // The failure that the client would get if no further attempt were made.
    let mut earlier: Option<Box<Failure>> = None;
    loop {
        let error = match exchange.send(&failover).await {
            Ok(output) => return Ok(output),
            Err(error) => error,
        };
        let candidate = failover.index;
        let role = failover.role();
        let next = failover.advance(&error);
        if !next.ends_attempt() {
            exchange.amend(next, error);
            continue;
        }
        exchange.end_attempt(candidate, &error);

        let relevance = Relevance::of(&error, role);
        // The client gets this error unless another candidate had a more relevant one.
        let is_conclusive = is_always_reported(&error, role);
        let hides_this_error = |earlier: &Failure| {
            !is_conclusive && earlier.candidate != candidate && earlier.relevance > relevance
        };
        let failure = match earlier {
            Some(earlier) if hides_this_error(&earlier) => earlier,
            _ => Box::new(Failure { candidate, relevance, error }),
        };
        if next == Next::End {
            if failure.candidate != candidate {
                exchange.report_earlier(failure.candidate, &failure.error);
            }
            return Err(failure.error);
        }

        earlier = Some(failure);
        if next.adds_load() {
            Box::pin(tokio::time::sleep(failover.pause())).await;
        }
    }
}

/// Whether `error` replaces any earlier one: the primary finds the request invalid, the deadline has passed, or the
/// node is draining.
fn is_always_reported(error: &AttemptError, role: Role) -> bool {
    let is_invalid = role == Role::Primary && matches!(error.cause, Cause::Request | Cause::ContextOverflow);
    is_invalid || error.is_past_deadline() || matches!(error.refusal, Refusal::Draining)
}

impl Relevance {
    fn of(error: &AttemptError, role: Role) -> Self {
        if error.is_unfit() {
            return Self::Unfit;
        }
        if !error.refusal.is_retryable() {
            return Self::Final;
        }
        match role {
            Role::Fallback => Self::RetryableAtFallback,
            Role::Primary => Self::RetryableAtPrimary,
        }
    }
}
