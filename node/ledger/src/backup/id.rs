//! The IDs of backups, which are also their file names. A listing thus tells which backups a cluster's schedule owns.
//!
//! ```text
//! 20261123T140000.000Z                             made by `tollgate backup`
//! 20261123T140000.000Z-scheduled-<cluster>-<n>     the cluster's nth scheduled backup
//! ```
//!
//! Scheduled backups are ordered by their number, because the time in an ID comes from a clock that may be wrong.

use std::collections::BTreeMap;
use std::time::Duration;

use tollgate_cluster::identity::ClusterId;
use tollgate_ratelimit::time::Timestamp;

const SCHEDULED: &str = "-scheduled-";

/// A scheduled backup, as its ID describes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scheduled<'a> {
    pub(super) id: &'a str,
    cluster: &'a str,
    pub(super) number: u64,
    pub(super) started_at: Timestamp,
}

impl<'a> Scheduled<'a> {
    fn parse(id: &'a str) -> Option<Self> {
        let (_, suffix) = id.split_once(SCHEDULED)?;
        let (cluster, number) = suffix.rsplit_once('-')?;
        Some(Self { id, cluster, number: number.parse().ok()?, started_at: started_at(id)? })
    }
}

/// The ID of a backup that an operator starts.
pub(super) fn manual(started_at: Timestamp) -> String {
    let milliseconds = i64::try_from(started_at.0).unwrap_or(i64::MAX);
    let time = jiff::Timestamp::from_millisecond(milliseconds).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y%m%dT%H%M%S%.3fZ").to_string()
}

/// The ID of a cluster's scheduled backup.
pub(super) fn scheduled(started_at: Timestamp, cluster: ClusterId, number: u64) -> String {
    format!("{}{SCHEDULED}{cluster}-{number}", manual(started_at))
}

/// The time in an ID of either kind.
pub(super) fn started_at(id: &str) -> Option<Timestamp> {
    let time = id.split_once(SCHEDULED).map_or(id, |(time, _)| time);
    let time: jiff::Timestamp = time.parse().ok()?;
    u64::try_from(time.as_millisecond()).ok().map(Timestamp)
}

/// The time since a backup started. A backup from the future counts as old, so that it cannot pause the schedule.
pub(super) fn age(started_at: Timestamp, now: Timestamp) -> Duration {
    Duration::from_millis(now.0.abs_diff(started_at.0))
}

/// The scheduled backups of one cluster, oldest first.
pub(super) fn scheduled_by(ids: &[String], cluster: ClusterId) -> Vec<Scheduled<'_>> {
    let cluster = cluster.to_string();
    let all = ids.iter().filter_map(|id| Scheduled::parse(id));
    let mut own: Vec<Scheduled<'_>> = all.filter(|backup| backup.cluster == cluster).collect();
    own.sort_by_key(|backup| (backup.number, backup.started_at));
    own
}

/// The newest backup. Of each cluster's scheduled backups, only those with the highest number are considered.
pub(super) fn newest(ids: &[String]) -> Option<&String> {
    let mut highest = BTreeMap::new();
    for backup in ids.iter().filter_map(|id| Scheduled::parse(id)) {
        let number = highest.entry(backup.cluster).or_insert(0);
        *number = backup.number.max(*number);
    }
    let is_superseded =
        |id: &str| Scheduled::parse(id).is_some_and(|backup| backup.number < highest[backup.cluster]);
    ids.iter().filter(|id| !is_superseded(id)).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_gives_its_time() {
        let at = Timestamp(1_795_442_400_123);
        assert_eq!(manual(at), "20261123T140000.123Z");
        assert_eq!(started_at(&manual(at)), Some(at));
        assert_eq!(started_at(&scheduled(at, ClusterId::random(), 7)), Some(at));
        assert_eq!(started_at("before-the-upgrade"), None);
    }

    #[test]
    fn a_scheduled_backup_from_the_future_is_not_the_newest() {
        let cluster = ClusterId::random();
        let mut ids = vec![scheduled(Timestamp(9_000), cluster, 9), scheduled(Timestamp(2_000), cluster, 10)];
        assert_eq!(newest(&ids), Some(&ids[1]));
        ids.push(manual(Timestamp(3_000)));
        assert_eq!(newest(&ids), Some(&ids[2]));
    }
}
