//! Fetches pieces of Responses API conversations from the other nodes that [keep](super::kept) them in memory, and
//! responds to their queries. A client's next request may reach any node.
//!
//! An *item* is one element of a response's output. An ID names the node that issued it, which is asked first. A long
//! result is fetched in pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use serde_json::value::RawValue;
use tollgate_api::objects::items;
use tollgate_cluster::run::Node;

use super::kept::provenance::Provenance;
use super::kept::queries::{MAX_CONCURRENT, MAX_ID_BYTES, TIMEOUT, live_peers, raw};
use super::kept::wire::{self, PAGE_BYTES, Placed};
use super::kept::{Entry, Peer};
use crate::History;
use crate::owner::Owner;
use crate::peer::{ItemQuery, KeptRequest, PeerRequest};

/// The max IDs in one query. With `MAX_ID_BYTES`, this keeps a query within its limit of 4 KiB.
const MAX_IDS: usize = 48;
/// How many of a request's IDs are searched for those of one node. The search is bounded, because it may run once for
/// each ID.
const MAX_SEARCHED_IDS: usize = 16 * MAX_IDS;
/// The result of [`PeerRequest::Items`] if it finds none.
const NO_ITEMS: &[u8] = b"{}";

/// Fetches the first of `ids`, together with later ones of the same node, and keeps copies if this node may.
///
/// An older release does not say whose its items are. They get the provenance `asker`, and no copy is kept, because an
/// erasure could not find it.
pub async fn fetch_items(
    history: &History,
    owners: &[Owner],
    ids: &[String],
    asker: &Provenance,
) -> BTreeMap<String, Entry> {
    let issuer = items::node_of(&ids[0]);
    let has_same_issuer = |id: &&String| id.len() <= MAX_ID_BYTES && items::node_of(id) == issuer;
    let wanted: Vec<String> =
        ids.iter().take(MAX_SEARCHED_IDS).filter(has_same_issuer).take(MAX_IDS).cloned().collect();
    let asking = raw(owners);
    let query = move |offset| ItemQuery { owners: asking.clone(), ids: wanted.clone(), offset };

    let with_provenance = query.clone();
    let request = move |offset| PeerRequest::Kept(KeptRequest::Items(with_provenance(offset)));
    let result = fetch(history, &ids[0], request).await;
    if !result.is_empty() {
        return keep_copies(history, &result);
    }

    let result = fetch(history, &ids[0], move |offset| PeerRequest::Items(query(offset))).await;
    let fetched: BTreeMap<String, &RawValue> = serde_json::from_slice(&result).unwrap_or_default();
    let provenance = Arc::new(asker.clone());
    let entry = |item: &RawValue| Entry {
        json: item.get().to_owned().into(),
        previous: None,
        provenance: Arc::clone(&provenance),
    };
    fetched.into_iter().map(|(id, item)| (id, entry(item))).collect()
}

/// Fetches a half of a turn, together with some of the halves before it, and keeps copies if this node may.
pub async fn fetch_halves(history: &History, owners: &[Owner], id: &str) -> BTreeMap<String, Entry> {
    let asking = raw(owners);
    let wanted = id.to_owned();
    let query = move |offset| {
        PeerRequest::Kept(KeptRequest::Halves { owners: asking.clone(), id: wanted.clone(), offset })
    };
    keep_copies(history, &fetch(history, id, query).await)
}

/// Decodes entries, and keeps those that this node's policy accepts. Returns all by their IDs.
fn keep_copies(history: &History, mut encoded: &[u8]) -> BTreeMap<String, Entry> {
    let kept = &history.kept;
    let policy = kept.policy();
    let mut entries = BTreeMap::new();
    while let Some(placed) = kept.decode(&mut encoded) {
        kept.insert(&policy, placed.clone());
        entries.insert(placed.id, placed.entry);
    }
    entries
}

/// The whole result of `query` from the node that issued `id`. If that node has restarted or left, another one has
/// taken its entries over, so all are asked. `query` builds the request for a byte offset. The result is empty if no
/// node has anything.
async fn fetch(
    history: &History,
    id: &str,
    query: impl Fn(usize) -> PeerRequest + Clone + Send + Sync + 'static,
) -> Vec<u8> {
    if id.len() > MAX_ID_BYTES {
        return Vec::new();
    }
    let node = &history.member.node;
    let rounds = peers_to_ask(node, id);

    let peer_query = node.peer_query().clone();
    let ask = move |peer: Peer| {
        let peer_query = peer_query.clone();
        let query = query.clone();
        async move {
            let mut result = Vec::new();
            loop {
                let page =
                    peer_query.fetch(peer.clone(), query(result.len()).encode(), TIMEOUT).await.ok()?;
                result.extend_from_slice(&page);
                if page.len() < PAGE_BYTES {
                    return (result.len() > NO_ITEMS.len()).then_some(result);
                }
            }
        }
    };
    // The connections between nodes belong to the cluster's runtime.
    let task = history.member.runtime().spawn(async move {
        for peers in rounds {
            let mut results = stream::iter(peers).map(ask.clone()).buffer_unordered(MAX_CONCURRENT);
            while let Some(result) = results.next().await {
                if result.is_some() {
                    return result;
                }
            }
        }
        None
    });
    task.await.ok().flatten().unwrap_or_default()
}

