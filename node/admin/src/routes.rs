//! The route table. The router, `/openapi.json` and the index at `/` are all built from it.
//!
//! A route has a name, a method, a path, the roles that may call it, a handler and a summary. Generated clients use the
//! name, so it must not change. Two builder methods add behavior:
//! - `kind` selects where the handler runs and under which concurrency limit, whatever the route's subject. `Probe` and
//!   `SignIn` run on the admin thread. `LedgerQuery` runs on a blocking thread like the default, but has its own limit.
//! - `audited` makes the router write an audit record on success. The other routes that change state write their own.

use std::sync::LazyLock;

use http::Method;
use tollgate_admin_types as api;
use tollgate_admin_types::adjustments::AdjustmentRequest;
use tollgate_admin_types::backends::SwitchRequest;
use tollgate_admin_types::backup::BackupRequest;
use tollgate_admin_types::budgets::{BudgetForm, FailOpenRequest, ReturnForfeitsRequest};
use tollgate_admin_types::explain::ExplainRequest;
use tollgate_admin_types::guardrails::TestRequest;
use tollgate_admin_types::history::RollbackRequest;
use tollgate_admin_types::key_lifecycle::{KeyReplacement, KeySelector, KeyUpdate, NewKey};
use tollgate_admin_types::keys::KeyChange;
use tollgate_admin_types::mcp_connections::McpDisconnectRequest;
use tollgate_admin_types::models::TrialRequest;
use tollgate_admin_types::offboard::OffboardRequest;
use tollgate_admin_types::prices::PriceForm;
use tollgate_admin_types::providers::{
    ConnectionTestRequest, ProviderRequest, RemoveProviderRequest, RotateProviderRequest,
};
use tollgate_admin_types::pseudonymize::PseudonymizeRequest;
use tollgate_admin_types::reconciliation::Exports;
use tollgate_admin_types::routing::RoutingRequest;
use tollgate_admin_types::segments::RetentionChange;
use tollgate_admin_types::sign_in::{StartRequest, TokenRequest};
use tollgate_admin_types::teams::{OverrideForm, RemoveTeamForm, TeamForm, UsersForm};
use tollgate_admin_types::tokens::TokenSpec;

use super::admin_request::AdminRequest;
use super::keys::lifecycle;
use super::openapi::OpenApi;
use super::reply::{Content, JSON, Json};
use super::route::Access::{Admins, AllRoles, Managers, Public, Readers, Writers};
use super::route::{Kind, Route};
use super::{
    adjustments, audit, backends, backup, budget_form, budgets, capacities, cluster_keys, content, doctor,
    explain, export, fail_open, forecast, forfeits, forms, guardrails, history, incidents, inventory, keys,
    kubernetes, listing, mcp_connections, me, models, nodes, offboard, openapi, price_form, providers,
    pseudonymize, reconciliation, refusals, regions, repairs, requests, resources, retention, routing,
    secrets, segments, sign_in, spending, status, teams, tokens,
};

pub(super) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    [
        node(),
        authentication(),
        mcp_sign_in(),
        usage(),
        configuration(),
        api_keys(),
        backends_and_models(),
        team_forms(),
        cluster(),
    ]
    .into_iter()
    .flatten()
    .collect()
});

async fn index(_: AdminRequest) -> String {
    openapi::index(&ROUTES)
}

async fn openapi_document(_: AdminRequest) -> Json<OpenApi> {
    Json(openapi::document(&ROUTES))
}

