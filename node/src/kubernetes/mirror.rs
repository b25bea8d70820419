//! An in-memory mirror of the API server's resources. Turns watch events into changes to the store, without I/O.
//!
//! ```text
//!  Init, Listed…, InitDone ─▶ ┐
//!  Applied, Deleted ────────▶ ├ objects by kind ─ filter by owner ─ resolve references ─ diff with the store ─▶ Plan
//!  Missing, Forbidden, Stalled┘
//! ```
//!
//! 1. Only a complete list proves that an object is gone. Nothing is deleted until every kind has been listed once,
//!    so that a route never briefly loses an object that another list is about to deliver.
//! 2. Nothing is written until every kind is listed or known to be unavailable, so a leader change yields one diff.
//! 3. Resources from other sources (files, the admin API) are never changed. An object of the same name gets a problem.
//! 4. Secrets, ConfigMaps, Services, EndpointSlices and Pods are stored only while a stored resource refers to them.
//! 5. A mirror starts empty and lives for one leader term.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use tollgate_cluster::state::resources::ResourceKey;
use tollgate_crds::{Problem, Referred};

use super::object::Object;
use super::ours::Ours;
use crate::config::entry::{Entry, Held, Holdings, MOST_ENTRY_BYTES, Source, name_of};
use crate::config::plan::{Change, changes, expected, last_good, taken};
use crate::config::revision::{Known, layer_of, revise};

/// Consecutive discovery misses before a kind counts as absent. A starting API server does not serve all kinds yet.
const LOOKS_UNTIL_MISSING: u32 = 2;
/// Max changes in one proposal.
const MOST_CHANGES: usize = 256;
/// Max size of a proposal. A single larger change is proposed alone.
const MOST_BATCH_BYTES: usize = 4 << 20;

/// A watch or discovery event for one kind.
#[derive(Debug)]
pub(crate) enum Event {
    /// A full list begins.
    Init,
    /// One object of the list.
    Listed(Box<Object>),
    /// The list is complete.
    InitDone,
    /// An object was created or updated.
    Applied(Box<Object>),
    /// An object was deleted.
    Deleted(Box<Object>),
    /// Discovery did not find the kind.
    Missing,
    /// The API server denies access to the kind.
    Forbidden,
    /// The kind could not be listed in time.
    Stalled,
}

/// The sync state of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Unknown,
    Stalled,
    Forbidden,
    /// Discovery missed the kind this many times in a row.
    Missing(u32),
    Known,
}

#[derive(Debug, Default)]
struct Watched {
    phase: Phase,
    objects: BTreeMap<ResourceKey, Arc<Object>>,
    /// The objects of the list in progress.
    staged: BTreeMap<ResourceKey, Arc<Object>>,
}

/// The watched objects, by kind.
#[derive(Debug)]
pub(crate) struct Mirror {
    controller: String,
    kinds: BTreeMap<&'static str, Watched>,
    /// The objects under rule 4 that the last plan referred to, whether or not they existed.
    referred: Option<Referred>,
}

/// The changes that bring the store in line with the API server.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// Ordered so that a partially applied plan does the least harm.
    pub(crate) changes: Vec<Change>,
    /// Problems of objects that cannot be stored.
    pub(crate) problems: Vec<Problem>,
    /// Objects whose resource version decreased, which means that the API server was restored from a backup.
    pub(crate) set_back: Vec<ResourceKey>,
}

impl Mirror {
    /// Creates an empty mirror of `kinds`. It owns the GatewayClasses that name `controller`.
    pub(crate) fn new(controller: &str, kinds: impl Iterator<Item = &'static str>) -> Self {
        let kinds = kinds.map(|kind| (kind, Watched::default())).collect();
        Self { controller: controller.to_owned(), kinds, referred: None }
    }

    /// Applies an event. Returns false if the event cannot affect the store, such as a status update.
    pub(crate) fn take(&mut self, kind: &str, event: Event) -> bool {
        let is_news = match &event {
            Event::Applied(object) | Event::Deleted(object) => self.is_taken(object),
            Event::Init
            | Event::Listed(_)
            | Event::InitDone
            | Event::Missing
            | Event::Forbidden
            | Event::Stalled => true,
        };
        let Some(watched) = self.kinds.get_mut(kind) else { return false };
        match event {
            Event::Init => watched.staged.clear(),
            Event::Listed(object) => _ = watched.staged.insert(object.key.clone(), Arc::from(object)),
            Event::InitDone => {
                watched.objects = std::mem::take(&mut watched.staged);
                watched.phase = Phase::Known;
            }
            Event::Applied(object) => return watched.apply(*object) && is_news,
            Event::Deleted(object) => {
                // The name may already belong to a newer object.
                let known = watched.objects.get(&object.key);
                if known.is_some_and(|known| known.origin.uid == object.origin.uid) {
                    watched.objects.remove(&object.key);
                }
            }
            Event::Missing => watched.miss(),
            Event::Forbidden if watched.phase != Phase::Known => watched.phase = Phase::Forbidden,
            Event::Stalled if watched.phase == Phase::Unknown => watched.phase = Phase::Stalled,
            // Keep the last known objects.
            Event::Forbidden | Event::Stalled => {}
        }
        is_news
    }

