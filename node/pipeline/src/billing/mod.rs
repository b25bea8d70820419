//! What an admitted call has reserved, and what it is charged.
//!
//! A *candidate* is one of the backends of the call's route rule. An `Account` has the budgets, the price and the
//! ledger row of a call at one candidate. Each of its `buckets` is one budget with this node's local bucket.
//!
//! A call makes one or more *attempts*, each at one candidate. A backend's *Capacity* is a queue that keeps requests
//! within the provider's limits, and a `Clearance` is a request's permission to leave that queue. A *cap* is a max
//! output length that the gateway sends upstream.

pub(crate) mod account;
pub(crate) mod active;
pub(crate) mod bill;
mod cache_hit;
mod caps;
pub(crate) mod grow;
pub(crate) mod job;
pub(crate) mod meter;
mod post_charge;
mod report;
mod stored_row;
pub(crate) mod usage_bound;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use smallvec::SmallVec;
use tollgate_api::exchange::ResponseStats;
use tollgate_api::terms::BillingTerms;
use tollgate_cluster::member::Member;
use tollgate_cluster::wallet::PendingWrite;
use tollgate_config::ActiveConfig;
use tollgate_crds::catalog::OnDisconnect;
use tollgate_crds::{CompiledBudget, ReservationMode, Rule};
use tollgate_ratelimit::budget::BucketName;
use tollgate_ratelimit::capacity::Ending;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::{Certainty, Row};
use tollgate_telemetry::billing;
use tollgate_telemetry::timing::OutputTiming;

use crate::billing::bill::RuleCandidate;
use crate::billing::post_charge::Payer;
use crate::call::choice::Tried;
use crate::call::kind::Kind;
use crate::call::plan::Routed;
use crate::pools::Permit;
use crate::quota::{self, Delivery};
use crate::state::capacity::Clearance;
use active::ActiveReservation;
use bill::{Bill, Outcome};
pub(crate) use grow::Funds;
use meter::MeteredUsage;
use post_charge::Charges;
pub(crate) use report::{BudgetReport, Charged};

/// The reservation and concurrency slot of an admitted request. The reservation is always settled or released, at the
/// latest on drop.
pub(crate) struct Admission {
    /// Counts toward the node's limit of in-flight requests. None for the kinds of call that need no slot.
    pub(crate) slot: Option<Permit>,
    /// Boxed, because it is large and moves through every step.
    pub(crate) active: Option<Box<ActiveReservation>>,
    /// The current attempt's clearances, one for each Capacity of the backend.
    pub(crate) clearances: Vec<Clearance>,
    /// The index of the candidate that the reservation is for.
    pub(crate) candidate: usize,
    /// Candidates to skip: those that a budget refused, and those that are kept for prompts that exceed a context
    /// window.
    pub(crate) skipped: Tried,
    pub(crate) attempt: AttemptState,
    /// The highest cap that fits the provider's rate limit at the current candidate.
    pub(crate) max_cap: u64,
    /// Set when the current attempt's request body starts to go out. Until then, a `Started` attempt costs nothing.
    pub(crate) was_sent: Arc<AtomicBool>,
    /// The usage that the current attempt reported before any output.
    pub(crate) early_usage: Option<Box<MeteredUsage>>,
    /// Which API key and which kind of deployment the current attempt has used.
    pub(crate) delivery: Delivery,
    /// The request limits that their homes have counted, or that were charged when an attempt started. A retry does not
    /// charge them again.
    pub(crate) prepaid: Vec<BucketName>,
    pub(crate) kind: Kind,
    pub(crate) config: Arc<ActiveConfig>,
    pub(crate) rule: Arc<Rule>,
    /// The billing terms that the client requested.
    pub(crate) terms: BillingTerms,
    pub(crate) member: Arc<Member>,
    pub(crate) request_bytes: usize,
    /// The cost in the ledger of all attempts so far, if any had a price.
    pub(crate) cost_nano_usd: Option<Amount>,
}

