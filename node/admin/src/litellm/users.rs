//! The calls below `/user` (`management_endpoints/internal_user_endpoints.py`).

use serde_json::{Map, Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::limits::LimitsChange;
use tollgate_config::entry::ResourceMap;
use tollgate_config::litellm_fields::{LiteLlmFields, Membership};
use tollgate_crds::{Role, Snapshot};

use super::fields::{BudgetFields, Fields};
use super::keys::{self, NewKey};
use super::teams;
use super::view::{View, merged};
use crate::admin_request::{AdminRequest, Requester};
use crate::forms::{self, Written};
use crate::keys::edit::settings::{Settings, check_metadata};
use crate::keys::personal_consumer;
use crate::keys::target::consumer_key;
use crate::limit_budgets::{Current, LimitHolder};
use crate::names::{self, Kind};
use crate::reply::{Json, JsonResult};

/// A user's own Consumer, for editing.
pub(super) struct User {
    object: Value,
    pub(super) fields: LiteLlmFields,
}

/// What a request sets on a user.
struct UserChange {
    alias: Patch<String>,
    email: Patch<String>,
    role: Patch<String>,
    metadata: Patch<Map<String, Value>>,
    limits: LimitsChange,
    budget: BudgetFields,
}

pub(super) async fn create(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    fields.allow_zero_spend();
    let requester = request.requester();
    let config = requester.admin.gateway.config.latest();
    let id =
        fields.text("user_id")?.map(|id| read_id(&id, &config.snapshot)).transpose()?.unwrap_or_else(new_id);
    let change = UserChange::read(&mut fields)?;
    let team = fields.text("team_id")?.map(|team| teams::existing(&team, requester)).transpose()?;
    let mut joined = Vec::new();
    for team in fields.optional::<Vec<String>>("teams")?.into_iter().flatten().chain(team.clone()) {
        joined.push(teams::existing(&team, requester)?);
    }
    let creates_key = fields.optional("auto_create_key")?.unwrap_or(true);
    let settings =
        Settings { id: keys::read_alias(&mut fields)?, not_after: fields.expiry()?, ..Settings::default() };
    let key = NewKey { user: Some(id.clone()), team, value: keys::read_value(&mut fields)?, settings };
    fields.finish()?;
    if creates_key {
        keys::check_alias_is_free(&key.settings.id, requester)?;
    }
    if let Some(email) = change.email.value()
        && with_email(email, &View::new(requester.admin)).is_some()
    {
        return Err(already_exists(&format!("email {email}")));
    }

    let form = |resources: &ResourceMap, snapshot: &Snapshot| {
        let current = Current { resources, snapshot };
        if resources.contains_key(&consumer_key(&personal_consumer(&id, snapshot))) {
            return Err(already_exists(&format!("id {id}")));
        }
        let mut user = User::open(&id, current)?;
        for team in &joined {
            user.join(team, "user");
        }
        change.write(&id, user, current)
    };
    forms::submit(requester.admin, None, requester.operator, &form).await?;
    let key = if creates_key { keys::create(requester, key).await? } else { json!({"key": ""}) };
    Ok(Json(merged(key, View::without_ledger(requester.admin).user(&id))))
}

pub(super) async fn update(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let id = fields.text("user_id")?;
    let change = UserChange::read(&mut fields)?;
    fields.finish()?;
    let id = named(id.as_deref(), change.email.value().map(String::as_str), &View::new(requester.admin))?;

    let form = |resources: &ResourceMap, snapshot: &Snapshot| {
        let current = Current { resources, snapshot };
        change.write(&id, User::open(&id, current)?, current)
    };
    forms::submit(requester.admin, None, requester.operator, &form).await?;
    Ok(Json(json!({"user_id": id, "data": View::without_ledger(requester.admin).user(&id)})))
}

/// Deletes users with their keys. The response is the number of users.
pub(super) async fn delete(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let requester = request.requester();
    let typed: Vec<String> = fields.required("user_ids")?;
    fields.finish()?;
    let ids = typed.iter().map(|id| named(Some(id), None, &View::new(requester.admin)));
    for id in &ids.collect::<Result<Vec<_>, _>>()? {
        let keys = View::new(requester.admin).keys_of(|consumer| consumer.user.as_ref() == Some(id));
        keys::revoke_all(requester, keys).await?;
        remove(requester, id).await?;
    }
    Ok(Json(json!(typed.len())))
}

/// Deletes a user's own Consumer and their Budgets.
async fn remove(requester: Requester<'_>, id: &str) -> Result<(), ApiError> {
    let form = |resources: &ResourceMap, snapshot: &Snapshot| {
        let user = User::open(id, Current { resources, snapshot })?;
        let in_teams = user.fields.teams.iter().map(|membership| LimitHolder::member(&membership.team, id));
        let mut delete = vec![consumer_key(&personal_consumer(id, snapshot))];
        for holder in in_teams.chain([LimitHolder::user(id)]) {
            delete.extend(holder.all(resources));
        }
        Ok(Written { apply: Vec::new(), delete })
    };
    forms::submit(requester.admin, None, requester.operator, &form).await.map(drop)
}

pub(super) async fn info(request: AdminRequest) -> JsonResult<Value> {
    let view = View::new(&request.admin);
    let id = queried(&request, &view)?;
    let keys = view.keys_of(|consumer| consumer.user.as_ref() == Some(&id));
    let keys: Vec<Value> = keys.iter().map(|key| view.key(key)).collect();
    let teams: Vec<Value> = view.teams_of(&id).iter().map(|team| view.team(team)).collect();
    Ok(Json(json!({"user_id": id, "user_info": view.user(&id), "keys": keys, "teams": teams})))
}

pub(super) async fn info_v2(request: AdminRequest) -> JsonResult<Value> {
    let view = View::new(&request.admin);
    Ok(Json(view.user(&queried(&request, &view)?)))
}

pub(super) async fn list(request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_query(&request);
    let paging = fields.paging("page_size")?;
    let [ids, email, team] =
        ["user_ids", "user_email", "team"].map(|name| fields.text(name).unwrap_or_default());
    fields.finish()?;

    let view = View::new(&request.admin);
    let mut users = Vec::from_iter(view.users());
    users.retain(|user| {
        ids.as_ref().is_none_or(|ids| ids.split(',').any(|id| id.trim() == *user))
            && email.as_ref().is_none_or(|email| has_email(user, email, &view))
            && team.as_ref().is_none_or(|team| view.teams_of(user).contains(team))
    });
    let total = users.len();
    let users: Vec<Value> = paging.of(users).map(|user| view.user(user)).collect();
    let pages = total.div_ceil(paging.size);
    Ok(Json(
        json!({"users": users, "total": total, "page": paging.page, "page_size": paging.size, "total_pages": pages}),
    ))
}

/// Reads a `user_id`. Only an e-mail address may have another spelling: two IDs can differ in nothing but case.
pub(super) fn read_id(typed: &str, snapshot: &Snapshot) -> Result<String, ApiError> {
    let id = names::user(typed).map_err(|error| ApiError::bad_request(format!("user_id: {error}")))?;
    Ok(if id.contains('@') { names::resolve_in(snapshot, Kind::User, typed).name } else { id })
}

/// The existing user with this ID, or else with this e-mail address.
pub(super) fn named(id: Option<&str>, email: Option<&str>, view: &View<'_>) -> Result<String, ApiError> {
    let found = match (id, email) {
        (Some(id), _) => Some(read_id(id, &view.config.snapshot)?)
            .filter(|id| view.own_consumer(id).is_some() || view.users().contains(&**id)),
        (None, Some(email)) => with_email(email, view),
        (None, None) => return Err(ApiError::bad_request("expected user_id or user_email")),
    };
    found.ok_or_else(|| ApiError::not_found(format!("User {} not found", id.or(email).unwrap_or_default())))
}

/// A random ID in the form of a UUID.
pub(super) fn new_id() -> String {
    let digits = hex::encode(rand::random::<[u8; 16]>());
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &digits[part]).join("-")
}

