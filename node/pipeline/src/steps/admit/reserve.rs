//! Acquires the reservation for one candidate, and waits if other requests have reserved the quota.
//!
//! ```text
//! budgets are ample ─▶ reserve the max cost
//!        │ no
//!        ▼
//! count the input ─▶ choose a length ─▶ reserve ─┬▶ grow with the response
//!                           ▲                    │ exhausted for this window
//!                           └─ a shorter length ─┘
//! ```
//!
//! `decision` chooses the sizes to try, and defines *ample*, *cap* and *large reservation*. A denial is *final* if the
//! budget cannot pay in this window, *temporary* if other requests have reserved the quota, and *inconclusive* if the
//! cluster gave no decision.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::StatusCode;
use tollgate_ratelimit::budget::{Enforcement, OnExhausted};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{RefusalReason, Refused};
use tollgate_ratelimit::window::Window;

use super::decision::{OutputControl, ReservationSize, ReservationSizes};
use super::denial::Denial;
use super::estimate::{CostEstimate, MEDIAN, Stage};
use super::stream_lease::{self, StreamLease};
use crate::billing::account::account;
use crate::billing::active::ActiveReservation;
use crate::call::plan::Routed;
use crate::call::upstream_request::InputCounter;
use crate::quota::wait::Wait;
use crate::quota::{self, Remaining, RequestBucket};
use crate::refusal::Refusal;
use crate::refusal::budget::{BudgetRefusal, Unavailable};
use crate::refusal::budget_state::BudgetState;

/// Each further read of an outdated balance is delayed by this much more, to let the replica catch up.
const READ_DELAY: Duration = Duration::from_millis(10);
/// The max number of times that a request reads the balance again after the cluster refused an amount that the balance
/// seemed to cover.
const MAX_OUTDATED_READS: u32 = 6;
/// A request waits at least this long for the cluster to register a new budget.
const MIN_NEW_BUDGET_WAIT: Duration = Duration::from_secs(1);
/// An attempt without a decision that ends sooner than this has failed without waiting.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);
/// The further time that a request waits for other nodes to return their leases, before it accepts a lower cap.
const RECALL_WAIT: Duration = Duration::from_secs(1);

/// The result of an attempt to reserve. After its error, waiting or a smaller size may still succeed. A function that
/// returns `Result<Attempt, Denial>` uses the outer error for a denial that is final.
type Attempt = Result<Box<ActiveReservation>, Denial>;

/// Whether another candidate could serve the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OtherCandidates {
    Available,
    None,
}

/// Reserves the request's cost at one candidate.
pub(crate) async fn reserve_for(
    routed: Routed<'_>,
    candidate: usize,
    others: OtherCandidates,
    counter: InputCounter,
) -> Result<Box<ActiveReservation>, Denial> {
    let gateway = routed.gateway;
    let estimate = estimate(routed, candidate).await?;
    let wait = gateway.admission_wait();
    let started = Instant::now();
    let mut deadline = started + wait;
    let final_deadline = deadline + gateway.limits.contention_wait;
    let mut pending = PendingReservation { routed, estimate, started, final_deadline };
    let mut contention = None;
    // There is a size before the input is counted only if the budgets are ample, or count only requests.
    if let Some(&full) = pending.estimate.decide(Stage::UpperBound).first() {
        let last_denial = match pending.reserve(full, deadline).await? {
            Ok(active) => return Ok(active),
            Err(denial) => denial,
        };
        if !pending.estimate.can_refine() {
            return Box::pin(pending.wait(last_denial, others)).await;
        }
        if last_denial.is_temporary() {
            contention = Some(last_denial);
        }
    }
    let count_started = Instant::now();
    Box::pin(pending.estimate.refine(counter)).await?;
    let counting = count_started.elapsed(); // Not part of the wait.
    deadline += counting;
    pending.final_deadline += counting;
    match Box::pin(pending.try_all(others, deadline)).await? {
        Ok(active) => Ok(active),
        // If the second attempt only timed out, the first refusal is more informative.
        Err(denial) => {
            let last_denial = match contention {
                Some(contention) if denial.is_inconclusive() => contention,
                Some(_) | None => denial,
            };
            Box::pin(pending.wait(last_denial, others)).await
        }
    }
}

