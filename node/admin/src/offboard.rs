//! Offboards a user, which ends all their access, or undoes that.
//!
//! One stored record makes every node refuse all of the user's credentials. Their keys and tokens are then deleted too,
//! so that none works again after an undo. A *service* key or token is one that the user created for something other
//! than their own use. It stays, and is only listed in the response, unless the request sets `revoke_service_keys`.

use parking_lot::Mutex;
use serde_json::json;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::offboard::{Credentials, OffboardRequest, OffboardResult};
use tollgate_cluster::formats;
use tollgate_cluster::state::resources::KeyParts;
use tollgate_config::created_keys::{ConsumerManifest, KeyOrigin, ORIGINS};
use tollgate_config::entry::{ResourceMap, Source};
use tollgate_config::records::Record;
use tollgate_config::resource_map::of_kind;
use tollgate_config::revoked_keys;
use tollgate_crds::{Consumer, ResourceSource, Snapshot};
use tollgate_identity::person;
use tollgate_runtime::clock;

use super::admin_request::AdminRequest;
use super::change::{ChangeOptions, ChangeRequest, change};
use super::names::{self, Kind};
use super::reply::{Json, JsonResult};
use super::stored_token::{self, Creator};
use super::{Admin, keys, mcp_connections, revocation, selection};

pub(super) const PATH: &str = "/v1/users/offboard";
const MAX_USER_BYTES: usize = 256;

/// Handles `/v1/users/offboard`.
pub(super) async fn offboard(
    AdminRequest { admin, operator, body, .. }: AdminRequest,
) -> JsonResult<OffboardResult> {
    let mut request: OffboardRequest = body.json().await?;
    request.user = read_user(&admin, &request.user);
    let user = &request.user;
    let undo = request.undo;
    if !(1..=MAX_USER_BYTES).contains(&user.len()) || user.contains(|c: char| c == '*' || c.is_control()) {
        return Err(ApiError::bad_request(format!(
            "user: expected one name of up to {MAX_USER_BYTES} bytes, without `*`"
        )));
    }

    // Builds the resource that offboards the user, or that admits them again for an undo. The arguments are unused, and
    // only give the closure the type that `ChangeRequest::Edit` needs.
    let record = |_: &ResourceMap, _: &Snapshot| {
        let people = &admin.gateway.config.latest().people;
        let is_offboarded = people.check_user(user).is_err();
        if !undo {
            return Ok(vec![people.offboarding(user, clock::unix_ms())]);
        }
        let readmission = if is_offboarded { people.readmission(user) } else { None };
        match readmission {
            Some(manifest) => Ok(vec![manifest]),
            None => Err(ApiError::not_found(format!("{user} is not offboarded"))),
        }
    };
    let write_record = async || {
        let result = change(&admin, &ChangeRequest::Edit(&record), ChangeOptions::DEFAULT, &operator).await;
        result.map_err(with_advice)
    };

    let is_known = undo
        || selection::knows_user(&admin, user)
        || admin.gateway.config.latest().people.has_signed_in(user);
    // An offboarding is recorded first and an undo last, so the user is refused while their credentials are deleted.
    if undo {
        // Only a check, which writes nothing: it fails for a user who is not offboarded, whose keys must stay.
        record(&ResourceMap::new(), &admin.gateway.config.latest().snapshot)?;
    } else {
        write_record().await?;
    }

    let mut credentials = revoke_keys(&request, &admin, &operator).await?;
    let mut warnings = Vec::new();
    delete_tokens(&request, &admin, &operator, &mut credentials, &mut warnings).await?;
    let disconnection = mcp_connections::disconnect_all(&admin, user).await?;
    credentials.mcp_connections = disconnection.servers;
    warnings.extend(disconnection.warnings);
    if undo {
        write_record().await?;
    }

    if !is_known && warnings.is_empty() && credentials.is_empty() {
        warnings.push(matches_nobody(&admin.gateway.config.latest().snapshot, user));
    }
    if !admin.store.has_format(formats::OFFBOARDING) {
        warnings.push(
            "nodes of an earlier release accept the user's sessions and JWTs until they are upgraded"
                .to_owned(),
        );
    }
    // Find out which nodes already serve the configuration with these changes.
    let revocation = revocation::confirm(&admin, admin.store.view().revision).await;
    Ok(Json(OffboardResult { user: user.clone(), offboarded: !undo, credentials, warnings, revocation }))
}

