//! Keeps each bucket's top-ups, so that they can be taken back at any age, and so that a reset leaves them alone.
//!
//! An adjustment's kind is a suffix of its stored ID, so that each kind has its own IDs. Since data format 10, the
//! amounts stay with the bucket until it closes. Older formats have only the bounded log of adjustments.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::QuotaState;
use super::accounts::BucketIndex;
use super::command::{Adjustment, BucketAdjustment};
use super::legacy::OldRule;
use super::limits::MAX_TOP_UP_OPERATORS;
use super::outcome::Rejected;
use crate::budget::{BudgetId, Key};
use crate::overrides::BucketLimit;
use crate::time::Timestamp;

/// What an operator's adjustment is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdjustmentKind {
    /// Adds an amount to a bucket.
    TopUp,
    /// Withdraws top-ups. Data format 9 stores it as a negative `TopUp`.
    TakeBack,
    /// Gives buckets back what they have spent. Before data format 10, its ID has no suffix.
    Reset,
}

/// A bucket's top-ups, minus those that were taken back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopUps {
    total: i64,
    /// What each operator has given and not taken back, at most `total`.
    by_operator: BTreeMap<String, i64>,
}

impl AdjustmentKind {
    /// The ID under which an adjustment of this kind is stored.
    pub fn stored_id(self, id: &str) -> String {
        format!("{id}{}", self.suffix())
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::TopUp => "/top-up",
            Self::TakeBack => "/take-back",
            Self::Reset => "/reset",
        }
    }
}

impl Adjustment {
    /// The kind that the stored ID names, if any.
    pub fn kind(&self) -> Option<AdjustmentKind> {
        let kinds = [AdjustmentKind::TopUp, AdjustmentKind::TakeBack, AdjustmentKind::Reset];
        kinds.into_iter().find(|kind| self.id.ends_with(kind.suffix()))
    }

    /// The ID as the operator has given it.
    pub fn given_id(&self) -> &str {
        let suffix = self.kind().map_or("", AdjustmentKind::suffix);
        self.id.strip_suffix(suffix).unwrap_or(&self.id)
    }

    /// Whether one of this entry's changes adds or withdraws a top-up. A reset never debits.
    fn changes_top_ups(&self, change: &BucketAdjustment) -> bool {
        self.kind() == Some(AdjustmentKind::TopUp) || change.amount < 0
    }
}

impl TopUps {
    /// The amount of all operators.
    pub const fn total(&self) -> i64 {
        self.total
    }

    /// The part of the total that one operator has given.
    pub fn given_by(&self, operator: &str) -> i64 {
        self.by_operator.get(operator).copied().unwrap_or(0)
    }

    fn add(&mut self, operator: &str, amount: i64) {
        self.total = self.total.saturating_add(amount).max(0);
        if let Some(own) = self.by_operator.get_mut(operator) {
            *own = own.saturating_add(amount);
        } else if self.by_operator.len() < MAX_TOP_UP_OPERATORS {
            self.by_operator.insert(operator.to_owned(), amount);
        }

        // One operator may take back what another has given.
        for own in self.by_operator.values_mut() {
            *own = self.total.min(*own);
        }
        self.by_operator.retain(|_, own| *own > 0);
    }
}

impl QuotaState {
    /// The top-ups of a budget's open buckets in the window that begins at `start`.
    pub fn top_ups(&self, budget: BudgetId, start: Timestamp) -> BTreeMap<&Key, TopUps> {
        let all = if self.behavior.has(OldRule::TopUpsNotKept) {
            Cow::Owned(self.infer_top_ups())
        } else {
            Cow::Borrowed(&self.top_ups)
        };
        let mut found = BTreeMap::new();
        for (bucket_index, top_ups) in all.iter() {
            let bucket = &self.accounts[*bucket_index];
            if bucket.budget == budget && bucket.window.start == start {
                found.insert(&bucket.key, top_ups.clone());
            }
        }
        found
    }

    /// Stores the top-ups that buckets have without a record: those from before data format 10, and those of buckets
    /// that a rewind has reopened.
    pub fn recover_top_ups(&mut self) {
        for (bucket, inferred) in self.infer_top_ups() {
            let kept = self.top_ups.entry(bucket).or_default();
            if inferred.total > kept.total {
                *kept = inferred;
            }
        }
    }

    /// The top-ups by bucket, as far as the log of adjustments and the balances show them.
    fn infer_top_ups(&self) -> BTreeMap<BucketIndex, TopUps> {
        let mut all = BTreeMap::<BucketIndex, TopUps>::new();
        for entry in self.adjustments.iter().map(|applied| &applied.entry) {
            for change in entry.buckets.iter().filter(|change| entry.changes_top_ups(change)) {
                if let Some(bucket_index) =
                    change.window.and_then(|start| self.accounts.find(&change.bucket, start))
                {
                    all.entry(bucket_index).or_default().add(&entry.by, change.amount);
                }
            }
        }

        // A reset fills a bucket only to its capacity. More than that is a top-up, even if the log has dropped it.
        for (bucket_index, bucket) in self.accounts.buckets.iter().filter(|(_, bucket)| bucket.adjusted() > 0)
        {
            let rule = self.accounts.rule_of(bucket_index);
            let surplus = bucket.unspent(rule) - i128::from(BucketLimit::of(rule).capacity);
            let surplus = i64::try_from(surplus).unwrap_or(0).min(bucket.adjusted());
            let top_ups = all.entry(bucket_index).or_default();
            top_ups.total = top_ups.total.max(surplus);
        }
        all.retain(|_, top_ups| top_ups.total > 0);
        all
    }

    /// Records one change of an adjustment to a bucket.
    pub(super) fn record_top_up(
        &mut self,
        bucket: BucketIndex,
        entry: &Adjustment,
        change: &BucketAdjustment,
    ) {
        if self.behavior.has(OldRule::TopUpsNotKept) || !entry.changes_top_ups(change) {
            return;
        }
        let top_ups = self.top_ups.entry(bucket).or_default();
        top_ups.add(&entry.by, change.amount);
        if top_ups.total == 0 {
            self.top_ups.remove(&bucket);
        }
    }

    /// Rejects a take-back of more than a bucket's top-ups. Two concurrent ones would otherwise both apply.
    pub(super) fn validate_take_back(&self, entry: &Adjustment) -> Result<(), Rejected> {
        if self.behavior.has(OldRule::TopUpsNotKept) || entry.kind() != Some(AdjustmentKind::TakeBack) {
            return Ok(());
        }
        for change in &entry.buckets {
            let current = self.current_window(&change.bucket)?.start;
            let bucket = self.accounts.find(&change.bucket, change.window.unwrap_or(current));
            let total = bucket.and_then(|bucket| self.top_ups.get(&bucket)).map_or(0, TopUps::total);
            if change.amount < -total {
                return Err(Rejected::invalid("amount", "at most what is left of the top-ups"));
            }
        }
        Ok(())
    }
}
