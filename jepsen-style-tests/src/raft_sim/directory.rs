//! An in-memory snapshot directory that simulates crashes. Unsynced file contents are truncated at a random point, and
//! unsynced directory changes are either all kept or all lost.

use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tollgate_cluster::snapshots::directory::{Directory, File};

use crate::world::rng::Rng;

/// A directory whose contents survive restarts of its machine.
#[derive(Clone, Default)]
pub(super) struct MemoryDirectory {
    files: Arc<Mutex<Files>>,
}

/// The state of the directory. As with inodes, a file has a number, and a name refers to that number.
#[derive(Default)]
struct Files {
    /// The file number of each name.
    names: BTreeMap<String, u64>,
    /// `names` as of the last directory sync.
    durable_names: BTreeMap<String, u64>,
    /// The contents of each file, by number. They outlive a removal, because a crash can undo the removal.
    contents: BTreeMap<u64, Contents>,
    /// The number of the next file.
    next: u64,
    /// The number of crashes so far.
    crashes: u64,
    /// Whether syncs report success without making anything durable.
    ignores_syncs: bool,
}

#[derive(Default)]
struct Contents {
    bytes: Vec<u8>,
    /// The number of bytes that have been synced.
    durable: usize,
}

/// The directory as a process sees it. After the next crash, every operation fails, so that the tasks that are left of
/// the crashed process cannot change anything.
#[derive(Clone)]
struct Mounted {
    directory: MemoryDirectory,
    /// The value of `Files::crashes` when the directory was mounted.
    crashes_at_mount: u64,
}

impl MemoryDirectory {
    /// Returns a handle that works until the next crash.
    pub(super) fn mount(&self) -> Arc<dyn Directory> {
        let crashes_at_mount = self.files().crashes;
        Arc::new(Mounted { directory: self.clone(), crashes_at_mount })
    }

    /// Enables a deliberate bug that the simulator must detect: every sync is ignored.
    pub(super) fn ignore_syncs(&self) {
        self.files().ignores_syncs = true;
    }

    /// Simulates a power failure. Whatever survives it is durable afterwards.
    pub(super) fn crash(&self, rng: &mut Rng) {
        let mut files = self.files();
        files.crashes += 1;
        let loses_unsynced_names = rng.chance(1, 2);
        if loses_unsynced_names {
            files.names = files.durable_names.clone();
        } else {
            files.durable_names = files.names.clone();
        }
        for contents in files.contents.values_mut() {
            let unsynced = contents.bytes.len() - contents.durable;
            let surviving = rng.index(unsynced + 1);
            contents.bytes.truncate(contents.durable + surviving);
            contents.durable = contents.bytes.len();
        }
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock()
    }
}

impl Mounted {
    /// Locks the directory's state. Fails if the machine has crashed since the mount.
    fn files(&self) -> io::Result<MutexGuard<'_, Files>> {
        let files = self.directory.files();
        if files.crashes == self.crashes_at_mount {
            return Ok(files);
        }
        Err(io::Error::new(ErrorKind::BrokenPipe, "this machine has crashed"))
    }
}

impl Directory for Mounted {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.files()?.names.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut files = self.files()?;
        let number = files.next;
        files.next += 1;
        files.names.insert(name.to_owned(), number);
        files.contents.insert(number, Contents::default());
        Ok(Box::new(OpenFile { mounted: self.clone(), number }))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let files = self.files()?;
        let found = files.names.get(name).and_then(|number| files.contents.get(number));
        let bytes = found.ok_or(ErrorKind::NotFound)?.bytes.clone();
        let length = bytes.len() as u64;
        Ok((Box::new(Cursor::new(bytes)), length))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files()?;
        let number = files.names.remove(from).ok_or(ErrorKind::NotFound)?;
        files.names.insert(to.to_owned(), number);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files()?.names.remove(name).map(drop).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn sync(&self) -> io::Result<()> {
        let mut files = self.files()?;
        if !files.ignores_syncs {
            files.durable_names = files.names.clone();
        }
        Ok(())
    }
}

/// A file that is being written.
struct OpenFile {
    mounted: Mounted,
    number: u64,
}

impl OpenFile {
    fn change<T>(&self, change: impl FnOnce(&mut Contents) -> T) -> io::Result<T> {
        let mut files = self.mounted.files()?;
        let contents = files.contents.get_mut(&self.number).ok_or(ErrorKind::NotFound)?;
        Ok(change(contents))
    }
}

impl Write for OpenFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.change(|contents| contents.bytes.extend_from_slice(bytes))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl File for OpenFile {
    fn sync(&mut self) -> io::Result<()> {
        if self.mounted.directory.files().ignores_syncs {
            return Ok(());
        }
        self.change(|contents| contents.durable = contents.bytes.len())
    }
}
