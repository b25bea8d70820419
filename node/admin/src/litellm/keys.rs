//! The calls below `/key` (`management_endpoints/key_management_endpoints.py`).

use serde_json::{Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::key_lifecycle::{KeyResult, KeySelector};
use tollgate_admin_types::keys::KeyChange;
use tollgate_admin_types::limits::LimitsChange;
use tollgate_crds::{KeyRecord, Role};
use tollgate_identity::secret;

use super::fields::{BudgetFields, Fields};
use super::view::{View, merged};
use super::{teams, users};
use crate::admin_request::{AdminRequest, Requester};
use crate::keys::edit::KeyEdit;
use crate::keys::edit::settings::{Settings, read_id};
use crate::keys::select::{consumer_of_id, is_visible};
use crate::keys::{info, lifecycle, personal_consumer};
use crate::limit_budgets::Current;
use crate::reply::{Json, JsonResult};

/// LiteLLM's shortest key.
const MIN_KEY_BYTES: usize = 16;

/// A key to create.
#[derive(Default)]
pub(super) struct NewKey {
    pub(super) user: Option<String>,
    pub(super) team: Option<String>,
    /// The key itself, if the caller has chosen it.
    pub(super) value: Option<String>,
    pub(super) settings: Settings,
}

pub(super) async fn generate(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    fields.allow_zero_spend();
    let snapshot = &request.admin.gateway.config.latest().snapshot;
    let (mut settings, budget) = read_settings(&mut fields)?;
    budget.add_to(&mut settings.limits, None, None);
    let user = fields.text("user_id")?.map(|id| users::read_id(&id, snapshot)).transpose()?;
    let team = fields.text("team_id")?.map(|id| teams::existing(&id, request.requester())).transpose();
    let team = team.map_err(|error| ApiError::bad_request(error.message))?;
    let value = read_value(&mut fields)?;
    fields.finish()?;
    create(request.requester(), NewKey { user, team, value, settings }).await.map(Json)
}

/// Creates a key, and describes it with its value.
pub(super) async fn create(requester: Requester<'_>, key: NewKey) -> Result<Value, ApiError> {
    let NewKey { user, team, value, settings } = key;
    if user.is_some() && requester.principal.grant.role != Role::Admin {
        return Err(ApiError::forbidden("user_id: you cannot create a key in another person's name"));
    }
    check_alias_is_free(&settings.id, requester)?;
    let value = value.unwrap_or_else(|| secret::generate(secret::KEY_PREFIX).0);

    // A user's own Consumer has their restrictions, and at most one team. Any other key gets a Consumer for itself.
    let snapshot = &requester.admin.gateway.config.latest().snapshot;
    let own = user
        .as_deref()
        .map(|user| personal_consumer(user, snapshot).to_string())
        .filter(|own| team.is_none() || snapshot.consumers.by_name(own).is_some_and(|own| own.team == team));
    let unnamed = || format!("key-{}", hex::encode(rand::random::<[u8; 8]>()));
    let edit = KeyEdit {
        consumer_ends_with_keys: own.is_none(),
        change: KeyChange {
            consumer: own
                .unwrap_or_else(|| settings.id.value().map_or_else(unnamed, |id| consumer_of_id(id))),
            team,
            ..KeyChange::default()
        },
        user,
        settings,
        ..KeyEdit::default()
    };
    // A name that is not generated needs no search of the ledger.
    let name = edit.settings.id.value().is_none().then(unnamed);
    let result = lifecycle::add(requester, edit, name, Some(secret::hash(&value))).await?;
    if !result.is_new {
        return Err(alias_taken(result.info.id.as_deref().unwrap_or_default()));
    }
    Ok(merged(changed(requester, &result), json!({"key": value})))
}

pub(super) async fn update(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let named: String = fields.required("key")?;
    let requester = request.requester();
    let keys = lifecycle::find(&selector(&named), requester)?;
    let key = lifecycle::newest(&keys);

    let (mut settings, budget) = read_settings(&mut fields)?;
    add_budget(&budget, key, &View::new(requester.admin), &mut settings.limits);
    if settings.id.value().map(String::as_str) != key.id().map(|id| &**id) {
        check_alias_is_free(&settings.id, requester)?;
    }
    // A key cannot move to another user or team.
    fields.allow("user_id", &[json!(key.consumer.user)]);
    fields.allow("team_id", &[json!(key.consumer.team)]);
    fields.finish()?;
    let result = lifecycle::change(requester, &selector(&named), settings).await?;
    Ok(Json(merged(changed(requester, &result), json!({"key": named}))))
}

pub(super) async fn block(request: AdminRequest) -> JsonResult<Value> {
    change(request, Settings { is_suspended: Some(true), ..Settings::default() }).await
}

pub(super) async fn unblock(request: AdminRequest) -> JsonResult<Value> {
    change(request, Settings { is_suspended: Some(false), ..Settings::default() }).await
}

async fn change(mut request: AdminRequest, settings: Settings) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let selector = selector(&fields.required::<String>("key")?);
    fields.finish()?;
    let result = lifecycle::change(request.requester(), &selector, settings).await?;
    Ok(Json(changed(request.requester(), &result)))
}

