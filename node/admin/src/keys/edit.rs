//! Computes the resources that a key change writes. This module does no I/O.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::{Map, Value, json};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::{ResourceMap, Source, StoredResource};
use tollgate_config::revoked_keys;
use tollgate_crds::{ResourceName, ResourceSource, Role, Snapshot};
use tollgate_identity::person;
use tollgate_ratelimit::selector::matches;

use super::target::{Target, is_bound_to, own_consumer};
use super::{AddedKey, KeyChange, KeyExpiry};
use crate::principal::{Principal, max_expiry};
use crate::reply::ApiError;
use crate::tokens::bounded_expiry;

/// The fields of a new key that callers other than admins may set. A `secretRef` would read a Secret.
const SELF_SERVICE_FIELDS: [&str; 5] = ["name", "hash", "notAfter", "limitedTo", "like"];
/// Bounds the replicated state that one team admin can create.
const MAX_CONSUMERS_PER_TEAM: usize = 1_000;

struct Editor<'a> {
    principal: &'a Principal,
    resources: &'a ResourceMap,
    snapshot: &'a Snapshot,
    target: Target,
}

/// The resources before the change, and their snapshot.
#[derive(Clone, Copy)]
pub(crate) struct Current<'a> {
    pub(crate) resources: &'a ResourceMap,
    pub(crate) snapshot: &'a Snapshot,
}

/// Returns the resources to apply, and the key that they add. A default name is none of `used_names`.
pub(super) fn apply(
    request: &KeyChange,
    principal: &Principal,
    used_names: &BTreeSet<String>,
    Current { resources, snapshot }: Current<'_>,
) -> Result<(Vec<ResourceSource>, Option<AddedKey>), ApiError> {
    let editor =
        Editor { principal, resources, snapshot, target: Target::find(request, principal, snapshot)? };
    let stored = editor.stored(&editor.target.name);
    let manifest = stored
        .and_then(|stored| ConsumerManifest::read(stored.written.as_deref().filter(|_| stored.is_valid())?));
    let revocation = request.remove.as_ref().and_then(|name| editor.revocation(name, manifest.as_ref()));
    let is_editable = manifest.is_some() && stored.is_some_and(|stored| stored.entry.source == Source::Api);
    if let Some(secret) =
        revocation.clone().filter(|_| !is_editable && request.add.is_none() && request.end.is_none())
    {
        return Ok((vec![secret], None));
    }
    let mut manifest = match (manifest, stored) {
        (Some(manifest), _) if editor.is_admin() || editor.target.existing.is_some() => manifest,
        (_, Some(_)) => return Err(ApiError::unprocessable("the stored Consumer is invalid")),
        (_, None) if request.add.is_some() && request.end.is_none() => editor.new_consumer()?,
        (_, None) => {
            return Err(ApiError::unprocessable(format!("there is no Consumer {}", editor.target.name)));
        }
    };
    let added = match &request.add {
        Some(key) => {
            editor.check_team(&mut manifest)?;
            Some(editor.add(&mut manifest, key.clone(), used_names)?)
        }
        None => None,
    };
    if let Some(expiry) = &request.end {
        editor.expire(&mut manifest, expiry)?;
    }
    if let Some(name) = &request.remove {
        let at = editor.position(&manifest, name)?;
        manifest.keys.remove(at);
    }
    Ok((revocation.into_iter().chain([manifest.into_source()]).collect(), added))
}

