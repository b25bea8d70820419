//! The forms that create, change and remove a team. They write a Team resource, and up to two Budgets: one for the team
//! as a whole, and one for each of its members (see [`super::limits`]).

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::forms::FormResult;
use tollgate_admin_types::teams::{OverrideForm, RemoveTeamForm, TeamForm};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::entry::ResourceMap;
use tollgate_crds::{Problem, ProblemKind, ResourceName, Snapshot};
use tollgate_identity::person;

use super::limits::{Holder, TeamBudget};
use crate::Admin;
use crate::admin_request::AdminRequest;
use crate::forms::{self, Written};
use crate::limit_budgets::LimitHolder;
use crate::names::{self, Kind};
use crate::reply::{Json, JsonResult};

/// Creates or changes a Team and its Budgets.
pub(crate) async fn set(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let form: TeamForm = body.json().await?;
    let typed = read_name(&form.name)?;
    check_upgraded(&admin)?;

    let config = admin.gateway.config.latest();
    let team = declared_name(&config.snapshot, &typed);
    let mut warnings = limit_warnings(&team, &form, &config.view.resources);
    warnings.extend(spelling_warning(&config.snapshot, &team));

    let write = |resources: &ResourceMap, snapshot: &Snapshot| {
        // The form overwrites settings, so it does not guess between this team and a new one in another case.
        let known = declared_name(snapshot, &typed);
        if known != typed && known.to_lowercase() == typed.to_lowercase() {
            return Err(ApiError::conflict(format!(
                "the team {known} exists, and names differ by case; use `{known}`"
            )));
        }
        let mut written = Written::default();
        written.apply.extend(team_manifest(&team, &form, resources, snapshot)?);
        for (holder, limit) in [(Holder::Team, &form.budget), (Holder::Member, &form.member_budget)] {
            let budget = TeamBudget { team: &team, holder, resources };
            match limit {
                Some(limit) => budget.set(limit, &mut written)?,
                None => budget.keep(&mut written),
            }
        }
        Ok(written)
    };
    // A new team is expected to have no keys and no members yet.
    let is_expected = |warning: &Problem| {
        warning.kind == ProblemKind::BindsNobody || warning.field.starts_with("spec.match.user")
    };
    let Json(mut result) =
        forms::submit_expecting(&admin, uri.query(), &operator, &write, is_expected).await?;
    result.change.warnings.extend(warnings);
    Ok(Json(result))
}

/// Warns if policies or Consumers have the team's name in another spelling, to which the Team does not apply.
fn spelling_warning(snapshot: &Snapshot, team: &str) -> Option<String> {
    let closest = names::resolve_in(snapshot, Kind::Team, team);
    if closest.name == team {
        return closest.spelling_warning();
    }
    Some(format!("a policy or a token has the team `{}`, which is not the team `{team}`", closest.name))
}

/// Warns if a new period restarts the count of spending, or if an override hides the new limit.
fn limit_warnings(team: &str, form: &TeamForm, resources: &ResourceMap) -> Vec<String> {
    let mut warnings = Vec::new();
    for (holder, new) in [(Holder::Team, &form.budget), (Holder::Member, &form.member_budget)] {
        let Some(new) = new.as_ref().filter(|new| !new.limit.trim().is_empty()) else { continue };
        let Some(old) = (TeamBudget { team, holder, resources }).status() else { continue };
        if new.every.is_some() && new.every != old.every {
            warnings.push(format!(
                "another period needs a new Budget, which does not count what {} has spent",
                old.name
            ));
        }
        if holder == Holder::Team && !old.overrides.is_empty() {
            warnings.push(
                "the team has an override, which applies instead of its budget until it ends or is removed"
                    .to_owned(),
            );
        }
    }
    warnings
}

/// Sets or removes an override in one of a team's Budgets.
pub(crate) async fn set_override(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let form: OverrideForm = body.json().await?;
    let typed_team = read_name(&form.team)?;
    let typed_user = form.user.as_deref().filter(|user| !user.trim().is_empty());
    if let Some(user) = typed_user {
        names::user(user).map_err(|error| ApiError::bad_request(format!("user: {error}")))?;
    }
    check_upgraded(&admin)?;

    let config = admin.gateway.config.latest();
    let team = names::resolve_in(&config.snapshot, Kind::Team, &typed_team);
    let user = typed_user.map(|user| names::resolve_in(&config.snapshot, Kind::User, user));
    let holder = if user.is_some() { Holder::Member } else { Holder::Team };
    let write = |resources: &ResourceMap, _: &Snapshot| {
        let budget = TeamBudget { team: &team.name, holder, resources };
        let manifest = budget.with_override(&user.as_ref().unwrap_or(&team).name, &form)?;
        Ok(Written { apply: vec![manifest], delete: Vec::new() })
    };
    let Json(mut result) = forms::submit(&admin, uri.query(), &operator, &write).await?;
    result.change.warnings.extend(team.spelling_warning());
    result.change.warnings.extend(user.and_then(|user| user.spelling_warning()));
    Ok(Json(result))
}

