//! The configuration of a run.

use tollgate_harness::manifest::{GATEWAY, anthropic, backend, openai};

use super::change::{Change, MESSAGE_TIMEOUT};
use super::provider::Provider;
use super::traffic::Team;
use crate::every_route::{self, resource};
use crate::ext_proc::server::{self, REQUESTS};

/// Each team's budget for a month.
pub(super) const MONTHLY_USD: u64 = 1_000;

/// The configuration file.
pub(super) fn file(provider: &Provider, changes: &[Change]) -> String {
    let mut text = GATEWAY.to_owned() + &models(provider, changes) + &tools(provider, changes);
    for team in Team::ALL.into_iter().filter(|team| *team != Team::Newcomers) {
        text += &consumer(team);
    }
    text += &resource(
        "Budget",
        "monthly",
        &format!("per: [team], limit: {MONTHLY_USD} USD, window: {{every: month}}"),
    );
    text += &resource(
        "Guardrail",
        "cards",
        "match: {team: uploads}, rules: [{name: cards, detect: [creditCard]}]",
    );
    if changes.contains(&Change::UnbracedVariable) {
        text += &resource("Consumer", "unbraced", "team: strangers, apiKeys: [{key: $SEARCH_KEY}]");
    }
    if changes.contains(&Change::SmallBudget) {
        let spec = "match: {team: writers}, unit: totalTokens, limit: 60000, window: {lifetime: true}";
        text += &resource("Budget", "small", spec);
    }
    if changes.contains(&Change::Capacity) {
        text += &resource(
            "Capacity",
            "bulk",
            "match: {backends: [bulk]}, limits: {tokensPerMinute: 2M}, burst: 2s, maxWait: 10s",
        );
    }
    if changes.contains(&Change::Cache) {
        for team in ["search", "writers"] {
            text += &resource("ResponseCache", team, &format!("match: {{team: {team}}}"));
        }
    }
    if changes.contains(&Change::SlowProcessor) {
        let target = "kind: HTTPRoute, name: models, sectionName: bulk";
        let settings = format!("{REQUESTS}, failOpen: true, messageTimeout: {MESSAGE_TIMEOUT:?}");
        text += &server::policy("slow", target, provider.processor.address, &settings);
    }
    if changes.contains(&Change::PhoneGuardrail) {
        text += &resource("Guardrail", "phones", "rules: [{name: phones, detect: [phone], action: Mask}]");
    }
    text
}

pub(super) fn consumer(team: Team) -> String {
    every_route::consumer(&team.name(), &format!("team: {}", team.name()))
}

/// Six megabytes of manifests that concern no team.
pub(super) fn large_change() -> String {
    let config_map = |number| {
        let noise: Vec<u8> = rand::random_iter().take(125_000).collect();
        let data = hex::encode(noise);
        format!(
            "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: part-{number}}}\ndata: {{ca.crt: '{data}'}}\n"
        )
    };
    (0..24).map(config_map).collect()
}

fn models(provider: &Provider, changes: &[Change]) -> String {
    let chat = provider.chat.address.to_string();
    let down = provider.down.address.to_string();
    let fallback = |change| {
        if changes.contains(&change) {
            ", {name: anthropic, model: claude-sonnet-4-5, priority: 1}"
        } else {
            ""
        }
    };
    let dead = fallback(Change::DeadFallback);
    let unfit = fallback(Change::UnfitFallback);
    let rules = format!(
        "parentRefs: [{{name: tollgate}}], rules: [\
         {{models: [assistant], backendRefs: [{{name: openai, model: gpt-5}}{dead}]}}, \
         {{models: [scorer], backendRefs: [{{name: openai, model: gpt-4.1-mini}}{unfit}]}}, \
         {{name: bulk, models: [bulk], backendRefs: [{{name: bulk, model: gpt-4.1-nano}}]}}, \
         {{models: [gpt-4.1], backendRefs: [{{name: openai}}]}}, \
         {{models: [gemini-2.5-pro], backendRefs: [{{name: gemini}}]}}]"
    );
    openai("openai", &chat)
        + &openai("bulk", &chat)
        + &anthropic("anthropic", &down)
        + &backend("gemini", "{name: GCPVertexAI, prefix: v1beta}", &down)
        + &resource("AIGatewayRoute", "models", &rules)
}

fn tools(provider: &Provider, changes: &[Change]) -> String {
    let mut route = "parentRefs: [{name: tollgate}], path: /tools, \
                     backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: tools}]"
        .to_owned();
    if changes.contains(&Change::MergedMcpPolicy) {
        route += ", securityPolicy: {mergeType: StrategicMerge, \
                  apiKeyAuth: {credentialRefs: [{name: keys}], extractFrom: [{headers: [x-api-key]}]}}";
    }
    let policy = "targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: tollgate}], \
                  extAuth: {http: {backendRefs: [{group: gateway.envoyproxy.io, kind: Backend, name: authorization}]}}";
    every_route::backend("tools", provider.down.address)
        + &every_route::backend("authorization", provider.authorization.address)
        + "---\napiVersion: v1\nkind: Secret\nmetadata: {name: keys}\nstringData: {app: sk-tools}\n"
        + &resource("SecurityPolicy", "all", policy)
        + &resource("MCPRoute", "tools", &route)
}
