//! What a node records of the leader's response to a batch, in its journal and in its metrics.

use std::borrow::Cow;

use metrics::counter;
use tollgate_ratelimit::journal::Record;
use tollgate_ratelimit::quota_state::command::{Batch, Target};
use tollgate_ratelimit::quota_state::outcome::{BatchResponse, ItemResponse, Verdict};

use super::metric_names;

/// The journal records for the leases that a response has granted or closed, and for the end of its batch.
pub(super) fn records_of_response(batch: Batch, response: &BatchResponse) -> Vec<Record<'static>> {
    let mut records = Vec::new();
    for (item, item_response) in batch.items.into_iter().zip(&response.items) {
        match (item.target, item_response) {
            (Target::Current(bucket), ItemResponse::Lease(state)) => {
                records.push(Record::Leased { bucket: Cow::Owned(bucket), lease: state.lease });
            }
            (Target::Lease(lease) | Target::Share { lease, .. }, ItemResponse::Closed) => {
                records.push(Record::Ended { lease });
            }
            _ => {}
        }
    }
    records.push(Record::Reported { sequence: response.sequence });
    records
}

/// Updates the metrics for granted and denied leases.
pub(super) fn record_verdicts(responses: &[ItemResponse]) {
    for response in responses {
        let ItemResponse::Lease(state) = response else { continue };
        let reason = match state.verdict {
            Verdict::Granted | Verdict::Share { .. } | Verdict::Counted { .. } => {
                counter!(metric_names::GRANTED).increment(1);
                continue;
            }
            Verdict::Wait => "wait",
            Verdict::Held => "held",
            Verdict::Exhausted { .. } => "exhausted",
            Verdict::TooLarge { .. } => "too_large",
            Verdict::Unreachable => "cut_off",
            Verdict::NotKept => "not_kept",
        };
        counter!(metric_names::DENIED, "reason" => reason).increment(1);
    }
}
