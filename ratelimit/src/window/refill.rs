//! Classifies budgets by how quickly their buckets refill, which determines how they are leased to nodes.
//!
//! - A *fast* bucket fills within ten seconds. An ordinary lease needs a round trip to the leader for each refill and
//!   would lose much of the rate, so busy nodes get shares instead (see `quota_state::shares`).
//! - A *slow* bucket needs more than a minute, so an amount that is lost with a node stays missing for long.
//! - A bucket may also be too small to divide among the nodes (see `quota_state::exact`).

use super::{Period, Rolling, Window};
use crate::budget::Budget;
use crate::unit::{Amount, Unit};

/// The length of a window with [`Refill::EverySecond`].
pub(crate) const SECOND_MS: u64 = 1_000;
/// A bucket is fast if it refills completely within this time. Larger: shares of slower buckets take too long to move
/// between nodes. Smaller: more of a rate is lost to round trips.
const MAX_FAST_FILL_MS: u64 = 10_000;
/// A bucket is slow if it needs longer than this to refill completely. Larger: a lost machine's reservations stay
/// missing for longer. Smaller: more buckets get small leases, and make requests wait.
const MAX_MEDIUM_FILL_MS: u64 = 60_000;
/// A bucket that holds fewer requests than this is never divided among nodes, however few nodes there are. Larger: more
/// limits cost a round trip per request. Smaller: one unused request on a node is a large part of the limit.
const MIN_DIVISIBLE: Amount = 10;

/// The way in which a budget's buckets refill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Refill {
    /// Every hour or less often, or never.
    #[default]
    Rarely,
    /// At the start of every minute.
    EveryMinute,
    /// At the start of every second.
    EverySecond,
    /// Continuously.
    Rolling {
        /// The bucket's capacity.
        burst: Amount,
        /// The time in which an empty bucket fills, rounded up.
        fill_ms: u64,
    },
    /// Continuously, for a budget that models a provider's capacity. Nodes lease only what they spend at once, because
    /// an idle lease would keep the small bucket from refilling. They get no shares, because shares are divided equally
    /// and would ignore the priority of requests.
    Paced,
}

impl Refill {
    /// The refill of a budget.
    pub fn of(budget: &Budget) -> Self {
        match &budget.window {
            Window::Fixed(fixed) if fixed.every == Period::Second => Self::EverySecond,
            Window::Fixed(fixed) if fixed.every == Period::Minute => Self::EveryMinute,
            Window::Fixed(_) | Window::Lifetime => Self::Rarely,
            // A provider's limit on the number of requests is not paced. It is treated like any rolling budget.
            Window::Rolling(_) if budget.is_capacity() && budget.unit != Unit::Requests => Self::Paced,
            Window::Rolling(rolling) => {
                Self::Rolling { burst: rolling.burst, fill_ms: fill_ms(rolling, budget.limit) }
            }
        }
    }

    /// The time in which an empty bucket fills, if that is at most ten seconds.
    pub const fn fast_fill_ms(self) -> Option<u64> {
        match self {
            Self::EverySecond => Some(SECOND_MS),
            Self::Rolling { fill_ms, .. } if fill_ms <= MAX_FAST_FILL_MS => Some(fill_ms),
            Self::Rolling { .. } | Self::Rarely | Self::EveryMinute | Self::Paced => None,
        }
    }

    /// Whether an empty bucket can need more than a minute to fill.
    pub const fn is_slow(self) -> bool {
        match self {
            Self::Rarely => true,
            Self::Rolling { fill_ms, .. } => fill_ms > MAX_MEDIUM_FILL_MS,
            Self::EveryMinute | Self::EverySecond | Self::Paced => false,
        }
    }

    /// Whether the window is rolling or one second long.
    pub const fn is_rate(self) -> bool {
        matches!(self, Self::Rolling { .. } | Self::EverySecond)
    }

    /// Whether this is a rolling window that fills within ten seconds.
    pub const fn is_fast_rolling(self) -> bool {
        matches!(self, Self::Rolling { .. }) && self.fast_fill_ms().is_some()
    }
}

/// Whether a bucket that holds `capacity` requests is large enough to be divided among this many nodes.
pub const fn is_divisible(capacity: Amount, node_count: u64) -> bool {
    capacity >= MIN_DIVISIBLE && capacity >= node_count
}

/// Whether a bucket is so small that rarely used shares would leave too little for the busy nodes. That is so if a
/// share of one request for every node takes more than half of it.
pub(crate) const fn are_shares_scarce(capacity: Amount, request_size: Amount, node_count: u64) -> bool {
    request_size.saturating_mul(node_count) > capacity / 2
}

/// The time in which an empty rolling bucket fills, rounded up. `u64::MAX` if it never does.
fn fill_ms(rolling: &Rolling, limit: Amount) -> u64 {
    if limit == 0 {
        return u64::MAX;
    }
    let fill_ms = (u128::from(rolling.period_ms) * u128::from(rolling.burst)).div_ceil(u128::from(limit));
    u64::try_from(fill_ms).unwrap_or(u64::MAX)
}
