//! Lists and edits the API keys of Consumers. An edit changes the source of the Consumer resource.
//!
//! Edits are committed through the cluster's leader. If the leader is unreachable, removing a key falls back to a
//! *local revocation*, which disables the key on the reachable nodes until [`crate::local_revocations`] can commit it.

pub(crate) mod collection;
pub(crate) mod edit;
pub(crate) mod erasure;
pub mod expiry;
pub(crate) mod info;
mod inheritance;
pub(crate) mod lifecycle;
mod list;
pub(crate) mod removal;
mod replacement;
pub(crate) mod select;
mod successors;
pub(crate) mod target;

use std::collections::BTreeSet;
use tollgate_config::budgets::wait_until_reconciled;

use http::StatusCode;
use parking_lot::Mutex;
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::keys::{AddedKey, KeyChange, KeyChangeResult};
use tollgate_admin_types::resources::ChangeResult;
use tollgate_admin_types::revocation::RevocationReport;
use tollgate_cluster::formats;
use tollgate_config::entry::ResourceMap;
use tollgate_config::revocation::Revocation;
use tollgate_crds::{KeyRecord, Snapshot};
use tollgate_identity::secret;
use tollgate_ledger::query::{Field, Filter, Query};
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_runtime::clock;

use self::edit::settings::upgrade_needed;
use self::edit::{Context, KeyEdit, Outcome};
use self::select::is_visible;
use self::target::Target;
use super::admin_request::{AdminRequest, Requester};
use super::change::{ChangeOptions, ChangeRequest, change};
use super::limit_budgets::Current;
use super::principal::{Credential, Principal};
use super::reply::{Json, JsonResult};
use super::revocation::{self, LocalRevocation};
use super::{Admin, forms};

pub(super) use self::list::list;
pub(super) use self::select::short_name;
pub(super) use self::target::personal_consumer;

/// A change that does nothing but remove a key.
struct Removal {
    /// The key's full name.
    key: String,
    /// How to revoke the key without the leader. `None` if this node does not know the key.
    local: Option<LocalRevocation>,
}

/// A committed change of keys.
struct Submitted {
    change: ChangeResult,
    added: Option<AddedKey>,
    /// See [`Outcome::repeated`].
    repeated: Option<String>,
    /// The key's full name, if the change has only removed a key.
    removed: Option<String>,
    nodes: RevocationReport,
}

/// Adds, expires or removes a key.
pub(super) async fn edit(mut request: AdminRequest) -> JsonResult<KeyChangeResult> {
    let change: KeyChange = request.body.take().json().await?;
    let removes = change.remove.is_some();
    let Submitted { change, added, removed, nodes, .. } =
        submit(request.requester(), KeyEdit { change, ..KeyEdit::default() }).await?;
    Ok(Json(KeyChangeResult { change, added, removed, revocation: removes.then_some(nodes) }))
}

/// Commits a change of keys, and waits until all reachable nodes have it.
async fn submit(
    Requester { admin, principal, operator }: Requester<'_>,
    mut request: KeyEdit,
) -> Result<Submitted, ApiError> {
    let removed_hash = name_hashed_key(&mut request.change, admin, principal).await?;
    let removal = removal(&request.change, admin, principal, operator)?;
    if let Some(Removal { key, local }) = &removal
        && revocation::is_partitioned(admin).await
    {
        // Even a successful local revocation responds with an error, because the deletion is not committed yet.
        return Err(match local {
            Some(local) => revocation::revoke_locally(admin, local).await,
            None => ApiError::unavailable(format!(
                "nothing was revoked: this node has no key {key}, and cannot reach the cluster leader. \
                 Check the name with `tollgate key list`"
            )),
        });
    }

    let generated = generate_key(&mut request.change);
    let context = Context {
        principal,
        used_names: used_names(&request.change, admin, principal)?,
        has_key_settings: admin.store.has_format(formats::KEY_SETTINGS),
    };
    if request.settings.needs_upgrade() && !context.has_key_settings {
        return Err(upgrade_needed());
    }
    // `change` calls `plan` again after a conflict. This keeps the outcome of the last call.
    let last = Mutex::new(Outcome::default());
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        principal.check_active(&admin.gateway.config.latest())?;
        if let Some((hash, Removal { key, .. })) = removed_hash.as_ref().zip(removal.as_ref())
            && snapshot.consumers.hash_of(key).as_ref() != Some(hash)
        {
            let error = ApiError::conflict(format!("nothing was changed: {key} has just been changed"));
            return Err(error.with_code(ErrorCode::ConcurrentChange));
        }
        let (change, outcome) = edit::apply(&request, &context, Current { resources, snapshot })?;
        *last.lock() = outcome;
        Ok(change)
    };

    let budgets = || admin.gateway.config.latest().snapshot.quota.budgets.clone();
    let budgets_before = budgets();
    let result = change(admin, &ChangeRequest::Keys(&plan), ChangeOptions::DEFAULT, operator).await;
    // The leader turned out to be unreachable, so revoke the key on the nodes that can be reached.
    if let Some(Removal { local: Some(local), .. }) = &removal
        && result.as_ref().is_err_and(|error| error.has_status(StatusCode::SERVICE_UNAVAILABLE))
    {
        return Err(revocation::revoke_locally(admin, local).await);
    }
    let mut change = forms::without_locations(result)?;
    let Outcome { added, repeated, warnings } = last.into_inner();
    change.warnings.extend(warnings);

    // The response describes a new key's budgets. Those of a removed key must end before its name is used again.
    let has_changed_budgets = budgets().changed_since(&budgets_before).next().is_some();
    if has_changed_budgets {
        wait_until_reconciled(&admin.gateway.config, &admin.gateway.member).await;
    }
    // Waiting for the other nodes also makes a new key work on all of them at once.
    let nodes = revocation::confirm(admin, change.revision).await;
    let added = added.map(|added| AddedKey { key: generated, ..added });
    Ok(Submitted { change, added, repeated, removed: removal.map(|removal| removal.key), nodes })
}