/// The known state of the latest upstream attempt, which determines what is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptState {
    /// The upstream did not receive the request, or did nothing billable.
    NotStarted,
    /// The upstream rejected the request.
    Rejected,
    /// The attempt began `at` that time, so the upstream may be processing it. `ended` is set once it has failed.
    Started { at: Instant, ended: Option<Instant> },
}

/// Whether an attempt is the last one. Only the last attempt counts as a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FinalAttempt {
    Yes,
    No,
}

impl Admission {
    /// An admission that has reserved nothing yet.
    pub(crate) fn new(Routed { gateway, plan, call }: Routed<'_>, slot: Option<Permit>) -> Self {
        Self {
            slot,
            active: None,
            clearances: Vec::new(),
            candidate: plan.pinned.unwrap_or(0),
            skipped: Tried::new(),
            attempt: AttemptState::NotStarted,
            max_cap: u64::MAX,
            was_sent: Arc::default(),
            early_usage: None,
            delivery: Delivery::default(),
            prepaid: Vec::new(),
            config: Arc::clone(&plan.config),
            kind: call.kind,
            rule: Arc::clone(&plan.rule),
            terms: plan.terms,
            member: Arc::clone(&gateway.member),
            request_bytes: call.body.len(),
            cost_nano_usd: None,
        }
    }

    /// Moves the reservation and the slot to a new admission, and leaves this one without them.
    pub(crate) fn take(&mut self) -> Self {
        Self {
            slot: self.slot.take(),
            active: self.active.take(),
            clearances: std::mem::take(&mut self.clearances),
            skipped: Tried::new(),
            was_sent: Arc::clone(&self.was_sent),
            early_usage: self.early_usage.take(),
            prepaid: std::mem::take(&mut self.prepaid),
            config: Arc::clone(&self.config),
            rule: Arc::clone(&self.rule),
            member: Arc::clone(&self.member),
            ..*self
        }
    }

    /// Ends the reservation if it is still open, and frees the request's slot.
    pub(crate) fn close(&mut self) {
        self.end_attempt(FinalAttempt::Yes);
        self.slot = None;
        self.clearances.clear();
    }

    /// Prepares an attempt at `candidate`, and returns whether the current reservation can be used for it. That
    /// requires the same candidate, and that the upstream cannot have received the last attempt. Otherwise the
    /// reservation is ended first, because the new one may need the same quota.
    pub(crate) fn keep_for(&mut self, candidate: usize) -> bool {
        let is_kept = candidate == self.candidate && self.active.is_some() && !self.was_received();
        if !is_kept {
            self.end_attempt(FinalAttempt::No);
            self.candidate = candidate;
        }
        is_kept
    }

    /// Releases the reservation before an attempt has started.
    pub(crate) fn release_reservation(&mut self) {
        self.end_attempt(FinalAttempt::No);
    }

    /// Records the start of an attempt.
    pub(crate) fn start_attempt(&mut self) {
        self.attempt = AttemptState::Started { at: Instant::now(), ended: None };
        self.early_usage = None;
        // A model call sets the flag when its body starts to go out. Other calls count as sent from the start.
        self.was_sent.store(!matches!(self.kind, Kind::Model(_)), Ordering::Relaxed);
        if let Some(active) = &mut self.active {
            active.count_request_early(&mut self.prepaid);
        }
        for clearance in &mut self.clearances {
            // If the clearance is dropped before the attempt reports a result, its usage is unknown.
            clearance.ending = Ending::Unknown;
        }
        // The reservation may have been renewed since the cap was last limited.
        self.limit_cap(self.max_cap);
    }

    /// The usage of the response so far.
    pub(crate) fn count(&self, stats: &ResponseStats) -> MeteredUsage {
        meter::count(stats, self.active.as_ref().map_or(0, |active| active.typical_input))
    }

