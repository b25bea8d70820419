//! Alerts about unusual spend.

use std::time::Duration;

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::{MockProvider, TestRequest, until};
use tollgate_ratelimit::time::HOUR_MS;
use tollgate_runtime::clock::unix_ms;

use super::warnings::hook;

const USD: u64 = 1_000_000_000;

#[tokio::test]
async fn an_alert_names_the_sessions_on_all_nodes_and_is_sent_once() {
    let left_ms = HOUR_MS - unix_ms() % HOUR_MS; // Spend is counted per clock hour.
    tokio::time::sleep(Duration::from_millis(if left_ms < 45_000 { left_ms } else { 0 })).await;
    let mock_provider = MockProvider::start(&[]).await;
    let (server, requests) = hook().await;
    let consumer = |name| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{user: {name}, team: {name}s, apiKeys: [{{key: sk-{name}}}]}}\n"
        )
    };
    let routes =
        openai("openai", &mock_provider.address()) + &route("all", "", &rule("m", "{name: openai}", ""));
    let prices =
        price_list("flat", "{models: [m], perRequest: '1', perMillionTokens: {input: '0', output: '0'}}");
    let variables = [
        ("TOLLGATE_BUDGET_WEBHOOK", &*server.url()),
        ("TOLLGATE_SPEND_ALERT_FACTOR", "5"),
        ("TOLLGATE_SPEND_ALERT_MIN", "5 USD"),
    ];
    let mut cluster = Cluster::with(
        &[GATEWAY, &routes, &prices, &consumer("ada"), &consumer("bob"), &consumer("carol")].concat(),
        &variables,
    )
    .await;
    let calls = [
        ("bob", "calm"),
        ("ada", "calm"),
        ("ada", "loop"),
        ("ada", "loop"),
        ("ada", "loop"),
        ("ada", "loop"),
    ];
    for (node, (name, session)) in cluster.running().chain(cluster.running()).zip(calls) {
        let request = TestRequest::chat("m").header("authorization", &format!("Bearer sk-{name}"));
        node.logged(&node.send(&request.header("x-claude-code-session-id", session)).await.expect(200)).await;
    }
    let alerts = until("two alerts", async || {
        let bodies: Vec<Value> =
            requests.lock().iter().map(|one| serde_json::from_str(&one.body).unwrap()).collect();
        (bodies.len() >= 2).then_some(bodies)
    })
    .await;
    let sessions = json!([{"session": "default/ada/loop", "spent": 4 * USD}, {"session": "default/ada/calm", "spent": USD}]);
    let found: Vec<_> =
        alerts.iter().map(|one| json!([one["type"], one["for"], one["spent"], one["sessions"]])).collect();
    assert_eq!(found, ["team=adas", "user=ada"].map(|name| json!(["spend_spike", name, 5 * USD, sessions])));

    // Carol's alerts show that the next leader has looked at Ada's spend too.
    let leader = cluster.leader().await;
    cluster.stop(leader).await;
    let request = TestRequest::chat("m").header("authorization", "Bearer sk-carol");
    for _ in 0..5 {
        cluster.running().next().unwrap().send(&request).await.expect(200);
    }
    let count = |name: &str| requests.lock().iter().filter(|one| one.body.contains(name)).count();
    until("the next leader's alert", async || (count("user=carol") > 0).then_some(())).await;
    assert_eq!(count("team=adas"), 1);
}
