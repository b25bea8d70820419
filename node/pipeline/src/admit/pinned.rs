//! Admits a turn of a Realtime session. The session is connected to one backend, so no other candidate can serve it.

use std::time::Instant;

use tollgate_ratelimit::budget::OnExhausted;
use tollgate_ratelimit::response::{DeliveryMode, has_headroom};
use tollgate_telemetry::context::RequestContext;

use super::reserve::{Denial, OtherCandidates, estimate, reserve_for};
use crate::billing::{Admission, bill};
use crate::call::Call;
use crate::call::plan::{Plan, Routed};
use crate::gateway::Gateway;
use crate::quota;
use crate::refusal::Refusal;

impl Admission {
    /// Reserves for `candidate` only. The error says whether the budget allows another candidate.
    pub(crate) async fn at_candidate(
        gateway: &Gateway,
        (plan, call): (&mut Plan, &Call),
        candidate: usize,
        context: &mut RequestContext,
    ) -> Result<Self, (Refusal, OnExhausted)> {
        let (started, refuse) = (Instant::now(), |refusal| (refusal, OnExhausted::Refuse));
        // A free plan gives an admission that holds nothing yet.
        plan.is_free = true;
        let empty = super::reserve(Routed { gateway, plan, call }, context).await;
        plan.is_free = false;
        let mut admission = empty.map_err(refuse)?;
        let slot = gateway.slots.reserve();
        let slot =
            slot.map_err(|tollgate_ratelimit::Refused::Busy { limit }| refuse(Refusal::Busy { limit }))?;
        let active = reserve_for(Routed { gateway, plan, call }, candidate, OtherCandidates::None).await;
        let active = active.map_err(|denial| {
            denial.record(gateway);
            let Denial { refusal, on_exhausted, .. } = denial;
            (refusal, on_exhausted)
        })?;
        (admission.slot, admission.active, admission.candidate) = (Some(slot), Some(active), candidate);
        context.admission_duration = Some(started.elapsed());
        Ok(admission)
    }

    /// For a turn without an output cap, the index of a budget that has too little left to reserve the model's longest
    /// response and still serve other requests. The turn then gets `cap`, the next shorter limit that the API has.
    pub(crate) async fn scarce_budget(
        routed: Routed<'_>,
        candidate: usize,
        cap: u64,
    ) -> Result<Option<usize>, Refusal> {
        if routed.call.peek.output_cap.is_some() {
            return Ok(None);
        }
        let estimate = estimate(routed, candidate).await?;
        let (longest, _) = estimate.longest();
        let mut parts = estimate.account.shares.iter().zip(estimate.amounts(longest)?);
        let scarce = parts.position(|(share, amount)| {
            let available = || quota::available(&routed.gateway.member, share, 0);
            bill::is_enforced(&share.budget)
                && bill::counts_output(&share.budget)
                && !has_headroom(amount, available(), DeliveryMode::NonStreaming)
        });
        Ok(scarce.filter(|_| longest > cap))
    }

    /// Records that the reserved length is a cap for the sake of the budget with this index.
    pub(crate) fn record_cap(&mut self, budget: usize) {
        if let Some(active) = self.active.as_deref_mut()
            && let Some(growing) = &mut active.growing
        {
            active.cap = Some(active.length);
            growing.exhausted_budget.get_or_insert(budget);
        }
    }

    /// Whether the model cannot write more than is reserved.
    pub(crate) fn covers_longest_response(&self) -> bool {
        self.active.as_ref().is_some_and(|active| active.length >= active.account.facts.max_output())
    }

    /// The reserved output tokens, if a budget limits the output.
    pub(crate) fn max_output(&self) -> Option<u64> {
        self.active.as_ref().filter(|active| active.growing.is_some()).map(|active| active.length)
    }
}
