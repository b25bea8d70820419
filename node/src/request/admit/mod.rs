//! Admit: reserves the request's cost from every budget that covers it. No request goes upstream without an
//! `Admission`.
//!
//! ```text
//! candidate ─▶ matching budgets ─▶ reserve ─┬▶ forward
//!     ▲                                     │ refused
//!     └─ next one, if the budget allows it ─┘
//! ```

mod afterwards;
mod bill;
mod decision;
mod estimate;
mod grow;
mod held;
mod reserve;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use http::HeaderMap;
use smallvec::SmallVec;
use tollgate_api::endpoint::{Dialect, Schema};
use tollgate_api::exchange::Seen;
use tollgate_api::terms::Terms;
use tollgate_crds::{Holding, KeptBudget, PriceTable, Rule};
use tollgate_ratelimit::budget::{Budget, OnExhausted};
use tollgate_ratelimit::time::{Span, Timestamp};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::{Certainty, Need, Row, Slot};
use tollgate_runtime::clock;

use super::accept::Kind;
use super::forward;
use super::forward::Tried;
use super::gateway::Gateway;
use super::meter::{self, Counted};
use super::refusal::Refusal;
use super::refusal::budget_state;
use super::route::Routed;
use super::translate::Manner;
use crate::member::Member;
use crate::quota;
use crate::quota::Account;
use crate::telemetry::context::{Scarce, Trail};
use afterwards::Charged;
use bill::Bill;
pub(crate) use grow::Funds;
use held::Held;
use reserve::{No, Others, hold, is_paid_by};

/// The reservation and concurrency slot of an admitted request. The reservation is always settled or released, at the
/// latest on drop.
pub(crate) struct Admission {
    /// Counts toward the node's limit of in-flight requests. None for a free request, which has no reservation either.
    _slot: Option<Slot>,
    held: Option<Held>,
    /// The index of the candidate that the reservation is for.
    pub(crate) candidate: usize,
    /// Candidates to skip: those that a budget refused, and context window fallbacks.
    pub(crate) passed_over: Tried,
    work: Work,
    /// The usage that the current attempt reported before any output.
    reported: Option<Box<Counted>>,
    kind: Kind,
    rule: Arc<Rule>,
    /// The billing terms that the client requested.
    terms: Terms,
    member: Arc<Member>,
    request_bytes: usize,
}

/// The known state of the latest upstream attempt, which determines what is charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// The upstream did not receive the request, or did nothing billable.
    Nothing,
    /// The upstream rejected the request.
    Refused,
    /// The upstream is processing the request, or did so until `ended`.
    Begun { at: Instant, ended: Option<Instant> },
}

/// Whether an attempt is the last one. Only the last attempt counts as a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Last {
    Yes,
    No,
}

/// Reserves for the first candidate whose budgets can pay for the request.
pub(crate) async fn reserve(routed: Routed<'_>, trail: &mut Trail) -> Result<Admission, Refusal> {
    let Routed { gateway, plan, accepted } = routed;
    let admission = |slot, held, candidate, passed_over| Admission {
        _slot: slot,
        held,
        candidate,
        passed_over,
        work: Work::Nothing,
        reported: None,
        kind: accepted.kind,
        rule: Arc::clone(&plan.rule),
        terms: plan.terms,
        member: Arc::clone(&gateway.member),
        request_bytes: accepted.body.len(),
    };
    if plan.is_free {
        return Ok(admission(None, None, 0, Tried::new()));
    }
    let started = Instant::now();
    let slot = gateway.slots.reserve(Need::default());
    let slot = slot.map_err(|tollgate_ratelimit::Refused::Busy { limit }| Refusal::Busy { limit })?;
    let mut passed_over: Tried = plan.rule.candidates.iter().map(|one| one.is_context_fallback).collect();
    let (candidate, held) = reserve_any(routed, &mut passed_over, trail).await?;
    passed_over[candidate] = false;
    trail.admission = Some(started.elapsed());
    Ok(admission(Some(slot), Some(held), candidate, passed_over))
}

async fn reserve_any(
    routed: Routed<'_>,
    passed_over: &mut Tried,
    trail: &mut Trail,
) -> Result<(usize, Held), Refusal> {
    let Routed { gateway, plan, accepted } = routed;
    let mut last: Option<(usize, No)> = None;
    while let Some(candidate) = forward::choose(gateway, plan, &accepted.peek.model, passed_over) {
        passed_over[candidate] = true;
        let others = if passed_over.iter().all(|is_out| *is_out) { Others::None } else { Others::Left };
        match hold(routed, candidate, others).await.inspect_err(|no| no.note(gateway)) {
            Ok(held) => return Ok((candidate, held)),
            Err(no) if no.then == OnExhausted::Refuse => return Err(no.refusal),
            Err(no) => {
                no.refusal.record_failover(candidate, trail);
                pass_over(routed, candidate, &no, passed_over);
                last.get_or_insert((candidate, no));
            }
        }
    }
    let Some((candidate, no)) = last else {
        return Err(Refusal::NoBackend { route: plan.rule.route.to_string() });
    };
    if !no.may_pass() {
        return Err(no.refusal);
    }
    // No other candidate is available, so wait for other requests to release the first candidate's budget.
    let held = hold(routed, candidate, Others::None).await.map_err(|no| no.refusal)?;
    trail.setbacks.clear();
    Ok((candidate, held))
}

