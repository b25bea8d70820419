//! Admit: reserves the request's cost from every budget that covers it. No request goes upstream without an
//! `Admission`. A candidate is one of the backends in the request's route rule.
//!
//! ```text
//! candidate ─▶ matching budgets ─▶ reserve ─┬▶ forward
//!     ▲                                     │ refused
//!     └─ next one, if the budget allows it ─┘
//! ```

mod activate;
mod decision;
mod denial;
mod estimate;
pub(crate) mod preview;
mod prompt;
pub(crate) mod reserve;
mod revocation;
mod sizing;
mod stream_lease;

use std::sync::Arc;
use std::time::Instant;

use tollgate_api::model_rules::ModelRules;
use tollgate_crds::Candidate;
use tollgate_ratelimit::budget::OnExhausted;
use tollgate_ratelimit::response::{DeliveryMode, has_headroom};
use tollgate_telemetry::context::RequestContext;

use crate::billing::active::ActiveReservation;
use crate::billing::job::JobCost;
use crate::billing::{Admission, bill};
use crate::call::choice::{self, Tried};
use crate::call::kind::Step;
use crate::call::plan::Routed;
use crate::call::upstream_request::InputCounter;
use crate::quota;
use crate::refusal::Refusal;
use denial::Denial;
use estimate::Quote;
use reserve::{OtherCandidates, Reserving, covers, reserve_for};

/// Takes one of the node's slots for in-flight requests, and reserves for the first candidate whose budgets can pay for
/// the call. `counter` asks a provider for the size of a prompt.
pub(crate) async fn reserve(
    routed: Routed<'_>,
    counter: InputCounter,
    context: &mut RequestContext,
) -> Result<Admission, Refusal> {
    let Routed { gateway, plan, call } = routed;
    let started = Instant::now();
    if let Some(pinned) = plan.pinned {
        plan.caller.authorize_backend(&plan.rule.candidates[pinned])?;
    }
    let slot =
        if call.kind.passes(Step::Slot) { Some(gateway.slots.take(call.memory.principal())?) } else { None };
    let mut admission = Admission::new(routed, slot);
    if !call.kind.passes(Step::Budgets) {
        return Ok(admission);
    }
    // A context window fallback is a backend for prompts that are too long for the others. The first attempt goes there
    // only if one of them has the conversation that the request continues.
    let needs_fallback = plan.affinity.needs_context_fallback(&plan.rule.candidates);
    let is_skipped = |candidate: &Candidate| {
        (candidate.is_context_fallback && !needs_fallback) || !call.kind.is_served_by(candidate)
    };
    let mut skipped: Tried = plan.rule.candidates.iter().map(is_skipped).collect();
    let mut reserving = Reserving { routed, counter, prepaid: &mut admission.prepaid };
    // A pinned call can use only that candidate.
    let (candidate, active) = match plan.pinned {
        Some(candidate) => {
            match Box::pin(reserve_for(&mut reserving, candidate, OtherCandidates::None)).await {
                Ok(active) => (candidate, active),
                Err(denial) => {
                    denial.record(gateway);
                    return Err(denial.refusal);
                }
            }
        }
        None => reserve_any(&mut reserving, &mut skipped, context).await?,
    };
    // From here on, `skipped` has the candidates that failover must avoid. The chosen one is not among them.
    skipped[candidate] = false;
    admission.candidate = candidate;
    admission.active = Some(active);
    admission.skipped = skipped;
    context.admission_duration = Some(started.elapsed());
    Ok(admission)
}

/// Moves the reservation to `candidate` for the next attempt. `keep_for` keeps an unused reservation at the same
/// candidate, and otherwise ends it, so that a new one is needed.
pub(crate) async fn switch_candidate(
    admission: &mut Admission,
    routed: Routed<'_>,
    candidate: usize,
    counter: InputCounter,
) -> Result<(), Refusal> {
    if !admission.keep_for(candidate) {
        let mut reserving = Reserving { routed, counter, prepaid: &mut admission.prepaid };
        let active = Box::pin(reserve_for(&mut reserving, candidate, OtherCandidates::None)).await;
        admission.active = Some(active.map_err(|denial| denial.refusal)?);
    }
    Ok(())
}

/// What is needed to prepare a line of a batch for its backend.
pub(crate) struct AddedLine {
    /// The output cap that the line's cost was computed with, if it must be sent.
    pub(crate) output_cap: Option<u64>,
    /// What the line's model accepts.
    pub(crate) rules: Arc<ModelRules>,
}

