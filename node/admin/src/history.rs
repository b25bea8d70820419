//! Lists the revisions of the configuration, and undoes them.

use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::history::{Revision, RevisionList, RollbackRequest};
use tollgate_admin_types::resources::{ChangeResult, ResourceChange};
use tollgate_cluster::state::resources::Resource;
use tollgate_cluster::state::revisions::ChangeSource;
use tollgate_config::entry::name_of;
use tollgate_config::rollback::Target;
use tollgate_config::store::{History, PastChange, PastRevision};

use super::Admin;
use super::admin_request::AdminRequest;
use super::change::{self, CHANGE_TIMEOUT, ChangeOptions, ChangeRequest, field_changes};
use super::params::{self, ParamError, Parameter, Values, only, pairs};
use super::reply::{JSON, Json, JsonResult};

const DEFAULT_LIMIT: usize = 50;
/// How many changes of each revision a list names.
const MAX_LISTED_CHANGES: usize = 10;
/// How many changes one page of a revision has.
const PAGE_CHANGES: usize = 1_000;

pub(super) const LIST_PARAMETERS: [Parameter; 4] = [
    Parameter::new(
        "resource",
        Values::Text,
        "Only revisions that change a resource whose name contains this text.",
    ),
    Parameter::new(
        "source",
        Values::OneOf(&["files", "api", "kubernetes", "keys", "rollback"]),
        "Only revisions from this source.",
    ),
    Parameter::new("before", Values::PositiveInteger, "Only revisions older than this one."),
    Parameter::new("limit", Values::PositiveInteger, "The maximum number of revisions. The default is 50."),
];
pub(super) const PAGE_PARAMETERS: [Parameter; 1] =
    [Parameter::new("page", Values::PositiveInteger, "The page of 1,000 changes to return. The first is 1.")];

const SOURCES: [ChangeSource; 5] = [
    ChangeSource::Files,
    ChangeSource::Api,
    ChangeSource::Kubernetes,
    ChangeSource::Keys,
    ChangeSource::Rollback,
];

/// Which revisions to list.
struct Search {
    /// In lower case.
    resource: String,
    source: Option<ChangeSource>,
    before: u64,
    limit: usize,
}

/// Handles `/v1/history`.
pub(super) async fn list(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<RevisionList> {
    let search = parse_query(uri.query()).map_err(ApiError::bad_request)?;
    let history = latest_history(&admin).await?;
    let is_sought = |change: &PastChange<'_>| {
        search.resource.is_empty() || name_of(change.key).to_lowercase().contains(&search.resource)
    };

    let mut list = RevisionList::default();
    for past in history.newest_first().filter(|past| past.number < search.before) {
        let sought = past.changes.iter().filter(|change| is_sought(change));
        let changes: Vec<_> = sought.take(MAX_LISTED_CHANGES).map(summarize).collect();
        if changes.is_empty() || search.source.is_some_and(|source| source != past.authorship.source) {
            continue;
        }
        if list.revisions.len() == search.limit {
            list.more = true;
            break;
        }
        list.revisions.push(revision(&past, changes));
    }
    Ok(Json(list))
}

/// Handles `/v1/history/{revision}`.
pub(super) async fn get(AdminRequest { admin, uri, path, .. }: AdminRequest) -> JsonResult<Revision> {
    let page = only(uri.query(), "page", params::count).map_err(ApiError::bad_request)?.unwrap_or(1);
    let history = latest_history(&admin).await?;
    let number = path[0].parse().ok();
    let Some(past) = history.newest_first().find(|past| Some(past.number) == number) else {
        return Err(ApiError::not_found(format!("the history has no revision {}", path[0])));
    };

    let changes = past.changes.chunks(PAGE_CHANGES).nth(page - 1).unwrap_or_default().iter().map(|change| {
        let open = |version: Option<&Resource>| Some(history.open(change.key, version?)?.written);
        let fields = field_changes(open(change.before).as_ref(), open(change.after).as_ref());
        ResourceChange { fields, ..summarize(change) }
    });
    Ok(Json(revision(&past, changes.collect())))
}

/// Handles `/v1/rollback`.
pub(super) async fn rollback(
    AdminRequest { admin, operator, body, .. }: AdminRequest,
) -> JsonResult<ChangeResult> {
    // Prevents CSRF: browsers cannot send this content type cross-origin without a preflight.
    if body.media_type != JSON {
        let reason = format!("expected the content type {JSON}, got `{}`", body.media_type);
        return Err(ApiError::new(http::StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
    }
    let RollbackRequest { to, only, dry_run } = body.json().await?;
    let target = match (to, only) {
        (Some(number), None) => Target::After(number),
        (None, Some(number)) => Target::Only(number),
        (None, None) => {
            // Undo the newest revision. Its number is fixed here, so that a retry after a conflict does not undo the
            // newer revision that caused the conflict.
            let history = latest_history(&admin).await?;
            let newest = history.newest_first().next().map(|past| past.number);
            Target::Only(
                newest.ok_or_else(|| ApiError::not_found("nothing was changed: the history is empty"))?,
            )
        }
        (Some(_), Some(_)) => return Err(ApiError::bad_request("expected either `to` or `only`, got both")),
    };
    let options = if dry_run { ChangeOptions::DRY_RUN } else { ChangeOptions::DEFAULT };
    change::change(&admin, &ChangeRequest::Rollback(target), options, &operator).await
}

/// Catches up with the leader, and returns the history. Without a leader, returns this node's possibly stale copy.
async fn latest_history(admin: &Admin) -> Result<History, ApiError> {
    if !admin.store.is_partitioned() {
        let _readable_anyway = admin.store.catch_up(CHANGE_TIMEOUT).await;
    }
    change::history(admin)
}

fn revision(past: &PastRevision<'_>, changes: Vec<ResourceChange>) -> Revision {
    Revision {
        revision: past.number,
        at_ms: past.authorship.at.0,
        by: past.authorship.by.clone(),
        source: source_name(past.authorship.source).to_owned(),
        changes,
        total: past.changes.len(),
    }
}

fn summarize(change: &PastChange<'_>) -> ResourceChange {
    let action = match (change.before, change.after) {
        (None, _) => "created",
        (Some(_), Some(_)) => "changed",
        (Some(_), None) => "deleted",
    };
    ResourceChange { resource: name_of(change.key), action: action.to_owned(), fields: Vec::new() }
}

const fn source_name(source: ChangeSource) -> &'static str {
    match source {
        ChangeSource::Files => "files",
        ChangeSource::Api => "api",
        ChangeSource::Kubernetes => "kubernetes",
        ChangeSource::Keys => "keys",
        ChangeSource::Rollback => "rollback",
    }
}

fn parse_query(query: Option<&str>) -> Result<Search, ParamError> {
    let mut search = Search { resource: String::new(), source: None, before: u64::MAX, limit: DEFAULT_LIMIT };
    for (name, value) in &pairs(query) {
        match name.as_str() {
            "resource" => search.resource = value.to_lowercase(),
            "source" => {
                let found = SOURCES.into_iter().find(|source| source_name(*source) == value);
                let expected = format!("one of {}", SOURCES.map(source_name).join(", "));
                search.source = Some(found.ok_or_else(|| ParamError::invalid_value(name, value, expected))?);
            }
            "before" => search.before = params::count(name, value)? as u64,
            "limit" => search.limit = params::count(name, value)?,
            _ => return Err(ParamError::unknown_name(name, "resource, source, before or limit")),
        }
    }
    Ok(search)
}
