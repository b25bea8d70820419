//! Adds a key to a Consumer, and creates the Consumer if it is missing.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::{Map, Value, json};
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::keys::{AddedKey, KeyChange};
use tollgate_config::created_keys::{ConsumerManifest, KeyOrigin};
use tollgate_config::entry::ResourceMap;
use tollgate_config::revoked_keys;
use tollgate_identity::consumer::is_key_name;
use tollgate_identity::person;
use tollgate_runtime::clock;

use super::settings::{self, upgrade_needed};
use super::{Context, Editor, KeyEdit};
use crate::keys::inheritance::Creator;
use crate::keys::removal::{ENDS_WITH_KEYS, MANAGED_BY_TEAM};
use crate::keys::replacement::Replacement;
use crate::keys::successors;
use crate::keys::target::{Target, is_bound_to, own_consumer};
use crate::tokens::bounded_expiry;

/// The fields of a new key that callers other than admins may set. A `secretRef` would read a Secret.
const SELF_SERVICE_FIELDS: [&str; 5] = ["name", "hash", "notAfter", "limitedTo", "like"];
/// Bounds the replicated state that one team admin can create.
const MAX_CONSUMERS_PER_TEAM: usize = 1_000;
/// Leaves room for a number in a key's name.
const MAX_STEM_BYTES: usize = 56;

impl Editor<'_> {
    /// The full name of the key that already has the ID of the key to add. An ID is unique within a team, so that
    /// one team learns nothing about another's.
    pub(super) fn find_repeated(&self, edit: &KeyEdit) -> Result<Option<String>, ApiError> {
        let Some(id) = edit.settings.id.value().filter(|_| edit.change.add.is_some()) else {
            return Ok(None);
        };
        let with_id = || self.snapshot.consumers.keys_with_id(id);
        let own = with_id().filter(|key| key.consumer.name == self.target.name);
        if let Some(newest) = own.max_by_key(|key| key.generation()) {
            if self.target.team() != newest.consumer.team.as_ref() {
                return Err(id_taken(&newest.key));
            }
            return Ok(Some(newest.key.to_string()));
        }
        let in_team = with_id().find(|key| key.consumer.team.as_ref() == self.target.team());
        in_team.map_or(Ok(None), |other| Err(id_taken(&other.key)))
    }

    /// Builds the manifest of a Consumer that does not exist yet.
    pub(super) fn new_consumer(&self, edit: &KeyEdit) -> Result<ConsumerManifest, ApiError> {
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
            return Err(invalid_name("consumer", &name.name, "lowercase letters, digits, `-` and `.`"));
        }

        let mut manifest = ConsumerManifest::new(&name.namespace, &name.name);
        for (field, value) in [("organization", organization), ("team", team), ("user", user)] {
            if let Some(value) = value {
                manifest.object["spec"][field] = json!(value);
            }
        }
        if !self.is_admin() && user.is_none() {
            manifest.annotate(MANAGED_BY_TEAM, team.as_deref().map_or_default(person::label));
        }
        if edit.consumer_ends_with_keys {
            manifest.annotate(ENDS_WITH_KEYS, "true".to_owned());
        }
        Ok(manifest)
    }

    /// Fails if the Consumer belongs to another team than the one that the new key is meant for. If it is the caller's
    /// own Consumer and has no keys, it is moved to that team instead.
    pub(super) fn check_or_move_team(&self, manifest: &mut ConsumerManifest) -> Result<(), ApiError> {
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
    pub(super) fn add(
        &self,
        manifest: &mut ConsumerManifest,
        mut key: Map<String, Value>,
        request: &KeyChange,
        Context { used_names, has_key_settings, .. }: &Context<'_>,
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
        if !is_key_name(&name) {
            return Err(invalid_name("name", &name, "at most 63 letters, digits, `-` and `_`"));
        }
        if !has_key_settings && !person::is_label(&name) {
            return Err(upgrade_needed());
        }
        if manifest.key(&name).is_some() {
            return Err(ApiError::unprocessable(format!(
                "{} already has a key with that name",
                self.target.name
            ))
            .with_code(ErrorCode::AlreadyExists));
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

        if let Some(old) = successors::replaced_key(request) {
            settings::carry_over(manifest, old, &mut key, &mut origin);
        }
        if *has_key_settings {
            key["createdAt"] = clock::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string().into();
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
}

fn id_taken(key: &str) -> ApiError {
    ApiError::conflict(format!(
        "nothing was changed: the key {key} has this ID, and another consumer or team"
    ))
    .with_code(ErrorCode::AlreadyExists)
}

/// The first free name of the form `key-1`. A key that replaces `ci-2` gets a name such as `ci-3`.
///
/// The digits of an ID must stay, or the name could be another customer's. So `cus-41` is followed by `cus-41--1`.
fn unused_name(
    like: Option<&str>,
    manifest: &ConsumerManifest,
    used_names: &BTreeSet<String>,
) -> Option<String> {
    let like = like.unwrap_or_default();
    let stem = if manifest.key(like).is_some_and(|old| !old["id"].is_null()) {
        format!("{:.MAX_STEM_BYTES$}-", manifest.successors.bucket_name(like))
    } else {
        like.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-').to_owned()
    };
    let stem = if stem.is_empty() { "key" } else { &stem };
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

fn invalid_name(field: &str, name: &str, characters: &str) -> ApiError {
    let hint = "For a name in another form, such as a customer's number, give the key an ID (`--id`)";
    ApiError::unprocessable(format!("{field}: expected a name of {characters}, got `{name}`. {hint}"))
        .with_code(ErrorCode::InvalidName)
}
