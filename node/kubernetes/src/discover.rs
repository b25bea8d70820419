//! API discovery: which kinds the API server serves, and in which version. Repeated because CRDs can be installed
//! later.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use kube::core::ApiResource;
use kube::{Client, Error};
use tollgate_crds::Kind;

/// The plural name of each kind in one API group version. `None` if the request failed.
pub(super) type PluralNames = Option<BTreeMap<String, String>>;

/// The discovery result for one kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Discovery {
    Installed(ApiResource),
    Missing,
    /// Discovery failed, so the kind may or may not be installed.
    Unknown,
}

/// Runs discovery for all `kinds`.
pub(super) async fn discover(client: &Client, kinds: &[Kind]) -> Vec<(Kind, Discovery)> {
    let mut by_version: BTreeMap<String, PluralNames> = BTreeMap::new();
    for kind in kinds {
        for version in kind.versions {
            if let Entry::Vacant(entry) = by_version.entry(api_version(kind, version)) {
                let response = list_kinds(client, entry.key()).await;
                entry.insert(response);
            }
        }
    }
    kinds.iter().map(|kind| (*kind, find(kind, &by_version))).collect()
}

async fn list_kinds(client: &Client, api_version: &str) -> PluralNames {
    let response = if api_version.contains('/') {
        client.list_api_group_resources(api_version).await
    } else {
        client.list_core_api_resources(api_version).await
    };
    match response {
        Ok(list) => {
            // A name with a slash is a subresource, such as `pods/status`.
            let top_level = list.resources.into_iter().filter(|resource| !resource.name.contains('/'));
            Some(top_level.map(|resource| (resource.kind, resource.name)).collect())
        }
        Err(Error::Api(status)) if status.code == 404 => Some(BTreeMap::new()),
        Err(error) => {
            tracing::debug!(api_version, "Kubernetes API discovery failed: {error}");
            None
        }
    }
}

/// Finds the most preferred installed version. The result is unknown if discovery failed for a more preferred one.
fn find(kind: &Kind, by_version: &BTreeMap<String, PluralNames>) -> Discovery {
    for version in kind.versions {
        let api_version = api_version(kind, version);
        let Some(Some(names)) = by_version.get(&api_version) else { return Discovery::Unknown };
        if let Some(plural) = names.get(kind.kind) {
            return Discovery::Installed(ApiResource {
                group: kind.group.to_owned(),
                version: (*version).to_owned(),
                api_version,
                kind: kind.kind.to_owned(),
                plural: plural.clone(),
            });
        }
    }
    Discovery::Missing
}

fn api_version(kind: &Kind, version: &str) -> String {
    if kind.group.is_empty() { version.to_owned() } else { format!("{}/{version}", kind.group) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: Kind = Kind { group: "g", kind: "K", versions: &["v2", "v1"] };

    #[test]
    fn the_preferred_installed_version_is_chosen() {
        let has = |names: &[&str]| -> PluralNames {
            Some(names.iter().map(|kind| ((*kind).to_owned(), "ks".to_owned())).collect())
        };
        #[rustfmt::skip]
        let rows = [
            // v2         v1            the version         why
            (has(&["K"]), has(&["K"]),  Some("g/v2")),   // the better one
            (has(&["X"]), has(&["K"]),  Some("g/v1")),   // an old server
            (has(&["X"]), has(&[]),     None),           // neither
        ];
        for (second, first, want) in rows {
            let discovered = BTreeMap::from([("g/v2".to_owned(), second), ("g/v1".to_owned(), first)]);
            match find(&KIND, &discovered) {
                Discovery::Installed(resource) => assert_eq!(Some(resource.api_version.as_str()), want),
                other @ (Discovery::Missing | Discovery::Unknown) => {
                    assert_eq!((other, want), (Discovery::Missing, None));
                }
            }
        }
        for (second, first) in [(None, has(&["K"])), (has(&[]), None)] {
            let discovered = BTreeMap::from([("g/v2".to_owned(), second), ("g/v1".to_owned(), first)]);
            assert_eq!(find(&KIND, &discovered), Discovery::Unknown, "it may be there");
        }
    }
}
