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

mod alike;
mod growth;
mod typical;

pub use alike::Alike;
pub use growth::{Arrived, Growth, Step, meanwhile};
pub use typical::Typical;

use crate::unit::Amount;

/// A streaming request reserves its maximum if that is at most 1/16 of the remaining budget. Concurrent requests then
/// still find budget, and none needs a closer estimate.
const PLENTY: Amount = 16;
/// The same divisor for a non-streaming response, which cannot be truncated and must reserve its full possible length.
const PLENTY_AT_ONCE: Amount = 4;

/// How a response is delivered, which determines whether it can be truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Course {
    /// In chunks.
    Flowing,
    /// As one body.
    AtOnce,
}

/// Whether a request may reserve its maximum `amount` from a bucket without starving other requests.
pub const fn is_plenty(amount: Amount, left: Amount, course: Course) -> bool {
    let share = match course {
        Course::Flowing => PLENTY,
        Course::AtOnce => PLENTY_AT_ONCE,
    };
    amount <= left / share
}
