//! Admit: reserves the request's cost from every budget that covers it. No request goes upstream without an
//! `Admission`. A candidate is one of the backends in the request's route rule.
//!
//! ```text
//! candidate ─▶ matching budgets ─▶ reserve ─┬▶ forward
//!     ▲                                     │ refused
//!     └─ next one, if the budget allows it ─┘
//! ```

mod decision;
mod estimate;
mod pinned;
pub(crate) mod preview;
mod prompt;
pub(crate) mod reserve;

use std::sync::Arc;
use std::time::Instant;

use tollgate_ratelimit::budget::OnExhausted;
use tollgate_telemetry::context::RequestContext;

use crate::billing::active::ActiveReservation;
use crate::billing::{Admission, AttemptState};
use crate::call::choice::{self, Tried};
use crate::call::plan::Routed;
use crate::refusal::Refusal;
use reserve::{Denial, OtherCandidates, covers, reserve_for};

/// Reserves for the first candidate whose budgets can pay for the request.
pub(crate) async fn reserve(routed: Routed<'_>, context: &mut RequestContext) -> Result<Admission, Refusal> {
    let Routed { gateway, plan, call } = routed;
    let admission = |slot, active, candidate, skipped| Admission {
        slot,
        active,
        candidate,
        skipped,
        attempt: AttemptState::NotStarted,
        was_sent: Arc::default(),
        early_usage: None,
        prepaid: Vec::new(),
        config: Arc::clone(&plan.config),
        kind: call.kind,
        rule: Arc::clone(&plan.rule),
        terms: plan.terms,
        member: Arc::clone(&gateway.member),
        request_bytes: call.body.len(),
        cost_nano_usd: None,
    };
    if plan.is_free {
        return Ok(admission(None, None, 0, Tried::new()));
    }
    let started = Instant::now();
    let slot = gateway.slots.reserve();
    let slot = slot.map_err(|tollgate_ratelimit::Refused::Busy { limit }| Refusal::Busy { limit })?;
    let needs_fallback = plan.affinity.needs_context_fallback(&plan.rule.candidates);
    let mut skipped: Tried = plan
        .rule
        .candidates
        .iter()
        .map(|candidate| candidate.is_context_fallback && !needs_fallback)
        .collect();
    let (candidate, active) = reserve_any(routed, &mut skipped, context).await?;
    skipped[candidate] = false;
    context.admission_duration = Some(started.elapsed());
    Ok(admission(Some(slot), Some(active), candidate, skipped))
}

async fn reserve_any(
    routed: Routed<'_>,
    skipped: &mut Tried,
    context: &mut RequestContext,
) -> Result<(usize, Box<ActiveReservation>), Refusal> {
    let Routed { gateway, plan, call } = routed;
    let mut first_denial: Option<(usize, Denial)> = None;
    while let Some(candidate) = choice::choose(gateway, plan, &call.peek.model, skipped) {
        skipped[candidate] = true;
        let others = if skipped.iter().all(|is_skipped| *is_skipped) {
            OtherCandidates::None
        } else {
            OtherCandidates::Available
        };
        match reserve_for(routed, candidate, others).await.inspect_err(|denial| denial.record(gateway)) {
            Ok(active) => return Ok((candidate, active)),
            Err(denial) if denial.on_exhausted == OnExhausted::Refuse => return Err(denial.refusal),
            Err(denial) => {
                denial.refusal.record_failover(candidate, context);
                skip_equivalent(routed, candidate, &denial, skipped);
                first_denial.get_or_insert((candidate, denial));
            }
        }
    }
    let Some((candidate, denial)) = first_denial else {
        return Err(Refusal::NoBackend { route: plan.rule.route.to_string() });
    };
    if !denial.is_temporary() {
        return Err(denial.refusal);
    }
    // No other candidate is available, so wait for other requests to release the first candidate's budget.
    let active = Box::pin(reserve_for(routed, candidate, OtherCandidates::None))
        .await
        .map_err(|denial| denial.refusal)?;
    context.failed_attempts.clear();
    Ok((candidate, active))
}

/// Skips the candidates that have the same priority as the refused one and are covered by the same budget.
fn skip_equivalent(routed: Routed<'_>, refused: usize, denial: &Denial, skipped: &mut Tried) {
    let plan = routed.plan;
    let priority = plan.rule.candidates[refused].priority;
    for (index, is_skipped) in skipped.iter_mut().enumerate() {
        let same_priority = plan.rule.candidates[index].priority == priority;
        if !*is_skipped && same_priority {
            *is_skipped = denial.share.as_ref().is_none_or(|share| covers(share, routed, index));
        }
    }
}
