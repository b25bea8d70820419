//! Acquires the reservation for one candidate. `attempts` decides each step, and the loop here carries it out.

mod attempts;
mod homes;
mod once;

use std::time::{Duration, Instant};

use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::wallet::RefillWaiter;

pub(crate) use self::attempts::OtherCandidates;
use self::attempts::{Attempts, Event, Facts, Next};
use self::once::Reserved;
use super::decision::{OutputControl, ReservationSize, ReservationSizes};
use super::denial::Denial;
use super::estimate::{CostEstimate, Stage};
use super::prompt;
use super::stream_lease::{self, StreamLease};
use crate::billing::account::account;
use crate::billing::active::ActiveReservation;
use crate::call::plan::Routed;
use crate::call::upstream_request::InputCounter;
use crate::quota::wait::Wait;
use crate::quota::{RequestBucket, small_limits};
use crate::refusal::Refusal;
use crate::refusal::budget::{BudgetRefusal, Unavailable};

/// A request waits at least this long for the cluster to register a new budget.
const MIN_NEW_BUDGET_WAIT: Duration = Duration::from_secs(1);
/// The input has been counted, and the cluster has not refused any length yet.
const ANY_LENGTH: Stage = Stage::Counted { max_length: u64::MAX };

/// What all of a request's reservations share, at whichever candidate.
pub(crate) struct Reserving<'a> {
    pub(crate) routed: Routed<'a>,
    /// Asks a provider for the size of a prompt.
    pub(crate) counter: InputCounter,
    /// The request limits that have counted the request already.
    pub(crate) prepaid: &'a mut Vec<BucketName>,
}

