//! Time types. This crate never reads a clock; callers pass the time in. The leader stamps each command with cluster
//! time, which never runs backwards. Node time is a boot-time clock that only measures elapsed time.

use serde::{Deserialize, Serialize};

/// Cluster time, in milliseconds since 1970-01-01 UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub u64);

/// Milliseconds on one node's boot-time clock, which keeps running during suspend. Meaningless on other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeTime(pub u64);

/// The half-open interval `start..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Span {
    /// The inclusive start.
    pub start: Timestamp,
    /// The exclusive end.
    pub end: Timestamp,
}

/// Milliseconds in an hour.
pub const HOUR_MS: u64 = 60 * 60 * 1000;
/// Milliseconds in a UTC day.
pub const DAY_MS: u64 = 24 * HOUR_MS;

impl Timestamp {
    /// The end of windows that never end.
    pub const NEVER: Self = Self(u64::MAX);

    /// Adds `ms` milliseconds, saturating at `NEVER`.
    #[must_use]
    pub const fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Subtracts `ms` milliseconds, saturating at 0.
    #[must_use]
    pub const fn minus(self, ms: u64) -> Self {
        Self(self.0.saturating_sub(ms))
    }

    /// Milliseconds since `earlier`, or 0 if that is later.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Hours since 1970-01-01, UTC.
    pub fn hour(self) -> u32 {
        u32::try_from(self.0 / HOUR_MS).unwrap_or(u32::MAX)
    }

    /// Days since 1970-01-01, UTC.
    pub fn day(self) -> u32 {
        u32::try_from(self.0 / DAY_MS).unwrap_or(u32::MAX)
    }
}

impl NodeTime {
    /// Adds `ms` milliseconds, saturating.
    #[must_use]
    pub const fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds since `earlier`, or 0 if that is later.
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Span {
    /// All time: the window of budgets that never reset.
    pub const ALWAYS: Self = Self { start: Timestamp(0), end: Timestamp::NEVER };

    /// Whether the span contains `at`.
    pub fn contains(&self, at: Timestamp) -> bool {
        self.start <= at && at < self.end
    }
}
