//! The lists of Guardrails and MCP servers, and the filters of requests by duration and cost.

use serde_json::json;
use tollgate_harness::gateway::Settings;
use tollgate_harness::until;

use super::site::{Site, server};

const MANIFEST: &str = "
{kind: Guardrail, metadata: {name: mail}, spec: {rules: [{name: mail, detect: [email], action: Mask}]}}
---
{kind: Backend, metadata: {name: docs}, spec: {endpoints: [{ip: {address: 127.0.0.1, port: 1}}]}}
---
kind: MCPRoute
metadata: {name: tools}
spec: {backendRefs: [{name: docs, kind: Backend, group: gateway.envoyproxy.io, path: '/mcp?key=sk-1'}]}
---
{kind: PriceList, metadata: {name: own}, spec: {prices: [{models: [large], perMillionTokens: {input: '10000', output: '10000'}}]}}
";

#[tokio::test]
async fn guardrails_and_mcp_servers_are_listed() {
    let site = Site::with(Settings { manifest: MANIFEST, ..Settings::default() }).await;
    let guardrail = &site.gateway.admin_json("/v1/guardrails").await["guardrails"][0];
    assert_eq!(
        json!([guardrail["name"], guardrail["status"], guardrail["summary"]]),
        json!(["mail", "good", "Masks email."])
    );
    let docs = &site.gateway.admin_json("/v1/mcp-servers").await["servers"][0];
    let expected = json!(["docs", "tools", "http://127.0.0.1:1/mcp?REDACTED", "unknown"]);
    assert_eq!(json!([docs["name"], docs["route"], docs["url"], docs["health"]]), expected);
}

#[tokio::test]
async fn requests_are_filtered_by_duration_and_cost() {
    let site = Site::with(Settings { manifest: MANIFEST, ..Settings::default() }).await;
    let own = server("own").await;
    site.add("own", &own, &["small", "large"]).await;
    site.ask("large").await;
    site.ask("small").await;
    let count = async |query: &str| {
        site.gateway.admin_json(&format!("/v1/requests?{query}")).await["requests"].as_array().unwrap().len()
    };
    until("both records", async || (count("min-duration-ms=0").await == 2).then_some(())).await;
    for (query, expected) in [("min-cost=0.02", 1), ("min-cost=0.021", 0), ("min-duration-ms=600000", 0)] {
        assert_eq!(count(query).await, expected, "{query}");
    }
    let (_, output) = site.command("requests --min-cost 0.01").await;
    assert!(output.contains("large") && !output.contains("small"), "{output}");
}
