//! Lists the targets of an Envoy Gateway policy: its explicit references and the matches of its label selectors.

use super::index::{Entries, Index};
use crate::load::Loaded;
use crate::resources::{
    AI_GROUP, GATEWAY_GROUP, Group, KindName, LabelSelector, ObjectName, PolicyTarget, TargetSelector,
};

/// The `targetRef`, `targetRefs` and `targetSelectors` fields of a policy.
#[derive(Clone, Copy)]
pub(super) struct Targets<'p> {
    pub(super) target_ref: Option<&'p PolicyTarget>,
    pub(super) target_refs: &'p [PolicyTarget],
    pub(super) selectors: &'p [TargetSelector],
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
    fn find(&self, index: &Index<'_>, namespace: &str) -> Vec<PolicyTarget> {
        match &*self.kind {
            "Gateway" => self.select((GATEWAY_GROUP, "Gateway"), &index.gateways, namespace),
            "HTTPRoute" => self.select((GATEWAY_GROUP, "HTTPRoute"), &index.http_routes, namespace),
            "AIGatewayRoute" => self.select((AI_GROUP, "AIGatewayRoute"), &index.routes, namespace),
            _ => Vec::new(),
        }
    }

    fn select<T>(
        &self,
        (group, kind): (&str, &str),
        all: &Entries<'_, T>,
        namespace: &str,
    ) -> Vec<PolicyTarget> {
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
        LabelSelector { match_labels, match_expressions }.matches(&loaded.metadata.labels)
    }
}