/// The user that a typed name means. It is in lower case, because offboarding ends the access of every case.
fn read_user(admin: &Admin, typed: &str) -> String {
    let config = admin.gateway.config.latest();
    let typed = typed.trim();
    let is_offboarded = config.people.check_user(typed).is_err();
    if is_offboarded {
        return typed.to_lowercase();
    }
    names::resolve_in(&config.snapshot, Kind::User, typed).name.to_lowercase()
}

/// The warning for a name that no known user has. It points out if the operator gave a Consumer's name instead.
fn matches_nobody(snapshot: &Snapshot, user: &str) -> String {
    let warning = format!("no key, token or recent request has the user `{user}`, so nothing was revoked");
    let mut consumers = snapshot.consumers.all();
    match consumers.find(|one| one.name.name.to_lowercase() == user || one.full_name.to_lowercase() == user) {
        Some(consumer) => format!(
            "{warning}. The Consumer {} has that name but not that `user`, and its keys still work: revoke them with \
             `tollgate key delete`",
            consumer.full_name
        ),
        None => format!("{warning}. Check that `tollgate ledger --group-by user` spells the name this way"),
    }
}

/// Tells the operator what to do while the leader is unreachable.
fn with_advice(error: ApiError) -> ApiError {
    if !error.has_status(http::StatusCode::SERVICE_UNAVAILABLE) {
        return error;
    }
    ApiError::unavailable(format!(
        "{}. Offboarding needs the cluster leader, so repeat it. Until then, `tollgate key delete` revokes keys \
         on the reachable nodes, and sessions end within the SignIn's tokenLifetime",
        error.message
    ))
}

fn is_user(request: &OffboardRequest, name: Option<&str>) -> bool {
    name.is_some_and(|name| name.to_lowercase() == request.user)
}

/// Whether the user created a token while they were an admin.
fn is_token_creator(request: &OffboardRequest, creator: &Creator) -> bool {
    let Creator::Admin(name) = creator else { return false };
    is_user(request, name.as_deref())
}

/// Revokes the user's keys, and lists the service keys that stay.
async fn revoke_keys(request: &OffboardRequest, admin: &Admin, by: &str) -> Result<Credentials, ApiError> {
    // `change` calls `edit` again after a conflict, so each call starts over. The mutex lets the shared closure write.
    let found = Mutex::new(Credentials::default());
    let edit = |resources: &ResourceMap, snapshot: &Snapshot| {
        let mut found = found.lock();
        *found = Credentials::default();
        let mut manifests = key_changes(request, resources, snapshot, &mut found);
        // The user may have no keys, but a change must not be empty. Repeating the stored offboarding record changes
        // nothing.
        manifests.push(admin.gateway.config.latest().people.offboarding(&request.user, clock::unix_ms()));
        Ok(manifests)
    };
    change(admin, &ChangeRequest::Edit(&edit), ChangeOptions::DEFAULT, by).await?;
    Ok(found.into_inner())
}

