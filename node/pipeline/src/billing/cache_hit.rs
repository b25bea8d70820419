//! Charges a request that the response cache has answered: as one request, without usage or cost.

use std::sync::Arc;

use tollgate_cluster::wallet::PendingWrite;
use tollgate_crds::ReservationMode;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Row, Savings};

use super::Admission;
use super::active::ActiveReservation;
use super::bill::Charge;
use super::post_charge::{self, Payer};
use crate::quota::RequestBucket;

impl Admission {
    /// Settles a call of the kind `CacheHit`, whose budgets all count requests. Returns the pending journal write.
    pub(crate) fn settle_cache_hit(&mut self, saved: Savings) -> Option<PendingWrite> {
        let ActiveReservation { reservation, account, .. } = *self.active.take()?;
        // A concurrency limit gets its unit back.
        let amount = |bucket: &RequestBucket| {
            Amount::from(bucket.budget.reservation_mode != ReservationMode::Concurrency)
        };
        let charge = Charge {
            key: Arc::clone(&account.key),
            main: Row { requests: 1, saved, ..Row::default() },
            others: Vec::new(),
            is_priced: true,
        };
        let payer = Payer { member: &self.member, slot: self.slot.as_ref() };
        post_charge::settle(
            payer,
            reservation,
            account.buckets.iter().map(amount).collect(),
            &account,
            charge,
        )
    }
}
