//! The part of `tollgate doctor` that says which node cannot reach which, and over which protocol.
//!
//! These are warnings, because the cluster works around most broken links. A node that cannot be called at all also
//! fails the check of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use serde_json::json;
use tollgate_cluster::gossip::Protocol;
use tollgate_cluster::member::Member;
use tollgate_cluster::run::BrokenLink;
use tollgate_cluster::state::nodes;
use tollgate_history::peer::PeerRequest;

use super::MAX_NAMES;
use crate::revocation::peers::{self, Peer};

/// Responds to another node's `PeerRequest::Links`, with the JSON form of a `Result`. Blocks.
pub fn respond_with_links(member: &Member) -> Vec<u8> {
    let links = member.runtime().block_on(member.node.broken_links());
    json!({"Ok": links}).to_string().into_bytes()
}

/// Has this node and `others` probe their links at the same time. Returns one warning for each node and protocol at
/// which it cannot be reached.
pub(super) async fn warnings(member: &Arc<Member>, others: &[Peer]) -> Vec<String> {
    let prober = Arc::clone(member);
    let own = member.runtime().spawn(async move { prober.node.broken_links().await });
    let queries =
        others.iter().map(|peer| peers::query::<Vec<BrokenLink>>(member, peer, &PeerRequest::Links));
    let responses = join_all(queries).await;

    let mut links = own.await.unwrap_or_default();
    let mut probers = BTreeSet::from([member.node.id()]);
    for (peer, response) in others.iter().zip(responses) {
        if let Ok(more) = response {
            links.extend(more);
            probers.insert(peer.id);
        }
    }
    // A node that has not probed may simply have sent nothing.
    links.retain(|link| probers.contains(&link.from));

    let mut members: BTreeMap<u64, &nodes::Member> =
        others.iter().map(|peer| (peer.id, &peer.member)).collect();
    members.insert(member.node.id(), member.node.member());
    describe(&links, &members)
}

fn describe(links: &[BrokenLink], members: &BTreeMap<u64, &nodes::Member>) -> Vec<String> {
    let mut senders: BTreeMap<(u64, Protocol), BTreeSet<&str>> = BTreeMap::new();
    for BrokenLink { from, to, protocol } in links {
        if let Some(sender) = members.get(from) {
            senders.entry((*to, *protocol)).or_default().insert(&sender.name);
        }
    }

    let mut warnings = Vec::new();
    for ((to, protocol), senders) in senders {
        let Some(nodes::Member { name, address, .. }) = members.get(&to) else { continue };
        let mut listed: Vec<&str> = senders.iter().copied().take(MAX_NAMES).collect();
        if senders.len() > MAX_NAMES {
            listed.push("and more");
        }
        let protocol = match protocol {
            Protocol::Tcp => "TCP",
            Protocol::Udp => "UDP",
        };
        warnings.push(format!(
            "{} cannot reach {name} at {address} over {protocol}. Check the firewalls at both ends, and --advertise on {name}.",
            listed.join(", ")
        ));
    }
    warnings
}
