//! The rules of a SecurityPolicy's `authorization`. The first rule that matches applies.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, HeaderValue, Method};
use serde_json::Value;

use crate::snapshot::mcp::permission::scopes;
use crate::snapshot::{McpClaim, Network, Verdict};

/// An ordered list of rules and a default decision.
#[derive(Debug)]
pub struct AccessRules {
    pub(crate) default_verdict: Verdict,
    pub(crate) rules: Vec<AccessRule>,
}

/// A rule that applies if all its conditions match. An empty list matches every request.
#[derive(Debug)]
pub(crate) struct AccessRule {
    pub(crate) verdict: Verdict,
    pub(crate) methods: Vec<String>,
    pub(crate) networks: Vec<Network>,
    /// Each of these headers must have one of its listed values.
    pub(crate) headers: Vec<(HeaderName, Vec<String>)>,
    pub(crate) token: Option<TokenCondition>,
}

/// A rule's condition on the client's verified token.
#[derive(Debug)]
pub(crate) struct TokenCondition {
    /// The issuer that the token must come from, as in `Issuer::name`.
    pub(crate) issuer: String,
    /// All issuers of the rule's policy.
    pub(crate) policy_issuers: Vec<String>,
    pub(crate) scopes: Vec<String>,
    /// All of these claims must match. They work as in the rules of an MCPRoute, whose type they share.
    pub(crate) claims: Vec<McpClaim>,
}

/// What the rules know about a request.
#[derive(Clone, Copy)]
pub struct AccessRequest<'a> {
    /// The client's address.
    pub address: IpAddr,
    /// The request's method.
    pub method: &'a Method,
    /// The client's headers.
    pub headers: &'a HeaderMap,
    /// The headers that authentication sets or removes. The last entry for a name replaces the client's values.
    pub verified_headers: &'a [(HeaderName, Option<HeaderValue>)],
    /// The `Issuer::name` and the claims of the client's verified token.
    pub token: Option<(&'a str, &'a Value)>,
}

impl AccessRules {
    /// Whether the request is allowed.
    pub fn allow(&self, request: &AccessRequest<'_>) -> bool {
        let rule = self.rules.iter().find(|rule| rule.matches(request));
        rule.map_or(self.default_verdict, |rule| rule.verdict) == Verdict::Allow
    }

    /// Whether the decision depends on the address and the method alone.
    pub fn need_no_credential(&self) -> bool {
        self.rules.iter().all(|rule| rule.token.is_none() && rule.headers.is_empty())
    }

    /// Whether a request is denied unless a rule allows it.
    pub fn deny_by_default(&self) -> bool {
        self.default_verdict == Verdict::Deny
    }
}

impl AccessRule {
    fn matches(&self, request: &AccessRequest<'_>) -> bool {
        if !self.methods.is_empty() && !self.methods.iter().any(|method| method == request.method.as_str()) {
            return false;
        }
        if !self.networks.is_empty() && !self.networks.iter().any(|network| network.contains(request.address))
        {
            return false;
        }
        if !self.headers.iter().all(|(name, values)| self.matches_header(name, values, request)) {
            return false;
        }

        let Some(condition) = &self.token else { return true };
        request.token.is_some_and(|(issuer, claims)| condition.matches(issuer, claims, self.verdict))
    }

    /// Whether the header has a listed value. If it is repeated, a deny rule matches when any value is listed, and an
    /// allow rule only when all are. A client therefore gains nothing by adding a value.
    fn matches_header(&self, name: &HeaderName, listed: &[String], request: &AccessRequest<'_>) -> bool {
        let sent: Vec<&HeaderValue> = match request.verified_headers.iter().rfind(|(other, _)| other == name)
        {
            Some((_, value)) => value.iter().collect(),
            None => request.headers.get_all(name).iter().collect(),
        };
        let is_listed = |value: &&HeaderValue| listed.iter().any(|one| one.as_bytes() == value.as_bytes());
        if self.verdict == Verdict::Deny {
            sent.iter().any(is_listed)
        } else {
            !sent.is_empty() && sent.iter().all(is_listed)
        }
    }
}

impl TokenCondition {
    fn matches(&self, issuer: &str, claims: &Value, verdict: Verdict) -> bool {
        // A route can inherit the rules of a policy but replace its issuers. The token's issuer is then foreign to the
        // rule. That must not switch off a deny rule, so such a rule applies to foreign issuers too.
        let is_foreign = !self.policy_issuers.iter().any(|known| known == issuer);
        let issuer_matches = issuer == self.issuer || (is_foreign && verdict == Verdict::Deny);
        issuer_matches
            && self.scopes.iter().all(|scope| scopes(claims).contains(&scope.as_str()))
            && self.claims.iter().all(|claim| claim.matches(claims))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_inherited_rule_denies_but_never_allows_a_token_of_the_routes_issuer() {
        let condition = TokenCondition {
            issuer: "gateway/staff".to_owned(),
            policy_issuers: vec!["gateway/staff".to_owned(), "gateway/guests".to_owned()],
            scopes: vec!["trial".to_owned()],
            claims: Vec::new(),
        };
        #[rustfmt::skip]
        let rows = [
            // issuer          scope    verdict         matches
            ("gateway/staff",  "trial", Verdict::Allow, true),
            ("gateway/guests", "trial", Verdict::Deny,  false),
            ("route/own",      "trial", Verdict::Deny,  true),
            ("route/own",      "paid",  Verdict::Deny,  false),
            ("route/own",      "trial", Verdict::Allow, false),
        ];
        for (issuer, scope, verdict, matches) in rows {
            let claims = json!({"scope": scope});
            assert_eq!(condition.matches(issuer, &claims, verdict), matches, "{issuer} {scope} {verdict:?}");
        }
    }
}
