//! Compiles the rules for which MCP servers a client can see and which tools it can call. A route with an invalid rule
//! is not served.
//!
//! A rule without an action allows. If no rule matches and there is no default action, the request is denied.

use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::{ActionSpec, BackendSelector, McpAuthorization, McpRuleSpec, SelectorRule};
use crate::snapshot::{McpClaim, McpCondition, McpRule, McpTool, Permissions, Verdict};

/// A rule is invalid, and its problem has been reported.
pub(super) struct InvalidRule;

/// Compiles `backendSelector`, which selects the servers that a client can see.
pub(super) fn backend_selector(
    loaded: &Loaded,
    selector: &BackendSelector,
    problems: &mut Vec<Problem>,
) -> Result<Permissions, InvalidRule> {
    let BackendSelector { default_action, rules } = selector;
    let mut compiled = Vec::new();
    for (i, SelectorRule { cel, action }) in rules.iter().enumerate() {
        let condition =
            condition(loaded, &format!("spec.backendSelector.rules[{i}]"), cel.as_deref(), problems)?;
        let verdict = verdict(*action, Verdict::Allow);
        // A selector's rule has only a CEL condition. The empty lists restrict nothing.
        compiled.push(McpRule { scopes: vec![], claims: vec![], tools: vec![], condition, verdict });
    }
    Ok(Permissions { default_verdict: verdict(*default_action, Verdict::Deny), rules: compiled })
}

/// Compiles the authorization rules for tool calls.
pub(super) fn authorization(
    loaded: &Loaded,
    spec: &McpAuthorization,
    problems: &mut Vec<Problem>,
) -> Result<Permissions, InvalidRule> {
    let McpAuthorization { default_action, rules } = spec;
    let mut compiled = Vec::new();
    for (i, McpRuleSpec { source, target, cel, action }) in rules.iter().enumerate() {
        let path = format!("spec.securityPolicy.authorization.rules[{i}]");
        let condition = condition(loaded, &path, cel.as_deref(), problems)?;
        let token = source.as_ref().map(|source| &source.jwt);
        let claims = token
            .and_then(|token| token.claims.as_ref())
            .into_iter()
            .flatten()
            .map(|claim| McpClaim::new(&claim.name, &claim.values));
        let tools = target.iter().flat_map(|target| &target.tools);
        let tools = tools.map(|entry| McpTool { server: entry.backend.clone(), tool: entry.tool.clone() });
        compiled.push(McpRule {
            scopes: token.and_then(|token| token.scopes.clone()).unwrap_or_default(),
            claims: claims.collect(),
            tools: tools.collect(),
            condition,
            verdict: verdict(*action, Verdict::Allow),
        });
    }
    Ok(Permissions { default_verdict: verdict(*default_action, Verdict::Deny), rules: compiled })
}

fn verdict(spec: Option<ActionSpec>, default: Verdict) -> Verdict {
    match spec {
        Some(ActionSpec::Allow) => Verdict::Allow,
        Some(ActionSpec::Deny) => Verdict::Deny,
        None => default,
    }
}

/// Compiles the CEL expression of the rule at `path`, if it has one.
fn condition(
    loaded: &Loaded,
    path: &str,
    cel: Option<&str>,
    problems: &mut Vec<Problem>,
) -> Result<Option<McpCondition>, InvalidRule> {
    let Some(text) = cel else { return Ok(None) };
    McpCondition::compile(text).map(Some).map_err(|error| {
        let expected = format!("a valid CEL expression ({error})");
        problems.push(loaded.problem(&format!("{path}.cel"), excerpt(text), expected));
        InvalidRule
    })
}