#[rustfmt::skip]
fn node() -> Vec<Route> {
    vec![
        Route::new("listOperations", Method::GET, "/", AllRoles, index,
            "List the operations. Browsers get the console, which needs no token."),
        Route::new("getOpenApi", Method::GET, "/openapi.json", AllRoles, openapi_document,
            "Get the OpenAPI document of this API."),
        Route::new("checkLiveness", Method::GET, "/healthz", Public, status::healthy,
            "Liveness probe. Returns 503 if the node needs a restart.")
            .kind(Kind::Probe),
        Route::new("checkReadiness", Method::GET, "/readyz", Public, status::ready,
            "Readiness probe. Returns 503 if the node cannot admit requests.")
            .kind(Kind::Probe),
        Route::new("getMetrics", Method::GET, "/metrics", Readers, status::metrics,
            "Get the Prometheus metrics."),
        Route::new("getStatus", Method::GET, "/v1/status", Readers, status::status,
            "Get the version, configuration problems, backend health and cluster state."),
        Route::new("runDoctor", Method::GET, "/v1/doctor", Readers, doctor::report,
            "Check the cluster against a checklist for production."),
    ]
}

#[rustfmt::skip]
fn mcp_sign_in() -> Vec<Route> {
    vec![
        Route::new("beginMcpConnection", Method::GET, tollgate_oauth::CONNECT_PATH, Public, mcp_connections::connect,
            "Redirect a browser that has opened its user's link to an MCP server's sign-in.")
            .kind(Kind::SignIn),
        Route::new("finishMcpConnection", Method::GET, tollgate_oauth::CALLBACK_PATH, Public, mcp_connections::callback,
            "Receive the response of an MCP server's sign-in.")
            .kind(Kind::SignIn),
        Route::new("getMcpClientMetadata", Method::GET, tollgate_oauth::CLIENT_METADATA_PATH, Public, mcp_connections::client_metadata,
            "Get the document that describes the gateway as an OAuth client of an MCP server.")
            .kind(Kind::Probe),
        Route::new("listMcpConnections", Method::GET, api::mcp_connections::PATH, AllRoles, mcp_connections::list,
            "List the MCP servers at which the caller can sign in, and their connections."),
        Route::new("endMcpConnection", Method::POST, api::mcp_connections::DISCONNECT_PATH, AllRoles, mcp_connections::disconnect,
            "Delete and revoke the caller's tokens for an MCP server.")
            .body([Content::of::<McpDisconnectRequest>(JSON)]),
    ]
}

#[rustfmt::skip]
fn authentication() -> Vec<Route> {
    vec![
        Route::new("getSignInConfig", Method::GET, "/auth/config", Public, sign_in::browser::config,
            "Get the URL at which browsers sign in.")
            .kind(Kind::Probe),
        Route::new("beginBrowserSignIn", Method::GET, sign_in::browser::LOGIN_PATH, Public, sign_in::browser::login,
            "Redirect a browser to the OpenID provider.")
            .kind(Kind::SignIn).query(sign_in::browser::LOGIN_PARAMETERS),
        Route::new("finishBrowserSignIn", Method::GET, sign_in::CALLBACK_PATH, Public, sign_in::browser::callback,
            "Receive the OpenID provider's response.")
            .kind(Kind::SignIn),
        Route::new("signOut", Method::POST, "/auth/logout", Public, sign_in::browser::logout,
            "Remove the session cookie.")
            .kind(Kind::Probe),
        Route::new("beginCliSignIn", Method::POST, "/auth/start", Public, sign_in::cli::start,
            "Begin a sign-in of the CLI.")
            .kind(Kind::SignIn).body([Content::of::<StartRequest>(JSON)]),
        Route::new("getCliTokens", Method::POST, "/auth/token", Public, sign_in::cli::token,
            "Finish a sign-in of the CLI, or refresh its tokens.")
            .kind(Kind::SignIn).body([Content::of::<TokenRequest>(JSON)]),
        Route::new("getCaller", Method::GET, "/v1/me", AllRoles, me::me,
            "Get the caller's role and scope."),
        Route::new("listTokens", Method::GET, "/v1/tokens", AllRoles, tokens::list,
            "List the tokens that have a role."),
        Route::new("createToken", Method::POST, "/v1/tokens", Writers, tokens::create,
            "Create a token that has a role.")
            .body([Content::of::<TokenSpec>(JSON)]),
        Route::new("deleteToken", Method::DELETE, "/v1/tokens/{name}", Writers, tokens::delete,
            "Delete a token, by its name or by its hash (`sha256:…`)."),
        Route::new("offboardUser", Method::POST, offboard::PATH, Admins, offboard::offboard,
            "End a person's sessions, tokens and keys, and list the service keys that they created.")
            .body([Content::of::<OffboardRequest>(JSON)]),
    ]
}

