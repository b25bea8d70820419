//! The ground truth: what clients spent, reported and edited. The replicated state is checked against it.

use std::collections::{BTreeMap, BTreeSet};

use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::{Ledger, Row};

use crate::properties::Violated;

/// The record of what clients did.
#[derive(Default)]
pub(super) struct Books {
    /// The limit of each budget.
    pub(super) limits: BTreeMap<BudgetId, Amount>,
    /// The spend per budget and window.
    spent: BTreeMap<(BudgetId, Timestamp), Amount>,
    /// The sum of the rows that each client reported.
    told: BTreeMap<String, Row>,
    /// The values of the acknowledged edits of each resource.
    pub(super) edits: BTreeMap<&'static str, BTreeSet<u64>>,
}

impl Books {
    /// Records a client's spend and checks the limit.
    pub(super) fn spend(&mut self, bucket: (BudgetId, Timestamp), amount: Amount) -> Result<(), Violated> {
        let spent = self.spent.entry(bucket).or_default();
        *spent += amount;
        let limit = self.limits.get(&bucket.0).copied().unwrap_or_default();
        if *spent <= limit {
            return Ok(());
        }
        Err(Violated::new("no budget is exceeded", format!("{bucket:?}: spent {spent}, limit {limit}")))
    }

    /// Records a row that a client added to a batch. Call this once per batch, not per retry.
    pub(super) fn tell(&mut self, client: &str, row: &Row) {
        let sum = self.told.entry(client.to_owned()).or_default();
        sum.requests += row.requests;
        sum.usage = sum.usage.plus(row.usage);
    }

    /// Records an acknowledged edit that set a resource to `number`.
    pub(super) fn edit(&mut self, name: &'static str, number: u64) -> Result<(), Violated> {
        if self.edits.entry(name).or_default().insert(number) {
            return Ok(());
        }
        Err(Violated::new("no lost update", format!("two edits set {name} to {number}")))
    }

    /// Checks that the ledger matches the ground truth. Call this after every batch has been acknowledged.
    pub(super) fn compare(&self, ledger: &Ledger) -> Result<(), Violated> {
        ledger.check().map_err(|why| Violated::new("the ledger's invariants hold", why.0))?;
        let mut rows: BTreeMap<String, Row> = BTreeMap::new();
        for (key, row) in ledger.rows().rows() {
            rows.entry(key.consumer).or_default().merge(row);
        }
        for (client, told) in &self.told {
            let booked = rows.get(client).copied().unwrap_or_default();
            if (booked.requests, booked.usage) != (told.requests, told.usage) {
                let what = format!("{client} reported {told:?}, the ledger has {booked:?}");
                return Err(Violated::new("each batch counts once", what));
            }
        }
        for budget in self.limits.keys() {
            let ours = self.spent.range((*budget, Timestamp(0))..=(*budget, Timestamp::NEVER));
            let ours: Amount = ours.map(|(_, amount)| amount).sum();
            let theirs = ledger.spent_ever(*budget);
            if ours != theirs {
                let what = format!("clients spent {ours} from {budget:?}, the ledger has {theirs}");
                return Err(Violated::new("ledger matches spend", what));
            }
        }
        Ok(())
    }
}
