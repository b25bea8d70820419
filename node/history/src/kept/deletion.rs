//! Deletes a turn on all nodes. If a node is out of reach, the deletion is repeated when that node is back.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;

use super::queries::{MAX_CONCURRENT, MAX_ID_BYTES, TIMEOUT, live_peers, raw};
use super::{Kept, Peer};
use crate::owner::Owner;
use crate::peer::{KeptRequest, PeerRequest};

/// The max number of deletions that wait for a node. Beyond it, the client is told to try again.
const MAX_UNFINISHED: usize = 100_000;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Deletion {
    owners: Vec<Owner>,
    id: String,
}

/// The deletions that some nodes have missed, with the IDs of those nodes.
#[derive(Default)]
pub(super) struct Unfinished(Mutex<BTreeMap<Deletion, BTreeSet<u64>>>);

impl Unfinished {
    /// Records which nodes have missed a deletion. Returns `false` if there is no room.
    fn update(&self, deletion: Deletion, missed_by: BTreeSet<u64>) -> bool {
        let mut all = self.0.lock();
        all.remove(&deletion);
        if missed_by.is_empty() {
            return true;
        }
        let has_room = all.len() < MAX_UNFINISHED;
        if has_room {
            all.insert(deletion, missed_by);
        }
        has_room
    }
}

impl Kept {
    /// Deletes a turn on all nodes. Returns whether any had it, or `None` if the client has to try again.
    pub async fn delete_everywhere(&self, owners: &[Owner], id: &str) -> Option<bool> {
        if id.len() > MAX_ID_BYTES {
            return Some(false);
        }
        let mut had_turn = self.delete(owners, id);
        let mut missed_by = self.other_running_members();

        let query =
            PeerRequest::Kept(KeptRequest::Delete { owners: raw(owners), id: id.to_owned() }).encode();
        let peer_query = self.member.node.peer_query().clone();
        let ask = move |peer: Peer| {
            let peer_query = peer_query.clone();
            let query = query.clone();
            async move { (peer.0, peer_query.query(peer, query, TIMEOUT).await.ok()) }
        };
        let replies = stream::iter(live_peers(&self.member.node)).map(ask).buffer_unordered(MAX_CONCURRENT);
        let replies = self.member.runtime().spawn(replies.collect::<Vec<_>>()).await.ok()?;

        let have_all_replied = replies.iter().all(|(_, reply)| reply.is_some());
        for (peer_id, reply) in replies {
            if let Some(reply) = reply {
                had_turn |= reply == "true";
                missed_by.remove(&peer_id);
            }
        }
        let deletion = Deletion { owners: owners.to_vec(), id: id.to_owned() };
        let is_recorded = self.unfinished_deletions.update(deletion, missed_by);
        (have_all_replied && is_recorded).then_some(had_turn)
    }

    /// Repeats each deletion that a node has missed which is now back or gone. All nodes get it again, because they
    /// may have copied the turn from that node. Blocks.
    pub(crate) fn repeat_missed_deletions(&self) {
        if self.unfinished_deletions.0.lock().is_empty() {
            return;
        }
        let mut absent = self.other_running_members();
        for (peer_id, _) in live_peers(&self.member.node) {
            absent.remove(&peer_id);
        }
        let due: Vec<Deletion> = {
            let all = self.unfinished_deletions.0.lock();
            let due = all.iter().filter(|(_, missed_by)| !missed_by.is_subset(&absent));
            due.map(|(deletion, _)| deletion.clone()).collect()
        };
        for Deletion { owners, id } in due {
            if self.member.runtime().block_on(self.delete_everywhere(&owners, &id)).is_none() {
                return;
            }
        }
    }

    /// The other members that may have turns in memory. One that has stopped has none.
    fn other_running_members(&self) -> BTreeSet<u64> {
        let node = &self.member.node;
        node.replica().with_state(|state| {
            let nodes = state.nodes();
            nodes.all().map(|(id, _)| id).filter(|id| *id != node.id() && !nodes.is_stopped(*id)).collect()
        })
    }
}
