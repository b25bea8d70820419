//! Saves what a node can still report after its Raft log has become unusable. See [`crate::wallet::salvage`].

use std::path::Path;

use futures_util::future::join_all;
use openraft::Membership;

use crate::consensus::{ConsensusError, contacts};
use crate::duplicate;
use crate::identity::node_identity::NodeIdentity;
use crate::raft::types::Member;
use crate::regional;
use crate::transport::Peers;
use crate::wallet::{SalvageError, pending_session, salvage};

/// If `error` means that the node must be replaced, reports its global and regional journals. Returns the error with
/// which the start ends, and the reason if a journal remains.
pub(super) async fn before_exit(
    error: ConsensusError,
    data: &Path,
    (identity, member): (&NodeIdentity, &Member),
    peers: &Peers,
) -> (ConsensusError, Option<SalvageError>) {
    if !error.is_data_loss() {
        return (error, None);
    }
    // An incomplete copy of a running node's directory must not close that node's session.
    let known = contacts::load(data);
    if let Ok(members) = Membership::new(vec![known.keys().copied().collect()], known)
        && let Some(address) = duplicate::find_running(peers, member, &members).await
    {
        return (ConsensusError::DuplicateNode { node: peers.local_id(), address }, None);
    }

    let mut groups = vec![(data.to_owned(), peers.clone())];
    for group in regional::stored_groups(data) {
        groups.push((regional::directory(data, group), peers.for_group(group.0)));
    }
    let next = pending_session(identity);
    let reports = groups.iter().map(|(directory, peers)| {
        salvage(directory, peers, contacts::load(directory).into_iter().collect(), next)
    });
    (error, join_all(reports).await.into_iter().find_map(Result::err))
}
