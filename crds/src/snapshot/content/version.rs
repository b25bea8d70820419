//! Tells the versions of a policy apart, on every node alike.

use ring::digest::{SHA256, digest};

use crate::load::Loaded;

/// A hash of a resource's `spec`. It does not depend on the configuration's revision, which every new key changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpecVersion(pub [u8; 32]);

impl SpecVersion {
    pub(crate) fn of(loaded: &Loaded) -> Self {
        let mut spec = loaded.to_json()["spec"].clone();
        spec.sort_all_objects();
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, spec.to_string().as_bytes()).as_ref());
        Self(bytes)
    }
}
