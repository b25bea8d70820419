//! One operation for each step in the life of a key. Each makes an ordinary change of keys.

use serde_json::{Map, Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::key_lifecycle::{
    KeyInfo, KeyReplacement, KeyResult, KeySelector, KeyUpdate, NewKey,
};
use tollgate_admin_types::keys::{KeyChange, KeyExpiry};
use tollgate_admin_types::limits::LimitsChange;
use tollgate_crds::{KeyRecord, Role};
use tollgate_identity::consumer::is_key_name;
use tollgate_identity::person;

use super::edit::KeyEdit;
use super::edit::settings::{Settings, read_id};
use super::expiry::{parse_expiry, parse_grace_end};
use super::select::{consumer_of_id, select, short_name};
use super::{Submitted, info, submit};
use crate::admin_request::{AdminRequest, Requester};
use crate::names;
use crate::reply::{Json, JsonResult};

/// How long a replaced key stays valid by default.
const DEFAULT_GRACE: &str = "24h";
/// The fields of a response that an update accepts if they are unchanged.
const DESCRIPTION_FIELDS: [&str; 4] = ["consumer", "team", "user", "state"];
/// The fields of a response that an update ignores.
const REPORT_FIELDS: [&str; 7] =
    ["created_at", "spent_usd", "resets_at", "key", "is_new", "warnings", "nodes"];

pub(crate) async fn create(mut request: AdminRequest) -> JsonResult<KeyResult> {
    let NewKey { id, consumer, team, name, limits, expires_at, metadata, hash } =
        request.body.take().json().await?;
    check_budget(&limits)?;
    if limits.period.is_some() && limits.budget.value().is_none() {
        return Err(ApiError::bad_request("budget: expected an amount, because a period is set"));
    }
    let id = id.as_deref().map(read_id).transpose()?;
    let consumer = consumer.filter(|name| !name.trim().is_empty());
    // A member's keys are all in their own Consumer.
    let own_consumer =
        id.as_deref().filter(|_| consumer.is_none() && request.principal.grant.role != Role::Member);
    let change = KeyChange {
        consumer: consumer.or(own_consumer.map(consumer_of_id)).unwrap_or_default(),
        team,
        ..KeyChange::default()
    };
    let consumer_ends_with_keys = own_consumer.is_some();
    let settings = Settings {
        id: id.into(),
        limits,
        not_after: read_expiry(&expires_at.into())?,
        metadata: metadata.into(),
        ..Settings::default()
    };
    let edit = KeyEdit { change, settings, consumer_ends_with_keys, ..KeyEdit::default() };
    add(request.requester(), edit, name, hash).await.map(Json)
}

/// Adds a key with the settings of `edit`, unless one has its ID. Without a `hash`, the key is generated.
pub(crate) async fn add(
    requester: Requester<'_>,
    mut edit: KeyEdit,
    name: Option<String>,
    hash: Option<String>,
) -> Result<KeyResult, ApiError> {
    let name_of_id = |id: &String| if is_key_name(id) { id.clone() } else { person::label(id) };
    let name = name.or_else(|| edit.settings.id.value().map(name_of_id));
    let fields = [("name", name), ("hash", hash), ("notAfter", edit.settings.not_after.value().cloned())];
    let mut key: Value = fields.into_iter().filter_map(|(field, value)| Some((field, value?))).collect();
    edit.settings.restrict(&mut key)?;
    edit.change.add = key.as_object().cloned();
    result_of_addition(requester, submit(requester, edit).await?)
}

pub(crate) async fn lookup(mut request: AdminRequest) -> JsonResult<KeyInfo> {
    let keys = find(&request.body.take().json().await?, request.requester())?;
    let gateway = &request.admin.gateway;
    Ok(Json(info::describe(newest(&keys), &gateway.config.latest(), &gateway.member)))
}

pub(crate) async fn update(mut request: AdminRequest) -> JsonResult<KeyResult> {
    let mut fields: Map<String, Value> = request.body.take().json().await?;
    let described: Vec<_> = DESCRIPTION_FIELDS.iter().filter_map(|name| fields.remove_entry(*name)).collect();
    fields.retain(|name, _| !REPORT_FIELDS.contains(&name.as_str()));
    let update = serde_json::from_value(fields.into());
    let KeyUpdate { id, name, value, limits, expires_at, metadata } =
        update.map_err(ApiError::bad_request)?;
    let selector = KeySelector { id, name, value };
    check_unchanged(&described, &selector, request.requester())?;
    check_budget(&limits)?;
    let settings = Settings { limits, not_after: read_expiry(&expires_at)?, metadata, ..Settings::default() };
    change(request.requester(), &selector, settings).await.map(Json)
}

pub(crate) async fn suspend(mut request: AdminRequest) -> JsonResult<KeyResult> {
    let selector = request.body.take().json().await?;
    change(request.requester(), &selector, Settings { is_suspended: Some(true), ..Settings::default() })
        .await
        .map(Json)
}

pub(crate) async fn resume(mut request: AdminRequest) -> JsonResult<KeyResult> {
    let selector = request.body.take().json().await?;
    change(request.requester(), &selector, Settings { is_suspended: Some(false), ..Settings::default() })
        .await
        .map(Json)
}

/// Gives the selected keys these settings.
pub(crate) async fn change(
    requester: Requester<'_>,
    selector: &KeySelector,
    settings: Settings,
) -> Result<KeyResult, ApiError> {
    let keys = find(selector, requester)?;
    let key = newest(&keys);
    let edit = KeyEdit {
        change: KeyChange { consumer: key.consumer.full_name.clone(), ..KeyChange::default() },
        updated: keys.iter().map(|key| short_name(key).to_owned()).collect(),
        settings,
        ..KeyEdit::default()
    };
    result(requester, &key.key, submit(requester, edit).await?)
}

pub(crate) async fn replace(mut request: AdminRequest) -> JsonResult<KeyResult> {
    let KeyReplacement { id, name, value, old_key_expires_at } = request.body.take().json().await?;
    let grace_end = parse_grace_end(old_key_expires_at.as_deref().unwrap_or(DEFAULT_GRACE).trim());
    let grace_end =
        grace_end.map_err(|reason| ApiError::bad_request(format!("old_key_expires_at: {reason}")))?;
    let requester = request.requester();
    let keys = find(&KeySelector { id, name, value }, requester)?;
    let old = newest(&keys);
    let change = KeyChange {
        consumer: old.consumer.full_name.clone(),
        add: json!({"like": short_name(old)}).as_object().cloned(),
        end: Some(KeyExpiry { name: short_name(old).to_owned(), not_after: grace_end.to_string() }),
        ..KeyChange::default()
    };
    result_of_addition(requester, submit(requester, KeyEdit { change, ..KeyEdit::default() }).await?)
        .map(Json)
}

pub(crate) async fn revoke(mut request: AdminRequest) -> JsonResult<KeyResult> {
    let keys = find(&request.body.take().json().await?, request.requester())?;
    remove(request.requester(), &keys).await.map(Json)
}

/// Revokes keys of one Consumer. The result describes the last one as it was.
pub(crate) async fn remove(requester: Requester<'_>, keys: &[KeyRecord]) -> Result<KeyResult, ApiError> {
    let gateway = &requester.admin.gateway;
    let info = info::describe(newest(keys), &gateway.config.latest(), &gateway.member);
    let mut result =
        KeyResult { info: KeyInfo { state: "revoked".to_owned(), ..info }, ..KeyResult::default() };
    // In a partition, each revocation works on the reachable nodes and still fails. So all are tried.
    let mut failure = None;
    for key in keys {
        let remove = Some(short_name(key).to_owned());
        let change = KeyChange { consumer: key.consumer.full_name.clone(), remove, ..KeyChange::default() };
        match submit(requester, KeyEdit { change, ..KeyEdit::default() }).await {
            Ok(Submitted { change, nodes, .. }) => {
                result.warnings.extend(change.warnings);
                result.nodes = nodes;
            }
            Err(error) => failure = Some(error),
        }
    }
    failure.map_or(Ok(result), Err)
}

pub(crate) fn find(
    selector: &KeySelector,
    Requester { admin, principal, .. }: Requester<'_>,
) -> Result<Vec<KeyRecord>, ApiError> {
    select(selector, principal, &admin.gateway.config.latest().snapshot.consumers)
}

pub(crate) fn newest(keys: &[KeyRecord]) -> &KeyRecord {
    keys.last().expect("a selection has a key")
}

fn check_unchanged(
    fields: &[(String, Value)],
    selector: &KeySelector,
    requester: Requester<'_>,
) -> Result<(), ApiError> {
    let gateway = &requester.admin.gateway;
    let current =
        json!(info::describe(newest(&find(selector, requester)?), &gateway.config.latest(), &gateway.member));
    match fields.iter().find(|(name, value)| current[name] != *value) {
        Some((name, _)) => Err(ApiError::bad_request(format!("{name}: an update cannot change this field"))),
        None => Ok(()),
    }
}

/// A script's unset variable must not make a key unlimited.
fn check_budget(limits: &LimitsChange) -> Result<(), ApiError> {
    if limits.budget.value().is_some_and(|amount| names::clean(&amount.to_text()).is_empty()) {
        return Err(ApiError::bad_request("budget: expected an amount such as 50, or null for no limit"));
    }
    Ok(())
}

fn read_expiry(typed: &Patch<String>) -> Result<Patch<String>, ApiError> {
    let read = typed.try_map(|text| parse_expiry(text.trim()).map(|at| at.to_string()));
    read.map_err(|reason| ApiError::bad_request(format!("expires_at: {reason}")))
}

fn result_of_addition(requester: Requester<'_>, submitted: Submitted) -> Result<KeyResult, ApiError> {
    let added = submitted.added.as_ref().map(|added| format!("{}/{}", added.consumer, added.name));
    let name = added.or_else(|| submitted.repeated.clone()).expect("a key is added, or exists");
    result(requester, &name, submitted)
}

/// Describes the key with this full name after a change.
fn result(
    Requester { admin, .. }: Requester<'_>,
    name: &str,
    submitted: Submitted,
) -> Result<KeyResult, ApiError> {
    let Submitted { change, added, mut nodes, .. } = submitted;
    let config = admin.gateway.config.latest();
    // The node may still be loading the change. A new key's value must reach the caller even then.
    let info = match config.snapshot.consumers.key(name) {
        Some(key) => info::describe(key, &config, &admin.gateway.member),
        None if added.is_some() => KeyInfo { name: name.to_owned(), ..KeyInfo::default() },
        None => return Err(ApiError::conflict(format!("{name} has just been revoked"))),
    };
    // The messages of the report are about a key that must stop working.
    for region in nodes.unconfirmed.iter_mut().filter(|_| info.state != "suspended") {
        let names: Vec<&str> = region.nodes.iter().map(|node| node.name.as_str()).collect();
        region.message =
            format!("These nodes get the change when they are reachable again: {}.", names.join(", "));
    }
    let is_new = added.is_some();
    Ok(KeyResult { key: added.and_then(|added| added.key), is_new, info, warnings: change.warnings, nodes })
}
