//! The segments on this node's disk. All reads are verified.
//!
//! ```text
//! ledger/volumes/<digest>.parquet     committed segments only, so that external tools can sum the whole directory
//! ledger/volumes/<digest>.damaged     a damaged segment, kept until a good copy replaces it
//! ledger/offered/<digest>.parquet     written or fetched, but not yet moved to `volumes`
//! ledger/summaries/<digest>.parquet   derived locally from one segment, rebuilt if missing or damaged
//! ledger/rollups/<digest>.parquet     derived locally from a month's segments, rebuilt if missing or damaged
//! ```
//!
//! A segment's name is its SHA-256. A derived file has its SHA-256 in `<digest>.sha256`, and is not used without it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tollgate_cluster::state::archive::Digest;

use crate::rollup::{PART_ROWS, Rollup};
use crate::segment;
use crate::verify::{VerifiedFile, Verifier, damage, digest_of_file, is_damage};

const SEGMENTS: &str = "volumes";
const OFFERED: &str = "offered";
const SUMMARIES: &str = "summaries";
const ROLLUPS: &str = "rollups";
/// The extension of a derived file's checksum.
const CHECKSUM: &str = "sha256";
/// The temporary file of the thread that writes everything but rollups.
const PARTIAL: &str = "partial";

/// The ledger directory. One thread writes rollups, and one other at a time writes all other files.
#[derive(Clone, Debug)]
pub struct Directory {
    root: PathBuf,
    verifier: Arc<Verifier>,
    damaged_count: Arc<AtomicU64>,
}

impl Directory {
    /// The ledger directory inside a node's data directory.
    pub fn within(data: &Path) -> Self {
        Self { root: data.join("ledger"), verifier: Arc::default(), damaged_count: Arc::default() }
    }

    /// The path of a committed or offered segment, if this node has it.
    pub fn find(&self, digest: Digest) -> Option<PathBuf> {
        // Check `SEGMENTS` twice, because a commit may move the file between the checks.
        [SEGMENTS, OFFERED, SEGMENTS]
            .into_iter()
            .map(|subdirectory| self.path(subdirectory, digest))
            .find(|path| path.exists())
    }

    /// The path of a committed segment.
    pub fn segment(&self, digest: Digest) -> PathBuf {
        self.path(SEGMENTS, digest)
    }

    pub(crate) fn summary(&self, digest: Digest) -> PathBuf {
        self.path(SUMMARIES, digest)
    }

    pub(crate) fn rollup(&self, name: Digest) -> PathBuf {
        self.path(ROLLUPS, name)
    }

    /// Whether this node's only copy of a segment is damaged.
    pub fn is_damaged(&self, digest: Digest) -> bool {
        self.damaged(digest).exists() && self.find(digest).is_none()
    }

    /// How many times a read has found a damaged file.
    pub fn damaged_count(&self) -> u64 {
        self.damaged_count.load(Ordering::Relaxed)
    }

    /// Writes a rollup: one file with the sums of several segments, which a query can read in their place.
    pub(crate) fn roll_up(&self, rollup: &Rollup) -> io::Result<()> {
        let segments =
            rollup.segments.iter().map(|digest| self.verify(*digest)).collect::<io::Result<Vec<_>>>()?;
        self.write_derived("partial-rollup", &self.rollup(rollup.name), |file| {
            Ok(segment::rollup(&segments, PART_ROWS, file)?)
        })
    }

    /// Removes all rollups except `wanted`. A month's rollup is superseded when another week completes or a segment
    /// is added or expires.
    pub(crate) fn retain_rollups(&self, wanted: &[Rollup]) {
        let files =
            fs::read_dir(self.root.join(ROLLUPS)).into_iter().flatten().flatten().map(|file| file.path());
        for path in files {
            // Replacing the extension makes a checksum file share the fate of its rollup.
            if wanted.iter().all(|rollup| self.rollup(rollup.name) != path.with_extension("parquet")) {
                let _retried_later = fs::remove_file(path);
            }
        }
    }

    /// Durably stores an uncommitted segment. The file survives a power failure once this returns.
    pub fn offer(&self, digest: Digest, bytes: &[u8]) -> io::Result<()> {
        self.write_atomically(PARTIAL, &self.path(OFFERED, digest), |mut file| file.write_all(bytes))
    }

    /// Moves a committed segment from `offered` to `volumes`, verifies it and writes its summary.
    pub fn commit(&self, digest: Digest) -> io::Result<()> {
        if !self.segment(digest).exists() {
            rename(&self.path(OFFERED, digest), &self.segment(digest))?;
        }
        let segment = self.verify(digest)?;
        let _may_not_exist = fs::remove_file(self.damaged(digest));
        if !has_checksum(&self.summary(digest)) {
            let summary = segment::summary(&segment)?;
            self.write_derived(PARTIAL, &self.summary(digest), |mut file| file.write_all(&summary))?;
        }
        Ok(())
    }

    /// Durably stores a committed segment from a backup, unless `content` fails.
    pub(crate) fn import(
        &self,
        digest: Digest,
        content: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        self.write_atomically(PARTIAL, &self.segment(digest), content)
    }

    /// Deletes the whole directory.
    pub(crate) fn clear(&self) -> io::Result<()> {
        if self.root.exists() { fs::remove_dir_all(&self.root) } else { Ok(()) }
    }

