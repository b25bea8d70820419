//! Copies segments to a directory or an S3-compatible store. Files are named by digest, so any number of nodes can export
//! to the same destination, and no state has to survive a restart. A segment that has replaced another one overwrites
//! it under the original name, so that its rows are never there twice.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tollgate_cluster::state::archive::{Archive, Digest, Segment};
use tollgate_runtime::threads;
use tollgate_upstream::store::Store;

use crate::archiver::Archiver;
use crate::directory::Directory;

const EXPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Other programs read the directory, so only the umask restricts it.
const DIRECTORY_MODE: u32 = 0o777;

/// The destination of exported segments.
pub struct Export(Store);

impl Export {
    /// Opens a directory, or `s3://bucket/prefix` with settings from the `AWS_*` environment variables.
    pub fn open(destination: &str) -> Result<Self, String> {
        Store::create(destination, DIRECTORY_MODE).map(Self)
    }

    /// Starts the export thread. Returns a counter of the unexpired segments known to be at the destination.
    pub fn start(self, archiver: Arc<Archiver>) -> Result<Arc<AtomicUsize>, String> {
        let exported = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&exported);
        let mut done = BTreeSet::<Digest>::new();
        threads::spawn_periodic("ledger export", EXPORT_INTERVAL, move || {
            self.copy_new(&archiver, &mut done, &count)
        })?;
        Ok(exported)
    }

    /// Exports the local segments that are not in `done` yet, and adds them to it. `count` publishes its length.
    fn copy_new(
        &self,
        archiver: &Archiver,
        done: &mut BTreeSet<Digest>,
        count: &AtomicUsize,
    ) -> Result<(), String> {
        let archive = archiver.archive();
        let directory = &archiver.setup.directory;
        let Archive { segments, expired, replaced, .. } = &archive;
        for digest in expired.iter().chain(replaced.iter().map(|one| &one.old.digest)) {
            done.remove(digest);
        }
        count.store(done.len(), Ordering::Relaxed);
        for segment in segments.iter() {
            if !done.contains(&segment.digest) && directory.segment(segment.digest).exists() {
                let original = archive.predecessors(segment.digest).pop().unwrap_or(*segment);
                self.copy(directory, segment, original.digest)?;
                done.insert(segment.digest);
                count.store(done.len(), Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Writes `segment` under the name of its first version, `original`, unless a file of the same size is there.
    fn copy(&self, directory: &Directory, segment: &Segment, original: Digest) -> Result<(), String> {
        let name = format!("{original}.parquet");
        if self.0.has(&name, segment.bytes) {
            return Ok(());
        }
        let copied =
            directory.read_chunk(segment.digest, 0, usize::MAX).and_then(|bytes| self.0.put(&name, bytes));
        copied.map_err(|error| format!("{name}: {error}"))
    }
}
