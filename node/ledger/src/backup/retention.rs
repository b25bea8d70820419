//! Deletes the oldest scheduled backups of one cluster. Backups are ordered by their sequence numbers and not by time,
//! so a wrong clock cannot cause more deletions.
//!
//! A backup consists of a *state* file, which is written first, ledger segments, which all backups share, and a
//! *manifest*, which is written last. A state without a manifest thus belongs to a running or interrupted backup.
//!
//! A segment is deleted only if an expired backup lists it, no other backup does, and no backup is running. An expired
//! backup loses its segments first and its manifest afterwards, so the next run completes an interrupted one.

use std::collections::BTreeSet;
use std::time::Duration;

use tollgate_cluster::identity::ClusterId;
use tollgate_cluster::state::archive::Digest;
use tollgate_ratelimit::time::Timestamp;
use tollgate_upstream::store::Store;

use super::id::{self, Scheduled};
use super::manifest::{self, Manifest};
use super::{STATES, segment_name, state_name};

/// A backup that has no manifest after this time was interrupted, and no longer protects segments.
const MAX_RUNNING_TIME: Duration = Duration::from_hours(24);

/// The scheduled backups to keep.
pub(super) struct Retention {
    pub(super) cluster: ClusterId,
    /// The number of backups. The newest is kept even if this is 0.
    pub(super) keep: usize,
}

/// What the backups that stay need from the destination.
struct Needs {
    /// The segments that their manifests list.
    segments: BTreeSet<String>,
    /// False if a backup may need other segments, because it is running or its manifest is unreadable.
    is_complete: bool,
    /// The states at the destination before the manifests were read. Any other state belongs to a new backup.
    states: BTreeSet<String>,
}

impl Retention {
    /// Deletes the expired backups. Continues after one fails, and returns the first error.
    pub(super) fn apply(&self, store: &Store, now: Timestamp) -> Result<(), String> {
        // The states are listed first, so a backup that finishes in between is in both lists.
        let states = list_states(store)?;
        let finished = manifest::list(store)?;
        let own = id::scheduled_by(&finished, self.cluster);
        let (expired, kept) = own.split_at(own.len().saturating_sub(self.keep.max(1)));
        let Some(oldest_kept) = kept.first() else { return Ok(()) };

        // This schedule's interrupted backups expire like its finished ones.
        let mut unfinished: Vec<String> =
            states.iter().filter(|id| !finished.contains(id)).cloned().collect();
        let mut interrupted = Vec::new();
        for backup in id::scheduled_by(&unfinished, self.cluster) {
            if backup.number < oldest_kept.number {
                delete(store, &state_name(backup.id))?;
                interrupted.push(backup.id.to_owned());
            }
        }
        unfinished.retain(|id| !interrupted.contains(id));
        if expired.is_empty() {
            return Ok(());
        }

        let is_complete = !unfinished.iter().any(|id| may_be_running(id, now));
        let mut needs = Needs { segments: BTreeSet::new(), is_complete, states };
        for id in &finished {
            if expired.iter().all(|backup| backup.id != id.as_str()) {
                needs.add(store, id);
            }
        }
        let mut result = Ok(());
        for backup in expired {
            let deleted = delete_backup(store, backup, &needs);
            result = result.and(deleted.map_err(|error| format!("backup {}: {error}", backup.id)));
        }
        result
    }
}

impl Needs {
    /// Whether a backup has started since the manifests were read. It may rely on any segment at the destination.
    fn has_new_backup(&self, store: &Store) -> Result<bool, String> {
        Ok(!list_states(store)?.is_subset(&self.states))
    }

    /// Adds the segments that the backup `id` lists.
    fn add(&mut self, store: &Store, id: &str) {
        match Manifest::read(store, id) {
            Ok(manifest) => self.segments.extend(manifest.segments),
            Err(error) => {
                tracing::warn!("no segment is deleted from the backups while {id} is unreadable: {error}");
                self.is_complete = false;
            }
        }
    }
}

fn may_be_running(id: &str, now: Timestamp) -> bool {
    id::started_at(id).is_some_and(|started_at| id::age(started_at, now) < MAX_RUNNING_TIME)
}

/// Deletes a backup and the segments that no other backup needs. If it is unknown which segments the others need,
/// leaves the backup to a later run.
fn delete_backup(store: &Store, backup: &Scheduled<'_>, needs: &Needs) -> Result<(), String> {
    let listed = Manifest::read(store, backup.id)?.segments;
    for segment in listed.iter().filter(|segment| !needs.segments.contains(*segment)) {
        if !needs.is_complete || needs.has_new_backup(store)? {
            return Ok(());
        }
        delete(store, &segment_name(segment.parse::<Digest>()?))?;
    }
    delete(store, &manifest::file_name(backup.id))?;
    delete(store, &state_name(backup.id))?;
    tracing::info!("deleted the expired backup {}", backup.id);
    Ok(())
}

