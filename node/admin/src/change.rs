//! Makes every configuration change of the admin API: compares the request with the stored resources, describes the
//! result, and commits it. A dry run predicts the change's effects instead of committing it.
//!
//! The *store* is the replicated configuration, and each change gives it a new *revision*. A revision is *active* on a
//! node once the node has compiled it and serves requests with it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tollgate_admin_types::error::{ApiError, ErrorCode};
use tollgate_admin_types::resources::{ChangeResult, FieldChange, ManualStep, ResourceChange};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_cluster::state::revisions::ChangeSource;
use tollgate_config::edit::{self, ApplyRequest, EditAction, EditScope, Edits};
use tollgate_config::entry::{ResourceMap, name_of};
use tollgate_config::replacement::{Pruning, replaced_by};
use tollgate_config::rollback::{self, RollbackError, Target};
use tollgate_config::store::{Author, History, StoreView, StoreWriteError};
use tollgate_config::{created_keys, exports, fields, records};
use tollgate_crds::{Audience, Problem, ResourceSource, Snapshot};
use tollgate_runtime::clock;

use super::principal::has_self_service;
use super::reply::{Json, JsonResult};
use super::{Admin, effects, sent_manifests};

/// The timeout for each step of a change.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of attempts when concurrent writes conflict.
const MAX_ATTEMPTS: usize = 5;
/// The interval between checks that a change is active on this node.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The number of resources for which a response lists the values that differ.
const MAX_DESCRIBED: usize = 1_000;

/// A requested change to the stored resources.
pub(super) enum ChangeRequest<'a> {
    /// Creates or updates resources.
    Apply(Manifests),
    /// Previews manifests, including changes to resources that another source, such as a configuration file, owns.
    Compare(Manifests, Pruning),
    Delete(Vec<ResourceKey>),
    Rollback(Target),
    /// Changes tokens or people. The function returns the resources to apply, and runs again after a conflict.
    Edit(&'a Edit<'a>),
    /// Changes keys and their Budgets. The function runs again after a conflict.
    Keys(&'a Form<'a>),
    /// Deletes resources that hold credentials.
    Revoke(Vec<ResourceKey>),
    /// Applies and deletes the resources that a form of the console produces. The function runs again after a conflict.
    Form(&'a Form<'a>),
}

/// Computes a form's change from the stored resources and the compiled configuration.
pub(super) type Form<'a> = dyn Fn(&ResourceMap, &Snapshot) -> Result<FormChange, ApiError> + Sync + 'a;

/// The resources that a form applies and deletes.
pub(super) struct FormChange {
    pub(super) sources: Vec<ResourceSource>,
    pub(super) deleted: Vec<ResourceKey>,
    /// Selects the warnings to leave out.
    pub(super) is_expected: fn(&Problem) -> bool,
}

impl Default for FormChange {
    fn default() -> Self {
        Self { sources: Vec::new(), deleted: Vec::new(), is_expected: |_| false }
    }
}

/// Computes the resources to apply from the stored resources and the compiled configuration.
pub(super) type Edit<'a> =
    dyn Fn(&ResourceMap, &Snapshot) -> Result<Vec<ResourceSource>, ApiError> + Sync + 'a;

/// The resources in a request body.
pub(super) enum Manifests {
    /// YAML text, and the name under which problems in it are reported.
    Text { name: String, text: String },
    /// Resources in the form in which they are stored: each with its file name, line and variables.
    Written(Vec<ResourceSource>),
}

/// How a change is applied.
#[derive(Clone, Copy)]
pub(super) struct ChangeOptions {
    pub(super) is_dry_run: bool,
    /// Whether resources that come from configuration files may be changed too.
    pub(super) scope: EditScope,
    /// Whether the caller has sent no credential, and so would be locked out by a SignIn.
    pub(super) lacks_credential: bool,
    /// If set, the change fails unless the store has this revision.
    revision: Option<u64>,
}

impl ChangeOptions {
    pub(super) const DEFAULT: Self =
        Self { is_dry_run: false, scope: EditScope::ApiOnly, lacks_credential: false, revision: None };
    pub(super) const DRY_RUN: Self = Self { is_dry_run: true, ..Self::DEFAULT };

