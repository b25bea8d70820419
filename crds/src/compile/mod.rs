//! Compiles resources into one snapshot: resolves references, checks permissions, applies defaults and builds indexes.
//!
//! ```text
//! Gateways, routes, backends, policies ─▶ base ─┬─▶ each Consumer ─▶ each Budget ─▶ Snapshot
//! Secrets ──────────────────────────────────────┘
//! ```
//!
//! The base is compiled as a whole. Consumers and Budgets are many, so `incremental` compiles only those that a change
//! affects. Anything unsafe is left out: a backend with invalid credentials or TLS is disabled, and a route that no
//! listener allows is not attached.

mod annotations;
mod attach;
mod aws;
mod aws_profiles;
mod azure;
mod backends;
mod balancing;
mod base;
mod bill_mappings;
mod billing_accounts;
mod certificates;
mod changes;
mod client_traffic;
mod client_validation;
mod consumers;
mod content;
mod context;
mod costs;
mod credentials;
mod early_headers;
mod edits;
mod egress;
mod endpoints;
mod gateway_ports;
mod gateways;
mod google;
mod grants;
mod http_routes;
mod incremental;
mod index;
mod key_values;
mod keys;
mod listener_conflicts;
mod mcp_routes;
mod networks;
mod objects;
mod oidc;
mod openai;
mod pools;
mod processors;
mod quota;
mod roles;
mod rules;
mod security;
mod served_names;
mod services;
mod settings;
mod stages;
mod tags;
mod targets;
mod tenants;
mod timeouts;
mod tls;
mod traffic_policies;

pub use aws_profiles::{keys as aws_keys, role as aws_role};
pub use certificates::certified_key;
pub use gateway_ports::GatewayPorts;
pub use google::account as google_account;
pub use incremental::{Compilation, Replacement};
pub(crate) use quota::is_money;
pub use quota::read_amount;
pub use settings::CompileSettings;
pub use stages::stages;

use std::borrow::Borrow;
use std::sync::Arc;

use crate::load::Loaded;
use crate::problem::Problem;
use crate::snapshot::Snapshot;

/// Compiles resources into a snapshot. It never fails: errors are returned as problems. The same resources in the same
/// order give the same snapshot and problems.
///
/// Every GatewayClass is accepted, whatever its `controllerName`. The Kubernetes watcher must first filter out the
/// classes of other controllers.
pub fn compile<L: Borrow<Loaded>>(resources: &[L]) -> (Snapshot, Vec<Problem>) {
    compile_with(resources, &CompileSettings::NONE)
}

/// Like [`compile`], for a node with these settings.
pub fn compile_with<L: Borrow<Loaded>>(
    resources: &[L],
    settings: &CompileSettings,
) -> (Snapshot, Vec<Problem>) {
    let resources = resources.iter().map(|loaded| Arc::new(loaded.borrow().clone()));
    let (compilation, mut problems) = Compilation::of_list(resources, settings);
    problems.extend(compilation.problems());
    (compilation.snapshot(), problems)
}

#[cfg(test)]
mod quota_test;
#[cfg(test)]
#[path = "compile_test.rs"]
mod tests;
