//! Checks cross-namespace references. The target namespace must allow them with a Gateway API ReferenceGrant.

use super::index::Index;
use crate::resources::ReferenceGrantSpec;
use crate::snapshot::ResourceName;

/// Checks that a reference stays in one namespace, or that a grant in the target's namespace allows it. An error is the
/// `expected` text that describes the missing grant.
///
/// `from` is the group, kind and namespace of the referring object, and `to` is the group and kind of the target.
pub(super) fn check(
    index: &Index<'_>,
    from: (&str, &str, &str),
    to: (&str, &str),
    target: &ResourceName,
) -> Result<(), String> {
    let allows = |ReferenceGrantSpec { from: sources, to: targets }: &ReferenceGrantSpec| {
        sources.iter().any(|source| (&*source.group, &*source.kind, &*source.namespace) == from)
            && targets.iter().any(|allowed| {
                (&*allowed.group, &*allowed.kind) == to
                    && allowed.name.as_deref().is_none_or(|name| name == target.name)
            })
    };
    let (_, kind, namespace) = from;
    let (_, target_kind) = to;
    let mut grants = index.grants.iter().filter(|grant| grant.loaded.name.namespace == target.namespace);
    if namespace == target.namespace || grants.any(|grant| allows(grant.spec)) {
        return Ok(());
    }
    Err(format!(
        "a ReferenceGrant in namespace {} that allows a reference from {kind} in namespace {namespace} to {target_kind} {}",
        target.namespace, target.name
    ))
}
