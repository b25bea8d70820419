//! Lists resources with their problems, and applies changes atomically.
//!
//! The *store* is the replicated configuration, and each change gives it a new *revision*. A revision is *active* on a
//! node once the node has compiled it and serves requests with it. A stored resource has the version as it was last
//! `written`, and may also have a last `good` version, which serves while the written one is invalid.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::resources::{
    ChangeResult, ConfigProblem, Location, ResourceChange, ResourceList, ResourceStatus, WRITTEN_MEDIA_TYPE,
    is_kind,
};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_config::edit::{ApplyRequest, EditScope, Edits, apply, delete};
use tollgate_config::entry::{ResourceMap, StoredResource, key_of, name_of};
use tollgate_config::resource_map::of_kind;
use tollgate_config::store::StoreWriteError;
use tollgate_config::{ActiveConfig, created_keys, records};
use tollgate_crds::{Audience, Kind, Problem, ResourceSource, Role, Severity, Snapshot};
use tollgate_runtime::clock;

use super::admin_request::{AdminRequest, RequestBody};
use super::listing::Listing;
use super::params::{Parameter, Values, only, pairs};
use super::principal::{Credential, Principal, has_self_service};
use super::reply::{Content, JSON, Json, JsonResult};
use super::{Admin, budget_effects};

/// The maximum size of a request body.
const MAX_BODY_BYTES: usize = 64 << 20;
/// The timeout for each step of a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of attempts when concurrent writes conflict.
const MAX_ATTEMPTS: usize = 5;
/// The interval between checks that a change is active on this node.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) const LIST_PARAMETERS: [Parameter; 4] = [
    Parameter::new("search", Values::Text, "Only resources whose name contains all of these words."),
    Parameter::new("kind", Values::Text, "Only resources of this kind."),
    Parameter::new(
        "limit",
        Values::PositiveInteger,
        "The size of a page. By default, all resources are on one page.",
    ),
    Parameter::new("page", Values::PositiveInteger, "The page to return. The first is 1."),
];
pub(super) const CHANGE_PARAMETERS: [Parameter; 3] = [
    Parameter::new("dry-run", Values::Boolean, "Validate the change without storing it."),
    Parameter::new("take-over", Values::Boolean, "Also change resources that come from configuration files."),
    Parameter::new("file", Values::Text, "The file name that problems refer to."),
];

/// The accepted request bodies.
pub(super) fn manifests() -> [Content; 4] {
    let [yaml, x_yaml, json] =
        ["application/yaml", "application/x-yaml", JSON].map(Content::of::<Map<String, Value>>);
    [yaml, x_yaml, json, Content::of::<Vec<Map<String, Value>>>(WRITTEN_MEDIA_TYPE)]
}

