//! Lists resources with their problems, and applies changes atomically.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};
use tokio::time::{Instant, sleep};
use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Problem, Severity, Written};
use tollgate_runtime::clock;

use super::Admin;
use super::keys::KeyWish;
use super::question::pairs;
use super::reply::{ApiError, ConfigProblem, Content, JSON, Json, JsonResult, Location};
use super::route::{Call, Parameter, RequestBody, Values};
use crate::config::Active;
use crate::config::edit::{Asked, Edits, Reach, apply, delete};
use crate::config::entry::{Held, key_of, name_of};
use crate::config::revision::Known;
use crate::config::store::Unwritten;

/// The base path of the resource endpoints.
pub(crate) const PATH: &str = "/v1/resources";
/// The media type that `tollgate apply` sends: resources with their substituted variables and source locations.
pub(crate) const WRITTEN: &str = "application/vnd.tollgate.written+json";
/// The maximum size of a request body.
const MOST_BYTES: usize = 64 << 20;
/// The timeout for each step of a change.
const WITHIN: Duration = Duration::from_secs(10);
/// The maximum number of attempts when concurrent writes conflict.
const MOST_CONFLICTS: usize = 5;
/// The interval between checks that a change is active on this node.
const LOOK: Duration = Duration::from_millis(5);

pub(super) const LIST_PARAMETERS: [Parameter; 1] =
    [Parameter::new("kind", Values::Text, "Only resources of this kind.")];
pub(super) const CHANGE_PARAMETERS: [Parameter; 3] = [
    Parameter::new("dry-run", Values::Boolean, "Validate the change without storing it."),
    Parameter::new("take-over", Values::Boolean, "Also change resources that come from configuration files."),
    Parameter::new("file", Values::Text, "The file name that problems refer to."),
];

#[derive(Serialize, JsonSchema)]
pub(super) struct ResourceList {
    revision: u64,
    resources: Vec<ResourceStatus>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ResourceStatus {
    group: String,
    kind: String,
    namespace: String,
    name: String,
    source: String,
    at: Location,
    revision: u64,
    /// `good`, `rejected`, or `rejected: the last good version serves`.
    status: &'static str,
    problems: Vec<ConfigProblem>,
    /// The resource as it was written, without secrets.
    object: Value,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ChangeResult {
    revision: u64,
    dry_run: bool,
    resources: Vec<ResourceChange>,
    warnings: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct ResourceChange {
    resource: String,
    action: &'static str,
}

/// The accepted request bodies.
pub(super) fn manifests() -> [Content; 4] {
    let [yaml, x_yaml, json] =
        ["application/yaml", "application/x-yaml", JSON].map(Content::of::<Map<String, Value>>);
    [yaml, x_yaml, json, Content::of::<Vec<Map<String, Value>>>(WRITTEN)]
}

pub(super) async fn put(Call { admin, operator, uri, body, .. }: Call) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let wish = Wish::Apply(read(body, uri.query()).await?);
    change(&admin, &wish, options, &operator).await
}

pub(super) async fn delete_listed(Call { admin, operator, uri, body, .. }: Call) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let keys = read(body, uri.query()).await?.load()?.loaded.iter().map(key_of).collect();
    change(&admin, &Wish::Delete(keys), options, &operator).await
}

pub(super) async fn delete_one(Call { admin, operator, uri, path, .. }: Call) -> JsonResult<ChangeResult> {
    let options = options(uri.query())?;
    let (key, _) = find(&admin.gateway.config.latest(), &path)?;
    change(&admin, &Wish::Delete(vec![key]), options, &operator).await
}

/// A requested change to the stored resources.
pub(super) enum Wish {
    Apply(Body),
    Keys(KeyWish),
    Delete(Vec<ResourceKey>),
}

/// The resources in a request body.
pub(super) enum Body {
    Text { name: String, text: String },
    Written(Vec<Written>),
}

/// How a change is applied.
#[derive(Clone, Copy)]
pub(super) struct ChangeOptions {
    is_dry_run: bool,
    reach: Reach,
}

impl ChangeOptions {
    pub(super) const DEFAULT: Self = Self { is_dry_run: false, reach: Reach::Own };
}

fn options(query: Option<&str>) -> Result<ChangeOptions, ApiError> {
    let mut options = ChangeOptions::DEFAULT;
    for (name, value) in pairs(query) {
        match (name.as_str(), value.as_str()) {
            ("dry-run", "true" | "") => options.is_dry_run = true,
            ("take-over", "true" | "") => options.reach = Reach::Files,
            ("dry-run" | "take-over", "false") | ("file", _) => {}
            _ => {
                let what = "expected dry-run=true, take-over=true or file=NAME";
                return Err(ApiError::bad_request(format!("{what}, got `{name}={value}`")));
            }
        }
    }
    Ok(options)
}

async fn read(body: RequestBody, query: Option<&str>) -> Result<Body, ApiError> {
    let kind = body.media_type.clone();
    // Prevents CSRF: browsers cannot send these content types cross-origin without a preflight.
    if !manifests().iter().any(|content| content.media_type == kind) {
        let why = format!("expected the content type application/yaml or application/json, got `{kind}`");
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
    }
    let file = pairs(query).into_iter().find(|(name, _)| name == "file");
    let name = file.map_or_else(|| "api".to_owned(), |(_, file)| file);
    let bytes =
        body.bytes(MOST_BYTES).await.map_err(|why| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, why))?;
    let malformed =
        |why: &dyn std::fmt::Display| ApiError::bad_request(format!("invalid request body: {why}"));
    if kind == WRITTEN {
        return serde_json::from_slice(&bytes).map(Body::Written).map_err(|error| malformed(&error));
    }
    let text = std::str::from_utf8(&bytes).map_err(|error| malformed(&error))?;
    Ok(Body::Text { name, text: text.to_owned() })
}