/// Deletes a Team and its Budgets.
pub(crate) async fn remove(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let form: RemoveTeamForm = body.json().await?;
    let team = read_name(&form.name)?;
    // An exact match wins, even if it has the spaces that `read_name` removes.
    let is_exact = admin.gateway.config.latest().snapshot.teams.get(&form.name).is_some();
    let team = if is_exact { form.name } else { team };

    let write = |resources: &ResourceMap, snapshot: &Snapshot| {
        let mut written = Written::default();
        written.delete.extend(snapshot.teams.get(&team).map(|found| key_of(&found.resource)));
        for holder in [Holder::Team, Holder::Member] {
            TeamBudget { team: &team, holder, resources }.remove(&mut written);
        }
        for holder in [LimitHolder::team(&team), LimitHolder::members(&team)] {
            let others = holder.all(resources).filter(|key| !written.delete.contains(key));
            written.delete.extend(others.collect::<Vec<_>>());
        }
        if written.delete.is_empty() {
            // Another spelling is only suggested. Otherwise repeating the removal of `Search` would remove `search`.
            let known = declared_name(snapshot, &team);
            let hint = if known == team { String::new() } else { format!("; did you mean `{known}`?") };
            return Err(ApiError::not_found(format!(
                "the team {team} has no Team resource and no budget{hint}"
            )));
        }
        Ok(written)
    };
    let Json(mut result) = forms::submit(&admin, uri.query(), &operator, &write).await?;

    let consumers = &admin.gateway.config.latest().snapshot.consumers;
    let key_count = consumers.keys().filter(|key| key.consumer.team.as_ref() == Some(&team)).count();
    if key_count > 0 {
        let warning = format!("the team's keys ({key_count}) keep working, without its limits and budgets");
        result.change.warnings.push(warning);
    }
    Ok(Json(result))
}

pub(crate) fn key_of(team: &ResourceName) -> ResourceKey {
    forms::key("Team", &team.namespace, &team.name)
}

fn read_name(text: &str) -> Result<String, ApiError> {
    names::team(text).map_err(|error| ApiError::bad_request(format!("team: {error}")))
}

/// The spelling that a Team or a Consumer has for this team, or else the typed one.
fn declared_name(snapshot: &Snapshot, typed: &str) -> String {
    names::resolve(Kind::Team, typed, names::declared_teams(snapshot)).name
}

/// Fails until the cluster has data format 9. An older node would ignore a Team, and would reject a Budget with an
/// override that ends.
pub(crate) fn check_upgraded(admin: &Admin) -> Result<(), ApiError> {
    // The store has a history only from that format on.
    match admin.store.history() {
        Some(_) => Ok(()),
        None => {
            Err(ApiError::conflict("nothing was changed: teams need data format 9; upgrade all nodes first")
                .with_code(ErrorCode::UpgradeNeeded))
        }
    }
}

/// The Team that results from the form. `None` if it is read-only, and the form changes only the Budgets.
pub(crate) fn team_manifest(
    team: &str,
    form: &TeamForm,
    resources: &ResourceMap,
    snapshot: &Snapshot,
) -> Result<Option<Value>, ApiError> {
    let stored = snapshot.teams.get(team).and_then(|found| resources.get(&key_of(&found.resource)));
    if form.is_new && stored.is_some() {
        return Err(ApiError::conflict(format!("the team {team} exists")).with_code(ErrorCode::AlreadyExists));
    }
    let before = stored.and_then(|stored| stored.entry.written.to_raw_json());
    let mut object = match &before {
        Some(object) => object.clone(),
        None => new_manifest(team, resources)?,
    };

    if let Some(models) = &form.models {
        let models = models.iter().map(|model| names::clean(model)).filter(|model| !model.is_empty());
        let mut limits = object["spec"]["limitedTo"].as_object().cloned().unwrap_or_default().into();
        set_field(&mut limits, "models", models.collect());
        set_field(&mut object["spec"], "limitedTo", limits);
    }
    for (field, entries) in [("labels", &form.labels), ("modelAliases", &form.model_aliases)] {
        if let Some(entries) = entries {
            set_field(&mut object["spec"], field, cleaned(entries));
        }
    }
    let is_read_only = stored.is_some_and(|stored| !forms::is_editable(stored));
    if is_read_only && before.as_ref() == Some(&object) {
        return Ok(None);
    }
    Ok(Some(object))
}

fn new_manifest(team: &str, resources: &ResourceMap) -> Result<Value, ApiError> {
    let name = person::label(team);
    if resources.contains_key(&forms::key("Team", person::NAMESPACE, &name)) {
        return Err(ApiError::conflict(format!("the resource Team {name} exists, and is for another team")));
    }
    let spec = if name == team { json!({}) } else { json!({"name": team}) };
    Ok(
        json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "Team", "metadata": {"name": name}, "spec": spec}),
    )
}

fn cleaned(entries: &BTreeMap<String, String>) -> Value {
    entries.iter().map(|(name, value)| (names::clean(name), names::clean(value))).collect()
}

/// Sets a field, or removes it if the list or mapping is empty.
fn set_field(parent: &mut Value, name: &str, value: Value) {
    if value != json!([]) && value != json!({}) {
        parent[name] = value;
    } else if let Some(fields) = parent.as_object_mut() {
        fields.remove(name);
    }
}
