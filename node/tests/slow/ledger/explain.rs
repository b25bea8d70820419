//! Explaining past refusals and hypothetical requests, and auditing budget changes.

use crate::ledger::{Company, chat, eventually};
use tollgate_harness::until;

#[tokio::test]
async fn explain_and_audit_work_on_any_node_after_a_restart() {
    let mut company = Company::start(&[]).await;
    let failed_over = company.call(1, &chat("alice", "shaky"), 200).await;
    company.call(1, &chat("alice", "assistant").streamed().simulate("cut@2"), 200).await;
    until("an unhealthy backend", async || {
        company.call(1, &chat("alice", "shaky"), 200).await;
        company.node(1).admin_json("/v1/incidents?reason=unhealthy").await["incidents"].get(0).map(drop)
    })
    .await;
    for status in [200; 10].into_iter().chain([429]) {
        company.call(1, &chat("bob", "assistant"), status).await;
    }
    company.cluster.stop(1).await;
    eventually(company.node(2), "explain --consumer bob", "Node node-1 may have more").await;
    company.cluster.restart(1).await;

    let file = company.node(0).directory.path().join("extra.txt");
    for limit in [5, 7] {
        let budget = format!(
            "kind: Budget\nmetadata: {{name: extra}}\nspec: {{limit: {limit} USD, window: {{every: day}}}}"
        );
        std::fs::write(&file, budget).unwrap();
        eventually(company.node(0), &format!("apply -f {}", file.display()), "default/extra").await;
    }
    let at = format!("explain --consumer bob --at {}", jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M"));
    let request = format!("explain --request {}", failed_over.header("x-tollgate-request-id").unwrap());
    #[rustfmt::skip]
    let rows = [
        (&*at,                                           0, "budget: Budget default/trial, node: node-1"),
        (&*request,                                      0, "default/anthropic did not serve"),
        ("explain --team search --kind cut",             0, "response was cut off"),
        ("explain --consumer bob --at 2020-01-01",       0, "No matching request"),
        ("explain --consumer bobby",                     1, "no consumer matches"),
        ("explain --key sk-alice --model shaky",         0, "priority 1: gpt-5-mini at default/openai"),
        ("explain --key bob/laptop --model assistant",   1, "Refused: Budget default/trial has nothing left"),
        ("explain --key sk-nobody --model assistant",    1, "no Consumer has this key"),
        ("explain --consumer alice --model other",       1, "no route serves"),
        ("budget forecast",                              0, "default/trial all requests 10 10 0"),
        ("audit budget extra",                           0, "zoë from 127.0.0.1 changed Budget default/extra spec.limit: 5 USD -> 7 USD"),
        ("budget give trial 5 --reason launch --id one", 0, "launch"),
        ("audit trial --by zoë",                         0, "gave Budget default/trial 5 for everybody: launch"),
        ("audit",                                        0, "files of node node-0 created Consumer default/alice"),
    ];
    for (command, want, words) in rows {
        let (code, text) = eventually(company.node(2), command, words).await;
        assert!(code == want && !text.contains("sk-"), "{command}: {code} {text}");
    }
}