    /// Whether the object may affect the store. Most Secrets and ConfigMaps belong to other applications.
    fn is_taken(&self, object: &Object) -> bool {
        let takes = |all: &Referred| object.held.as_ref().is_none_or(|held| is_referred(all, held));
        !is_content(&object.key.kind) || self.referred.as_ref().is_none_or(takes)
    }

    /// The kinds that are neither listed nor known to be unavailable.
    pub(crate) fn unknown(&self) -> Vec<&'static str> {
        let unknown = self.kinds.iter().filter(|(_, watched)| watched.phase == Phase::Unknown);
        unknown.map(|(kind, _)| *kind).collect()
    }

    /// The current objects of a kind.
    pub(crate) fn objects(&self, kind: &str) -> impl Iterator<Item = &Arc<Object>> {
        self.kinds.get(kind).into_iter().flat_map(|watched| watched.objects.values())
    }

    /// Whether the mirror is authoritative for a kind, so that an object absent from it does not exist.
    pub(super) fn is_certain(&self, kind: &str, holdings: &Holdings) -> bool {
        match self.kinds.get(kind).map(|watched| watched.phase) {
            Some(Phase::Known) => true,
            Some(Phase::Missing(looks)) => {
                let is_held = |(key, held): (&ResourceKey, &Arc<Held>)| key.kind == kind && is_mirrored(held);
                looks >= LOOKS_UNTIL_MISSING || !holdings.iter().any(is_held)
            }
            Some(Phase::Unknown | Phase::Stalled | Phase::Forbidden) | None => false,
        }
    }

    /// The controller name that owned GatewayClasses specify.
    pub(super) fn controller(&self) -> &str {
        &self.controller
    }

    /// Plans the changes to the store. Returns `None` while the state of any kind is unknown.
    pub(crate) fn plan(&mut self, holdings: &Holdings, known: Known<'_>) -> Option<Plan> {
        if self.kinds.values().any(|watched| watched.phase == Phase::Unknown) {
            return None;
        }
        // References rarely change, so first plan with only the objects referred to last time. If those are not enough,
        // plan with all.
        let taken = self.referred.take();
        let narrow = taken.map(|taken| (self.plan_with(holdings, known, Some(&taken)), taken));
        let (plan, referred) = match narrow {
            Some(((plan, referred), taken)) if taken.covers(&referred) => (plan, referred),
            Some(_) | None => self.plan_with(holdings, known, None),
        };
        self.referred = Some(referred);
        Some(plan)
    }

    /// Plans with the objects under rule 4 that `filter` includes, or with all of them if it is `None`.
    fn plan_with(&self, holdings: &Holdings, known: Known<'_>, taken: Option<&Referred>) -> (Plan, Referred) {
        let wanted = self.wanted(holdings, taken);
        // Lazy, because it is needed only if a stored object has changed.
        let bad = LazyCell::new(|| revise(holdings, known).bad);
        let mut plan = Plan::default();
        let mut after = holdings.clone();
        let is_settled = self.may_delete(holdings);
        if is_settled {
            after.retain(|key, held| {
                !is_mirrored(held) || wanted.contains_key(key) || !self.is_certain(&key.kind, holdings)
            });
        }
        for (key, object) in &wanted {
            let is_bad = || bad.contains(&name_of(key));
            if let Some(next) = plan.next(object, (holdings.get(key), is_bad)) {
                after.insert(key.clone(), next);
            }
        }
        let then = revise(&after, known);
        after.retain(|key, held| {
            let stays = !is_content(&key.kind) || is_referred(&then.referred, held);
            stays || !is_mirrored(held) || (!is_settled && holdings.contains_key(key))
        });
        plan.problems.retain(|problem| !then.problems.contains(problem));
        let gone = holdings.iter().filter(|(key, _)| !after.contains_key(key));
        plan.changes.extend(changes(holdings, &after, (&then.bad, of_kubernetes)));
        plan.changes.sort_by_key(|change| layer_of(&change.key.kind));
        let mut deleted: Vec<Change> = gone
            .map(|(key, held)| Change { key: key.clone(), expects: expected(Some(held)), entry: None })
            .collect();
        deleted.sort_by_key(|change| std::cmp::Reverse(layer_of(&change.key.kind)));
        plan.changes.extend(deleted);
        (plan, then.referred)
    }

    /// Whether every kind is synced or forbidden, so that deleting is safe (rule 1).
    fn may_delete(&self, holdings: &Holdings) -> bool {
        let is_settled = |(kind, watched): (&&'static str, &Watched)| {
            watched.phase == Phase::Forbidden || self.is_certain(kind, holdings)
        };
        self.kinds.iter().all(is_settled)
    }

    /// The objects that this controller owns. Objects under rule 4 are restricted to `filter`, if given.
    fn wanted(&self, holdings: &Holdings, taken: Option<&Referred>) -> BTreeMap<ResourceKey, Arc<Object>> {
        let ours = Ours::find(self, holdings);
        let is_taken = |object: &Object| {
            let refers = |all| object.held.as_ref().is_some_and(|held| is_referred(all, held));
            !is_content(&object.key.kind) || taken.is_none_or(refers)
        };
        let all = self.kinds.values().flat_map(|watched| watched.objects.values());
        let ours = all.filter(|object| is_taken(object) && ours.contains(object));
        ours.map(|object| (object.key.clone(), Arc::clone(object))).collect()
    }
}

