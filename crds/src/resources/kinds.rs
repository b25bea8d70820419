//! The names of what is served, for those who ask others for it.

use std::sync::LazyLock;

use super::definitions;

/// A Kind that is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// Empty for the core's.
    pub group: &'static str,
    /// As `AIGatewayRoute`. No two kinds that are served have the same name.
    pub kind: &'static str,
    /// Those that can be read; the one that is stored comes first.
    pub versions: &'static [&'static str],
}

impl Kind {
    /// The `apiVersion` in which it is stored.
    pub(crate) fn api_version(&self) -> String {
        let slash = if self.group.is_empty() { "" } else { "/" };
        format!("{}{slash}{}", self.group, self.versions[0])
    }
}

/// Every Kind that is served.
pub fn kinds() -> &'static [Kind] {
    static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
        let all = definitions().into_iter();
        all.map(|one| Kind { group: one.group, kind: one.kind, versions: one.versions }).collect()
    });
    &KINDS
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn kinds_are_told_apart_by_their_names() {
        let all = kinds();
        let names: BTreeSet<&str> = all.iter().map(|one| one.kind).collect();
        assert_eq!(names.len(), all.len());
    }
}
