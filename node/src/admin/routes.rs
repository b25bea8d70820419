//! The route table. The router, `/openapi.json` and the index at `/` are all built from it.

use std::sync::LazyLock;

use http::Method;

use super::reply::{Content, JSON};
use super::route::{Kind, Route};
use super::{
    adjustments, audit, backup, budgets, explain, forecast, incidents, keys, kubernetes, nodes, openapi,
    refusals, regions, resources, retention, secrets, spending, status, volumes,
};

pub(super) static ROUTES: LazyLock<Vec<Route>> =
    LazyLock::new(|| [node(), usage(), configuration(), cluster()].into_iter().flatten().collect());

#[rustfmt::skip]
fn node() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/", openapi::index, "List the operations. Browsers get the dashboard, which needs no token."),
        Route::new(Method::GET, "/openapi.json", openapi::document, "Get the OpenAPI document of this API."),
        Route::new(Method::GET, "/healthz", status::healthy, "Liveness probe. Returns 503 if the node needs a restart.")
            .kind(Kind::Probe),
        Route::new(Method::GET, "/readyz", status::ready, "Readiness probe. Returns 503 if the node cannot admit requests.")
            .kind(Kind::Probe),
        Route::new(Method::GET, "/metrics", status::metrics, "Get the Prometheus metrics."),
        Route::new(Method::GET, "/v1/status", status::status, "Get the version, configuration problems, backend health and cluster state."),
    ]
}

#[rustfmt::skip]
fn usage() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/v1/ledger", spending::ledger, "Query usage and cost.")
            .kind(Kind::LedgerQuery).query(spending::parameters()),
        Route::new(Method::GET, "/v1/volumes", volumes::list, "List the files that hold older ledger rows."),
        Route::new(Method::POST, "/v1/volumes/close", volumes::close, "Write all current ledger rows to a volume.")
            .audited(),
        Route::new(Method::POST, "/v1/volumes/retention", retention::set, "Set how long the cluster keeps volumes.")
            .body([Content::of::<retention::RetentionChange>(JSON)]),
        Route::new(Method::GET, "/v1/incidents", incidents::list, "Search all nodes for refused, interrupted and failed-over requests.")
            .query(incidents::parameters()),
        Route::new(Method::GET, "/v1/refusals", refusals::list, "List the latest refused and budget-truncated requests of all nodes.")
            .query(refusals::PARAMETERS),
        Route::new(Method::POST, "/v1/explain", explain::explain, "Show the route and budgets of a model request without sending it.")
            .body([Content::of::<explain::ExplainRequest>(JSON)]),
        Route::new(Method::GET, "/v1/budgets", budgets::list, "List the budgets and their balances."),
        Route::new(Method::GET, "/v1/budgets/forecast", forecast::list, "Forecast when the most used buckets run out."),
        Route::new(Method::POST, adjustments::GIVE_PATH, adjustments::adjust, "Add an amount to a budget for the current window.")
            .body([Content::of::<adjustments::AdjustmentRequest>(JSON)]),
        Route::new(Method::POST, "/v1/budgets/reset", adjustments::adjust, "Restore a budget to its full amount.")
            .body([Content::of::<adjustments::AdjustmentRequest>(JSON)]),
        Route::new(Method::GET, "/v1/budgets/log", adjustments::log, "List the manual budget adjustments, oldest first."),
    ]
}

