//! The calls that add, change and remove the members of a team (`management_endpoints/team_endpoints.py`).

use http::StatusCode;
use serde_json::{Value, json};
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::limits::LimitsChange;
use tollgate_config::entry::ResourceMap;
use tollgate_crds::{Role, Snapshot};

use super::fields::{BudgetFields, Fields};
use super::users::{self, User};
use super::view::{View, merged};
use super::{keys, teams};
use crate::admin_request::{AdminRequest, Requester};
use crate::forms::{self, Written};
use crate::limit_budgets::{Current, LimitHolder};
use crate::reply::{Json, JsonResult};

/// A user who joins a team.
pub(super) struct Member {
    user: String,
    email: Option<String>,
    /// `None` keeps the role that the user has.
    role: Option<String>,
}

pub(super) async fn add(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let team = teams::existing(&fields.required::<String>("team_id")?, requester)?;
    let listed: Value = fields.required("member")?;
    let members = read(listed.as_array().cloned().unwrap_or_else(|| vec![listed]), requester)?;
    let budget = fields.budget("max_budget_in_team", "budget_duration")?;
    fields.finish()?;
    let is_in_team = |member: &&Member| View::new(requester.admin).teams_of(&member.user).contains(&team);
    if let Some(member) = members.iter().find(is_in_team) {
        let message = format!("User already in team. Member: user_id={}", member.user);
        return Err(ApiError::bad_request(message).with_code(ErrorCode::AlreadyExists));
    }

    join(requester, &team, &members, Some(&budget)).await?;
    let view = View::without_ledger(requester.admin);
    let users: Vec<Value> = members.iter().map(|member| view.user(&member.user)).collect();
    let memberships: Vec<Value> = members.iter().map(|member| view.member(&team, &member.user).1).collect();
    let updated = json!({"updated_users": users, "updated_team_memberships": memberships});
    Ok(Json(merged(teams::with_members(&team, &view), updated)))
}

pub(super) async fn update(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let (team, user) = existing(&mut fields, requester)?;
    let member = Member { user: user.clone(), email: None, role: fields.text("role")? };
    let budget = fields.budget("max_budget_in_team", "budget_duration")?;
    fields.finish()?;
    join(requester, &team, &[member], Some(&budget)).await?;
    let (role, membership) = View::without_ledger(requester.admin).member(&team, &user);
    let limit = &membership["litellm_budget_table"]["max_budget"];
    Ok(Json(merged(role, json!({"team_id": team, "max_budget_in_team": limit}))))
}

/// Removes a member, and revokes their keys of that team.
pub(super) async fn delete(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let (team, user) = existing(&mut fields, requester)?;
    fields.finish()?;
    let keys = View::new(requester.admin)
        .keys_of(|one| one.team.as_ref() == Some(&team) && one.user.as_ref() == Some(&user));
    keys::revoke_all(requester, keys).await?;
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        let mut written = Written::default();
        leave(&team, &user, Current { resources, snapshot }, &mut written)?;
        Ok(written)
    };
    forms::submit(requester.admin, None, requester.operator, &plan).await?;
    Ok(Json(teams::with_members(&team, &View::without_ledger(requester.admin))))
}

/// Reads the entries of a list of members. A user who does not exist is created when they join.
pub(super) fn read(entries: Vec<Value>, requester: Requester<'_>) -> Result<Vec<Member>, ApiError> {
    let view = View::new(requester.admin);
    let mut members = Vec::new();
    for entry in entries {
        let Value::Object(entry) = entry else {
            return Err(ApiError::bad_request("member: expected an object"));
        };
        let mut fields = Fields::new(entry);
        let (id, email, role) = (fields.text("user_id")?, fields.text("user_email")?, fields.text("role")?);
        fields.finish()?;
        let user = match (id, users::named(None, email.as_deref(), &view)) {
            (Some(id), _) => users::read_id(&id, &view.config.snapshot)?,
            (None, Err(error)) if error.has_status(StatusCode::NOT_FOUND) => users::new_id(),
            (None, found) => found?,
        };
        members.push(Member { user, email, role });
    }
    Ok(members)
}

/// Makes the users members of a team, each with this budget in it.
pub(super) async fn join(
    requester: Requester<'_>,
    team: &str,
    members: &[Member],
    budget: Option<&BudgetFields>,
) -> Result<(), ApiError> {
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        let current = Current { resources, snapshot };
        let mut written = Written::default();
        for member in members {
            let mut user = User::open(&member.user, current)?;
            let present = user.fields.teams.iter().find(|one| one.team == team).map(|one| one.role.clone());
            user.join(team, member.role.as_deref().or(present.as_deref()).unwrap_or("user"));
            user.fields.email = user.fields.email.take().or_else(|| member.email.clone());
            written.apply.push(user.into_manifest());
            if let Some(budget) = budget {
                let holder = LimitHolder::member(team, &member.user);
                let mut limits = LimitsChange::default();
                budget.add_to(&mut limits, None, holder.limits(current).period);
                holder.set(&limits, Role::Admin, current, &mut written)?;
            }
        }
        Ok(written)
    };
    forms::submit(requester.admin, None, requester.operator, &plan).await.map(drop)
}

/// Ends a membership that `join` has recorded, with its budget.
pub(super) fn leave(
    team: &str,
    id: &str,
    current: Current<'_>,
    written: &mut Written,
) -> Result<(), ApiError> {
    let mut user = User::open(id, current)?;
    if user.fields.teams.iter().any(|membership| membership.team == team) {
        user.leave(team);
        written.apply.push(user.into_manifest());
    }
    written.delete.extend(LimitHolder::member(team, id).all(current.resources));
    Ok(())
}

/// The team and the member that a request names.
fn existing(fields: &mut Fields, requester: Requester<'_>) -> Result<(String, String), ApiError> {
    let team = teams::existing(&fields.required::<String>("team_id")?, requester)?;
    let view = View::new(requester.admin);
    let (id, email) = (fields.text("user_id")?, fields.text("user_email")?);
    let user = users::named(id.as_deref(), email.as_deref(), &view)?;
    if !view.teams_of(&user).contains(&team) {
        return Err(ApiError::bad_request("User not found in team"));
    }
    Ok((team, user))
}
