//! The endpoints that list, apply and delete resources.
//!
//! A stored resource has the version as it was last `written`, and may also have a last `good` version, which serves
//! while the written one is invalid.

use std::collections::HashMap;
use std::sync::Arc;

use http::StatusCode;
use serde_json::{Map, Value};
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::resources::{
    ChangeResult, ConfigProblem, Location, ResourceList, ResourceStatus, WRITTEN_MEDIA_TYPE, is_kind,
};
use tollgate_admin_types::schemas::Manifest;
use tollgate_cluster::state::resources::{KeyParts, ResourceKey};
use tollgate_config::ActiveConfig;
use tollgate_config::edit::EditScope;
use tollgate_config::entry::{StoredResource, key_of, name_of};
use tollgate_config::replacement::Pruning;
use tollgate_config::resource_map::of_kind;
use tollgate_crds::{Kind, Problem, Severity};

use super::admin_request::{AdminRequest, RequestBody};
use super::change::{ChangeOptions, ChangeRequest, Manifests, change};
use super::listing::{self, Listing, Page};
use super::params::{Parameter, Values, only, pairs};
use super::principal::{Credential, Principal};
use super::reply::{Content, JSON, Json, JsonResult};

/// The maximum size of a request body.
const MAX_BODY_BYTES: usize = 64 << 20;

pub(super) const LIST_PARAMETERS: [Parameter; 5] = [
    Parameter::new("search", Values::Text, "Only resources whose name contains all of these words."),
    Parameter::new("kind", Values::Text, "Only resources of this kind."),
    Parameter::new(
        "limit",
        Values::PositiveInteger,
        "The size of a page. By default, all resources are on one page.",
    ),
    listing::AFTER,
    listing::PAGE,
];
pub(super) const CHANGE_PARAMETERS: [Parameter; 3] = [
    Parameter::new("dry-run", Values::Boolean, "Validate the change without storing it."),
    Parameter::new("take-over", Values::Boolean, "Also change resources that come from configuration files."),
    Parameter::new("file", Values::Text, "The file name that problems refer to."),
];
pub(super) const DIFF_PARAMETERS: [Parameter; 2] = [
    Parameter::new(
        "prune",
        Values::Text,
        "`all` if the manifests replace all files of the nodes, or `directory` if they do so once they replace one. \
         By default, they replace the files whose name or half of whose resources they have.",
    ),
    Parameter::new("file", Values::Text, "The file name that problems refer to."),
];

/// The accepted request bodies.
pub(super) fn manifests() -> [Content; 4] {
    let [yaml, x_yaml, json] = ["application/yaml", "application/x-yaml", JSON].map(Content::of::<Manifest>);
    [yaml, x_yaml, json, Content::of::<Vec<Map<String, Value>>>(WRITTEN_MEDIA_TYPE)]
}

/// Creates or replaces the resources in the request body.
pub(super) async fn put(
    AdminRequest { admin, principal, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let mut options = options(uri.query())?;
    options.lacks_credential = principal.credential == Credential::None;
    let manifests = read(body, uri.query()).await?;
    change(&admin, &ChangeRequest::Apply(manifests), options, &operator).await
}

/// Compares the resources in the request body with the stored ones, whatever their source.
pub(super) async fn diff(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let mut pruning = Pruning::ReplacedFiles;
    for (name, value) in pairs(uri.query()) {
        match (name.as_str(), value.as_str()) {
            ("prune", "all") => pruning = Pruning::All,
            ("prune", "directory") => pruning = Pruning::Directory,
            ("file", _) => {}
            _ => {
                let what = "expected prune=all, prune=directory or file=NAME";
                return Err(ApiError::bad_request(format!("{what}, got `{name}={value}`")));
            }
        }
    }
    let request = ChangeRequest::Compare(read(body, uri.query()).await?, pruning);
    change(&admin, &request, ChangeOptions::DRY_RUN, &operator).await
}

/// Deletes the resources that the request body lists.
pub(super) async fn delete_listed(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let keys = read(body, uri.query())
        .await?
        .load(&admin.store.view().resources)?
        .loaded
        .iter()
        .map(key_of)
        .collect();
    change(&admin, &ChangeRequest::Delete(keys), options, &operator).await
}

pub(super) async fn delete_one(
    AdminRequest { admin, operator, uri, path, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let (key, _) = find(&admin.gateway.config.latest(), &path)?;
    change(&admin, &ChangeRequest::Delete(vec![key]), options, &operator).await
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

/// Lists one page of the active resources, each with its problems.
pub(super) async fn list(
    AdminRequest { admin, principal, uri, .. }: AdminRequest,
) -> JsonResult<ResourceList> {
    let listing = Listing::parse(uri.query(), usize::MAX)?;

    // `Listing` has parsed `limit`, `page`, `after` and `search`. Remove them from the query: the function `only`
    // then returns the value of `kind`, and fails on any other parameter.
    let is_listing =
        |pair: &str| ["limit=", "page=", "after=", "search="].iter().any(|name| pair.starts_with(name));
    let others = uri.query().unwrap_or_default().split('&').filter(|pair| !is_listing(pair));
    let kind = only(Some(&others.collect::<Vec<_>>().join("&")), "kind", |_, kind| Ok(kind.to_owned()));
    let kind = kind.map_err(ApiError::bad_request)?;

    let active = admin.gateway.config.latest();
    let resources = &active.view.resources;
    let mut all: Vec<_> = match kind {
        Some(kind) => {
            let known = known_kinds(&kind).next();
            known.into_iter().flat_map(|known| of_kind(resources, known.kind)).collect()
        }
        None => resources.iter().collect(),
    };
    all.retain(|(key, _)| listing.matches_search(|| format!("{}/{}", key.namespace, key.name)));
    let Page { entries, next } = listing.page(&all, |(key, _)| ResourceKey::clone(key))?;

    let mut problems: HashMap<&str, Vec<&Problem>> = HashMap::new();
    for problem in &active.problems {
        problems.entry(&problem.resource).or_default().push(problem);
    }
    let page = entries.iter().map(|(key, stored)| {
        resource_status(problems.remove(&*name_of(key)).unwrap_or_default(), &principal, key, stored)
    });
    Ok(Json(ResourceList {
        revision: active.view.revision,
        resources: page.collect(),
        total: all.len(),
        next,
    }))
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
        let key = ResourceKey::new(known.group, known.kind, namespace, name);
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
    let status = status_text(stored, &problems);
    let written = &stored.entry.written;
    let object = written.redacted(principal.audience());
    let KeyParts { group, kind, namespace, name } = KeyParts::clone(key);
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

/// Whether a resource with these problems serves.
pub(super) fn status_text(stored: &StoredResource, problems: &[&Problem]) -> &'static str {
    let is_rejected = problems.iter().any(|one| one.severity == Severity::Rejected);
    match (is_rejected, stored.entry.good.is_some()) {
        (false, _) => "good",
        (true, true) => "rejected: the last good version serves",
        (true, false) => "rejected",
    }
}