/// Adds one line of a batch to the batch's cost.
pub(crate) async fn add_to_job(
    cost: &mut JobCost,
    routed: Routed<'_>,
    candidate: usize,
) -> Result<AddedLine, Refusal> {
    let estimate = reserve::estimate(routed, candidate).await?;
    // A batch needs no lease, so the wallet that is in use vouches for the configuration.
    revocation::check(routed, &estimate.account.buckets, &routed.gateway.member.wallet.current()).await?;
    // A line reserves its longest response.
    let (length, output_cap) = estimate.longest();
    let requested = routed.call.model.name();
    let upstream = routed.plan.rule.candidates[candidate].model(requested);
    let Quote { amounts, intent } = estimate.quote(length)?;
    cost.add_request(requested, &upstream, estimate.account.buckets.iter().zip(amounts), &intent);
    Ok(AddedLine { output_cap, rules: Arc::clone(&estimate.account.rules) })
}

/// Tries the candidates in order of preference, as long as the budgets that refuse allow a fallback. Returns the index
/// of the first that is paid for, with its reservation.
async fn reserve_any(
    reserving: &mut Reserving<'_>,
    skipped: &mut Tried,
    context: &mut RequestContext,
) -> Result<(usize, Box<ActiveReservation>), Refusal> {
    let routed @ Routed { gateway, plan, call } = reserving.routed;
    let mut first_denial: Option<(usize, Denial)> = None;
    while let Some(candidate) = choice::choose(gateway, plan, call, skipped) {
        skipped[candidate] = true;
        let others = if skipped.iter().all(|is_skipped| *is_skipped) {
            OtherCandidates::None
        } else {
            OtherCandidates::Available
        };
        match reserve_for(reserving, candidate, others).await.inspect_err(|denial| denial.record(gateway)) {
            Ok(active) => return Ok((candidate, active)),
            Err(denial) if matches!(denial.refusal, Refusal::Draining) => return Err(denial.refusal),
            Err(denial) if denial.on_exhausted == OnExhausted::Refuse => {
                // This budget allows no further fallback. The first candidate's denial still takes precedence if
                // waiting may resolve it, or if this denial is not about a balance, such as a missing price.
                let prefers_first = first_denial
                    .as_ref()
                    .is_some_and(|(_, first)| first.is_temporary() || denial.bucket.is_none());
                if prefers_first {
                    break;
                }
                return Err(denial.refusal);
            }
            Err(denial) => {
                denial.refusal.record_failover(candidate, None, context);
                skip_equivalent(routed, candidate, &denial, skipped);
                first_denial.get_or_insert((candidate, denial));
            }
        }
    }
    let Some((candidate, denial)) = first_denial else {
        return Err(plan.no_backend());
    };
    if !denial.is_temporary() {
        return Err(denial.refusal);
    }
    // No other candidate is available, so wait for other requests to release the first candidate's budget.
    let active = Box::pin(reserve_for(reserving, candidate, OtherCandidates::None))
        .await
        .map_err(|denial| denial.refusal)?;
    // The first candidate serves after all, so the failovers that were recorded above did not happen.
    context.failed_attempts.clear();
    Ok((candidate, active))
}

/// Skips the candidates that have the same priority as the refused one and are covered by the same budget.
/// If the denial is not about one budget, all candidates of that priority are skipped.
fn skip_equivalent(routed: Routed<'_>, refused: usize, denial: &Denial, skipped: &mut Tried) {
    let plan = routed.plan;
    let priority = plan.rule.candidates[refused].priority;
    for (index, is_skipped) in skipped.iter_mut().enumerate() {
        let same_priority = plan.rule.candidates[index].priority == priority;
        if !*is_skipped && same_priority {
            *is_skipped = denial.bucket.as_ref().is_none_or(|bucket| covers(bucket, routed, index));
        }
    }
}

/// For a Realtime response without an output cap, returns the index of a budget that has too little left to reserve the
/// model's longest response and still serve other requests. The caller then limits the response to `cap`, the next
/// shorter limit that the API has.
pub(crate) async fn scarce_budget(
    routed: Routed<'_>,
    candidate: usize,
    cap: u64,
) -> Result<Option<usize>, Refusal> {
    if routed.call.peek.output_cap.is_some() {
        return Ok(None);
    }
    let estimate = reserve::estimate(routed, candidate).await?;
    // The second value is the cap of a full reservation, which does not matter here.
    let (longest, _) = estimate.longest();
    let mut portions = estimate.account.buckets.iter().zip(estimate.amounts(longest)?);
    let scarce = portions.position(|(bucket, amount)| {
        // The 0 says that this request is not among those that wait for the bucket.
        let available = || quota::available(&routed.gateway.member, bucket, 0);
        bill::limits_output(bucket) && !has_headroom(amount, available(), DeliveryMode::NonStreaming)
    });
    Ok(if longest > cap { scarce } else { None })
}
