//! Gives a key its limits, its metadata and its suspension.
//!
//! A limit is *imposed* on a caller if a higher role has set it. The caller can only lower it, and cannot get around it
//! with a new key.

use serde_json::{Map, Value, json};
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::keys::KeyExpiry;
use tollgate_admin_types::limits::LimitsChange;
use tollgate_config::created_keys::{ConsumerManifest, KeyOrigin};
use tollgate_crds::{Role, Successor};

use super::Editor;
use crate::forms::Written;
use crate::keys::inheritance;
use crate::limit_budgets::{Current, LimitHolder};
use crate::names;

const MAX_ID_CHARS: usize = 256;
const MAX_METADATA_BYTES: usize = 4 << 10;

/// What to set on a key.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) id: Patch<String>,
    pub(crate) limits: LimitsChange,
    /// In RFC 3339.
    pub(crate) not_after: Patch<String>,
    pub(crate) metadata: Patch<Map<String, Value>>,
    pub(crate) is_suspended: Option<bool>,
    /// See [`KeyOrigin::budget_duration`].
    pub(crate) budget_duration: Patch<String>,
}

impl Settings {
    /// Whether an older node would reject the resources that they lead to.
    pub(crate) fn needs_upgrade(&self) -> bool {
        self.id.value().is_some()
            || self.metadata.value().is_some()
            || self.is_suspended == Some(true)
            || self.sets_budgets()
    }

    fn sets_budgets(&self) -> bool {
        let LimitsChange { budget, requests_per_minute, tokens_per_minute, .. } = &self.limits;
        budget.value().is_some() || requests_per_minute.value().or(tokens_per_minute.value()).is_some()
    }

    /// Changes the `limitedTo` of a key, or of a Consumer's `spec`.
    pub(crate) fn restrict(&self, key: &mut Value) -> Result<(), ApiError> {
        let models = self.limits.models.try_map(|typed| {
            let models: Vec<String> = typed.iter().map(|model| names::clean(model)).collect();
            if models.iter().any(|model| model.is_empty() || model.contains('$')) {
                return Err(ApiError::bad_request(
                    "models: expected names that are not empty, and have no `$`",
                ));
            }
            Ok(json!(models))
        })?;
        if self.limits.concurrent_requests == Patch::Set(0) {
            return Err(ApiError::bad_request(
                "concurrent_requests: expected at least 1, or null for no limit",
            ));
        }
        let concurrency = self.limits.concurrent_requests.try_map(|max| Ok::<_, ApiError>(json!(max)))?;

        let mut limits = key.get("limitedTo").cloned().unwrap_or_else(|| json!({}));
        patch(&mut limits, "models", models);
        patch(&mut limits, "requestsAtOnce", concurrency);
        patch(key, "limitedTo", if limits == json!({}) { Patch::Remove } else { Patch::Set(limits) });
        Ok(())
    }
}