/// Estimates the request's cost. If one of its budgets is new, waits for the cluster to register it, as long as
/// for a lease.
pub(crate) async fn estimate(routed: Routed<'_>, candidate: usize) -> Result<CostEstimate<'_>, Refusal> {
    let gateway = routed.gateway;
    let mut wait = None;
    loop {
        let estimate = CostEstimate::new(routed, candidate);
        let is_new = matches!(
            estimate,
            Err(Refusal::Budget(BudgetRefusal::Unavailable { cause: Unavailable::NotRegistered, .. }))
        );
        if !is_new {
            return estimate;
        }
        let take_permit = || gateway.long_waiters.take(routed.call.memory.principal());
        let (wait, permit) = wait.get_or_insert_with(|| (Wait::start(), take_permit()));
        // The wait is extended for a likely leader election, if the node has room for another long waiter.
        let is_long = permit.is_ok() && gateway.waits_for_election(wait.elapsed());
        let extension = if is_long { gateway.limits.contention_wait } else { Duration::ZERO };
        if !wait.pause((gateway.admission_wait() + extension).max(MIN_NEW_BUDGET_WAIT)).await {
            return estimate;
        }
    }
}

/// Whether `bucket` would also pay for the request at `candidate`.
pub(super) fn covers(bucket: &RequestBucket, routed: Routed<'_>, candidate: usize) -> bool {
    let account = account(routed, candidate);
    account.is_ok_and(|account| {
        account.buckets.iter().any(|other| other.local_bucket.name() == bucket.local_bucket.name())
    })
}

/// A reservation in progress for one candidate.
struct PendingReservation<'a> {
    routed: Routed<'a>,
    estimate: CostEstimate<'a>,
    started: Instant,
    /// Each further attempt gets its own timeout, which is seconds in a multi-region cluster. This bounds their sum.
    final_deadline: Instant,
}

