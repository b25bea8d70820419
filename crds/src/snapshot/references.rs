//! Tracks the Secrets, ConfigMaps, Services and endpoints that the configuration references. Most such objects in a
//! Kubernetes cluster belong to other applications and are not stored.

use std::collections::{BTreeMap, BTreeSet};

use imbl::OrdSet;
use imbl::ordset::DiffItem;

use super::ResourceName;
use crate::load::Loaded;
use crate::resources::SERVICE_LABEL;

/// The objects that the compiler looked up, whether or not they exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReferenceSet {
    /// The names by kind. EndpointSlices are recorded under the name of their Service.
    names: BTreeMap<&'static str, OrdSet<ResourceName>>,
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

    /// The references of a configuration that only has these Secrets.
    pub(crate) fn of_secrets(names: OrdSet<ResourceName>) -> Self {
        Self { names: [("Secret", names)].into(), ..Self::default() }
    }

    /// Adds the names of `other`, and takes over its Pod lookups in place of this set's.
    /// Unlike `extend`, it visits every name, so it suits a small set that was not cloned from this one.
    pub(crate) fn include(&mut self, other: &Self) {
        for (kind, names) in &other.names {
            self.names
                .entry(kind)
                .and_modify(|known| known.extend(names.iter().cloned()))
                .or_insert_with(|| names.clone());
        }
        self.pods.clone_from(&other.pods);
    }

    /// Adds the references of another configuration version.
    pub fn extend(&mut self, other: &Self) {
        for (kind, names) in &other.names {
            let known = self.names.entry(kind).or_default();
            let missing: Vec<ResourceName> = added(known, names).cloned().collect();
            known.extend(missing);
        }
        self.pods.extend(other.pods.iter().cloned());
    }

    /// Whether this set contains all references of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        let covers = |kind: &str, names: &OrdSet<_>| {
            names.is_empty() || self.names.get(kind).is_some_and(|known| added(known, names).next().is_none())
        };
        other.pods.is_subset(&self.pods) && other.names.iter().all(|(kind, names)| covers(kind, names))
    }

    /// The Secrets that only one of the two sets has. `None` if the sets differ in other kinds too.
    pub fn differing_secrets(&self, other: &Self) -> Option<Vec<ResourceName>> {
        let mut own_rest = self.clone();
        let mut other_rest = other.clone();
        let own_secrets = own_rest.names.remove("Secret").unwrap_or_default();
        let other_secrets = other_rest.names.remove("Secret").unwrap_or_default();
        if own_rest != other_rest {
            return None;
        }

        let differences = own_secrets.diff(&other_secrets);
        Some(differences.map(|(DiffItem::Add(name) | DiffItem::Remove(name))| name.clone()).collect())
    }

    /// Whether `object` is referenced.
    pub fn contains(&self, object: &Loaded) -> bool {
        // Pods are referenced by their labels, EndpointSlices by their Service, and all other kinds by name.
        if object.kind == "Pod" {
            let is_selected = |(namespace, selector): &(String, BTreeMap<String, String>)| {
                *namespace == object.name.namespace && labels_match(selector, &object.metadata().labels)
            };
            return self.pods.iter().any(is_selected);
        }
        let Some(names) = self.names.get(object.kind) else { return false };
        if object.kind != "EndpointSlice" {
            return names.contains(&object.name);
        }
        let service = object.metadata().labels.get(SERVICE_LABEL);
        service.is_some_and(|service| names.contains(&ResourceName::new(&*object.name.namespace, service)))
    }
}

/// The names that `after` has and `before` lacks. This is fast if one set is a modified clone of the other.
fn added<'a>(
    before: &'a OrdSet<ResourceName>,
    after: &'a OrdSet<ResourceName>,
) -> impl Iterator<Item = &'a ResourceName> {
    before.diff(after).filter_map(|item| if let DiffItem::Add(name) = item { Some(name) } else { None })
}

/// Whether `labels` contains every label in `selector`.
pub(crate) fn labels_match(selector: &BTreeMap<String, String>, labels: &BTreeMap<String, String>) -> bool {
    selector.iter().all(|(name, value)| labels.get(name) == Some(value))
}
