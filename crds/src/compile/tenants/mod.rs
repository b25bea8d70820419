//! Keeps the resources of a tenant from affecting other namespaces (see [`CompileSettings::platform_namespaces`]).
//!
//! | resource of a tenant | rule | where |
//! | --- | --- | --- |
//! | Consumer | valid only on its own routes and on listeners that accept the tenant | [`TenantTable`] |
//! | Budget | covers only the tenant's Consumers and routes | `quota::budgets` |
//! | PriceList | prices only the tenant's backends | `quota::prices` |
//! | Gateway | takes no port or hostname from another namespace | `listener_conflicts` |
//! | route | takes no model or path from another namespace | [`routes`] |
//! | BackendSecurityPolicy | cannot use the node's cloud identity | `aws`, `google` |
//!
//! [`CompileSettings::platform_namespaces`]: super::CompileSettings::platform_namespaces

pub(super) mod routes;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use super::gateways::{CompiledGateway, CompiledListener};
use super::index::Index;
use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::{Issuer, TenantTable};

/// The `expected` text for a tenant's policy that would use the node's own cloud credentials.
pub(super) const OWN_CREDENTIALS: &str =
    "explicit credentials (only platform namespaces may use the cloud identity of the nodes)";
/// The kinds that affect all namespaces unless platform namespaces are set.
const GLOBAL_KINDS: [&str; 3] = ["Budget", "Consumer", "PriceList"];
const ROUTE_KINDS: [&str; 3] = ["AIGatewayRoute", "HTTPRoute", "MCPRoute"];

/// Builds the table that authentication consults.
pub(super) fn table(index: &Index<'_>, gateways: &[CompiledGateway], issuers: &[Arc<Issuer>]) -> TenantTable {
    let (mut table, mut policies) = (TenantTable::default(), HashSet::new());
    for loaded in index.all().filter(|loaded| index.is_tenant(loaded)) {
        match loaded.kind {
            "Consumer" => _ = table.with_consumers.insert(loaded.name.namespace.clone()),
            "SecurityPolicy" | "MCPRoute" => _ = policies.insert(loaded.name.to_string()),
            _ => {}
        }
        table.routes.extend(ROUTE_KINDS.contains(&loaded.kind).then(|| loaded.name.clone()));
    }
    let is_tenant = |name: &&String| {
        let policy = name.match_indices('/').nth(1).map(|(end, _)| &name[..end]);
        policy.is_some_and(|policy| policies.contains(policy))
    };
    table.issuers = issuers.iter().map(|issuer| &issuer.name).filter(is_tenant).cloned().collect();
    let admitted = |entry: &CompiledListener| {
        table.with_consumers.iter().filter(|tenant| entry.allowed.contains(index, tenant)).cloned().collect()
    };
    table.admitted = gateways.iter().flat_map(|gateway| &gateway.entries).map(admitted).collect();
    table
}

/// Prefixes a tenant's organization, team, user or label value with its namespace, so that the tenant cannot spend from
/// the buckets of others.
pub(super) fn qualify(index: &Index<'_>, loaded: &Loaded, name: &str) -> String {
    if index.is_tenant(loaded) { format!("{}/{name}", loaded.name.namespace) } else { name.to_owned() }
}

/// Warns once per namespace and kind if several namespaces have resources that affect all namespaces.
pub(super) fn warn_if_shared(index: &Index<'_>, problems: &mut Vec<Problem>) {
    let mut first: BTreeMap<(&str, &str), &Loaded> = BTreeMap::new();
    for loaded in
        index.all().filter(|loaded| loaded.is_from_api_server() && GLOBAL_KINDS.contains(&loaded.kind))
    {
        first.entry((&loaded.name.namespace, loaded.kind)).or_insert(loaded);
    }
    let namespaces: HashSet<&str> = first.keys().map(|(namespace, _)| *namespace).collect();
    if namespaces.len() < 2 || !index.settings.platform_namespaces.is_empty() {
        return;
    }
    let expected = "namespaces that are isolated with platformNamespaces (several namespaces have Budgets, Consumers \
                    or PriceLists, and each of these affects all namespaces)";
    problems.extend(first.values().map(|loaded| loaded.not_honoured("metadata.namespace", expected)));
}

#[cfg(test)]
mod tenants_test;