impl Editor<'_> {
    /// Applies all settings but the Budgets to an existing key.
    pub(super) fn update(
        &self,
        manifest: &mut ConsumerManifest,
        name: &str,
        settings: &Settings,
    ) -> Result<(), ApiError> {
        let at = self.position(manifest, name)?;
        let before = manifest.keys[at].clone();
        settings.restrict(&mut manifest.keys[at])?;
        if !self.is_admin()
            && !inheritance::is_within(&manifest.keys[at], &before, &self.target.name.namespace)
        {
            return Err(not_raisable("you can only narrow a key's models and concurrency; ask an admin"));
        }

        match &settings.not_after {
            Patch::Keep => {}
            Patch::Remove if self.is_admin() => patch(&mut manifest.keys[at], "notAfter", Patch::Remove),
            Patch::Remove => return Err(not_raisable("only an admin can extend a key")),
            Patch::Set(not_after) => {
                self.expire(
                    manifest,
                    &KeyExpiry { name: name.to_owned(), not_after: not_after.clone() },
                    None,
                )?;
                if manifest.keys[at]["notAfter"] != *not_after {
                    return Err(not_raisable("only an admin can extend a key"));
                }
            }
        }
        self.describe(manifest, name, settings)
    }

    /// Sets a key's ID, metadata and suspension.
    pub(super) fn describe(
        &self,
        manifest: &mut ConsumerManifest,
        name: &str,
        settings: &Settings,
    ) -> Result<(), ApiError> {
        let id = settings.id.try_map(|id| {
            if self.principal.grant.role == Role::Member {
                return Err(ApiError::forbidden("id: only admins and team admins can give a key an ID"));
            }
            Ok(manifest.literal(json!(id)))
        })?;
        let metadata = settings
            .metadata
            .try_map(|metadata| check_metadata(metadata).map(|()| manifest.literal(json!(metadata))))?;
        let at = self.position(manifest, name)?;
        patch(&mut manifest.keys[at], "id", id);
        patch(&mut manifest.keys[at], "metadata", metadata);
        if !settings.budget_duration.is_keep() {
            let origin = manifest.origins.entry(name.to_owned()).or_default();
            origin.budget_duration = settings.budget_duration.clone().applied_to(None);
        }
        match settings.is_suspended {
            Some(true) => self.suspend(manifest, name, at),
            Some(false) => self.resume(manifest, name, at)?,
            None => {}
        }
        Ok(())
    }

    fn suspend(&self, manifest: &mut ConsumerManifest, name: &str, at: usize) {
        let role = self.principal.grant.role;
        let by = suspended_by(manifest, name).map_or(role, |earlier| earlier.max(role));
        let is_imposed = !self.owns(manifest, name) && crate::principal::has_self_service(self.snapshot);
        manifest.keys[at]["suspended"] = true.into();
        let origin = manifest.origins.entry(name.to_owned()).or_default();
        origin.suspended_by = Some(by).filter(|by| *by != Role::Admin);
        origin.is_ended |= is_imposed;
    }

    fn resume(&self, manifest: &mut ConsumerManifest, name: &str, at: usize) -> Result<(), ApiError> {
        let Some(by) = suspended_by(manifest, name) else { return Ok(()) };
        if by > self.principal.grant.role {
            return Err(not_raisable(&format!(
                "the role {by} has suspended this key, so you cannot resume it"
            )));
        }
        patch(&mut manifest.keys[at], "suspended", Patch::Remove);
        manifest.origins.entry(name.to_owned()).or_default().suspended_by = None;
        Ok(())
    }

    /// Writes a key's budget and rates. Returns a warning if its holder has another way in.
    pub(super) fn set_budgets(
        &self,
        manifest: &ConsumerManifest,
        name: &str,
        settings: &Settings,
        written: &mut Written,
    ) -> Result<Option<String>, ApiError> {
        let current = Current { resources: self.resources, snapshot: self.snapshot };
        let holder = LimitHolder::key(&self.target.name, manifest.successors.bucket_name(name));
        holder.set(&settings.limits, self.principal.grant.role, current, written)?;

        let user = manifest.object["spec"]["user"].as_str();
        let can_sign_in = user.is_some() && self.snapshot.sign_in.is_some() && !self.principal.is_user(user);
        Ok((can_sign_in && settings.sets_budgets()).then(|| {
            "the key's limits do not cover the tokens that its user gets by signing in; `tollgate budget set --user` does"
                .to_owned()
        }))
    }

    /// Returns a warning if an admin's new key gets the limits that an earlier key with its name has left behind.
    pub(super) fn warn_of_earlier_limits(&self, manifest: &ConsumerManifest, name: &str) -> Option<String> {
        let is_first = self.is_admin() && manifest.successors.bucket_name(name) == name;
        let holder = LimitHolder::key(&self.target.name, name);
        let names: Vec<String> =
            holder.all(self.resources).filter(|_| is_first).map(|key| key.name.clone()).collect();
        (!names.is_empty()).then(|| {
            format!("the key continues the Budgets of an earlier key with its name: {}", names.join(", "))
        })
    }

    /// If limits are imposed on a key of this Consumer, even a deleted one, makes the new key `name` share them. Returns
    /// a warning then.
    pub(super) fn join_imposed_limits(
        &self,
        manifest: &mut ConsumerManifest,
        name: &str,
    ) -> Result<Option<String>, ApiError> {
        if self.is_admin() {
            return Ok(None);
        }
        let mut holders = LimitHolder::keys_of(&self.target.name, self.resources).into_iter();
        let imposed =
            holders.find(|(_, holder)| holder.is_imposed_on(self.principal.grant.role, self.resources));
        let Some((bucket, _)) = imposed else { return Ok(None) };

        let is_sharing = |key: &&Value| {
            let other = key["name"].as_str().unwrap_or_default();
            other != name && manifest.successors.bucket_name(other) == bucket
        };
        if let Some(earlier) = manifest.keys.iter().rfind(is_sharing).cloned() {
            let at = self.position(manifest, name)?;
            inheritance::inherit(&mut manifest.keys[at], &earlier, &self.target.name.namespace)?;
        }
        manifest.successors.0.retain(|successor| successor.key != name);
        if name != bucket {
            manifest.successors.0.push(Successor { key: name.to_owned(), bucket: bucket.clone() });
        }
        Ok(Some(format!("the key shares the limits that an admin has set for the key {bucket}")))
    }
}

