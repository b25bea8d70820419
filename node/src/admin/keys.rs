//! Lists and edits the API keys of Consumers. An edit changes the source of the Consumer resource.

use std::collections::HashMap;

use http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{KeyRecord, ResourceSource};
use tollgate_ledger::query::{Field, LedgerQueryError, Query};
use tollgate_ratelimit::ledger::rows::{Column, Granularity, TimePeriod};
use tollgate_runtime::clock;

use super::Admin;
use super::reply::{ApiError, Json, JsonResult};
use super::resources::{ChangeOptions, ChangeRequest, ChangeResult, change};
use super::revocation::report::RevocationReport;
use super::revocation::{self, LocalRevocation};
use super::route::Call;
use crate::config::entry::{ResourceMap, Source, StoredResource};
use crate::revocation::Revocation;

/// The search for each key's last use goes back through the newest volumes until it has covered this many rows.
const SEARCHED_ROWS: u64 = 1_000_000;
const DEFAULT_NAMESPACE: &str = "default";

/// A change to a Consumer's API keys.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyChange {
    /// `name` or `namespace/name`.
    consumer: String,
    /// A key to add, in the same format as in manifests. If `like` names an existing key, its `limitedTo` is copied.
    add: Option<Value>,
    /// A key to expire: its `name` and `notAfter`.
    end: Option<KeyExpiry>,
    /// The name of a key to revoke immediately. If this is the only change and the cluster leader is unreachable, the
    /// key is revoked on the reachable nodes, and the response is a 503 with `error.revocation`.
    remove: Option<String>,
}

#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct KeyExpiry {
    name: String,
    not_after: String,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct KeyChangeResult {
    #[serde(flatten)]
    change: ChangeResult,
    /// Set if a key was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    revocation: Option<RevocationReport>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct KeyList {
    keys: Vec<KeyStatus>,
}

#[derive(Serialize, JsonSchema)]
struct KeyStatus {
    consumer: String,
    /// The key's name.
    key: String,
    not_after_ms: Option<u64>,
    /// The hour of the last request with this key.
    last_used: Option<String>,
    /// Whether the key was revoked during a partition and is not deleted yet. This node rejects it.
    revoked: bool,
}

/// Lists the keys of all consumers.
pub(super) async fn list(Call { admin, .. }: Call) -> Json<KeyList> {
    let config = admin.gateway.config.latest();
    let consumers = &config.snapshot.quota.consumers;
    let mut keys: Vec<(&KeyRecord, bool)> = consumers.keys().map(|record| (record, false)).collect();
    keys.extend(consumers.revoked_keys().map(|record| (record, true)));
    keys.sort_by(|(one, _), (other, _)| one.key.cmp(&other.key));
    // List keys even if the ledger query fails, because an operator may need to revoke one.
    let last = last_used(&admin)
        .inspect_err(|error| tracing::warn!("cannot determine when keys were last used: {error}"))
        .unwrap_or_default();
    let statuses = keys.into_iter().map(|(record, revoked)| KeyStatus {
        consumer: record.consumer.full_name.clone(),
        key: short_name(record).to_owned(),
        not_after_ms: record.not_after_s.map(|at| at * 1_000),
        last_used: last.get(&*record.key).cloned(),
        revoked,
    });
    Json(KeyList { keys: statuses.collect() })
}

/// The key's name within its Consumer.
fn short_name(KeyRecord { consumer, key, .. }: &KeyRecord) -> &str {
    key.strip_prefix(&*consumer.full_name).unwrap_or(key).trim_start_matches('/')
}

/// Maps each key's full name to the hour of its last use.
fn last_used(admin: &Admin) -> Result<HashMap<String, String>, LedgerQueryError> {
    let (archiver, mut rows) = (&admin.gateway.history.archiver, 0);
    let too_old = archiver.archive().volumes.iter().rev().find_map(|volume| {
        rows += volume.rows;
        (rows > SEARCHED_ROWS).then_some(volume.first_hour)
    });
    let query = Query {
        hours: (too_old.unwrap_or(0), u32::MAX),
        group_by: [Column::Consumer, Column::Key].map(Field::Column).into(),
        allow_partial: true,
        ..Query::default()
    };
    let hours = query.run(archiver)?.lines.into_iter().map(|line| {
        let hour = TimePeriod::of(Granularity::Hour, line.last_hour);
        (line.values().collect::<Vec<_>>().join("/"), hour.to_string())
    });
    Ok(hours.collect())
}

