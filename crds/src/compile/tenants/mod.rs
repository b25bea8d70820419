//! Keeps the resources of a tenant from affecting other namespaces (see [`CompileSettings::platform_namespaces`]).
//!
//! If `platformNamespaces` is set, each Kubernetes namespace that it does not list is a *tenant*.
//!
//! | resource of a tenant | rule | where |
//! | --- | --- | --- |
//! | Consumer | valid only on its own routes and on listeners that accept the tenant | [`TenantTable`] |
//! | Budget | covers only the tenant's Consumers and routes | `quota::budgets` |
//! | BillingAccount | is refused | `billing_accounts` |
//! | BillMapping | is refused | `bill_mappings` |
//! | Capacity | covers only the tenant's backends | `quota::capacities` |
//! | ContentLog | is rejected | `content::content_logs` |
//! | EnvoyExtensionPolicy | sends other callers only to the tenant's routes | `processors` |
//! | Guardrail | covers only the tenant's Consumers and routes | `content::guardrails` |
//! | ResponseCache | covers only the tenant's Consumers and routes | `content::response_caches` |
//! | PriceList | prices only the tenant's backends | `quota::prices` |
//! | Team | binds only the tenant's Consumers | `consumers::teams` |
//! | Gateway | takes no port or hostname from another namespace | `listener_conflicts` |
//! | route | takes no model or path from another namespace | [`routes`] |
//! | BackendSecurityPolicy | cannot use the node's cloud identity | `aws`, `google` |
//!
//! [`CompileSettings::platform_namespaces`]: super::CompileSettings::platform_namespaces

pub(super) mod routes;
pub(super) mod shared;

use std::collections::HashSet;
use std::sync::Arc;

use super::gateways::{CompiledGateway, CompiledListener};
use super::index::Index;
use crate::load::Loaded;

use crate::snapshot::{Issuer, TenantTable};

/// The `expected` text for a tenant's policy that would use the node's own cloud credentials.
pub(super) const OWN_CREDENTIALS: &str =
    "explicit credentials (only platform namespaces may use the cloud identity of the nodes)";
const ROUTE_KINDS: [&str; 3] = ["AIGatewayRoute", "HTTPRoute", "MCPRoute"];

/// Builds the table that authentication consults. `with_consumers` are the tenants that have a Consumer.
pub(super) fn table(
    index: &Index<'_>,
    with_consumers: HashSet<String>,
    gateways: &[CompiledGateway],
    issuers: &[Arc<Issuer>],
) -> TenantTable {
    let mut table = TenantTable { with_consumers, ..TenantTable::default() };
    // The tenants' resources that can define token issuers.
    let mut policies = HashSet::new();
    for loaded in index.all().filter(|loaded| index.is_tenant(loaded)) {
        if ["SecurityPolicy", "MCPRoute"].contains(&loaded.kind) {
            policies.insert(loaded.name.to_string());
        }
        if ROUTE_KINDS.contains(&loaded.kind) {
            table.routes.insert(loaded.name.clone());
        }
    }
    // Whether the issuer with this name is defined by a tenant.
    let is_tenant = |name: &&String| {
        // An issuer's name is `namespace/policy/provider`.
        let policy = name.match_indices('/').nth(1).map(|(end, _)| &name[..end]);
        policy.is_some_and(|policy| policies.contains(policy))
    };
    table.issuers = issuers.iter().map(|issuer| &issuer.name).filter(is_tenant).cloned().collect();
    // For each listener, the tenants whose routes it allows. Their Consumers may use that listener.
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

#[cfg(test)]
mod tenants_test;
