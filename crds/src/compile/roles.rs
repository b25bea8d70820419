//! Compiles the SignIn and the AdminTokens, which decide who may use the admin API.
//!
//! A SignIn lets people sign in through an OpenID Connect provider, and maps their claims to roles. An AdminToken is a
//! static token with a role.

use std::net::IpAddr;
use std::time::Duration;

use http::Uri;

use super::index::{Entry, Index};
use super::key_values;
use crate::load::Loaded;
use crate::problem::{Problem, ProblemKind, excerpt};
use crate::resources::{AdminTokenSpec, ClaimNames, GatewayDuration, NameText, RoleRuleSpec, SignInSpec};
use crate::schema::parse_unix_seconds;
use crate::snapshot::{AdminToken, AdminTokenTable, Grant, Role, RoleRule, SignIn};

/// The default token lifetime, which is how long a person who has left keeps access. An hour is also the default of
/// most providers.
const DEFAULT_TOKEN_LIFETIME: Duration = Duration::from_hours(1);
const TOKEN_LIFETIMES: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_hours(24);

/// Compiles the oldest SignIn. If it is invalid, nobody can sign in.
pub(super) fn sign_in(index: &Index<'_>, problems: &mut Vec<Problem>) -> Option<SignIn> {
    let mut all = index.sign_ins.oldest_first();
    all.retain(|entry| may_grant_roles(index, entry.loaded, problems));
    let (Entry { loaded, spec }, others) = all.split_first()?;
    for other in others {
        let expected = format!("at most one SignIn ({} is used)", loaded.name);
        problems.push(other.loaded.problem("metadata.name", other.loaded.name.to_string(), expected));
    }
    let SignInSpec {
        issuer,
        client_id,
        client_secret_ref,
        url,
        scopes,
        offline_access,
        claims,
        roles,
        token_lifetime,
        max_key_days,
        confirm_within,
        confirm_from,
    } = &**spec;
    let before = problems.len();
    if !is_secure_url(issuer) {
        let expected = "an https:// URL, or an http:// URL of a loopback address";
        problems.push(loaded.problem("spec.issuer", excerpt(issuer), expected));
    }
    if !is_base_url(url) {
        let expected = "an http:// or https:// URL without a query, such as https://tollgate.example.com";
        problems.push(loaded.problem("spec.url", excerpt(url), expected));
    }
    let lifetime = token_lifetime.as_ref().map_or(DEFAULT_TOKEN_LIFETIME, GatewayDuration::to_duration);
    if let Some(text) = token_lifetime
        && !TOKEN_LIFETIMES.contains(&lifetime)
    {
        problems.push(loaded.problem("spec.tokenLifetime", excerpt(text), "a duration from 10s to 24h"));
    }
    let confirmation = confirm_within.as_deref().and_then(period);
    // A person's keys stop working unless they have signed in within `confirmWithin`. `tollgate token` asks the
    // identity provider only once per token lifetime, so a shorter period could not be met.
    if let Some(text) = confirm_within
        && confirmation.is_none_or(|period| period < lifetime)
    {
        problems.push(loaded.problem(
            "spec.confirmWithin",
            excerpt(text),
            "at least spec.tokenLifetime, which defaults to 1h",
        ));
    }
    let client_secret = client_secret_ref
        .as_ref()
        .and_then(|secret| key_values::local_secret(index, loaded, "spec.clientSecretRef", secret, problems));
    let ClaimNames { user, team, organization, groups } = claims;
    let mut rules = Vec::new();
    for (i, spec) in roles.iter().enumerate() {
        match rule(spec, team.as_ref()) {
            Ok(rule) => rules.push(rule),
            Err(expected) => problems.push(loaded.problem(&format!("spec.roles[{i}].team"), "", expected)),
        }
    }

    let sign_in = SignIn {
        issuer: issuer.clone(),
        client_id: client_id.clone(),
        client_secret,
        url: url.trim_end_matches('/').to_owned(),
        scopes: scopes.as_ref().map(|scopes| scopes.iter().map(|scope| scope.to_string()).collect()),
        token_lifetime: lifetime,
        max_key_days: *max_key_days,
        confirm_within: confirmation,
        offline_access: offline_access.unwrap_or(true),
        // No key stops working before this time. With 0, `confirmWithin` applies from the start.
        confirm_from_s: confirm_from.as_deref().and_then(parse_unix_seconds).unwrap_or(0),
        user_claim: text(user.as_ref()).unwrap_or_else(|| "email".to_owned()),
        team_claim: text(team.as_ref()),
        organization_claim: text(organization.as_ref()),
        groups_claim: text(groups.as_ref()).unwrap_or_else(|| "groups".to_owned()),
        rules,
    };
    (problems.len() == before).then_some(sign_in)
}

/// The issuers that the platform's SignIns name, including invalid SignIns. `None` stands for an unreadable issuer.
pub(super) fn sign_in_issuers(index: &Index<'_>) -> Vec<Option<String>> {
    let all = index.all().filter(|loaded| loaded.kind == "SignIn" && !index.is_tenant(loaded));
    let issuers = all.map(|loaded| loaded.json()["spec"]["issuer"].as_str().filter(|url| is_secure_url(url)));
    issuers.map(|issuer| issuer.map(str::to_owned)).collect()
}