impl Body {
    fn load(&self) -> Result<Asked, ApiError> {
        let (mut loaded, mut problems) = (Vec::new(), Vec::new());
        match self {
            Self::Text { name, text } => (loaded, problems) = tollgate_crds::parse_as_is(name, text),
            Self::Written(all) => {
                for (one, found) in all.iter().map(Written::load) {
                    loaded.extend(one);
                    problems.extend(found);
                }
            }
        }
        if loaded.is_empty() && problems.is_empty() {
            let why = "expected at least one resource, got none".to_owned();
            return Err(ApiError::bad_request(why));
        }
        Ok(Asked { loaded, problems, at_s: clock::unix_ms() / 1_000, reach: Reach::Own })
    }
}

/// Validates and stores a change, retrying if a concurrent write conflicts.
pub(super) async fn change(
    admin: &Admin,
    wish: &Wish,
    options: ChangeOptions,
    by: &str,
) -> JsonResult<ChangeResult> {
    let (store, ChangeOptions { is_dry_run, reach }) = (&admin.store, options);
    let mut conflict = String::new();
    for _ in 0..MOST_CONFLICTS {
        if let Err(error) = store.catch_up(WITHIN).await {
            return Err(ApiError::unavailable(format!("nothing was changed: {error}")));
        }
        let standing = store.standing();
        let applied = |body: &Body| {
            let known = Known { counted: &|kept| store.counted(kept), offered: &store.offered };
            body.load().map(|asked| apply(&standing.holdings, Asked { reach, ..asked }, known))
        };
        let edits = match wish {
            Wish::Apply(body) => applied(body)?,
            Wish::Keys(wish) => applied(&Body::Written(vec![wish.written(&standing.holdings)?]))?,
            Wish::Delete(keys) => delete(&standing.holdings, keys, reach),
        };
        let edits = edits.map_err(|problems| rejected(&problems))?;
        if is_dry_run || edits.changes.is_empty() {
            return Ok(done(standing.revision, &edits, options));
        }
        match store.write(&edits.changes, by, WITHIN).await {
            Ok(revision) => {
                in_force(admin, revision).await;
                return Ok(done(revision, &edits, options));
            }
            Err(Unwritten::Conflict(why)) => conflict = why,
            Err(Unwritten::Refused(why)) => return Err(ApiError::unprocessable(why)),
            Err(Unwritten::Unreachable(why)) => {
                let message = format!("the change may not have been stored; retry it: {why}");
                return Err(ApiError::unavailable(message));
            }
        }
    }
    Err(ApiError::conflict(format!("nothing was changed because of concurrent writes: {conflict}")))
}

/// Waits until `revision` is active on this node, so that the client's next request sees the change.
async fn in_force(admin: &Admin, revision: u64) {
    let deadline = Instant::now() + WITHIN;
    while admin.gateway.config.latest().standing.revision < revision && Instant::now() < deadline {
        sleep(LOOK).await;
    }
}

