//! Why a reservation failed, and whether waiting or another candidate may help.

use std::time::Duration;

use tollgate_ratelimit::budget::OnExhausted;

use crate::quota::RequestBucket;
use crate::refusal::Refusal;
use crate::refusal::budget::BudgetRefusal;
use crate::state::gateway::Gateway;

/// A failed reservation: the refusal, and whether to try another candidate.
pub(crate) struct Denial {
    pub(crate) refusal: Refusal,
    pub(super) on_exhausted: OnExhausted,
    /// The budget that refused, with its local bucket. `None` if no balance caused the denial.
    pub(super) bucket: Option<RequestBucket>,
    /// Set if the size rests on default response lengths, and running requests will provide real ones in about this
    /// time. Those may be shorter.
    pub(super) provisional_for: Option<Duration>,
}

impl From<BudgetRefusal> for Denial {
    fn from(refusal: BudgetRefusal) -> Self {
        Refusal::from(refusal).into()
    }
}

impl From<Refusal> for Denial {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, on_exhausted: OnExhausted::Refuse, bucket: None, provisional_for: None }
    }
}

impl Denial {
    /// Records the denial for the budget warnings and the readiness probe.
    pub(super) fn record(&self, gateway: &Gateway) {
        if let (Refusal::Budget(BudgetRefusal::Exhausted(state)), Some(bucket)) =
            (&self.refusal, &self.bucket)
        {
            gateway.history.exhausted.record_refusal(bucket.local_bucket.name(), state.requested_and_left());
        } else if matches!(self.refusal, Refusal::Budget(BudgetRefusal::Unavailable { cause, .. }) if cause.is_lost_quorum())
        {
            gateway.member.wallet.record_unreachable();
        }
    }

    /// Whether other requests have reserved the missing quota, so that waiting may help.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.refusal, Refusal::Budget(BudgetRefusal::Contended { .. }))
    }

    /// Turns an exhausted budget into a temporary refusal, if the size was provisional.
    pub(super) fn temporary_if_provisional(self) -> Self {
        if let Some(wait) = self.provisional_for
            && let Refusal::Budget(BudgetRefusal::Exhausted(state)) = self.refusal
        {
            return Self { refusal: BudgetRefusal::Contended { state, wait }.into(), ..self };
        }
        self
    }

    /// Whether the budget cannot pay this amount in the current window.
    pub(super) fn is_final(&self) -> bool {
        matches!(self.refusal, Refusal::Budget(BudgetRefusal::Exhausted(_) | BudgetRefusal::OverBudget(_)))
    }

    /// Whether the cluster gave no decision, for example because of a timeout.
    pub(super) fn is_inconclusive(&self) -> bool {
        matches!(self.refusal, Refusal::Budget(BudgetRefusal::Unavailable { .. }))
    }
}