/// Skips the candidates that have the same priority as the refused one and are covered by the same budget.
fn pass_over(routed: Routed<'_>, refused: usize, no: &No, passed_over: &mut Tried) {
    let plan = routed.plan;
    let priority = plan.rule.candidates[refused].priority;
    for (index, is_out) in passed_over.iter_mut().enumerate() {
        let is_like_it = plan.rule.candidates[index].priority == priority;
        if !*is_out && is_like_it {
            *is_out = no.by.as_ref().is_none_or(|share| is_paid_by(share, routed, index));
        }
    }
}

impl Admission {
    /// The options that keep the upstream's response within the reservation.
    pub(crate) fn manner(&self) -> Manner {
        let Some(held) = &self.held else { return Manner::default() };
        let is_watched = held.cap.is_some() || held.is_growing();
        Manner { output_cap: held.cap, gathers: is_watched, ..Manner::default() }
    }

    /// Moves the reservation to `candidate` for the next attempt. Its budgets, prices and ledger row may differ.
    pub(crate) async fn move_to(&mut self, routed: Routed<'_>, candidate: usize) -> Result<(), Refusal> {
        if candidate == self.candidate && self.held.is_some() && !self.has_worked() {
            return Ok(());
        }
        self.end(Last::No); // Release first: the next attempt may need the same quota.
        self.candidate = candidate;
        self.held = Some(hold(routed, candidate, Others::None).await.map_err(|no| no.refusal)?);
        Ok(())
    }

    /// Records the start of an attempt.
    pub(crate) fn sent(&mut self) {
        self.work = Work::Begun { at: Instant::now(), ended: None };
        self.reported = None;
    }

    /// Keeps the usage from a stream's opening events, in case the attempt fails or the client disconnects before any
    /// output.
    pub(crate) fn reported(&mut self, seen: &Seen) {
        self.reported = seen.usage.map(|_| Box::new(meter::count(seen, self.request_bytes)));
    }

    /// Records that the attempt ended without a response.
    pub(crate) fn failed(&mut self, did: Work) {
        self.work = match (did, self.work) {
            (Work::Begun { .. }, Work::Begun { at, .. }) => Work::Begun { at, ended: Some(Instant::now()) },
            (did, _) => did,
        };
    }

    /// Whether the upstream received the current attempt.
    pub(crate) const fn has_worked(&self) -> bool {
        matches!(self.work, Work::Begun { .. })
    }

    /// Polls whether more of the response may be read. Returns `Pending` while reading must wait for an extension.
    pub(crate) fn poll_funds(&mut self, context: &mut Context<'_>, seen: &Seen) -> Poll<Funds> {
        let Some(held) = self.held.as_mut().filter(|held| held.growing.is_some()) else {
            return Poll::Ready(Funds::Enough);
        };
        let account = Arc::clone(&held.account);
        held.poll_funds(context, &bill(&self.rule, self.candidate, &account).under(self.terms), seen)
    }

    /// The budget that ran out during the response.
    pub(crate) fn short_of(&self) -> Scarce {
        self.scarce().unwrap_or_default()
    }

    fn scarce(&self) -> Option<Scarce> {
        let Held { account, growing, .. } = self.held.as_ref()?;
        let KeptBudget { resource, budget, .. } = &*account.shares.get(growing.as_ref()?.short_of?)?.budget;
        let now = Timestamp(clock::unix_ms());
        let ends = budget.window.span_at(now).map(|span| span.end).filter(|end| *end < Span::ALWAYS.end);
        let more_in = ends.map(|end| Duration::from_millis(end.0.saturating_sub(now.0)));
        Some(Scarce { budget: Some(resource.clone()), more_in })
    }

    /// The budget that set the output cap, if the response reached that cap.
    pub(crate) fn kept_short(&self, counted: &Counted) -> Option<Scarce> {
        let held = self.held.as_ref()?;
        held.was_cut(counted.usage.output).then(|| self.short_of())
    }

