//! Tests whether the data directory has room for a restart.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tollgate_runtime::files::free_bytes;

/// The size of the test file. It is more disk space than a node needs to start.
const FILE_BYTES: usize = 8 * 1024 * 1024;
/// How long the result of a write is reused. This bounds the writes that `/healthz`, which needs no token, can cause.
const RESULT_LIFETIME: Duration = Duration::from_secs(2);

/// The test for one directory. Callers take turns, because they would take each other's space and file.
pub(crate) struct DiskProbe {
    directory: PathBuf,
    last_write: Mutex<Option<TestWrite>>,
}

/// An attempt to write the test file.
#[derive(Clone, Copy)]
struct TestWrite {
    ended: Instant,
    succeeded: bool,
    /// Whether the file system reported too little free space at that time.
    looked_full: bool,
}

impl DiskProbe {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, last_write: Mutex::default() }
    }

    /// Whether the disk has room and takes writes. This is cheap enough to poll.
    pub(crate) fn has_room(&self) -> bool {
        let looks_full = free_bytes(&self.directory).is_some_and(|free| free < FILE_BYTES as u64);
        self.takes_writes(looks_full)
    }

    /// Repeats the test write if its result is old, or if space has been freed since. The write is tried even if the
    /// disk looks full, because the reported free space leaves out the blocks that are reserved for root.
    fn takes_writes(&self, looks_full: bool) -> bool {
        let mut last_write = self.last_write.lock();
        if let Some(write) = *last_write {
            let is_recent = write.ended.elapsed() < RESULT_LIFETIME;
            let is_space_freed = write.looked_full && !looks_full;
            if is_recent && !is_space_freed {
                return write.succeeded;
            }
        }
        let succeeded = self.write_test_file();
        *last_write = Some(TestWrite { ended: Instant::now(), succeeded, looked_full: looks_full });
        succeeded
    }

    /// Writes, syncs and removes the test file. A failing disk may report its error only on sync.
    fn write_test_file(&self) -> bool {
        let file = self.directory.join("room");
        let written = fs::write(&file, vec![0xA5; FILE_BYTES]).and_then(|()| File::open(&file)?.sync_all());
        let removed = fs::remove_file(&file);
        written.is_ok() && removed.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simultaneous_callers_all_find_room() {
        let directory = tempfile::tempdir().unwrap();
        let probe = DiskProbe::new(directory.path().to_owned());
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| assert!(probe.has_room()));
            }
        });
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_disk_that_looks_full_but_takes_writes_has_room() {
        let directory = tempfile::tempdir().unwrap();
        let looks_full = true;
        assert!(DiskProbe::new(directory.path().to_owned()).takes_writes(looks_full));
    }

    #[test]
    fn freed_space_is_tested_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let probe = DiskProbe::new(directory.path().to_owned());
        let obstacle = directory.path().join("room");
        fs::create_dir(&obstacle).unwrap();
        assert!(!probe.takes_writes(true));
        fs::remove_dir(&obstacle).unwrap();
        assert!(probe.takes_writes(false));
    }

    #[test]
    fn a_directory_that_takes_no_file_has_no_room() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("room")).unwrap();
        assert!(!DiskProbe::new(directory.path().to_owned()).has_room());
    }
}
