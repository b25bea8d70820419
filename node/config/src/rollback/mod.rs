//! Computes the change that undoes revisions. It is applied like any other change, and becomes a new revision.
//!
//! A rollback never revives a credential (see `credentials`), and never destroys one that was created later (see
//! `later_keys`). A resource that a file or Kubernetes owns cannot be changed here, so it becomes a step for the
//! operator. This module does no I/O.

pub(crate) mod credentials;
mod later_keys;

use std::collections::{BTreeMap, BTreeSet};

use tollgate_cluster::state::resources::{Resource, ResourceKey};
use tollgate_cluster::state::revisions::ChangeSource;
use tollgate_crds::ResourceSource;

use self::credentials::LiveCredentials;
use self::later_keys::Undone;
use super::defaults::ENVIRONMENT_FILE;
use super::entry::{Entry, ResourceMap, Source, name_of};
use super::fields::is_equivalent;
use super::people::People;
use super::store::{History, PastChange, PastRevision};

/// Which revisions to undo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// Only this one.
    Only(u64),
    /// All after this one.
    After(u64),
}

/// What undoes the revisions.
#[derive(Default)]
pub struct Rollback {
    /// The manifests to apply.
    pub restored: Vec<ResourceSource>,
    pub deleted: Vec<ResourceKey>,
    pub manual_steps: Vec<ManualStep>,
    /// What is not undone, and why.
    pub warnings: Vec<String>,
}

/// A change that only the resource's owner can make.
pub struct ManualStep {
    pub key: ResourceKey,
    /// Such as `the file tollgate.yaml`.
    pub owner: String,
    /// The manifest to put back, or `None` if the resource should be deleted.
    pub manifest: Option<ResourceSource>,
}

/// Why revisions cannot be undone.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RollbackError {
    #[error("the history has no revision {0}; `tollgate history` lists those that it keeps")]
    Unknown(u64),
    #[error(
        "revision {0} changed keys, tokens or people, or disabled or enabled a backend, which a rollback leaves \
         alone; use `tollgate key` or `tollgate backend`, or name another revision from `tollgate history`"
    )]
    Keys(u64),
    #[error("revision {later} changed {resource} again; undo that one first")]
    ChangedAgain { resource: String, later: u64 },
    #[error("this node cannot read the old version of {0}")]
    Unreadable(String),
}

/// Plans a rollback. `resources` is the store as it is now.
pub fn plan(
    history: &History,
    target: Target,
    resources: &ResourceMap,
    people: &People,
) -> Result<Rollback, RollbackError> {
    let undone = undone_changes(history, target)?;
    // The old entry of each resource, or `None` if the rollback should delete it.
    let mut wanted = BTreeMap::new();
    for (&key, changes) in &undone {
        let version = changes.last().and_then(|oldest| oldest.before);
        let open =
            |version| history.open(key, version).ok_or_else(|| RollbackError::Unreadable(name_of(key)));
        wanted.insert(key, version.map(open).transpose()?);
    }

    let live = LiveCredentials::new(&wanted, resources, people);
    let mut rollback = Rollback::default();
    for (key, old) in &wanted {
        let current = resources.get(*key).map(|stored| &stored.entry);
        let Some(owner) = current.or(old.as_ref()) else { continue };
        // Skip the resources that are generated from the environment: they come and go with the routes that use them.
        if owner.written.file == ENVIRONMENT_FILE || credentials::is_protected(key) {
            continue;
        }
        let mut manifest = None;
        if let Some(old) = old {
            manifest = live.restrict(key, &old.written, &mut rollback.warnings);
            if manifest.is_none() {
                continue;
            }
        }
        if let Some(current) = credentials::active(resources, key) {
            let resource = Undone { history, key, current, changes: &undone[key] };
            manifest = resource.keep_later_credentials(manifest, &mut rollback.warnings);
        }
        if let (Some(current), Some(manifest)) = (current, &manifest)
            && is_equivalent(&current.written, manifest)
        {
            continue;
        }
        rollback.add(key, owner, manifest);
    }
    Ok(rollback)
}

impl Rollback {
    /// Adds the step that gives a resource this manifest, or that deletes it.
    fn add(&mut self, key: &ResourceKey, owner: &Entry, manifest: Option<ResourceSource>) {
        let owner = match &owner.source {
            Source::Files => format!("the file {}", owner.written.file),
            Source::Kubernetes(_) => "Kubernetes".to_owned(),
            Source::Api | Source::Environment => {
                match manifest {
                    Some(manifest) => self.restored.push(manifest),
                    None => self.deleted.push(key.clone()),
                }
                return;
            }
        };
        self.manual_steps.push(ManualStep { key: key.clone(), owner, manifest });
    }
}

/// The changes to undo, by resource and newest first.
fn undone_changes(
    history: &History,
    target: Target,
) -> Result<BTreeMap<&ResourceKey, Vec<PastChange<'_>>>, RollbackError> {
    let (Target::Only(number) | Target::After(number)) = target;
    let mut later: Vec<_> = history.newest_first().take_while(|revision| revision.number >= number).collect();
    let named = later.pop_if(|revision| revision.number == number).ok_or(RollbackError::Unknown(number))?;
    // People create keys all day, and a rollback of the configuration must not take those away.
    let is_about_keys = |revision: &PastRevision<'_>| revision.authorship.source == ChangeSource::Keys;
    later.retain(|revision| !is_about_keys(revision));

    let revisions = match target {
        Target::After(_) => later,
        Target::Only(_) if is_about_keys(&named) => return Err(RollbackError::Keys(number)),
        Target::Only(_) => {
            check_not_changed_again(history, &named, &later)?;
            vec![named]
        }
    };
    let mut changes = BTreeMap::<_, Vec<_>>::new();
    for change in revisions.into_iter().flat_map(|revision| revision.changes) {
        changes.entry(change.key).or_default().push(change);
    }
    Ok(changes)
}

/// Fails if undoing `named` would lose a change of one of the `later` revisions, which are newest first. A later change
/// does no harm if it has itself been undone.
fn check_not_changed_again(
    history: &History,
    named: &PastRevision<'_>,
    later: &[PastRevision<'_>],
) -> Result<(), RollbackError> {
    // For each resource of `named`: the last revision that changed it, and the version that this left.
    let keys: BTreeSet<&ResourceKey> = named.changes.iter().map(|change| change.key).collect();
    let mut last_changes = BTreeMap::new();
    for revision in later {
        for change in revision.changes.iter().filter(|change| keys.contains(change.key)) {
            last_changes.entry(change.key).or_insert((revision.number, change.after));
        }
    }
    for change in &named.changes {
        if let Some((number, current)) = last_changes.get(change.key)
            && !is_same(history, change.key, change.after, *current)
        {
            return Err(RollbackError::ChangedAgain { resource: name_of(change.key), later: *number });
        }
    }
    Ok(())
}

fn is_same(history: &History, key: &ResourceKey, one: Option<&Resource>, other: Option<&Resource>) -> bool {
    let open = |version: Option<&Resource>| history.open(key, version?);
    match (open(one), open(other)) {
        (Some(one), Some(other)) => is_equivalent(&one.written, &other.written),
        (one, other) => one.is_none() && other.is_none(),
    }
}
