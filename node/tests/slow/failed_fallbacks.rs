//! A rule whose fallback cannot serve gives the same responses as the rule without that fallback.

use futures_util::future::join_all;
use tollgate_harness::manifest::{GATEWAY, anthropic, openai, price_list, route, rule};
use tollgate_harness::{Gateway, MockProvider, TestRequest};

/// Each rule's name and its fallback. The first rule is the control.
const RULES: [(&str, &str); 8] = [
    ("alone", ""),
    ("dead", "{name: fails-500, priority: 1}"),
    ("bad-key", "{name: fails-401, priority: 1}"),
    ("stricter", "{name: fails-400, priority: 1}"),
    ("untranslatable", "{name: claude, priority: 1}"),
    ("no-price", "{name: healthy, priority: 1, modelNameOverride: unpriced}"),
    ("no-budget", "{name: healthy, priority: 1, modelNameOverride: costly}"),
    ("long-prompts", "{name: healthy, contextWindowFallback: true}"),
];

const BUDGET: &str = "---
kind: Budget
metadata: {name: all}
spec: {unit: cost, limit: 100 USD, window: {lifetime: true}}
";

/// Sends one request per expected status to each rule, whose primary plays `script`.
async fn check(script: &str, expected: &[u16]) {
    let healthy = MockProvider::start(&[]).await;
    let mut manifest =
        [GATEWAY, BUDGET, &openai("healthy", &healthy.address()), &anthropic("claude", &healthy.address())]
            .concat();
    manifest += &price_list("cheap", "{models: ['m-*'], perMillionTokens: {input: '1', output: '1'}}");
    manifest += &price_list(
        "costly",
        "{models: [costly], perRequest: '1000', perMillionTokens: {input: '1', output: '1'}}",
    );
    let mut mock_providers = Vec::new();
    for status in ["500", "401", "400"] {
        let fallback = MockProvider::start(&["--fail", status]).await;
        manifest += &openai(&format!("fails-{status}"), &fallback.address());
        mock_providers.push(fallback);
    }
    for (name, fallback) in RULES {
        let primary = MockProvider::start(&["--fail", script]).await;
        manifest += &openai(name, &primary.address());
        manifest +=
            &route(name, "", &rule(&format!("m-{name}"), &format!("{{name: {name}}}, {fallback}"), ""));
        mock_providers.push(primary);
    }
    let gateway = Gateway::start(&manifest).await;

    let results = RULES.map(async |(name, _)| {
        // Claude has no log probabilities.
        let request = TestRequest::chat(&format!("m-{name}")).with("logprobs", true).with("max_tokens", 9);
        let mut statuses = Vec::new();
        let mut is_logged_for_primary = true;
        for _ in expected {
            let response = gateway.send(&request).await;
            statuses.push(response.status);
            is_logged_for_primary &= gateway.logged(&response).await["backend"] == format!("default/{name}");
        }
        (name, statuses, is_logged_for_primary)
    });
    assert_eq!(join_all(results).await, RULES.map(|(name, _)| (name, expected.to_vec(), true)));
}

#[tokio::test]
async fn the_primary_keeps_its_retry() {
    check("503*1,ok", &[200]).await;
}

#[tokio::test]
async fn a_rate_limit_reaches_the_client_and_the_paused_primary_still_serves() {
    check("429:retry-after=60,ok", &[429, 200]).await;
}

#[tokio::test]
async fn a_primary_with_an_open_breaker_is_the_last_resort() {
    check("503*7,ok", &[503, 503, 503, 200]).await;
}

#[tokio::test]
async fn a_fallback_without_a_price_does_not_hide_the_primarys_exhausted_budget() {
    let mock_provider = MockProvider::start(&[]).await;
    let backends = "{name: primary}, {name: fallback, priority: 1, modelNameOverride: unpriced}";
    let manifest = [
        GATEWAY,
        BUDGET,
        &openai("primary", &mock_provider.address()),
        &openai("fallback", &mock_provider.address()),
        &route("all", "", &rule("gpt-4.1", backends, "")),
        "---\nkind: Budget\nmetadata: {name: once}\nspec: {match: {backends: [primary]}, unit: requests, limit: 1, \
         window: {lifetime: true}, onExhausted: NextPriority}\n",
    ];
    let gateway = Gateway::start(&manifest.concat()).await;
    gateway.send(&TestRequest::chat("gpt-4.1")).await.expect(200);
    gateway.send(&TestRequest::chat("gpt-4.1")).await.expect(429);
}
