//! Tracks the Secrets, ConfigMaps, Services and endpoints that the configuration references. Most such objects in a
//! Kubernetes cluster belong to other applications and are not stored.

use std::collections::{BTreeMap, BTreeSet};

use super::ResourceName;
use crate::load::Loaded;
use crate::resources::SERVICE_LABEL;

/// The objects that the compiler looked up, whether or not they exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReferenceSet {
    /// The names by kind. EndpointSlices are recorded under the name of their Service.
    names: BTreeMap<&'static str, BTreeSet<ResourceName>>,
    /// The namespace and label selector of each Pod lookup.
    pods: BTreeSet<(String, BTreeMap<String, String>)>,
}

impl ReferenceSet {
    pub(crate) fn record(&mut self, kind: &'static str, name: &ResourceName) {
        let names = self.names.entry(kind).or_default();
        if !names.contains(name) {
            names.insert(name.clone());
        }
    }

    pub(crate) fn record_pods(&mut self, namespace: &str, labels: &BTreeMap<String, String>) {
        self.pods.insert((namespace.to_owned(), labels.clone()));
    }

    /// Adds the references of another configuration version.
    pub fn extend(&mut self, other: &Self) {
        for (kind, names) in &other.names {
            self.names.entry(kind).or_default().extend(names.iter().cloned());
        }
        self.pods.extend(other.pods.iter().cloned());
    }

    /// Whether this set contains all references of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        let covers = |kind: &str, names: &BTreeSet<_>| {
            names.is_empty() || self.names.get(kind).is_some_and(|known| names.is_subset(known))
        };
        other.pods.is_subset(&self.pods) && other.names.iter().all(|(kind, names)| covers(kind, names))
    }

    /// Whether `object` is referenced.
    pub fn contains(&self, object: &Loaded) -> bool {
        if object.kind == "Pod" {
            let is_selected = |(namespace, selector): &(String, BTreeMap<String, String>)| {
                *namespace == object.name.namespace && labels_match(selector, &object.metadata.labels)
            };
            return self.pods.iter().any(is_selected);
        }
        let Some(names) = self.names.get(object.kind) else { return false };
        if object.kind != "EndpointSlice" {
            return names.contains(&object.name);
        }
        let service = object.metadata.labels.get(SERVICE_LABEL);
        service.is_some_and(|service| names.contains(&ResourceName::new(&*object.name.namespace, service)))
    }
}

/// Whether `labels` contains every label in `selector`.
pub(crate) fn labels_match(selector: &BTreeMap<String, String>, labels: &BTreeMap<String, String>) -> bool {
    selector.iter().all(|(name, value)| labels.get(name) == Some(value))
}
