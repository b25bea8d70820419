//! Restores a backup into an empty data directory. Every file is verified.

use tollgate_cluster::backup::{Backup, BackupKey, RestoreDirectory};
use tollgate_cluster::state::archive::Digest;
use tollgate_cluster::state::history::AuditEntry;
use tollgate_cluster::wallet::clock;
use tollgate_upstream::store::Store;

use super::manifest::{self, Manifest};
use super::{OnMissing, Report, id, read_verified, segment_name, state_name};
use crate::directory::Directory;

/// The settings of a restore.
pub struct RestoreOptions<'a> {
    /// A directory, or `s3://bucket/prefix`.
    pub source: &'a str,
    /// The backup's ID. The default is the newest backup.
    pub id: Option<&'a str>,
    /// The passphrase that the backup was created with.
    pub passphrase: &'a str,
    /// The operator's name, for the audit log.
    pub operator: &'a str,
    /// What to do about a segment that is missing from the backup or damaged.
    pub on_missing: OnMissing,
}

/// A restored backup, and the newest backup of the same cluster.
pub struct Comparison {
    /// The backup that was restored.
    pub restored: Backup,
    /// The newest backup.
    pub newest: Backup,
    /// The ID of the newest backup.
    pub newest_id: String,
}

/// Prepares the data directory of a new cluster's first node. The caller must create `target` before it does anything
/// else that can fail, so that no node starts as an empty cluster after a failed restore.
pub fn restore(target: RestoreDirectory, options: &RestoreOptions<'_>) -> Result<Report, String> {
    let store = Store::open(options.source)?;
    let id = match options.id {
        Some(id) => id.to_owned(),
        None => id::newest(&manifest::list(&store)?)
            .cloned()
            .ok_or_else(|| format!("{} has no finished backup", options.source))?,
    };
    let backup =
        read_state(&store, &id, options.passphrase).map_err(|error| format!("backup {id}: {error}"))?;
    let cluster = backup.cluster();
    let segments = backup.segments();
    let mut report = Report { id, cluster, segments: segments.len(), copied: 0, skipped: Vec::new() };

    let directory = Directory::within(target.path());
    // An unfinished restore may have left segments of another backup.
    directory.clear().map_err(|error| format!("{}: {error}", target.path().display()))?;
    for segment in segments {
        let name = segment_name(segment.digest);
        let expected = (segment.bytes, segment.digest);
        let copied = directory.import(segment.digest, |file| read_verified(&store, &name, expected, file));
        report.add(copied, options.on_missing)?;
    }
    let entry = AuditEntry {
        at: clock::stamp(),
        by: options.operator.to_owned(),
        action: "restore".to_owned(),
        resource: "cluster".to_owned(),
        detail: format!("from backup {} of cluster {cluster}", report.id),
    };
    target.finish(backup, &entry)?;
    Ok(report)
}

/// Reads the backup that `report` describes and its cluster's newest one. Returns `None` if they are the same.
pub fn compare_with_newest(
    options: &RestoreOptions<'_>,
    report: &Report,
) -> Result<Option<Comparison>, String> {
    let store = Store::open(options.source)?;
    let mut ids = manifest::list(&store)?;
    while let Some(newest_id) = id::newest(&ids).filter(|id| **id != report.id).cloned() {
        let failed = |error| format!("backup {newest_id}: {error}");
        if Manifest::read(&store, &newest_id).map_err(failed)?.cluster == report.cluster.to_string() {
            let newest = read_state(&store, &newest_id, options.passphrase).map_err(failed)?;
            let restored = read_state(&store, &report.id, options.passphrase)?;
            return Ok(Some(Comparison { restored, newest, newest_id }));
        }
        ids.retain(|id| *id != newest_id);
    }
    Ok(None)
}

fn read_state(store: &Store, id: &str, passphrase: &str) -> Result<Backup, String> {
    let Manifest { salt, state_bytes, state_sha256, .. } = Manifest::read(store, id)?;
    let expected = (state_bytes, state_sha256.parse::<Digest>()?);
    let mut state = Vec::new();
    read_verified(store, &state_name(id), expected, &mut state).map_err(|error| error.to_string())?;
    Backup::decrypt(&state, &BackupKey::derive(passphrase, &salt))
}
