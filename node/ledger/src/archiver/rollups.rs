//! Builds the rollups that this node lacks, on a thread of their own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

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
    spawn_periodic("rollups", BUILD_INTERVAL, move || {
        let directory = &archiver.setup.directory;
        let archive = archiver.archive();
        let mut all = rollup::expected(&archive.segments);
        // No query covers all of a month that has begun to expire.
        all.retain(|Rollup { hours: (first_hour, _), .. }| archive.retention.first_hour <= *first_hour);
        directory.retain_rollups(&all);
        for rollup in all.iter().rev().filter(|rollup| is_due(rollup, directory)) {
            if !failed.contains(&rollup.name) {
                // A damaged segment is fetched again. Any other failure is retried only after a restart.
                run_low_priority(|| {
                    directory.roll_up(rollup).inspect_err(|error| {
                        if !is_damage(error) {
                            failed.insert(rollup.name);
                        }
                    })
                })?;
            }
        }
        Ok(())
    })?;
    Ok(())
}

fn is_due(rollup: &Rollup, directory: &Directory) -> bool {
    !has_checksum(&directory.rollup(rollup.name))
        && rollup.segments.iter().all(|digest| directory.segment(*digest).exists())
}
