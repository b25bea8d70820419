//! The data directory. One process uses it at a time, and its files are replaced atomically and readable only by their
//! owner.
//!
//! If the operator supplies a *wrapping key*, the files that hold secrets are *wrapped*: encrypted with that key. See
//! [`super::wrapping`].

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::wrapping::{UnwrapError, Wrapping};

/// A data directory that stays locked until this value is dropped.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    wrapping: Wrapping,
    /// The operating system releases the lock however the process exits.
    _lock: File,
}

/// Whether a file had to be written again to be wrapped as configured.
pub(super) enum Rewrapped {
    Yes,
    No,
}

/// A file with this name marks the data directory of a node that is no longer a member.
pub const REMOVED_MARKER: &str = "removed";
/// The subdirectory that keeps the data of the node that was removed last.
pub const PREVIOUS: &str = "previous";
/// The file from which commands in a pod read the admin token.
pub const ADMIN_TOKEN_FILE: &str = "admin-token";
const LOCK: &str = "lock";
/// The size limit for reading a file. Tollgate never writes a larger one.
const MAX_FILE_BYTES: u64 = 1 << 20;

impl Directory {
    /// Locks the directory, creating it if necessary.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        let io_error = |action| move |source| DirectoryError::io(action, path, source);
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io_error("create"))?;
        let file = path.join(LOCK);
        let opened =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(&file);
        let mut lock = opened.map_err(io_error("lock"))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let mut pid = String::new();
                // Best effort: the PID only helps to find the other process.
                let _unread = lock.read_to_string(&mut pid);
                return Err(DirectoryError::InUse { path: path.to_owned(), pid: pid.trim().parse().ok() });
            }
            Err(TryLockError::Error(source)) => return Err(DirectoryError::io("lock", path, source)),
        }
        let pid = format!("{}\n", std::process::id());
        lock.set_len(0)
            .and_then(|()| lock.write_all(pid.as_bytes()))
            .map_err(io_error("write the lock file in"))?;
        Ok(Self { path: path.to_owned(), wrapping: Wrapping::default(), _lock: lock })
    }

    /// Sets the keys that protect the files with secrets.
    #[must_use]
    pub fn with_wrapping(self, wrapping: Wrapping) -> Self {
        Self { wrapping, ..self }
    }

    /// Whether the files with secrets are written wrapped.
    pub const fn is_wrapped(&self) -> bool {
        self.wrapping.current.is_some()
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads a file. Returns `None` if it does not exist.
    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, DirectoryError> {
        let path = self.path.join(name);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(DirectoryError::io("read", &path, source)),
        };
        let mut content = Vec::new();
        let read = file.take(MAX_FILE_BYTES + 1).read_to_end(&mut content);
        read.map_err(|source| DirectoryError::io("read", &path, source))?;
        if content.len() as u64 > MAX_FILE_BYTES {
            return Err(self.corrupt(name, format!("the file is larger than {MAX_FILE_BYTES} bytes")));
        }
        Ok(Some(content))
    }

    /// Reads a file with secrets. Returns `None` if it does not exist.
    pub(super) fn read_secret(&self, name: &str) -> Result<Option<Vec<u8>>, DirectoryError> {
        let Some(stored) = self.read(name)? else { return Ok(None) };
        let unwrapped = self.wrapping.unwrap(stored);
        let unwrapped = unwrapped.map_err(|cause| DirectoryError::unwrap(self.path.join(name), cause))?;
        Ok(Some(unwrapped.content))
    }

    /// Replaces a file with secrets. With a wrapping key, the old content is overwritten too.
    pub(super) fn replace_secret(&self, name: &str, content: &[u8]) -> Result<(), DirectoryError> {
        let stored = self.wrapping.wrap(content);
        if self.is_wrapped() { self.overwrite(name, &stored) } else { self.replace(name, &stored) }
    }

    /// Writes a file with secrets again, if it exists and is not wrapped as configured.
    pub(super) fn rewrap(&self, name: &str) -> Result<Rewrapped, DirectoryError> {
        let Some(stored) = self.read(name)? else { return Ok(Rewrapped::No) };
        let unwrapped = self.wrapping.unwrap(stored);
        let unwrapped = unwrapped.map_err(|cause| DirectoryError::unwrap(self.path.join(name), cause))?;
        if !unwrapped.is_outdated {
            return Ok(Rewrapped::No);
        }
        self.replace_secret(name, &unwrapped.content)?;
        Ok(Rewrapped::Yes)
    }

    /// Like `replace`, but also overwrites the blocks of the old file.
    pub(super) fn overwrite(&self, name: &str, content: &[u8]) -> Result<(), DirectoryError> {
        let old = OpenOptions::new().write(true).open(self.path.join(name));
        self.replace(name, content)?;
        let _best_effort = old.and_then(fill_with_zeros);
        Ok(())
    }

    /// Like `remove`, but also overwrites the blocks of the file, and of a replacement that a crash has left behind.
    pub(super) fn erase(&self, name: &str) -> Result<(), DirectoryError> {
        for name in [name, &format!("{name}.new")] {
            let old = OpenOptions::new().write(true).open(self.path.join(name));
            self.remove(name)?;
            let _best_effort = old.and_then(fill_with_zeros);
        }
        Ok(())
    }

    /// Replaces a file atomically. The new content is durable when this returns.
    pub(crate) fn replace(&self, name: &str, content: &[u8]) -> Result<(), DirectoryError> {
        let path = self.path.join(name);
        let temporary = self.path.join(format!("{name}.new"));
        let write = || {
            let mut file =
                OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
            file.write_all(content)?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            File::open(&self.path)?.sync_all()
        };
        write().map_err(|source| DirectoryError::io("write", &path, source))
    }

    /// Removes a file if it exists.
    pub(crate) fn remove(&self, name: &str) -> Result<(), DirectoryError> {
        let path = self.path.join(name);
        match fs::remove_file(&path) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(DirectoryError::io("remove", &path, source)),
        }
    }

    pub(crate) fn corrupt(&self, name: &str, reason: impl Into<String>) -> DirectoryError {
        DirectoryError::Corrupt { path: self.path.join(name), reason: reason.into() }
    }
}

