//! Makes backups on the leader, at an interval. The destination is the schedule's only memory: a new leader lists it to
//! learn when the last backup started.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tollgate_cluster::backup::{BackupKey, encrypt};
use tollgate_cluster::clock;
use tollgate_cluster::identity::ClusterId;
use tollgate_cluster::state::State;
use tollgate_cluster::state::archive::Digest;
use tollgate_ratelimit::time::Timestamp;
use tollgate_runtime::threads;
use tollgate_upstream::store::Store;

use super::create::{create_with_id, open_destination};
use super::retention::Retention;
use super::{BackupOptions, BackupSource, OnMissing, id, manifest};
use crate::archiver::Archiver;

const TICK_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time between two listings of the destination.
const MAX_CHECK_INTERVAL: Duration = Duration::from_mins(5);
/// The delay after a failure. It doubles with each further one, up to `MAX_CHECK_INTERVAL`.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The settings of scheduled backups.
pub struct Schedule {
    /// A directory, or `s3://bucket/prefix`.
    pub destination: String,
    /// The passphrase that the state is encrypted with.
    pub passphrase: String,
    /// The time between the starts of two backups.
    pub interval: Duration,
    /// The number of scheduled backups to keep.
    pub keep: usize,
}

/// What this node knows about the scheduled backups, for metrics.
#[derive(Debug)]
pub struct ScheduleStatus {
    /// The time between the starts of two backups.
    pub interval: Duration,
    /// When the newest finished backup started.
    newest: Mutex<Option<Timestamp>>,
    failures: AtomicU64,
}

/// The state of the backup thread.
struct Scheduler {
    schedule: Schedule,
    archiver: Arc<Archiver>,
    status: Arc<ScheduleStatus>,
    /// When the destination was last checked. `None` on a node that has just become the leader.
    checked_at: Option<Instant>,
    /// The time from that check to the next.
    delay: Duration,
    /// The delay after the next failure.
    retry_delay: Duration,
    /// When this process started its last successful backup.
    backed_up_at: Option<Instant>,
}

impl Schedule {
    /// Checks the settings and starts the backup thread. An S3 destination is not contacted yet, so that its outage
    /// cannot keep a node from starting.
    pub fn start(self, archiver: Arc<Archiver>) -> Result<Arc<ScheduleStatus>, String> {
        open_destination(&self.options())?;
        let status = Arc::new(ScheduleStatus {
            interval: self.interval,
            newest: Mutex::new(None),
            failures: AtomicU64::new(0),
        });
        let mut scheduler = Scheduler {
            schedule: self,
            archiver,
            status: Arc::clone(&status),
            checked_at: None,
            delay: Duration::ZERO,
            retry_delay: FIRST_RETRY_DELAY,
            backed_up_at: None,
        };
        threads::spawn_periodic("scheduled backup", TICK_INTERVAL, move || scheduler.tick())?;
        Ok(status)
    }

    fn options(&self) -> BackupOptions<'_> {
        BackupOptions {
            destination: &self.destination,
            passphrase: &self.passphrase,
            verify: false,
            // A partial backup must not replace a complete one.
            on_missing: OnMissing::Fail,
        }
    }
}

impl ScheduleStatus {
    /// The age of the newest scheduled backup. `None` if there is none, or if this node is not the leader.
    pub fn age(&self) -> Option<Duration> {
        let newest = *self.newest.lock();
        newest.map(|started_at| id::age(started_at, clock::stamp()))
    }

    /// How often this node has failed to make a backup or to delete expired ones.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    fn set_newest(&self, started_at: Option<Timestamp>) {
        *self.newest.lock() = started_at;
    }
}

