//! A streamed response is charged for every token that the provider generated, including those after the cancellation.
//! The charge was reserved, except for tokens that arrived while two extension requests were pending.

use super::Violated;
use crate::sim::truth::Answered;

/// The time that two extension requests can take, on nodes that poll their wallets at least every 200 ms.
const ASKING_MS: u64 = 1_000;

pub(super) fn check(answered: Answered) -> Result<(), Violated> {
    let Answered { written, charged, held, writer, pace, slept } = answered;
    // A node cannot predict a provider that is faster than all earlier ones, or track one while it is suspended.
    if writer.pace() > pace || slept {
        return Ok(());
    }
    let unheld = pace * ASKING_MS / 1_000 + 3 * writer.piece;
    if written <= charged && charged <= held + unheld {
        return Ok(());
    }
    Err(Violated::new("streams are charged", format!("{answered:?}, max unreserved: {unheld}")))
}
