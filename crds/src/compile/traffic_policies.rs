//! Compiles the retry and timeout settings of BackendTrafficPolicies. As in Envoy Gateway, a rule's own settings take
//! precedence, then the policy that targets the rule, the route, or the Gateway.

use std::collections::BTreeMap;

use super::attach::created_at;
use super::index::{Entry, Index};
use super::quota::target_refs;
use crate::resources::{
    BackendTrafficPolicySpec, GATEWAY_GROUP, GatewayDuration, HttpTimeout, PerRetry, PolicyTarget,
    PolicyTimeout, Retry, RetryOn,
};
use crate::snapshot::{ResourceName, RetryPolicy};

/// The retry policy and timeouts of a BackendTrafficPolicy.
#[derive(Clone, Debug, Default)]
pub(super) struct TrafficSettings {
    pub(super) retry_policy: RetryPolicy,
    /// The timeout for the whole request. `0s` disables it.
    pub(super) request: Option<GatewayDuration>,
    pub(super) attempt: Option<GatewayDuration>,
    pub(super) idle: Option<GatewayDuration>,
}

/// A policy target: whether it is a Gateway, its name, and an optional section.
type Target = (bool, ResourceName, Option<String>);

/// The settings of all policies, by target.
#[derive(Debug, Default)]
pub(super) struct TrafficPolicies(BTreeMap<Target, TrafficSettings>);

impl TrafficPolicies {
    /// Reads every policy, oldest first. Missing targets are reported when rate limits are compiled.
    pub(super) fn new(index: &Index<'_>) -> Self {
        let mut policies: Vec<Entry<'_, BackendTrafficPolicySpec>> = index.traffic_policies.iter().collect();
        policies.sort_by(|a, b| {
            (created_at(a.loaded), &a.loaded.name).cmp(&(created_at(b.loaded), &b.loaded.name))
        });
        let mut all = BTreeMap::new();
        for Entry { loaded, spec } in policies {
            let settings = read(spec);
            for (_, PolicyTarget { group, kind, name, section_name }) in target_refs(spec).all(index, loaded)
            {
                let is_gateway = (&*group, &*kind) == (GATEWAY_GROUP, "Gateway");
                let name = ResourceName::new(&*loaded.name.namespace, &*name);
                let section = section_name.as_ref().map(|section| section.to_string());
                all.entry((is_gateway, name, section)).or_insert_with(|| settings.clone());
            }
        }
        Self(all)
    }

    /// The settings that apply to a rule at a Gateway.
    pub(super) fn for_rule(
        &self,
        (route, rule): (&ResourceName, Option<&str>),
        gateway: &ResourceName,
    ) -> TrafficSettings {
        let rule_target = rule.map(|rule| (false, route.clone(), Some(rule.to_owned())));
        let targets =
            rule_target.into_iter().chain([(false, route.clone(), None), (true, gateway.clone(), None)]);
        targets.into_iter().find_map(|target| self.0.get(&target)).cloned().unwrap_or_default()
    }
}

fn read(BackendTrafficPolicySpec { retry, timeout, .. }: &BackendTrafficPolicySpec) -> TrafficSettings {
    let Retry { num_retries, each: per_retry, on, .. } = retry.clone().unwrap_or_default();
    let PerRetry { timeout: attempt, .. } = per_retry.unwrap_or_default();
    let RetryOn { http_status_codes, .. } = on.unwrap_or_default();
    let PolicyTimeout { http, .. } = timeout.clone().unwrap_or_default();
    let HttpTimeout { request_timeout, stream_idle_timeout, .. } = http.unwrap_or_default();
    TrafficSettings {
        retry_policy: RetryPolicy {
            retries: num_retries,
            statuses: http_status_codes.into(),
            headers_timeout: None,
        },
        request: request_timeout,
        attempt,
        idle: stream_idle_timeout,
    }
}
