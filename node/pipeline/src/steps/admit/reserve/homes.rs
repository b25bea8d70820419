//! Reserves for a request whose small rate limits are counted by their homes.
//!
//! A home cannot take a request back. It is therefore asked last, when the wallet has reserved from all other budgets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tollgate_cluster::run::homes::CountResponse;
use tollgate_cluster::wallet::Reservation;
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{RefusalReason, Refused};

use super::PendingReservation;
use crate::quota::small_limits::BucketHomes;

/// Why there is no reservation.
pub(super) enum NotReserved {
    Refused(Refused),
    /// A home has not answered, so its limit needs another lender.
    HomeFailed,
}

impl PendingReservation<'_> {
    /// On success, the estimate's account has only the budgets that the reservation pays from.
    pub(super) async fn reserve_with_homes(
        &mut self,
        homes: BucketHomes,
        (amounts, intent): (&[Amount], &Intent),
        timeout: Duration,
    ) -> Result<Reservation, NotReserved> {
        let deadline = Instant::now() + timeout;
        let account = Arc::clone(&self.estimate.account);
        let is_local = |index: &usize| homes.iter().all(|(with_home, _)| with_home != index);
        let indexes: Vec<usize> = (0..account.buckets.len()).filter(is_local).collect();
        let local = account.buckets.only(indexes.iter().copied());
        let local_amounts: Vec<Amount> = indexes.iter().map(|index| amounts[*index]).collect();
        let reserved = local.wallet().reserve((local.local_buckets(), &local_amounts), intent, timeout).await;
        let reservation = reserved.map_err(|refused| {
            // A refusal by the wallet itself names the first portion, even if there is none.
            let portion = indexes.get(refused.portion).copied().unwrap_or(0);
            NotReserved::Refused(Refused { portion, ..refused })
        })?;

        let wallets = &self.routed.gateway.member.wallet;
        for (portion, home) in homes {
            let bucket = account.buckets[portion].local_bucket.name();
            if self.prepaid.contains(bucket) {
                continue;
            }
            let max_wait = deadline.saturating_duration_since(Instant::now());
            let reason = match wallets.homes().count(home, (bucket, &account.key), max_wait).await {
                Some(CountResponse::Counted) => {
                    self.prepaid.push(bucket.clone());
                    continue;
                }
                Some(CountResponse::Exhausted { until_ms }) => {
                    RefusalReason::Exhausted { budget: bucket.budget, until_ms }
                }
                Some(CountResponse::Contended) => RefusalReason::Contended { budget: bucket.budget },
                None => return Err(NotReserved::HomeFailed),
            };
            return Err(NotReserved::Refused(Refused { portion, reason }));
        }
        self.estimate.account = Arc::new(account.charged_locally(local));
        Ok(reservation)
    }
}
