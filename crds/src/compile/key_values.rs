//! Reads keys and tokens that a resource gives as a hash or as a reference to a Secret.

use super::certificates;
use super::index::Index;
use crate::load::Loaded;
use crate::problem::{Problem, excerpt};
use crate::resources::KeyReference;
use crate::snapshot::{Digest, ResourceName, Sensitive};

/// The hash of a key that is given as a hash or as a Secret reference, in the object at `field`.
pub(super) fn digest(
    index: &Index<'_>,
    loaded: &Loaded,
    field: &str,
    hash: Option<&str>,
    secret_ref: Option<&KeyReference>,
    problems: &mut Vec<Problem>,
) -> Option<Digest> {
    if let Some(hash) = hash {
        return Digest::parse(hash); // Schema validation has checked the format.
    }
    let text = local_secret(index, loaded, &format!("{field}.secretRef"), secret_ref?, problems)?;
    Some(Digest::of(text.expose().as_bytes()))
}

/// Reads one entry of a Secret in the resource's own namespace.
pub(super) fn local_secret(
    index: &Index<'_>,
    loaded: &Loaded,
    field: &str,
    KeyReference { name, key }: &KeyReference,
    problems: &mut Vec<Problem>,
) -> Option<Sensitive> {
    let target = ResourceName::new(&*loaded.name.namespace, &**name);
    let text = index.secret(&target).and_then(|secret| certificates::text(secret, key, problems));
    match text {
        Ok(text) => Some(text),
        Err(expected) => {
            problems.push(loaded.problem(field, excerpt(name), expected));
            None
        }
    }
}