#[rustfmt::skip]
fn usage() -> Vec<Route> {
    vec![
        Route::new("queryLedger", Method::GET, "/v1/ledger", AllRoles, spending::ledger,
            "Query usage and cost.")
            .kind(Kind::SelfLimited).query(spending::parameters()),
        Route::new("pseudonymizePerson", Method::POST, pseudonymize::PATH, Admins, pseudonymize::pseudonymize,
            "Replace a person's names in the ledger and in the logs, and erase their content.")
            .kind(Kind::LedgerQuery).body([Content::of::<PseudonymizeRequest>(JSON)]),
        Route::new("reconcileWithReports", Method::GET, reconciliation::PATH, Readers, reconciliation::with_reports,
            "Compare the ledger with providers' usage and cost reports.")
            .kind(Kind::LedgerQuery).query(reconciliation::REPORT_PARAMETERS),
        Route::new("reconcileWithExports", Method::POST, reconciliation::PATH, Readers, reconciliation::with_exports,
            "Compare the ledger with the sums of billing exports. Changes nothing.")
            .kind(Kind::LedgerQuery).query(reconciliation::EXPORT_PARAMETERS).body([Content::of::<Exports>(JSON)]),
        Route::new("listDailyReconciliations", Method::GET, "/v1/reconciliation/daily", Readers, reconciliation::daily,
            "Get the totals of the latest daily comparisons."),
        Route::new("listSegments", Method::GET, "/v1/volumes", Readers, segments::list,
            "List the files that hold older ledger rows."),
        Route::new("closeSegment", Method::POST, "/v1/volumes/close", Admins, segments::close,
            "Write all current ledger rows to a segment.")
            .audited(),
        Route::new("setRetention", Method::POST, "/v1/volumes/retention", Admins, retention::set,
            "Set how long the cluster keeps segments.")
            .body([Content::of::<RetentionChange>(JSON)]),
        Route::new("listRequests", Method::GET, "/v1/requests", AllRoles, requests::list,
            "Search the request logs of all nodes.")
            .query(requests::parameters()),
        Route::new("getRequestContent", Method::GET, "/v1/requests/{id}/content", AllRoles, content::read,
            "Read a request's prompt and response. Needs readContent, and is audited.")
            .kind(Kind::LedgerQuery).query(content::PARAMETERS),
        Route::new("listModels", Method::GET, "/v1/models", AllRoles, models::list,
            "List the models of the person who has signed in, or of the key in x-tollgate-key."),
        Route::new("tryModel", Method::POST, "/v1/models/try", Writers, models::trial,
            "Send one message to a model with that credential, at the cost of its budgets.")
            .body([Content::of::<TrialRequest>(JSON)]),
        Route::new("listCapacities", Method::GET, "/v1/capacities", Readers, capacities::list,
            "List the queues for provider capacity."),
        Route::new("listIncidents", Method::GET, "/v1/incidents", AllRoles, incidents::list,
            "Search all nodes for refused, interrupted and failed-over requests.")
            .query(incidents::parameters()),
        Route::new("listRefusals", Method::GET, "/v1/refusals", AllRoles, refusals::list,
            "List the latest refused and budget-truncated requests of all nodes.")
            .query(refusals::PARAMETERS),
        Route::new("explainRequest", Method::POST, "/v1/explain", Readers, explain::explain,
            "Show the route and budgets of a model request without sending it.")
            .body([Content::of::<ExplainRequest>(JSON)]),
        Route::new("testGuardrails", Method::POST, api::guardrails::PATH, Admins, guardrails::test,
            "Show what a text would trigger in each Guardrail.")
            .body([Content::of::<TestRequest>(JSON)]),
        Route::new("listBudgets", Method::GET, "/v1/budgets", AllRoles, budgets::list,
            "List the budgets and their balances.")
            .query(listing::parameters()),
        Route::new("setBudget", Method::POST, api::budgets::PATH, Admins, budget_form::set,
            "Create or change a Budget.")
            .query(forms::PARAMETERS).body([Content::of::<BudgetForm>(JSON)]),
        Route::new("forecastBudgets", Method::GET, "/v1/budgets/forecast", AllRoles, forecast::list,
            "Forecast when buckets run out, most used first.")
            .query(forecast::parameters()),
        Route::new("creditBudget", Method::POST, adjustments::GIVE_PATH, Managers, adjustments::adjust,
            "Add an amount to a budget for the current window.")
            .body([Content::of::<AdjustmentRequest>(JSON)]),
        // `adjust` tells these three apart by the path.
        Route::new("debitBudget", Method::POST, adjustments::TAKE_BACK_PATH, Managers, adjustments::adjust,
            "Take back a top-up of the current window, as far as it is not spent.")
            .body([Content::of::<AdjustmentRequest>(JSON)]),
        Route::new("resetBudget", Method::POST, "/v1/budgets/reset", Admins, adjustments::adjust,
            "Restore a budget to its full amount.")
            .body([Content::of::<AdjustmentRequest>(JSON)]),
        Route::new("returnForfeits", Method::POST, "/v1/budgets/return-forfeits", Admins, forfeits::give_back,
            "Give budgets back what lost nodes have forfeited.")
            .body([Content::of::<ReturnForfeitsRequest>(JSON)]),
        Route::new("failOpen", Method::POST, "/v1/budgets/fail-open", Admins, fail_open::order,
            "Let the reachable nodes serve strict budgets without a quorum, for a stated time.")
            .body([Content::of::<FailOpenRequest>(JSON)]),
        Route::new("listBudgetAdjustments", Method::GET, "/v1/budgets/log", AllRoles, adjustments::log,
            "List the manual budget adjustments, oldest first."),
    ]
}

