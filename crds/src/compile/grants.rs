//! Checks cross-namespace references. The target namespace must allow them with a Gateway API ReferenceGrant.

use std::collections::BTreeSet;

use crate::load::Loaded;
use crate::resources::ReferenceGrantSpec;
use crate::snapshot::ResourceName;

/// All ReferenceGrants.
#[derive(Debug, Default)]
pub(super) struct Grants<'a> {
    grants: Vec<(&'a str, &'a ReferenceGrantSpec)>,
    names: BTreeSet<&'a ResourceName>,
}

/// A reference from one object to another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reference<'a> {
    /// Group, kind and namespace of the referring object.
    pub(super) from: (&'a str, &'a str, &'a str),
    /// Group and kind of the target.
    pub(super) to: (&'a str, &'a str),
    pub(super) target: &'a ResourceName,
}

impl<'a> Grants<'a> {
    /// Returns false if a grant with this name already exists.
    pub(super) fn add(&mut self, loaded: &'a Loaded, spec: &'a ReferenceGrantSpec) -> bool {
        let is_new = self.names.insert(&loaded.name);
        if is_new {
            self.grants.push((&loaded.name.namespace, spec));
        }
        is_new
    }

    /// Whether the reference stays in one namespace, or a grant in the target's namespace allows it.
    pub(super) fn permits(&self, reference: Reference<'_>) -> bool {
        let Reference { from: (group, kind, namespace), to, target } = reference;
        if namespace == target.namespace {
            return true;
        }
        self.grants.iter().filter(|(grant_ns, _)| *grant_ns == target.namespace).any(
            |(_, ReferenceGrantSpec { from: source, to: allowed })| {
                let from_matches = source.iter().any(|source| {
                    &*source.group == group && &*source.kind == kind && &*source.namespace == namespace
                });
                let to_matches = allowed.iter().any(|allowed| {
                    let name = allowed.name.as_ref().is_none_or(|name| **name == *target.name);
                    &*allowed.group == to.0 && &*allowed.kind == to.1 && name
                });
                from_matches && to_matches
            },
        )
    }

    /// The `expected` text that describes the missing grant.
    pub(super) fn expected_grant(reference: Reference<'_>) -> String {
        let Reference { from: (_, kind, namespace), to, target } = reference;
        format!(
            "a ReferenceGrant in namespace {} that allows a reference from {kind} in namespace {namespace} to {} {}",
            target.namespace, to.1, target.name
        )
    }
}
