//! Compiles all resources except Consumers and Budgets into a [`Base`]. Those two kinds refer to the base, and are
//! compiled separately, so that a change to one of them does not compile everything again.
//!
//! ```text
//! index ─▶ security ─▶ clients ─▶ gateways ─▶ attach (routes to listeners) ─┐
//!      └─▶ credentials, tls ─▶ backends ─────────────┴─▶ rules ─▶ prices, policy budgets ─▶ Base
//! ```
//!
//! Each step uses the output of earlier steps and appends to one list of problems.
//!
//! A tenant is a Kubernetes namespace that is not one of the platform's namespaces, and is isolated from the others.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use super::consumers::{ConsumerCheck, teams};
use super::content::{content_logs, guardrails, response_caches};
use super::context::Context;
use super::endpoints::UpstreamResolver;
use super::http_routes::HttpTableBuilder;
use super::index::Index;
use super::quota::Reach;
use super::served_names::KnownNames;
use super::traffic_policies::TrafficPolicies;
use super::{
    attach, backends, bill_mappings, billing_accounts, client_traffic, egress, gateways, http_routes,
    mcp_routes, processors, quota, roles, rules, security, tenants,
};
use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::{
    Backend, BudgetBuilder, CompiledBudget, Guardrail, IssuerTable, ListenerTable, Quota, ResourceName,
    Snapshot, TableBuilder,
};

