//! The allowlist of a Team, a consumer or an API key: the models, routes, Gateways and backends that it may use, and
//! the addresses from which it may call.
//!
//! Backends can also be restricted by their labels. The same label rules apply to everything else that receives a
//! client's content, such as a guardrail service or a node's disk.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tollgate_ratelimit::selector::matches;

use crate::snapshot::{Backend, GuardrailService, Network, Rule};

/// Lists of allowed patterns. A name must match one pattern of its list. An empty list allows everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Allowlist {
    pub(crate) models: Vec<String>,
    /// Patterns for `namespace/name`.
    pub(crate) routes: Vec<String>,
    pub(crate) gateways: Vec<String>,
    pub(crate) backends: Vec<String>,
    /// A backend must have each of these labels, with a value that matches.
    pub(crate) backend_labels: Vec<(String, String)>,
    /// `None` allows all addresses. An invalid list allows none.
    pub(crate) addresses: Option<Vec<Network>>,
}

/// The part of a request that an allowlist forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forbidden {
    /// The model is not allowed.
    Model,
    /// The route is not allowed.
    Route,
    /// The Gateway is not allowed.
    Gateway,
    /// No backend that could serve the request is allowed.
    Backend,
}

impl Allowlist {
    /// An allowlist that limits only the labels of backends.
    pub fn of_backend_labels(backend_labels: Vec<(String, String)>) -> Self {
        Self { backend_labels, ..Self::default() }
    }

    /// The labels that a backend must have, each with a pattern for its value.
    pub fn backend_labels(&self) -> &[(String, String)] {
        &self.backend_labels
    }

    /// Whether `model` is allowed. Pass an empty string for a request that names no model.
    pub fn allows_model(&self, model: &str) -> bool {
        is_allowed(&self.models, model)
    }

    /// Whether a client's content may go to `backend`.
    pub fn allows_backend(&self, backend: &Backend) -> bool {
        let has_label = |(name, pattern): &(String, String)| {
            backend.labels.get(name).is_some_and(|value| matches(pattern, value))
        };
        (self.backends.is_empty() || is_allowed(&self.backends, &String::from(&backend.name)))
            && self.backend_labels.iter().all(has_label)
    }

    /// Whether a client's content may go to the external check of a Guardrail.
    pub fn allows_service(&self, service: &GuardrailService) -> bool {
        if service.has_resource {
            self.allows_backend(&service.backend)
        } else {
            self.allows_place(&service.backend.labels)
        }
    }

    /// Whether a client's content may go to a destination other than a backend, such as a node's disk. A destination
    /// without labels is always allowed. One with labels must have all of `backend_labels`, as a backend must, so a
    /// misspelled label denies instead of allowing.
    pub fn allows_place(&self, labels: &BTreeMap<String, String>) -> bool {
        let has_label = |(name, _): &(String, String)| labels.contains_key(name);
        labels.is_empty() || (self.backend_labels.iter().all(has_label) && !self.contradicts(labels))
    }

    /// Whether one of `labels` has a forbidden value.
    pub fn contradicts(&self, labels: &BTreeMap<String, String>) -> bool {
        let differs = |(name, pattern): &(String, String)| {
            labels.get(name).is_some_and(|value| !matches(pattern, value))
        };
        self.backend_labels.iter().any(differs)
    }

    /// Whether backends must have labels.
    pub const fn limits_labels(&self) -> bool {
        !self.backend_labels.is_empty()
    }

    /// Whether a client may call from `address`.
    pub fn allows_address(&self, address: IpAddr) -> bool {
        self.addresses.as_ref().is_none_or(|all| all.iter().any(|network| network.contains(address)))
    }

    /// The patterns of the allowed models. Empty if all are allowed.
    pub fn model_patterns(&self) -> &[String] {
        &self.models
    }

    /// Whether some models are not allowed.
    pub const fn limits_models(&self) -> bool {
        !self.models.is_empty()
    }

    /// Whether a caller who must satisfy all of `others` is kept from everything that this list forbids.
    pub fn is_implied_by(&self, others: &[&Self]) -> bool {
        let Self { models, routes, gateways, backends, backend_labels, addresses } = self;
        let is_kept = |own: &[String], field: fn(&Self) -> &[String]| {
            let is_narrower =
                |other: &[String]| !other.is_empty() && other.iter().all(|one| is_allowed(own, one));
            own.is_empty() || others.iter().any(|other| is_narrower(field(other)))
        };
        let is_label_kept = |(name, pattern): &(String, String)| {
            let mut labels = others.iter().flat_map(|other| &other.backend_labels);
            labels.any(|(other_name, other_pattern)| other_name == name && matches(pattern, other_pattern))
        };
        let are_addresses_kept = |own: &Vec<Network>| {
            let mut lists = others.iter().filter_map(|other| other.addresses.as_ref());
            lists.any(|list| list.iter().all(|inner| own.iter().any(|outer| outer.covers(inner))))
        };
        is_kept(models, |other| &other.models)
            && is_kept(routes, |other| &other.routes)
            && is_kept(gateways, |other| &other.gateways)
            && is_kept(backends, |other| &other.backends)
            && backend_labels.iter().all(is_label_kept)
            && addresses.as_ref().is_none_or(are_addresses_kept)
    }

    /// Checks the rule's Gateway, route and backends, and `model`.
    pub fn check(&self, rule: &Rule, model: &str) -> Result<(), Forbidden> {
        let allows =
            |patterns: &[String], name| patterns.is_empty() || is_allowed(patterns, &String::from(name));
        if !allows(&self.gateways, &rule.gateway) {
            return Err(Forbidden::Gateway);
        }
        if !allows(&self.routes, &rule.route) {
            return Err(Forbidden::Route);
        }
        let has_allowed_backend = rule.candidates.iter().any(|one| self.allows_backend(&one.backend));
        if !rule.candidates.is_empty() && !has_allowed_backend {
            return Err(Forbidden::Backend);
        }
        if !self.allows_model(model) {
            return Err(Forbidden::Model);
        }
        Ok(())
    }
}

fn is_allowed(patterns: &[String], text: &str) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_model_must_match_one_pattern() {
        let only = |models: &[&str]| Allowlist {
            models: models.iter().map(|model| (*model).to_owned()).collect(),
            ..Allowlist::default()
        };
        #[rustfmt::skip]
        let rows = [
            (&[][..],                  "gpt-5",      true,  "no restriction"),
            (&["gpt-*", "claude"][..], "gpt-5",      true,  "one of them"),
            (&["gpt-*", "claude"][..], "claude-opus", false, "neither"),
            (&["gpt-*"][..],           "",           false, "an allowlist requires a model"),
        ];
        for (models, model, may, why) in rows {
            assert_eq!(only(models).allows_model(model), may, "{why}");
        }
    }
}
