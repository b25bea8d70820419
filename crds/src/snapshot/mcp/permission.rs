//! MCP authorization rules, which match on token scopes and claims, tools, and CEL expressions. The first matching rule
//! applies. An expression that fails to evaluate denies the request, except in `lenient_verdict` and `could_allow`.

use std::fmt;

use cel::{Context, Program, Value as CelValue};
use http::HeaderMap;
use serde_json::{Value, json};

use crate::snapshot::cost;

/// An authorization decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The request is allowed.
    Allow,
    /// The request is denied.
    Deny,
}

/// An ordered list of rules and a default decision.
#[derive(Debug)]
pub struct Permissions {
    pub(crate) default_verdict: Verdict,
    pub(crate) rules: Vec<McpRule>,
}

/// An authorization rule.
#[derive(Debug)]
pub(crate) struct McpRule {
    /// The token must have all of these scopes.
    pub(crate) scopes: Vec<String>,
    /// All of these claims must match.
    pub(crate) claims: Vec<McpClaim>,
    /// The request must be for one of these tools. If empty, any request matches.
    pub(crate) tools: Vec<McpTool>,
    pub(crate) condition: Option<McpCondition>,
    pub(crate) verdict: Verdict,
}

/// A claim that must contain one of `values`.
#[derive(Debug)]
pub(crate) struct McpClaim {
    /// The path to the claim, with one name for each nesting level.
    pub(crate) path: Vec<String>,
    pub(crate) values: Vec<String>,
}

/// A tool of a server.
#[derive(Debug)]
pub(crate) struct McpTool {
    pub(crate) server: String,
    pub(crate) tool: String,
}

/// A Boolean CEL expression.
pub(crate) struct McpCondition(Program);

/// The client's token claims and HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct McpCaller<'a> {
    /// The token's claims, or null if there is no token.
    pub claims: &'a Value,
    /// The HTTP method.
    pub method: &'a str,
    /// The path, without the query.
    pub path: &'a str,
    /// The request headers, as received.
    pub headers: &'a HeaderMap,
}

/// The MCP operation to authorize.
#[derive(Clone, Copy, Debug)]
pub struct McpOperation<'a> {
    /// The MCP method, such as `tools/call`.
    pub method: &'a str,
    /// The server's name.
    pub server: &'a str,
    /// The tool's name on the server. `None` if the request is not for a tool.
    pub tool: Option<&'a str>,
    /// The request's parameters.
    pub params: &'a Value,
}

impl Permissions {
    /// Returns the decision of the first matching rule, or the default.
    pub fn verdict(&self, caller: &McpCaller<'_>, operation: &McpOperation<'_>) -> Verdict {
        for rule in &self.rules {
            match rule.matches(caller, operation) {
                Ok(true) => return rule.verdict,
                Ok(false) => {}
                Err(_) => return Verdict::Deny,
            }
        }
        self.default_verdict
    }

    /// The decision for an operation that MCP cannot work without: it is allowed unless a rule matches and denies it.
    /// An expression that fails does not match, because it is usually written for the arguments of a tool call.
    pub fn lenient_verdict(&self, caller: &McpCaller<'_>, operation: &McpOperation<'_>) -> Verdict {
        let rule = self.rules.iter().find(|rule| rule.matches(caller, operation) == Ok(true));
        rule.map_or(Verdict::Allow, |rule| rule.verdict)
    }

    /// Whether the operation could be allowed for some parameters. An expression that reads the parameters cannot be
    /// decided without them.
    pub fn could_allow(&self, caller: &McpCaller<'_>, operation: &McpOperation<'_>) -> bool {
        for rule in &self.rules {
            match (rule.matches(caller, operation), rule.verdict) {
                (Ok(true), verdict) => return verdict == Verdict::Allow,
                // An expression that cannot be decided is assumed to turn out in the caller's favor.
                (Err(_), Verdict::Allow) => return true,
                (Err(_), Verdict::Deny) | (Ok(false), _) => {}
            }
        }
        self.default_verdict == Verdict::Allow
    }

    /// The scopes to name in a refusal: all those of the first allow rule that has scopes and whose tools and claims
    /// match. The caller may already have some of them.
    pub fn missing_scopes(&self, caller: &McpCaller<'_>, operation: &McpOperation<'_>) -> Vec<&str> {
        let would_allow = |rule: &&McpRule| {
            rule.verdict == Verdict::Allow
                && !rule.scopes.is_empty()
                && rule.matches_tool(operation)
                && rule.claims.iter().all(|claim| claim.matches(caller.claims))
        };
        self.rules
            .iter()
            .find(would_allow)
            .map_or_else(Vec::new, |rule| rule.scopes.iter().map(String::as_str).collect())
    }
}

impl McpRule {
    /// Whether all of the rule's conditions hold. An error means that its CEL expression failed to evaluate.
    fn matches(&self, caller: &McpCaller<'_>, operation: &McpOperation<'_>) -> Result<bool, String> {
        let granted = scopes(caller.claims);
        let has_scopes = self.scopes.iter().all(|scope| granted.contains(&scope.as_str()));
        let has_claims = self.claims.iter().all(|claim| claim.matches(caller.claims));
        if !has_scopes || !has_claims || !self.matches_tool(operation) {
            return Ok(false);
        }
        self.condition.as_ref().map_or(Ok(true), |condition| condition.evaluate(caller, operation))
    }