    /// Writes the rate limit headers. For each unit, they describe the budget that is closest to exhaustion.
    pub(crate) fn tell(&self, gateway: &Gateway, dialect: Dialect, headers: &mut HeaderMap) {
        let Some(Held { account, .. }) = &self.held else { return };
        let (shares, now_ms) = (&account.shares, clock::unix_ms());
        for (part, left) in quota::told(&gateway.member, shares) {
            let Budget { unit, limit, .. } = &shares[part].budget.budget;
            budget_state::write((unit, *limit), left, (dialect, now_ms), headers);
        }
    }

    /// Updates the price for the model that the response names, if the requested model has no price or is an Azure
    /// deployment name.
    pub(crate) fn answered_by(&mut self, model: &str, prices: &PriceTable) {
        let Some(held) = &mut self.held else { return };
        let candidate = &self.rule.candidates[self.candidate];
        let asked = candidate.model(&held.account.key.model);
        let is_known = held.account.price.is_some() && candidate.backend.schema != Schema::AzureOpenAi;
        if asked == model || is_known {
            return;
        }
        let price = prices.find_answered(&candidate.backend, (&asked, model), held.account.key.hour / 24);
        if price.map(|price| &price.version) != held.account.price.as_ref().map(|price| &price.version) {
            let price = price.cloned();
            held.account = Arc::new(Account { price, ..(*held.account).clone() });
        }
    }

    /// Settles the request with its final usage. Returns the cost in nano-dollars, if a price is known.
    pub(crate) fn settle(&mut self, mut counted: Counted, seen: &Seen) -> Option<Amount> {
        let work = std::mem::replace(&mut self.work, Work::Nothing);
        let held = self.held.as_ref()?;
        if counted.certainty == Certainty::Estimated {
            held.estimate(&mut counted, seen);
        }
        if let Work::Begun { at, .. } = work {
            held.account.habits.model.learn_time(at.elapsed());
        }
        held.learn(&counted, seen, self.request_bytes);
        let is_priced = held.account.price.is_some();
        self.terms = seen.terms.unwrap_or(self.terms);
        self.book(&counted, Last::Yes).filter(|_| is_priced)
    }

    /// Charges the usage to all budgets and records it in the ledger.
    fn book(&mut self, counted: &Counted, last: Last) -> Option<Amount> {
        let Held { reservation, account, .. } = self.held.take()?;
        let bill = bill(&self.rule, self.candidate, &account).under(self.terms);
        let actual = account.shares.iter().enumerate().map(|(at, share)| {
            if share.budget.budget.unit == Unit::Requests && last == Last::No {
                return 0;
            }
            bill.actual(&share.budget, counted).unwrap_or_else(|| reservation.amount(at))
        });
        let actual: Charged = actual.collect();
        let mut row = bill.row(counted);
        if last == Last::No {
            row = Row { requests: 0, estimated_requests: 0, unknown_requests: 0, ..row };
        }
        let cost = row.cost_nano_usd;
        afterwards::settle(&self.member, reservation, actual, &account, row);
        Some(cost)
    }

    /// Ends an attempt that has no final usage. If the provider started on it, an estimate is charged.
    fn end(&mut self, last: Last) {
        match std::mem::replace(&mut self.work, Work::Nothing) {
            Work::Refused if last == Last::Yes => self.count_request(),
            Work::Nothing | Work::Refused => self.held = None,
            Work::Begun { .. } if !matches!(self.kind, Kind::Model(_)) => {
                self.book(&Counted::no_tokens(), last);
            }
            Work::Begun { at, ended } => {
                let Some(held) = &self.held else { return };
                let for_how_long = ended.unwrap_or_else(Instant::now).saturating_duration_since(at);
                let estimate = || held.worked(for_how_long, self.request_bytes);
                let counted = self.reported.take().map_or_else(estimate, |reported| *reported);
                self.book(&counted, last);
            }
        }
    }

    /// Settles a request that the provider rejected. It costs nothing, but counts toward request limits.
    fn count_request(&mut self) {
        let Some(Held { reservation, account, .. }) = self.held.take() else { return };
        let counts = |share: &quota::Share| {
            share.budget.budget.unit == Unit::Requests && share.budget.holding != Holding::Returned
        };
        if account.shares.iter().any(counts) {
            let actual: SmallVec<[Amount; 8]> =
                account.shares.iter().map(|share| Amount::from(counts(share))).collect();
            reservation.settle(&actual, Arc::clone(&account.key), Row::default());
        }
    }
}

fn bill<'a>(rule: &'a Rule, candidate: usize, account: &'a Account) -> Bill<'a> {
    Bill::new(rule, &account.key.model, (candidate, account.price.as_ref()))
}

impl Drop for Admission {
    /// If the client disconnects before the response starts, the provider's work is still charged.
    fn drop(&mut self) {
        self.end(Last::Yes);
    }
}
