//! A property of the quota simulator: a streamed response is charged for every token that the provider generated,
//! including those after a cancellation.
//!
//! A stream's reservation is extended as its tokens arrive, and must cover the charge. It may lag only by the tokens
//! that arrive while the node waits for up to two extensions.

use super::Violation;
use crate::world::sent::FinishedStream;

/// The time that two extension requests can take, on nodes that poll their wallets at least every 200 ms.
const EXTENSION_WAIT_MS: u64 = 1_000;

/// Checks a stream that has just ended. Its `rate` is the node's estimate, and `profile` is how the provider really
/// streamed. Rates are in tokens per second.
pub(super) fn check(stream: FinishedStream) -> Result<(), Violation> {
    let FinishedStream { generated, charged, reserved, profile, rate, was_suspended } = stream;
    // A node cannot predict a provider that is faster than all earlier ones, and a suspended node cannot follow a
    // stream.
    if profile.rate() > rate || was_suspended {
        return Ok(());
    }
    // Tokens arrive in chunks, so the bound has a margin of three chunks.
    let max_unreserved = rate * EXTENSION_WAIT_MS / 1_000 + 3 * profile.chunk_tokens;
    if generated <= charged && charged <= reserved + max_unreserved {
        return Ok(());
    }
    Err(Violation::new("streams are charged", format!("{stream:?}, max unreserved: {max_unreserved}")))
}