/// The part of a configuration that Consumers and Budgets refer to.
#[derive(Default)]
pub(super) struct Base {
    /// The snapshot without its consumers and budgets.
    pub(super) snapshot: Snapshot,
    /// The budgets that Teams, QuotaPolicies, BackendTrafficPolicies and Capacities define.
    pub(super) budgets: Box<[Arc<CompiledBudget>]>,
    /// What the compilation of a Budget needs to know about routes and prices.
    pub(super) reach: Reach,
    /// What the names in Consumers and Budgets can match.
    pub(super) known_names: KnownNames,
    /// The patterns of Capacities, Guardrails and ContentLogs that should match a Consumer.
    pub(super) checks: Vec<ConsumerCheck>,
    /// The kind and name of each invalid policy whose targets cannot be determined. Such a policy fails closed, and
    /// refuses all requests.
    pub(super) blanket_refusals: BTreeSet<(&'static str, ResourceName)>,
    pub(super) problems: Vec<Problem>,
}

impl Base {
    /// Compiles the resources in `index`. `tenants` are the tenant namespaces that have a Consumer.
    pub(super) fn compile(
        mut index: Index<'_>,
        tenants: HashSet<String>,
        mut problems: Vec<Problem>,
    ) -> Self {
        // `routing` is a snapshot with only the listeners, routes, backends, issuers and tenants. The rest is added
        // below.
        let routing = compile_routing(&mut index, tenants, &mut problems);
        let prices = Arc::new(quota::compile_prices(&index, &mut problems));

        let context = Context { index: &index, rules: routing.routes.rules(), backends: &routing.backends };
        let mut checks = Vec::new();
        let mut budgets = BudgetBuilder::default();
        let teams = teams::compile(&index, &mut budgets, &mut checks, &mut problems);
        let quota::Policies { budgets, capacities } =
            quota::compile_policies(&context, budgets, &mut checks, &mut problems);
        let guardrails = guardrails::compile(&context, &mut checks, &mut problems);
        let content_logs = content_logs::compile(&context, &mut checks, &mut problems);

        let snapshot = Snapshot {
            backends: with_service_backends(&routing.backends, &guardrails),
            quota: Quota { prices, capacities, objectives: quota::objectives(&index), ..routing.quota },
            teams: Arc::new(teams),
            guardrails,
            content_logs,
            response_caches: response_caches::compile(&context, &mut checks, &mut problems),
            billing_accounts: billing_accounts::compile(&index, &routing.backends, &mut problems),
            bill_rules: bill_mappings::compile(&index, &mut problems),
            sign_in: roles::sign_in(&index, &mut problems).map(Arc::new),
            sign_in_issuers: roles::sign_in_issuers(&index),
            admin_tokens: roles::admin_tokens(&index, &mut problems).into(),
            ..routing
        };

        let reach = Reach::new(&index, &snapshot);
        let known_names = KnownNames::new(&index, &snapshot);
        problems.extend(known_names.unmatched_models(&index));
        Self {
            blanket_refusals: blanket_refusals(&index, &snapshot),
            known_names,
            // The references record which Secrets, ConfigMaps, Services and similar objects were looked up.
            snapshot: Snapshot { references: index.into_references(), ..snapshot },
            budgets,
            reach,
            checks,
            problems,
        }
    }
}

/// Finds the invalid policies that refuse all requests of the platform, or of their tenant.
fn blanket_refusals(index: &Index<'_>, snapshot: &Snapshot) -> BTreeSet<(&'static str, ResourceName)> {
    // An invalid Guardrail has no rules, and an invalid ContentLog no retention.
    let guardrails = snapshot.guardrails.iter().filter(|guardrail| guardrail.rules.is_empty());
    let guardrails = guardrails.map(|guardrail| ("Guardrail", &guardrail.name, &guardrail.coverage));
    let logs = snapshot.content_logs.iter().filter(|log| log.retention.is_none() && log.is_required);
    let logs = logs.map(|log| ("ContentLog", &log.name, &log.coverage));

    let mut found = index.untargeted.clone();
    found.extend(snapshot.teams.unnamed.iter().map(|team| ("Team", team.resource.clone())));
    for (kind, name, coverage) in guardrails.chain(logs) {
        let covers_everything = coverage.selector.matchers.is_empty();
        if covers_everything && let Some((namespace, name)) = name.split_once('/') {
            found.insert((kind, ResourceName::new(namespace, name)));
        }
    }
    found
}

/// Returns `backends`, followed by the backends that only the services of Guardrails use.
fn with_service_backends(backends: &[Arc<Backend>], guardrails: &[Arc<Guardrail>]) -> Arc<[Arc<Backend>]> {
    let mut all = backends.to_vec();
    for rule in guardrails.iter().flat_map(|guardrail| &guardrail.rules) {
        let Some(service) = &rule.service else { continue };
        if !backends.iter().any(|known| Arc::ptr_eq(known, &service.backend)) {
            all.push(Arc::clone(&service.backend));
        }
    }
    all.into()
}

/// Compiles the listeners, routes, backends and token issuers. `with_consumers` are the tenants that have a Consumer.
fn compile_routing(
    index: &mut Index<'_>,
    with_consumers: HashSet<String>,
    problems: &mut Vec<Problem>,
) -> Snapshot {
    // These three steps change the index: they disable the targets of policies that cannot be enforced.
    let processor_policies = processors::compile(index, problems);
    let access_policies = security::compile(index, problems);
    let client_policies = client_traffic::compile(index, problems);
    let index = &*index;

    let gateways = gateways::compile(index, &client_policies, problems);
    let routes = attach::routes(index, &index.routes, &gateways, problems);
    let http_routes = attach::routes(index, &index.http_routes, &gateways, problems);
    let mcp_routes = attach::routes(index, &index.mcp_routes, &gateways, problems);

    let upstreams = UpstreamResolver::new(index, problems);
    // A backend's egress, which is direct or through a proxy, depends on the Gateways whose routes use it.
    let prepared = backends::prepare(index, &upstreams, problems);
    let mut egress_by_backend = egress::by_backend(&routes, &prepared, problems);
    let mut usable = BTreeMap::new();
    for (name, backend) in prepared {
        let egress = egress_by_backend.remove(&name).unwrap_or_default();
        usable.insert(name, backend.finish(egress));
    }

    // `table` gets the rules of all route kinds and the matches by model. `http`, below, gets the matches by URL path.
    let mut table = TableBuilder::default();
    let policies = &TrafficPolicies::new(index, problems);
    let context = rules::Context { index, backends: &usable, access_policies: &access_policies, policies };
    for route in &routes {
        rules::compile(&context, route, &mut table, problems);
    }
    let unattached = routes.iter().filter(|route| route.parents.is_empty()).map(|route| route.loaded);
    block_unserved_models(index, unattached, &mut table);

    // HTTPRoutes and MCPRoutes resolve their own backends, so they get `upstreams` instead of `usable`.
    let context =
        http_routes::Context { index, upstreams: &upstreams, access_policies: &access_policies, policies };
    let mut http = HttpTableBuilder::default();
    for route in &http_routes {
        http_routes::compile(&context, route, &mut table, &mut http, problems);
    }
    for route in &mcp_routes {
        mcp_routes::compile(&context, route, &mut table, &mut http, problems);
    }

    tenants::routes::remove_conflicts(index, &mut table.entries, &mut http.entries, problems);
    let table = table.build();
    let (http, http_backends) = http.finish();
    let backends = usable.values().map(|usable| Arc::clone(&usable.backend));
    let services = security::ext_auth::backends(table.rules()).chain(processor_policies.backends());
    let backends: Vec<_> = backends.chain(http_backends).chain(services).collect();
    let tenants = tenants::table(index, with_consumers, &gateways, &access_policies.issuers);

    // The platform's Gateways come first, so the number of their listeners is the index of the first tenant listener.
    let first_tenant =
        gateways.iter().filter(|gateway| !gateway.is_tenant).map(|gateway| gateway.entries.len()).sum();
    let attached = [
        attach::listener_ids(&routes),
        attach::listener_ids(&http_routes),
        attach::listener_ids(&mcp_routes),
    ];
    let mut listeners: Vec<_> =
        gateways.into_iter().flat_map(|gateway| gateway.entries).map(|entry| entry.listener).collect();
    for id in attached.into_iter().flatten() {
        listeners[id].attached_routes += 1;
    }

    Snapshot {
        processors: processor_policies.table(&listeners, table.rules(), &backends).into(),
        listener_table: ListenerTable::new(&listeners, first_tenant).into(),
        listeners: listeners.into(),
        backends: backends.into(),
        routes: table.into(),
        http: http.into(),
        issuers: IssuerTable::new(access_policies.issuers).into(),
        tenants: tenants.into(),
        ..Snapshot::default()
    }
}

/// Blocks the models that a rejected or unattached route names, so that another route's wildcard does not serve them.
fn block_unserved_models<'a>(
    index: &Index<'a>,
    unattached: impl Iterator<Item = &'a Loaded>,
    table: &mut TableBuilder,
) {
    let unserved =
        index.all().filter(|item| item.is_rejected()).chain(unattached).flat_map(Loaded::model_matches);
    table.block_models(unserved.filter_map(|item| rules::read_header(&item).ok()));
}