/// Overwrites a file that was unlinked. A file that still has a hard link is part of a copy, and is left alone.
fn fill_with_zeros(mut file: File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() == 0 {
        io::copy(&mut io::repeat(0).take(metadata.len()), &mut file)?;
        file.sync_data()?;
    }
    Ok(())
}

/// An error from using a data directory. The directory's contents are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process has locked the directory.
    #[error(
        "{path}: the data folder is in use by {}",
        .pid.map_or("another process".to_owned(), |pid| format!("process {pid}"))
    )]
    InUse {
        /// The directory's path.
        path: PathBuf,
        /// The other process's ID, if known.
        pid: Option<u32>,
    },
    /// An I/O operation failed.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// The operation, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A file is corrupt.
    #[error(
        "{path} is corrupt: {reason}. Restore it from a backup, or start as a new node with an empty folder"
    )]
    Corrupt {
        /// The file's path.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// A wrapped file cannot be opened with the keys that were given.
    #[error("cannot open {path}: {cause}")]
    Wrapped {
        /// The file's path.
        path: PathBuf,
        /// What is wrong with the keys.
        cause: UnwrapError,
    },
    /// The node has left its cluster.
    #[error(
        "{path}: this node has left its cluster and erased its keys. Start with an empty data folder, as a new node"
    )]
    Erased {
        /// The directory's path.
        path: PathBuf,
    },
    /// A file was written by a newer version of Tollgate.
    #[error(
        "{path} has format {got}, but this version supports up to {supported}: run the newer Tollgate that wrote it"
    )]
    Newer {
        /// The file's path.
        path: PathBuf,
        /// The newest supported format version.
        supported: u32,
        /// The file's format version.
        got: u32,
    },
}

impl DirectoryError {
    /// The error for a wrapped file that could not be decrypted.
    pub(super) fn unwrap(path: PathBuf, cause: UnwrapError) -> Self {
        match cause {
            UnwrapError::Corrupt => Self::Corrupt { path, reason: cause.to_string() },
            UnwrapError::NoKey | UnwrapError::WrongKey => Self::Wrapped { path, cause },
        }
    }

    fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { action, path: path.to_owned(), source }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn directory_is_locked_by_one_process() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        let directory = Directory::open(&path).unwrap();
        let error = Directory::open(&path).unwrap_err().to_string();
        assert!(error.contains(&format!("in use by process {}", std::process::id())), "{error}");
        drop(directory);
        Directory::open(&path).unwrap();
    }

    #[test]
    fn only_the_owner_has_access() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("a/b");
        let directory = Directory::open(&path).unwrap();
        directory.replace("x", b"1").unwrap();
        directory.replace("x", b"2").unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&path), mode(&path.join("x")), mode(&path.join(LOCK))), (0o700, 0o600, 0o600));
        assert_eq!(directory.read("x").unwrap().unwrap(), b"2");
        directory.remove("x").unwrap();
        directory.remove("x").unwrap();
        assert_eq!(directory.read("x").unwrap(), None);
    }
}