    /// Offers a damaged segment again if it is intact now, because the read error was transient or the file was repaired.
    pub(crate) fn recover(&self, digest: Digest) -> io::Result<()> {
        self.verifier.verify(&self.damaged(digest), digest)?;
        rename(&self.damaged(digest), &self.path(OFFERED, digest))
    }

    /// Deletes all files of a segment. `reason` is for the log.
    pub(crate) fn delete(&self, digest: Digest, reason: &str) -> io::Result<()> {
        let summary = self.summary(digest);
        let checksum = summary.with_extension(CHECKSUM);
        for path in
            [self.path(OFFERED, digest), self.segment(digest), self.damaged(digest), checksum, summary]
        {
            match fs::remove_file(&path) {
                Ok(()) => tracing::info!("{reason}: deleted {}", path.display()),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Removes files that were offered and never committed.
    pub(crate) fn remove_uncommitted(&self) {
        let _may_not_exist = fs::remove_dir_all(self.root.join(OFFERED));
    }

    /// Frees the checksums of files that no longer exist.
    pub(crate) fn prune_checksums(&self) {
        self.verifier.prune();
    }

    /// Opens a segment and compares all of it with its digest. A damaged file is set aside, so that it is fetched again.
    pub(crate) fn verify(&self, digest: Digest) -> io::Result<VerifiedFile> {
        let path = self.find(digest).ok_or(io::ErrorKind::NotFound)?;
        self.verifier.verify(&path, digest).inspect_err(|error| self.set_aside(&path, digest, error))
    }

    /// Passes a segment to `read`. A damaged file is set aside, so that it is fetched again.
    pub(crate) fn read_segment<T>(
        &self,
        digest: Digest,
        read: impl FnOnce(&VerifiedFile) -> io::Result<T>,
    ) -> io::Result<T> {
        let path = self.find(digest).ok_or(io::ErrorKind::NotFound)?;
        self.verifier.read(&path, digest, read).inspect_err(|error| self.set_aside(&path, digest, error))
    }

    /// Reads up to `max_bytes` of a segment.
    pub(crate) fn read_chunk(&self, digest: Digest, offset: u64, max_bytes: usize) -> io::Result<Bytes> {
        self.read_segment(digest, |file| file.read_at(offset, max_bytes))
    }

    /// Passes a summary or a rollup to `read`. A file that cannot be read is removed, so that it is rebuilt.
    pub(crate) fn read_derived<T>(
        &self,
        path: &Path,
        read: impl FnOnce(&VerifiedFile) -> io::Result<T>,
    ) -> io::Result<T> {
        let checksum = path.with_extension(CHECKSUM);
        let digest = fs::read_to_string(&checksum).and_then(|text| text.parse::<Digest>().map_err(damage));
        digest.and_then(|digest| self.verifier.read(path, digest, read)).inspect_err(|error| {
            let _may_not_exist = [fs::remove_file(&checksum), fs::remove_file(path)];
            if is_damage(error) {
                self.damaged_count.fetch_add(1, Ordering::Relaxed);
                tracing::warn!("{} is damaged and will be rebuilt: {error}", path.display());
            }
        })
    }

    /// Renames a segment to `<digest>.damaged` if `error` says that its content is wrong.
    fn set_aside(&self, path: &Path, digest: Digest, error: &io::Error) {
        if is_damage(error) {
            let _retried_by_the_next_read = rename(path, &self.damaged(digest));
            self.damaged_count.fetch_add(1, Ordering::Relaxed);
            tracing::error!("{} is damaged and will be fetched from another node: {error}", path.display());
        }
    }

    fn damaged(&self, digest: Digest) -> PathBuf {
        self.segment(digest).with_extension("damaged")
    }

    fn path(&self, subdirectory: &str, digest: Digest) -> PathBuf {
        self.root.join(subdirectory).join(format!("{digest}.parquet"))
    }

    /// Writes a derived file, and then its checksum.
    fn write_derived(
        &self,
        partial: &str,
        path: &Path,
        content: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        let checksum = path.with_extension(CHECKSUM);
        let _may_not_exist = fs::remove_file(&checksum);
        self.write_atomically(partial, path, content)?;
        let digest = digest_of_file(path)?.to_string();
        self.write_atomically(partial, &checksum, |mut file| file.write_all(digest.as_bytes()))
    }

    /// Writes `content` to the temporary file named `partial`, syncs it, and renames it to `path`.
    fn write_atomically(
        &self,
        partial: &str,
        path: &Path,
        content: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        fs::create_dir_all(&self.root)?;
        let partial = self.root.join(partial);
        let file = File::create(&partial)?;
        let written = content(&file).and_then(|()| file.sync_all());
        // Remove the partial file: on a full disk, the journal needs the space.
        written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
        rename(&partial, path)
    }
}

/// Whether a summary or a rollup exists and can be verified. Older versions wrote them without a checksum.
pub(crate) fn has_checksum(derived: &Path) -> bool {
    derived.exists() && derived.with_extension(CHECKSUM).exists()
}

/// Renames a file and syncs its parent directories up to the data directory, because they may be new.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    to.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::rename(from, to)?;
    // The three parents are the subdirectory (such as `volumes`), `ledger` and the data directory.
    to.ancestors().skip(1).take(3).try_for_each(|directory| File::open(directory)?.sync_all())
}