    /// Whether the response must be read to its end even if the client disconnects, to learn what it costs.
    pub(crate) fn needs_final_usage(&self) -> bool {
        let Some(ActiveReservation { features, account, growing, .. }) = self.active.as_deref() else {
            return false;
        };
        let may_continue = match account.facts.on_disconnect() {
            Some(OnDisconnect::Stops) => false,
            Some(OnDisconnect::Continues) => true,
            // The provider's behavior is unknown. Assume that it continues if a budget limits the output.
            None => growing.is_some(),
        };
        // A reservation of the worst case is charged in full unless the final usage is known.
        let would_charge_worst_case = features.is_full;
        let awaits_input_size = features.has_unknown_input && self.early_usage.is_none();
        may_continue || would_charge_worst_case || awaits_input_size
    }

    /// Keeps the usage so far, in case the attempt fails or the client disconnects before it has received any output.
    pub(crate) fn record_early_usage(&mut self, stats: &ResponseStats) {
        self.early_usage = (stats.usage.is_some() || stats.has_output()).then(|| Box::new(self.count(stats)));
    }

    /// Records that the attempt ended without a response. `state` says how far the upstream got with it. The
    /// reservation stays until `end_attempt` charges or releases it.
    pub(crate) fn fail_attempt(&mut self, state: AttemptState) {
        // If the upstream had started on the attempt, keep the start time and add the end, to estimate the usage from.
        // Also set `was_sent`, because `end_attempt` charges nothing without it.
        self.attempt = match (state, self.attempt) {
            (AttemptState::Started { .. }, AttemptState::Started { at, .. }) => {
                self.was_sent.store(true, Ordering::Relaxed);
                AttemptState::Started { at, ended: Some(Instant::now()) }
            }
            (state, _) => state,
        };
        self.end_clearances(match state {
            AttemptState::NotStarted => Ending::NotSent,
            AttemptState::Rejected => Ending::Rejected,
            AttemptState::Started { .. } => Ending::Unknown,
        });
    }

    fn end_clearances(&mut self, ending: Ending) {
        for clearance in &mut self.clearances {
            clearance.ending = ending;
        }
        // Each clearance reports its ending to its queue when it is dropped.
        self.clearances.clear();
    }

    /// Whether the reservation counts toward a concurrency limit, and so must last until the response ends.
    pub(crate) fn limits_concurrency(&self) -> bool {
        let mut buckets = self.active.iter().flat_map(|active| active.account.buckets.iter());
        !self.clearances.is_empty()
            || buckets.any(|bucket| bucket.budget.reservation_mode == ReservationMode::Concurrency)
    }

    /// Whether the upstream may have received the current attempt: it has started, and is not known to be rejected or
    /// unsent. Unlike `was_sent`, this is already true while the gateway connects.
    pub(crate) const fn was_received(&self) -> bool {
        matches!(self.attempt, AttemptState::Started { .. })
    }

    /// Polls whether the reservation pays for more of the response. Returns `Pending` while it is being extended.
    pub(crate) fn poll_funds(&mut self, cx: &mut Context<'_>, stats: &ResponseStats) -> Poll<Funds> {
        let Some(active) = self.active.as_mut().filter(|active| active.growing.is_some()) else {
            return Poll::Ready(Funds::Available);
        };
        let account = Arc::clone(&active.account);
        let bill = Bill::new(
            RuleCandidate { rule: &self.rule, candidate: self.candidate },
            &account,
            &self.config.snapshot.quota.prices,
            self.terms,
        );
        active.poll_funds(cx, &bill, stats)
    }

    /// The budgets that the response's headers report on. They can be kept until after the request is settled.
    pub(crate) fn budget_report(&self) -> Option<BudgetReport> {
        self.active.as_ref().map(|active| BudgetReport {
            buckets: Arc::clone(active.account.reported_buckets()),
            member: Arc::clone(&self.member),
        })
    }

