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
//! A *candidate* is one of the backends of the route rule. A budget is *ample* if it has far more left than the
//! request's max cost. `decision` chooses the *sizes* to try: output lengths, longest first. A *growing* reservation is
//! extended while the response streams. A *capped* one sends its length upstream as the response's max length. A
//! *large* one is far above what its request is likely to use.
//!
//! A denial is *final* if the budget cannot pay in this window, *temporary* if other requests have reserved the quota,
//! and *inconclusive* if the cluster gave no decision. One attempt waits up to `admission_wait` for a lease. After a
//! temporary denial, attempts are repeated for up to `contention_wait`.

mod once;

use std::time::{Duration, Instant};

use tollgate_ratelimit::budget::OnExhausted;

use super::decision::{OutputControl, ReservationSize, ReservationSizes};
use super::denial::Denial;
use super::estimate::{CostEstimate, MEDIAN, Stage};
use super::prompt;
use super::stream_lease::{self, StreamLease};
use crate::billing::account::account;
use crate::billing::active::ActiveReservation;
use crate::call::plan::Routed;
use crate::call::upstream_request::InputCounter;
use crate::quota::RequestBucket;
use crate::quota::wait::Wait;
use crate::refusal::Refusal;
use crate::refusal::budget::{BudgetRefusal, Unavailable};

/// The nth time that an outdated balance is read again, the request first waits n times this long, so that this node's
/// replica can catch up.
const READ_DELAY: Duration = Duration::from_millis(10);
/// The max number of times that a request reads the balance again after the cluster refused an amount that the balance
/// seemed to cover.
const MAX_OUTDATED_READS: u32 = 6;
/// A request waits at least this long for the cluster to register a new budget.
const MIN_NEW_BUDGET_WAIT: Duration = Duration::from_secs(1);
/// An inconclusive attempt that took at least this long counts as a timeout. A shorter one failed without waiting.
const MIN_TIMEOUT: Duration = Duration::from_millis(100);
/// The further time that a request waits for other nodes to return their leases, before it accepts a lower cap.
const RECALL_WAIT: Duration = Duration::from_secs(1);
/// The input has been counted, and the cluster has not refused any length yet.
const ANY_LENGTH: Stage = Stage::Counted { max_length: u64::MAX };

/// The result of an attempt to reserve. After its error, waiting or a smaller size may still succeed. In
/// `Result<Attempt, Denial>`, the outer error means that neither can help, and ends all attempts.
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
    // The denial of the max cost, if other requests hold the quota for it.
    let mut contention = None;
    // The size of the max cost, if its lease is only late and may still arrive.
    let mut awaited_size = None;
    // First try the max cost, without counting the input. `decide` offers that size only if the budgets are ample, or
    // count only requests.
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
        } else if last_denial.is_inconclusive() {
            awaited_size = Some(full);
        }
    }

    // Count the input, and try the sizes that fit the budgets. The time for counting is not part of the wait.
    let count_started = Instant::now();
    if let Some(size) = awaited_size
        && let Some(active) = Box::pin(pending.reserve_while_loading(size)).await?
    {
        return Ok(active);
    }
    Box::pin(pending.estimate.refine(counter)).await?;
    let counting = count_started.elapsed();
    deadline += counting;
    pending.final_deadline += counting;
    match Box::pin(pending.try_all(others, deadline)).await? {
        Ok(active) => Ok(active),
        // If this only timed out, the temporary denial of the max cost (`contention`) is more informative.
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
        let estimate = CostEstimate::new(routed, candidate).await;
        let is_new = matches!(
            estimate,
            Err(Refusal::Budget(BudgetRefusal::Unavailable { cause: Unavailable::NotRegistered, .. }))
        );
        if !is_new {
            return estimate;
        }
        // The node limits how many requests may wait for long. The wait and its permit start in the first round.
        let take_permit = || gateway.long_waiters.take(routed.call.memory.principal());
        let (wait, permit) = wait.get_or_insert_with(|| (Wait::start(), take_permit()));
        // The wait is extended for a likely leader election, if the node has room for another long waiter.
        let is_long = permit.is_ok() && gateway.waits_for_election(wait.elapsed());
        let extension = if is_long { gateway.limits.contention_wait } else { Duration::ZERO };
        if !wait.pause((gateway.admission_wait() + extension).max(MIN_NEW_BUDGET_WAIT)).await {
            return estimate;
        } else if gateway.drain.started.is_set() {
            return Err(Refusal::Draining);
        }
    }
}

