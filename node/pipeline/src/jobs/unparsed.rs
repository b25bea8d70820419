//! Gives up a job whose task this release cannot parse, such as one that a newer release has stored.
//!
//! Its provider cannot be polled. So its whole reservation is charged, and the ledger gets what is known of it.

use serde::Deserialize;
use tollgate_ratelimit::quota_state::jobs::{self, JobCommand, JobId};
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::{QuotaState, Row, RowKey};
use tollgate_runtime::clock::unix_hour;

use super::RECEIPT_MS;
use crate::billing::job::JobCharges;

/// The command that charges the job's whole reservation.
pub(super) fn settlement(quota: &QuotaState, id: JobId, job: &jobs::Job) -> JobCommand {
    let is_cost = |portion: &&jobs::JobPortion| {
        quota.budget_by_id(portion.bucket.budget).is_some_and(|budget| budget.unit == Unit::Cost)
    };
    let reserved_cost = job.portions.iter().filter(is_cost).map(|portion| portion.amount).max().unwrap_or(0);
    JobCommand::Settle {
        id,
        actual: job.portions.iter().map(|portion| portion.amount).collect(),
        rows: rows(&job.task, reserved_cost, unix_hour(job.at.0)),
        receipt: (String::new(), RECEIPT_MS),
    }
}

/// The rows that the task has for unknown usage. If they cannot be parsed either, one row with `cost_nano_usd`.
fn rows(task: &str, cost_nano_usd: Amount, hour: u32) -> Vec<(RowKey, Row)> {
    let task: serde_json::Value = serde_json::from_str(task).unwrap_or_default();
    if let Ok(charges) = JobCharges::deserialize(&task["charges"]) {
        return charges.everything().rows;
    }
    let consumer = task["consumer"].as_str().unwrap_or_default().to_owned();
    let key = RowKey { consumer, model: String::new(), backend: String::new(), hour };
    let row = Row { requests: 1, unknown_requests: 1, cost_nano_usd, ..Row::default() };
    vec![(key, row)]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_ledger_gets_as_much_as_can_be_parsed() {
        let key =
            RowKey { consumer: "ann".to_owned(), model: "m".to_owned(), backend: "b".to_owned(), hour: 1 };
        let max = Row { requests: 3, cost_nano_usd: 500, ..Row::default() };
        let model = json!({"requested": "m", "upstream": "m", "key": key, "parts": [], "max": max});
        #[rustfmt::skip]
        let tasks = [
            // task                                                                 consumer  model  cost
            (json!({"kind": "Newer", "charges": {"parts": [], "models": [model]}}), ("ann",   "m",   500)),
            (json!({"consumer": "ann", "charges": "newer"}),                        ("ann",   "",    70)),
            (json!("damaged"),                                                      ("",      "",    70)),
        ];
        for (task, expected) in tasks {
            let [(key, row)] = &rows(&task.to_string(), 70, 1)[..] else { panic!("{task}") };
            assert_eq!((&*key.consumer, &*key.model, row.cost_nano_usd), expected);
        }
    }
}