    /// Settles the request, and updates `counted` to what was charged. Returns `None` if there is no reservation.
    ///
    /// The result has the cost of all attempts in nano-dollars, if a price is known, and the pending journal write. The
    /// end of a response awaits that write. The record is written even if nobody awaits it.
    pub(crate) fn settle(
        &mut self,
        counted: &mut MeteredUsage,
        stats: &ResponseStats,
        timing: OutputTiming,
    ) -> Option<(Option<Amount>, Option<PendingWrite>)> {
        let attempt = std::mem::replace(&mut self.attempt, AttemptState::NotStarted);
        let active = self.active.as_ref()?;
        // A model may reason unseen until its first output, so an estimate has to account for that time.
        let mut time_to_output = Duration::ZERO;
        if let AttemptState::Started { at, .. } = attempt {
            active.account.usage_stats.model.record_duration(at.elapsed());
            time_to_output = timing.time_to_first(at).unwrap_or_else(|| at.elapsed());
        }
        if counted.certainty == Certainty::Estimated {
            active.refine_estimate(counted, stats, time_to_output);
        }
        active.record_stats(counted, stats, self.request_bytes);
        self.terms = self.terms.billed(stats.terms);
        let (row, write) = self.charge(*counted, stats, FinalAttempt::Yes)?;
        counted.usage = row.usage;
        Some((self.cost_nano_usd, write))
    }

    /// Takes the cost of the attempts that have ended, so that a later settlement does not report it again.
    pub(crate) const fn take_cost(&mut self) -> Option<Amount> {
        self.cost_nano_usd.take()
    }

    /// Settles a request whose usage does not come from a response.
    pub(crate) fn settle_with(&mut self, mut counted: MeteredUsage) -> Option<Amount> {
        // No response waits for the journal record.
        let (cost, _write) = self.settle(&mut counted, &ResponseStats::default(), OutputTiming::default())?;
        cost
    }

    /// Settles a request whose response is not metered. A call that is not to a model, such as a tool call, is charged
    /// as one request if the upstream received it.
    pub(crate) fn settle_unmetered(&mut self) -> Option<Amount> {
        if self.was_received() && self.kind.endpoint().is_none() {
            return self.settle_with(MeteredUsage::no_tokens());
        }
        self.settle_unanswered()
    }

    /// Settles a request that got no response. Returns the cost of the attempts that the provider started on.
    fn settle_unanswered(&mut self) -> Option<Amount> {
        self.end_attempt(FinalAttempt::Yes);
        self.cost_nano_usd
    }

    /// Ends the reservation: charges the usage to all budgets, records it in the ledger, and adds its cost to
    /// `cost_nano_usd`. Returns the sum of the ledger rows and the pending journal write, or `None` without a
    /// reservation.
    fn charge(
        &mut self,
        counted: MeteredUsage,
        stats: &ResponseStats,
        final_attempt: FinalAttempt,
    ) -> Option<(Row, Option<PendingWrite>)> {
        // Only a model call has token usage to report to the Capacity queues.
        let is_known = self.kind.endpoint().is_some() && counted.certainty != Certainty::Unknown;
        self.end_clearances(if is_known { Ending::Used(counted.usage) } else { Ending::Unknown });
        let ActiveReservation { reservation, account, features, bound, typical_audio_ms, .. } =
            *self.active.take()?;
        let bill = Bill::new(
            RuleCandidate { rule: &self.rule, candidate: self.candidate },
            &account,
            &self.config.snapshot.quota.prices,
            self.terms,
        );
        let mut charge = bill.charge(&Outcome {
            counted,
            details: &stats.details,
            model: stats.response_model.as_deref(),
            delivery: self.delivery,
            // Unknown usage is charged at its max, and that includes the audio.
            assumed_audio_ms: if counted.certainty == Certainty::Unknown {
                bound.audio_ms
            } else {
                typical_audio_ms
            },
            has_other_models: features.has_other_models,
        });
        let row = charge.total();

        let is_worst_case = features.is_full && counted.certainty == Certainty::Unknown;
        let mut actual = Charges::with_capacity(account.buckets.len());
        for (index, quota::RequestBucket { budget, other_models, .. }) in account.buckets.iter().enumerate() {
            let reserved = reservation.amount(index);
            let amount = if budget.budget.unit == Unit::Requests && final_attempt == FinalAttempt::No {
                0 // The request is counted once, with its last attempt.
            } else if is_worst_case && bill::reserves_in_full(budget) {
                reserved
            } else if let Some(models) = other_models {
                // Without usage from the provider, nothing shows that the other models were idle.
                let share =
                    if counted.certainty == Certainty::Unknown { Some(row) } else { charge.total_of(models) };
                share.map_or(0, |share| charge_for_usage(&bill, budget, &share, reserved))
            } else {
                charge_for_usage(&bill, budget, &row, reserved)
            };
            actual.push(amount);
        }
        if final_attempt == FinalAttempt::No {
            // The ledger gets this attempt's tokens and cost, but only the last attempt counts as a request.
            charge.main = Row { requests: 0, estimated_requests: 0, unknown_requests: 0, ..charge.main };
        }
        if charge.is_priced || row.cost_nano_usd > 0 {
            self.cost_nano_usd = Some(self.cost_nano_usd.unwrap_or(0).saturating_add(row.cost_nano_usd));
        }
        let write = post_charge::settle(
            Payer { member: &self.member, slot: self.slot.as_ref() },
            reservation,
            actual,
            &account,
            charge,
        );
        Some((row, write))
    }

