//! Tests that these types read the responses of older and newer nodes, and write requests that older nodes accept.

use schemars::generate::SchemaSettings;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tollgate_crds::Role;

use crate::Extensible;
use crate::budgets::BudgetStatus;
use crate::doctor::{Check, Report};
use crate::error::ErrorResponse;
use crate::explain::Explanation;
use crate::keys::{KeyChange, KeyChangeResult};
use crate::ledger::LedgerReport;
use crate::segments::SegmentList;
use crate::status::Status;
use crate::tokens::{Me, TokenSpec};

fn read<T: DeserializeOwned>(body: &Value) -> T {
    serde_json::from_str(&body.to_string()).unwrap()
}

#[test]
fn responses_of_older_nodes_are_read() {
    let status: Status =
        read(&json!({"version": "0.1.0", "cluster": {"leader": 2, "wallet": {"leases": 3}}}));
    assert_eq!(status.data_format, None);
    assert_eq!(status.cluster.wallet.leases, 3);

    let row = json!({"consumer": "a/b", "requests": 2, "usage": {"total": 9}});
    let report: LedgerReport = read(&json!({"freshness": "current", "rows": [row]}));
    assert_eq!(report.fields, None);
    assert_eq!(report.rows[0].usage.total, 9);
    assert_eq!(json!(report.rows[0].group), json!({"consumer": "a/b"}));

    let result: KeyChangeResult = read(&json!({"revision": 7, "resources": [], "warnings": []}));
    assert_eq!(result.change.revision, 7);
    assert!(result.added.is_none() && result.revocation.is_none());

    let explanation: Explanation =
        read(&json!({"model": "m", "route": "a/r", "consumer": "a/b", "refused": null}));
    assert_eq!(explanation.route.unwrap().route, "a/r");
    assert_eq!(explanation.caller.unwrap().consumer, "a/b");

    let response: ErrorResponse = read(&json!({"error": {"message": "no", "status": 404}}));
    assert_eq!(response.error.message, "no");
}

#[test]
fn unknown_fields_and_enum_values_of_newer_nodes_are_read() {
    let report: Report = read(&json!({"checks": ["zones", "backups"], "score": 1}));
    assert_eq!(report.checks, [Extensible::Known(Check::Zones), Extensible::Unknown(json!("backups"))]);

    let me: Me = read(&json!({"role": "auditor", "user": "ann"}));
    assert_eq!(me.grant.role.to_string(), "auditor");

    let budget: BudgetStatus = read(&json!({"unit": {"Seconds": 1}}));
    assert_eq!(json!(budget.unit), json!({"Seconds": 1}));

    let report: LedgerReport = read(&json!({"rows": [{"requests": 2, "cached_requests": 1}]}));
    assert_eq!(report.rows[0].requests, 2);
}

#[test]
fn requests_leave_out_the_fields_that_older_nodes_reject() {
    let change = KeyChange { consumer: "a".to_owned(), remove: Some("k".to_owned()), ..KeyChange::default() };
    assert_eq!(json!(change), json!({"consumer": "a", "remove": "k"}));

    let body = json!({"name": "t", "role": Role::Admin, "team": null, "user": null, "not_after": null});
    assert_eq!(json!(read::<TokenSpec>(&body)), body);
}

#[test]
fn a_field_that_older_nodes_lack_is_still_required_by_its_schema() {
    let mut generator = SchemaSettings::draft2020_12().for_serialize().into_generator();
    let budget = generator.root_schema_for::<BudgetStatus>().to_value();
    assert!(budget["required"].as_array().unwrap().contains(&json!("remaining")), "{budget}");
    assert_eq!(budget["properties"]["remaining"]["type"], "integer");
    assert_eq!(generator.root_schema_for::<SegmentList>().to_value()["title"], "VolumeList");
}
