//! The cluster-wide settings of regional quota. Since data format 4.
//!
//! A group's *grant permit* is the deadline until which it may grant leases. Its reports to the leader renew it.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::SKEW_MS;
use crate::quota_state::outcome::Rejected;
use crate::quota_state::{QuotaState, VALIDITY_MS};
use crate::time::DAY_MS;

/// The default length of a group's grant permit.
/// Larger: a disconnected region accepts a revoked key for longer. Smaller: it stops serving sooner.
pub const GRANT_PERMIT_MS: u64 = 75 * 60_000;
/// The interval between renewals of a grant permit of the default length. Larger: a partition that begins just before
/// one is served for less time. Smaller: all buckets are scanned more often.
const RENEWAL_MS: u64 = 10 * 60_000;

/// The settings of regional quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The max time for which a partitioned region keeps serving. The min time is 14 % shorter, because a partition can
    /// begin just before a renewal.
    pub partition_ms: u64,
}

impl Default for Rules {
    fn default() -> Self {
        Self { partition_ms: GRANT_PERMIT_MS - SKEW_MS }
    }
}

impl Rules {
    /// The valid values of `partition_ms`.
    pub const PARTITION_MS: RangeInclusive<u64> = 60_000..=7 * DAY_MS;

    /// The rules of a pair, which serves in a partition only as long as a node would.
    pub(super) const PAIR: Self = Self { partition_ms: VALIDITY_MS };

    /// The length of a grant permit. It includes the margin by which a group stops early.
    pub(super) const fn grant_permit_ms(self) -> u64 {
        self.partition_ms + SKEW_MS
    }

    /// The interval between renewals, which scales with `partition_ms`.
    pub(super) const fn renewal_ms(self) -> u64 {
        self.partition_ms * RENEWAL_MS / (GRANT_PERMIT_MS - SKEW_MS)
    }
}

impl QuotaState {
    /// The rules. `None` while the quota state behaves as in data format 3.
    pub const fn rules(&self) -> Option<Rules> {
        self.rules
    }

    pub(super) fn configure(&mut self, rules: Rules) -> Result<(), Rejected> {
        if !Rules::PARTITION_MS.contains(&rules.partition_ms) {
            return Err(Rejected::invalid("partition_ms", "one minute to seven days"));
        }
        self.rules = Some(rules);
        self.invalidate_advances();
        Ok(())
    }

    /// Whether this is a regional quota state that may not grant leases, because its time has passed the end of its
    /// grant permit. A leader whose clock is far ahead therefore cannot grant the quota of a later window.
    pub(in crate::quota_state) fn has_lost_grant_permit(&self) -> bool {
        !self.follows_format_3()
            && self.borrower().is_some_and(|borrower| borrower.is_grant_permit_expired(self.now))
    }
}
