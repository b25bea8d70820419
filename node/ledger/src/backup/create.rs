//! Writes a backup: first an encrypted copy of the replicated state, then the ledger segments that this state lists,
//! and last the manifest. Segments are immutable, so the backup is consistent although the cluster keeps running.

use std::io;

use bytes::Bytes;
use ring::digest::{Context, SHA256};
use tollgate_cluster::backup::{Backup, BackupKey};
use tollgate_cluster::state::archive::{Digest, Segment};
use tollgate_ratelimit::time::Timestamp;
use tollgate_runtime::clock;
use tollgate_upstream::store::{Store, part_count, part_of};

use super::manifest::{FORMAT, Manifest, file_name};
use super::{OnMissing, Report, id, read_verified, segment_name, state_name};
use crate::low_priority::run_low_priority;
use crate::verify::{damage, digest, finish, is_damage};

const MIN_PASSPHRASE_CHARS: usize = 16;
/// Segments are not encrypted, so only the owner may access a new directory.
const DIRECTORY_MODE: u32 = 0o700;

/// Returns the encrypted state.
type FetchState<'a> = dyn Fn(&BackupKey) -> Result<Bytes, String> + 'a;
/// Returns the part of a segment with this index, or `None` if no node has the segment.
type FetchPart<'a> = dyn Fn(Digest, usize) -> Result<Option<Bytes>, String> + 'a;

/// The node that a backup is read from.
pub struct BackupSource<'a> {
    /// Fetches the encrypted state.
    pub state: &'a FetchState<'a>,
    /// Fetches a part of a segment.
    pub part: &'a FetchPart<'a>,
}

/// The settings of a backup.
pub struct BackupOptions<'a> {
    /// A directory, or `s3://bucket/prefix`.
    pub destination: &'a str,
    /// The passphrase that the state is encrypted with.
    pub passphrase: &'a str,
    /// Whether to read the segments that are already at the destination. Otherwise only their sizes are compared.
    pub verify: bool,
    /// What to do about a segment that neither the cluster nor the destination has.
    pub on_missing: OnMissing,
}

/// Adds a backup to the destination.
pub fn create(source: &BackupSource<'_>, options: &BackupOptions<'_>) -> Result<Report, String> {
    let store = open_destination(options)?;
    create_with_id(source, &store, id::manual(Timestamp(clock::unix_ms())), options)
}

/// Checks the options and opens the destination. A missing directory is created.
pub(super) fn open_destination(options: &BackupOptions<'_>) -> Result<Store, String> {
    if options.passphrase.chars().count() < MIN_PASSPHRASE_CHARS {
        return Err(format!("the passphrase must have at least {MIN_PASSPHRASE_CHARS} characters"));
    }
    Store::create(options.destination, DIRECTORY_MODE)
}

/// Adds a backup to the opened destination.
pub(super) fn create_with_id(
    source: &BackupSource<'_>,
    store: &Store,
    id: String,
    options: &BackupOptions<'_>,
) -> Result<Report, String> {
    let salt = format!("{:032x}", rand::random::<u128>());
    // This takes one core for a fixed time. At a low priority, a busy machine could stretch that to minutes.
    let key = BackupKey::derive(options.passphrase, &salt);
    let state = (source.state)(&key)?;
    // Decrypting also proves that this version can restore the state.
    let (cluster, segments) = run_low_priority(|| {
        Backup::decrypt(&state, &key).map(|backup| (backup.cluster(), backup.segments().to_vec()))
    })?;
    let mut report = Report { id, cluster, segments: segments.len(), copied: 0, skipped: Vec::new() };

    // The state comes first. It tells retention that a running backup relies on the segments at the destination.
    let state_file = state_name(&report.id);
    let state_bytes = state.len() as u64;
    let written = store.write(&state_file, state_bytes, |index| Ok(part_of(&state, index)));
    written.map_err(|error| error.to_string())?;

    // The oldest segments come first, because they may expire soon.
    let copied = segments.iter().try_for_each(|segment| {
        if is_stored(store, segment, options).map_err(|error| error.to_string())? {
            return Ok(());
        }
        report.add(copy(source, store, segment), options.on_missing)
    });
    if let Err(error) = copied {
        let _best_effort = store.delete(&state_file);
        return Err(error);
    }

    let manifest = Manifest {
        format: FORMAT,
        cluster: cluster.to_string(),
        salt,
        state_bytes,
        state_sha256: digest(&state).to_string(),
        segments: segments.iter().map(|segment| segment.digest.to_string()).collect(),
    };
    let written = manifest.write(store, &report.id);
    // A write that reports an error may have succeeded, and then the backup needs its state.
    if written.is_err() && matches!(store.size(&file_name(&report.id)), Ok(None)) {
        let _best_effort = store.delete(&state_file);
    }
    written.map(|()| report)
}

/// Whether the destination already has the segment. A damaged copy counts as missing.
fn is_stored(store: &Store, segment: &Segment, options: &BackupOptions<'_>) -> io::Result<bool> {
    let name = segment_name(segment.digest);
    if !options.verify {
        return Ok(store.has(&name, segment.bytes));
    }
    match read_verified(store, &name, (segment.bytes, segment.digest), io::sink()) {
        Ok(()) => Ok(true),
        Err(error) if is_damage(&error) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Streams a segment to the store. The last part is written only if the digest matches.
fn copy(source: &BackupSource<'_>, store: &Store, segment: &Segment) -> io::Result<()> {
    let name = segment.digest;
    let mut context = Context::new(&SHA256);
    store.write(&segment_name(name), segment.bytes, |index| {
        let part = (source.part)(name, index).map_err(io::Error::other)?;
        let part = part.ok_or_else(|| damage(format!("no reachable node has segment {name}")))?;
        context.update(&part);
        if index + 1 == part_count(segment.bytes) && finish(context.clone()) != name {
            return Err(io::Error::other(format!("segment {name} was damaged in transit")));
        }
        Ok(part)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tollgate_upstream::store::PART_BYTES;

    #[test]
    fn a_large_segment_appears_only_when_it_is_complete_and_intact() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path().to_str().unwrap()).unwrap();
        let bytes = Bytes::from(vec![7; PART_BYTES + 3]);
        let name = digest(&bytes);
        let size = bytes.len() as u64;
        let segment = Segment { digest: name, bytes: size, rows: 1, first_hour: 0, end_hour: 1 };
        #[rustfmt::skip]
        let rows = [
            // the second part                    can be skipped
            (Err("no response".to_owned()),       Err(false)),
            (Ok(None),                            Err(true)),
            (Ok(Some(Bytes::from_static(b"bad"))), Err(false)),
            (Ok(Some(part_of(&bytes, 1))),        Ok(())),
        ];
        for (second, want) in rows {
            let part = |_: Digest, index: usize| {
                if index == 0 { Ok(Some(part_of(&bytes, 0))) } else { second.clone() }
            };
            let source = BackupSource { state: &|_| Ok(Bytes::new()), part: &part };
            assert_eq!(copy(&source, &store, &segment).map_err(|error| is_damage(&error)), want);
            assert_eq!(store.size(&segment_name(name)).unwrap(), want.ok().map(|()| size));
        }
        read_verified(&store, &segment_name(name), (size, name), io::sink()).unwrap();
    }
}