#[rustfmt::skip]
fn configuration() -> Vec<Route> {
    let all = api::resources::PATH;
    let namespaced = "/v1/resources/{kind}/{namespace}/{name}";
    let unnamespaced = "/v1/resources/{kind}/{name}";
    vec![
        Route::new("listResources", Method::GET, all, Readers, resources::list,
            "List the resources and their problems.")
            .query(resources::LIST_PARAMETERS),
        Route::new("applyResources", Method::PUT, all, Admins, resources::put,
            "Create or replace resources atomically.")
            .query(resources::CHANGE_PARAMETERS).body(resources::manifests()),
        Route::new("postResources", Method::POST, all, Admins, resources::put,
            "The same as PUT.")
            .query(resources::CHANGE_PARAMETERS).body(resources::manifests()),
        Route::new("deleteResources", Method::DELETE, all, Admins, resources::delete_listed,
            "Delete the resources in the request body atomically.")
            .query(resources::CHANGE_PARAMETERS).body(resources::manifests()),
        Route::new("getResource", Method::GET, namespaced, Readers, resources::get,
            "Get a resource."),
        Route::new("deleteResource", Method::DELETE, namespaced, Admins, resources::delete_one,
            "Delete a resource.")
            .query(resources::CHANGE_PARAMETERS),
        Route::new("getClusterResource", Method::GET, unnamespaced, Readers, resources::get,
            "Get a resource that has no namespace."),
        Route::new("deleteClusterResource", Method::DELETE, unnamespaced, Admins, resources::delete_one,
            "Delete a resource that has no namespace.")
            .query(resources::CHANGE_PARAMETERS),
        Route::new("diffResources", Method::POST, api::resources::DIFF_PATH, Admins, resources::diff,
            "Compare manifests with the resources of any source, and predict the effects. Changes nothing.")
            .query(resources::DIFF_PARAMETERS).body(resources::manifests()),
        Route::new("listRevisions", Method::GET, api::history::PATH, Readers, history::list,
            "List the revisions of the configuration, newest first.")
            .query(history::LIST_PARAMETERS),
        Route::new("getRevision", Method::GET, "/v1/history/{revision}", Readers, history::get,
            "Get the old and new values of a revision.")
            .query(history::PAGE_PARAMETERS),
        Route::new("rollBack", Method::POST, api::history::ROLLBACK_PATH, Admins, history::rollback,
            "Undo revisions, as a new revision.")
            .body([Content::of::<RollbackRequest>(JSON)]),
        Route::new("disableBackend", Method::POST, api::backends::DISABLE_PATH, Admins, backends::disable,
            "Send no new requests to a backend, on all nodes.")
            .body([Content::of::<SwitchRequest>(JSON)]),
        Route::new("enableBackend", Method::POST, api::backends::ENABLE_PATH, Admins, backends::enable,
            "Send requests to a disabled backend again.")
            .body([Content::of::<SwitchRequest>(JSON)]),
        Route::new("exportResources", Method::GET, api::resources::EXPORT_PATH, Admins, export::export,
            "Get the resources as a file that can be applied again.")
            .query(export::PARAMETERS),
        Route::new("listAuditEntries", Method::GET, "/v1/audit", Readers, audit::list,
            "List the changes that operators made, newest first.")
            .query(audit::PARAMETERS),
    ]
}

