//! A rollup: a month's volumes summed over time, so that a query by callers reads a user's month once and not each hour of it.
//! Each node makes its own, and answers the same without them. Volumes near a month's ends are left out, so that a rollup lies
//! within the month of any time zone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jiff::tz::TimeZone;
use tollgate_cluster::state::archive::{Digest, Volume};

use crate::archiver::Archiver;
use crate::folder::{Folder, digest};
use crate::query::Period;
use crate::threads::{gently, repeat};

/// Time zones are up to so many hours behind UTC, and ahead of it.
const ZONES: (u32, u32) = (12, 14);
/// So many rows are summed at a time. A month with fewer is read fast enough as it is. Fewer in tests.
pub(crate) const PART_ROWS: usize = if cfg!(test) { 5_000 } else { 500_000 };
const WEEK_HOURS: u32 = 7 * 24;
const ROUND: Duration = Duration::from_secs(10);

/// See the module's text.
pub(crate) struct Rollup {
    /// Made of its volumes' digests.
    pub(crate) name: Digest,
    pub(crate) hours: (u32, u32),
    pub(crate) volumes: BTreeSet<Digest>,
}

/// Those that there should be of these volumes: of large months, and of the whole weeks of one that is not over.
pub(crate) fn wanted(volumes: &[Volume]) -> Vec<Rollup> {
    let newest = volumes.iter().map(|volume| volume.end_hour).max().unwrap_or(0);
    let mut months: BTreeMap<(u32, u32), (u64, BTreeSet<Digest>)> = BTreeMap::new();
    for volume in volumes {
        let (first, end) = Period::Month.around(volume.first_hour, &TimeZone::UTC);
        let (first, end) = (first.saturating_add(ZONES.0), end.saturating_sub(ZONES.1));
        let end = if end < newest {
            end
        } else {
            first + newest.saturating_sub(first.saturating_add(1)) / WEEK_HOURS * WEEK_HOURS
        };
        if first <= volume.first_hour && volume.end_hour <= end {
            let (rows, digests) = months.entry((first, end)).or_default();
            *rows += volume.rows;
            digests.insert(volume.digest);
        }
    }
    let large = months.into_iter().filter(|(_, (rows, _))| *rows >= PART_ROWS as u64);
    let name = |volumes: &BTreeSet<Digest>| digest(&volumes.iter().flat_map(|one| one.0).collect::<Vec<_>>());
    large.map(|(hours, (_, volumes))| Rollup { name: name(&volumes), hours, volumes }).collect()
}

/// Starts the thread that makes them.
pub(crate) fn start(archiver: Arc<Archiver>) -> Result<(), String> {
    let mut failed = BTreeSet::new();
    repeat("rollups", ROUND, move || {
        let (folder, all) = (&archiver.setup.folder, wanted(&archiver.archive().volumes));
        for rollup in all.iter().rev().filter(|rollup| rollup.is_due(folder)) {
            if !failed.contains(&rollup.name) {
                // A damaged volume is fetched again. After any other failure, the next start tries anew.
                gently(|| {
                    rollup
                        .volumes
                        .iter()
                        .try_for_each(|one| folder.verified(*one).map(drop))
                        .map_err(|why| why.to_string())
                })?;
                gently(|| folder.roll_up(rollup).map_err(|why| why.to_string()))
                    .inspect_err(|_| _ = failed.insert(rollup.name))?;
                folder.keep_rollups(&all);
            }
        }
        Ok(())
    })
}

impl Rollup {
    fn is_due(&self, folder: &Folder) -> bool {
        !folder.rollup(self.name).exists() && self.volumes.iter().all(|one| folder.volume(*one).exists())
    }
}