fn done(revision: u64, edits: &Edits, options: ChangeOptions) -> Json<ChangeResult> {
    let resources =
        edits.done.iter().map(|(name, done)| ResourceChange { resource: name.clone(), action: done.word() });
    let warnings = edits.warnings.iter().map(ToString::to_string).collect();
    Json(ChangeResult { revision, dry_run: options.is_dry_run, resources: resources.collect(), warnings })
}

fn rejected(problems: &[Problem]) -> ApiError {
    let lines: Vec<String> = problems.iter().map(|one| format!("\n{one}")).collect();
    ApiError::unprocessable(format!("nothing was changed because of these problems:{}", lines.concat()))
        .with_problems(problems)
}

pub(super) async fn list(Call { admin, uri, .. }: Call) -> JsonResult<ResourceList> {
    let mut kind = None;
    for (name, value) in pairs(uri.query()) {
        match name.as_str() {
            "kind" => kind = Some(value),
            _ => return Err(ApiError::bad_request(format!("expected kind, got `{name}`"))),
        }
    }
    let active = admin.gateway.config.latest();
    let fits = |key: &ResourceKey| kind.as_ref().is_none_or(|kind| is_kind(kind, &key.kind));
    let all = active.standing.holdings.iter().filter(|(key, _)| fits(key));
    let resources = all.map(|(key, held)| shown(&active, key, held)).collect();
    Ok(Json(ResourceList { revision: active.standing.revision, resources }))
}

pub(super) async fn one(Call { admin, path, .. }: Call) -> JsonResult<ResourceStatus> {
    let active = admin.gateway.config.latest();
    let (key, held) = find(&active, &path)?;
    Ok(Json(shown(&active, &key, &held)))
}

/// Finds a resource by `kind/namespace/name`, or by `kind/name` if it has no namespace.
fn find(active: &Active, named: &[String]) -> Result<(ResourceKey, Arc<Held>), ApiError> {
    let (kind, name) = (&named[0], &named[named.len() - 1]);
    let namespace = if let [_, namespace, _] = named { namespace } else { "" };
    let is_it =
        |key: &ResourceKey| is_kind(kind, &key.kind) && key.namespace == namespace && key.name == *name;
    let found = active.standing.holdings.iter().find(|(key, _)| is_it(key));
    let found = found.map(|(key, held)| (key.clone(), Arc::clone(held)));
    found.ok_or_else(|| ApiError::not_found(format!("there is no {kind} {namespace}/{name}")))
}

/// Matches a kind case-insensitively, in singular or plural: `budgets` matches `Budget`.
pub(crate) fn is_kind(asked: &str, kind: &str) -> bool {
    let (asked, kind) = (asked.to_ascii_lowercase(), kind.to_ascii_lowercase());
    let plural = kind.strip_suffix('y').map_or_else(|| format!("{kind}s"), |stem| format!("{stem}ies"));
    asked == kind || asked == plural
}

/// Returns a resource's status, without secrets.
fn shown(active: &Active, key: &ResourceKey, held: &Held) -> ResourceStatus {
    let name = name_of(key);
    let problems: Vec<&Problem> = active.problems.iter().filter(|one| one.resource == name).collect();
    let is_rejected = problems.iter().any(|one| one.severity == Severity::Rejected);
    let status = match (is_rejected, held.entry.good.is_some()) {
        (false, _) => "good",
        (true, true) => "rejected: the last good version serves",
        (true, false) => "rejected",
    };
    let written = &held.entry.written;
    let ResourceKey { group, kind, namespace, name } = key.clone();
    ResourceStatus {
        group,
        kind,
        namespace,
        name,
        source: held.entry.source.to_string(),
        at: Location { file: written.file.clone(), line: written.line },
        revision: held.revision,
        status,
        problems: problems.into_iter().map(ConfigProblem::from).collect(),
        object: written.shown(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_are_meant_as_people_type_them() {
        #[rustfmt::skip]
        let rows = [
            ("budget",                "Budget",                true),
            ("Budgets",               "Budget",                true),
            ("backendsecuritypolicies", "BackendSecurityPolicy", true),
            ("budge",                 "Budget",                false),
            ("",                      "Budget",                false),
        ];
        for (asked, kind, want) in rows {
            assert_eq!(is_kind(asked, kind), want, "{asked}");
        }
    }
}
