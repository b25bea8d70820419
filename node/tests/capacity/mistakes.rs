//! A mistake in a Capacity is reported, and limits nothing.

use tollgate_harness::{Gateway, Process, Simulator, until};

use super::{capacity, chat, hold, manifest};

#[tokio::test]
async fn a_mistake_is_reported_and_limits_nothing() {
    let simulator = Simulator::start(&[]).await;
    let with = |fields: &str| capacity(&format!("limits: {{concurrency: 1}}, {fields}"));
    let rows = [
        (capacity("limits: {concurrency: 1, tokensPerMinute: lots}"), "spec.limits.tokensPerMinute"),
        (capacity("limits: {concurrency: 0}"), "spec.limits.concurrency"),
        (capacity("limits: {concurrency: 1, tokenPerMinute: 2M}"), "tokenPerMinute"),
        (with("maxWait: 1h"), "spec.maxWait"),
        (with("sharedBy: teams"), "spec.sharedBy"),
        (with("classes: [{weight: 0}]"), "spec.classes[0].weight"),
        (with("classes: [{minSharePercent: 60}, {minSharePercent: 60}]"), "spec.classes[1].minSharePercent"),
        (with("classes: [{objective: gold}]"), "spec.classes[0].objective"),
        (with("").replace("[main]", "[mian]"), "spec.match.backends[0]"),
        (with("").replace("[main]", "[main], models: [n]"), "spec.match.models[0]"),
    ];
    let gateway = Gateway::start(&manifest(&simulator)).await;
    let (_slot, file) = (hold(&gateway).await, gateway.file());
    for (mistake, field) in rows {
        std::fs::write(&file, manifest(&simulator) + &mistake).unwrap();
        let (code, output) = Process::run(&["validate", "-f", file.to_str().unwrap()], &[]).await;
        assert!(code == 1 && output.contains(field), "{field}: {output}");
        let is_reported = async || gateway.admin_json("/v1/status").await.to_string().contains(field);
        until(field, async || is_reported().await.then_some(())).await;
        let _second_slot = hold(&gateway).await;
        gateway.send(&chat("batch")).await.expect(200);
    }
}
