//! A node's answers about the ledger include the requests that the node has just served.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use tollgate_finance::reconcile::invoice::{date_of, today};
use tollgate_harness::gateway::Settings;
use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::slow_disk::SlowDisks;
use tollgate_harness::{Gateway, MockProvider, TestRequest};

use super::{Company, chat, run_cli};

fn total_requests(report: &Value) -> u64 {
    report["rows"].as_array().unwrap().iter().map(|row| row["requests"].as_u64().unwrap()).sum()
}

async fn report(node: &Gateway) -> Value {
    node.admin_json("/v1/ledger?group_by=consumer").await
}

#[tokio::test]
async fn a_report_has_the_requests_that_its_node_has_just_served() {
    let disks = SlowDisks::build();
    let company = Company::start(&disks.variables()).await;
    let mut served = 0;
    for flush in [Duration::ZERO, Duration::from_millis(300)] {
        company.cluster.running().for_each(|node| disks.delay(node, flush));
        for index in 0..3 {
            company.call(index, &chat("bob", "assistant"), 200).await;
            served += 1;
            let report = report(company.node(index)).await;
            assert_eq!(total_requests(&report), served, "node {index}, flushes of {flush:?}");
            assert_eq!(report["notes"], json!([]));
        }
    }
}

#[tokio::test]
async fn pseudonymizing_covers_the_requests_that_its_node_has_just_served() {
    let company = Company::start(&[]).await;
    company.call(0, &chat("bob", "assistant"), 200).await;
    let (code, text) = run_cli(company.node(0), "pseudonymize bob --confirm").await;
    assert_eq!(code, 0, "{text}");

    let report = report(company.node(0)).await;
    assert_eq!(total_requests(&report), 1);
    assert!(!report.to_string().contains("bob"), "{report}");
}

#[tokio::test]
async fn a_node_that_cannot_report_its_usage_still_answers_and_says_so() {
    let mock_provider = MockProvider::start(&[]).await;
    let disks = SlowDisks::build();
    let manifest = GATEWAY.to_owned()
        + &openai("openai", &mock_provider.address())
        + &route("all", "", &rule("gpt-5", "{name: openai}", ""));
    let settings = Settings { manifest: &manifest, variables: &disks.variables(), ..Settings::default() };
    let gateway = Gateway::with(settings).await;
    gateway.send(&TestRequest::chat("gpt-5")).await.expect(200);
    assert_eq!(total_requests(&report(&gateway).await), 1);

    let directory = tempfile::tempdir().unwrap();
    let export = directory.path().join("export.csv");
    let header = "ChargePeriodStart,ProviderName,ServiceName,ChargeDescription,BilledCost,BillingCurrency";
    let charge = format!("{},Microsoft,Azure OpenAI,gpt-5 Inp glbl,1.00,USD", date_of(today()));
    std::fs::write(&export, format!("{header}\n{charge}\n")).unwrap();
    let reconcile = format!("reconcile {} --backend openai", export.display());
    let check_commands = async |is_stalled: bool| {
        for command in [&reconcile, "pseudonymize bob"] {
            let (code, text) = run_cli(&gateway, command).await;
            assert_eq!((code, text.contains("latest requests")), (0, is_stalled), "{command}: {text}");
        }
    };

    disks.delay(&gateway, Duration::from_hours(1));
    gateway.send(&TestRequest::chat("gpt-5")).await.expect(200);
    let stalled = report(&gateway).await;
    assert_eq!(total_requests(&stalled), 1);
    assert!(stalled["notes"][0].as_str().unwrap().contains("latest requests"), "{stalled}");
    check_commands(true).await;

    disks.delay(&gateway, Duration::ZERO);
    let recovered = report(&gateway).await;
    assert_eq!(total_requests(&recovered), 2);
    assert_eq!(recovered["notes"], json!([]));
    check_commands(false).await;
}

#[tokio::test]
async fn queries_that_wait_for_a_leader_do_not_delay_a_query_of_the_replica() {
    let mut company = Company::start(&[]).await;
    (0..2).for_each(|index| company.cluster.kill(index));
    let node = company.node(2);
    let has_failed = Cell::new(false);
    let current = join_all((0..8).map(async |_| {
        node.admin.send(&TestRequest::get("/v1/ledger")).await.expect(503);
        has_failed.set(true);
    }));
    let replica = async {
        // The other queries arrive first.
        sleep(Duration::from_millis(500)).await;
        node.admin_json("/v1/ledger?freshness=replica").await;
        assert!(!has_failed.get(), "it was answered only after another query had timed out");
    };
    tokio::join!(current, replica);
}
