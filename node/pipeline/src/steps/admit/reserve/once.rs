//! Asks the wallet once for a reservation of one size, and turns its refusal into a denial. The request is repeated at
//! once only if the budgets or the wallet have changed, or an alternative budget can pay.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::StatusCode;
use tollgate_cluster::wallet::Reservation;
use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
use tollgate_ratelimit::journal::Intent;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{RefillBalance, RefillWait, RefusalReason, Refused};
use tollgate_ratelimit::window::Window;

use super::PendingReservation;
use super::homes::NotReserved;
use crate::billing::active::ActiveReservation;
use crate::quota::{self, Remaining, RequestBucket, small_limits};
use crate::refusal::Refusal;
use crate::refusal::budget::{BudgetRefusal, Unavailable};
use crate::refusal::budget_state::BudgetState;
use crate::steps::admit::decision::ReservationSize;
use crate::steps::admit::denial::Denial;
use crate::steps::admit::estimate::{MEDIAN, Quote};
use crate::steps::admit::revocation;

/// The result of asking the wallet.
pub(super) enum Reserved {
    Yes(Box<ActiveReservation>),
    /// Waiting or a smaller size may succeed.
    TryAgain(Denial),
    Stop(Denial),
}

impl PendingReservation<'_> {
    /// Reserves the cost of a response of `size`, and waits for it until `until`. `quote` is that cost, if it is known.
    pub(super) async fn reserve(
        &mut self,
        size: ReservationSize,
        quote: Option<Quote>,
        until: Instant,
    ) -> Reserved {
        self.ask_wallet(size, quote, until).await.unwrap_or_else(|refusal| Reserved::Stop(refusal.into()))
    }

    async fn ask_wallet(
        &mut self,
        size: ReservationSize,
        mut quote: Option<Quote>,
        mut until: Instant,
    ) -> Result<Reserved, Refusal> {
        // The account's budgets are looked up again at most once.
        let mut refreshed = false;
        loop {
            // Each repetition has another account, and so needs another quote.
            let Quote { amounts, intent } = match quote.take() {
                Some(quote) => quote,
                None => self.estimate.quote(size.length)?,
            };
            let timeout = until.min(self.attempts.final_deadline()).saturating_duration_since(Instant::now());
            let Refused { portion: index, reason } = match self.reserve_all(&amounts, &intent, timeout).await
            {
                Ok(reservation) => {
                    let buckets = self.estimate.account.reported_buckets();
                    revocation::check(self.routed, buckets, buckets.wallet()).await?;
                    return Ok(Reserved::Yes(Box::new(self.estimate.activate(reservation, size))));
                }
                Err(NotReserved::Refused(refused)) => refused,
                Err(NotReserved::HomeFailed) => {
                    self.asks_homes = false;
                    self.estimate.reload_account()?;
                    until = Instant::now() + self.routed.gateway.admission_wait();
                    continue;
                }
            };
            if matches!(reason, RefusalReason::NoBucket { .. }) && !refreshed {
                // The budget was recreated with a new ID.
                quota::invalidate(&self.estimate.account.buckets[index].budget);
                self.estimate.reload_account()?;
                refreshed = true;
            } else if !refreshed && quota::has_switched(&self.routed.gateway.member, &self.estimate.account) {
                // The node has switched between the global wallet and the regional one.
                self.estimate.reload_account()?;
                refreshed = true;
                until = Instant::now() + self.routed.gateway.admission_wait();
            } else if self.has_alternative(index) {
                // Try again without the budget that refused.
                self.estimate.account = Arc::new(self.estimate.account.without(index));
            } else {
                return Ok(self.refuse(Refused { portion: index, reason }, size, &amounts));
            }
        }
    }

    /// Reserves from every budget, or from none.
    async fn reserve_all(
        &mut self,
        amounts: &[Amount],
        intent: &Intent,
        timeout: Duration,
    ) -> Result<Reservation, NotReserved> {
        if let Some(refused) = self.queue_ahead(amounts) {
            return Err(NotReserved::Refused(refused));
        }
        let buckets = &self.estimate.account.buckets;
        let homes = small_limits::homes(&self.routed.gateway.member, buckets);
        if self.asks_homes && !homes.is_empty() {
            return Box::pin(self.reserve_with_homes(homes, (amounts, intent), timeout)).await;
        }
        let reserved = buckets.wallet().reserve((buckets.local_buckets(), amounts), intent, timeout).await;
        reserved.map_err(NotReserved::Refused)
    }

    fn refuse(&mut self, refused: Refused, size: ReservationSize, amounts: &[Amount]) -> Reserved {
        // A generous size does not wait, because the next one is long enough too.
        let hopeless = if size.is_generous { None } else { self.join_queue(refused, amounts) };
        let refused = self.refusal_to_report(hopeless.unwrap_or(refused), amounts);
        match self.denial(refused, amounts.get(refused.portion).copied().unwrap_or_default()) {
            // The queue is too long, which is no reason to cut the response short.
            Reserved::TryAgain(denial) if hopeless.is_some() => Reserved::Stop(denial),
            reserved @ (Reserved::Yes(_) | Reserved::TryAgain(_) | Reserved::Stop(_)) => reserved,
        }
    }

    /// The refusal of a budget that has too little for both this request and those that have waited longer.
    fn queue_ahead(&self, amounts: &[Amount]) -> Option<Refused> {
        let member = &self.routed.gateway.member;
        let buckets = &self.estimate.account.buckets;
        let portion = buckets.iter().zip(amounts).position(|(bucket, amount)| {
            let ahead = bucket.local_bucket.queued_ahead(self.refill_waiter.as_ref());
            ahead > 0 && quota::remaining_uncached(member, bucket).amount < ahead.saturating_add(*amount)
        })?;
        let budget = buckets[portion].local_bucket.name().budget;
        Some(Refused { portion, reason: RefusalReason::Contended { budget } })
    }

    /// Queues the request at a contended budget. Returns a final refusal if it could not be served within its wait.
    fn join_queue(&mut self, Refused { portion, reason }: Refused, amounts: &[Amount]) -> Option<Refused> {
        let RefusalReason::Contended { budget } = reason else { return None };
        let buckets = &self.estimate.account.buckets;
        let bucket = buckets.get(portion).filter(|_| self.refill_waiter.is_none())?;

        let gateway = self.routed.gateway;
        // While most of a bucket is unspent, a regional group may be mistaken that the rest is in use.
        let status = buckets.budget_status(&gateway.member, bucket);
        if !gateway.member.wallet.is_global(buckets.wallet()) && status.spent <= status.left() {
            return None;
        }
        let balance = RefillBalance {
            available: quota::remaining_uncached(&gateway.member, bucket).amount,
            unspent: quota::unspent(&gateway.member, bucket),
        };
        let wait_ms = u64::try_from(gateway.limits.contention_wait.as_millis()).unwrap_or(u64::MAX);
        let now = gateway.member.wallet.now();
        match bucket.local_bucket.wait_for_refill(
            (&bucket.budget.budget, balance),
            amounts[portion],
            wait_ms,
            now,
        ) {
            RefillWait::Unbounded => None,
            RefillWait::Queued(waiter) => {
                self.refill_waiter = Some(waiter);
                None
            }
            RefillWait::Refused { retry_ms } => {
                Some(Refused { portion, reason: RefusalReason::Exhausted { budget, until_ms: retry_ms } })
            }
        }
    }

    /// Chooses the refusal to report. The wallet names the first budget that cannot pay. If a budget that refuses with
    /// 402 is spent too, the client must learn of that one, or it would retry in vain.
    fn refusal_to_report(&self, refused: Refused, amounts: &[Amount]) -> Refused {
        let member = &self.routed.gateway.member;
        let buckets = &self.estimate.account.buckets;
        // A hard limit refuses with 402, and neither an alternative budget, another backend nor a gradual refill can
        // help.
        let is_hard_limit = |RequestBucket { budget, .. }: &RequestBucket| {
            budget.refusal_status == StatusCode::PAYMENT_REQUIRED
                && budget.alternative_group.is_none()
                && budget.budget.enforcement == Enforcement::Strict
                && budget.budget.on_exhausted == OnExhausted::Refuse
                && !matches!(budget.budget.window, Window::Rolling(_))
        };
        if !matches!(refused.reason, RefusalReason::Exhausted { .. })
            || buckets.get(refused.portion).is_none_or(is_hard_limit)
        {
            return refused;
        }
        let is_spent = |(bucket, amount): (&RequestBucket, &Amount)| {
            is_hard_limit(bucket) && buckets.budget_status(member, bucket).left() < *amount
        };
        let Some(portion) = buckets.iter().zip(amounts).position(is_spent) else { return refused };
        let until_ms = quota::remaining_uncached(member, &buckets[portion]).until_ms.unwrap_or(u64::MAX);
        Refused {
            portion,
            reason: RefusalReason::Exhausted {
                budget: buckets[portion].local_bucket.name().budget,
                until_ms,
            },
        }
    }

    /// Whether another budget in the same group of alternatives can pay instead of the one that refused.
    fn has_alternative(&self, index: usize) -> bool {
        let group = |bucket: &RequestBucket| bucket.budget.alternative_group;
        let Some(refused_group) = self.estimate.account.buckets.get(index).and_then(group) else {
            return false;
        };
        self.estimate.account.buckets.iter().filter(|bucket| group(bucket) == Some(refused_group)).count() > 1
    }

    /// Translates the wallet's refusal of `amount`.
    fn denial(
        &self,
        Refused { portion: index, reason: refusal_reason }: Refused,
        amount: Amount,
    ) -> Reserved {
        // A refusal whose index names no budget concerns the wallet itself.
        let Some(bucket @ RequestBucket { budget, .. }) = self.estimate.account.buckets.get(index) else {
            let is_backlog = refusal_reason == RefusalReason::Backlog;
            let cause = if is_backlog { Unavailable::UsageBacklog } else { Unavailable::JournalFailed };
            return Reserved::Stop(BudgetRefusal::Unavailable { budget: None, cause }.into());
        };
        let on_exhausted = budget.budget.on_exhausted;
        let remaining = quota::remaining_uncached(&self.routed.gateway.member, bucket);
        let state = |until_ms: Option<u64>| {
            let until_ms = until_ms.or(remaining.until_ms);
            let budget_status =
                self.estimate.account.buckets.budget_status(&self.routed.gateway.member, bucket);
            Box::new(BudgetState::new(bucket, amount, Remaining { until_ms, ..remaining }, budget_status))
        };
        let budget_name = || Some(budget.resource.clone());
        let inconclusive = |cause| Denial::from(BudgetRefusal::Unavailable { budget: budget_name(), cause });
        let deny = |refusal: BudgetRefusal| {
            let provisional_for = self.is_provisional(bucket).then(|| self.typical_duration());
            Reserved::TryAgain(Denial {
                refusal: refusal.into(),
                on_exhausted,
                bucket: Some(bucket.clone()),
                provisional_for,
            })
        };
        match refusal_reason {
            RefusalReason::Exhausted { until_ms, .. } => {
                deny(BudgetRefusal::Exhausted(state(Some(until_ms))))
            }
            RefusalReason::NeedsLease => Reserved::TryAgain(inconclusive(Unavailable::NoLease)),
            RefusalReason::Contended { .. } => {
                deny(BudgetRefusal::Contended { state: state(None), wait: self.typical_duration() })
            }
            RefusalReason::TooLarge { .. } => deny(BudgetRefusal::OverBudget(state(None))),
            // The wallet also reports a failed journal as `Unreachable`.
            RefusalReason::Unreachable if self.routed.gateway.member.wallet.failure().is_some() => {
                Reserved::Stop(inconclusive(Unavailable::JournalFailed))
            }
            RefusalReason::Unreachable => Reserved::TryAgain(inconclusive(Unavailable::NoResponse)),
            RefusalReason::NoBucket { .. } => Reserved::Stop(inconclusive(Unavailable::NoBucket)),
            RefusalReason::Draining => Reserved::Stop(inconclusive(Unavailable::Draining)),
            RefusalReason::QueueFull { .. } => Reserved::Stop(inconclusive(Unavailable::QueueFull)),
            RefusalReason::Backlog => Reserved::Stop(inconclusive(Unavailable::UsageBacklog)),
        }
    }

    fn is_provisional(&self, bucket: &RequestBucket) -> bool {
        let has_statistics = self.estimate.account.usage_stats.length(MEDIAN).is_some();
        self.estimate.limits_output() && !has_statistics && bucket.local_bucket.is_held()
    }

    /// The typical duration of a response from this model.
    fn typical_duration(&self) -> Duration {
        self.estimate.account.usage_stats.model.average_duration()
    }
}
