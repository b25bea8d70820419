//! Creates, lists and deletes AdminTokens: credentials with a role, for Prometheus and scripts.

use jiff::Timestamp;
use serde_json::json;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::resources::ChangeResult;
use tollgate_admin_types::tokens::{NewToken, TokenList, TokenSpec, TokenStatus};
use tollgate_config::entry::ResourceMap;
use tollgate_crds::{AdminToken, Grant, ResourceName, ResourceSource, Role, Snapshot};
use tollgate_identity::{person, secret};

use super::admin_request::AdminRequest;
use super::change::{ChangeOptions, ChangeRequest, change};
use super::names::{self, Kind};
use super::principal::{Credential, Principal};
use super::reply::{Json, JsonResult};
use super::stored_token::{CREATED_BY, CREATOR, KIND, key, short_name};

/// The same as the max number of keys of a Consumer.
const MAX_TOKENS_PER_USER: usize = 32;

pub(super) async fn list(AdminRequest { admin, principal, .. }: AdminRequest) -> Json<TokenList> {
    let config = admin.gateway.config.latest();
    let status = |token: &AdminToken| TokenStatus {
        name: short_name(&token.name),
        grant: token.grant.clone().into(),
        not_after_ms: token.not_after_s.map(|at_s| at_s * 1_000),
    };
    let mut tokens: Vec<_> = visible(&config.snapshot, &principal).map(status).collect();
    tokens.sort_by(|one, other| one.name.cmp(&other.name));
    Json(TokenList { tokens })
}

pub(super) async fn create(
    AdminRequest { admin, principal, operator, body, .. }: AdminRequest,
) -> JsonResult<NewToken> {
    let mut spec: TokenSpec = body.json().await?;
    let config = admin.gateway.config.latest();
    let warnings = resolve_names(&mut spec, &principal, &config.snapshot);
    let spec = limit(spec, &principal, &config.snapshot)?;
    let TokenSpec { name, role, organization, team, user, read_content, not_after } = spec;
    let (token, hash) = secret::generate(secret::TOKEN_PREFIX);
    let mut spec = json!({"role": role, "hash": hash});
    for (field, value) in
        [("organization", &organization), ("team", &team), ("user", &user), ("notAfter", &not_after)]
    {
        if let Some(value) = value {
            spec[field] = json!(value);
        }
    }
    if read_content {
        spec["readContent"] = true.into();
    }

    let mut object = json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": KIND, "metadata": {"name": name}, "spec": spec});
    // The token of a team admin or member stores the creator's claims, so that their role can be checked on each use.
    // Other tokens store only the creator's name.
    if let Credential::Session { person, .. } = &principal.credential
        && principal.scope().is_some()
    {
        object["metadata"]["annotations"][CREATOR] = json!(person).to_string().into();
    } else if let Some(user) = principal.responsible_user() {
        object["metadata"]["annotations"][CREATED_BY] = user.into();
    }

    let edit = |resources: &ResourceMap, _: &Snapshot| {
        principal.check_active(&admin.gateway.config.latest())?;
        if resources.contains_key(&key(&ResourceName::new(person::NAMESPACE, &*name))) {
            return Err(ApiError::conflict(format!("there is already a token named {name}")));
        }
        Ok(vec![ResourceSource::plain("api", &object.to_string())])
    };
    let Json(created) =
        change(&admin, &ChangeRequest::Edit(&edit), ChangeOptions::DEFAULT, &operator).await?;
    // Wait until the other nodes serve the new revision, so that the token works on them. The report is not needed.
    super::revocation::confirm(&admin, created.revision).await;
    Ok(Json(NewToken { name, token, not_after, warnings }))
}

pub(super) async fn delete(
    AdminRequest { admin, principal, operator, path, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let config = admin.gateway.config.latest();
    let token = find(&config.snapshot, &principal, &path[0])?;
    change(&admin, &ChangeRequest::Revoke(vec![key(&token.name)]), ChangeOptions::DEFAULT, &operator).await
}

/// Finds a token that the caller can see, by its name or its hash.
fn find<'a>(
    snapshot: &'a Snapshot,
    principal: &'a Principal,
    name: &str,
) -> Result<&'a AdminToken, ApiError> {
    if name.starts_with(secret::HASH_PREFIX) {
        let hashed = snapshot.admin_tokens.by_hash(name);
        let found =
            visible(snapshot, principal).find(|token| hashed.is_some_and(|hashed| hashed.name == token.name));
        return found
            .ok_or_else(|| ApiError::not_found("no token has this value; see `tollgate token list`"));
    }
    // A person's token is stored with their name as a prefix, which they may leave out.
    let names = [name.to_owned(), personal_name(principal, name)];
    let found = names
        .iter()
        .find_map(|name| visible(snapshot, principal).find(|token| short_name(&token.name) == *name));
    found.ok_or_else(|| ApiError::not_found(format!("there is no token {name}; see `tollgate token list`")))
}