#[rustfmt::skip]
fn api_keys() -> Vec<Route> {
    let selector = [Content::of::<KeySelector>(JSON)];
    vec![
        Route::new("listKeys", Method::GET, "/v1/keys", AllRoles, keys::list,
            "List the API keys with their limits and spend.")
            .query(listing::parameters()),
        Route::new("createKey", Method::POST, api::key_lifecycle::CREATE_PATH, Writers, lifecycle::create,
            "Create an API key with its limits, unless one has its ID.")
            .body([Content::of::<NewKey>(JSON)]),
        Route::new("lookupKey", Method::POST, api::key_lifecycle::LOOKUP_PATH, AllRoles, lifecycle::lookup,
            "Find a key by its ID, name or value. Changes nothing.")
            .body(selector),
        Route::new("updateKey", Method::POST, api::key_lifecycle::UPDATE_PATH, Writers, lifecycle::update,
            "Change a key's limits, expiry or metadata.")
            .body([Content::of::<KeyUpdate>(JSON)]),
        Route::new("suspendKey", Method::POST, api::key_lifecycle::SUSPEND_PATH, Writers, lifecycle::suspend,
            "Refuse a key until it is resumed.")
            .body(selector),
        Route::new("resumeKey", Method::POST, api::key_lifecycle::RESUME_PATH, Writers, lifecycle::resume,
            "Accept a suspended key again.")
            .body(selector),
        Route::new("replaceKey", Method::POST, api::key_lifecycle::REPLACE_PATH, Writers, lifecycle::replace,
            "Replace a key with one that continues its limits.")
            .body([Content::of::<KeyReplacement>(JSON)]),
        Route::new("revokeKey", Method::POST, api::key_lifecycle::REVOKE_PATH, Writers, lifecycle::revoke,
            "Delete a key and its limits. The ledger keeps its usage.")
            .body(selector),
        Route::new("editKeys", Method::POST, "/v1/keys", Writers, keys::edit,
            "Add, expire and remove keys in one change, in the format of manifests.")
            .body([Content::of::<KeyChange>(JSON)]),
    ]
}

