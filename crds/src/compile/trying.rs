//! Compiles the retry and timeout settings of BackendTrafficPolicies. As in Envoy Gateway, a rule's own settings take
//! precedence, then the policy that targets the rule, the route, or the Gateway.

use std::collections::BTreeMap;

use super::attach::created;
use super::index::{Entry, Index};
use super::quota::written;
use crate::resources::{
    BackendTrafficPolicySpec, GATEWAY_GROUP, GatewayDuration, HttpTimeout, PerRetry, PolicyTarget,
    PolicyTimeout, Retry, RetryOn,
};
use crate::snapshot::{ResourceName, Trying};

/// The retry policy and timeouts of a BackendTrafficPolicy.
#[derive(Clone, Debug, Default)]
pub(super) struct Patience {
    pub(super) trying: Trying,
    /// The timeout for the whole request. `0s` disables it.
    pub(super) request: Option<GatewayDuration>,
    pub(super) attempt: Option<GatewayDuration>,
    pub(super) idle: Option<GatewayDuration>,
}

/// A policy target: whether it is a Gateway, its name, and an optional section.
type Target = (bool, ResourceName, Option<String>);

/// The settings of all policies, by target.
#[derive(Debug, Default)]
pub(super) struct Policies(BTreeMap<Target, Patience>);

impl Policies {
    /// Reads every policy, oldest first. Missing targets are reported when rate limits are compiled.
    pub(super) fn new(index: &Index<'_>) -> Self {
        let mut policies: Vec<Entry<'_, BackendTrafficPolicySpec>> = index.traffic_policies.iter().collect();
        policies
            .sort_by(|a, b| (created(a.loaded), &a.loaded.name).cmp(&(created(b.loaded), &b.loaded.name)));
        let mut all = BTreeMap::new();
        for Entry { loaded, spec } in policies {
            let patience = read(spec);
            for (_, PolicyTarget { group, kind, name, section_name }) in written(spec).all(index, loaded) {
                let is_gateway = (&*group, &*kind) == (GATEWAY_GROUP, "Gateway");
                let name = ResourceName::new(&*loaded.name.namespace, &*name);
                let section = section_name.as_ref().map(|section| section.to_string());
                all.entry((is_gateway, name, section)).or_insert_with(|| patience.clone());
            }
        }
        Self(all)
    }

    /// The settings that apply to a rule at a Gateway.
    pub(super) fn of(
        &self,
        (route, rule): (&ResourceName, Option<&str>),
        gateway: &ResourceName,
    ) -> Patience {
        let of_rule = rule.map(|rule| (false, route.clone(), Some(rule.to_owned())));
        let targets =
            of_rule.into_iter().chain([(false, route.clone(), None), (true, gateway.clone(), None)]);
        targets.into_iter().find_map(|target| self.0.get(&target)).cloned().unwrap_or_default()
    }
}

fn read(BackendTrafficPolicySpec { retry, timeout, .. }: &BackendTrafficPolicySpec) -> Patience {
    let Retry { num_retries, each, on, .. } = retry.clone().unwrap_or_default();
    let PerRetry { timeout: attempt, .. } = each.unwrap_or_default();
    let RetryOn { http_status_codes, .. } = on.unwrap_or_default();
    let PolicyTimeout { http, .. } = timeout.clone().unwrap_or_default();
    let HttpTimeout { request_timeout, stream_idle_timeout, .. } = http.unwrap_or_default();
    Patience {
        trying: Trying { retries: num_retries, statuses: http_status_codes.into(), headers_timeout: None },
        request: request_timeout,
        attempt,
        idle: stream_idle_timeout,
    }
}
