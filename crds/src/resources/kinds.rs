//! The names of the supported kinds, for code that watches or fetches resources.

use std::sync::LazyLock;

use super::{Definition, definitions};

/// A supported resource kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// The name, such as `AIGatewayRoute`. Unique among the supported kinds.
    pub kind: &'static str,
    /// The supported versions, with the storage version first.
    pub versions: &'static [&'static str],
}

impl Kind {
    /// Returns the `apiVersion` of the storage version.
    pub(crate) fn api_version(&self) -> String {
        let slash = if self.group.is_empty() { "" } else { "/" };
        format!("{}{slash}{}", self.group, self.versions[0])
    }
}

/// Returns all supported kinds.
pub fn kinds() -> &'static [Kind] {
    static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
        definitions().map(|Definition { group, kind, versions, .. }| Kind { group, kind, versions }).into()
    });
    &KINDS
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn kind_names_are_unique() {
        let all = kinds();
        let names: BTreeSet<&str> = all.iter().map(|definition| definition.kind).collect();
        assert_eq!(names.len(), all.len());
    }
}
