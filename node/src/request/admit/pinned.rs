//! Admits a turn of a Realtime session. The session is connected to one backend, so no other candidate can serve it.

use std::time::Instant;

use tollgate_ratelimit::budget::OnExhausted;

use super::reserve::{Denial, OtherCandidates, reserve_for};
use super::{Admission, reserve};
use crate::request::accept::Accepted;
use crate::request::gateway::Gateway;
use crate::request::refusal::Refusal;
use crate::request::route::{Plan, Routed};
use crate::telemetry::context::RequestContext;

impl Admission {
    /// Reserves for `candidate` only. The error says whether the budget allows another candidate.
    pub(crate) async fn at_candidate(
        gateway: &Gateway,
        (plan, accepted): (&mut Plan, &Accepted),
        candidate: usize,
        context: &mut RequestContext,
    ) -> Result<Self, (Refusal, OnExhausted)> {
        let (started, refuse) = (Instant::now(), |refusal| (refusal, OnExhausted::Refuse));
        // A free plan gives an admission that holds nothing yet.
        plan.is_free = true;
        let empty = reserve(Routed { gateway, plan, accepted }, context).await;
        plan.is_free = false;
        let mut admission = empty.map_err(refuse)?;
        let slot = gateway.slots.reserve();
        let slot =
            slot.map_err(|tollgate_ratelimit::Refused::Busy { limit }| refuse(Refusal::Busy { limit }))?;
        let active = reserve_for(Routed { gateway, plan, accepted }, candidate, OtherCandidates::None).await;
        let active = active.map_err(|denial| {
            denial.record(gateway);
            let Denial { refusal, on_exhausted, .. } = denial;
            (refusal, on_exhausted)
        })?;
        (admission.slot, admission.active, admission.candidate) = (Some(slot), Some(active), candidate);
        context.admission_duration = Some(started.elapsed());
        Ok(admission)
    }

    /// The reserved output tokens, if a budget limits the output.
    pub(crate) fn max_output(&self) -> Option<u64> {
        self.active.as_ref().filter(|active| active.growing.is_some()).map(|active| active.length)
    }
}
