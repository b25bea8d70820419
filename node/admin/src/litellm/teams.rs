//! The calls below `/team` (`management_endpoints/team_endpoints.py`), except for those about members.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::limits::LimitsChange;
use tollgate_admin_types::teams::TeamForm;
use tollgate_config::entry::ResourceMap;
use tollgate_config::litellm_fields::LiteLlmFields;
use tollgate_crds::{Role, Snapshot};

use super::fields::Fields;
use super::view::{View, merged};
use super::{keys, members, users};
use crate::admin_request::{AdminRequest, Requester};
use crate::forms::{self, Written};
use crate::keys::edit::settings::check_metadata;
use crate::limit_budgets::{Current, LimitHolder};
use crate::names::{self, Kind};
use crate::reply::{Json, JsonResult};
use crate::teams;

pub(super) async fn create(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    fields.allow_zero_spend();
    let requester = request.requester();
    let id = fields.text("team_id")?.unwrap_or_else(users::new_id);
    let id = names::team(&id).map_err(|error| ApiError::bad_request(format!("team_id: {error}")))?;
    if existing(&id, requester).is_ok() {
        return Err(ApiError::bad_request(format!("Team id = {id} already exists"))
            .with_code(ErrorCode::AlreadyExists));
    }
    let joining = members::read(fields.optional("members_with_roles")?.unwrap_or_default(), requester)?;
    write(requester, TeamForm { name: id.clone(), is_new: true, ..TeamForm::default() }, fields).await?;
    members::join(requester, &id, &joining, None).await?;
    Ok(Json(with_members(&id, &View::without_ledger(requester.admin))))
}

pub(super) async fn update(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let id = existing(&fields.required::<String>("team_id")?, requester)?;
    write(requester, TeamForm { name: id.clone(), ..TeamForm::default() }, fields).await?;
    Ok(Json(json!({"team_id": id, "data": View::without_ledger(requester.admin).team(&id)})))
}

/// Creates or changes the Team and its Budgets.
async fn write(requester: Requester<'_>, mut form: TeamForm, mut fields: Fields) -> Result<(), ApiError> {
    let alias = fields.text_patch("team_alias")?;
    let metadata = fields.metadata()?;
    metadata.value().map_or(Ok(()), check_metadata)?;
    let limits = fields.limits()?;
    let budget = fields.budget("max_budget", "budget_duration")?;
    let member_budget = fields.budget("team_member_budget", "team_member_budget_duration")?;
    let member_limits = LimitsChange {
        requests_per_minute: fields.patch("team_member_rpm_limit")?,
        tokens_per_minute: fields.patch("team_member_tpm_limit")?,
        ..LimitsChange::default()
    };
    form.models = or_empty(limits.models.clone());
    form.model_aliases = or_empty(fields.patch::<BTreeMap<String, String>>("model_aliases")?);
    fields.finish()?;
    teams::check_upgraded(requester.admin)?;

    let team = &form.name;
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        let current = Current { resources, snapshot };
        let stored =
            snapshot.teams.get(team).and_then(|found| resources.get(&teams::key_of(&found.resource)));
        let mut kept = stored.map_or_default(|stored| LiteLlmFields::of(stored));
        let mut written = Written::default();
        for (holder, mut limits, budget, duration) in [
            (LimitHolder::team(team), limits.clone(), &budget, kept.budget_duration.as_deref()),
            (LimitHolder::members(team), member_limits.clone(), &member_budget, None),
        ] {
            budget.add_to(&mut limits, duration, holder.limits(current).period);
            holder.set(&limits, Role::Admin, current, &mut written)?;
        }

        kept.alias = alias.clone().applied_to(kept.alias);
        kept.metadata = metadata.clone().applied_to(kept.metadata);
        kept.budget_duration = budget.duration.clone().applied_to(kept.budget_duration);
        if let Some(mut manifest) = teams::team_manifest(team, &form, resources, snapshot)? {
            kept.write(&mut manifest);
            written.apply.push(manifest);
        }
        Ok(written)
    };
    forms::submit(requester.admin, None, requester.operator, &plan).await.map(drop)
}

