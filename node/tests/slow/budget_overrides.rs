//! A bucket with a limit of its own.

use tollgate_harness::manifest::{GATEWAY, openai, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest, TestResponse, until};

const WINDOWS: [&str; 3] = ["{every: year}", "{lifetime: true}", "{rolling: 8760h}"];

/// Each window has its own model and budget, named by its index.
fn manifest(mock_provider: &MockProvider, overrides: &str) -> String {
    let mut text = GATEWAY.to_owned() + &openai("openai", &mock_provider.address());
    for (index, window) in WINDOWS.iter().enumerate() {
        text += &route(&format!("m{index}"), "", &rule(&format!("m{index}"), "{name: openai}", ""));
        text += "---\nkind: Budget\n";
        text += &[
            format!("metadata: {{name: b{index}}}\nspec: {{match: {{models: [m{index}]}}, per: [team], unit: requests, "),
            format!("limit: 3, window: {window}, overrides: [{overrides}]}}\n"),
        ]
        .concat();
    }
    let consumer = |team| {
        format!(
            "---\nkind: Consumer\nmetadata: {{name: {team}}}\nspec: {{team: {team}, apiKeys: [{{key: sk-{team}}}]}}\n"
        )
    };
    text + &["big", "small", "usual"].map(consumer).concat()
}

/// Sends requests until one is refused. Returns the number of those served, and the refusal.
async fn exhaust(gateway: &Gateway, team: &str, index: usize) -> (u64, TestResponse) {
    let request =
        TestRequest::chat(&format!("m{index}")).header("authorization", &format!("Bearer sk-{team}"));
    let mut served = 0;
    let refusal = until("a refusal", async || {
        let response = gateway.send(&request).await;
        served += u64::from(response.status == 200);
        (response.status == 429).then_some(response)
    })
    .await;
    (served, refusal)
}

/// Waits until the ledger shows this limit for the team in all budgets. A bucket without spend is the next window's.
async fn wait_for_limit(gateway: &Gateway, team: &str, limit: u64) {
    until("the new limit", async || {
        let listed = gateway.admin_json("/v1/budgets").await;
        let buckets =
            listed["budgets"].as_array().unwrap().iter().flat_map(|one| one["buckets"].as_array().unwrap());
        let found = buckets.filter(|one| one["key"] == team && one["limit"] == limit && one["spent"] != 0);
        (found.count() == WINDOWS.len()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_team_has_its_own_limit_and_keeps_its_spend() {
    let mock_provider = MockProvider::start(&[]).await;
    let first = "{for: {team: big}, limit: 5}, {for: {team: small}, limit: 1}";
    let gateway = Gateway::start(&manifest(&mock_provider, first)).await;
    let check = async |team: &str, more: u64, limit: u64| {
        for (index, window) in WINDOWS.iter().enumerate() {
            let mut served = 0;
            // A node remembers a refusal briefly.
            let refusal = until("the rest to be served", async || {
                let (count, refusal) = exhaust(&gateway, team, index).await;
                served += count;
                (served >= more).then_some(refusal)
            })
            .await;
            assert_eq!(served, more, "{team} {window}");
            assert!(refusal.text().contains(&format!("(limit: {limit} requests)")), "{refusal:?}");
            assert_eq!(refusal.header("x-ratelimit-limit-requests"), Some(&*limit.to_string()));
        }
    };
    for (team, limit) in [("big", 5), ("small", 1), ("usual", 3)] {
        check(team, limit, limit).await;
        wait_for_limit(&gateway, team, limit).await;
    }

    let second = "{for: {team: big}, limit: 6}, {for: {team: usual}, limit: 7}";
    std::fs::write(gateway.file(), manifest(&mock_provider, second)).unwrap();
    for (team, more, limit) in [("big", 1, 6), ("small", 2, 3), ("usual", 4, 7)] {
        wait_for_limit(&gateway, team, limit).await;
        check(team, more, limit).await;
    }
}