fn queried(request: &AdminRequest, view: &View<'_>) -> Result<String, ApiError> {
    let id = Fields::of_query(request).text("user_id")?.or_else(|| request.principal.grant.user.clone());
    named(id.as_deref(), None, view)
}

fn with_email(email: &str, view: &View<'_>) -> Option<String> {
    view.users().into_iter().find(|user| has_email(user, email, view)).map(str::to_owned)
}

fn has_email(user: &str, email: &str, view: &View<'_>) -> bool {
    user.eq_ignore_ascii_case(email) || view.has_email(user, email)
}

fn already_exists(what: &str) -> ApiError {
    ApiError::conflict(format!("User with {what} already exists")).with_code(ErrorCode::AlreadyExists)
}

impl User {
    /// The user's own Consumer, which is new if they have none.
    pub(super) fn open(id: &str, Current { resources, snapshot }: Current<'_>) -> Result<Self, ApiError> {
        let name = personal_consumer(id, snapshot);
        let Some(stored) = resources.get(&consumer_key(&name)) else {
            let metadata = forms::metadata(&name);
            let object = json!({"apiVersion": "tollgate.dev/v1alpha1", "kind": "Consumer", "metadata": metadata, "spec": {"user": id}});
            return Ok(Self { object, fields: LiteLlmFields::default() });
        };
        let is_theirs =
            snapshot.consumers.by_name(&name.to_string()).is_some_and(|own| own.user.as_deref() == Some(id));
        match stored.entry.written.to_raw_json() {
            Some(object) if is_theirs => Ok(Self { object, fields: LiteLlmFields::of(stored) }),
            Some(_) | None => {
                Err(ApiError::conflict(format!("the Consumer {name} exists, and its user is not {id}")))
            }
        }
    }