/// Deletes teams with their keys. The keys go first, so that none works without its team's limits.
pub(super) async fn delete(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let typed: Vec<String> = fields.required("team_ids")?;
    fields.finish()?;
    for id in &typed.iter().map(|id| existing(id, requester)).collect::<Result<Vec<_>, _>>()? {
        let config = requester.admin.gateway.config.latest();
        if let Some(team) = config.snapshot.teams.get(id) {
            forms::check_editable(&config.view.resources, &teams::key_of(&team.resource))?;
        }
        let keys = View::new(requester.admin).keys_of(|consumer| consumer.team.as_ref() == Some(id));
        keys::revoke_all(requester, keys).await?;
        let users = members_of(id, &View::new(requester.admin));
        let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
            let mut written = Written::default();
            written.delete.extend(snapshot.teams.get(id).map(|team| teams::key_of(&team.resource)));
            written
                .delete
                .extend(LimitHolder::team(id).all(resources).chain(LimitHolder::members(id).all(resources)));
            for user in &users {
                members::leave(id, user, Current { resources, snapshot }, &mut written)?;
            }
            Ok(written)
        };
        forms::submit(requester.admin, None, requester.operator, &plan).await?;
    }
    Ok(Json(json!({"deleted_teams": typed})))
}

pub(super) async fn info(request: AdminRequest) -> JsonResult<Value> {
    let id = existing(&Fields::of_query(&request).required::<String>("team_id")?, request.requester())?;
    let view = View::new(&request.admin);
    let keys = view.keys_of(|consumer| consumer.team.as_ref() == Some(&id));
    let keys: Vec<Value> = keys.iter().map(|key| view.key(key)).collect();
    let (roles, memberships): (Vec<_>, Vec<_>) =
        members_of(&id, &view).iter().map(|user| view.member(&id, user)).unzip();
    let team = merged(view.team(&id), json!({"members_with_roles": roles}));
    Ok(Json(json!({"team_id": id, "team_info": team, "keys": keys, "team_memberships": memberships})))
}

pub(super) async fn list(request: AdminRequest) -> JsonResult<Value> {
    let view = View::new(&request.admin);
    Ok(Json(selected(Fields::of_query(&request), &view)?.iter().map(|team| view.team(team)).collect()))
}

pub(super) async fn list_v2(request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_query(&request);
    let paging = fields.paging("page_size")?;
    let view = View::new(&request.admin);
    let all = selected(fields, &view)?;
    let total = all.len();
    let teams: Vec<Value> = paging.of(all).map(|team| view.team(&team)).collect();
    let pages = total.div_ceil(paging.size);
    Ok(Json(
        json!({"teams": teams, "total": total, "page": paging.page, "page_size": paging.size, "total_pages": pages}),
    ))
}

/// The team that a `team_id` means. It must exist, because a key of a mistyped team would have no limits.
pub(super) fn existing(
    typed: &str,
    Requester { admin, principal, .. }: Requester<'_>,
) -> Result<String, ApiError> {
    let snapshot = &admin.gateway.config.latest().snapshot;
    if principal.scope().is_none() && snapshot.teams.get(typed).is_some() {
        return Ok(typed.to_owned());
    }
    let team = principal.resolve(snapshot, Kind::Team, typed);
    if team.is_known {
        Ok(team.name)
    } else {
        Err(ApiError::not_found(format!("Team not found, passed team_id={typed}")))
    }
}

pub(super) fn with_members(team: &str, view: &View<'_>) -> Value {
    let roles: Vec<Value> = members_of(team, view).iter().map(|user| view.member(team, user).0).collect();
    merged(view.team(team), json!({"members_with_roles": roles}))
}

fn members_of(team: &str, view: &View<'_>) -> Vec<String> {
    view.users().into_iter().filter(|user| view.teams_of(user).contains(team)).map(str::to_owned).collect()
}

/// The Teams that a query selects.
fn selected(mut fields: Fields, view: &View<'_>) -> Result<Vec<String>, ApiError> {
    let [user, id, alias] =
        ["user_id", "team_id", "team_alias"].map(|name| fields.text(name).unwrap_or_default());
    fields.finish()?;
    let of_user = user.map(|user| view.teams_of(&user));
    let all = view.config.snapshot.teams.all().map(|(name, _)| name.clone());
    let is_selected = |team: &String| {
        id.as_ref().is_none_or(|id| id == team)
            && of_user.as_ref().is_none_or(|teams| teams.contains(team))
            && alias
                .as_ref()
                .is_none_or(|alias| view.fields_of_team(team).alias.as_ref().unwrap_or(team).contains(alias))
    };
    Ok(all.filter(is_selected).collect())
}

/// The form of a team keeps a list that is absent, and removes one that is empty.
fn or_empty<T: Default>(patch: Patch<T>) -> Option<T> {
    if patch.is_keep() { None } else { Some(patch.applied_to(None).unwrap_or_default()) }
}