/// Reserves the request's cost at one candidate.
#[expect(clippy::result_large_err, reason = "the only caller takes the denial apart at once")]
pub(crate) async fn reserve_for(
    reserving: &mut Reserving<'_>,
    candidate: usize,
    others: OtherCandidates,
) -> Result<Box<ActiveReservation>, Denial> {
    let Reserving { routed, counter, .. } = *reserving;
    let gateway = routed.gateway;
    let estimate = estimate(routed, candidate).await?;
    small_limits::record_demand(&gateway.member, &estimate.account.buckets);
    let attempts =
        Attempts::new(others, Instant::now(), gateway.admission_wait(), gateway.limits.contention_wait);
    let prepaid = &mut *reserving.prepaid;
    let mut pending =
        PendingReservation { routed, estimate, attempts, refill_waiter: None, prepaid, asks_homes: true };
    let mut long_wait_permit;

    let longest = pending.estimate.quote(pending.estimate.max_length)?;
    let mut next = pending.attempts.start(pending.estimate.ample_size(&longest));
    let mut first_quote = Some(longest);
    loop {
        // A later step prices the request again, because its input or its price may be better known by then.
        let quote = first_quote.take();
        let event = match next {
            Next::Reserve { size, until } => match pending.reserve(size, quote, until).await {
                Reserved::Yes(active) if pending.is_crowded(&active) => {
                    drop(active);
                    Event::Crowded(pending.estimate.decide(ANY_LENGTH))
                }
                Reserved::Yes(active) => return Ok(active),
                Reserved::TryAgain(denial) => pending.denied(denial),
                Reserved::Stop(denial) => return Err(denial),
            },
            Next::CountInput { awaited } => {
                let started = Instant::now();
                if let Some(size) = awaited {
                    match Box::pin(pending.reserve_while_loading(size)).await {
                        Some(Reserved::Yes(active)) => return Ok(active),
                        Some(Reserved::Stop(denial)) => return Err(denial),
                        Some(Reserved::TryAgain(_)) | None => {}
                    }
                }
                Box::pin(pending.estimate.refine(counter)).await?;
                Event::Counted { took: started.elapsed() }
            }
            Next::ChooseSizes => Box::pin(pending.choose_sizes()).await,
            Next::ChooseShorter { max_length, delay } => {
                Box::pin(pending.choose_shorter(max_length, delay)).await
            }
            Next::AskToWait => {
                long_wait_permit = gateway.long_waiters.take(routed.call.memory.principal());
                Event::Waiting { is_long: long_wait_permit.is_ok() }
            }
            Next::Pause { since, limit } => {
                Wait::since(since).pause(limit).await;
                Event::Paused
            }
            Next::Refuse(denial) => return Err(denial),
            Next::NoSize => {
                return Err(Refusal::NoBackend { route: routed.plan.rule.route.to_string() }.into());
            }
        };
        next = pending.attempts.next(event, pending.facts());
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
    attempts: Attempts,
    refill_waiter: Option<RefillWaiter>,
    prepaid: &'a mut Vec<BucketName>,
    /// False once a small limit's home has failed to answer.
    asks_homes: bool,
}

impl PendingReservation<'_> {
    fn facts(&self) -> Facts {
        let gateway = self.routed.gateway;
        let wallet = &gateway.member.wallet;
        let now = Instant::now();
        Facts {
            now,
            admission_wait: gateway.admission_wait(),
            can_count: self.estimate.can_refine(),
            is_alone: self.estimate.is_alone(),
            is_partitioned: gateway.member.partition_reason().is_some(),
            is_regional: !wallet.is_global(&wallet.current()),
            expects_election: gateway.waits_for_election(self.attempts.elapsed(now)),
            is_draining: gateway.drain.started.is_set(),
        }
    }

    fn denied(&self, denial: Denial) -> Event {
        let is_ample = denial.is_temporary() && !self.estimate.decide(Stage::UpperBound).is_empty();
        Event::Denied { denial, is_ample }
    }

    /// Whether large reservations have appeared while a small one was awaited. They could take what it needs to grow.
    fn is_crowded(&self, active: &ActiveReservation) -> bool {
        self.attempts.starts_small() && active.is_growing() && self.estimate.has_large_competitors()
    }

    /// Keeps waiting for a late lease until the tokenizer is loaded. The lease usually arrives first.
    async fn reserve_while_loading(&mut self, size: ReservationSize) -> Option<Reserved> {
        let model = self.estimate.model.to_string();
        let until = self.attempts.final_deadline();
        tokio::select! {
            biased;
            () = prompt::load_tokenizer(model) => None,
            reserved = self.reserve(size, None, until) => Some(reserved),
        }
    }

    async fn choose_sizes(&mut self) -> Event {
        self.estimate.update_bound();
        let starts_small = !self.estimate.has_large_reservations();
        let mut sizes = self.estimate.decide(ANY_LENGTH);
        let lease =
            if starts_small { self.wait_for_stream_lease(&mut sizes).await } else { StreamLease::Present };
        Event::Chosen { sizes, starts_small, lease }
    }

    /// If the reservation will grow, waits for the lease that it needs, and updates `sizes` to the new balances.
    async fn wait_for_stream_lease(&self, sizes: &mut ReservationSizes) -> StreamLease {
        let is_growing = |size: &ReservationSize| size.control == OutputControl::Growing;
        let Some(first) = sizes.first().copied().filter(is_growing) else { return StreamLease::Present };
        let lease =
            stream_lease::wait_for(self.routed, &self.estimate, first.length, self.attempts.final_deadline())
                .await;
        // Decide again only if the reservation can still grow. If the cluster has become too slow for that, a new
        // decision would choose a cap and wait for a second, larger lease.
        if lease == StreamLease::Arrived && self.estimate.can_grow() {
            *sizes = self.estimate.decide(ANY_LENGTH);
        }
        lease
    }

    /// Decides again after `delay`, in which this node's replica can catch up.
    async fn choose_shorter(&self, max_length: u64, delay: Duration) -> Event {
        let stage = Stage::Counted { max_length };
        let mut sizes = self.attempts.keep_shorter(self.estimate.decide(stage));
        if !sizes.is_empty() && !delay.is_zero() {
            tokio::time::sleep(delay).await;
            sizes = self.attempts.keep_shorter(self.estimate.decide(stage));
        }
        Event::ChosenShorter(sizes)
    }
}