/// The nodes to ask for `id`, in two rounds: first its issuer, and then all others. An issuer that gossip does not show
/// is asked only in the second round. It is still asked, because gossip may be late.
fn peers_to_ask(node: &Node, id: &str) -> [Vec<Peer>; 2] {
    let issuer_id = items::node_of(id).filter(|issuer| *issuer != node.id());
    let mut others = live_peers(node);
    let is_issuer_live = others.iter().any(|(peer_id, _)| Some(*peer_id) == issuer_id);
    others.retain(|(peer_id, _)| Some(*peer_id) != issuer_id);

    let issuer: Option<Peer> = issuer_id.and_then(|issuer_id| {
        node.replica()
            .with_state(|state| Some((issuer_id, state.nodes().node(issuer_id)?.member.address.clone())))
    });
    if is_issuer_live {
        return [Vec::from_iter(issuer), others];
    }
    others.extend(issuer);
    [Vec::new(), others]
}

fn typed(owners: &[[u8; 8]]) -> Vec<Owner> {
    owners.iter().copied().map(Owner).collect()
}

/// Responds to [`PeerRequest::Items`] with one page of a JSON object that maps IDs to items. Blocks.
pub fn respond_with_items(history: &History, query: &ItemQuery) -> Vec<u8> {
    let mut halves = vec![Bytes::from_static(b"{")];
    for Placed { id, entry, .. } in find_items(history, query) {
        let comma = if halves.len() > 1 { "," } else { "" };
        halves.extend([format!("{comma}{}:", serde_json::Value::from(id)).into(), entry.json]);
    }
    halves.push(Bytes::from_static(b"}"));
    wire::page(&halves, query.offset)
}

/// The items that this node has. No more are added once they fill a page, so the sender may have to ask again for the
/// rest. Blocks.
fn find_items(history: &History, ItemQuery { owners, ids, .. }: &ItemQuery) -> Vec<Placed> {
    if !history.has_applied_erasures() {
        return Vec::new();
    }
    let owners = typed(owners);
    let mut found = Vec::new();
    let mut size = 0;
    for id in ids {
        if size < PAGE_BYTES
            && let Some(item) = history.kept.get(&owners, id)
        {
            size += item.entry.json.len();
            found.push(item);
        }
    }
    found
}

/// Responds to any other query. Blocks.
pub fn respond(history: &History, request: KeptRequest) -> Vec<u8> {
    match request {
        KeptRequest::Halves { owners, id, offset } => {
            respond_with_halves(history, &typed(&owners), id, offset)
        }
        KeptRequest::Delete { owners, id } => {
            history.kept.delete(&typed(&owners), &id).to_string().into_bytes()
        }
        KeptRequest::TakeOver(offer) => history.take_over_kept(offer).to_string().into_bytes(),
        KeptRequest::Keep { from, transfer } => history.keep_for(from, transfer).to_string().into_bytes(),
        KeptRequest::Page { offset, transfer } => history.kept.page(transfer, offset),
        KeptRequest::Items(query) => {
            let encoded: Vec<Bytes> = find_items(history, &query).iter().flat_map(Placed::encode).collect();
            wire::page(&encoded, query.offset)
        }
        KeptRequest::Policy => serde_json::to_vec(&history.kept.policy()).unwrap_or_default(),
    }
}

/// Responds with one page of the half `id` and the halves before it. No more halves are added once they fill a page.
fn respond_with_halves(history: &History, owners: &[Owner], id: String, offset: usize) -> Vec<u8> {
    if !history.has_applied_erasures() {
        return Vec::new();
    }
    let mut encoded = Vec::new();
    let mut size = 0;
    let mut next = Some(id);
    while size < PAGE_BYTES
        && let Some(id) = next.take()
        && let Some(half) = history.kept.get(owners, &id)
    {
        next.clone_from(&half.entry.previous);
        let [head, json] = half.encode();
        size += head.len() + json.len();
        encoded.extend([head, json]);
    }
    wire::page(&encoded, offset)
}
