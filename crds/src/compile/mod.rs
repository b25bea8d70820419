//! Compiles resources into one snapshot: resolves references, checks permissions, applies defaults and builds indexes.
//!
//! ```text
//! index ─▶ security ─▶ clients ─▶ gateways ─▶ attach (routes to listeners) ─┐
//!      └─▶ credentials, tls ─▶ backends ─────────────┴─▶ rules ─▶ quota ─▶ Snapshot
//! ```
//!
//! Each step uses the output of earlier steps and appends to one list of problems. Anything unsafe is left out: a
//! backend with invalid credentials or TLS is disabled, and a route that no listener allows is not attached.

mod attach;
mod aws;
mod azure;
mod backends;
mod certificates;
mod clients;
mod costs;
mod credentials;
mod edits;
mod egress;
mod endpoints;
mod gateways;
mod google;
mod grants;
mod http_routes;
mod index;
mod keys;
mod mcp_routes;
mod oidc;
mod pools;
mod quota;
mod rules;
mod security;
mod services;
mod tags;
mod targets;
mod timeouts;
mod tls;
mod trying;

pub use aws::keys as aws_keys;
pub use google::account as google_account;
pub use quota::read_amount;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::{DoorTable, Snapshot, TableBuilder};

use endpoints::Sites;
use http_routes::Http;
use index::Index;
use trying::Policies;

/// Compiles resources into a snapshot. It never fails: errors are returned as problems. The same resources in the same
/// order give the same snapshot and problems.
///
/// Every GatewayClass is accepted, whatever its `controllerName`. The Kubernetes watcher must first filter out the
/// classes of other controllers.
pub fn compile<L: Borrow<Loaded>>(resources: &[L]) -> (Snapshot, Vec<Problem>) {
    let mut problems = Vec::new();
    let mut index = Index::new(resources, &mut problems);
    let guards = security::compile(&mut index, &mut problems);
    let bounds = clients::compile(&mut index, &mut problems);
    let gateways = gateways::compile(&index, &bounds, &mut problems);
    let routes = attach::routes(&index, &gateways, &mut problems);
    let http_routes = attach::http_routes(&index, &gateways, &mut problems);
    let mcp_routes = attach::mcp_routes(&index, &gateways, &mut problems);
    let sites = Sites::new(&index, &mut problems);
    let prepared = backends::prepare((&index, &sites), &mut problems);
    let mut ways = egress::of_backends(&routes, &prepared, &mut problems);
    let usable: BTreeMap<_, _> = prepared
        .into_iter()
        .map(|(name, prepared)| {
            let way = ways.remove(&name).unwrap_or_default();
            (name, prepared.finish(way))
        })
        .collect();
    let mut table = TableBuilder::default();
    let policies = Policies::new(&index);
    let context = rules::Context { index: &index, backends: &usable, guards: &guards, policies: &policies };
    for route in &routes {
        rules::compile(&context, route, &mut table, &mut problems);
    }
    let rejected = resources.iter().map(Borrow::borrow).filter(|one| one.is_rejected());
    let unattached = routes.iter().filter(|route| route.hangs.is_empty()).map(|route| route.loaded);
    let unserved = rejected.chain(unattached).flat_map(Loaded::model_matches);
    table.withhold(unserved.filter_map(|one| rules::read_header(&one).ok()));
    let context = http_routes::Context { sites: &sites, guards: &guards };
    let mut http = Http::default();
    for route in &http_routes {
        http_routes::compile(&context, route, (&mut table, &mut http), &mut problems);
    }
    let context = mcp_routes::Context { index: &index, sites: &sites, guards: &guards };
    for route in &mcp_routes {
        mcp_routes::compile(&context, route, (&mut table, &mut http), &mut problems);
    }
    let table = table.build();
    let (http, passed_to) = http.finish();
    let backends = usable.values().map(|usable| Arc::clone(&usable.backend));
    let backends: Vec<_> = backends.chain(passed_to).collect();
    let known = quota::Routed { rules: table.rules(), backends: &backends };
    let quota = quota::compile(&index, known, guards.issuers, &mut problems);
    let listeners: Vec<_> =
        gateways.into_iter().flat_map(gateways::CompiledGateway::into_listeners).collect();
    let snapshot = Snapshot {
        doors: DoorTable::new(&listeners),
        listeners,
        backends,
        routes: table,
        http,
        quota,
        referred: index.into_referred(),
    };
    (snapshot, problems)
}

#[cfg(test)]
mod quota_test;
#[cfg(test)]
#[path = "compile_test.rs"]
mod tests;
