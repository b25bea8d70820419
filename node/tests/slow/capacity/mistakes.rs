//! A mistake in a Capacity is reported, and limits nothing.

use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, MockProvider, Process, TestRequest, until};

use super::{capacity, chat, hold, manifest};

#[tokio::test]
async fn a_mistake_is_reported_and_limits_nothing() {
    let mock_provider = MockProvider::start(&[]).await;
    let with = |fields: &str| capacity(&format!("limits: {{concurrency: 1}}, {fields}"));
    let rows = [
        (capacity("limits: {concurrency: 1, tokensPerMinute: lots}"), "spec.limits.tokensPerMinute"),
        (capacity("limits: {concurrency: 0}"), "spec.limits.concurrency"),
        (capacity("limits: {concurrency: 1, tokenPerMinute: 2M}"), "tokenPerMinute"),
        (with("maxWait: 1h"), "spec.maxWait"),
        (with("sharedBy: teams"), "spec.sharedBy"),
        (with("classes: [{weight: 0}]"), "spec.classes[0].weight"),
        (with("classes: [{minSharePercent: 60}, {minSharePercent: 60}]"), "spec.classes[1].minSharePercent"),
        (with("classes: [{name: one}, {name: one}]"), "spec.classes[1].name"),
        (with("classes: [{objective: gold}]"), "spec.classes[0].objective"),
        (with("").replace("[main]", "[mian]"), "spec.match.backends[0]"),
        (with("").replace("[main]", "[main], models: [n]"), "spec.match.models[0]"),
    ];
    let gateway = Gateway::start(&manifest(&mock_provider)).await;
    let _slot = hold(&gateway).await;
    let file = gateway.file();
    for (mistake, field) in rows {
        std::fs::write(&file, manifest(&mock_provider) + &mistake).unwrap();
        let (code, output) = Process::run(&["validate", "-f", file.to_str().unwrap()], &[]).await;
        // A name that matches nothing is a warning.
        let expected_code = i32::from(!field.starts_with("spec.match."));
        assert!(code == expected_code && output.contains(field), "{field}: {output}");
        let is_reported = async || gateway.admin_json("/v1/status").await.to_string().contains(field);
        until(field, async || is_reported().await.then_some(())).await;
        let _second_slot = hold(&gateway).await;
        gateway.send(&chat("batch")).await.expect(200);
    }
}

#[tokio::test]
async fn a_capacity_can_be_applied_to_the_default_routes() {
    let mock_provider = MockProvider::start(&[]).await;
    let variables =
        &[("OPENAI_API_KEY", "any"), ("OPENAI_BASE_URL", &*format!("http://{}/v1", mock_provider.address()))];
    let gateway = Gateway::with(Settings { variables, ..Settings::default() }).await;
    let file = gateway.directory.path().join("capacity.yaml");
    let admin = gateway.admin.address.to_string();
    let apply = async |backend| {
        std::fs::write(
            &file,
            capacity("limits: {requestsPerMinute: 1}, maxWait: 0s").replace("[main]", backend),
        )
        .unwrap();
        let (code, output) =
            Process::run(&["apply", "-f", file.to_str().unwrap(), "--admin", &admin], &[]).await;
        assert_eq!(code, 0, "{output}");
    };
    apply("[openai]").await;
    until("a refusal", async || {
        (gateway.send(&TestRequest::chat("gpt-5")).await.status == 429).then_some(())
    })
    .await;
    apply("[opnai]").await;
    let is_reported =
        async || gateway.admin_json("/v1/status").await.to_string().contains("spec.match.backends[0]");
    until("the problem", async || is_reported().await.then_some(())).await;
}