/// Creates or replaces the resources in the request body.
pub(super) async fn put(
    AdminRequest { admin, principal, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let manifests = read(body, uri.query()).await?;
    if principal.credential == Credential::None
        && manifests.load()?.loaded.iter().any(|one| one.kind == "SignIn")
    {
        return Err(ApiError::unprocessable(
            "nothing was changed: a SignIn closes the admin API to requests without credentials, so a mistake would \
             lock you out. Start the nodes with TOLLGATE_ADMIN_TOKEN, or use a token from `tollgate token create`",
        ));
    }
    change(&admin, &ChangeRequest::Apply(manifests), options, &operator).await
}

/// Deletes the resources that the request body lists.
pub(super) async fn delete_listed(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let keys = read(body, uri.query()).await?.load()?.loaded.iter().map(key_of).collect();
    change(&admin, &ChangeRequest::Delete(keys), options, &operator).await
}

pub(super) async fn delete_one(
    AdminRequest { admin, operator, uri, path, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let (key, _) = find(&admin.gateway.config.latest(), &path)?;
    change(&admin, &ChangeRequest::Delete(vec![key]), options, &operator).await
}

/// A requested change to the stored resources.
pub(super) enum ChangeRequest<'a> {
    Apply(Manifests),
    /// Applies resources that depend on the current ones. The function is called again after a conflict.
    Edit(&'a Edit<'a>),
    Delete(Vec<ResourceKey>),
}

pub(super) type Edit<'a> =
    dyn Fn(&ResourceMap, &Snapshot) -> Result<Vec<ResourceSource>, ApiError> + Sync + 'a;

/// The resources in a request body.
pub(super) enum Manifests {
    Text {
        name: String,
        text: String,
    },
    /// Resources in the form in which they are stored: each with its file name, line and variables.
    Written(Vec<ResourceSource>),
}

/// How a change is applied.
#[derive(Clone, Copy)]
pub(super) struct ChangeOptions {
    is_dry_run: bool,
    /// Whether resources that come from configuration files may be changed too.
    scope: EditScope,
    /// If set, the change fails unless the store has this revision.
    revision: Option<u64>,
}

impl ChangeOptions {
    pub(super) const DEFAULT: Self = Self { is_dry_run: false, scope: EditScope::ApiOnly, revision: None };

    pub(super) const fn at_revision(revision: u64) -> Self {
        Self { revision: Some(revision), ..Self::DEFAULT }
    }
}

fn options(query: Option<&str>) -> Result<ChangeOptions, ApiError> {
    let mut options = ChangeOptions::DEFAULT;
    for (name, value) in pairs(query) {
        match (name.as_str(), value.as_str()) {
            ("dry-run", "true" | "") => options.is_dry_run = true,
            ("take-over", "true" | "") => options.scope = EditScope::ApiAndFiles,
            ("dry-run" | "take-over", "false") | ("file", _) => {}
            _ => {
                let what = "expected dry-run=true, take-over=true or file=NAME";
                return Err(ApiError::bad_request(format!("{what}, got `{name}={value}`")));
            }
        }
    }
    Ok(options)
}

/// Reads the resources in a request body, without validating them.
async fn read(body: RequestBody, query: Option<&str>) -> Result<Manifests, ApiError> {
    let kind = body.media_type.clone();
    // Prevents CSRF: browsers cannot send these content types cross-origin without a preflight.
    if !manifests().iter().any(|content| content.media_type == kind) {
        let reason = format!("expected the content type application/yaml or application/json, got `{kind}`");
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }

    let file = pairs(query).into_iter().find(|(name, _)| name == "file");
    let name = file.map_or_else(|| "api".to_owned(), |(_, file)| file);
    let bytes = body
        .bytes(MAX_BODY_BYTES)
        .await
        .map_err(|reason| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, reason))?;

    let malformed =
        |reason: &dyn std::fmt::Display| ApiError::bad_request(format!("invalid request body: {reason}"));
    if kind == WRITTEN_MEDIA_TYPE {
        return serde_json::from_slice(&bytes).map(Manifests::Written).map_err(|error| malformed(&error));
    }
    let text = std::str::from_utf8(&bytes).map_err(|error| malformed(&error))?;
    Ok(Manifests::Text { name, text: text.to_owned() })
}

impl Manifests {
    /// Parses the resources. The scope of the result is a default, which `change` replaces with the requested one.
    fn load(&self) -> Result<ApplyRequest, ApiError> {
        let mut loaded = Vec::new();
        let mut problems = Vec::new();
        match self {
            Self::Text { name, text } => (loaded, problems) = tollgate_crds::parse_as_is(name, text),
            Self::Written(all) => {
                for (one, found) in all.iter().map(ResourceSource::load) {
                    loaded.extend(one);
                    problems.extend(found);
                }
            }
        }
        if loaded.is_empty() && problems.is_empty() {
            return Err(ApiError::bad_request("expected at least one resource, got none"));
        }
        Ok(ApplyRequest { loaded, problems, at_s: clock::unix_ms() / 1_000, scope: EditScope::ApiOnly })
    }
}

