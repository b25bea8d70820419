//! The minimal file system interface that snapshots need. One implementation uses the disk. The simulator's
//! implementation loses unsynced data in a crash, and tracks file contents and names separately, as real file systems
//! do.

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

/// A flat directory of files.
pub trait Directory: Send + Sync + 'static {
    /// Lists the file names in any order.
    fn names(&self) -> io::Result<Vec<String>>;

    /// Creates a file, replacing any file with that name.
    fn create(&self, name: &str) -> io::Result<Box<dyn File>>;

    /// Opens a file for reading, and returns it with its length.
    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)>;

    /// Renames a file, replacing any file with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes the directory's entries durable.
    fn sync(&self) -> io::Result<()>;
}

/// A file that is open for writing.
pub trait File: Write + Send {
    /// Makes the contents durable.
    fn sync(&mut self) -> io::Result<()>;
}

/// A directory on disk.
#[derive(Debug)]
pub struct Disk {
    path: PathBuf,
}

impl Disk {
    /// Opens the directory, creating it if necessary.
    pub fn open(path: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&path)?;
        let disk = Self { path };
        disk.sync()?;
        if let Some(parent) = disk.path.parent()
            && !parent.as_os_str().is_empty()
        {
            fs::File::open(parent)?.sync_all()?;
        }
        Ok(disk)
    }
}

impl Directory for Disk {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            // A name that is not UTF-8 cannot be a snapshot's.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        // Snapshots contain key hashes and encrypted secrets, so only the owner may access them.
        options.write(true).create(true).truncate(true).mode(0o600);
        Ok(Box::new(options.open(self.path.join(name))?))
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let file = fs::File::open(self.path.join(name))?;
        let bytes = file.metadata()?.len();
        Ok((Box::new(file), bytes))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        fs::File::open(&self.path)?.sync_all()
    }
}

impl File for fs::File {
    fn sync(&mut self) -> io::Result<()> {
        self.sync_all()
    }
}
