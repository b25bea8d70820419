//! Computes the resources that a key change writes. This module does no I/O. A key is *created* if it was added through
//! this API, and *declared* if a manifest lists it. A change can add a key, end one (set its expiry) and remove one, in
//! this order. A created key has an *origin*, which records who added it.
//!
//! *Self-service* means that people other than admins can add keys. A *service Consumer* has a team but no user. A
//! key's `limitedTo` restricts what it may call. Removing a key can write two more resources besides the Consumer:
//!
//! - A *revocation* keeps a declared key disabled, even if its manifest is applied again.
//! - A *deletion record* stops the holder of a created key from adding the same key again.

mod addition;
pub(crate) mod settings;

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::json;
use tollgate_admin_types::Patch;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::keys::{AddedKey, KeyChange, KeyExpiry};
use tollgate_config::created_keys::ConsumerManifest;
use tollgate_config::entry::{ResourceMap, Source, StoredResource};
use tollgate_config::records::Record;
use tollgate_config::revoked_keys;
use tollgate_crds::{ResourceName, ResourceSource, Role, Snapshot};

use self::settings::Settings;
use super::removal::{KeyRemoval, lowest_role};
use super::successors;
use super::target::{Target, consumer_key};
use crate::change::FormChange;
use crate::forms::{self, Written};
use crate::limit_budgets::Current;
use crate::principal::{Principal, has_self_service};

/// A change to the keys of one Consumer.
#[derive(Default)]
pub(crate) struct KeyEdit {
    pub(crate) change: KeyChange,
    /// The user of a new Consumer. Only an admin can choose one.
    pub(crate) user: Option<String>,
    /// The existing keys that get `settings`: a key, after those that it has replaced.
    pub(crate) updated: Vec<String>,
    /// The settings of the added key, or of those in `updated`.
    pub(crate) settings: Settings,
    /// Whether a new Consumer is deleted with its last key.
    pub(crate) consumer_ends_with_keys: bool,
    /// Whether a removal treats the caller as the lowest role that could add the next key.
    pub(crate) keeps_imposed_limits: bool,
}

/// Who makes a change, and what the node knows beside the configuration.
pub(super) struct Context<'a> {
    pub(super) principal: &'a Principal,
    /// The names that a generated one must avoid.
    pub(super) used_names: BTreeSet<String>,
    /// Whether all nodes know the fields of `formats::KEY_SETTINGS`.
    pub(super) has_key_settings: bool,
}

/// Changes the keys of one Consumer, within the caller's rights.
struct Editor<'a> {
    principal: &'a Principal,
    resources: &'a ResourceMap,
    snapshot: &'a Snapshot,
    /// The Consumer to change: its name, its current version if it exists, and the owner that the request intends.
    target: Target,
}

/// What a key change does, apart from the resources that it writes.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) added: Option<AddedKey>,
    /// The full name of the key that already has the ID of the key to add. Nothing is changed then.
    pub(crate) repeated: Option<String>,
    pub(crate) warnings: Vec<String>,
}

/// Returns the resources that carry out a key change. It stores nothing.
pub(super) fn apply(
    edit: &KeyEdit,
    context: &Context<'_>,
    current @ Current { resources, snapshot }: Current<'_>,
) -> Result<(FormChange, Outcome), ApiError> {
    let request = &edit.change;
    let principal = context.principal;
    let target = Target::find(request, principal, snapshot)?.with_user(edit.user.as_deref())?;
    let editor = Editor { principal, resources, snapshot, target };
    if let Some(repeated) = editor.find_repeated(edit)? {
        return Ok((FormChange::default(), Outcome { repeated: Some(repeated), ..Outcome::default() }));
    }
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
        return Ok((FormChange { sources: vec![secret], ..FormChange::default() }, Outcome::default()));
    }

    // `target.existing` is `None` for a stored Consumer that is not in the compiled snapshot, and only an admin may
    // edit such a Consumer. Adding a key creates a missing Consumer.
    let may_edit = editor.is_admin() || editor.target.existing.is_some();
    let may_create = request.add.is_some() && request.end.is_none();
    let mut manifest = match manifest {
        Some(manifest) if may_edit => manifest,
        _ if stored.is_some() => return Err(ApiError::unprocessable("the stored Consumer is invalid")),
        _ if may_create => editor.new_consumer(edit)?,
        _ => {
            let error = ApiError::unprocessable(format!("there is no Consumer {}", editor.target.name));
            return Err(error.with_code(ErrorCode::KeyNotFound));
        }
    };
    let unchanged = (manifest.keys.clone(), manifest.origins.clone());

    let mut outcome = Outcome { warnings: editor.target.warnings.clone(), ..Outcome::default() };
    let mut budgets = Written::default();
    let replaced = successors::replaced_key(request);
    if let Some(key) = &request.add {
        editor.check_or_move_team(&mut manifest)?;
        let added = editor.add(&mut manifest, key.clone(), request, context)?;
        match replaced {
            Some(old) => {
                successors::prune(&mut manifest, &editor.target.name, resources);
                successors::record(&mut manifest, old, &added.name)?;
            }
            None => outcome.warnings.extend(editor.join_imposed_limits(&mut manifest, &added.name)?),
        }
        outcome.warnings.extend(editor.warn_of_earlier_limits(&manifest, &added.name));
        editor.describe(&mut manifest, &added.name, &edit.settings)?;
        outcome.warnings.extend(editor.set_budgets(&manifest, &added.name, &edit.settings, &mut budgets)?);
        outcome.added = Some(added);
    }
    // A key and its replacement have the same Budgets. The replaced key keeps its expiry.
    if let Some((name, replaced)) = edit.updated.split_last() {
        for old in replaced {
            editor.update(
                &mut manifest,
                old,
                &Settings { not_after: Patch::Keep, ..edit.settings.clone() },
            )?;
        }
        editor.update(&mut manifest, name, &edit.settings)?;
        outcome.warnings.extend(editor.set_budgets(&manifest, name, &edit.settings, &mut budgets)?);
    }
    if let Some(expiry) = &request.end {
        editor.expire(&mut manifest, expiry, replaced)?;
    }

    let mut change = budgets.into_change(resources)?;
    change.sources.extend(revocation);
    if let Some(name) = &request.remove {
        change.sources.extend(editor.deletion_record(&manifest, name));
        editor.position(&manifest, name)?;
        let role =
            if edit.keeps_imposed_limits { lowest_role(&manifest, snapshot) } else { principal.grant.role };
        let removal = KeyRemoval { consumer: &editor.target.name, role, current };
        removal.remove(manifest, std::slice::from_ref(name), &mut change);
    } else if edit.updated.is_empty() || (&manifest.keys, &manifest.origins) != (&unchanged.0, &unchanged.1) {
        // An update of Budgets alone also works for a Consumer from a file.
        if !edit.updated.is_empty() {
            forms::check_editable(resources, &consumer_key(&editor.target.name))?;
        }
        change.sources.push(manifest.into_source());
    }
    Ok((change, outcome))
}

impl Editor<'_> {
    fn is_admin(&self) -> bool {
        self.principal.grant.role == Role::Admin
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

    fn stored(&self, name: &ResourceName) -> Option<&StoredResource> {
        self.resources.get(&consumer_key(name)).map(|stored| &**stored)
    }

    fn position(&self, manifest: &ConsumerManifest, name: &str) -> Result<usize, ApiError> {
        let position = manifest.keys.iter().position(|key| key["name"] == name);
        position.ok_or_else(|| {
            ApiError::unprocessable(format!("{} has no key {name}", self.target.name))
                .with_code(ErrorCode::KeyNotFound)
        })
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