pub(super) async fn delete(mut request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_body(&mut request).await?;
    let values: Vec<String> = fields.optional("keys")?.unwrap_or_default();
    let aliases: Vec<String> = fields.optional("key_aliases")?.unwrap_or_default();
    fields.finish()?;
    if values.is_empty() && aliases.is_empty() {
        return Err(ApiError::bad_request("expected keys or key_aliases"));
    }

    // A key that is gone must not keep the others alive.
    let by_alias = aliases
        .iter()
        .map(|alias| (alias, KeySelector { id: Some(alias.clone()), ..KeySelector::default() }));
    let requester = request.requester();
    let mut deleted = Vec::new();
    let mut failure = None;
    for (named, selector) in values.iter().map(|value| (value, selector(value))).chain(by_alias) {
        let removed = async { lifecycle::remove(requester, &lifecycle::find(&selector, requester)?).await };
        match removed.await {
            Ok(_) => deleted.push(named),
            Err(error) if error.has_code(ErrorCode::KeyNotFound) => {}
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(error) => Err(error),
        None if deleted.is_empty() => {
            Err(ApiError::not_found("no such keys").with_code(ErrorCode::KeyNotFound))
        }
        None => Ok(Json(json!({"deleted_keys": deleted}))),
    }
}

pub(super) async fn info(request: AdminRequest) -> JsonResult<Value> {
    let named: String = Fields::of_query(&request).required("key")?;
    let keys = lifecycle::find(&selector(&named), request.requester())?;
    Ok(Json(json!({"key": named, "info": View::new(&request.admin).key(lifecycle::newest(&keys))})))
}

pub(super) async fn list(request: AdminRequest) -> JsonResult<Value> {
    let mut fields = Fields::of_query(&request);
    let paging = fields.paging("size")?;
    let [user, team, alias, hash, is_full, _] =
        ["user_id", "team_id", "key_alias", "key_hash", "return_full_object", "include_team_keys"]
            .map(|name| fields.text(name).unwrap_or_default());
    fields.finish()?;

    let view = View::new(&request.admin);
    let mut keys =
        view.keys_of(|one| (user.is_none() || one.user == user) && (team.is_none() || one.team == team));
    keys.retain(|key| {
        is_visible(key, &request.principal)
            && alias.as_deref().is_none_or(|alias| key.id().is_some_and(|id| **id == *alias))
            && (hash.is_none() || view.token(key) == hash)
    });
    let total = keys.len();
    let is_full = is_full.is_some_and(|text| text.eq_ignore_ascii_case("true"));
    let entries: Vec<Value> =
        paging.of(keys).map(|key| if is_full { view.key(&key) } else { json!(view.token(&key)) }).collect();
    let pages = total.div_ceil(paging.size);
    Ok(Json(
        json!({"keys": entries, "total_count": total, "current_page": paging.page, "total_pages": pages}),
    ))
}

/// Revokes keys, each in a change of its own.
pub(super) async fn revoke_all(requester: Requester<'_>, keys: Vec<KeyRecord>) -> Result<(), ApiError> {
    for key in keys {
        lifecycle::remove(requester, &[key]).await?;
    }
    Ok(())
}

/// Reads `key`, the value that a caller has chosen for a new key.
pub(super) fn read_value(fields: &mut Fields) -> Result<Option<String>, ApiError> {
    let value = fields.text("key")?;
    if value.as_ref().is_some_and(|value| !value.starts_with("sk-") || value.len() < MIN_KEY_BYTES) {
        return Err(ApiError::bad_request(format!(
            "key: expected at least {MIN_KEY_BYTES} characters that start with sk-"
        )));
    }
    Ok(value)
}

pub(super) fn read_alias(fields: &mut Fields) -> Result<Patch<String>, ApiError> {
    fields.text_patch("key_alias")?.try_map(|alias| read_id(alias))
}

pub(super) fn check_alias_is_free(alias: &Patch<String>, requester: Requester<'_>) -> Result<(), ApiError> {
    let Some(alias) = alias.value() else { return Ok(()) };
    let config = requester.admin.gateway.config.latest();
    let is_taken =
        config.snapshot.consumers.keys_with_id(alias).any(|key| is_visible(key, requester.principal));
    if is_taken { Err(alias_taken(alias)) } else { Ok(()) }
}

fn read_settings(fields: &mut Fields) -> Result<(Settings, BudgetFields), ApiError> {
    fields.allow("key_type", &[json!("default"), json!("llm_api")]);
    fields.allow("allowed_routes", &[json!(["llm_api_routes"])]);
    let budget = fields.budget("max_budget", "budget_duration")?;
    let settings = Settings {
        id: read_alias(fields)?,
        limits: LimitsChange {
            concurrent_requests: fields.patch("max_parallel_requests")?,
            ..fields.limits()?
        },
        not_after: fields.expiry()?,
        metadata: fields.metadata()?,
        is_suspended: fields.optional("blocked")?,
        budget_duration: budget.duration.clone(),
    };
    Ok((settings, budget))
}

fn add_budget(budget: &BudgetFields, key: &KeyRecord, view: &View<'_>, limits: &mut LimitsChange) {
    let period = info::holder(key).limits(Current::of(&view.config)).period;
    budget.add_to(limits, view.budget_duration_of(key).as_deref(), period);
}

/// Describes the key of a change.
fn changed(requester: Requester<'_>, result: &KeyResult) -> Value {
    let view = View::without_ledger(requester.admin);
    let described = view.config.snapshot.consumers.key(&result.info.name).map(|key| view.key(key));
    merged(json!({"warnings": result.warnings}), described.unwrap_or_default())
}

/// A key is named by its value, which starts with `sk-`, or by its SHA-256 hash.
fn selector(named: &str) -> KeySelector {
    let is_hash = named.len() == 64 && named.bytes().all(|byte| byte.is_ascii_hexdigit());
    let prefix = if is_hash { secret::HASH_PREFIX } else { "" };
    KeySelector { value: Some(format!("{prefix}{named}")), ..KeySelector::default() }
}

fn alias_taken(alias: &str) -> ApiError {
    ApiError::bad_request(format!("Key with alias '{alias}' already exists"))
        .with_code(ErrorCode::AlreadyExists)
}