    pub(super) const fn at_revision(revision: u64) -> Self {
        Self { revision: Some(revision), ..Self::DEFAULT }
    }
}

impl ChangeRequest<'_> {
    const fn source(&self) -> ChangeSource {
        match self {
            Self::Apply(_) | Self::Compare(..) | Self::Delete(_) | Self::Form(_) => ChangeSource::Api,
            Self::Rollback(_) => ChangeSource::Rollback,
            Self::Edit(_) | Self::Keys(_) | Self::Revoke(_) => ChangeSource::Keys,
        }
    }

    /// Whether planning this change reads the compiled configuration, in addition to the stored resources.
    const fn reads_config(&self) -> bool {
        matches!(self, Self::Edit(_) | Self::Keys(_) | Self::Rollback(_) | Self::Form(_))
    }
}

impl Manifests {
    /// Parses the resources, of which there must be some. `stored` has the variables that they may keep.
    pub(super) fn load(&self, stored: &ResourceMap) -> Result<ApplyRequest, ApiError> {
        let request = match self {
            Self::Text { name, text } => {
                let (loaded, problems) = sent_manifests::parse(name, text, stored);
                ApplyRequest { loaded, problems, ..load_sources(&[]) }
            }
            Self::Written(sources) => load_sources(sources),
        };
        if request.loaded.is_empty() && request.problems.is_empty() {
            return Err(ApiError::bad_request("expected at least one resource, got none"));
        }
        Ok(request)
    }
}

fn load_sources(sources: &[ResourceSource]) -> ApplyRequest {
    let mut loaded = Vec::new();
    let mut problems = Vec::new();
    for (one, found) in sources.iter().map(ResourceSource::load) {
        loaded.extend(one);
        problems.extend(found);
    }
    let at_s = clock::unix_ms() / 1_000;
    ApplyRequest { loaded, problems, at_s, deleted: Vec::new(), scope: EditScope::ApiOnly }
}

/// Validates and stores a change, retrying if a concurrent write conflicts. `by` is its author.
pub(super) async fn change(
    admin: &Admin,
    request: &ChangeRequest<'_>,
    options: ChangeOptions,
    by: &str,
) -> JsonResult<ChangeResult> {
    let store = &admin.store;
    // The reason for the latest conflict, which is reported if all attempts fail.
    let mut conflict = String::new();
    for _ in 0..MAX_ATTEMPTS {
        if let Err(error) = store.catch_up(CHANGE_TIMEOUT).await {
            return Err(ApiError::unavailable(format!("nothing was changed: {error}")));
        }
        let current = store.view();
        if options.revision.is_some_and(|revision| revision != current.revision) {
            return Err(ApiError::conflict(
                "nothing was changed because the configuration has a newer revision",
            )
            .with_code(ErrorCode::ConcurrentChange));
        }
        // The compiled configuration must be as new as the store before anything reads it.
        let reads_config = options.is_dry_run || request.reads_config();
        if reads_config && !wait_until_active(admin, current.revision).await {
            return Err(ApiError::unavailable("nothing was changed: this node is loading its configuration"));
        }

        let mut result = ChangeResult {
            revision: current.revision,
            dry_run: options.is_dry_run,
            ..ChangeResult::default()
        };
        let edits = plan(admin, request, &current, options, &mut result)?;
        // The warnings about the resources themselves come first.
        result.warnings.splice(0..0, edits.warnings.iter().map(ToString::to_string));
        let shows_fields = options.is_dry_run || matches!(request, ChangeRequest::Rollback(_));
        result.resources = describe(&edits, &current.resources, if shows_fields { MAX_DESCRIBED } else { 0 });
        if options.is_dry_run && edits.has_differences() {
            effects::predict(admin, &edits, &current, &mut result).await;
        }
        if options.is_dry_run || edits.changes.is_empty() {
            return Ok(Json(result));
        }

        // The warnings about lifted policies compare the compiled configurations before and after the change.
        wait_until_active(admin, current.revision).await;
        let before = admin.gateway.config.latest();
        match store.write(&edits.changes, Author { name: by, source: request.source() }, CHANGE_TIMEOUT).await
        {
            Ok(revision) => {
                // A cluster that an operator has configured was not founded by accident, so that guard ends.
                admin.gateway.member.node.probation().end();
                // The change is stored, so it is reported as successful even if this wait times out.
                let after = if wait_until_active(admin, revision).await {
                    admin.gateway.config.latest()
                } else {
                    result
                        .warnings
                        .push("the change is stored, but this node is still loading it".to_owned());
                    Arc::new(before.after(&edits, store, &current))
                };
                result.warnings.extend(effects::lifted_policy_warnings(
                    &edits,
                    &before.snapshot,
                    &after.snapshot,
                ));
                return Ok(Json(ChangeResult { revision, ..result }));
            }
            Err(StoreWriteError::Conflict(reason)) => conflict = reason,
            Err(StoreWriteError::Refused(reason)) => return Err(ApiError::unprocessable(reason)),
            Err(StoreWriteError::Unreachable(reason)) => {
                let message = format!("the change may not have been stored; retry it: {reason}");
                return Err(ApiError::unavailable(message).with_code(ErrorCode::OutcomeUnknown));
            }
        }
    }
    Err(ApiError::conflict(format!("nothing was changed because of concurrent writes: {conflict}"))
        .with_code(ErrorCode::ConcurrentChange))
}

