//! The lifecycle of a node that runs in a StatefulSet pod (`--pod`).
//!
//! A pod that is scaled down leaves the cluster, so that the remaining pods keep their quorum. If it is scaled up again
//! with its old volume, it joins as a new node.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::Api;
use tokio::time::error::Elapsed;
use tollgate_cluster::identity::directory::{
    ADMIN_TOKEN_FILE, Directory, DirectoryError, PREVIOUS, REMOVED_MARKER,
};
use tollgate_cluster::run::Node;
use tollgate_cluster::transport::{CallError, Refusal};

use super::client::{self, Activity, ConnectError};

/// The entries of the data directory that do not belong to one node.
const KEPT: [&str; 5] = [PREVIOUS, REMOVED_MARKER, "lock", "lost+found", ADMIN_TOKEN_FILE];
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Why the data of a removed node cannot be archived.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error("cannot move the data of a removed node to {}: {source}", to.display())]
    Move { to: PathBuf, source: io::Error },
}

/// Why it is unknown whether a pod was scaled down.
#[derive(Debug, thiserror::Error)]
enum ScaleError {
    #[error("the pod's name has no ordinal")]
    NoOrdinal,
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Request(#[from] Box<kube::Error>),
    #[error(transparent)]
    TimedOut(#[from] Elapsed),
}

/// Whether the pod's StatefulSet has been scaled down below it. Scaling to zero only stops the nodes.
pub async fn is_scaled_down(pod: &str) -> bool {
    let check = async {
        let (name, ordinal) = pod.rsplit_once('-').ok_or(ScaleError::NoOrdinal)?;
        let ordinal: i32 = ordinal.parse().map_err(|_| ScaleError::NoOrdinal)?;
        let api = Api::<StatefulSet>::default_namespaced(client::connect(&Activity::default()).await?.client);
        let spec = api.get(name).await.map_err(Box::new)?.spec.unwrap_or_default();
        let first = spec.ordinals.and_then(|ordinals| ordinals.start).unwrap_or(0);
        Ok::<_, ScaleError>(spec.replicas.is_some_and(|replicas| replicas > 0 && ordinal >= first + replicas))
    };
    let result = tokio::time::timeout(TIMEOUT, check).await.unwrap_or_else(|error| Err(error.into()));
    result
        .inspect_err(|error| tracing::warn!("cannot tell whether this pod was scaled down: {error}"))
        .unwrap_or(false)
}

/// Moves the data of a node that was removed from the cluster to a subdirectory, so that a new node starts.
pub fn archive_removed_node(data: &Path) -> Result<(), ArchiveError> {
    if !data.join(REMOVED_MARKER).exists() {
        return Ok(());
    }
    let _lock = Directory::open(data)?;
    let previous = data.join(PREVIOUS);
    tracing::info!("this volume's node has left the cluster: moving its data to {}", previous.display());
    let archive = || -> io::Result<()> {
        if previous.exists() {
            fs::remove_dir_all(&previous)?;
        }
        fs::create_dir(&previous)?;
        for entry in fs::read_dir(data)?.collect::<io::Result<Vec<_>>>()? {
            if !KEPT.iter().any(|kept| entry.file_name() == *kept) {
                fs::rename(entry.path(), previous.join(entry.file_name()))?;
            }
        }
        fs::File::open(data)?.sync_all()?;
        fs::remove_file(data.join(REMOVED_MARKER))
    };
    archive().map_err(|source| ArchiveError::Move { to: previous, source })
}

/// Waits until the cluster reports that this node was removed, then marks the data directory and returns the error.
pub async fn wait_for_removal(node: &Node, data: &Path) -> String {
    let is_removed = |error: &CallError| matches!(error, CallError::Refused(Refusal::Forgotten { .. }));
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The request is empty, because only the refusal matters: peers refuse any call from a node that they have
        // forgotten.
        let responses = node.peer_query().clone().query_all(bytes::Bytes::new(), TIMEOUT).await;
        if responses.iter().any(|one| one.response.as_ref().is_err_and(is_removed))
            || node.replica().with_state(|state| state.nodes().is_forgotten(node.id()))
        {
            return match fs::write(data.join(REMOVED_MARKER), "") {
                Ok(()) => "this node was removed from the cluster; it joins as a new node at its next start"
                    .to_owned(),
                Err(error) => {
                    format!("this node was removed from the cluster, and its volume is not writable: {error}")
                }
            };
        }
    }
}
