//! Decides how much to reserve for a response whose length is not known yet.
//!
//! ```text
//!  ample budget        ─▶ reserve the maximum length; nothing more to do
//!  low budget          ─▶ reserve the typical length (`ModelProfile`) and extend it while streaming (`Growth`)
//!  extension refused   ─▶ truncate the response where its reservation ends
//! ```
//!
//! A provider keeps generating until a cancellation reaches it. A reservation therefore always stays ahead of the
//! received tokens, and the tokens that may have been generated in between are charged.

mod growth;
mod length_cache;
mod model_profile;

pub use growth::{Growth, GrowthAction, StreamProgress, lead_tokens, leased_ahead_tokens, tokens_in_flight};
pub use length_cache::LengthCache;
pub use model_profile::ModelProfile;

use crate::unit::Amount;

/// A stream reserves its maximum if that is at most the remaining budget divided by this.
/// Larger: more inputs have to be counted. Smaller: concurrent requests find no budget.
const STREAMING_HEADROOM: Amount = 16;
/// The same for a response that cannot be truncated.
/// Larger: more responses are capped. Smaller: concurrent requests find no budget.
const NON_STREAMING_HEADROOM: Amount = 4;

/// How a response is delivered, which determines whether it can be truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryMode {
    /// In chunks.
    Streaming,
    /// As one body.
    NonStreaming,
}

/// Whether a request may reserve its maximum `amount` from a bucket without starving other requests.
pub const fn has_headroom(amount: Amount, remaining: Amount, mode: DeliveryMode) -> bool {
    let divisor = match mode {
        DeliveryMode::Streaming => STREAMING_HEADROOM,
        DeliveryMode::NonStreaming => NON_STREAMING_HEADROOM,
    };
    amount <= remaining / divisor
}
