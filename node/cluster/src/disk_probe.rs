//! Tests whether the data directory has room for a restart.

use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tollgate_runtime::files::free_bytes;

use crate::sync::lock;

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
}

impl DiskProbe {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self { directory, last_write: Mutex::default() }
    }

    /// Whether the disk has room and takes writes. While the disk is full, this is cheap and writes nothing.
    pub(crate) fn has_room(&self) -> bool {
        let mut last_write = lock(&self.last_write);
        if free_bytes(&self.directory).is_some_and(|free| free < FILE_BYTES as u64) {
            return false;
        }
        if let Some(write) = *last_write
            && write.ended.elapsed() < RESULT_LIFETIME
        {
            return write.succeeded;
        }
        let succeeded = self.write_test_file();
        *last_write = Some(TestWrite { ended: Instant::now(), succeeded });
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
    fn a_directory_that_takes_no_file_has_no_room() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("room")).unwrap();
        assert!(!DiskProbe::new(directory.path().to_owned()).has_room());
    }
}
