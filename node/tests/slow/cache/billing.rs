//! What a hit counts toward, and how its savings are reported.

use serde_json::json;
use tollgate_harness::{Gateway, Process, TestRequest, until};

use super::{COST_NANO_USD, Provider, ask, chat, metric, reload, status};
use crate::console_forms::Browser;
use crate::every_route::resource;

#[tokio::test]
async fn a_hit_counts_as_a_request_and_takes_no_tokens_money_or_capacity() {
    let provider = Provider::start().await;
    let lifetime = "per: [consumer], window: {lifetime: true}";
    let manifest = provider.manifest("")
        + &resource("Budget", "requests", &format!("unit: requests, limit: 5, {lifetime}"))
        + &resource("Capacity", "one", "match: {backends: [gpt]}, limits: {concurrency: 1}, maxWait: 0s");
    let limits = |tokens: &str, cost: &str| {
        resource("Budget", "tokens", &format!("unit: totalTokens, limit: {tokens}, {lifetime}"))
            + &resource("Budget", "cost", &format!("limit: {cost} USD, {lifetime}"))
    };
    let gateway = Gateway::start(&(manifest.clone() + &limits("1000000", "100"))).await;
    assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "1 fwd=miss");

    let held = chat("bob", "HOLD");
    let beside = async {
        provider.wait_for_calls(2).await;
        gateway.send(&chat("carol", "Hi")).await.expect(429);
        assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "1 hit");
        provider.gate.set(()).unwrap();
    };
    tokio::join!(gateway.send(&held), beside);

    // The first response has used all of both limits.
    reload(&gateway, &(manifest + &limits("18", "0.000025"))).await;
    until("the lower limits", async || {
        let buckets = gateway.admin_json("/v1/budgets").await.to_string();
        (!buckets.contains("1000000")).then_some(())
    })
    .await;
    gateway.send(&chat("alice", "Other")).await.expect(429);
    for _ in 0..3 {
        assert_eq!(ask(&gateway, &chat("alice", "Hi")).await, "1 hit");
    }
    let refused = gateway.send(&chat("alice", "Hi")).await.expect(429);
    assert!(refused.text().contains("requests"), "{refused:?}");
}

#[tokio::test]
async fn savings_are_reported_apart_from_usage() {
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("")).await;
    let admin = format!("http://{}", gateway.admin.address);
    let cli = async |arguments: &[&str]| {
        let (code, output) = Process::run(&[arguments, &["--admin", &admin]].concat(), &[]).await;
        assert_eq!(code, 0, "{output}");
        output
    };
    for request in [chat("alice", "Hi"), chat("alice", "Hi").streamed()] {
        gateway.send(&request).await.expect(200);
        let hit = gateway.send(&request).await.expect(200);
        let line = gateway.logged(&hit).await;
        let fields =
            json!([line["cache"], line["cost_nano_usd"], line["saved_nano_usd"], line["total_tokens"]]);
        assert_eq!((status(&hit), fields), ("hit", json!(["hit", 0, COST_NANO_USD, null])));
    }
    let counts = [r#"tollgate_cache_requests_total{result="hit"}"#, "tollgate_cache_saved_nano_usd_total"];
    let counts = json!([metric(&gateway, counts[0]).await, metric(&gateway, counts[1]).await]);
    assert_eq!(counts, json!([2.0, 50_000.0]));
    let hits = gateway.admin_json("/v1/requests?backend=(cache)").await;
    assert_eq!(hits["requests"].as_array().unwrap().len(), 2);

    // The sums are the same in memory, in a segment, and in the segment that replaces it.
    let steps: [&[&str]; 3] =
        [&["status"], &["segment", "close"], &["pseudonymize", "alice@example.com", "--confirm"]];
    for step in steps {
        cli(step).await;
        let row = gateway.ledger_row("gpt", 4).await;
        let saved =
            json!({"requests": 2, "tokens": 36, "cost_nano_usd": 2 * COST_NANO_USD, "cost_usd": "0.00005"});
        let sums = json!([row["requests"], row["usage"]["total"], row["cost_nano_usd"], row["saved"]]);
        assert_eq!(sums, json!([4, 36, 2 * COST_NANO_USD, saved]), "after {step:?}");
    }
    assert!(cli(&["ledger"]).await.contains("SAVED USD"));
    let csv = gateway.admin.send(&TestRequest::get("/v1/ledger?format=csv")).await;
    let lines: Vec<_> = csv.text().lines().collect();
    assert!(lines[0].ends_with(",saved_requests,saved_tokens,saved_usd"), "{lines:?}");
    assert!(lines[1].ends_with(",2,36,0.00005"), "{lines:?}");
}

#[tokio::test]
async fn the_console_shows_each_teams_savings() {
    let Some(browser) = Browser::prepare() else { return };
    let provider = Provider::start().await;
    let gateway = Gateway::start(&provider.manifest("")).await;
    for name in ["alice", "alice", "alice", "carol"] {
        gateway.send(&chat(name, "Hi")).await.expect(200);
    }
    until("the ledger", async || {
        let total = gateway.admin_json("/v1/ledger?group_by=").await;
        (total["rows"][0]["requests"] == 4).then_some(())
    })
    .await;
    browser.run("console_savings.py", &[("ADMIN", &gateway.admin.address.to_string())]);
}
