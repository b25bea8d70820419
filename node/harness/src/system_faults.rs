//! Blocks system calls of a running node and answers its name lookups, with a preloaded library.

use std::fs;
use std::net::IpAddr;

use tempfile::TempDir;

use super::preload;

/// The faults of the nodes that are started with [`SystemFaults::variables`].
#[derive(Debug)]
pub struct SystemFaults {
    directory: TempDir,
    library: String,
}

/// What can be blocked.
#[derive(Clone, Copy, Debug)]
pub enum Blocked {
    /// Every write to a journal file.
    JournalWrites,
    /// The thread of the first worker.
    FirstWorker,
}

impl SystemFaults {
    /// Compiles the library.
    pub fn build() -> Self {
        let directory = tempfile::tempdir().unwrap();
        Self { library: preload::compile(directory.path(), include_str!("system_faults.c")), directory }
    }

    /// The environment of a node that has these faults.
    pub fn variables(&self) -> [(&str, &str); 2] {
        [("LD_PRELOAD", &self.library), ("FAULT_FOLDER", self.directory.path().to_str().unwrap())]
    }

    pub fn block(&self, what: Blocked) {
        fs::write(self.directory.path().join(what.file()), "").unwrap();
    }

    pub fn unblock(&self, what: Blocked) {
        fs::remove_file(self.directory.path().join(what.file())).unwrap();
    }

    /// Sets the address of a name that ends in `.test`. Other such names do not resolve.
    pub fn resolve(&self, name: &str, address: IpAddr) {
        let draft = self.directory.path().join("draft");
        fs::write(&draft, address.to_string()).unwrap();
        fs::rename(draft, self.directory.path().join(name)).unwrap();
    }
}

impl Blocked {
    const fn file(self) -> &'static str {
        match self {
            Self::JournalWrites => "journal",
            Self::FirstWorker => "worker",
        }
    }
}
