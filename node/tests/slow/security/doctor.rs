//! `tollgate doctor` finds each fault of its checklist, and stops finding it once it is corrected.

use std::collections::BTreeMap;

use serde_json::Value;
use tollgate_harness::gateway::Settings;
use tollgate_harness::{Gateway, Process};

use super::{consumer, provider, routes};

const TOKEN: &[(&str, &str)] = &[("TOLLGATE_ADMIN_TOKEN", "secret")];

async fn doctor(gateway: &Gateway, arguments: &[&str]) -> (i32, String) {
    Process::run(&[&["doctor", "--admin", &gateway.admin.address.to_string()], arguments].concat(), TOKEN)
        .await
}

/// The problems by their check.
async fn findings(gateway: &Gateway) -> BTreeMap<String, String> {
    let report: Value = serde_json::from_str(&doctor(gateway, &["--json"]).await.1).unwrap();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    report["findings"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| (text(&one["check"]), text(&one["problem"])))
        .collect()
}

#[tokio::test]
async fn a_first_configuration_has_findings_and_a_corrected_one_has_none() {
    let provider = provider().await;
    let found = findings(&Gateway::start(&routes(&provider)).await).await;
    assert_eq!(
        found.keys().collect::<Vec<_>>(),
        ["admin-auth", "open-routes", "prices", "provider-ids", "voters"]
    );
    assert!(
        found["prices"].ends_with("gpt at default/one") && found["open-routes"].ends_with("default/all"),
        "{found:?}"
    );

    let annotated = "{name: all, annotations: {tollgate.dev/object-ids: gateway-only}}";
    let manifest = routes(&provider).replace("{name: all}", annotated)
        + &consumer("limited", "team: ads")
        + &consumer("unlimited", "limitedTo: {requestsAtOnce: 5}")
        + "---\nkind: Budget\nmetadata: {name: ads}\nspec: {match: {team: ads}, limit: 5 USD, window: {every: day}}\n\
           ---\nkind: PriceList\nmetadata: {name: own}\nspec: {prices: [{models: [gpt], perMillionTokens: {input: '1', output: '2'}}]}\n";
    let gateway =
        Gateway::with(Settings { manifest: &manifest, variables: TOKEN, ..Settings::default() }).await;
    let found = findings(&gateway).await;
    assert_eq!(found.keys().collect::<Vec<_>>(), ["budgets", "voters"], "{found:?}");
    assert!(found["budgets"].ends_with(": default/unlimited"), "{found:?}");

    let (code, output) = doctor(&gateway, &["--ignore", "voters"]).await;
    assert!(code == 1 && output.contains("per: [consumer]") && !output.contains("[voters]"), "{output}");
    assert_eq!(doctor(&gateway, &["--ignore", "voters,budgets"]).await.0, 0);
    let (code, output) = doctor(&gateway, &["--ignore", "voter"]).await;
    assert!(code == 1 && output.contains("expected one of"), "{output}");
}

#[tokio::test]
async fn an_http_route_to_a_provider_is_a_warning() {
    const BYPASS: &str = "---
apiVersion: gateway.envoyproxy.io/v1alpha1
kind: Backend
metadata: {name: direct}
spec: {endpoints: [{fqdn: {hostname: api.openai.com, port: 443}}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: direct}
spec:
  parentRefs: [{name: tollgate}]
  rules: [{matches: [{path: {value: /direct}}], backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: direct}]}]
";
    const BUDGET: &str = "---\nkind: Budget\nmetadata: {name: all}\nspec: {unit: totalTokens, limit: 5M, window: {every: day}}\n";
    const WARNING: &str = "warning: the HTTPRoute default/direct reaches the model provider at";
    let provider = provider().await;
    let local = BYPASS.replace(
        "fqdn: {hostname: api.openai.com, port: 443}",
        &format!("ip: {{address: 127.0.0.1, port: {}}}", provider.address.port()),
    );

    let manifest = routes(&provider) + &local + BUDGET;
    let gateway =
        Gateway::with(Settings { manifest: &manifest, variables: TOKEN, ..Settings::default() }).await;
    let (_, output) = doctor(&gateway, &[]).await;
    assert!(output.contains(WARNING), "{output}");

    let file = tempfile::NamedTempFile::new().unwrap();
    for (budget, warns) in [(BUDGET, true), ("", false)] {
        std::fs::write(&file, routes(&provider) + BYPASS + budget).unwrap();
        let (code, output) = Process::run(&["validate", "-f", file.path().to_str().unwrap()], &[]).await;
        assert_eq!((code, output.contains(WARNING)), (0, warns), "{output}");
    }
}
