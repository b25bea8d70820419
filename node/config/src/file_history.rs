//! Remembers whether this node has ever had a configuration file with content.
//!
//! A node makes the cluster match its files. If its directory has always been empty, as on a node that was just
//! installed from a package, the cluster's file-based resources came from other nodes, and it must not delete them.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use super::plan::FileText;

/// An empty file in the data directory.
const MARKER: &str = "had-files";

pub(super) struct FileHistory {
    marker: PathBuf,
    has_had_files: bool,
}

impl FileHistory {
    pub(super) fn open(data: &Path) -> Self {
        let marker = data.join(MARKER);
        Self { has_had_files: marker.exists(), marker }
    }

    pub(super) const fn has_had_files(&self) -> bool {
        self.has_had_files
    }

    /// Records the files that the node has now.
    pub(super) fn record(&mut self, files: &[FileText]) {
        let is_content = |line: &str| !(line.is_empty() || line == "---" || line.starts_with('#'));
        let mut lines = files.iter().flat_map(|file| &file.text).flat_map(|text| text.split(['\n', '\r']));
        if self.has_had_files || !lines.any(|line| is_content(line.trim())) {
            return;
        }
        self.has_had_files = true;
        let created =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&self.marker);
        if let Err(error) = created {
            tracing::warn!("cannot create {}: {error}", self.marker.display());
        }
    }
}
