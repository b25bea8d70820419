//! Remembers across restarts whether this node has ever had a configuration file with content, and what it last loaded.
//!
//! If a node's directory has always been empty, as on a node that was just installed from a package, the cluster's
//! file-based resources came from other nodes, and it must not delete them.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use super::local_file;
use super::plan::FileText;
use super::plan::merge::LoadedFiles;

/// An empty file in the data directory.
const MARKER: &str = "had-files";
/// The file in the data directory with the cluster's ID and the [`LoadedFiles`].
const LOADED: &str = "loaded-files";

pub(super) struct FileHistory {
    data: PathBuf,
    cluster: [u8; 16],
    has_had_files: bool,
    loaded: Option<LoadedFiles>,
}

impl FileHistory {
    pub(super) fn open(data: PathBuf, cluster: [u8; 16]) -> Self {
        // What the node has loaded in another cluster says nothing about this one.
        let loaded = match local_file::recall::<([u8; 16], LoadedFiles)>(&data, LOADED) {
            Some((of_cluster, loaded)) if of_cluster == cluster => Some(loaded),
            Some(_) | None => None,
        };
        Self { has_had_files: data.join(MARKER).exists(), data, cluster, loaded }
    }

    pub(super) const fn loaded(&self) -> Option<&LoadedFiles> {
        self.loaded.as_ref()
    }

    pub(super) fn set_loaded(&mut self, loaded: LoadedFiles) {
        if self.loaded.as_ref() != Some(&loaded) {
            local_file::remember(&self.data, LOADED, &(self.cluster, &loaded));
            self.loaded = Some(loaded);
        }
    }

    pub(super) const fn has_had_files(&self) -> bool {
        self.has_had_files
    }

    /// Creates the marker the first time that a file has more than blank lines, comments and document separators.
    pub(super) fn record(&mut self, files: &[FileText]) {
        let is_content = |line: &str| !(line.is_empty() || line == "---" || line.starts_with('#'));
        let mut lines = files.iter().flat_map(|file| &file.text).flat_map(|text| text.split(['\n', '\r']));
        if self.has_had_files || !lines.any(|line| is_content(line.trim())) {
            return;
        }
        self.has_had_files = true;
        let marker = self.data.join(MARKER);
        let created = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&marker);
        if let Err(error) = created {
            tracing::warn!("cannot create {}: {error}", marker.display());
        }
    }
}
