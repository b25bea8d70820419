//! Lists and sets the backends that serve each model name.
//!
//! [`table`] reads the AIGatewayRoutes as a list of names, and [`editor`] changes them.

mod editor;
mod extended;
mod table;

use parking_lot::Mutex;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::forms::FormResult;
use tollgate_admin_types::routing::{ModelRouting, RoutingList, RoutingRequest, TargetStatus};
use tollgate_config::entry::ResourceMap;
use tollgate_crds::Snapshot;

pub(super) use self::editor::Editor;
pub(super) use self::table::Table;
use super::Admin;
use super::admin_request::AdminRequest;
use super::cluster_health::ClusterHealth;
use super::forms::{self, Written};
use super::listing::{self, Listing};
use super::params::{Parameter, Values};
use super::reply::{Json, JsonResult};

pub(super) const LIST_PARAMETERS: [Parameter; 4] = [
    Parameter::new("search", Values::Text, "Only entries whose name or backends contain all of these words."),
    Parameter::new("limit", Values::PositiveInteger, "The size of a page. By default, there is one page."),
    listing::AFTER,
    listing::PAGE,
];

/// A form that edits routes.
pub(super) type RouteForm<'a> =
    dyn Fn(&ResourceMap, &Snapshot, &mut Editor<'_>) -> Result<Written, ApiError> + Sync + 'a;

/// Handles `GET /v1/routing`.
pub(super) async fn list(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<RoutingList> {
    let listing = Listing::parse(uri.query(), usize::MAX)?;
    let config = admin.gateway.config.latest();
    let health = ClusterHealth::read(&admin, &config);
    let table = Table::read(&config.view.resources, &config.snapshot);

    let mut entries = table.entries();
    entries.retain(|entry| {
        listing.matches_search(|| {
            let backends = entry.targets.iter().map(|target| target.backend.name.as_str());
            backends.chain([entry.name.as_str()]).collect::<Vec<_>>().join(" ")
        })
    });
    let sort_key = |entry: &table::Entry| {
        let route = &table.routes[entry.route].name;
        (entry.name.clone(), route.namespace.clone(), route.name.clone(), entry.rule)
    };
    entries.sort_by_cached_key(sort_key);
    let page = listing.page(&entries, sort_key)?;

    let mut models = Vec::new();
    for entry in page.entries {
        let route = &table.routes[entry.route];
        let mut targets = Vec::new();
        for target in &entry.targets {
            targets.push(TargetStatus {
                backend: target.backend.name.clone(),
                namespace: target.backend.namespace.clone(),
                model: target.model.clone().filter(|model| *model != entry.name),
                priority: target.priority,
                weight: target.weight,
                health: health.of(&target.backend).state.name().to_owned(),
                is_disabled: config.disabled.contains(&target.backend),
            });
        }
        targets.sort_by_key(|target| target.priority);
        models.push(ModelRouting {
            name: entry.name.clone(),
            route: route.name.to_string(),
            source: route.source.clone(),
            is_editable: entry.is_editable,
            targets,
        });
    }
    Ok(Json(RoutingList { models, total: entries.len(), next: page.next }))
}

/// Handles `POST /v1/routing`.
pub(super) async fn set(
    AdminRequest { admin, operator, uri, body, .. }: AdminRequest,
) -> JsonResult<FormResult> {
    let RoutingRequest { name, targets } = body.json().await?;
    let form = |_: &ResourceMap, _: &Snapshot, routes: &mut Editor<'_>| {
        routes.set(name.trim(), &targets)?;
        Ok(Written::default())
    };
    submit(&admin, uri.query(), &operator, &form).await
}

/// Like [`forms::submit`]. It also writes the routes that `form` has edited, and reports the editor's warnings.
pub(super) async fn submit(
    admin: &Admin,
    query: Option<&str>,
    operator: &str,
    form: &RouteForm<'_>,
) -> JsonResult<FormResult> {
    let warnings = Mutex::new(Vec::new());
    let with_routes = |resources: &ResourceMap, snapshot: &Snapshot| {
        let mut editor = Editor::new(resources, snapshot);
        let mut written = form(resources, snapshot, &mut editor)?;
        *warnings.lock() = editor.finish(&mut written);
        Ok(written)
    };
    let Json(mut result) = forms::submit(admin, query, operator, &with_routes).await?;
    result.change.warnings.extend(warnings.into_inner());
    Ok(Json(result))
}