impl Editor<'_> {
    fn is_admin(&self) -> bool {
        self.principal.grant.role == Role::Admin
    }

    /// Whether a team admin is changing a Consumer whose keys may have restrictions that an admin has set.
    fn is_managed_by_admin(&self) -> bool {
        let prefix = self.principal.grant.team.as_deref().map(|team| format!("{}.", person::label(team)));
        let is_self_service = prefix.is_some_and(|prefix| self.target.name.name.starts_with(&prefix));
        !self.is_admin() && self.target.user.is_none() && !is_self_service
    }

    fn stored(&self, ResourceName { namespace, name }: &ResourceName) -> Option<&StoredResource> {
        let (group, kind) = ("tollgate.dev".to_owned(), "Consumer".to_owned());
        self.resources
            .get(&ResourceKey { group, kind, namespace: namespace.clone(), name: name.clone() })
            .map(|stored| &**stored)
    }

    fn position(&self, manifest: &ConsumerManifest, name: &str) -> Result<usize, ApiError> {
        let position = manifest.keys.iter().position(|key| key["name"] == name);
        position.ok_or_else(|| ApiError::unprocessable(format!("{} has no key {name}", self.target.name)))
    }

    /// The resource that keeps a key revoked, if a manifest could declare the key again.
    fn revocation(&self, name: &str, manifest: Option<&ConsumerManifest>) -> Option<ResourceSource> {
        let key = format!("{}/{name}", self.target.name);
        let is_api = self.stored(&self.target.name).is_some_and(|stored| stored.entry.source == Source::Api);
        let is_created = is_api && manifest.is_some_and(|manifest| manifest.created.contains(name));
        self.snapshot
            .quota
            .consumers
            .hash_of(&key)
            .filter(|_| !is_created)
            .map(|hash| revoked_keys::secret(&hash, &key))
    }

    fn new_consumer(&self) -> Result<ConsumerManifest, ApiError> {
        let Target { name, organization, team, user, .. } = &self.target;
        let of_team =
            self.snapshot.quota.consumers.all().filter(|one| one.team == *team && one.user.is_none());
        if !self.is_admin() && user.is_none() && of_team.count() >= MAX_CONSUMERS_PER_TEAM {
            return Err(ApiError::unprocessable(format!(
                "a team admin can create {MAX_CONSUMERS_PER_TEAM} Consumers"
            )));
        }
        if !name
            .name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte))
        {
            return Err(invalid_name("consumer", &name.name));
        }
        let mut manifest = ConsumerManifest::new(&name.namespace, &name.name);
        for (field, value) in [("organization", organization), ("team", team), ("user", user)] {
            if let Some(value) = value {
                manifest.object["spec"][field] = json!(value);
            }
        }
        Ok(manifest)
    }

    /// A new key must not be booked to another team than intended. A Consumer without keys follows its person.
    fn check_team(&self, manifest: &mut ConsumerManifest) -> Result<(), ApiError> {
        let Target { name, existing: Some(existing), team: Some(team), .. } = &self.target else {
            return Ok(());
        };
        if existing.team.as_ref() == Some(team) || is_bound_to(self.principal, self.snapshot, existing) {
            return Ok(());
        }
        if manifest.keys.is_empty() && self.principal.is_user(existing.user.as_deref()) {
            manifest.object["spec"]["team"] = json!(team);
            return Ok(());
        }
        let current =
            existing.team.as_deref().map_or_else(|| "no team".to_owned(), |team| format!("the team {team}"));
        let hint = if self.is_admin() { "change it with `tollgate apply`" } else { "delete its keys first" };
        Err(ApiError::conflict(format!("{name} belongs to {current} and not to {team}; {hint}")))
    }

    fn add(
        &self,
        manifest: &mut ConsumerManifest,
        mut key: Map<String, Value>,
        used_names: &BTreeSet<String>,
    ) -> Result<AddedKey, ApiError> {
        if !self.is_admin() {
            check_self_service(&key)?;
        }
        let like = key.remove("like");
        let like = like.as_ref().and_then(Value::as_str);
        let mut key = Value::from(key);
        if let Some(limits) = like.and_then(|name| manifest.key(name)?.get("limitedTo")) {
            key["limitedTo"] = limits.clone();
        }
        if self.is_managed_by_admin() {
            let old = like.and_then(|name| manifest.key(name)).ok_or_else(|| {
                ApiError::forbidden(format!(
                    "an admin manages {}, so you can only replace or delete its keys",
                    self.target.name
                ))
            })?;
            if let Some(end) = old["notAfter"].as_str() {
                key["notAfter"] = end.into();
            }
        }
        if key["name"].is_null() {
            let stem = like.unwrap_or_default().trim_end_matches(|c: char| c.is_ascii_digit() || c == '-');
            let mut names = (1..=u32::MAX)
                .map(|number| format!("{}-{number}", if stem.is_empty() { "key" } else { stem }));
            key["name"] =
                json!(names.find(|name| !used_names.contains(name) && manifest.key(name).is_none()));
        }
        let name = key["name"].as_str().unwrap_or_default().to_owned();
        if !person::is_label(&name) {
            return Err(invalid_name("name", &name));
        }
        if manifest.key(&name).is_some() {
            return Err(ApiError::unprocessable(format!(
                "{} already has a key with that name",
                self.target.name
            )));
        }
        if !self.is_admin() && self.target.user.is_some() {
            key["notAfter"] = bounded_expiry(key["notAfter"].as_str(), max_expiry(self.snapshot))?.into();
        }
        if !self.is_admin() {
            self.inherit_limits(&mut key)?;
        }
        let not_after = key["notAfter"].as_str().map(str::to_owned);
        manifest.keys.push(key);
        manifest.created.insert(name.clone());
        Ok(AddedKey { consumer: self.target.name.to_string(), name, not_after, key: None })
    }

    /// Limits a key of another Consumer to what the caller's own Consumer may use.
    fn inherit_limits(&self, key: &mut Value) -> Result<(), ApiError> {
        let own = own_consumer(self.principal, self.snapshot).filter(|own| *own != self.target.name);
        let own = own
            .and_then(|own| self.stored(&own))
            .and_then(|stored| stored.good.as_ref().or(stored.written.as_ref()));
        for (field, allowed) in
            own.and_then(|own| own.to_json()["spec"]["limitedTo"].as_object().cloned()).into_iter().flatten()
        {
            let texts = |list: &Value| {
                list.as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str)
                    .map(str::to_owned)
                    .collect::<Vec<_>>()
            };
            let (requested, patterns) = (&mut key["limitedTo"][&field], texts(&allowed));
            if requested.is_null() || *requested == json!([]) {
                *requested = allowed.clone();
            }
            let is_allowed =
                |name: &String| patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, name));
            if requested.as_u64() > allowed.as_u64() || !texts(requested).iter().all(is_allowed) {
                return Err(ApiError::forbidden(format!(
                    "limitedTo.{field} must be within your own: {allowed}"
                )));
            }
        }
        Ok(())
    }

    fn expire(
        &self,
        manifest: &mut ConsumerManifest,
        KeyExpiry { name, not_after }: &KeyExpiry,
    ) -> Result<(), ApiError> {
        let at = self.position(manifest, name)?;
        let time = |text: &str| text.parse::<Timestamp>().ok();
        let requested = time(not_after);
        if !self.is_admin() && requested.is_none() {
            return Err(ApiError::bad_request("end.notAfter: expected an RFC 3339 time"));
        }
        // Only admins can extend a key.
        let current = &mut manifest.keys[at]["notAfter"];
        if self.is_admin() || current.as_str().is_none_or(|current| requested < time(current)) {
            *current = json!(not_after);
        }
        Ok(())
    }
}

fn check_self_service(key: &Map<String, Value>) -> Result<(), ApiError> {
    if let Some(field) = key.keys().find(|field| !SELF_SERVICE_FIELDS.contains(&field.as_str())) {
        return Err(ApiError::forbidden(format!("add.{field}: only admins can set this field")));
    }
    if key.get("limitedTo").is_some_and(|limits| !limits.is_object()) {
        return Err(ApiError::bad_request("add.limitedTo: expected an object"));
    }
    // The Consumer's stored variables would be substituted.
    if json!(key).to_string().contains('$') {
        return Err(ApiError::bad_request("add: expected no `$`"));
    }
    Ok(())
}

fn invalid_name(field: &str, name: &str) -> ApiError {
    ApiError::unprocessable(format!(
        "{field}: expected a name of lowercase letters, digits and `-`, got `{name}`"
    ))
}