#[rustfmt::skip]
fn team_forms() -> Vec<Route> {
    vec![
        Route::new("listTeams", Method::GET, api::teams::PATH, AllRoles, teams::list,
            "List the teams with their models and budgets.")
            .query(listing::parameters()),
        Route::new("listTeamMembers", Method::GET, api::teams::MEMBERS_PATH, AllRoles, teams::members,
            "List the users who have a Consumer in a team.")
            .query(listing::parameters()),
        Route::new("setTeam", Method::POST, api::teams::PATH, Admins, teams::set,
            "Create or change a Team and its Budgets.")
            .query(forms::PARAMETERS).body([Content::of::<TeamForm>(JSON)]),
        Route::new("setTeamOverride", Method::POST, api::teams::OVERRIDE_PATH, Admins, teams::set_override,
            "Give a team or a member another limit, for ever or until a date.")
            .query(forms::PARAMETERS).body([Content::of::<OverrideForm>(JSON)]),
        Route::new("removeTeam", Method::POST, api::teams::REMOVE_PATH, Admins, teams::remove,
            "Delete a Team and its Budgets. Its keys stay.")
            .query(forms::PARAMETERS).body([Content::of::<RemoveTeamForm>(JSON)]),
        Route::new("importUsers", Method::POST, api::teams::USERS_PATH, Admins, teams::import_users,
            "Create users and their keys from a CSV file.")
            .query(forms::PARAMETERS).body([Content::of::<UsersForm>(JSON)]),
    ]
}

#[rustfmt::skip]
fn backends_and_models() -> Vec<Route> {
    vec![
        Route::new("listProviders", Method::GET, api::providers::PATH, Readers, providers::list,
            "List the providers with their health, and the presets for new ones."),
        Route::new("saveProvider", Method::POST, api::providers::PATH, Admins, providers::save,
            "Add or update a provider, and serve its models.")
            .query(forms::PARAMETERS).body([Content::of::<ProviderRequest>(JSON)]),
        Route::new("testProvider", Method::POST, api::providers::TEST_PATH, Admins, providers::test,
            "Test a provider's address and credential, and list its models.")
            .body([Content::of::<ConnectionTestRequest>(JSON)]).audited(),
        Route::new("rotateProviderCredential", Method::POST, api::providers::ROTATE_PATH, Admins, providers::rotate,
            "Replace a provider's credential.")
            .query(forms::PARAMETERS).body([Content::of::<RotateProviderRequest>(JSON)]),
        Route::new("removeProvider", Method::POST, api::providers::REMOVE_PATH, Admins, providers::remove,
            "Remove a provider, and take it out of the routes.")
            .query(forms::PARAMETERS).body([Content::of::<RemoveProviderRequest>(JSON)]),
        Route::new("listRouting", Method::GET, api::routing::PATH, Readers, routing::list,
            "List the model names with the backends that serve them.")
            .query(routing::LIST_PARAMETERS),
        Route::new("setRouting", Method::POST, api::routing::PATH, Admins, routing::set,
            "Set the backends of a model name: an alias, fallbacks or a canary.")
            .query(forms::PARAMETERS).body([Content::of::<RoutingRequest>(JSON)]),
        Route::new("listPrices", Method::GET, api::prices::PATH, Readers, price_form::list,
            "List the prices of the models that the routes serve.")
            .query(price_form::PARAMETERS),
        Route::new("setPrice", Method::POST, api::prices::PATH, Admins, price_form::set,
            "Set the price of a model.")
            .query(forms::PARAMETERS).body([Content::of::<PriceForm>(JSON)]),
        Route::new("listGuardrails", Method::GET, api::inventory::GUARDRAILS_PATH, Readers, inventory::guardrails,
            "List the Guardrails with their state."),
        Route::new("listMcpServers", Method::GET, api::inventory::MCP_SERVERS_PATH, Readers, inventory::mcp_servers,
            "List the MCP servers with their state."),
    ]
}