/// Validates a request against the `current` resources, and returns the edits to the store. Adds warnings, replaced
/// files and a rollback's manual steps to `result`.
fn plan(
    admin: &Admin,
    request: &ChangeRequest<'_>,
    current: &StoreView,
    ChangeOptions { scope, lacks_credential, .. }: ChangeOptions,
    result: &mut ChangeResult,
) -> Result<Edits, ApiError> {
    let resources = &current.resources;
    let config = admin.gateway.config.latest();
    let apply =
        |request| admin.store.with_context(current, |context| edit::apply(resources, request, context));
    // The manifests may be the output of `get`, with redacted secrets, and may lack the keys that were created through
    // the API. Both are taken from the stored resources.
    let restore_omitted = |mut request: ApplyRequest, result: &mut ChangeResult| {
        request.restore_secrets(resources);
        result.warnings.extend(exports::keep_ended_keys(&mut request, resources, &admin.store.cluster_id()));
        result.warnings.extend(created_keys::keep(&mut request, resources));
        request
    };
    let edits = match request {
        ChangeRequest::Apply(manifests) => {
            let request = manifests.load(resources)?;
            if lacks_credential && request.loaded.iter().any(|one| one.kind == "SignIn") {
                return Err(locked_out());
            }
            apply(ApplyRequest { scope, ..restore_omitted(request, result) })
        }
        ChangeRequest::Compare(manifests, pruning) => {
            let request = restore_omitted(manifests.load(resources)?, result);
            let replaced = replaced_by(&request.loaded, resources, *pruning);
            result.replaced_files = replaced.files.into_iter().collect();
            apply(ApplyRequest { deleted: replaced.deleted, scope: EditScope::AsOwner, ..request })
        }
        ChangeRequest::Delete(keys) | ChangeRequest::Revoke(keys) => edit::delete(resources, keys, scope),
        ChangeRequest::Rollback(target) => {
            let planned = rollback::plan(&history(admin)?, *target, resources, &config.people);
            let planned = planned.map_err(|error| cannot_roll_back(&error))?;
            result.warnings = planned.warnings;
            result.manual_steps = planned.manual_steps.into_iter().map(manual_step).collect();
            apply(ApplyRequest { deleted: planned.deleted, ..load_sources(&planned.restored) })
        }
        ChangeRequest::Edit(edit) => {
            apply(Manifests::Written(edit(resources, &config.snapshot)?).load(resources)?)
        }
        ChangeRequest::Form(form) | ChangeRequest::Keys(form) => {
            let FormChange { sources, deleted, is_expected } = form(resources, &config.snapshot)?;
            let mut edits = apply(ApplyRequest { deleted, ..load_sources(&sources) });
            if let Ok(edits) = &mut edits {
                edits.warnings.retain(|warning| !is_expected(warning));
            }
            edits
        }
    };
    let mut edits = edits.map_err(|problems| rejected(&problems))?;

    // If non-admins can add keys, each deleted key is recorded, so that its holder cannot add it again. An `Edit`
    // and a change of keys write such records themselves.
    if !matches!(request, ChangeRequest::Edit(_) | ChangeRequest::Keys(_))
        && has_self_service(&config.snapshot)
    {
        edits.changes.extend(records::deleted_keys(resources, &edits.changes, clock::unix_ms() / 1_000));
    }
    Ok(edits)
}