/// Gives the organization, team and user of a token their known spellings. Returns the warnings.
fn resolve_names(spec: &mut TokenSpec, principal: &Principal, snapshot: &Snapshot) -> Vec<String> {
    let fields = [
        (Kind::Organization, &mut spec.organization),
        (Kind::Team, &mut spec.team),
        (Kind::User, &mut spec.user),
    ];
    // Such a SignIn takes users in the case that its provider sends, so a new address must keep its case.
    let keeps_case = snapshot.sign_in.as_ref().is_some_and(|sign_in| !sign_in.lowercases_users());
    let mut warnings = Vec::new();
    for (kind, field) in fields {
        let Some(typed) = field else { continue };
        let mut resolved = principal.resolve(snapshot, kind, typed);
        if keeps_case && !resolved.is_known {
            resolved.name = names::clean(typed);
        }
        warnings.extend(resolved.warning());
        *typed = resolved.name;
    }
    warnings
}

/// Limits a token to what its creator may do.
fn limit(spec: TokenSpec, principal: &Principal, snapshot: &Snapshot) -> Result<TokenSpec, ApiError> {
    if !person::is_label(&spec.name) {
        return Err(ApiError::bad_request("name: expected up to 63 lowercase letters, digits and `-`"));
    }
    let Grant { role, organization, team, user, read_content: _ } = principal.grant.clone();
    if role == Role::Admin {
        return Ok(spec);
    }
    // Otherwise a token could replace itself before it expires.
    if !matches!(principal.credential, Credential::Session { .. }) {
        return Err(ApiError::forbidden("only admins and people who have signed in can create tokens"));
    }
    if spec.read_content {
        return Err(ApiError::forbidden("only admins can create a token that reads content"));
    }

    let requested = [(&spec.organization, &organization), (&spec.team, &team), (&spec.user, &user)];
    // Roles are ordered by power.
    if spec.role > role || requested.iter().any(|(wanted, own)| wanted.is_some() && wanted != own) {
        return Err(ApiError::forbidden(format!(
            "a token can have at most your role ({role}), team and user"
        )));
    }
    if snapshot.admin_tokens.all().filter(|token| token.grant.user == user).count() >= MAX_TOKENS_PER_USER {
        return Err(ApiError::unprocessable(format!(
            "you have {MAX_TOKENS_PER_USER} tokens; delete one first"
        )));
    }

    let not_after = Some(bounded_expiry(spec.not_after.as_deref(), principal.max_expiry(snapshot))?);
    Ok(TokenSpec {
        name: personal_name(principal, &spec.name),
        role: spec.role,
        organization,
        team,
        user,
        read_content: false,
        not_after,
    })
}

/// Checks that a requested expiry is no later than `max`, which is also the default.
pub(super) fn bounded_expiry(requested: Option<&str>, max: Timestamp) -> Result<String, ApiError> {
    match requested.map(str::parse::<Timestamp>).transpose() {
        Err(error) => Err(ApiError::bad_request(format!("expected an RFC 3339 time as the expiry: {error}"))),
        // A client computes the max lifetime with its own clock, so less than 5 minutes too much is tolerated.
        Ok(Some(end)) if end.duration_since(max).as_mins() >= 5 => {
            Err(ApiError::forbidden(format!("the expiry must not be later than {max}")))
        }
        Ok(end) => Ok(end.unwrap_or(max).min(max).to_string()),
    }
}

/// Prefixes a token's name with its user, so that the tokens of different people do not collide.
fn personal_name(principal: &Principal, name: &str) -> String {
    format!("{}.{name}", person::consumer_name(principal.grant.user.as_deref().unwrap_or_default()))
}

/// Admins and read-only callers see all tokens. Others see the member and team admin tokens in their scope.
fn visible<'a>(snapshot: &'a Snapshot, principal: &'a Principal) -> impl Iterator<Item = &'a AdminToken> {
    snapshot.admin_tokens.all().filter(|AdminToken { grant, .. }| {
        let user = grant.user.as_deref();
        let is_in_scope = principal.is_user(user) || principal.sees(grant.team.as_deref(), user);
        principal.scope().is_none() || (is_in_scope && grant.role <= Role::TeamAdmin)
    })
}