/// Validates and stores a change, retrying if a concurrent write conflicts. `by` is its author in the audit log.
pub(super) async fn change(
    admin: &Admin,
    request: &ChangeRequest<'_>,
    options: ChangeOptions,
    by: &str,
) -> JsonResult<ChangeResult> {
    let store = &admin.store;
    let ChangeOptions { is_dry_run, scope, revision: expected } = options;
    // The reason for the latest conflict, which is reported if all attempts fail.
    let mut conflict = String::new();
    for _ in 0..MAX_ATTEMPTS {
        if let Err(error) = store.catch_up(CHANGE_TIMEOUT).await {
            return Err(ApiError::unavailable(format!("nothing was changed: {error}")));
        }
        let current = store.view();
        if expected.is_some_and(|revision| revision != current.revision) {
            return Err(ApiError::conflict(
                "nothing was changed because the configuration has a newer revision",
            ));
        }

        // Validates resources against the current ones, and returns the edits to the store.
        let applied = |request| {
            let request = ApplyRequest { scope, ..request };
            store.with_context(&current, |context| apply(&current.resources, request, context))
        };
        // Warnings for the caller, in addition to those from validation.
        let mut notes = Vec::new();
        let edits = match request {
            ChangeRequest::Apply(body) => {
                let mut request = body.load()?;
                // The body may be the output of `get`, with redacted secrets, and may lack the keys that were created
                // through the API. Both are taken from the stored resources.
                request.restore_secrets(&current.resources);
                notes = created_keys::keep(&mut request, &current.resources);
                applied(request)
            }
            ChangeRequest::Edit(edit) => {
                // An edit reads the compiled snapshot, which must therefore be as new as the store.
                if !wait_until_active(admin, current.revision).await {
                    return Err(ApiError::unavailable(
                        "nothing was changed: this node is loading its configuration",
                    ));
                }
                let sources = edit(&current.resources, &admin.gateway.config.latest().snapshot)?;
                applied(Manifests::Written(sources).load()?)
            }
            ChangeRequest::Delete(keys) => delete(&current.resources, keys, scope),
        };
        let mut edits = edits.map_err(|problems| rejected(&problems))?;

        // If non-admins can add keys, each deleted key is recorded, so that its holder cannot add it again. An `Edit`
        // writes such records itself.
        if !matches!(request, ChangeRequest::Edit(_))
            && has_self_service(&admin.gateway.config.latest().snapshot)
        {
            edits.changes.extend(records::deleted_keys(
                &current.resources,
                &edits.changes,
                clock::unix_ms() / 1_000,
            ));
        }

        // Nothing is written. The response previews the change, with its effect on budgets.
        if is_dry_run || edits.changes.is_empty() {
            let Json(result) = change_result(current.revision, &edits, notes, options);
            return Ok(Json(ChangeResult { budgets: budget_effects::of(admin, &edits), ..result }));
        }

        match store.write(&edits.changes, by, CHANGE_TIMEOUT).await {
            Ok(revision) => {
                admin.gateway.member.node.probation().end();
                // The change is stored, so it is reported as successful even if this wait times out.
                wait_until_active(admin, revision).await;
                return Ok(change_result(revision, &edits, notes, options));
            }
            Err(StoreWriteError::Conflict(reason)) => conflict = reason,
            Err(StoreWriteError::Refused(reason)) => return Err(ApiError::unprocessable(reason)),
            Err(StoreWriteError::Unreachable(reason)) => {
                let message = format!("the change may not have been stored; retry it: {reason}");
                return Err(ApiError::unavailable(message));
            }
        }
    }
    Err(ApiError::conflict(format!("nothing was changed because of concurrent writes: {conflict}")))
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

fn change_result(
    revision: u64,
    edits: &Edits,
    notes: Vec<String>,
    options: ChangeOptions,
) -> Json<ChangeResult> {
    let resources = edits
        .actions
        .iter()
        .map(|(name, done)| ResourceChange { resource: name.clone(), action: done.as_str().to_owned() });
    let warnings = edits.warnings.iter().map(ToString::to_string).chain(notes).collect();
    Json(ChangeResult {
        revision,
        dry_run: options.is_dry_run,
        resources: resources.collect(),
        warnings,
        budgets: Vec::new(),
    })
}

fn rejected(problems: &[Problem]) -> ApiError {
    let lines: Vec<String> = problems.iter().map(|one| format!("\n{one}")).collect();
    ApiError::unprocessable(format!("nothing was changed because of these problems:{}", lines.concat()))
        .with_problems(problems)
}

/// Lists one page of the active resources, each with its problems.
pub(super) async fn list(
    AdminRequest { admin, principal, uri, .. }: AdminRequest,
) -> JsonResult<ResourceList> {
    let listing = Listing::parse(uri.query(), usize::MAX)?;

    // `Listing` has parsed `limit`, `page` and `search`. Remove them from the query: the function `only` then returns
    // the value of `kind`, and fails on any other parameter.
    let is_listing = |pair: &str| ["limit=", "page=", "search="].iter().any(|name| pair.starts_with(name));
    let others = uri.query().unwrap_or_default().split('&').filter(|pair| !is_listing(pair));
    let kind = only(Some(&others.collect::<Vec<_>>().join("&")), "kind", |_, kind| Ok(kind.to_owned()));
    let kind = kind.map_err(ApiError::bad_request)?;

    let active = admin.gateway.config.latest();
    let resources = &active.view.resources;
    let mut all: Vec<_> = match kind {
        Some(kind) => known_kinds(&kind).flat_map(|known| of_kind(resources, known.kind)).collect(),
        None => resources.iter().collect(),
    };
    all.retain(|(key, _)| listing.matches_search(|| format!("{}/{}", key.namespace, key.name)));

    let mut problems: HashMap<&str, Vec<&Problem>> = HashMap::new();
    for problem in &active.problems {
        problems.entry(&problem.resource).or_default().push(problem);
    }
    let page = listing.page(&all).map(|(key, stored)| {
        resource_status(problems.remove(&*name_of(key)).unwrap_or_default(), &principal, key, stored)
    });
    Ok(Json(ResourceList { revision: active.view.revision, resources: page.collect(), total: all.len() }))
}

/// The resource kinds that match the name that a client has given.
fn known_kinds(requested: &str) -> impl Iterator<Item = &'static Kind> {
    tollgate_crds::kinds().iter().filter(move |known| is_kind(requested, known.kind))
}

