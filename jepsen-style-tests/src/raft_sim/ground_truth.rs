//! The ground truth: what clients spent, reported and edited. The replicated state is checked against it.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_cluster::state::archive::{Replacement, Segment};
use tollgate_cluster::state::presence::Run;
use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::quota_state::rows::Rows;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{QuotaState, Row};

use crate::properties::Violation;

/// The record of what clients did.
#[derive(Default)]
pub(super) struct GroundTruth {
    /// The limit of each budget.
    pub(super) limits: BTreeMap<BudgetId, Amount>,
    /// The spend per bucket, which is identified by its budget and the start of its window.
    spent: BTreeMap<(BudgetId, Timestamp), Amount>,
    /// The sum of the rows that each client reported.
    reported: BTreeMap<String, Row>,
    /// For each resource, the values that acknowledged edits have set. A resource is a counter that each edit
    /// increments.
    pub(super) edits: BTreeMap<&'static str, BTreeSet<u64>>,
    /// The segments that were closed, in order.
    pub(super) segments: Vec<Segment>,
    /// The segments that were later replaced by another file.
    pub(super) replacements: Vec<Replacement>,
    /// The rows that were moved from the quota state into segments.
    archived: Rows,
    /// The latest run of the node that keeps going away.
    pub(super) absentee: Option<Run>,
    /// For each acknowledged version of the cluster key, the operator who made it.
    pub(super) rotations: BTreeMap<u32, u8>,
    /// The number of refresh tokens that an MCP server's provider has issued.
    pub(super) issued_tokens: u64,
    /// The refresh tokens that it has received.
    pub(super) spent_tokens: BTreeSet<Vec<u8>>,
}

impl GroundTruth {
    /// Records a client's spend and checks the limit.
    pub(super) fn spend(&mut self, bucket: (BudgetId, Timestamp), amount: Amount) -> Result<(), Violation> {
        let spent = self.spent.entry(bucket).or_default();
        *spent += amount;
        let (budget, _window_start) = bucket;
        let limit = self.limits.get(&budget).copied().unwrap_or_default();
        if *spent <= limit {
            return Ok(());
        }
        Err(Violation::new("no budget is exceeded", format!("{bucket:?}: spent {spent}, limit {limit}")))
    }

    /// Records a row that a client added to a batch. Call this once per batch, not per retry.
    pub(super) fn report(&mut self, client: &str, row: &Row) {
        let sum = self.reported.entry(client.to_owned()).or_default();
        sum.requests += row.requests;
        sum.usage = sum.usage.plus(row.usage);
    }

    /// Records an acknowledged edit that set a counter to `number`. If an earlier edit set the same number, both
    /// started from the same value, and one increment was lost.
    pub(super) fn edit(&mut self, name: &'static str, number: u64) -> Result<(), Violation> {
        if self.edits.entry(name).or_default().insert(number) {
            return Ok(());
        }
        Err(Violation::new("no lost update", format!("two edits set {name} to {number}")))
    }

    /// Records a segment and the rows that it took from the quota state.
    pub(super) fn archive(&mut self, segment: Segment, rows: &Rows) {
        self.segments.push(segment);
        self.archived.merge(rows);
    }

    /// Checks that the quota state matches the ground truth. Call this after every batch has been acknowledged.
    pub(super) fn compare(&self, quota_state: &QuotaState) -> Result<(), Violation> {
        quota_state
            .check()
            .map_err(|violation| Violation::new("the quota state's invariants hold", violation.0))?;

        // Each client's rows, in the quota state and in segments, must add up to what the client reported.
        let mut rows: BTreeMap<String, Row> = BTreeMap::new();
        for (key, row) in quota_state.rows().rows().chain(self.archived.rows()) {
            rows.entry(key.consumer).or_default().merge(row);
        }
        for (client, reported) in &self.reported {
            let recorded = rows.get(client).copied().unwrap_or_default();
            if (recorded.requests, recorded.usage) != (reported.requests, reported.usage) {
                let detail = format!("{client} reported {reported:?}, the quota state has {recorded:?}");
                return Err(Violation::new("each batch counts once", detail));
            }
        }

        // Each budget must have counted exactly what clients spent from it.
        for budget in self.limits.keys() {
            let all_windows = self.spent.range((*budget, Timestamp(0))..=(*budget, Timestamp::NEVER));
            let actual: Amount = all_windows.map(|(_, amount)| amount).sum();
            let counted = quota_state.total_spent(*budget);
            if actual != counted {
                let detail = format!("clients spent {actual} from {budget:?}, the quota state has {counted}");
                return Err(Violation::new("quota state matches spend", detail));
            }
        }
        Ok(())
    }
}
