//! Lists and resolves the targets of an Envoy Gateway policy: its references and the matches of its label selectors.

use super::index::{Entries, Index};
use crate::load::Loaded;
use crate::problem::Expected;
use crate::resources::{
    AI_GROUP, GATEWAY_GROUP, Group, KindName, LabelSelector, ObjectName, PolicyTarget, TargetSelector,
};
use crate::snapshot::ResourceName;

/// The `targetRef`, `targetRefs` and `targetSelectors` fields of a policy.
#[derive(Clone, Copy)]
pub(super) struct Targets<'p> {
    pub(super) target_ref: Option<&'p PolicyTarget>,
    pub(super) target_refs: &'p [PolicyTarget],
    pub(super) selectors: &'p [TargetSelector],
}

/// A resolved policy target.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// A Gateway, or one of its listeners.
    Gateway(ResourceName, Option<String>),
    /// A route, or one of its rules.
    Route(ResourceName, Option<String>),
}

/// The invalid field of a target reference, such as `.name`, and what was expected.
pub(super) type TargetError = (&'static str, Expected);

impl Target {
    /// Converts a reference without checking it. Any kind other than Gateway is taken as a route.
    pub(super) fn new(policy: &Loaded, reference: &PolicyTarget) -> Self {
        let name = ResourceName::new(&*policy.name.namespace, &*reference.name);
        let section = reference.section_name.as_deref().map(str::to_owned);
        if reference.is_gateway() { Self::Gateway(name, section) } else { Self::Route(name, section) }
    }

    /// Resolves a reference to an existing Gateway or route. The caller checks `sectionName`.
    pub(super) fn resolve(
        index: &Index<'_>,
        policy: &Loaded,
        reference: &PolicyTarget,
    ) -> Result<Self, TargetError> {
        let target = Self::new(policy, reference);
        // `rule_names` returns `None` if there is no route with that name.
        let (name, exists) = match (&target, &*reference.group, &*reference.kind) {
            (Self::Gateway(name, _), _, _) => (name, index.gateways.find(name).is_some()),
            (Self::Route(name, _), GATEWAY_GROUP, "HTTPRoute")
            | (Self::Route(name, _), AI_GROUP, "AIGatewayRoute") => (name, index.rule_names(name).is_some()),
            (Self::Route(..), _, _) => {
                let expected = format!(
                    "a Gateway or HTTPRoute of group {GATEWAY_GROUP}, or an AIGatewayRoute of group {AI_GROUP}"
                );
                return Err((".kind", expected.into()));
            }
        };
        if exists { Ok(target) } else { Err((".name", index.missing(&reference.kind, name))) }
    }

    /// The targets that cover a rule, most specific first: the rule, its route and its Gateway.
    pub(super) fn covering(route: &ResourceName, rule: Option<&str>, gateway: &ResourceName) -> [Self; 3] {
        let rule = Self::Route(route.clone(), rule.map(str::to_owned));
        [rule, Self::Route(route.clone(), None), Self::Gateway(gateway.clone(), None)]
    }
}

impl PolicyTarget {
    pub(super) fn is_gateway(&self) -> bool {
        (&*self.group, &*self.kind) == (GATEWAY_GROUP, "Gateway")
    }
}

impl Targets<'_> {
    /// Whether none of the fields is set. A selector counts even if it currently matches nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.target_ref.is_none() && self.target_refs.is_empty() && self.selectors.is_empty()
    }

    /// Each target with the field that names it.
    pub(super) fn all(&self, index: &Index<'_>, policy: &Loaded) -> Vec<(String, PolicyTarget)> {
        let single = self.target_ref.iter().map(|target| ("spec.targetRef".to_owned(), (*target).clone()));
        let listed = self.target_refs.iter().enumerate();
        let listed = listed.map(|(i, target)| (format!("spec.targetRefs[{i}]"), target.clone()));
        let selected = self.selectors.iter().enumerate().flat_map(|(i, selector)| {
            let found = selector.find(index, &policy.name.namespace);
            found.into_iter().map(move |target| (format!("spec.targetSelectors[{i}]"), target))
        });
        single.chain(listed).chain(selected).collect()
    }
}

impl TargetSelector {
    /// Returns a reference to each resource in `namespace` that has the selector's kind and labels.
    fn find(&self, index: &Index<'_>, namespace: &str) -> Vec<PolicyTarget> {
        match &*self.kind {
            "Gateway" => self.select(GATEWAY_GROUP, "Gateway", &index.gateways, namespace),
            "HTTPRoute" => self.select(GATEWAY_GROUP, "HTTPRoute", &index.http_routes, namespace),
            "AIGatewayRoute" => self.select(AI_GROUP, "AIGatewayRoute", &index.routes, namespace),
            _ => Vec::new(),
        }
    }

    fn select<T>(&self, group: &str, kind: &str, all: &Entries<'_, T>, namespace: &str) -> Vec<PolicyTarget> {
        let is_selected = |loaded: &Loaded| loaded.name.namespace == namespace && self.matches_labels(loaded);
        let target = |loaded: &Loaded| PolicyTarget {
            group: Group(group.to_owned()),
            kind: KindName(kind.to_owned()),
            name: ObjectName(loaded.name.name.clone()),
            section_name: None,
        };
        all.iter().filter(|entry| is_selected(entry.loaded)).map(|entry| target(entry.loaded)).collect()
    }

    fn matches_labels(&self, loaded: &Loaded) -> bool {
        let Self { match_labels, match_expressions, .. } = self.clone();
        LabelSelector { match_labels, match_expressions }.matches(&loaded.metadata().labels)
    }
}
