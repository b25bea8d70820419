//! Compiles the rules for which MCP servers a client can see and which tools it can call. A route with an invalid rule
//! is not served.

use crate::load::Loaded;
use crate::problem::{Problem, shown};
use crate::resources::{BackendSelector, McpAuthorization, McpRuleSpec, SelectorRule, VerdictText};
use crate::snapshot::{McpClaim, McpCondition, McpRule, McpTool, Permissions, Verdict};

/// A rule is invalid, and its problem has been reported.
pub(super) struct Untellable;

/// Compiles `backendSelector`, which selects the servers that a client can see.
pub(super) fn visible(
    loaded: &Loaded,
    selector: &BackendSelector,
    problems: &mut Vec<Problem>,
) -> Result<Permissions, Untellable> {
    let BackendSelector { default_action, rules } = selector;
    let mut read = Vec::new();
    for (at, SelectorRule { cel, action }) in rules.iter().enumerate() {
        let condition = condition(loaded, (&format!("spec.backendSelector.rules[{at}]"), cel), problems)?;
        let (scopes, claims, tools) = (Vec::new(), Vec::new(), Vec::new());
        read.push(McpRule { scopes, claims, tools, condition, verdict: verdict(*action, Verdict::Allow) });
    }
    Ok(Permissions { otherwise: verdict(*default_action, Verdict::Deny), rules: read })
}

/// Compiles the authorization rules for tool calls.
pub(super) fn allowed(
    loaded: &Loaded,
    written: &McpAuthorization,
    problems: &mut Vec<Problem>,
) -> Result<Permissions, Untellable> {
    let McpAuthorization { default_action, rules } = written;
    let mut read = Vec::new();
    for (at, McpRuleSpec { source, target, cel, action }) in rules.iter().enumerate() {
        let path = format!("spec.securityPolicy.authorization.rules[{at}]");
        let condition = condition(loaded, (&path, cel), problems)?;
        let token = source.as_ref().map(|source| &source.jwt);
        let claims =
            token.and_then(|token| token.claims.as_ref()).into_iter().flatten().map(|claim| McpClaim {
                path: claim.name.split('.').map(str::to_owned).collect(),
                values: claim.values.clone(),
            });
        let tools = target.iter().flat_map(|target| &target.tools);
        let tools = tools.map(|one| McpTool { server: one.backend.clone(), tool: one.tool.clone() });
        read.push(McpRule {
            scopes: token.and_then(|token| token.scopes.clone()).unwrap_or_default(),
            claims: claims.collect(),
            tools: tools.collect(),
            condition,
            verdict: verdict(*action, Verdict::Allow),
        });
    }
    Ok(Permissions { otherwise: verdict(*default_action, Verdict::Deny), rules: read })
}

fn verdict(written: Option<VerdictText>, usual: Verdict) -> Verdict {
    match written {
        Some(VerdictText::Allow) => Verdict::Allow,
        Some(VerdictText::Deny) => Verdict::Deny,
        None => usual,
    }
}

fn condition(
    loaded: &Loaded,
    (path, cel): (&str, &Option<String>),
    problems: &mut Vec<Problem>,
) -> Result<Option<McpCondition>, Untellable> {
    let Some(text) = cel else { return Ok(None) };
    match McpCondition::compile(text) {
        Ok(condition) => Ok(Some(condition)),
        Err(what) => {
            problems.push(loaded.problem(
                &format!("{path}.cel"),
                shown(text),
                format!("a valid CEL expression ({what})"),
            ));
            Err(Untellable)
        }
    }
}
