//! The rules that only logs of older data formats need.
//!
//! Members of different releases apply the same log, so a replaced rule holds until the cluster is upgraded to the
//! format that replaces it. The node's table of formats says which one that is. A regional group's log is never
//! upgraded, so it follows every old rule.

use super::QuotaState;
use super::accounts::BucketIndex;
use super::limits::MAX_BUDGETS;
use crate::overrides::{BucketLimit, Overrides};
use crate::unit::Amount;

const FORMER_MAX_BUDGETS: usize = 10_000;

/// A rule that a later data format has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldRule {
    /// A rolling bucket whose limit changes keeps its unspent amount instead of its spend.
    ResizeKeepsContent,
    /// There are at most 10,000 budgets.
    FewBudgets,
    /// A group's changed demand on one budget recomputes its advances on all of them.
    DemandRecomputesAllAdvances,
    /// If a job's bucket was closed and reopened, its refund counts only up to the reopened bucket's spend.
    LateRefundsDropped,
    /// Cluster time that is ahead of the leader's clock stands still until the clock has caught up.
    TimeStopsWhileAhead,
    /// A shared session stays exhausted for as long as it gets requests.
    SharedSessionsNotRenewed,
    /// The shares of a limit on requests are divided together with their margins.
    MarginsNotLast,
    /// Top-ups are inferred from the log of adjustments, and the suffix of an adjustment's ID counts towards its
    /// length.
    TopUpsNotKept,
    /// A session has one batch in flight, so only its last response is stored.
    OneBatchInFlight,
    /// A regional group has three voters and one report in flight. It keeps no stock, and has no advance on a bucket
    /// with a lower override.
    NoRegionalStock,
}

/// The old rules that a quota state follows. Snapshots do not store it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Behavior {
    old_rules: u32,
}

impl Behavior {
    /// The behavior of the newest data format, and of a new quota state.
    pub const CURRENT: Self = Self { old_rules: 0 };

    /// This behavior with one more old rule.
    #[must_use]
    pub const fn with(self, rule: OldRule) -> Self {
        Self { old_rules: self.old_rules | 1 << rule as u32 }
    }

    pub(super) const fn has(self, rule: OldRule) -> bool {
        self.old_rules & 1 << rule as u32 != 0
    }
}

impl QuotaState {
    /// Sets the behavior. Every member must do so at the same log positions, and after it restores a snapshot.
    pub const fn set_behavior(&mut self, behavior: Behavior) {
        self.behavior = behavior;
    }

    /// The max number of budgets.
    pub const fn max_budgets(&self) -> usize {
        if self.behavior.has(OldRule::FewBudgets) { FORMER_MAX_BUDGETS } else { MAX_BUDGETS }
    }

    /// Whether regional quota follows data format 3, whose advances ignore demand and whose holders refill nothing.
    ///
    /// This is not a part of [`Behavior`], because it ends with a command in the log: `Configure` in the global one,
    /// and the notice `Rules` in a regional one.
    pub(super) const fn follows_format_3(&self) -> bool {
        self.rules.is_none()
    }

    /// Whether this global quota state lends stock. A regional one learns of that from the notice `KeepStock`.
    pub(super) const fn lends_stock(&self) -> bool {
        !self.follows_format_3() && !self.behavior.has(OldRule::NoRegionalStock)
    }

    /// Fits a rolling bucket to its new capacity under [`OldRule::ResizeKeepsContent`]. The bucket keeps its unspent
    /// amount, and only loses what exceeds a lower capacity. That amount follows the capacity only if the bucket's own
    /// override has changed.
    pub(super) fn resize_keeping_content(
        &mut self,
        bucket_index: BucketIndex,
        old_capacity: Amount,
        old_override: Option<&BucketLimit>,
        new_overrides: &Overrides,
    ) {
        let bucket = &mut self.accounts.buckets[bucket_index];
        let Some(entry) = self.accounts.budgets.get(&bucket.budget) else { return };
        let rule = entry.rule(&bucket.key);
        if old_override == new_overrides.get(&bucket.key) {
            bucket.shrink(rule, old_capacity.saturating_sub(BucketLimit::of(rule).capacity));
        } else {
            bucket.resize(rule, old_capacity);
        }
    }
}