    /// Adds the user to a team, or changes their role in it.
    pub(super) fn join(&mut self, team: &str, role: &str) {
        self.leave(team);
        self.fields.teams.push(Membership { team: team.to_owned(), role: role.to_owned() });
    }

    pub(super) fn leave(&mut self, team: &str) {
        self.fields.teams.retain(|membership| membership.team != team);
    }

    pub(super) fn into_manifest(mut self) -> Value {
        self.fields.write(&mut self.object);
        self.object
    }
}

impl UserChange {
    fn read(fields: &mut Fields) -> Result<Self, ApiError> {
        let metadata = fields.metadata()?;
        metadata.value().map_or(Ok(()), check_metadata)?;
        Ok(Self {
            alias: fields.text_patch("user_alias")?,
            email: fields.text_patch("user_email")?,
            role: fields.text_patch("user_role")?,
            metadata,
            limits: LimitsChange {
                concurrent_requests: fields.patch("max_parallel_requests")?,
                ..fields.limits()?
            },
            budget: fields.budget("max_budget", "budget_duration")?,
        })
    }

    fn write(&self, id: &str, mut user: User, current: Current<'_>) -> Result<Written, ApiError> {
        let holder = LimitHolder::user(id);
        let mut limits = self.limits.clone();
        let fields = &mut user.fields;
        self.budget.add_to(&mut limits, fields.budget_duration.as_deref(), holder.limits(current).period);
        fields.alias = self.alias.clone().applied_to(fields.alias.take());
        fields.email = self.email.clone().applied_to(fields.email.take());
        fields.role = self.role.clone().applied_to(fields.role.take());
        fields.metadata = self.metadata.clone().applied_to(fields.metadata.take());
        fields.budget_duration = self.budget.duration.clone().applied_to(fields.budget_duration.take());

        let mut written = Written::default();
        holder.set(&limits, Role::Admin, current, &mut written)?;
        Settings { limits, ..Settings::default() }.restrict(&mut user.object["spec"])?;
        written.apply.push(user.into_manifest());
        Ok(written)
    }
}