/// Gives the replacement of the key `old` that key's ID, metadata and suspension.
pub(super) fn carry_over(manifest: &ConsumerManifest, old: &str, key: &mut Value, origin: &mut KeyOrigin) {
    for field in ["id", "metadata", "suspended"] {
        if let Some(value) = manifest.key(old).and_then(|old| old.get(field)) {
            key[field] = value.clone();
        }
    }
    // A key without an ID does not pass its expiry on, as in the releases that had no IDs.
    let expiry = manifest.key(old).and_then(|old| old.get("notAfter"));
    if let Some(expiry) = expiry.filter(|_| !key["id"].is_null() && key["notAfter"].is_null()) {
        key["notAfter"] = expiry.clone();
    }
    if let Some(earlier) = manifest.origins.get(old) {
        origin.suspended_by = earlier.suspended_by;
        origin.budget_duration.clone_from(&earlier.budget_duration);
        origin.is_ended = earlier.is_ended && key["suspended"] == true;
    }
}

/// Reads a key's ID as it was typed or pasted.
pub(crate) fn read_id(text: &str) -> Result<String, ApiError> {
    let id = names::clean(text);
    if !(1..=MAX_ID_CHARS).contains(&id.chars().count()) || id.contains(char::is_control) {
        let message = format!("id: expected 1 to {MAX_ID_CHARS} characters, without control characters");
        return Err(ApiError::bad_request(message).with_code(ErrorCode::InvalidName));
    }
    Ok(id)
}

pub(crate) fn check_metadata(metadata: &Map<String, Value>) -> Result<(), ApiError> {
    if json!(metadata).to_string().len() > MAX_METADATA_BYTES {
        return Err(ApiError::bad_request(format!("metadata: expected at most {MAX_METADATA_BYTES} bytes")));
    }
    Ok(())
}

pub(crate) fn upgrade_needed() -> ApiError {
    ApiError::conflict("nothing was changed: a key with such a name or settings needs data format 10; upgrade all nodes first")
        .with_code(ErrorCode::UpgradeNeeded)
}

/// The role that has suspended a key, if it is suspended.
fn suspended_by(manifest: &ConsumerManifest, name: &str) -> Option<Role> {
    let by = manifest.origins.get(name).and_then(|origin| origin.suspended_by);
    (manifest.key(name)?["suspended"] == true).then(|| by.unwrap_or(Role::Admin))
}

fn not_raisable(message: &str) -> ApiError {
    ApiError::forbidden(message).with_code(ErrorCode::LimitNotRaisable)
}

/// Changes a field of a manifest. An empty list counts as no value.
fn patch(parent: &mut Value, field: &str, change: Patch<Value>) {
    match change {
        Patch::Keep => {}
        Patch::Set(value) if value != json!([]) => parent[field] = value,
        Patch::Set(_) | Patch::Remove => drop(parent.as_object_mut().and_then(|fields| fields.remove(field))),
    }
}