#[rustfmt::skip]
fn configuration() -> Vec<Route> {
    let (all, namespaced, unnamespaced) = (resources::PATH, "/v1/resources/{kind}/{namespace}/{name}", "/v1/resources/{kind}/{name}");
    vec![
        Route::new(Method::GET, all, resources::list, "List the resources and their problems.")
            .query(resources::LIST_PARAMETERS),
        Route::new(Method::PUT, all, resources::put, "Create or replace resources atomically.")
            .query(resources::CHANGE_PARAMETERS).body(resources::manifests()),
        Route::new(Method::POST, all, resources::put, "The same as PUT.")
            .query(resources::CHANGE_PARAMETERS).body(resources::manifests()),
        Route::new(Method::DELETE, all, resources::delete_listed, "Delete the resources in the request body atomically.")
            .query(resources::CHANGE_PARAMETERS).body(resources::manifests()),
        Route::new(Method::GET, namespaced, resources::get, "Get a resource."),
        Route::new(Method::DELETE, namespaced, resources::delete_one, "Delete a resource.")
            .query(resources::CHANGE_PARAMETERS),
        Route::new(Method::GET, unnamespaced, resources::get, "Get a resource that has no namespace."),
        Route::new(Method::DELETE, unnamespaced, resources::delete_one, "Delete a resource that has no namespace.")
            .query(resources::CHANGE_PARAMETERS),
        Route::new(Method::GET, "/v1/keys", keys::list, "List the API keys of all consumers."),
        Route::new(Method::POST, "/v1/keys", keys::edit, "Add, expire or remove an API key of a consumer.")
            .body([Content::of::<keys::KeyChange>(JSON)]),
        Route::new(Method::GET, "/v1/audit", audit::list, "List the changes that operators made, newest first.")
            .query(audit::PARAMETERS),
    ]
}

#[rustfmt::skip]
fn cluster() -> Vec<Route> {
    vec![
        Route::new(Method::GET, "/v1/nodes", nodes::list, "List the nodes of the cluster."),
        Route::new(Method::POST, "/v1/nodes/leave", nodes::leave, "Stop this node and remove it from the cluster.")
            .audited(),
        Route::new(Method::POST, "/v1/nodes/{id}/forget", nodes::forget, "Remove a stopped node from the cluster.")
            .audited(),
        Route::new(Method::POST, "/v1/nodes/{id}/promote", nodes::promote, "Make a node a voter.")
            .audited(),
        Route::new(Method::GET, "/v1/kubernetes", kubernetes::list, "List the Kubernetes clusters."),
        Route::new(Method::GET, "/v1/kubernetes/{name}/difference", kubernetes::difference, "Show what promoting a Kubernetes cluster would change."),
        Route::new(Method::POST, "/v1/kubernetes/{name}/promote", kubernetes::promote, "Make a Kubernetes cluster the config cluster.")
            .audited(),
        Route::new(Method::POST, "/v1/kubernetes/{name}/forget", kubernetes::forget, "Remove a standby Kubernetes cluster and its endpoints.")
            .audited(),
        Route::new(Method::GET, "/v1/regions", regions::list, "List the regions with their nodes, latency and leases."),
        Route::new(Method::POST, "/v1/regions/release", regions::release, "Release the amounts withheld for a lost region.")
            .query(regions::RELEASE_PARAMETERS).audited(),
        Route::new(Method::POST, regions::RECOVER_PATH, regions::recover, "Preview or perform recovery from the loss of a majority.")
            .query(regions::RECOVER_PARAMETERS).audited(),
        Route::new(Method::POST, "/v1/cluster/join-token", secrets::join_token, "Rotate the join token.")
            .query(secrets::JOIN_TOKEN_PARAMETERS).audited(),
        Route::new(Method::POST, "/v1/cluster/gossip-key", secrets::gossip_key, "Rotate the gossip encryption key.")
            .audited(),
        Route::new(Method::POST, backup::PATH, backup::state, "Get an encrypted copy of the replicated state.")
            .kind(Kind::LedgerQuery).body([Content::of::<backup::BackupRequest>(JSON)]),
        Route::new(Method::GET, "/v1/backup/volumes/{digest}/{part}", backup::volume, "Get 6 MiB of a volume. The first part is 0.")
            .kind(Kind::LedgerQuery),
        Route::new(Method::POST, "/v1/snapshot", nodes::snapshot, "Write a Raft snapshot on this node."),
    ]
}
