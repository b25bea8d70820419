//! One journal file. Every function here may wait for the disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Flush;

/// The file to which records are written.
#[derive(Debug)]
pub(super) struct JournalFile {
    /// One descriptor for each kind of [`Flush`], because the kernel reports a disk error once per descriptor.
    descriptors: [Arc<File>; 2],
    /// The frames of the next write.
    pub(super) buffer: Vec<u8>,
    /// The size of the file.
    pub(super) bytes: u64,
    /// The size that the file had when it was created.
    pub(super) initial_bytes: u64,
}

/// A durable file that replay ignores until it is published.
pub(super) struct Draft {
    file: JournalFile,
    temporary: PathBuf,
    path: PathBuf,
}

impl Draft {
    /// Writes and flushes `content` under a temporary name.
    pub(super) fn create(directory: &Path, number: u64, content: &[u8]) -> io::Result<Self> {
        let path = path(directory, number);
        let draft = path.with_extension("new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
        file.write_all(content)?;
        file.sync_all()?;

        let open = || OpenOptions::new().append(true).open(&draft).map(Arc::new);
        let descriptors = [open()?, open()?];
        let bytes = content.len() as u64;
        Ok(Self {
            file: JournalFile { descriptors, buffer: Vec::new(), bytes, initial_bytes: bytes },
            temporary: draft,
            path,
        })
    }

    /// Appends `frames`, and supersedes the files with lower numbers. That is durable after [`sync_directory`].
    pub(super) fn publish(mut self, frames: &[u8]) -> io::Result<JournalFile> {
        self.file.buffer.extend_from_slice(frames);
        self.file.write_buffer()?;
        fs::rename(&self.temporary, &self.path)?;
        Ok(self.file)
    }
}

impl JournalFile {
    /// Writes and empties the buffer.
    pub(super) fn write_buffer(&mut self) -> io::Result<()> {
        // Both descriptors append to the same file, so either would do.
        let mut file = &*self.descriptors[0];
        let written = file.write_all(&self.buffer);
        match written {
            Ok(()) => self.bytes += self.buffer.len() as u64,
            // Remove a partially written record. Nothing more is written until a checkpoint replaces the file.
            Err(_) => {
                let _best_effort = file.set_len(self.bytes);
            }
        }
        self.buffer.clear();
        written
    }

    /// The descriptor to use for this kind of flush. There are two kinds: the periodic flush, and the one before a
    /// batch is sent to the leader.
    pub(super) fn descriptor(&self, kind: Flush) -> Arc<File> {
        Arc::clone(&self.descriptors[kind as usize])
    }
}

#[cfg(test)]
impl JournalFile {
    /// Makes every flush fail, as on a disk that has lost the data.
    pub(super) fn fail_flushes(&mut self) {
        self.descriptors = [(); 2].map(|()| Arc::new(File::create("/dev/null").unwrap()));
    }
}

/// Makes the creation and renaming of files durable.
pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// The path of the journal file with this number.
pub(super) fn path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number:016}"))
}

pub(super) fn remove_or_warn(path: &Path) {
    if let Err(error) = fs::remove_file(path) {
        tracing::warn!("{}: {error}", path.display());
    }
}
