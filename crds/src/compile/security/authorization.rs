//! Compiles a SecurityPolicy's `authorization`.
//!
//! Each rule allows or denies the requests of a principal, which it describes by IP ranges, headers and JWT claims.

use crate::compile::index::Entry;
use crate::compile::networks;
use crate::problem::{Problem, excerpt};
use crate::resources::{
    ActionSpec, AuthorizationRule, AuthorizationSpec, HeaderPrincipal, JwtPrincipal, PrincipalSpec,
    SecurityPolicySpec,
};
use crate::snapshot::{AccessRule, AccessRules, McpClaim, TokenCondition, Verdict};

/// Returns `None` if a rule is invalid.
pub(super) fn compile(
    policy: Entry<'_, SecurityPolicySpec>,
    AuthorizationSpec { default_action, rules }: &AuthorizationSpec,
    problems: &mut Vec<Problem>,
) -> Option<AccessRules> {
    let rules = rules
        .iter()
        .enumerate()
        .map(|(i, spec)| rule(policy, &format!("spec.authorization.rules[{i}].principal"), spec, problems));
    Some(AccessRules {
        default_verdict: default_action.map_or(Verdict::Deny, verdict),
        rules: rules.collect::<Option<_>>()?,
    })
}

/// Compiles one rule. `path` is the field of its principal.
fn rule(
    Entry { loaded, spec }: Entry<'_, SecurityPolicySpec>,
    path: &str,
    AuthorizationRule { action, operation, principal, .. }: &AuthorizationRule,
    problems: &mut Vec<Problem>,
) -> Option<AccessRule> {
    let PrincipalSpec { client_cidrs, headers, jwt } = principal;
    let all_providers = || spec.jwt.iter().flat_map(|jwt| &jwt.providers);
    if let Some(token) = jwt
        && !all_providers().any(|known| known.name == token.provider)
    {
        let expected = "the name of a provider in spec.jwt";
        problems.push(loaded.problem(&format!("{path}.jwt.provider"), excerpt(&token.provider), expected));
        return None;
    }

    let header = |HeaderPrincipal { name, values }: &HeaderPrincipal| {
        (name.parse().expect("the schema allows only valid header names"), values.clone())
    };
    // A compiled JWT provider is named `namespace/policy/provider`.
    let issuer_name = |provider: &str| format!("{}/{provider}", loaded.name);

    // A condition on a claim has the same form as in an MCPRoute, so `McpClaim` is used for it.
    let token = |JwtPrincipal { provider, claims, scopes }: &JwtPrincipal| TokenCondition {
        issuer: issuer_name(provider),
        policy_issuers: all_providers().map(|known| issuer_name(&known.name)).collect(),
        scopes: scopes.clone().unwrap_or_default(),
        claims: claims.iter().flatten().map(|claim| McpClaim::new(&claim.name, &claim.values)).collect(),
    };

    let ranges = client_cidrs.as_deref().unwrap_or_default();
    Some(AccessRule {
        verdict: verdict(*action),
        methods: operation.as_ref().map_or_default(|operation| operation.methods.clone()),
        networks: networks::read(loaded, &format!("{path}.clientCIDRs"), ranges, problems)?,
        headers: headers.iter().flatten().map(header).collect(),
        token: jwt.as_ref().map(token),
    })
}

const fn verdict(action: ActionSpec) -> Verdict {
    match action {
        ActionSpec::Allow => Verdict::Allow,
        ActionSpec::Deny => Verdict::Deny,
    }
}
