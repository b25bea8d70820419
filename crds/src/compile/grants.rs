//! Checks cross-namespace references. The target namespace must allow them with a Gateway API ReferenceGrant.

use super::index::Index;
use crate::problem::{Expected, ProblemKind};
use crate::resources::ReferenceGrantSpec;
use crate::snapshot::ResourceName;

/// The kind and namespace of the object that holds a reference.
#[derive(Clone, Copy)]
pub(super) struct Referrer<'a> {
    group: &'a str,
    kind: &'a str,
    pub(super) namespace: &'a str,
}

impl<'a> Referrer<'a> {
    pub(super) const fn new(group: &'a str, kind: &'a str, namespace: &'a str) -> Self {
        Self { group, kind, namespace }
    }
}

/// Checks that a reference stays in one namespace, or that a grant in the target's namespace allows it. An error is the
/// `expected` text that describes the missing grant.
pub(super) fn check(
    index: &Index<'_>,
    from: Referrer<'_>,
    target_group: &str,
    target_kind: &str,
    target: &ResourceName,
) -> Result<(), Expected> {
    let Referrer { group, kind, namespace } = from;
    let allows = |ReferenceGrantSpec { from: sources, to: targets }: &ReferenceGrantSpec| {
        let allows_source = sources.iter().any(|source| {
            &*source.group == group && &*source.kind == kind && &*source.namespace == namespace
        });
        let allows_target = targets.iter().any(|allowed| {
            &*allowed.group == target_group
                && &*allowed.kind == target_kind
                && allowed.name.as_deref().is_none_or(|name| name == target.name)
        });
        allows_source && allows_target
    };

    let mut grants = index.grants.iter().filter(|grant| grant.loaded.name.namespace == target.namespace);
    if namespace == target.namespace || grants.any(|grant| allows(grant.spec)) {
        return Ok(());
    }
    Err(ProblemKind::MissingGrant.expecting(format!(
        "a ReferenceGrant in namespace {} that allows a reference from {kind} in namespace {namespace} to {target_kind} {}",
        target.namespace, target.name
    )))
}
