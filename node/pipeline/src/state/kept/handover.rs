//! Passes the conversations that a stopping node keeps in memory to another node of its region. An *entry* is one kept
//! piece of a conversation (see the parent module).
//!
//! Only responses between nodes may be large, not queries. So the stopping node sends a small offer (`hand_over`). The
//! receiver fetches the encoded entries page by page (`take_over`), and then responds to the offer.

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

/// How long a stopping node waits for all its offers together.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of one offer, and of fetching one page.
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
    /// Offers the entries to one peer after another. `erasures` is the number of runs of `tollgate pseudonymize` that
    /// were applied to the entries.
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

    /// Fetches and stores the entries of the node `from`. Returns whether all were stored.
    ///
    /// For each page, `install` gets a closure that stores it. `install` runs that closure and returns true, or returns
    /// false to refuse the handover.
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
        // The bytes that are not decoded yet. An entry may span several pages.
        let mut pending = Vec::new();
        loop {
            let query = PeerRequest::Kept(KeptRequest::Page { offset }).encode();
            let Ok(page) = node.peer_query().fetch((from, address.clone()), query, OFFER_TIMEOUT).await
            else {
                return false;
            };
            offset += page.len();
            pending.extend_from_slice(&page);
            let is_installed = install(&mut || self.store_complete_entries(&mut pending));
            // If this node has begun its own handover, that does not include this page, so the page would be lost.
            if !is_installed || self.handover.0.get().is_some() {
                return false;
            }
            if page.len() < PAGE_BYTES {
                return pending.is_empty();
            }
        }
    }

    /// Stores the complete entries at the start of `pending`, and removes their bytes from it.
    fn store_complete_entries(&self, pending: &mut Vec<u8>) {
        let mut rest = &pending[..];
        while let Some(Placed { owner, id, entry }) = Placed::decode(&mut rest) {
            let store = if turns::is_kept(&id) { &self.turns } else { &self.items };
            store.insert(owner, id, entry);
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