/// Deletes a key, if the configuration still has this revision.
pub(super) async fn delete(
    admin: &Admin,
    record: &KeyRecord,
    revision: u64,
    by: &str,
) -> JsonResult<ChangeResult> {
    let consumer = record.consumer.full_name.clone();
    let name = short_name(record).to_owned();
    let removal = KeyChange { consumer, remove: Some(name), ..KeyChange::default() };
    // The role of whoever has revoked the key is not known.
    let request = KeyEdit { change: removal, keeps_imposed_limits: true, ..KeyEdit::default() };
    // The node acts on its own, with an admin's rights. No key is added.
    let principal = &Principal::admin(Credential::None);
    let context = Context { principal, used_names: BTreeSet::new(), has_key_settings: false };
    let plan = |resources: &ResourceMap, snapshot: &Snapshot| {
        edit::apply(&request, &context, Current { resources, snapshot }).map(|(change, _)| change)
    };
    change(admin, &ChangeRequest::Keys(&plan), ChangeOptions::at_revision(revision), by).await
}

/// If the request only removes a key by its hash, makes it name that key, and returns the hash. A key outside the
/// caller's scope counts as unknown.
async fn name_hashed_key(
    request: &mut KeyChange,
    admin: &Admin,
    principal: &Principal,
) -> Result<Option<String>, ApiError> {
    let KeyChange { consumer, remove: Some(hash), add: None, end: None, .. } = &*request else {
        return Ok(None);
    };
    if !consumer.is_empty() || !hash.starts_with(secret::HASH_PREFIX) {
        return Ok(None);
    }
    let hash = hash.to_ascii_lowercase();

    let config = admin.gateway.config.latest();
    let record = config.snapshot.consumers.by_hash(&hash).filter(|key| is_visible(key, principal));
    let Some(record) = record else {
        if revocation::is_partitioned(admin).await {
            return Err(ApiError::unavailable(
                "nothing was revoked: this node has no key with this value, and cannot reach the cluster leader",
            ));
        }
        return Err(ApiError::not_found(
            "no key has this value. To name a key, use its ID or CONSUMER/KEY, as shown by `tollgate key list`",
        )
        .with_code(ErrorCode::KeyNotFound));
    };
    request.consumer.clone_from(&record.consumer.full_name);
    request.remove = Some(short_name(record).to_owned());
    Ok(Some(hash))
}

/// Returns `None` unless the change only removes a key.
fn removal(
    request: &KeyChange,
    admin: &Admin,
    principal: &Principal,
    by: &str,
) -> Result<Option<Removal>, ApiError> {
    // `end` would set the expiry of a key.
    let KeyChange { remove: Some(name), add: None, end: None, .. } = request else { return Ok(None) };

    let active = admin.gateway.config.latest();
    let key = format!("{}/{name}", Target::find(request, principal, &active.snapshot)?.name);
    let local = active.snapshot.consumers.hash_of(&key).map(|hash| {
        let node = admin.gateway.member.node.member().name.clone();
        let revocation = Revocation {
            hash,
            revision: active.view.revision,
            by: by.to_owned(),
            node,
            at_ms: clock::unix_ms(),
        };
        LocalRevocation { key: key.clone(), revocation }
    });
    Ok(Some(Removal { key, local }))
}

/// Generates the new key's secret if the request has none, and puts its hash into the request. Returns the secret.
fn generate_key(request: &mut KeyChange) -> Option<String> {
    let add = request.add.as_mut()?;
    if ["hash", "key", "secretRef"].iter().any(|field| add.contains_key(*field)) {
        return None;
    }

    let (key, hash) = secret::generate(secret::KEY_PREFIX);
    add.insert("hash".to_owned(), hash.into());
    Some(key)
}

/// The Consumer's key names that appear in the ledger, which a generated name must avoid. Empty unless the request adds
/// a key without a name. Blocks.
fn used_names(
    request: &KeyChange,
    admin: &Admin,
    principal: &Principal,
) -> Result<BTreeSet<String>, ApiError> {
    if request.add.as_ref().is_none_or(|add| add.contains_key("name")) {
        return Ok(BTreeSet::new());
    }
    let pattern = Target::find(request, principal, &admin.gateway.config.latest().snapshot)?.name.to_string();
    let query = Query {
        filters: vec![Filter { field: Field::Column(Column::Consumer), pattern }],
        group_by: vec![Field::Column(Column::Key)],
        allow_partial: true,
        ..Query::default()
    };
    let found = query.run(&admin.gateway.history.archiver);
    let found = found.map_err(|error| {
        ApiError::unavailable(format!("cannot find an unused name, so give the key one: {error}"))
    })?;
    Ok(found.lines.iter().flat_map(|line| line.values().map(str::to_owned)).collect())
}
