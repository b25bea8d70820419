//! Passes entries to other nodes: all of them when this node stops, and at once those that residency forbids it to
//! keep. An *entry* is one kept piece of a conversation (see the parent module). A node gets only what its policy
//! accepts.
//!
//! Only responses between nodes may be large, not queries. So the sender encodes the entries as a *transfer*, and sends
//! a small offer. The receiver fetches the transfer page by page (`take_over`), and then responds to the offer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use rand::seq::SliceRandom as _;
use tokio::time::Instant;
use tollgate_cluster::gossip::view::ServingState;
use tollgate_cluster::run::Node;

use super::policy::{self, Policy, Reply};
use super::provenance::Provenance;
use super::wire::{self, PAGE_BYTES, Placed};
use super::{Kept, Peer};
use crate::owner::Owner;
use crate::peer::{KeptOffer, KeptRequest, PeerRequest};

/// How long a node waits for all its offers of the same entries together.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout of one offer, and of fetching one page.
const OFFER_TIMEOUT: Duration = Duration::from_secs(6);
/// The only transfer of an older release, whose offers and queries name none.
const UNNAMED_TRANSFER: u64 = 0;

/// What this node is passing on.
#[derive(Default)]
pub(super) struct Outgoing {
    /// The encoded entries of each transfer.
    transfers: Mutex<BTreeMap<u64, Arc<[Bytes]>>>,
    is_stopping: AtomicBool,
}

/// The nodes that may keep what this node may not, in the order in which they are tried.
#[derive(Clone, Default)]
pub struct Keepers(Vec<(Peer, Policy)>);

impl Keepers {
    /// Removes the nodes that have no room for a conversation of this size, and returns whether any is left.
    pub(super) fn require_room_for(&mut self, conversation_bytes: usize) -> bool {
        self.0.retain(|(_, policy)| policy.has_room_for(conversation_bytes));
        !self.0.is_empty()
    }
}

impl Kept {
    /// Offers all entries to the other nodes of this region, because this one stops. `erasures` is the number of runs
    /// of `tollgate pseudonymize` that were applied to the entries.
    pub(crate) async fn hand_over(&self, erasures: u64) {
        self.outgoing.is_stopping.store(true, Ordering::SeqCst);
        let entries = self.turns.entries().into_iter().chain(self.items.entries());
        let mut rest: Vec<Placed> = entries.map(|(owner, id, entry)| Placed { owner, id, entry }).collect();
        if rest.is_empty() {
            return;
        }

        let node = &self.member.node;
        let deadline = Instant::now() + TIMEOUT;
        let request = |transfer| KeptRequest::TakeOver(KeptOffer { from: node.id(), erasures, transfer });
        // Content must not leave its region.
        let (mut neighbors, _) = serving_peers(node);
        neighbors.shuffle(&mut rand::rng());
        for (peer, reply) in
            neighbors.iter().zip(join_all(neighbors.iter().map(|peer| policy::ask(node, peer))).await)
        {
            match reply {
                Reply::Known(policy) => {
                    self.offer_accepted((peer, &policy), &mut rest, request, deadline).await;
                }
                Reply::OlderRelease => {
                    // Its labels are unknown. The transfer never changes, because an earlier peer may still fetch it.
                    let is_unlimited = |placed: &Placed| placed.entry.provenance.limits.is_empty();
                    let unlimited = || encode(rest.iter().filter(|placed| is_unlimited(placed)));
                    self.transfers().entry(UNNAMED_TRANSFER).or_insert_with(unlimited);
                    if self.offer(peer, request(UNNAMED_TRANSFER), deadline).await {
                        rest.retain(|placed| !is_unlimited(placed));
                    }
                }
                Reply::Unreachable => {}
            }
            if rest.is_empty() {
                tracing::info!("passed the kept responses to another node");
                return;
            }
        }
        tracing::info!(
            entries = rest.len(),
            "no other node of this region has taken the kept responses; clients must send them again"
        );
    }

