//! Computes the resources that a key change writes. This module does no I/O. A key is *created* if it was added through
//! this API, and *declared* if a manifest lists it. A change can add a key, end one (set its expiry) and remove one, in
//! this order. A created key has an *origin*, which records who added it.
//!
//! *Self-service* means that people other than admins can add keys. A *service Consumer* has a team but no user. A
//! key's `limitedTo` restricts what it may call. Removing a key can write two more resources besides the Consumer:
//!
//! - A *revocation* keeps a declared key disabled, even if its manifest is applied again.
//! - A *deletion record* stops the holder of a created key from adding the same key again.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::{Map, Value, json};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::keys::{AddedKey, KeyChange, KeyExpiry};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::created_keys::{ConsumerManifest, KeyOrigin};
use tollgate_config::entry::{ResourceMap, Source, StoredResource};
use tollgate_config::records::Record;
use tollgate_config::revoked_keys;
use tollgate_crds::{ResourceName, ResourceSource, Role, Snapshot};
use tollgate_identity::person;
use tollgate_runtime::clock;

use super::inheritance::Creator;
use super::replacement::Replacement;
use super::successors;
use super::target::{Target, is_bound_to, own_consumer};
use crate::principal::{Principal, has_self_service};
use crate::tokens::bounded_expiry;

/// The fields of a new key that callers other than admins may set. A `secretRef` would read a Secret.
const SELF_SERVICE_FIELDS: [&str; 5] = ["name", "hash", "notAfter", "limitedTo", "like"];
/// The annotation on a Consumer that a team admin has created. Its value is the team's name, converted to a label.
const MANAGED_BY_TEAM: &str = "tollgate.dev/managed-by-team";
/// Bounds the replicated state that one team admin can create.
const MAX_CONSUMERS_PER_TEAM: usize = 1_000;

/// Changes the keys of one Consumer, within the caller's rights.
struct Editor<'a> {
    principal: &'a Principal,
    resources: &'a ResourceMap,
    snapshot: &'a Snapshot,
    /// The Consumer to change: its name, its current version if it exists, and the owner that the request intends.
    target: Target,
}

/// The resources before the change, and their snapshot.
#[derive(Clone, Copy)]
pub(crate) struct Current<'a> {
    pub(crate) resources: &'a ResourceMap,
    pub(crate) snapshot: &'a Snapshot,
}

/// What a key change does, apart from the resources that it writes.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) added: Option<AddedKey>,
    pub(super) warnings: Vec<String>,
}

/// Returns the resources that carry out a key change. It stores nothing. A generated key name avoids `used_names`.
pub(super) fn apply(
    request: &KeyChange,
    principal: &Principal,
    used_names: &BTreeSet<String>,
    Current { resources, snapshot }: Current<'_>,
) -> Result<(Vec<ResourceSource>, Outcome), ApiError> {
    let editor =
        Editor { principal, resources, snapshot, target: Target::find(request, principal, snapshot)? };
    // `manifest` is the Consumer's stored manifest in editable form. It is `None` if that is missing or invalid.
    let stored = editor.stored(&editor.target.name);
    let valid = stored.filter(|stored| stored.is_valid());
    let manifest = valid.and_then(|stored| ConsumerManifest::read(stored.written.as_deref()?));

    // A Consumer from a file or from Kubernetes cannot be edited here. To remove one of its keys, it is enough to write
    // the revocation, which is a Secret.
    let revocation = request.remove.as_ref().and_then(|name| editor.revocation(name, manifest.as_ref()));
    let is_editable = manifest.is_some() && stored.is_some_and(|stored| stored.entry.source == Source::Api);
    let only_removes = request.add.is_none() && request.end.is_none();
    if !is_editable
        && only_removes
        && let Some(secret) = revocation
    {
        return Ok((vec![secret], Outcome::default()));
    }

    // `target.existing` is `None` for a stored Consumer that is not in the compiled snapshot, and only an admin may
    // edit such a Consumer. Adding a key creates a missing Consumer.
    let may_edit = editor.is_admin() || editor.target.existing.is_some();
    let may_create = request.add.is_some() && request.end.is_none();
    let mut manifest = match manifest {
        Some(manifest) if may_edit => manifest,
        _ if stored.is_some() => return Err(ApiError::unprocessable("the stored Consumer is invalid")),
        _ if may_create => editor.new_consumer()?,
        _ => return Err(ApiError::unprocessable(format!("there is no Consumer {}", editor.target.name))),
    };

    let added = match &request.add {
        Some(key) => {
            editor.check_or_move_team(&mut manifest)?;
            Some(editor.add(&mut manifest, key.clone(), request, used_names)?)
        }
        None => None,
    };
    let replaced = successors::replaced_key(request);
    if let (Some(old), Some(new)) = (replaced, &added) {
        successors::prune(&mut manifest, &editor.target.name, resources);
        successors::record(&mut manifest, old, &new.name)?;
    }
    if let Some(expiry) = &request.end {
        editor.expire(&mut manifest, expiry, replaced)?;
    }

    let deletion = request.remove.as_ref().and_then(|name| editor.deletion_record(&manifest, name));
    if let Some(name) = &request.remove {
        let at = editor.position(&manifest, name)?;
        manifest.keys.remove(at);
    }
    let sources = revocation.into_iter().chain(deletion).chain([manifest.into_source()]).collect();
    Ok((sources, Outcome { added, warnings: editor.target.warnings }))
}

