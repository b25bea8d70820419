//! Lists the Guardrails and the MCP servers, each with its state.

use tollgate_admin_types::inventory::{GuardrailList, GuardrailStatus, McpServerList, McpServerStatus};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::ActiveConfig;
use tollgate_config::entry::name_of;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{Audience, Backend, Guardrail, GuardrailAction, GuardrailRule, Problem};
use tollgate_routing::health::State;

use super::admin_request::AdminRequest;
use super::cluster_health::ClusterHealth;
use super::forms::source_name;
use super::providers::origin;
use super::reply::Json;
use super::resources::status_text;

/// The default `path` of an MCPRoute's server.
const DEFAULT_MCP_PATH: &str = "/mcp";

/// Handles `/v1/guardrails`.
pub(super) async fn guardrails(AdminRequest { admin, .. }: AdminRequest) -> Json<GuardrailList> {
    let config = admin.gateway.config.latest();
    let mut guardrails = Vec::new();
    for (key, stored) in of_kind(&config.view.resources, "Guardrail") {
        let full_name = format!("{}/{}", key.namespace, key.name);
        let compiled = config.snapshot.guardrails.iter().find(|guardrail| *guardrail.name == full_name);
        let problems = problems_of(&config, key);
        guardrails.push(GuardrailStatus {
            name: key.name.clone(),
            namespace: key.namespace.clone(),
            source: source_name(stored),
            status: status_text(stored, &problems).to_owned(),
            problems: problems.iter().map(ToString::to_string).collect(),
            summary: compiled.map_or_default(|guardrail| summarize(guardrail)),
        });
    }
    Json(GuardrailList { guardrails })
}

/// Handles `/v1/mcp-servers`.
pub(super) async fn mcp_servers(AdminRequest { admin, .. }: AdminRequest) -> Json<McpServerList> {
    let config = admin.gateway.config.latest();
    let health = ClusterHealth::read(&admin, &config);
    let mut servers = Vec::new();
    for (key, stored) in of_kind(&config.view.resources, "MCPRoute") {
        let problems = problems_of(&config, key);
        let serving = stored.entry.good.as_ref().unwrap_or(&stored.entry.written);
        let route = serving.redacted(Audience::Others);
        for server in route["spec"]["backendRefs"].as_array().into_iter().flatten() {
            let name = server["name"].as_str().unwrap_or_default();
            let path = server["path"].as_str().unwrap_or(DEFAULT_MCP_PATH);
            let backend = mcp_backend(&config, key, name);
            let state = backend.map_or(State::Down, |backend| health.of(&backend.name).state);
            servers.push(McpServerStatus {
                name: name.to_owned(),
                route: key.name.clone(),
                namespace: key.namespace.clone(),
                url: backend.and_then(origin).map_or_default(|origin| origin + path),
                source: source_name(stored),
                status: status_text(stored, &problems).to_owned(),
                health: state.name().to_owned(),
                problems: problems.iter().map(ToString::to_string).collect(),
            });
        }
    }
    Json(McpServerList { servers })
}

/// Each server of an MCPRoute has a rule with its name.
fn mcp_backend<'a>(config: &'a ActiveConfig, route: &ResourceKey, server: &str) -> Option<&'a Backend> {
    let rule = config.snapshot.routes.rules().iter().find(|rule| {
        let is_of_route = rule.route.namespace == route.namespace && rule.route.name == route.name;
        let is_for_models = rule.any_model || !rule.models.is_empty();
        is_of_route && !is_for_models && rule.name.as_deref() == Some(server)
    })?;
    rule.candidates.first().map(|candidate| &*candidate.backend)
}

fn problems_of<'a>(config: &'a ActiveConfig, key: &ResourceKey) -> Vec<&'a Problem> {
    let name = name_of(key);
    config.problems.iter().filter(|problem| problem.resource == name).collect()
}

/// Such as `Masks email, phone. Blocks what the service of the rule moderation flags.`
fn summarize(guardrail: &Guardrail) -> String {
    let sentences: Vec<String> = guardrail.rules.iter().map(|rule| describe(rule)).collect();
    sentences.join(" ")
}

fn describe(rule: &GuardrailRule) -> String {
    let verb = match rule.action {
        GuardrailAction::Block => "Blocks",
        GuardrailAction::Mask => "Masks",
        GuardrailAction::Withhold => "Withholds",
        GuardrailAction::Monitor => "Logs",
    };
    let name = rule.name.rsplit('/').next().unwrap_or_default();
    if rule.service.is_some() {
        format!("{verb} what the service of the rule {name} flags.")
    } else if rule.labels.is_empty() {
        format!("{verb} the matches of the rule {name}.")
    } else {
        format!("{verb} {}.", rule.labels.join(", ").to_lowercase())
    }
}