impl PendingReservation<'_> {
    /// Tries each reservation size in turn.
    async fn try_all(&mut self, others: OtherCandidates, mut deadline: Instant) -> Result<Attempt, Denial> {
        self.estimate.update_bound();
        let mut may_start_small = !self.estimate.has_large_reservations();
        let mut sizes = self.estimate.decide(Stage::Counted { max_length: u64::MAX });
        if may_start_small && self.wait_for_stream_lease(&mut sizes).await == StreamLease::Arrived {
            deadline = Instant::now() + self.routed.gateway.admission_wait();
        }
        let mut last_denial: Option<Denial> = None;
        let mut outdated_reads = 0..MAX_OUTDATED_READS;
        while !sizes.is_empty() {
            let size = sizes.remove(0);
            let now = Instant::now();
            // Keep half of the time for the next size.
            let mut until =
                if size.is_generous { now + deadline.saturating_duration_since(now) / 2 } else { deadline };
            if self.keeps_own_cap(size, &sizes) {
                until += RECALL_WAIT;
                deadline += RECALL_WAIT;
            }
            let mut result = self.reserve(size, until).await?;
            // Before the response is capped because of a late lease, this size gets the rest of the time. If it fails
            // in that way again, the shorter sizes are not tried.
            if until < deadline && self.would_cap_in_vain(result.as_ref().err(), &sizes) {
                result = self.reserve(size, deadline).await?;
            }
            if self.would_cap_in_vain(result.as_ref().err(), &sizes) {
                sizes.clear();
            }
            let denial = match result {
                // Other requests made large reservations while this request waited. They could take the quota that it
                // needs to grow, so choose the size again.
                Ok(active)
                    if may_start_small && active.is_growing() && self.estimate.has_large_competitors() =>
                {
                    drop(active);
                    may_start_small = false;
                    sizes = self.estimate.decide(Stage::Counted { max_length: u64::MAX });
                    deadline = Instant::now() + self.routed.gateway.admission_wait();
                    continue;
                }
                Ok(active) => return Ok(Ok(active)),
                Err(denial) => denial,
            };
            let should_fail_over =
                denial.on_exhausted == OnExhausted::NextPriority && others == OtherCandidates::Available;
            if sizes.is_empty() && denial.is_final() {
                sizes = self.shorter_sizes(size, outdated_reads.next()).await;
                deadline = deadline.max(Instant::now() + self.routed.gateway.admission_wait());
            }
            // A timeout is less informative than an earlier refusal.
            if last_denial.is_none() || !denial.is_inconclusive() {
                last_denial = Some(denial);
            }
            // Waiting or failing over is better than a shorter reservation, which could truncate the response. A
            // generous size is the exception, because the next size is long enough too.
            if !size.is_generous
                && (should_fail_over || last_denial.as_ref().is_some_and(Denial::is_temporary))
            {
                break;
            }
        }
        let no_backend =
            || Denial::from(Refusal::NoBackend { route: self.routed.plan.rule.route.to_string() });
        let last_denial = last_denial.unwrap_or_else(no_backend);
        Ok(Err(if self.is_provisional(&last_denial) {
            last_denial.into_temporary(self.typical_duration())
        } else {
            last_denial
        }))
    }

    /// If the reservation will grow, waits for the lease that it needs, and updates `sizes` to the new balances.
    async fn wait_for_stream_lease(&self, sizes: &mut ReservationSizes) -> StreamLease {
        let is_growing = |size: &ReservationSize| size.control == OutputControl::Growing;
        let Some(first) = sizes.first().copied().filter(is_growing) else { return StreamLease::Present };
        let lease =
            stream_lease::wait_for(self.routed, &self.estimate, first.length, self.final_deadline).await;
        // If the cluster has become too slow, a new decision would choose a cap and wait for a second, larger lease.
        if lease == StreamLease::Arrived && self.estimate.can_grow() {
            *sizes = self.estimate.decide(Stage::Counted { max_length: u64::MAX });
        }
        lease
    }

    /// Whether the next size would cap the response only because a lease is late. A partitioned region is the exception,
    /// because what it holds is all that it will get.
    fn would_cap_in_vain(&self, denial: Option<&Denial>, next: &[ReservationSize]) -> bool {
        let (Some(denial), Some(next)) = (denial, next.first()) else { return false };
        let member = &self.routed.gateway.member;
        let is_regional = !member.wallet.is_global(&member.wallet.current());
        if next.control != OutputControl::Capped || (is_regional && member.partition_reason().is_some()) {
            return false;
        }
        let is_ample = || !self.estimate.decide(Stage::UpperBound).is_empty();
        denial.is_inconclusive() || (denial.is_temporary() && is_ample())
    }

    /// Whether `size` leaves the request unchanged, the next one would lower its cap, and only other nodes can hold the quota.
    fn keeps_own_cap(&self, size: ReservationSize, next: &[ReservationSize]) -> bool {
        size.control == OutputControl::Full
            && next.first().is_some_and(|next| next.control == OutputControl::Capped)
            && self.estimate.is_alone()
            && self.routed.gateway.member.partition_reason().is_none()
    }

    /// Decides again after the cluster refused `size`, which means that this node's balance was outdated. The balance
    /// is read again a few times. After that, each refusal halves the length.
    async fn shorter_sizes(&self, size: ReservationSize, outdated_reads: Option<u32>) -> ReservationSizes {
        let max_length =
            if outdated_reads.is_some() { size.length.saturating_sub(1) } else { size.length / 2 };
        let decide = || {
            let mut sizes = self.estimate.decide(Stage::Counted { max_length });
            sizes.retain(|next| next.length < size.length);
            sizes
        };
        if let Some(reads) = outdated_reads
            && !decide().is_empty()
        {
            tokio::time::sleep(READ_DELAY * reads).await;
        }
        decide()
    }

    /// Whether a refusal is based on default response lengths, while in-flight requests will soon provide real ones.
    fn is_provisional(&self, denial: &Denial) -> bool {
        let is_final = matches!(denial.refusal, Refusal::Budget(BudgetRefusal::Exhausted(_)));
        let is_unknown =
            self.estimate.limits_output() && self.estimate.account.usage_stats.length(MEDIAN).is_none();
        is_final && is_unknown && denial.bucket.as_ref().is_some_and(|bucket| bucket.local_bucket.is_held())
    }

    /// Retries until other requests release enough quota, a leader is elected, or the wait times out.
    async fn wait(
        &mut self,
        mut last_denial: Denial,
        others: OtherCandidates,
    ) -> Result<Box<ActiveReservation>, Denial> {
        let limits = &self.routed.gateway.limits;
        let permit = self.routed.gateway.long_waiters.take(self.routed.call.memory.principal());
        let max_wait =
            if permit.is_ok() { limits.contention_wait } else { self.routed.gateway.admission_wait() };
        let wait = Wait::start();
        let mut attempt_started = self.started;
        // The last attempt needs its whole timeout. Otherwise it would settle for a smaller reservation.
        let time_left = self.final_deadline.saturating_duration_since(Instant::now());
        let contention_wait = max_wait.min(time_left.saturating_sub(self.routed.gateway.admission_wait()));
        loop {
            let max_wait = if last_denial.is_temporary() {
                contention_wait
            } else if last_denial.is_inconclusive()
                && self.routed.gateway.waits_for_election(self.started.elapsed())
            {
                max_wait.min(time_left)
            } else {
                return Err(last_denial);
            };
            let should_fail_over =
                last_denial.on_exhausted == OnExhausted::NextPriority && others == OtherCandidates::Available;

            // After a timeout, the request queues again at once, because a pause could miss the next batch of leases.
            let has_timed_out = last_denial.is_inconclusive() && attempt_started.elapsed() >= MIN_TIMEOUT;
            // The leader has just reported contention, so waiting requests do not each query it again. They retry
            // against this node's leases, which regain the quota that other requests release.
            if should_fail_over
                || wait.elapsed() >= max_wait
                || !(has_timed_out || wait.pause(max_wait).await)
            {
                return Err(last_denial);
            }
            attempt_started = Instant::now();
            match self.try_all(others, Instant::now() + self.routed.gateway.admission_wait()).await? {
                Ok(active) => return Ok(active),
                // A timeout is less informative than the earlier refusal, except in a partition.
                Err(denial)
                    if denial.is_inconclusive()
                        && self.routed.gateway.member.partition_reason().is_none() => {}
                Err(denial) => last_denial = denial,
            }
        }
    }

    /// Reserves the cost of a response of `size`, and waits for it until `until`.
    async fn reserve(&mut self, size: ReservationSize, mut until: Instant) -> Result<Attempt, Denial> {
        let mut refreshed = false;
        loop {
            let amounts = self.estimate.amounts(size.length)?;
            let intent = self.estimate.intent(size.length);
            let buckets = &self.estimate.account.buckets;
            let timeout = until.min(self.final_deadline).saturating_duration_since(Instant::now());
            let requested = (buckets.local_buckets(), &amounts[..]);
            let Refused { part: index, reason } =
                match buckets.wallet().reserve(requested, &intent, timeout).await {
                    Ok(reservation) => return Ok(Ok(Box::new(self.estimate.activate(reservation, size)))),
                    Err(refused) => refused,
                };
            if matches!(reason, RefusalReason::NoBucket { .. }) && !refreshed {
                // The budget was recreated with a new ID.
                quota::invalidate(&buckets[index].budget);
                self.estimate.reload_account()?;
                refreshed = true;
            } else if !refreshed && quota::has_switched(&self.routed.gateway.member, &self.estimate.account) {
                // The node has switched between the global wallet and the regional one.
                self.estimate.reload_account()?;
                refreshed = true;
                until = Instant::now() + self.routed.gateway.admission_wait();
            } else if self.has_alternative(index) {
                self.estimate.account = Arc::new(self.estimate.account.without(index));
            } else {
                let refused = self.most_final(Refused { part: index, reason }, &amounts);
                let amount = amounts.get(refused.part).copied().unwrap_or_default();
                return self.denial(refused, amount);
            }
        }
    }

    /// Chooses the refusal to report. The wallet names the first budget that cannot pay. If a budget that refuses with
    /// 402 is spent too, the client must learn of that one, or it would retry in vain.
    fn most_final(&self, refused: Refused, amounts: &[Amount]) -> Refused {
        let member = &self.routed.gateway.member;
        let buckets = &self.estimate.account.buckets;
        // Such a budget refuses with 402, and neither an alternative, a fallback nor a gradual refill can help.
        let is_final = |RequestBucket { budget, .. }: &RequestBucket| {
            budget.refusal_status == StatusCode::PAYMENT_REQUIRED
                && budget.alternative_group.is_none()
                && budget.budget.enforcement == Enforcement::Strict
                && budget.budget.on_exhausted == OnExhausted::Refuse
                && !matches!(budget.budget.window, Window::Rolling(_))
        };
        if !matches!(refused.reason, RefusalReason::Exhausted { .. })
            || buckets.get(refused.part).is_none_or(is_final)
        {
            return refused;
        }
        let is_spent = |(bucket, amount): (&RequestBucket, &Amount)| {
            is_final(bucket) && buckets.budget_status(member, bucket).left() < *amount
        };
        let Some(part) = buckets.iter().zip(amounts).position(is_spent) else { return refused };
        let until_ms = quota::remaining_uncached(member, &buckets[part]).until_ms.unwrap_or(u64::MAX);
        Refused {
            part,
            reason: RefusalReason::Exhausted { budget: buckets[part].local_bucket.name().budget, until_ms },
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
        Refused { part: index, reason: refusal_reason }: Refused,
        amount: Amount,
    ) -> Result<Attempt, Denial> {
        // A refusal whose index names no budget is reported as a journal failure.
        let Some(bucket @ RequestBucket { budget, .. }) = self.estimate.account.buckets.get(index) else {
            return Err(BudgetRefusal::Unavailable { budget: None, cause: Unavailable::JournalFailed }.into());
        };
        let on_exhausted = budget.budget.on_exhausted;
        let remaining = quota::remaining_uncached(&self.routed.gateway.member, bucket);
        let state = |until_ms: Option<u64>| {
            let until_ms = until_ms.or(remaining.until_ms);
            let budget_status =
                self.estimate.account.buckets.budget_status(&self.routed.gateway.member, bucket);
            Box::new(BudgetState::new(budget, amount, Remaining { until_ms, ..remaining }, budget_status))
        };
        let budget_name = || Some(budget.resource.clone());
        let inconclusive = |cause| Denial::from(BudgetRefusal::Unavailable { budget: budget_name(), cause });
        let deny = |refusal: BudgetRefusal| {
            Ok(Err(Denial { refusal: refusal.into(), on_exhausted, bucket: Some(bucket.clone()) }))
        };
        match refusal_reason {
            RefusalReason::Exhausted { until_ms, .. } => {
                deny(BudgetRefusal::Exhausted(state(Some(until_ms))))
            }
            RefusalReason::NeedsLease => Ok(Err(inconclusive(Unavailable::NoLease))),
            RefusalReason::Contended { .. } => {
                deny(BudgetRefusal::Contended { state: state(None), wait: self.typical_duration() })
            }
            RefusalReason::TooLarge { .. } => deny(BudgetRefusal::OverBudget(state(None))),
            // The wallet also reports a failed journal as `Unreachable`.
            RefusalReason::Unreachable if self.routed.gateway.member.wallet.failure().is_some() => {
                Err(inconclusive(Unavailable::JournalFailed))
            }
            RefusalReason::Unreachable => Ok(Err(inconclusive(Unavailable::NoResponse))),
            RefusalReason::NoBucket { .. } => Err(inconclusive(Unavailable::NoBucket)),
            RefusalReason::Draining => Err(inconclusive(Unavailable::Draining)),
            RefusalReason::QueueFull { .. } => Err(inconclusive(Unavailable::QueueFull)),
        }
    }

    /// The typical duration of a response from this model.
    fn typical_duration(&self) -> Duration {
        self.estimate.account.usage_stats.model.average_duration()
    }
}