/// The resources that end the user's keys. A key that was created through the admin API is deleted from its Consumer. A
/// key that a manifest declares cannot be edited here, so its hash is recorded as revoked. Adds the names of the keys
/// to `found`.
fn key_changes(
    request: &OffboardRequest,
    resources: &ResourceMap,
    snapshot: &Snapshot,
    found: &mut Credentials,
) -> Vec<ResourceSource> {
    let consumers = &snapshot.consumers;
    let mut manifests = Vec::new();
    for (key, stored) in of_kind(resources, "Consumer") {
        let KeyParts { namespace, name, .. } = &**key;
        let Some(consumer) = consumers.by_name(&format!("{namespace}/{name}")) else { continue };
        let is_own = is_user(request, consumer.user.as_deref());
        // Another Consumer matters only if it records who has created its keys.
        if !is_own && !stored.entry.written.contains(ORIGINS) {
            continue;
        }

        let is_editable = stored.is_valid() && stored.entry.source == Source::Api;
        let mut manifest =
            if is_editable { stored.written.as_deref().and_then(ConsumerManifest::read) } else { None };
        let mut is_changed = false;
        for record in consumers.keys_of(consumer) {
            let name = keys::short_name(record);
            let key = record.key.to_string();
            let origin = manifest.as_ref().and_then(|manifest| manifest.origins.get(name));
            let Some(purpose) = key_purpose(request, consumer, origin) else { continue };
            if purpose == KeyPurpose::Service && !request.revoke_service_keys {
                found.service_keys.push(key);
                continue;
            }

            let Some(hash) = consumers.hash_of(&key) else { continue };
            // Delete a created key and leave a record of that, or else revoke a declared one.
            if let Some(manifest) = &mut manifest
                && manifest.created.contains(name)
            {
                manifest.keys.retain(|key| key["name"] != name);
                manifests.push(Record::DeletedKey.manifest(&hash, &json!({"key": key})));
                is_changed = true;
            } else {
                manifests.push(revoked_keys::secret(&hash, &key));
            }
            found.revoked_keys.push(key);
        }
        if is_changed && let Some(manifest) = manifest {
            manifests.push(manifest.into_source());
        }
    }
    manifests
}

/// What the offboarded user has a key for.
#[derive(PartialEq, Eq)]
enum KeyPurpose {
    Personal,
    Service,
}

/// Classifies a key of `consumer`. `None` if the key is not the user's, so that offboarding ignores it.
fn key_purpose(
    request: &OffboardRequest,
    consumer: &Consumer,
    origin: Option<&KeyOrigin>,
) -> Option<KeyPurpose> {
    if is_user(request, consumer.user.as_deref()) {
        return Some(KeyPurpose::Personal);
    }
    let origin = origin?;
    if !is_user(request, origin.by.as_deref()) {
        return None;
    }
    if origin.is_personal {
        return Some(KeyPurpose::Personal);
    }
    // The user, as an admin, created this key in another person's Consumer. It belongs to that person.
    if person::is_own_consumer(consumer) {
        return None;
    }
    Some(KeyPurpose::Service)
}

/// Deletes the user's tokens, and lists the service tokens that stay. A token from a file or Kubernetes gets a warning.
async fn delete_tokens(
    request: &OffboardRequest,
    admin: &Admin,
    by: &str,
    found: &mut Credentials,
    warnings: &mut Vec<String>,
) -> Result<(), ApiError> {
    let config = admin.gateway.config.latest();
    let mut deleted = Vec::new();
    for token in config.snapshot.admin_tokens.all() {
        let name = stored_token::short_name(&token.name);
        let key = stored_token::key(&token.name);
        let is_own = is_user(request, token.grant.user.as_deref());
        if !is_own && !is_token_creator(request, &Creator::of(&config, token)) {
            continue;
        }

        // A token that the user has created for something else is a service token. It stays by default.
        if !is_own && !request.revoke_service_keys {
            found.service_tokens.push(name);
        } else if config.view.resources.get(&key).is_some_and(|stored| stored.entry.source == Source::Api) {
            found.deleted_tokens.push(name);
            deleted.push(key);
        } else {
            warnings.push(format!(
                "remove the AdminToken {name} from its file or from Kubernetes; \
                 it works unless its user is offboarded"
            ));
        }
    }

    found.deleted_tokens.sort();
    found.service_tokens.sort();
    if !deleted.is_empty() {
        change(admin, &ChangeRequest::Revoke(deleted), ChangeOptions::DEFAULT, by).await?;
    }
    Ok(())
}
