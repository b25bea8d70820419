//! Finds the HTTPRoutes that reach a model provider. Budgets count their requests, but not their tokens or cost.

use std::collections::BTreeSet;

use tollgate_ratelimit::unit::Unit;

use crate::catalog::Vendor;
use crate::providers::{PROVIDERS, Provider};
use crate::snapshot::{Endpoint, Snapshot};

impl Snapshot {
    /// One warning for each HTTPRoute that reaches a model provider, if any budget counts tokens or cost.
    pub fn unmetered_routes(&self) -> Vec<String> {
        let mut budgets = self.quota.budgets.all().map(|compiled| &compiled.budget);
        if !budgets.any(|budget| budget.is_listed() && budget.unit != Unit::Requests) {
            return Vec::new();
        }

        // Any address that an AIGatewayRoute sends requests to is a model server, even if its host is unknown.
        let http_rules: BTreeSet<usize> =
            self.http.attachments().iter().map(|(_, rule)| rule.index).collect();
        let model_rules = self.routes.rules().iter().filter(|rule| !http_rules.contains(&rule.index));
        let candidates = model_rules.flat_map(|rule| &rule.candidates);
        let model_servers: BTreeSet<(&str, u16)> =
            candidates.flat_map(|candidate| &candidate.backend.endpoints).filter_map(address).collect();

        let mut warnings = BTreeSet::new();
        for rule in self.http.proxying_rules() {
            let endpoints = rule.candidates.iter().flat_map(|candidate| &candidate.backend.endpoints);
            let mut addresses = endpoints.filter_map(address);
            let serves_models =
                |&(host, port): &(&str, u16)| is_provider(host) || model_servers.contains(&(host, port));
            if let Some((host, port)) = addresses.find(serves_models) {
                warnings.insert(format!(
                    "the HTTPRoute {} reaches the model provider at {host}:{port}, but budgets do not count its tokens \
                     or cost; serve models through an AIGatewayRoute",
                    rule.route
                ));
            }
        }
        warnings.into_iter().collect()
    }
}

fn address(endpoint: &Endpoint) -> Option<(&str, u16)> {
    match endpoint {
        Endpoint::Host { host, port } => Some((host, *port)),
        Endpoint::Unix { .. } => None,
    }
}

/// Whether a host belongs to a vendor of the catalog, a hosted preset, Bedrock or Vertex AI.
fn is_provider(host: &str) -> bool {
    let is_at =
        |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let mut vendor_domains = Vendor::ALL.into_iter().flat_map(|(_, _, domains)| domains);
    let mut preset_hosts = PROVIDERS.iter().filter_map(Provider::public_host);
    vendor_domains.any(|domain| is_at(domain))
        || preset_hosts.any(is_at)
        || host.starts_with("bedrock-runtime.")
        || host.starts_with("bedrock-mantle.")
        || host.ends_with("aiplatform.googleapis.com")
}
