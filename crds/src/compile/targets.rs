//! Lists the targets of an Envoy Gateway policy: its explicit references and the matches of its label selectors.

use super::index::{Entries, Index};
use crate::load::Loaded;
use crate::resources::{
    AI_GROUP, GATEWAY_GROUP, Group, KindName, LabelSelector, ObjectName, PolicyTarget, TargetSelector,
};

/// The `targetRef`, `targetRefs` and `targetSelectors` fields of a policy.
#[derive(Clone, Copy)]
pub(super) struct Written<'p> {
    pub(super) one: Option<&'p PolicyTarget>,
    pub(super) several: &'p [PolicyTarget],
    pub(super) selectors: &'p [TargetSelector],
}

impl Written<'_> {
    /// Whether none of the fields is set. A selector counts even if it currently matches nothing.
    pub(super) fn is_empty(&self) -> bool {
        self.one.is_none() && self.several.is_empty() && self.selectors.is_empty()
    }

    /// Each target with the field that names it.
    pub(super) fn all(&self, index: &Index<'_>, policy: &Loaded) -> Vec<(String, PolicyTarget)> {
        let one = self.one.iter().map(|target| ("spec.targetRef".to_owned(), (*target).clone()));
        let several = self.several.iter().enumerate();
        let several = several.map(|(at, target)| (format!("spec.targetRefs[{at}]"), target.clone()));
        let selected = self.selectors.iter().enumerate().flat_map(|(at, selector)| {
            let found = selector.find(index, &policy.name.namespace);
            found.into_iter().map(move |target| (format!("spec.targetSelectors[{at}]"), target))
        });
        one.chain(several).chain(selected).collect()
    }
}

impl TargetSelector {
    fn find(&self, index: &Index<'_>, namespace: &str) -> Vec<PolicyTarget> {
        match &*self.kind {
            "Gateway" => self.among((GATEWAY_GROUP, "Gateway"), &index.gateways, namespace),
            "HTTPRoute" => self.among((GATEWAY_GROUP, "HTTPRoute"), &index.http_routes, namespace),
            "AIGatewayRoute" => self.among((AI_GROUP, "AIGatewayRoute"), &index.routes, namespace),
            _ => Vec::new(),
        }
    }

    fn among<T>(
        &self,
        (group, kind): (&str, &str),
        all: &Entries<'_, T>,
        namespace: &str,
    ) -> Vec<PolicyTarget> {
        let is_meant = |loaded: &Loaded| loaded.name.namespace == namespace && self.fits(loaded);
        let target = |loaded: &Loaded| PolicyTarget {
            group: Group(group.to_owned()),
            kind: KindName(kind.to_owned()),
            name: ObjectName(loaded.name.name.clone()),
            section_name: None,
        };
        all.iter().filter(|one| is_meant(one.loaded)).map(|one| target(one.loaded)).collect()
    }

    fn fits(&self, loaded: &Loaded) -> bool {
        let Self { match_labels, match_expressions, .. } = self.clone();
        LabelSelector { match_labels, match_expressions }.fits(&loaded.metadata.labels)
    }
}