impl Scheduler {
    fn tick(&mut self) -> Result<(), String> {
        if !self.archiver.setup.cluster.node().is_leader() {
            self.status.set_newest(None);
            self.checked_at = None;
            return Ok(());
        }
        if self.checked_at.is_some_and(|at| at.elapsed() < self.delay) {
            return Ok(());
        }
        let result = self.back_up_if_due();
        self.checked_at = Some(Instant::now());
        if let Ok(remaining) = result {
            self.delay = remaining.min(MAX_CHECK_INTERVAL);
            self.retry_delay = FIRST_RETRY_DELAY;
        } else {
            self.delay = self.retry_delay.min(self.schedule.interval);
            self.retry_delay = (self.retry_delay * 2).min(MAX_CHECK_INTERVAL);
            self.status.failures.fetch_add(1, Ordering::Relaxed);
        }
        result.map(drop)
    }

    /// Returns the time until the next backup is due.
    fn back_up_if_due(&mut self) -> Result<Duration, String> {
        let cluster = self.archiver.setup.cluster.with_state(State::cluster_id);
        let Some(cluster) = ClusterId::from_bytes(cluster) else { return Ok(TICK_INTERVAL) };
        let store = open_destination(&self.schedule.options())?;
        let ids = manifest::list(&store)?;
        let newest = id::scheduled_by(&ids, cluster).pop();
        self.status.set_newest(newest.map(|backup| backup.started_at));

        let since_own = self.backed_up_at.map(|at| at.elapsed());
        let remaining = time_until_due(self.schedule.interval, self.status.age(), since_own);
        if !remaining.is_zero() {
            return Ok(remaining);
        }

        let started = Instant::now();
        let number = newest.map_or(1, |backup| backup.number.saturating_add(1));
        self.back_up(&store, cluster, number)?;
        self.backed_up_at = Some(started);
        Retention { cluster, keep: self.schedule.keep }.apply(&store, clock::stamp())?;
        Ok(self.schedule.interval.saturating_sub(started.elapsed()))
    }

    fn back_up(&self, store: &Store, cluster_id: ClusterId, number: u64) -> Result<(), String> {
        let cluster = &self.archiver.setup.cluster;
        // A leader without a quorum may have an outdated state, which must not replace a newer backup.
        cluster.catch_up()?;
        let state = |key: &BackupKey| {
            encrypt(cluster.node().replica(), cluster.node().keyring(), key).map(Bytes::from)
        };
        let part = |digest: Digest, index: usize| Ok::<_, String>(self.archiver.read_part(digest, index));
        let source = BackupSource { state: &state, part: &part };

        let started_at = clock::stamp();
        let id = id::scheduled(started_at, cluster_id, number);
        let report = create_with_id(&source, store, id, &self.schedule.options())?;
        self.status.set_newest(Some(started_at));
        tracing::info!(segments = report.segments, copied = report.copied, "wrote backup {}", report.id);
        Ok(())
    }
}

/// The time until the next backup is due. `age` is the wall-clock age of the newest backup, and `since_own` is the
/// monotonic time since this process's last backup. The smaller one counts, so that a jumping wall clock cannot replace
/// all backups in quick succession.
fn time_until_due(interval: Duration, age: Option<Duration>, since_own: Option<Duration>) -> Duration {
    let elapsed = age.into_iter().chain(since_own).min();
    elapsed.map_or(Duration::ZERO, |elapsed| interval.saturating_sub(elapsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_one_interval_after_the_last() {
        #[rustfmt::skip]
        let rows = [
            // age      since own  due in  why
            (None,      None,      0,      "the first backup"),
            (Some(10),  None,      14,     "a new leader continues the schedule"),
            (Some(24),  Some(24),  0,      "the interval has passed"),
            (Some(2),   Some(50),  22,     "another leader made the last backup"),
            (Some(900), Some(1),   23,     "the clock has jumped"),
        ];
        for (age, since_own, want, why) in rows {
            let hours = Duration::from_hours;
            assert_eq!(time_until_due(hours(24), age.map(hours), since_own.map(hours)), hours(want), "{why}");
        }
    }
}