#[rustfmt::skip]
fn cluster() -> Vec<Route> {
    vec![
        Route::new("listNodes", Method::GET, "/v1/nodes", Readers, nodes::list,
            "List the nodes of the cluster."),
        Route::new("leaveCluster", Method::POST, "/v1/nodes/leave", Admins, nodes::leave,
            "Stop this node and remove it from the cluster.")
            .audited(),
        Route::new("forgetNode", Method::POST, "/v1/nodes/{id}/forget", Admins, nodes::forget,
            "Remove a stopped node from the cluster.")
            .audited(),
        Route::new("promoteNode", Method::POST, "/v1/nodes/{id}/promote", Admins, nodes::promote,
            "Make a node a voter.")
            .audited(),
        Route::new("listKubernetesClusters", Method::GET, "/v1/kubernetes", Readers, kubernetes::list,
            "List the Kubernetes clusters."),
        Route::new("diffKubernetesCluster", Method::GET, "/v1/kubernetes/{name}/difference", Admins, kubernetes::difference,
            "Show what promoting a Kubernetes cluster would change."),
        Route::new("promoteKubernetesCluster", Method::POST, "/v1/kubernetes/{name}/promote", Admins, kubernetes::promote,
            "Make a Kubernetes cluster the config cluster.")
            .audited(),
        Route::new("forgetKubernetesCluster", Method::POST, "/v1/kubernetes/{name}/forget", Admins, kubernetes::forget,
            "Remove a standby Kubernetes cluster and its endpoints.")
            .audited(),
        Route::new("listRegions", Method::GET, "/v1/regions", Readers, regions::list,
            "List the regions with their nodes, latency and leases."),
        Route::new("releaseRegion", Method::POST, "/v1/regions/release", Admins, regions::release,
            "Release the amounts withheld for a lost region.")
            .query(regions::RELEASE_PARAMETERS).audited(),
        Route::new("recoverCluster", Method::POST, regions::RECOVER_PATH, Admins, regions::recover,
            "Preview or perform recovery from the loss of a majority.")
            .query(regions::RECOVER_PARAMETERS).audited(),
        Route::new("confirmCluster", Method::POST, "/v1/cluster/confirm", Admins, repairs::confirm,
            "Let a newly founded cluster serve, although another cluster calls it.")
            .audited(),
        Route::new("repairTime", Method::POST, "/v1/cluster/repair-time", Admins, repairs::repair_time,
            "Preview or perform setting back cluster time that has run ahead.")
            .query(repairs::REPAIR_TIME_PARAMETERS),
        Route::new("rotateJoinToken", Method::POST, "/v1/cluster/join-token", Admins, secrets::join_token,
            "Rotate the join token.")
            .query(secrets::JOIN_TOKEN_PARAMETERS).audited(),
        Route::new("rotateGossipKey", Method::POST, "/v1/cluster/gossip-key", Admins, secrets::gossip_key,
            "Rotate the gossip encryption key.")
            .audited(),
        Route::new("getClusterKeys", Method::GET, api::secrets::KEYS_PATH, Readers, cluster_keys::show,
            "Show the version of the cluster key on each node."),
        Route::new("rotateClusterKey", Method::POST, api::secrets::CLUSTER_KEY_PATH, Admins, cluster_keys::rotate_cluster_key,
            "Rotate the cluster key.")
            .query(cluster_keys::CLUSTER_KEY_PARAMETERS).audited(),
        Route::new("rotateCa", Method::POST, api::secrets::CA_PATH, Admins, cluster_keys::rotate_ca,
            "Rotate the CA, together with the cluster key and the join token.")
            .query(cluster_keys::CA_PARAMETERS).audited(),
        Route::new("getBackup", Method::POST, api::backup::PATH, Admins, backup::state,
            "Get an encrypted copy of the replicated state.")
            .kind(Kind::LedgerQuery).body([Content::of::<BackupRequest>(JSON)]),
        Route::new("getBackupSegment", Method::GET, "/v1/backup/volumes/{digest}/{part}", Admins, backup::segment,
            "Get 6 MiB of a segment. The first part is 0.")
            .kind(Kind::LedgerQuery),
        Route::new("writeSnapshot", Method::POST, "/v1/snapshot", Admins, nodes::snapshot,
            "Write a Raft snapshot on this node."),
    ]
}
