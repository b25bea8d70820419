//! Budget windows, which determine when a limit resets. Each kind of window has its own file.

pub mod calendar;
pub mod fixed;
mod refill;
pub mod rolling;
pub mod start;

use serde::{Deserialize, Serialize};

use crate::invalid::InvalidField;
use crate::time::{Span, Timestamp};
pub use calendar::{UnknownZone, upcoming};
pub use fixed::{Fixed, MAX_BOUNDARIES, Period};
pub use refill::{Refill, is_divisible};
pub(crate) use refill::{SECOND_MS, are_shares_scarce};
pub use rolling::{RefillProgress, Rolling};
pub use start::Start;

/// A budget's window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Window {
    /// Resets every calendar second, minute, hour, day, week, month or year.
    Fixed(Fixed),
    /// A token bucket that refills at a steady rate.
    Rolling(Rolling),
    /// Never resets.
    Lifetime,
}

impl Window {
    /// The window that contains `at`. `None` outside a calendar's known boundaries.
    pub fn span_at(&self, at: Timestamp) -> Option<Span> {
        match self {
            Self::Fixed(fixed) => fixed.span_at(at),
            Self::Rolling(_) | Self::Lifetime => Some(Span::ALWAYS),
        }
    }

    /// The window to charge for spend at `at`: the one that contains it or, outside the known boundaries, the next one.
    /// A window that begins at the last boundary is open-ended.
    pub fn span_to_charge(&self, at: Timestamp) -> Option<Span> {
        match self {
            Self::Fixed(fixed) => fixed.span_to_charge(at),
            Self::Rolling(_) | Self::Lifetime => Some(Span::ALWAYS),
        }
    }

    /// The window after `span`, if there is one and it is known.
    pub fn span_after(&self, span: Span) -> Option<Span> {
        match self {
            Self::Fixed(fixed) => fixed.span_at(span.end),
            Self::Rolling(_) | Self::Lifetime => None,
        }
    }

    /// Whether this is a calendar whose known boundaries end before `at`.
    pub fn runs_out_before(&self, at: Timestamp) -> bool {
        match self {
            Self::Fixed(fixed) => fixed.runs_out_before(at),
            Self::Rolling(_) | Self::Lifetime => false,
        }
    }

    /// Validates the window. Time zone data is not consulted, because members with different data must agree.
    pub fn check(&self) -> Result<(), InvalidField> {
        match self {
            Self::Fixed(fixed) => fixed.check(),
            Self::Rolling(rolling) => rolling.check(),
            Self::Lifetime => Ok(()),
        }
    }
}