    fn matches_tool(&self, operation: &McpOperation<'_>) -> bool {
        let is_requested =
            |tool: &McpTool| tool.server == operation.server && operation.tool == Some(tool.tool.as_str());
        self.tools.is_empty() || self.tools.iter().any(is_requested)
    }
}

/// Returns the scopes in `scope` or `scp`: a space-separated string (RFC 8693, section 4.2) or, from some issuers, a
/// list.
pub(in crate::snapshot) fn scopes(claims: &Value) -> Vec<&str> {
    let claim = if claims["scope"].is_null() { &claims["scp"] } else { &claims["scope"] };
    match claim.as_str() {
        Some(text) => text.split_ascii_whitespace().collect(),
        None => claim.as_array().into_iter().flatten().filter_map(Value::as_str).collect(),
    }
}

impl McpClaim {
    /// `name` has dots between nested names.
    pub(crate) fn new(name: &str, values: &[String]) -> Self {
        Self { path: name.split('.').map(str::to_owned).collect(), values: values.to_vec() }
    }

    pub(in crate::snapshot) fn matches(&self, claims: &Value) -> bool {
        // A claim's name may be a URL, whose dots do not mean nesting. If no nested claim exists, the whole name is
        // tried.
        let nested = self.path.iter().fold(claims, |value, name| &value[name.as_str()]);
        let value = if nested.is_null() { &claims[self.path.join(".")] } else { nested };
        let is_listed = |value: &Value| {
            value.as_str().is_some_and(|text| self.values.iter().any(|expected| expected == text))
        };
        is_listed(value) || value.as_array().is_some_and(|all| all.iter().any(is_listed))
    }
}

impl McpCondition {
    /// Compiles an expression. The error is a readable message.
    pub(crate) fn compile(text: &str) -> Result<Self, String> {
        cost::parse_program(text, |program| Ok(Self(program)))
    }

    fn evaluate(&self, caller: &McpCaller<'_>, operation: &McpOperation<'_>) -> Result<bool, String> {
        // `headers_all` has all values of each header, and `headers` only the last.
        let headers = |all: bool| -> Value {
            let named = caller.headers.keys().map(|name| {
                let mut values = caller.headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
                let value = if all { json!(values.collect::<Vec<_>>()) } else { json!(values.next_back()) };
                (name.as_str().to_owned(), value)
            });
            Value::Object(named.collect())
        };
        let host = caller.headers.get(http::header::HOST).and_then(|host| host.to_str().ok());
        let request = json!({
            "method": caller.method,
            "host": host.unwrap_or_default(),
            "path": caller.path,
            "headers": headers(false),
            "headers_all": headers(true),
            "auth": {"jwt": {"claims": caller.claims, "scopes": scopes(caller.claims)}},
            "mcp": {
                "method": operation.method,
                "backend": operation.server,
                "tool": operation.tool.unwrap_or_default(),
                "params": operation.params,
            },
        });
        let mut context = Context::with_env(cost::environment());
        context.add_variable("request", request).map_err(|error| error.to_string())?;
        match self.0.execute(&context) {
            Ok(CelValue::Bool(result)) => Ok(result),
            Ok(other) => Err(format!("the result has type {}, expected bool", other.type_of())),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl fmt::Debug for McpCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("McpCondition(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(scopes: &[&str], tools: &[(&str, &str)], condition: &str) -> McpRule {
        let tool = |(server, tool): &(&str, &str)| McpTool {
            server: (*server).to_owned(),
            tool: (*tool).to_owned(),
        };
        McpRule {
            scopes: scopes.iter().map(|scope| (*scope).to_owned()).collect(),
            claims: Vec::new(),
            tools: tools.iter().map(tool).collect(),
            condition: (!condition.is_empty()).then(|| McpCondition::compile(condition).unwrap()),
            verdict: Verdict::Allow,
        }
    }

    #[test]
    fn the_first_matching_rule_decides() {
        let claims = json!({"sub": "ann", "scope": "read write", "groups": ["dev"]});
        let method = "POST";
        let path = "/mcp";
        let headers = HeaderMap::new();
        let caller = McpCaller { claims: &claims, method, path, headers: &headers };
        let params = json!({"arguments": {"path": "/tmp"}});
        #[rustfmt::skip]
        let rows = [
            // rule                                                                       allows `files` `read`,  why
            (rule(&["read"], &[("files", "read")], ""),                                    true,   "scope and tool"),
            (rule(&["read", "admin"], &[], ""),                                            false,  "one scope is missing"),
            (rule(&[], &[("web", "read")], ""),                                            false,  "another server's tool"),
            (rule(&[], &[], "request.mcp.tool == 'read'"),                                 true,   "an expression"),
            (rule(&[], &[], "'dev' in request.auth.jwt.claims.groups"),                    true,   "on claims"),
            (rule(&[], &[], "request.mcp.params.arguments.path.startsWith('/etc')"),       false,  "on arguments"),
            (rule(&[], &[], "request.nobody.has.this"),                                    false,  "it fails"),
            (rule(&[], &[], "'text'"),                                                     false,  "not a boolean"),
        ];
        for (rule, allows, why) in rows {
            let operation =
                McpOperation { method: "tools/call", server: "files", tool: Some("read"), params: &params };
            let permissions = Permissions { default_verdict: Verdict::Deny, rules: vec![rule] };
            assert_eq!(permissions.verdict(&caller, &operation) == Verdict::Allow, allows, "{why}");
        }
    }
}
