//! A small file system that a test can fill. Mounting it needs root on Linux.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use super::install::run;

const BLOCK_BYTES: usize = 64 << 10;

/// A tmpfs of 192 MiB, which is unmounted when dropped.
pub struct SmallDisk {
    directory: TempDir,
}

impl SmallDisk {
    /// An error is a reason to skip the test.
    pub fn mount() -> Result<Self, String> {
        let directory = tempfile::tempdir().unwrap();
        run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=192m", "tmpfs"]).arg(directory.path()))?;
        Ok(Self { directory })
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Writes to a file until at most this many bytes are free.
    pub fn fill(&self, free_bytes: u64) {
        let mut filler = File::options().create(true).append(true).open(self.path().join("filler")).unwrap();
        let block = vec![1; BLOCK_BYTES];
        while self.free_bytes() > free_bytes {
            if let Err(error) = filler.write_all(&block) {
                assert_eq!(error.kind(), ErrorKind::StorageFull);
                return;
            }
        }
    }

    fn free_bytes(&self) -> u64 {
        let disk = rustix::fs::statvfs(self.path()).unwrap();
        disk.f_bavail * disk.f_frsize
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _best_effort = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}
