//! Reads and updates the cluster's record of which version of the configuration files each node has.
//!
//! The cluster uses the record to keep a node with old files from undoing newer ones: see `plan::merge`.

use std::sync::Arc;
use std::time::Duration;

use tollgate_cluster::formats;
use tollgate_cluster::state::Proposal;
use tollgate_cluster::state::file_versions::{Digest, FileVersions, FilesLoaded, Standing};

use super::Store;

/// The timeout, and the interval, of the attempts to tell the cluster that this node has no files.
const WITHDRAWAL_INTERVAL: Duration = Duration::from_secs(5);

impl Store {
    fn with_file_versions<T>(&self, read: impl FnOnce(&FileVersions) -> T) -> T {
        self.member.node.replica().with_state(|state| read(state.file_versions()))
    }

    /// Whether the files with this digest are new to the cluster, its newest version, or an older one.
    pub(crate) fn standing_of_files(&self, digest: Digest) -> Standing {
        self.with_file_versions(|versions| versions.standing(self.node_id(), digest))
    }

    /// The files that took effect last.
    pub(crate) fn newest_files(&self) -> Option<Digest> {
        self.with_file_versions(FileVersions::newest)
    }

    /// The names of the members whose files are not the newest.
    pub(crate) fn nodes_with_other_files(&self) -> Vec<String> {
        self.member.node.replica().with_state(|state| {
            let nodes = state.file_versions().differing_nodes().filter_map(|id| state.nodes().node(id));
            nodes.map(|node| node.member.name.clone()).collect()
        })
    }

    /// Tells the cluster which files this node has. Returns whether the cluster has recorded them.
    pub(crate) async fn announce_files(&self, loaded: FilesLoaded, timeout: Duration) -> bool {
        let is_known = self.with_file_versions(|versions| {
            versions.of_node(loaded.node) == loaded.digest
                && (!loaded.is_applied || versions.newest() == loaded.digest)
        });
        if is_known {
            return true;
        }
        self.has_format(formats::FILE_VERSIONS)
            && self.member.node.forward().write(Proposal::FilesLoaded(loaded), timeout).await.is_ok()
            && self.catch_up(timeout).await.is_ok()
    }

    /// Tells the cluster that this node has no files, in case an earlier run had some.
    pub(crate) async fn withdraw_files(self: Arc<Self>) {
        let loaded = FilesLoaded { node: self.node_id(), digest: None, is_applied: false };
        loop {
            tokio::time::sleep(WITHDRAWAL_INTERVAL).await;
            if self.has_caught_up() && self.announce_files(loaded, WITHDRAWAL_INTERVAL).await {
                return;
            }
        }
    }
}
