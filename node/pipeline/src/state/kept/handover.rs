//! Passes the entries of a node that stops to another node of its region.
//!
//! A query between nodes is small, but its response may be large. So the node that stops makes an offer, and the
//! receiver fetches the pages before it responds.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use rand::seq::SliceRandom as _;
use tokio::time::Instant;
use tollgate_api::objects::turns;
use tollgate_cluster::gossip::view::ServingState;
use tollgate_cluster::run::Node;

use super::Kept;
use super::wire::{self, PAGE_BYTES, Placed};
use crate::state::peer::{KeptOffer, KeptRequest, PeerRequest};

/// How long a node that stops waits for all its offers together, and for one of them.
const TIMEOUT: Duration = Duration::from_secs(10);
const OFFER_TIMEOUT: Duration = Duration::from_secs(6);

/// The encoded entries of this node, once it has begun to pass them on.
#[derive(Default)]
pub(crate) struct Outgoing(OnceLock<Vec<Bytes>>);

impl Outgoing {
    pub(crate) fn page(&self, offset: usize) -> Vec<u8> {
        self.0.get().map(|parts| wire::page(parts, offset)).unwrap_or_default()
    }
}

impl Kept {
    /// Offers the entries to one peer after another. `erasures` is the number of erasures that are applied to them.
    pub(crate) async fn hand_over(&self, node: &Node, erasures: u64) {
        let encoded = self.handover.0.get_or_init(|| {
            let entries = self.turns.entries().into_iter().chain(self.items.entries());
            entries.flat_map(|(owner, id, entry)| Placed { owner, id, entry }.encode()).collect()
        });
        if encoded.is_empty() {
            return;
        }

        let deadline = Instant::now() + TIMEOUT;
        let offer =
            PeerRequest::Kept(KeptRequest::TakeOver(KeptOffer { from: node.id(), erasures })).encode();
        for peer in serving_neighbors(node) {
            let timeout = deadline.saturating_duration_since(Instant::now()).min(OFFER_TIMEOUT);
            let reply = node.peer_query().query(peer, offer.clone(), timeout).await;
            if reply.is_ok_and(|reply| reply == "true") {
                tracing::info!("passed the kept responses to another node");
                return;
            }
        }
        tracing::info!(
            "no other node of this region has taken the kept responses; clients must send them again"
        );
    }

    /// Takes over the entries of the node `from`. `install` decides whether a page may be kept, and runs the closure
    /// that keeps it. Returns whether all were kept.
    pub(crate) async fn take_over(
        &self,
        node: &Node,
        from: u64,
        install: impl Fn(&mut dyn FnMut()) -> bool,
    ) -> bool {
        let address =
            node.replica().with_state(|state| Some(state.nodes().node(from)?.member.address.clone()));
        let Some(address) = address else { return false };
        let mut offset = 0;
        let mut pending = Vec::new();
        loop {
            let query = PeerRequest::Kept(KeptRequest::Page { offset }).encode();
            let Ok(page) = node.peer_query().fetch((from, address.clone()), query, OFFER_TIMEOUT).await
            else {
                return false;
            };
            offset += page.len();
            pending.extend_from_slice(&page);
            // What arrives after this node has begun its own handover would be lost.
            if !install(&mut || self.keep_whole_entries(&mut pending)) || self.handover.0.get().is_some() {
                return false;
            }
            if page.len() < PAGE_BYTES {
                return pending.is_empty();
            }
        }
    }

    /// Moves the whole entries at the start of `pending` to their shelves.
    fn keep_whole_entries(&self, pending: &mut Vec<u8>) {
        let mut rest = &pending[..];
        while let Some(Placed { owner, id, entry }) = Placed::decode(&mut rest) {
            let place = if turns::is_kept(&id) { &self.turns } else { &self.items };
            place.insert(owner, id, entry);
        }
        let used = pending.len() - rest.len();
        pending.drain(..used);
    }
}

/// The other serving nodes of this region, in a random order. Content must not leave its region.
fn serving_neighbors(node: &Node) -> Vec<(u64, String)> {
    let mut neighbors = Vec::new();
    for (id, peer) in &*node.gossip().peers().borrow() {
        let member = &peer.info.member;
        let is_serving = peer.status.serving_state == ServingState::Serving;
        if is_serving && member.region == node.member().region && *id != node.id() {
            neighbors.push((*id, member.address.clone()));
        }
    }
    neighbors.shuffle(&mut rand::rng());
    neighbors
}
