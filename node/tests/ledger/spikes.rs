//! Alerts about unusual spend.

use serde_json::{Value, json};
use tollgate_harness::cluster::Cluster;
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::{Simulator, TestRequest, until};

use super::warnings::hook;

const USD: u64 = 1_000_000_000;

#[tokio::test]
async fn an_alert_names_the_sessions_on_all_nodes() {
    let (simulator, (server, requests)) = (Simulator::start(&[]).await, hook().await);
    let consumer = |name| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{user: {name}, team: {name}s, apiKeys: [{{key: sk-{name}}}]}}\n"
        )
    };
    let routes = openai("openai", &simulator.address()) + &route("all", "", &rule("m", "{name: openai}", ""));
    let prices =
        price_list("flat", "{models: [m], perRequest: '1', perMillionTokens: {input: '0', output: '0'}}");
    let variables = [
        ("TOLLGATE_BUDGET_WEBHOOK", &*server.url()),
        ("TOLLGATE_SPEND_ALERT_FACTOR", "5"),
        ("TOLLGATE_SPEND_ALERT_MIN", "5 USD"),
    ];
    let cluster =
        Cluster::with(&[GATEWAY, &routes, &prices, &consumer("ada"), &consumer("bob")].concat(), &variables)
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
            requests.lock().unwrap().iter().map(|one| serde_json::from_str(&one.body).unwrap()).collect();
        (bodies.len() >= 2).then_some(bodies)
    })
    .await;
    let sessions = json!([{"session": "default/ada/loop", "spent": 4 * USD}, {"session": "default/ada/calm", "spent": USD}]);
    let found: Vec<_> =
        alerts.iter().map(|one| json!([one["type"], one["for"], one["spent"], one["sessions"]])).collect();
    assert_eq!(found, ["team=adas", "user=ada"].map(|name| json!(["spend_spike", name, 5 * USD, sessions])));
}
