//! The idempotency keys of adjustments. Each kind has its own IDs, so a refund may have the ID of its payment.

use tollgate_admin_types::error::ApiError;
use tollgate_cluster::formats;
use tollgate_cluster::state::State;
use tollgate_ratelimit::QuotaState;
use tollgate_ratelimit::quota_state::command::Adjustment;
use tollgate_ratelimit::quota_state::limits::MAX_NAME_BYTES;
use tollgate_ratelimit::quota_state::{AdjustmentKind, AppliedAdjustment};

/// How the cluster's data format stores IDs. Every node must recognize a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IdFormat {
    /// As they are given.
    Plain,
    /// Top-ups and take-backs share a suffix, if it fits.
    MarkedTopUps,
    /// Each kind has a suffix.
    ByKind,
}

/// The ID and the kind of a request.
#[derive(Clone, Copy)]
pub(super) struct RequestId<'a> {
    pub(super) id: &'a str,
    pub(super) kind: AdjustmentKind,
}

impl IdFormat {
    pub(super) fn of(state: &State) -> Self {
        if state.has_format(formats::TOP_UPS) {
            Self::ByKind
        } else if state.has_format(formats::MARKED_TOP_UPS) {
            Self::MarkedTopUps
        } else {
            Self::Plain
        }
    }
}

impl RequestId<'_> {
    /// The stored ID of the request's entry at `index`.
    pub(super) fn stored(self, index: usize, format: IdFormat) -> String {
        let id = if index == 0 { self.id.to_owned() } else { format!("{}/{index}", self.id) };
        match format {
            IdFormat::ByKind => self.kind.stored_id(&id),
            IdFormat::MarkedTopUps if self.kind != AdjustmentKind::Reset => {
                let marked = AdjustmentKind::TopUp.stored_id(&id);
                if marked.len() > MAX_NAME_BYTES { id } else { marked }
            }
            IdFormat::MarkedTopUps | IdFormat::Plain => id,
        }
    }

    /// The entry that an earlier request of this kind with this ID has recorded.
    pub(super) fn find(self, quota_state: &QuotaState) -> Option<&AppliedAdjustment> {
        quota_state
            .adjustments()
            .find(|recorded| recorded.entry.given_id() == self.id && self.has_kind_of(&recorded.entry))
    }

    /// Fails if an entry of another kind would hide this request's, which only an older data format allows.
    pub(super) fn check_unused(self, quota_state: &QuotaState, format: IdFormat) -> Result<(), ApiError> {
        let stored = self.stored(0, format);
        let is_taken = |entry: &Adjustment| {
            entry.id == stored || (format != IdFormat::ByKind && entry.given_id() == self.id)
        };
        if quota_state.adjustments().any(|recorded| is_taken(&recorded.entry)) {
            return Err(ApiError::conflict("id: another kind of adjustment has this ID; use a new one"));
        }
        Ok(())
    }

    fn has_kind_of(self, entry: &Adjustment) -> bool {
        let is_debit = entry.buckets.iter().any(|change| change.amount < 0);
        match self.kind {
            AdjustmentKind::TakeBack => is_debit,
            // A credit without a suffix may be of either kind.
            AdjustmentKind::TopUp | AdjustmentKind::Reset => {
                !is_debit && entry.kind().is_none_or(|kind| kind == self.kind)
            }
        }
    }
}
