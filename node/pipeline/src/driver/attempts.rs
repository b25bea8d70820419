//! The attempt loop. It is the only place where a call is sent again, and [`crate::retry`] decides how.

use std::time::Duration;

use crate::retry::Next;
use crate::send::error::AttemptError;
use crate::send::failover::Failover;

/// The max delay before a request is retried at the same backend. Jitter scales it to 50-100%.
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// Something to send: a model call, a part of one, or a Realtime handshake.
pub(super) trait Exchange {
    type Output;

    /// Sends it once, to the current candidate.
    async fn send(&mut self, failover: &Failover<'_>) -> Result<Self::Output, AttemptError>;

    /// Prepares the next request within the same attempt.
    fn amend(&mut self, next: Next, error: AttemptError);

    /// Charges and logs the failed attempt at `candidate`.
    fn end_attempt(&mut self, candidate: usize, error: &AttemptError);
}

/// Sends until a backend responds or nothing is left to try. Returns the last error.
pub(super) async fn run<E: Exchange>(
    exchange: &mut E,
    mut failover: Failover<'_>,
) -> Result<E::Output, AttemptError> {
    loop {
        let error = match exchange.send(&failover).await {
            Ok(output) => return Ok(output),
            Err(error) => error,
        };
        let (candidate, next) = (failover.index, failover.advance(&error));
        if !next.ends_attempt() {
            exchange.amend(next, error);
            continue;
        }
        exchange.end_attempt(candidate, &error);
        let may_repeat = || failover.has_policy() || failover.routed.gateway.retries.spend();
        if next == Next::End || (next == Next::AgainLater && !may_repeat()) {
            return Err(error);
        } else if next == Next::AgainLater {
            Box::pin(tokio::time::sleep(MAX_BACKOFF.mul_f64(0.5 + rand::random::<f64>() / 2.0))).await;
        }
    }
}
