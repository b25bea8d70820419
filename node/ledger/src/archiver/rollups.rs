//! Builds the rollups that this node lacks, on a thread of their own. A rollup is a derived file with the sums of
//! several segments, which speeds up queries (see [`crate::rollup`]).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tollgate_cluster::state::archive::Digest;
use tollgate_runtime::threads::spawn_periodic;

use super::Archiver;
use crate::directory::{Directory, has_checksum};
use crate::low_priority::run_low_priority;
use crate::rollup::{self, Rollup};
use crate::verify::is_damage;

const BUILD_INTERVAL: Duration = Duration::from_secs(10);

/// Starts the thread that builds rollups.
pub(super) fn start(archiver: Arc<Archiver>) -> Result<(), String> {
    let mut failed = BTreeSet::new();
    spawn_periodic("rollups", BUILD_INTERVAL, move || build_missing(&archiver, &mut failed))?;
    Ok(())
}

/// Deletes the obsolete rollups and builds the missing ones, newest first. Skips those whose names are in `failed`.
fn build_missing(archiver: &Archiver, failed: &mut BTreeSet<Digest>) -> Result<(), String> {
    let directory = &archiver.setup.directory;
    let archive = archiver.archive();
    let mut wanted = rollup::expected(&archive.segments);
    // A query can only use a whole rollup, so one is useless once its first hours have expired.
    wanted.retain(|Rollup { hours: (first_hour, _), .. }| archive.retention.first_hour <= *first_hour);
    directory.retain_rollups(&wanted);

    for rollup in wanted.iter().rev() {
        if !is_due(rollup, directory) || failed.contains(&rollup.name) {
            continue;
        }
        run_low_priority(|| {
            let built = directory.roll_up(rollup);
            // A damaged segment is fetched again. Any other failure is retried only after a restart.
            if built.as_ref().is_err_and(|error| !is_damage(error)) {
                failed.insert(rollup.name);
            }
            built
        })?;
    }
    Ok(())
}

/// Whether the rollup is missing and this node has all of its segments.
fn is_due(rollup: &Rollup, directory: &Directory) -> bool {
    !has_checksum(&directory.rollup(rollup.name))
        && rollup.segments.iter().all(|digest| directory.segment(*digest).exists())
}