    /// Ends the reservation of an attempt that has no final usage. If the provider started on it, an estimate is
    /// charged. If it rejected the last attempt, only the request is counted. Otherwise the reservation is released.
    fn end_attempt(&mut self, final_attempt: FinalAttempt) {
        let attempt = std::mem::replace(&mut self.attempt, AttemptState::NotStarted);
        let (started, ended) = match attempt {
            AttemptState::Started { at, ended } if self.was_sent.load(Ordering::Relaxed) => (at, ended),
            // The provider cannot have worked on a request whose body never went out, so that counts as rejected.
            AttemptState::Started { .. } | AttemptState::Rejected if final_attempt == FinalAttempt::Yes => {
                return self.count_request();
            }
            AttemptState::Started { .. } | AttemptState::Rejected | AttemptState::NotStarted => {
                self.active = None; // Dropping the reservation releases it.
                return;
            }
        };
        let Some(active) = &self.active else { return };

        let is_model_call = self.kind.endpoint().is_some();
        let counted = if is_model_call {
            let elapsed = ended.unwrap_or_else(Instant::now).saturating_duration_since(started);
            active.estimate_from_duration(elapsed, self.early_usage.take().map(|early| *early))
        } else {
            MeteredUsage::no_tokens()
        };
        // The result is not needed: the cost is in `cost_nano_usd`, and the journal record is written on drop.
        self.charge(counted, &ResponseStats::default(), final_attempt);
    }

    /// Settles a request that the provider rejected. It costs nothing, but counts toward request limits.
    fn count_request(&mut self) {
        let Some(active) = self.active.take() else { return };
        let ActiveReservation { reservation, account, .. } = *active;
        let is_request_limit = |bucket: &quota::RequestBucket| {
            bucket.budget.budget.unit == Unit::Requests
                && bucket.budget.reservation_mode != ReservationMode::Concurrency
                && bucket.other_models.is_none()
        };
        if account.buckets.iter().any(is_request_limit) {
            // Each request limit is charged 1, and every other budget 0.
            let actual: SmallVec<Amount, 8> =
                account.buckets.iter().map(|bucket| Amount::from(is_request_limit(bucket))).collect();
            reservation.settle(&actual, Arc::clone(&account.key), Row::default());
        }
    }
}

/// What the usage in `row` costs `budget`, or `reserved` if that cannot be computed. Reports an overrun in the metrics.
fn charge_for_usage(bill: &Bill<'_>, budget: &CompiledBudget, row: &Row, reserved: Amount) -> Amount {
    let actual = bill.actual_charge(budget, row).unwrap_or(reserved);
    if actual > reserved && bill::is_enforced(budget) && bill::counts_usage(budget) {
        billing::record_overrun(&budget.budget.name, actual - reserved);
    }
    actual
}

impl Drop for Admission {
    /// If the client disconnects before the response starts, the provider's work is still charged.
    fn drop(&mut self) {
        self.end_attempt(FinalAttempt::Yes);
    }
}
