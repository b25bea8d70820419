//! What a node may keep. The node checks each entry that it stores. Other nodes ask for its policy before they pass
//! entries on, so that forbidden content never reaches it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tollgate_api::objects::items;
use tollgate_cluster::run::Node;

use super::provenance::Provenance;
use super::wire::Placed;
use super::{MAX_ITEM_BYTES, Peer, is_half};
use crate::peer::{KeptRequest, PeerRequest};
use crate::residency::NodeLabels;
use crate::shelf;

const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a peer's reply, or its silence, is remembered. A policy changes with a restart, or with a backend's labels.
const MAX_AGE: Duration = Duration::from_secs(10);

/// A node's settings for kept entries. Nodes send it to each other, so new fields must be optional.
#[derive(Clone, Serialize, Deserialize)]
pub struct Policy {
    pub(super) labels: NodeLabels,
    /// `--kept-turns-size`.
    pub(super) max_turn_bytes: usize,
}

/// What a peer says about its policy.
#[derive(Clone)]
pub(super) enum Reply {
    Known(Policy),
    /// The peer runs a release that has no policy, and keeps whatever it gets.
    OlderRelease,
    Unreachable,
}

/// The recent replies of peers, by their IDs.
#[derive(Default)]
pub(super) struct Replies(Mutex<BTreeMap<u64, (Instant, Reply)>>);

impl Policy {
    /// Whether residency lets the node keep content of this provenance.
    pub fn allows(&self, provenance: &Provenance) -> bool {
        provenance.may_be_stored_at(&self.labels)
    }

    /// Whether the node keeps any turns and items.
    pub const fn keeps_conversations(&self) -> bool {
        self.max_turn_bytes > 0
    }

    /// Whether the node has room for a conversation of this size.
    pub(super) const fn has_room_for(&self, conversation_bytes: usize) -> bool {
        shelf::fits(conversation_bytes, self.max_turn_bytes)
    }

    pub(super) fn accepts(&self, Placed { id, entry, .. }: &Placed) -> bool {
        // No node has issued the ID of a masked value. Such values are kept because a Guardrail asks for it.
        let is_wanted = self.keeps_conversations() || items::node_of(id).is_none();
        let max_bytes = if is_half(id) { self.max_turn_bytes } else { MAX_ITEM_BYTES };
        is_wanted && shelf::fits(entry.bytes(), max_bytes) && self.allows(&entry.provenance)
    }
}

impl Replies {
    /// The policy of `peer`, which is asked only if it has not replied recently.
    pub(super) async fn recent(&self, node: &Node, peer: &Peer) -> Reply {
        let lock = || self.0.lock();
        let known = lock().get(&peer.0).filter(|(at, _)| at.elapsed() < MAX_AGE).cloned();
        if let Some((_, reply)) = known {
            return reply;
        }
        let reply = ask(node, peer).await;
        let mut replies = lock();
        replies.retain(|_, (at, _)| at.elapsed() < MAX_AGE);
        replies.insert(peer.0, (Instant::now(), reply.clone()));
        reply
    }
}

/// Asks `peer` for its policy. Runs on the cluster's runtime.
pub(super) async fn ask(node: &Node, peer: &Peer) -> Reply {
    let query = PeerRequest::Kept(KeptRequest::Policy).encode();
    match node.peer_query().query(peer.clone(), query, TIMEOUT).await {
        Ok(reply) if reply.is_empty() => Reply::OlderRelease,
        Ok(reply) => serde_json::from_slice(&reply).map_or(Reply::Unreachable, Reply::Known),
        Err(_) => Reply::Unreachable,
    }
}
