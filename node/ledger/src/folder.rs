//! The volumes on this node's disk.
//!
//! ```text
//! ledger/volumes/<digest>.parquet     committed volumes only, so that external tools can sum the whole folder
//! ledger/offered/<digest>.parquet     written or fetched, but not yet moved to `volumes`
//! ledger/summaries/<digest>.parquet   derived locally from one volume, rebuilt if missing
//! ledger/rollups/<digest>.parquet     derived locally from a month's volumes, rebuilt if missing
//! ```

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use tollgate_cluster::state::archive::Digest;

use crate::rollup::{PART_ROWS, Rollup};
use crate::volume;

const VOLUMES: &str = "volumes";
const OFFERED: &str = "offered";
const SUMMARIES: &str = "summaries";
const ROLLUPS: &str = "rollups";
/// The chunk size for transferring volumes between nodes.
const CHUNK_BYTES: u64 = 512 << 10;

/// The ledger folder. One thread writes rollups, and another writes all other files.
#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

impl Folder {
    /// The ledger folder inside a node's data folder.
    pub fn within(data: &Path) -> Self {
        Self(data.join("ledger"))
    }

    /// The path of a committed or offered volume, if this node has it.
    pub fn find(&self, digest: Digest) -> Option<PathBuf> {
        // Check `VOLUMES` twice, because a commit may move the file between the checks.
        [VOLUMES, OFFERED, VOLUMES]
            .into_iter()
            .map(|subfolder| self.path(subfolder, digest))
            .find(|path| path.exists())
    }

    /// The path of a committed volume.
    pub fn volume(&self, digest: Digest) -> PathBuf {
        self.path(VOLUMES, digest)
    }

    pub(crate) fn summary(&self, digest: Digest) -> PathBuf {
        self.path(SUMMARIES, digest)
    }

    pub(crate) fn rollup(&self, name: Digest) -> PathBuf {
        self.path(ROLLUPS, name)
    }

    pub(crate) fn roll_up(&self, rollup: &Rollup) -> io::Result<()> {
        let volumes: Vec<PathBuf> = rollup.volumes.iter().map(|digest| self.volume(*digest)).collect();
        self.write_atomically("partial-rollup", &self.rollup(rollup.name), |file| {
            Ok(volume::rollup(&volumes, PART_ROWS, file)?)
        })
    }

    /// Removes all rollups except `wanted`. A month's rollup is superseded when another week completes or a late volume
    /// is added.
    pub(crate) fn retain_rollups(&self, wanted: &[Rollup]) {
        let files =
            fs::read_dir(self.0.join(ROLLUPS)).into_iter().flatten().flatten().map(|file| file.path());
        for old in files.filter(|path| wanted.iter().all(|rollup| self.rollup(rollup.name) != *path)) {
            let _retried_later = fs::remove_file(old);
        }
    }

    /// Durably stores an uncommitted volume. The file survives a power failure once this returns.
    pub fn offer(&self, digest: Digest, bytes: &[u8]) -> io::Result<()> {
        self.write(&self.path(OFFERED, digest), bytes)
    }

    /// Moves a committed volume from `offered` to `volumes` and writes its summary.
    pub fn commit(&self, digest: Digest) -> io::Result<()> {
        if !self.volume(digest).exists() {
            rename(&self.path(OFFERED, digest), &self.volume(digest))?;
        }
        if !self.summary(digest).exists() {
            self.write(&self.summary(digest), &volume::summary(&self.volume(digest))?)?;
        }
        Ok(())
    }

    /// Removes files that were offered and never committed.
    pub(crate) fn remove_uncommitted(&self) {
        let _may_not_exist = fs::remove_dir_all(self.0.join(OFFERED));
    }

    /// Reads a volume and verifies its digest. A damaged file is renamed, so that it is fetched again.
    pub(crate) fn read_verified(&self, name: Digest) -> io::Result<Vec<u8>> {
        let path = self.find(name).ok_or(io::ErrorKind::NotFound)?;
        let bytes = fs::read(&path)?;
        if digest(&bytes) == name {
            return Ok(bytes);
        }
        fs::rename(&path, path.with_extension("damaged"))?;
        self.drop_summary(name);
        Err(io::Error::other("the file is damaged and will be fetched again"))
    }

    pub(crate) fn drop_summary(&self, digest: Digest) {
        let _may_not_exist = fs::remove_file(self.summary(digest));
    }

    pub(crate) fn read_chunk(&self, digest: Digest, offset: u64) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.find(digest).ok_or(io::ErrorKind::NotFound)?)?;
        file.seek(SeekFrom::Start(offset))?;
        let mut chunk = Vec::new();
        file.take(CHUNK_BYTES).read_to_end(&mut chunk)?;
        Ok(chunk)
    }

    fn path(&self, subfolder: &str, digest: Digest) -> PathBuf {
        self.0.join(subfolder).join(format!("{digest}.parquet"))
    }

    fn write(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.write_atomically("partial", path, |mut file| file.write_all(bytes))
    }

    fn write_atomically(
        &self,
        partial: &str,
        path: &Path,
        content: impl FnOnce(&File) -> io::Result<()>,
    ) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        let partial = self.0.join(partial);
        let file = File::create(&partial)?;
        let written = content(&file).and_then(|()| file.sync_all());
        // Remove the partial file: on a full disk, the journal needs the space.
        written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
        rename(&partial, path)
    }
}

/// Renames a file and syncs its parent folders up to the data folder, because they may be new.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    to.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::rename(from, to)?;
    to.ancestors().skip(1).take(3).try_for_each(|folder| File::open(folder)?.sync_all())
}

pub(crate) fn digest(bytes: &[u8]) -> Digest {
    let mut digest = [0; 32];
    digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
    Digest(digest)
}