/// Whether `bucket` would also pay for the request at `candidate`.
pub(super) fn covers(bucket: &RequestBucket, routed: Routed<'_>, candidate: usize) -> bool {
    let account = account(routed, candidate, bucket.other_models.as_deref().map_or(&[], Vec::as_slice));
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
    /// Keeps waiting for a late lease until the tokenizer is loaded. The lease usually arrives first.
    async fn reserve_while_loading(
        &mut self,
        size: ReservationSize,
    ) -> Result<Option<Box<ActiveReservation>>, Denial> {
        let model = self.estimate.model.to_string();
        let until = self.final_deadline;
        tokio::select! {
            biased;
            () = prompt::load_tokenizer(model) => Ok(None),
            attempt = self.reserve(size, until) => Ok(attempt?.ok()),
        }
    }

    /// Tries each reservation size in turn, until one succeeds or a shorter one would not help.
    async fn try_all(&mut self, others: OtherCandidates, mut deadline: Instant) -> Result<Attempt, Denial> {
        self.estimate.update_bound();
        // A small, growing reservation is risky next to large ones, which could take the quota that it needs to grow.
        let mut may_start_small = !self.estimate.has_large_reservations();
        let mut sizes = self.estimate.decide(ANY_LENGTH);
        if may_start_small && self.wait_for_stream_lease(&mut sizes).await == StreamLease::Arrived {
            deadline = Instant::now() + self.routed.gateway.admission_wait();
        }
        let mut last_denial: Option<Denial> = None;
        // This yields the number of each further read of the balance, and `None` once they are used up.
        let mut outdated_reads = 0..MAX_OUTDATED_READS;
        while !sizes.is_empty() {
            let size = sizes.remove(0);
            let result = self.try_size(size, &sizes, &mut deadline).await?;
            // If only a lease is late, fail and let the caller wait, instead of capping the response.
            if self.would_cap_needlessly(result.as_ref().err(), &sizes) {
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
                    sizes = self.estimate.decide(ANY_LENGTH);
                    deadline = Instant::now() + self.routed.gateway.admission_wait();
                    continue;
                }
                Ok(active) => return Ok(Ok(active)),
                Err(denial) => denial,
            };
            let should_fail_over =
                denial.on_exhausted == OnExhausted::NextPriority && others == OtherCandidates::Available;
            // The cluster has refused the last size, so this node's balance was too high. Look for shorter sizes.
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
        Ok(Err(self.denial_to_report(last_denial)))
    }

    /// The outcome of `try_all` if no size was reserved. `last_denial` is `None` if there was no size to try.
    fn denial_to_report(&self, last_denial: Option<Denial>) -> Denial {
        let no_backend =
            || Denial::from(Refusal::NoBackend { route: self.routed.plan.rule.route.to_string() });
        let denial = last_denial.unwrap_or_else(no_backend);
        if self.is_provisional(&denial) { denial.into_temporary(self.typical_duration()) } else { denial }
    }

    /// Tries one size, and decides how much of the time until `deadline` it gets. `next` has the sizes that follow it.
    async fn try_size(
        &mut self,
        size: ReservationSize,
        next: &[ReservationSize],
        deadline: &mut Instant,
    ) -> Result<Attempt, Denial> {
        let now = Instant::now();
        // A generous size is longer than the response needs, so it leaves half of the time for the next size.
        let mut until =
            if size.is_generous { now + deadline.saturating_duration_since(now) / 2 } else { *deadline };
        if self.should_wait_for_recall(size, next) {
            until += RECALL_WAIT;
            *deadline += RECALL_WAIT;
        }
        let result = self.reserve(size, until).await?;
        // A late lease is no reason to cap the response, so this size gets the rest of the time too.
        if until < *deadline && self.would_cap_needlessly(result.as_ref().err(), next) {
            return self.reserve(size, *deadline).await;
        }
        Ok(result)
    }

    /// If the reservation will grow, waits for the lease that it needs, and updates `sizes` to the new balances.
    async fn wait_for_stream_lease(&self, sizes: &mut ReservationSizes) -> StreamLease {
        let is_growing = |size: &ReservationSize| size.control == OutputControl::Growing;
        let Some(first) = sizes.first().copied().filter(is_growing) else { return StreamLease::Present };
        let lease =
            stream_lease::wait_for(self.routed, &self.estimate, first.length, self.final_deadline).await;
        // Decide again only if the reservation can still grow. If the cluster has become too slow for that, a new
        // decision would choose a cap and wait for a second, larger lease.
        if lease == StreamLease::Arrived && self.estimate.can_grow() {
            *sizes = self.estimate.decide(ANY_LENGTH);
        }
        lease
    }

    /// Whether the next size would cap the response although the quota probably exists. That is so if the cluster gave
    /// no decision, or if other requests hold quota of a budget that is ample. In a partitioned region, a cap is never
    /// needless, because the region will get no more quota.
    fn would_cap_needlessly(&self, denial: Option<&Denial>, next: &[ReservationSize]) -> bool {
        let (Some(denial), Some(next)) = (denial, next.first()) else { return false };
        let member = &self.routed.gateway.member;
        let is_regional = !member.wallet.is_global(&member.wallet.current());
        if next.control != OutputControl::Capped || (is_regional && member.partition_reason().is_some()) {
            return false;
        }
        let is_ample = || !self.estimate.decide(Stage::UpperBound).is_empty();
        denial.is_inconclusive() || (denial.is_temporary() && is_ample())
    }

    /// Whether to wait longer for other nodes to return their leases. That is worthwhile if `size` leaves the request
    /// unchanged while the next size would cap it, no other request here competes for the quota, and the other nodes
    /// are reachable.
    fn should_wait_for_recall(&self, size: ReservationSize, next: &[ReservationSize]) -> bool {
        size.control == OutputControl::Full
            && next.first().is_some_and(|next| next.control == OutputControl::Capped)
            && self.estimate.is_alone()
            && self.routed.gateway.member.partition_reason().is_none()
    }

    /// Decides again after the cluster refused `size`, which means that this node's balance was outdated.
    ///
    /// `outdated_reads` is how often the balance has been read again so far. While it is `Some`, any shorter length may
    /// be chosen. It is `None` after `MAX_OUTDATED_READS`, and each refusal then halves the length.
    async fn shorter_sizes(&self, size: ReservationSize, outdated_reads: Option<u32>) -> ReservationSizes {
        let max_length =
            if outdated_reads.is_some() { size.length.saturating_sub(1) } else { size.length / 2 };
        let decide = || {
            let mut sizes = self.estimate.decide(Stage::Counted { max_length });
            sizes.retain(|next| next.length < size.length);
            sizes
        };
        // Wait for a newer balance only if a shorter size exists at all.
        if let Some(reads) = outdated_reads
            && !decide().is_empty()
        {
            tokio::time::sleep(READ_DELAY * reads).await;
        }
        decide()
    }

    /// Whether a denial for an exhausted budget should count as temporary. Without statistics, the size was based on
    /// default response lengths. Requests that are in flight will provide real lengths, which may be shorter.
    fn is_provisional(&self, denial: &Denial) -> bool {
        let is_exhausted = matches!(denial.refusal, Refusal::Budget(BudgetRefusal::Exhausted(_)));
        let has_no_statistics =
            self.estimate.limits_output() && self.estimate.account.usage_stats.length(MEDIAN).is_none();
        is_exhausted
            && has_no_statistics
            && denial.bucket.as_ref().is_some_and(|bucket| bucket.local_bucket.is_held())
    }

    /// Retries until other requests release enough quota, a leader is elected, the node drains or the wait times out.
    async fn wait(
        &mut self,
        mut last_denial: Denial,
        others: OtherCandidates,
    ) -> Result<Box<ActiveReservation>, Denial> {
        let limits = &self.routed.gateway.limits;
        // The node limits how many requests may wait for long. Without a permit, the wait is short.
        let permit = self.routed.gateway.long_waiters.take(self.routed.call.memory.principal());
        let max_wait =
            if permit.is_ok() { limits.contention_wait } else { self.routed.gateway.admission_wait() };
        let wait = Wait::start();
        let mut attempt_started = self.started;
        // The wait ends one `admission_wait` before the final deadline, so that the last attempt has its whole timeout.
        // With less time, it would accept a smaller reservation.
        let time_left = self.final_deadline.saturating_duration_since(Instant::now());
        let contention_wait = max_wait.min(time_left.saturating_sub(self.routed.gateway.admission_wait()));
        loop {
            // Only two denials are worth waiting for: quota that other requests hold, and a likely leader election.
            let wait_limit = if last_denial.is_temporary() {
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

            if should_fail_over || wait.elapsed() >= wait_limit {
                return Err(last_denial);
            } else if self.routed.gateway.drain.started.is_set() {
                return Err(Refusal::Draining.into());
            }

            // Pause before the next attempt, so that other requests can release quota to this node's leases. After a
            // timeout there is no pause, because it could miss the next batch of leases.
            let has_timed_out = last_denial.is_inconclusive() && attempt_started.elapsed() >= MIN_TIMEOUT;
            if !has_timed_out {
                let has_time_left = wait.pause(wait_limit).await;
                if !has_time_left {
                    return Err(last_denial);
                }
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

    /// The typical duration of a response from this model.
    fn typical_duration(&self) -> Duration {
        self.estimate.account.usage_stats.model.average_duration()
    }
}