    /// Finds the serving nodes that residency allows for `provenance`. Those of this region come first. Within a
    /// region, all nodes choose the same order for an owner, so that a conversation stays in one place.
    pub async fn keepers(self: &Arc<Self>, owner: Owner, provenance: &Provenance) -> Keepers {
        let (mut near, mut far) = serving_peers(&self.member.node);
        let rank = |(id, _): &Peer| (id ^ u64::from_le_bytes(owner.0)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        near.sort_by_key(rank);
        far.sort_by_key(rank);

        let kept = Arc::clone(self);
        // The connections between nodes belong to the cluster's runtime.
        let replies = self.member.runtime().spawn(async move {
            let peers = [near, far].concat();
            let replies =
                join_all(peers.iter().map(|peer| kept.peer_policies.recent(&kept.member.node, peer))).await;
            peers.into_iter().zip(replies)
        });
        let allowed = |(peer, reply)| match reply {
            Reply::Known(policy) => policy.allows(provenance).then_some((peer, policy)),
            Reply::OlderRelease | Reply::Unreachable => None,
        };
        Keepers(replies.await.into_iter().flatten().filter_map(allowed).collect())
    }

    /// Has `keepers` store entries that this node may not keep. Returns those that none has taken.
    pub async fn deposit(self: &Arc<Self>, keepers: Keepers, mut entries: Vec<Placed>) -> Vec<Placed> {
        let kept = Arc::clone(self);
        let all = entries.clone();
        let task = self.member.runtime().spawn(async move {
            let deadline = Instant::now() + TIMEOUT;
            let from = kept.member.node.id();
            for (peer, policy) in &keepers.0 {
                let request = |transfer| KeptRequest::Keep { from, transfer };
                kept.offer_accepted((peer, policy), &mut entries, request, deadline).await;
            }
            entries
        });
        task.await.unwrap_or(all)
    }

    /// Offers a peer those of `entries` that its policy accepts, and removes them if it has taken them.
    async fn offer_accepted(
        &self,
        (peer, policy): (&Peer, &Policy),
        entries: &mut Vec<Placed>,
        request: impl FnOnce(u64) -> KeptRequest,
        deadline: Instant,
    ) {
        let encoded = encode(entries.iter().filter(|placed| policy.accepts(placed)));
        if encoded.is_empty() {
            return;
        }
        let transfer = rand::random_range(UNNAMED_TRANSFER + 1..=u64::MAX);
        self.transfers().insert(transfer, encoded);
        if self.offer(peer, request(transfer), deadline).await {
            entries.retain(|placed| !policy.accepts(placed));
        }
        self.transfers().remove(&transfer);
    }

    /// Returns whether the peer has stored the whole transfer.
    async fn offer(&self, peer: &Peer, request: KeptRequest, deadline: Instant) -> bool {
        let timeout = deadline.saturating_duration_since(Instant::now()).min(OFFER_TIMEOUT);
        let offer = PeerRequest::Kept(request).encode();
        self.member
            .node
            .peer_query()
            .query(peer.clone(), offer, timeout)
            .await
            .is_ok_and(|reply| reply == "true")
    }

    /// One page of a transfer. It is empty if the transfer has ended.
    pub(crate) fn page(&self, transfer: u64, offset: usize) -> Vec<u8> {
        let halves = self.transfers().get(&transfer).cloned();
        halves.map_or_default(|halves| wire::page(&halves, offset))
    }

    /// Fetches and stores a transfer of the node `from`. Returns whether all entries were stored.
    ///
    /// For each page, `install` gets a closure that stores it. `install` runs that closure and returns true, or returns
    /// false to refuse the transfer.
    pub(crate) async fn take_over(
        &self,
        from: u64,
        transfer: u64,
        install: impl Fn(&mut dyn FnMut()) -> bool,
    ) -> bool {
        let node = &self.member.node;
        let policy = self.policy();
        // An older release does not ask for the policy, and offers everything.
        if transfer == UNNAMED_TRANSFER && !policy.keeps_conversations() {
            return false;
        }
        let address =
            node.replica().with_state(|state| Some(state.nodes().node(from)?.member.address.clone()));
        let Some(address) = address else { return false };
        let mut offset = 0;
        // The bytes that are not decoded yet. An entry may span several pages.
        let mut pending = Vec::new();
        let mut has_all = true;
        loop {
            let query = PeerRequest::Kept(KeptRequest::Page { offset, transfer }).encode();
            let Ok(page) = node.peer_query().fetch((from, address.clone()), query, OFFER_TIMEOUT).await
            else {
                return false;
            };
            offset += page.len();
            pending.extend_from_slice(&page);
            let is_installed = install(&mut || has_all &= self.store_complete_entries(&policy, &mut pending));
            // If this node has begun its own handover, that does not include this page, so the page would be lost.
            if !is_installed || self.outgoing.is_stopping.load(Ordering::SeqCst) {
                return false;
            }
            if page.len() < PAGE_BYTES {
                return has_all && pending.is_empty();
            }
        }
    }

    /// Stores the complete entries at the start of `pending`, and removes their bytes from it. Returns whether the
    /// policy has accepted them all.
    fn store_complete_entries(&self, policy: &Policy, pending: &mut Vec<u8>) -> bool {
        let mut rest = &pending[..];
        let mut has_all = true;
        while let Some(placed) = self.decode(&mut rest) {
            has_all &= self.insert(policy, placed);
        }
        let used = pending.len() - rest.len();
        pending.drain(..used);
        has_all
    }

    fn transfers(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<[Bytes]>>> {
        self.outgoing.transfers.lock()
    }
}

fn encode<'a>(entries: impl Iterator<Item = &'a Placed>) -> Arc<[Bytes]> {
    entries.flat_map(Placed::encode).collect()
}

/// The other serving nodes: those of this region, and the rest.
fn serving_peers(node: &Node) -> (Vec<Peer>, Vec<Peer>) {
    let mut near = Vec::new();
    let mut far = Vec::new();
    for (id, peer) in &*node.gossip().peers().borrow() {
        let member = &peer.info.member;
        if peer.status.serving_state == ServingState::Serving && *id != node.id() {
            let group = if member.region == node.member().region { &mut near } else { &mut far };
            group.push((*id, member.address.clone()));
        }
    }
    (near, far)
}