/// The revisions in this node's replica.
pub(super) fn history(admin: &Admin) -> Result<History, ApiError> {
    admin.store.history().ok_or_else(|| {
        ApiError::conflict(
            "the cluster keeps a history from data format 9 on; upgrade all of its nodes first",
        )
        .with_code(ErrorCode::UpgradeNeeded)
    })
}

fn locked_out() -> ApiError {
    ApiError::unprocessable(
        "nothing was changed: a SignIn closes the admin API to requests without credentials, so a mistake would lock \
         you out. Start the nodes with TOLLGATE_ADMIN_TOKEN, or use a token from `tollgate token create`",
    )
}

fn cannot_roll_back(error: &RollbackError) -> ApiError {
    let message = format!("nothing was changed: {error}");
    match error {
        RollbackError::Unknown(_) => ApiError::not_found(message),
        RollbackError::Keys(_) | RollbackError::Unreadable(_) => ApiError::unprocessable(message),
        RollbackError::ChangedAgain { .. } => ApiError::conflict(message),
    }
}

fn manual_step(rollback::ManualStep { key, owner, manifest }: rollback::ManualStep) -> ManualStep {
    let manifest = manifest.map(|manifest| tollgate_crds::yaml_of(&manifest.redacted(Audience::Admins)));
    ManualStep { resource: name_of(&key), owner, manifest }
}

/// Waits until `revision` is active on this node, so that the client's next request sees the change. Returns
/// false after a timeout.
async fn wait_until_active(admin: &Admin, revision: u64) -> bool {
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    while admin.gateway.config.latest().view.revision < revision && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    admin.gateway.config.latest().view.revision >= revision
}

/// Lists what happens to each resource. The first `max_described` changed resources also list their changed fields.
fn describe(edits: &Edits, before: &ResourceMap, max_described: usize) -> Vec<ResourceChange> {
    let mut all = Vec::with_capacity(edits.actions.len());
    for (name, action) in &edits.actions {
        all.push(ResourceChange {
            resource: name.clone(),
            action: action.as_str().to_owned(),
            fields: Vec::new(),
        });
    }

    let mut described = 0;
    for change in &edits.changes {
        if described == max_described {
            break;
        }
        // `all` is sorted by name, like `edits.actions`.
        let name = name_of(&change.key);
        let Ok(position) = all.binary_search_by(|listed| listed.resource.cmp(&name)) else { continue };
        if edits.actions[&name] == EditAction::Unchanged {
            continue;
        }
        let old = before.get(&change.key).map(|stored| &stored.entry.written);
        all[position].fields = field_changes(old, change.entry.as_ref().map(|entry| &entry.written));
        described += 1;
    }
    all
}

/// The values in which two versions of a resource differ.
pub(super) fn field_changes(
    before: Option<&ResourceSource>,
    after: Option<&ResourceSource>,
) -> Vec<FieldChange> {
    let found = fields::differences(before, after).into_iter();
    found.map(|fields::FieldChange { path, before, after }| FieldChange { path, before, after }).collect()
}

pub(super) fn rejected(problems: &[Problem]) -> ApiError {
    let lines: Vec<String> = problems.iter().map(|one| format!("\n{one}")).collect();
    ApiError::unprocessable(format!("nothing was changed because of these problems:{}", lines.concat()))
        .with_problems(problems)
}