/// Compiles a rule that grants a role. An error is the expected value of the rule's `team`.
fn rule(
    RoleRuleSpec { group, user, role, team, read_content }: &RoleRuleSpec,
    team_claim: Option<&NameText>,
) -> Result<RoleRule, &'static str> {
    // A `*` in `team` stands for the text that the `*` in `group` matches.
    let stars = |text: Option<&str>| text.unwrap_or_default().matches('*').count();
    if stars(team.as_deref()) > 0 && stars(group.as_deref()) != 1 {
        return Err("a name without `*`, unless `group` has exactly one `*`");
    }
    if *role == Role::TeamAdmin && team.is_none() && team_claim.is_none() {
        return Err("a team for the role team-admin, or a claim in spec.claims.team");
    }
    Ok(RoleRule {
        group: group.as_deref().map(str::to_owned),
        user: user.as_deref().map(str::to_lowercase),
        role: *role,
        team: text(team.as_ref()),
        read_content: *read_content,
    })
}

/// Compiles every valid AdminToken.
pub(super) fn admin_tokens(index: &Index<'_>, problems: &mut Vec<Problem>) -> AdminTokenTable {
    let mut table = AdminTokenTable::default();
    for Entry { loaded, spec } in index.admin_tokens.oldest_first() {
        let AdminTokenSpec { role, organization, team, user, read_content, secret_ref, hash, not_after } =
            spec;
        let before = problems.len();
        check_token_scope(loaded, spec, problems);
        let is_trusted = may_grant_roles(index, loaded, problems);
        if !is_trusted || problems.len() > before {
            continue;
        }
        // Only the token's hash is kept.
        let digest =
            key_values::digest(index, loaded, "spec", hash.as_deref(), secret_ref.as_ref(), problems);
        let Some(digest) = digest else { continue };
        let token = AdminToken {
            name: loaded.name.clone(),
            grant: Grant {
                role: *role,
                organization: text(organization.as_ref()),
                team: text(team.as_ref()),
                user: text(user.as_ref()),
                read_content: *read_content,
            },
            not_after_s: not_after.as_deref().and_then(parse_unix_seconds),
        };
        if let Err(owner) = table.add(digest, token) {
            let expected = format!("a unique token (it already belongs to {owner})");
            problems.push(loaded.problem(
                "spec",
                "",
                ProblemKind::TakenBy(owner.to_string()).expecting(expected),
            ));
        }
    }
    table
}

/// Checks that a team admin's token has a team, that a member's token has a user, and that neither has a wildcard.
fn check_token_scope(loaded: &Loaded, spec: &AdminTokenSpec, problems: &mut Vec<Problem>) {
    let AdminTokenSpec { role, team, user, .. } = spec;
    for (field, value, needed_by) in [("team", team, Role::TeamAdmin), ("user", user, Role::Member)] {
        let expected = match value {
            Some(value) if value.contains('*') => "a name without `*`".to_owned(),
            None if *role == needed_by => format!("a {field} for the role {role}"),
            Some(_) | None => continue,
        };
        let value = excerpt(value.as_deref().unwrap_or_default());
        problems.push(loaded.problem(&format!("spec.{field}"), value, expected));
    }
}

/// Whether a SignIn or AdminToken is trusted. If not, a problem is reported. Whoever can create these kinds can become
/// an admin, so Kubernetes namespaces must be trusted explicitly. Resources from other sources always are.
fn may_grant_roles(index: &Index<'_>, loaded: &Loaded, problems: &mut Vec<Problem>) -> bool {
    let namespace = &loaded.name.namespace;
    let is_trusted = !loaded.is_from_api_server() || index.settings.platform_namespaces.contains(namespace);
    if !is_trusted {
        let expected = "a namespace that is listed in platformNamespaces, because this kind grants roles";
        problems.push(loaded.problem("metadata.namespace", excerpt(namespace), expected));
    }
    is_trusted
}

fn text(name: Option<&NameText>) -> Option<String> {
    name.map(|name| name.to_string())
}

/// Whether the URL uses HTTPS, or HTTP to a loopback address.
pub(super) fn is_secure_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let Some(host) = uri.host() else { return false };
    let is_loopback = host == "localhost"
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    uri.scheme_str() == Some("https") || uri.scheme_str() == Some("http") && is_loopback
}

/// Whether a path can be appended to this HTTP URL: it has no login, query, fragment or `;` parameter.
pub(super) fn is_base_url(url: &str) -> bool {
    super::oidc::is_http_url(url)
        && !url.contains(['@', '#', ';'])
        && url.parse::<Uri>().is_ok_and(|uri| uri.query().is_none())
}

/// Parses a duration with one unit, such as `7d` or `90m`.
pub(super) fn period(text: &str) -> Option<Duration> {
    let units = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];
    units.into_iter().find_map(|(unit, seconds)| {
        let count: u64 = text.strip_suffix(unit)?.parse().ok()?;
        Some(Duration::from_secs(count * seconds))
    })
}
