//! Gives up a group's stock of rolling buckets when it loses contact, because the global quota state will soon refill
//! them in its place. Since data format 10.
//!
//! Each report says how much of a lease would expire. The group does not know whether a pending report has arrived, so
//! it keeps only what both that report and the one before it allow.

use serde::{Deserialize, Serialize};

use crate::fault::{self, PlantedFault};
use crate::quota_state::accounts::BucketIndex;
use crate::quota_state::outcome::LeaseNotification;
use crate::quota_state::regions::STOCK_EXPIRES_AFTER_MS;
use crate::quota_state::{QuotaState, RECALL_RETRY_MS};
use crate::unit::Amount;

/// The most that a region may hold of a bucket once its stock has expired. `None` stands for any amount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ceiling {
    /// According to the bucket's last report, and to the one before it.
    last: Option<Amount>,
    previous: Option<Amount>,
    /// The one that applies, while the stock is expired.
    in_force: Option<Amount>,
}

impl QuotaState {
    /// Records that the report being drafted lets `expiring` of a bucket's lease expire.
    pub(super) fn record_ceiling(&mut self, bucket: BucketIndex, expiring: Amount) {
        let leased = self.in_region(bucket) + self.unrefilled(bucket);
        if let Some(stock) = self.stock_mut(bucket) {
            stock.ceiling.previous = stock.ceiling.last;
            stock.ceiling.last = (expiring > 0).then(|| leased.saturating_sub(expiring));
        }
    }

    /// Runs before each command of a regional quota state. Puts the ceilings in force, or lifts them.
    pub(in crate::quota_state) fn detect_expired_stock(
        &mut self,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        let now = self.now;
        let Some(stocks) = self.stocks_mut() else { return };
        let is_expired = now.since(stocks.contact_at) > STOCK_EXPIRES_AFTER_MS;
        if is_expired == stocks.is_expired || fault::planted(PlantedFault::StockNeverExpires) {
            return;
        }
        stocks.is_expired = is_expired;
        for bucket in stocks.buckets.keys().copied().collect::<Vec<_>>() {
            let is_pending = self.borrower_mut().is_pending(bucket);
            let Some(stock) = self.stock_mut(bucket) else { continue };
            let Ceiling { last, previous, in_force } = stock.ceiling;
            let reported = last.into_iter().chain(previous.filter(|_| is_pending));
            stock.ceiling.in_force = reported.min().filter(|_| is_expired);
            if stock.ceiling.in_force != in_force {
                self.mark_changed(bucket);
                self.recall_expired_stock(bucket, notifications);
            }
        }
    }

    /// Returns what the group holds of a bucket above its ceiling.
    pub(in crate::quota_state) fn return_expired_stock(&mut self, bucket: BucketIndex) {
        if let Some(ceiling) = self.ceiling_of(bucket) {
            self.return_to_global(bucket, self.unlent(bucket), ceiling);
        }
    }

    /// Recalls the nodes' leases for as long as they hold more than the ceiling.
    pub(super) fn recall_expired_stock(
        &mut self,
        bucket: BucketIndex,
        notifications: &mut Vec<LeaseNotification>,
    ) {
        if self.ceiling_of(bucket).is_some_and(|ceiling| self.in_region(bucket) > ceiling) {
            self.recall(bucket, None, notifications);
            self.schedule_stock_check(bucket, self.now.plus(RECALL_RETRY_MS));
        }
    }

    fn ceiling_of(&self, bucket: BucketIndex) -> Option<Amount> {
        let stocks = self.stocks().filter(|stocks| stocks.is_expired)?;
        stocks.buckets.get(&bucket)?.ceiling.in_force
    }
}
