//! Makes the disk flushes of running nodes slow. The nodes preload `slow_disk.c`, which reads the delay from a file
//! that is named after the process ID.

use std::fs;
use std::time::Duration;

use tempfile::TempDir;

use super::{Gateway, preload};

/// The disks of the nodes that are started with [`SlowDisks::variables`].
#[derive(Debug)]
pub struct SlowDisks {
    directory: TempDir,
    library: String,
}

impl SlowDisks {
    /// Compiles the library.
    pub fn build() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { library: preload::compile(directory.path(), include_str!("slow_disk.c")), directory }
    }

    /// The environment of a node whose disk can be slowed.
    pub fn variables(&self) -> [(&str, &str); 2] {
        [("LD_PRELOAD", &self.library), ("DELAY_FOLDER", self.directory.path().to_str().unwrap())]
    }

    /// Sets how much longer each flush of the node takes, including those that are running.
    pub fn delay(&self, node: &Gateway, delay: Duration) {
        self.delay_process(node.process.id(), delay);
    }

    /// Like [`SlowDisks::delay`], for a process ID.
    pub fn delay_process(&self, pid: u32, delay: Duration) {
        let draft = self.directory.path().join("draft");
        let path = self.directory.path().join(pid.to_string());
        fs::write(&draft, delay.as_millis().to_string()).unwrap();
        fs::rename(draft, path).unwrap();
    }
}