impl Editor<'_> {
    fn is_admin(&self) -> bool {
        self.principal.grant.role == Role::Admin
    }

    /// Whether this is the Consumer that the caller's own model requests are booked to.
    fn is_own(&self) -> bool {
        own_consumer(self.principal, self.snapshot).is_some_and(|own| own == self.target.name)
    }

    /// Whether the Consumer is under an admin's control. The caller may then only replace its keys, because an
    /// additional key would escape the restrictions that the admin put on the existing ones.
    ///
    /// It is false for an admin, for the caller's own Consumer, and for a service Consumer that the caller's team
    /// created.
    fn is_managed_by_admin(&self, manifest: &ConsumerManifest) -> bool {
        let Some(existing) = &self.target.existing else { return false };
        if self.is_admin() || self.is_own() {
            return false;
        }

        let Some(team) = self.principal.grant.team.as_deref().map(person::label) else { return true };
        // A Consumer from an earlier release has the identity 0 and lacks the annotation. It counts as the team's if
        // its name has the team's prefix and all its keys were created through this API.
        let is_old_service = existing.identity == 0
            && existing.name.name.starts_with(&format!("{team}."))
            && manifest.keys.len() == manifest.created.len();
        let is_of_team =
            is_old_service || manifest.object["metadata"]["annotations"][MANAGED_BY_TEAM] == team;
        existing.user.is_some() || !is_of_team
    }

    /// Whether the caller owns the key. The owner is the Consumer's user, or for a service Consumer, the key's creator.
    fn owns(&self, manifest: &ConsumerManifest, name: &str) -> bool {
        let creator = manifest.origins.get(name).and_then(|origin| origin.by.as_deref());
        let user = self.target.existing.as_ref().and_then(|existing| existing.user.as_deref());
        self.principal.is_user(user.or(creator))
    }

    /// The deletion record for a created key. None is needed in two cases: without self-service, because only admins
    /// can then add keys, and if owners delete their own key, unless somebody else had ended it.
    fn deletion_record(&self, manifest: &ConsumerManifest, name: &str) -> Option<ResourceSource> {
        let is_ended = manifest.origins.get(name).is_some_and(|origin| origin.is_ended);
        let is_created = manifest.created.contains(name);
        let is_voluntary = self.owns(manifest, name) && !is_ended;
        let needs_record = is_created && has_self_service(self.snapshot) && !is_voluntary;
        if !needs_record {
            return None;
        }
        let key = format!("{}/{name}", self.target.name);
        Some(Record::DeletedKey.manifest(&self.snapshot.consumers.hash_of(&key)?, &json!({"key": key})))
    }

    fn stored(&self, ResourceName { namespace, name }: &ResourceName) -> Option<&StoredResource> {
        let group = "tollgate.dev".to_owned();
        let kind = "Consumer".to_owned();
        self.resources
            .get(&ResourceKey { group, kind, namespace: namespace.clone(), name: name.clone() })
            .map(|stored| &**stored)
    }

    fn position(&self, manifest: &ConsumerManifest, name: &str) -> Result<usize, ApiError> {
        let position = manifest.keys.iter().position(|key| key["name"] == name);
        position.ok_or_else(|| ApiError::unprocessable(format!("{} has no key {name}", self.target.name)))
    }

    /// The revocation for a declared key. Returns `None` for a created key, which no manifest can bring back, and for
    /// an unknown key.
    fn revocation(&self, name: &str, manifest: Option<&ConsumerManifest>) -> Option<ResourceSource> {
        let key = format!("{}/{name}", self.target.name);
        let is_api = self.stored(&self.target.name).is_some_and(|stored| stored.entry.source == Source::Api);
        let is_created = is_api && manifest.is_some_and(|manifest| manifest.created.contains(name));
        if is_created {
            return None;
        }
        let hash = self.snapshot.consumers.hash_of(&key)?;
        Some(revoked_keys::secret(&hash, &key))
    }

    /// Builds the manifest of a Consumer that does not exist yet.
    fn new_consumer(&self) -> Result<ConsumerManifest, ApiError> {
        let Target { name, organization, team, user, .. } = &self.target;
        let of_team = self.snapshot.consumers.all().filter(|one| one.team == *team && one.user.is_none());
        if !self.is_admin() && user.is_none() && of_team.count() >= MAX_CONSUMERS_PER_TEAM {
            return Err(ApiError::unprocessable(format!(
                "a team admin can create {MAX_CONSUMERS_PER_TEAM} Consumers"
            )));
        }

        let is_allowed =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
        if !name.name.bytes().all(is_allowed) {
            return Err(invalid_name("consumer", &name.name));
        }

        let mut manifest = ConsumerManifest::new(&name.namespace, &name.name);
        for (field, value) in [("organization", organization), ("team", team), ("user", user)] {
            if let Some(value) = value {
                manifest.object["spec"][field] = json!(value);
            }
        }
        if !self.is_admin() && user.is_none() {
            manifest.annotate(MANAGED_BY_TEAM, team.as_deref().map(person::label).unwrap_or_default());
        }
        Ok(manifest)
    }

    /// Fails if the Consumer belongs to another team than the one that the new key is meant for. If it is the caller's
    /// own Consumer and has no keys, it is moved to that team instead.
    fn check_or_move_team(&self, manifest: &mut ConsumerManifest) -> Result<(), ApiError> {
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

    /// Adds a key to the manifest. `key` has the fields of a key in a manifest. It may also have `like`: the name of a
    /// key that it replaces, and whose `limitedTo` it copies.
    fn add(
        &self,
        manifest: &mut ConsumerManifest,
        mut key: Map<String, Value>,
        request: &KeyChange,
        used_names: &BTreeSet<String>,
    ) -> Result<AddedKey, ApiError> {
        if !self.is_admin() {
            check_self_service(&key, self.resources)?;
        }

        let like = key.remove("like");
        let like = like.as_ref().and_then(Value::as_str);
        let mut key = Value::from(key);
        if let Some(limits) = like.and_then(|name| manifest.key(name)?.get("limitedTo")) {
            key["limitedTo"] = limits.clone();
        }

        if key["name"].is_null() {
            key["name"] = json!(unused_name(like, manifest, used_names));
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

        let mut origin = self.origin();
        if !self.is_admin() {
            // The expiry of the replaced key, which the new one must not outlast.
            let mut old_end = None;
            if self.is_managed_by_admin(manifest) {
                let replacement =
                    Replacement { consumer: &self.target.name, manifest, snapshot: self.snapshot };
                old_end = replacement.check(like, request)?;
                origin.replaces = like.map(str::to_owned);
            }
            self.bound_lifetime(&mut key, old_end)?;
            let creator = Creator {
                own: own_consumer(self.principal, self.snapshot),
                user: self.principal.grant.user.as_deref().filter(|_| !self.is_managed_by_admin(manifest)),
                resources: self.resources,
                snapshot: self.snapshot,
            };
            creator.restrict(&mut key, &self.target, manifest)?;
        }

        let not_after = key["notAfter"].as_str().map(str::to_owned);
        manifest.keys.push(key);
        manifest.created.insert(name.clone());
        manifest.origins.insert(name.clone(), origin);
        Ok(AddedKey { consumer: self.target.name.to_string(), name, not_after, key: None })
    }

    /// Records who creates a key. `by` is left empty if that is the Consumer's own user. `is_personal` marks a creator
    /// who is not the Consumer's `user`, but whose own requests are booked to it, because its `jwt` names them.
    fn origin(&self) -> KeyOrigin {
        let user = self.target.existing.as_ref().map_or(&self.target.user, |existing| &existing.user);
        let by =
            self.principal.responsible_user().filter(|by| Some(*by) != user.as_deref()).map(str::to_owned);
        KeyOrigin { is_personal: by.is_some() && self.is_own(), by, ..KeyOrigin::default() }
    }

    /// Sets the expiry of a key that a non-admin adds. It is no later than `old_end`, the expiry of the key that it
    /// replaces.
    fn bound_lifetime(&self, key: &mut Value, old_end: Option<Timestamp>) -> Result<(), ApiError> {
        // A person's key also has a maximum lifetime. A service key is bounded only by the key that it replaces.
        if self.target.user.is_some() {
            let mut max = self.principal.max_expiry(self.snapshot).min(old_end.unwrap_or(Timestamp::MAX));
            // Keys stop working when their Consumer's user has not signed in for `confirmWithin`. If `is_personal` is
            // set, the caller is not that user and their sign-ins do not count, so the key expires after that period.
            let confirm_within = self.snapshot.sign_in.as_ref().and_then(|sign_in| sign_in.confirm_within);
            if let Some(period) = confirm_within
                && self.origin().is_personal
            {
                max = max.min(clock::now() + period);
            }
            key["notAfter"] = bounded_expiry(key["notAfter"].as_str(), max)?.into();
        } else if let Some(end) = old_end {
            key["notAfter"] = end.to_string().into();
        }

        Ok(())
    }

    /// Sets the expiry of a key. `replaced` is the key that the same change replaces.
    fn expire(
        &self,
        manifest: &mut ConsumerManifest,
        KeyExpiry { name, not_after }: &KeyExpiry,
        replaced: Option<&str>,
    ) -> Result<(), ApiError> {
        let at = self.position(manifest, name)?;
        let parse_time = |text: &str| text.parse::<Timestamp>().ok();
        let requested = parse_time(not_after);
        if !self.is_admin() && requested.is_none() {
            return Err(ApiError::bad_request("end.notAfter: expected an RFC 3339 time"));
        }

        // Only admins can extend a key, and not by replacing it. Otherwise a time after the current expiry is ignored.
        let may_extend = self.is_admin() && replaced != Some(name);
        let current = &mut manifest.keys[at]["notAfter"];
        if may_extend || current.as_str().is_none_or(|current| requested < parse_time(current)) {
            *current = json!(not_after);
            // Remember that somebody other than the owner has ended the key. `deletion_record` reads this.
            if manifest.created.contains(name)
                && !self.owns(manifest, name)
                && has_self_service(self.snapshot)
            {
                manifest.origins.entry(name.clone()).or_default().is_ended = true;
            }
        }
        Ok(())
    }
}

/// The first free name of the form `key-1`. A key that replaces `ci-2` gets a name such as `ci-3`.
fn unused_name(
    like: Option<&str>,
    manifest: &ConsumerManifest,
    used_names: &BTreeSet<String>,
) -> Option<String> {
    let stem = like.unwrap_or_default().trim_end_matches(|c: char| c.is_ascii_digit() || c == '-');
    let stem = if stem.is_empty() { "key" } else { stem };
    let mut names = (1..=u32::MAX).map(|number| format!("{stem}-{number}"));
    names.find(|name| {
        !used_names.contains(name) && manifest.key(name).is_none() && !manifest.successors.mentions(name)
    })
}

/// Checks a new key of a caller who is not an admin.
fn check_self_service(key: &Map<String, Value>, resources: &ResourceMap) -> Result<(), ApiError> {
    let hash = key.get("hash").and_then(Value::as_str);
    if hash.is_some_and(|hash| revoked_keys::was_withdrawn(resources, hash)) {
        return Err(ApiError::forbidden("add.hash: this key was revoked; create a new one"));
    }
    if let Some(field) = key.keys().find(|field| !SELF_SERVICE_FIELDS.contains(&field.as_str())) {
        return Err(ApiError::forbidden(format!("add.{field}: only admins can set this field")));
    }
    if key.get("limitedTo").is_some_and(|limits| !limits.is_object()) {
        return Err(ApiError::bad_request("add.limitedTo: expected an object"));
    }
    // A `${NAME}` in the key would be replaced by a variable stored with the Consumer, which may be secret.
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
