//! Backups in a directory or an S3-compatible store.
//!
//! ```text
//! volumes/<digest>.parquet   shared by all backups in this location
//! states/<id>                the encrypted replicated state, written first: without a manifest, it marks a running backup
//! manifests/<id>.json        written last: a backup exists once it has a manifest
//! ```
//!
//! A backup only adds files or replaces damaged ones, so an interrupted backup leaves the earlier ones restorable.
//! Only `retention` deletes finished backups, and only scheduled ones.

mod create;
mod id;
mod manifest;
mod restore;
mod retention;
mod schedule;

use std::io;

use tollgate_cluster::identity::ClusterId;
use tollgate_cluster::state::archive::Digest;
use tollgate_upstream::store::Store;

pub use self::create::{BackupOptions, BackupSource, create};
pub use self::restore::{Comparison, RestoreOptions, compare_with_newest, restore};
pub use self::schedule::{Schedule, ScheduleStatus};
use crate::verify::{damage, finish, is_damage};

const STATES: &str = "states";

/// What a backup or a restore has done.
#[derive(Debug)]
pub struct Report {
    /// The backup's ID, which starts with its UTC time.
    pub id: String,
    /// The cluster that the backup was taken from.
    pub cluster: ClusterId,
    /// The number of segments in the cluster's ledger.
    pub segments: usize,
    /// The number of segments that were transferred.
    pub copied: usize,
    /// For each segment that a partial backup or restore left out, the cause.
    pub skipped: Vec<String>,
}

/// What to do about a segment that is missing or damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMissing {
    /// Stop with an error.
    Fail,
    /// Continue without it.
    Skip,
}

impl Report {
    /// Records the result of copying a segment. Only a missing or damaged segment can be skipped.
    fn add(&mut self, copied: io::Result<()>, on_missing: OnMissing) -> Result<(), String> {
        match copied {
            Ok(()) => self.copied += 1,
            Err(error) if !is_damage(&error) => return Err(error.to_string()),
            Err(error) if on_missing == OnMissing::Skip => self.skipped.push(error.to_string()),
            Err(error) => return Err(format!("{error}; --partial continues without it")),
        }
        Ok(())
    }
}

fn segment_name(digest: Digest) -> String {
    format!("volumes/{digest}.parquet")
}

fn state_name(id: &str) -> String {
    format!("{STATES}/{id}")
}

/// Copies a file to `output`. Reports damage if the file is missing, or has another size or digest.
fn read_verified(
    store: &Store,
    name: &str,
    (size, digest): (u64, Digest),
    output: impl io::Write,
) -> io::Result<()> {
    match store.size(name)? {
        None => Err(damage(format!("{name} is missing from the backup"))),
        Some(found) if found != size => {
            Err(damage(format!("{name} is damaged: expected {size} bytes, got {found}")))
        }
        Some(_) => {
            let is_intact = finish(store.read(name, size, output)?) == digest;
            if is_intact {
                Ok(())
            } else {
                Err(damage(format!("{name} is damaged: its SHA-256 does not match")))
            }
        }
    }
}