impl Watched {
    /// Stores the object. Returns whether its content changed in a way that affects the store.
    fn apply(&mut self, object: Object) -> bool {
        let known = self.objects.get(&object.key).filter(|known| known.origin.uid == object.origin.uid);
        let versions = known.map(|known| (known.origin.resource_version, object.origin.resource_version));
        // Ignore duplicate and out-of-date events.
        if versions.is_some_and(|(known, new)| new != 0 && new <= known) {
            return false;
        }
        let written = |object: &Object| object.held.as_ref().map(|held| held.entry.written.clone());
        let is_same =
            known.is_some_and(|known| written(known).is_some() && written(known) == written(&object));
        self.objects.insert(object.key.clone(), Arc::new(object));
        !is_same
    }

    fn miss(&mut self) {
        let looks = if let Phase::Missing(looks) = self.phase { looks } else { 0 };
        self.phase = Phase::Missing(looks.saturating_add(1));
        if looks + 1 >= LOOKS_UNTIL_MISSING {
            self.objects.clear();
        }
    }
}

impl Plan {
    /// Returns the new store entry for an object, or `None` to leave the store unchanged.
    fn next(
        &mut self,
        object: &Object,
        (there, is_bad): (Option<&Arc<Held>>, impl FnOnce() -> bool),
    ) -> Option<Arc<Held>> {
        let Some(read) = &object.held else {
            self.problems.extend(object.problems.iter().cloned());
            return None;
        };
        let Some(there) = there else { return self.fits(read) };
        let Source::Kubernetes(origin) = &there.entry.source else {
            self.problems.extend(read.written.as_ref().map(|written| taken(written, there)));
            return None;
        };
        let is_same_one = origin.uid == object.origin.uid;
        if is_same_one && there.entry.written == read.entry.written {
            return None;
        }
        if is_same_one && object.origin.resource_version < origin.resource_version {
            self.set_back.push(object.key.clone());
        }
        let good = last_good(there, is_bad());
        self.fits(&Arc::new(Held::read(0, Entry { good, ..read.entry.clone() })))
    }

    fn fits(&mut self, next: &Arc<Held>) -> Option<Arc<Held>> {
        if next.entry.encode().len() <= MOST_ENTRY_BYTES {
            return Some(Arc::clone(next));
        }
        let what = format!("at most {MOST_ENTRY_BYTES} bytes including the previous version");
        self.problems.extend(next.written.as_ref().map(|written| written.problem("", "", what)));
        None
    }
}

/// Splits changes into batches that each fit in one proposal.
pub(crate) fn batches(changes: &[Change]) -> Vec<&[Change]> {
    let mut batches = Vec::new();
    let (mut begin, mut bytes) = (0, 0);
    for (at, change) in changes.iter().enumerate() {
        let more = change.entry.as_ref().map_or(0, |entry| entry.encode().len());
        if at > begin && (at - begin == MOST_CHANGES || bytes + more > MOST_BATCH_BYTES) {
            batches.push(&changes[begin..at]);
            (begin, bytes) = (at, 0);
        }
        bytes += more;
    }
    if begin < changes.len() {
        batches.push(&changes[begin..]);
    }
    batches
}

/// Whether a stored resource came from Kubernetes.
pub(super) fn is_mirrored(held: &Held) -> bool {
    of_kubernetes(&held.entry.source)
}

fn of_kubernetes(source: &Source) -> bool {
    matches!(source, Source::Kubernetes(_))
}

/// Whether objects of this kind matter only when another resource refers to them (rule 4).
pub(super) fn is_content(kind: &str) -> bool {
    matches!(kind, "Secret" | "ConfigMap" | "Service" | "EndpointSlice" | "Pod" | "Namespace")
}

fn is_referred(referred: &Referred, held: &Held) -> bool {
    held.written.as_ref().is_some_and(|written| referred.takes(written))
}

#[cfg(test)]
#[path = "mirror_test.rs"]
mod tests;
