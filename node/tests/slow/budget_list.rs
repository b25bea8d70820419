//! The list of a budget's buckets.

use futures_util::future::join_all;
use tollgate_harness::{Gateway, Process, TestRequest, until};

const BUDGET: &str = "kind: Budget
metadata: {name: each}
spec: {per: ['header:x-user'], unit: requests, limit: 50, window: {lifetime: true}}
";

#[tokio::test]
async fn a_long_list_keeps_the_lowest_balances_and_says_that_it_is_cut() {
    let gateway = Gateway::start(BUDGET).await;
    // The last user spends the most.
    let users: Vec<u32> = (0..1_002).chain([1_001]).collect();
    let call = async |user: &u32| {
        let request = TestRequest::chat("tollgate-demo").header("x-user", &format!("u{user}"));
        gateway.send(&request).await.expect(200);
    };
    for at_once in users.chunks(50) {
        join_all(at_once.iter().map(&call)).await;
    }

    let budget = until("the usage", async || {
        let budget = gateway.admin_json("/v1/budgets").await["budgets"][0].take();
        (budget["spent"] == 1_003).then_some(budget)
    })
    .await;
    let buckets = budget["buckets"].as_array().unwrap();
    assert_eq!(buckets.len(), 1_000);
    assert_eq!(buckets[0]["key"], "u1001");
    assert_eq!(budget["omitted_buckets"], 2);

    let admin = gateway.admin.address.to_string();
    let (status, output) = Process::run(&["budget", "show", "each"], &[("TOLLGATE_ADMIN", &admin)]).await;
    assert_eq!(status, 0);
    assert!(output.contains("only the 1000 lowest balances of 1002 are shown"), "{output}");
}