pub(super) async fn get(
    AdminRequest { admin, principal, path, .. }: AdminRequest,
) -> JsonResult<ResourceStatus> {
    let active = admin.gateway.config.latest();
    let (key, stored) = find(&active, &path)?;
    let name = name_of(&key);
    let problems = active.problems.iter().filter(|one| one.resource == name).collect();
    Ok(Json(resource_status(problems, &principal, &key, &stored)))
}

/// Finds a resource by `kind/namespace/name`, or by `kind/name` if it has no namespace.
fn find(active: &ActiveConfig, segments: &[String]) -> Result<(ResourceKey, Arc<StoredResource>), ApiError> {
    let kind = &segments[0];
    let name = &segments[segments.len() - 1];
    let namespace = if let [_, namespace, _] = segments { namespace } else { "" };
    let found = known_kinds(kind).find_map(|known| {
        let key = ResourceKey {
            namespace: namespace.to_owned(),
            name: name.clone(),
            ..ResourceKey::first_of(known.group, known.kind)
        };
        active.view.resources.get(&key).cloned().map(|stored| (key, stored))
    });
    found.ok_or_else(|| {
        ApiError::not_found(if namespace.is_empty() {
            format!("there is no {kind} {name} without a namespace; use {kind}/NAMESPACE/{name}")
        } else {
            format!("there is no {kind} {namespace}/{name}")
        })
    })
}

/// Returns a resource's status, without secrets.
fn resource_status(
    problems: Vec<&Problem>,
    principal: &Principal,
    key: &ResourceKey,
    stored: &StoredResource,
) -> ResourceStatus {
    let is_rejected = problems.iter().any(|one| one.severity == Severity::Rejected);
    let status = match (is_rejected, stored.entry.good.is_some()) {
        (false, _) => "good",
        (true, true) => "rejected: the last good version serves",
        (true, false) => "rejected",
    };
    let written = &stored.entry.written;
    let object = written.redacted(if principal.grant.role == Role::Admin {
        Audience::Admins
    } else {
        Audience::Others
    });
    let ResourceKey { group, kind, namespace, name } = key.clone();
    ResourceStatus {
        group,
        kind,
        namespace,
        name,
        source: stored.entry.source.to_string(),
        at: Location { file: written.file.clone(), line: written.line },
        revision: stored.revision,
        status: status.to_owned(),
        problems: problems.into_iter().map(ConfigProblem::from).collect(),
        object,
    }
}