/// Adds, expires or removes a key.
pub(super) async fn edit(Call { admin, operator, body, .. }: Call) -> JsonResult<KeyChangeResult> {
    let request: KeyChange = body.json().await?;
    let (removes_key, fallback) = (request.remove.is_some(), request.local_revocation(&admin, &operator));
    if let Some(key) = request.removed_key()
        && revocation::is_partitioned(&admin).await
    {
        return Err(match &fallback {
            Some(local) => revocation::revoke_locally(&admin, local).await,
            None => ApiError::unavailable(format!(
                "nothing was revoked: this node has no key {key}, and cannot reach the cluster leader. Check the name with `tollgate key list`"
            )),
        });
    }
    let result = change(&admin, &ChangeRequest::Keys(request), ChangeOptions::DEFAULT, &operator).await;
    if let Some(local) = &fallback
        && result.as_ref().is_err_and(|error| error.has_status(StatusCode::SERVICE_UNAVAILABLE))
    {
        return Err(revocation::revoke_locally(&admin, local).await);
    }
    let Json(change) = result?;
    let revocation =
        if removes_key { Some(revocation::confirm(&admin, change.revision).await) } else { None };
    Ok(Json(KeyChangeResult { change, revocation }))
}

impl KeyChange {
    /// A change that removes this key.
    pub(super) fn removal(record: &KeyRecord) -> Self {
        let (consumer, name) = (record.consumer.full_name.clone(), short_name(record).to_owned());
        Self { consumer, add: None, end: None, remove: Some(name) }
    }

    /// The key's full name, if this change only removes a key.
    fn removed_key(&self) -> Option<String> {
        let name = self.remove.as_ref().filter(|_| self.add.is_none() && self.end.is_none())?;
        let (namespace, consumer) = self.consumer_name();
        Some(format!("{namespace}/{consumer}/{name}"))
    }

    /// Returns the key to revoke without the leader, if this change only removes a key that this node knows.
    fn local_revocation(&self, admin: &Admin, by: &str) -> Option<LocalRevocation> {
        let (key, active) = (self.removed_key()?, admin.gateway.config.latest());
        let revocation = Revocation {
            hash: active.snapshot.quota.consumers.hash_of(&key)?,
            revision: active.view.revision,
            by: by.to_owned(),
            node: admin.gateway.member.node.member().name.clone(),
            at_ms: clock::unix_ms(),
        };
        let resources = &active.view.resources;
        let is_deletable = self.stored_consumer(resources)?.entry.source == Source::Api
            && self.updated_consumer(resources).is_ok();
        Some(LocalRevocation { key, revocation, is_deletable })
    }

    /// The Consumer's namespace and name.
    fn consumer_name(&self) -> (&str, &str) {
        self.consumer.split_once('/').unwrap_or((DEFAULT_NAMESPACE, &self.consumer))
    }

    fn stored_consumer<'r>(&self, resources: &'r ResourceMap) -> Option<&'r StoredResource> {
        let (namespace, name) = self.consumer_name();
        let is_match =
            |key: &ResourceKey| key.kind == "Consumer" && key.namespace == namespace && key.name == name;
        resources.iter().find(|(key, _)| is_match(key)).map(|(_, stored)| &**stored)
    }

    /// Returns the Consumer with this change applied.
    pub(super) fn updated_consumer(&self, resources: &ResourceMap) -> Result<ResourceSource, ApiError> {
        let (namespace, name) = self.consumer_name();
        let stored = self.stored_consumer(resources).map(|stored| &stored.entry.written);
        let mut object = match stored {
            Some(written) => written
                .to_raw_json()
                .ok_or_else(|| ApiError::unprocessable("the stored Consumer is invalid"))?,
            None if self.add.is_some() && self.end.is_none() => json!({
                "apiVersion": "tollgate.dev/v1alpha1", "kind": "Consumer",
                "metadata": {"namespace": namespace, "name": name}, "spec": {},
            }),
            None => return Err(ApiError::unprocessable(format!("there is no Consumer {namespace}/{name}"))),
        };
        if object["spec"]["apiKeys"].is_null() {
            object["spec"]["apiKeys"] = json!([]);
        }
        let keys = object["spec"]["apiKeys"]
            .as_array_mut()
            .ok_or_else(|| ApiError::unprocessable("spec.apiKeys is not a list"))?;
        self.edit(keys)?;
        let text = object.to_string();
        Ok(stored.map_or_else(|| ResourceSource::plain("api", &text), |stored| stored.with_text(&text)))
    }

    fn edit(&self, keys: &mut Vec<Value>) -> Result<(), ApiError> {
        let missing = |name: &str| ApiError::unprocessable(format!("{} has no key {name}", self.consumer));
        if let Some(mut add) = self.add.clone() {
            let like = add.as_object_mut().and_then(|fields| fields.remove("like"));
            if let Some(like) = like.and_then(|like| keys.iter().find(|key| key["name"] == like))
                && !like["limitedTo"].is_null()
            {
                add["limitedTo"] = like["limitedTo"].clone();
            }
            if keys.iter().any(|key| key["name"] == add["name"]) {
                let message = format!("{} already has a key with that name", self.consumer);
                return Err(ApiError::unprocessable(message));
            }
            keys.push(add);
        }
        if let Some(KeyExpiry { name, not_after }) = &self.end {
            let key = keys.iter_mut().find(|key| key["name"] == **name).ok_or_else(|| missing(name))?;
            key["notAfter"] = json!(not_after);
        }
        if let Some(name) = &self.remove {
            let at = keys.iter().position(|key| key["name"] == **name).ok_or_else(|| missing(name))?;
            keys.remove(at);
        }
        Ok(())
    }
}