fn list_states(store: &Store) -> Result<BTreeSet<String>, String> {
    store.list(STATES).map(BTreeSet::from_iter).map_err(|error| error.to_string())
}

fn delete(store: &Store, name: &str) -> Result<(), String> {
    store.delete(name).map_err(|error| format!("cannot delete {name}: {error}"))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tollgate_ratelimit::time::DAY_MS;

    use super::*;

    const NOW: Timestamp = Timestamp(20_000 * DAY_MS);

    /// A destination, and the cluster whose retention runs on it.
    struct Destination {
        store: Store,
        cluster: ClusterId,
        _directory: tempfile::TempDir,
    }

    impl Destination {
        fn new() -> Self {
            let directory = tempfile::tempdir().unwrap();
            let store = Store::open(directory.path().to_str().unwrap()).unwrap();
            Self { store, cluster: ClusterId::random(), _directory: directory }
        }

        fn start(&self, id: &str) {
            self.store.put(&state_name(id), Bytes::new()).unwrap();
        }

        /// Adds a finished backup. Each byte of `segments` stands for a segment.
        fn add(&self, id: &str, segments: &[u8]) {
            self.start(id);
            let digests = segments.iter().map(|byte| Digest([*byte; 32]));
            for digest in digests.clone() {
                self.store.put(&segment_name(digest), Bytes::new()).unwrap();
            }
            let manifest = Manifest {
                format: manifest::FORMAT,
                cluster: String::new(),
                salt: String::new(),
                state_bytes: 0,
                state_sha256: String::new(),
                segments: digests.map(|digest| digest.to_string()).collect(),
            };
            manifest.write(&self.store, id).unwrap();
        }

        fn add_scheduled(&self, number: u64, segments: &[u8]) {
            self.add(&id::scheduled(NOW, self.cluster, number), segments);
        }

        /// Returns the numbers of the cluster's scheduled backups that remain.
        fn retain(&self, keep: usize, now: Timestamp) -> Vec<u64> {
            Retention { cluster: self.cluster, keep }.apply(&self.store, now).unwrap();
            let ids = manifest::list(&self.store).unwrap();
            id::scheduled_by(&ids, self.cluster).iter().map(|backup| backup.number).collect()
        }

        fn segments(&self) -> Vec<u8> {
            (0..10).filter(|byte| self.store.has(&segment_name(Digest([*byte; 32])), 0)).collect()
        }
    }

    #[test]
    fn only_this_schedules_old_backups_and_their_own_segments_are_deleted() {
        let destination = Destination::new();
        let manual = id::manual(Timestamp(0));
        let foreign = id::scheduled(Timestamp(0), ClusterId::random(), 1);
        destination.add(&manual, &[1]);
        destination.add(&foreign, &[2]);
        destination.add_scheduled(1, &[1, 2, 3, 4]);
        destination.start(&id::scheduled(NOW, destination.cluster, 2));
        destination.add_scheduled(9, &[4, 5]);
        destination.add_scheduled(10, &[5, 6]);

        assert_eq!(destination.retain(2, NOW), [9, 10]);
        assert_eq!(destination.segments(), [1, 2, 4, 5, 6]);
        let states = list_states(&destination.store).unwrap();
        assert!(states.len() == 4 && states.contains(&manual) && states.contains(&foreign), "{states:?}");
        assert_eq!(manifest::list(&destination.store).unwrap().len(), 4);
        assert_eq!(destination.retain(0, NOW), [10]);
    }

    #[test]
    fn a_wrong_clock_does_not_change_what_is_kept() {
        for now in [Timestamp(0), NOW, Timestamp(2 * NOW.0)] {
            let destination = Destination::new();
            destination.add(&id::scheduled(Timestamp(2 * NOW.0), destination.cluster, 1), &[]);
            destination.add_scheduled(2, &[]);
            destination.add(&id::scheduled(Timestamp(0), destination.cluster, 3), &[]);
            assert_eq!(destination.retain(2, now), [2, 3]);
        }
    }

    #[test]
    fn a_running_backup_protects_segments_for_a_day() {
        let destination = Destination::new();
        destination.add_scheduled(1, &[1, 2]);
        destination.add_scheduled(2, &[2]);
        destination.add_scheduled(3, &[2]);
        destination.start(&id::manual(NOW));

        assert_eq!(destination.retain(1, NOW), [1, 3]);
        assert_eq!(destination.segments(), [1, 2]);
        assert_eq!(destination.retain(1, Timestamp(NOW.0 + DAY_MS)), [3]);
        assert_eq!(destination.segments(), [2]);
    }

    #[test]
    fn an_unreadable_manifest_protects_all_segments() {
        let destination = Destination::new();
        destination.add_scheduled(1, &[1]);
        destination.add_scheduled(2, &[]);
        let newer_format = Bytes::from_static(br#"{"format": 2}"#);
        destination.store.put(&manifest::file_name(&id::manual(NOW)), newer_format).unwrap();

        assert_eq!(destination.retain(1, NOW), [1, 2]);
        assert_eq!(destination.segments(), [1]);
    }
}
