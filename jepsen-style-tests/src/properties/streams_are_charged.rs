//! A streamed response is charged for every token that the provider generated, including those after the cancellation.
//! The charge was reserved, except for tokens that arrived while two extension requests were pending.

use super::Violation;
use crate::sim::ground_truth::FinishedStream;

/// The time that two extension requests can take, on nodes that poll their wallets at least every 200 ms.
const EXTENSION_WAIT_MS: u64 = 1_000;

pub(super) fn check(stream: FinishedStream) -> Result<(), Violation> {
    let FinishedStream { generated, charged, reserved, profile, rate, was_suspended } = stream;
    // A node cannot predict a provider that is faster than all earlier ones, or track one while it is suspended.
    if profile.rate() > rate || was_suspended {
        return Ok(());
    }
    let max_unreserved = rate * EXTENSION_WAIT_MS / 1_000 + 3 * profile.chunk_tokens;
    if generated <= charged && charged <= reserved + max_unreserved {
        return Ok(());
    }
    Err(Violation::new("streams are charged", format!("{stream:?}, max unreserved: {max_unreserved}")))
}
