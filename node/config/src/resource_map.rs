//! Reads parts of a [`ResourceMap`] without visiting its Consumers, Budgets and Secrets, which may be very many.

use std::ops::Bound;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use tollgate_cluster::state::resources::ResourceKey;

use super::entry::{ResourceMap, StoredResource};

/// A resource and its key.
pub type Item<'a> = (&'a ResourceKey, &'a Arc<StoredResource>);

/// The groups and kinds of which each API key may have its own resource, in the order of keys.
const NUMEROUS: [(&str, &str); 3] =
    [("", "Secret"), ("tollgate.dev", "Budget"), ("tollgate.dev", "Consumer")];

/// The two versions of a resource that differs between two maps.
pub struct Difference<'a> {
    pub key: &'a ResourceKey,
    pub before: Option<&'a Arc<StoredResource>>,
    pub after: Option<&'a Arc<StoredResource>>,
}

/// The resources of one kind.
pub fn of_kind<'a>(resources: &'a ResourceMap, kind: &'a str) -> impl Iterator<Item = Item<'a>> {
    let group =
        tollgate_crds::kinds().iter().find(|known| known.kind == kind).map_or("", |known| known.group);
    resources
        .range(ResourceKey::first_of(group, kind)..)
        .take_while(move |(key, _)| key.kind == kind && key.group == group)
}

/// All resources except Consumers, Budgets and Secrets.
pub fn infrastructure(resources: &ResourceMap) -> impl Iterator<Item = Item<'_>> {
    // The result is the gaps around the numerous kinds. A gap starts at the first key after such a kind, which is the
    // kind's name plus a NUL, and ends at the first key of the next one.
    let starts =
        NUMEROUS.map(|(group, kind)| Bound::Included(ResourceKey::first_of(group, &format!("{kind}\0"))));
    let ends = NUMEROUS.map(|(group, kind)| Bound::Excluded(ResourceKey::first_of(group, kind)));
    let gaps = [Bound::Unbounded].into_iter().chain(starts).zip(ends.into_iter().chain([Bound::Unbounded]));
    gaps.flat_map(|gap| resources.range::<_, ResourceKey>(gap))
}

/// The resources that differ between two maps, in the order of keys. If one map was derived from the other, this takes
/// time proportional to the number of differences.
pub fn differences<'a>(
    before: &'a ResourceMap,
    after: &'a ResourceMap,
) -> impl Iterator<Item = Difference<'a>> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(key, new) => Difference { key, before: None, after: Some(new) },
        DiffItem::Update { old: (key, old), new: (_, new) } => {
            Difference { key, before: Some(old), after: Some(new) }
        }
        DiffItem::Remove(key, old) => Difference { key, before: Some(old), after: None },
    })
}

/// Removes the resources that do not satisfy `is_kept`. The rest stays shared with other maps.
pub fn retain(resources: &mut ResourceMap, is_kept: impl Fn(&ResourceKey, &Arc<StoredResource>) -> bool) {
    for (key, _) in resources.clone().iter().filter(|(key, stored)| !is_kept(key, stored)) {
        resources.remove(key);
    }
}

/// Whether each API key may have its own resource of this kind.
pub fn is_numerous(key: &ResourceKey) -> bool {
    NUMEROUS.contains(&(&key.group, &key.kind))
}

/// The store key of a resource of a known kind.
pub fn key(kind: &str, namespace: &str, name: &str) -> ResourceKey {
    let known = tollgate_crds::kinds().iter().find(|known| known.kind == kind);
    ResourceKey::new(known.map_or_default(|known| known.group), kind, namespace, name)
}
