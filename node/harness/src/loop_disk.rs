//! An ext4 file system in a file, which a test can mount again. That needs root on Linux.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::install::run;

const IMAGE_BYTES: u64 = 256 << 20;

/// A mounted disk, which is unmounted when dropped.
pub struct LoopDisk {
    directory: TempDir,
}

impl LoopDisk {
    /// An error is a reason to skip the test.
    pub fn create() -> Result<Self, String> {
        let disk = Self { directory: tempfile::tempdir().unwrap() };
        fs::create_dir(disk.path()).unwrap();
        File::create(disk.image()).unwrap().set_len(IMAGE_BYTES).unwrap();
        run(Command::new("mkfs.ext4").arg("-q").arg(disk.image()))?;
        disk.mount()?;
        Ok(disk)
    }

    pub fn path(&self) -> PathBuf {
        self.directory.path().join("mounted")
    }

    /// Unmounts the disk and mounts it again, as for a repair. It mounts a copy, because the mount namespace of
    /// another test may still hold the original.
    pub fn remount(&self) {
        let old = self.image().with_extension("old");
        run(Command::new("sync").arg("--file-system").arg(self.path())).unwrap();
        run(Command::new("umount").arg(self.path())).unwrap();
        fs::rename(self.image(), &old).unwrap();
        run(Command::new("cp").arg(old).arg(self.image())).unwrap();
        self.mount().unwrap();
    }

    fn mount(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", "loop"]).arg(self.image()).arg(self.path()))
    }

    fn image(&self) -> PathBuf {
        self.directory.path().join("image")
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        let _best_effort = Command::new("umount").arg("--lazy").arg(self.path()).status();
    }
}
