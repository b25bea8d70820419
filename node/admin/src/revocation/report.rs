//! Says which nodes reject a revoked key, and how long the others may accept it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use tollgate_runtime::clock;

use super::LocalRevocation;
use super::peers::{ConfirmError, Peer};
use crate::regions::describe_region;

/// A node, and why it has not confirmed.
pub(super) type NodeResult = (Peer, Result<(), ConfirmError>);

/// How far the revocation of a key has spread.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RevocationReport {
    /// Whether the cluster has committed the deletion. If not, only the confirmed nodes are known to reject the key.
    committed: bool,
    /// The names of the nodes that reject the key.
    confirmed: Vec<String>,
    /// The regions with nodes that may still accept the key.
    unconfirmed: Vec<UnconfirmedRegion>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct UnconfirmedRegion {
    region: String,
    nodes: Vec<UnconfirmedNode>,
    /// When the nodes run out of leases if they stay partitioned, in Unix milliseconds. From then on they refuse
    /// requests under a strict budget, but not others. Null if the deletion is not committed.
    leases_end_ms: Option<u64>,
    /// The same in readable form.
    message: String,
}

#[derive(Debug, Serialize, JsonSchema)]
struct UnconfirmedNode {
    id: u64,
    name: String,
    reason: String,
}

impl RevocationReport {
    /// Reports a committed deletion. `leases_end_ms` returns when a partitioned region runs out of leases.
    pub(super) fn committed(results: Vec<NodeResult>, leases_end_ms: impl Fn(&str) -> u64) -> Self {
        Self { committed: true, ..Self::new(results, |region| Some(leases_end_ms(region))) }
    }

    /// Reports a local revocation.
    pub(super) fn local(results: Vec<NodeResult>) -> Self {
        Self::new(results, |_| None)
    }

    fn new(results: Vec<NodeResult>, leases_end_ms: impl Fn(&str) -> Option<u64>) -> Self {
        let mut confirmed = Vec::new();
        let mut regions: BTreeMap<String, Vec<UnconfirmedNode>> = BTreeMap::new();
        for (Peer { id, member }, result) in results {
            match result {
                Ok(()) => confirmed.push(member.name),
                Err(reason) => {
                    regions.entry(member.region).or_default().push(UnconfirmedNode {
                        id,
                        name: member.name,
                        reason: reason.to_string(),
                    });
                }
            }
        }
        let unconfirmed = regions.into_iter().map(|(region, nodes)| {
            let leases_end_ms = leases_end_ms(&region);
            let message = describe_unconfirmed(&region, &nodes, leases_end_ms);
            UnconfirmedRegion { region, nodes, leases_end_ms, message }
        });
        Self { committed: false, confirmed, unconfirmed: unconfirmed.collect() }
    }

    /// Whether any node rejects the key.
    pub(super) fn has_effect(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// Says what a local revocation has and has not done, one statement per line.
    pub(super) fn describe_local(&self, LocalRevocation { key, .. }: &LocalRevocation) -> String {
        let cause = "the cluster leader is unreachable, so the deletion is not committed";
        let unconfirmed = self.unconfirmed.iter().map(|region| region.message.clone());
        let lines: Vec<String> = if self.has_effect() {
            let next = "The deletion is committed automatically when the leader is reachable again.";
            let done = format!("These nodes reject the key: {}.", self.confirmed.join(", "));
            let summary = format!("{key} is only partly revoked: {cause}.");
            [summary, done].into_iter().chain(unconfirmed).chain([next.to_owned()]).collect()
        } else {
            let summary = format!("no node has confirmed the revocation of {key}, and {cause}.");
            std::iter::once(summary).chain(unconfirmed).collect()
        };
        lines.join("\n")
    }
}

/// Names all nodes, but gives only the first reason, because they usually have the same one.
fn describe_unconfirmed(region: &str, nodes: &[UnconfirmedNode], leases_end_ms: Option<u64>) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let reason = nodes.first().map(|node| format!("{}: {}", node.name, node.reason)).unwrap_or_default();
    let risk = match leases_end_ms {
        Some(end_ms) => format!(
            "A partitioned node may accept the key until {} for requests under a strict budget, and until it \
             reconnects for other requests. To revoke the key there, run `tollgate key delete` on such a node.",
            clock::format_time(end_ms)
        ),
        None => "These nodes may accept the key until the deletion reaches them.".to_owned(),
    };
    format!("Not confirmed in {}: {} ({reason}). {risk}", describe_region(region), names.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tollgate_cluster::state::nodes::Member;

    use super::*;

    #[test]
    fn unconfirmed_nodes_are_grouped_by_region() {
        let nodes = [(1, "eu", Ok(())), (2, "us", Err("down")), (3, "us", Ok(())), (4, "us", Err("slow"))];
        let results = nodes.map(|(id, region, result)| {
            let member = Member { name: format!("n{id}"), region: region.to_owned(), ..Member::default() };
            (
                Peer { id, member },
                result.map_err(|message| ConfirmError::Remote { message: message.to_owned() }),
            )
        });
        let report = RevocationReport::committed(results.into(), |_| 60_000);
        assert_eq!(report.confirmed, ["n1", "n3"]);
        let [us] = &report.unconfirmed[..] else { panic!("{report:?}") };
        assert_eq!(json!(us.nodes[1]), json!({"id": 4, "name": "n4", "reason": "slow"}));
        assert!(us.message.starts_with("Not confirmed in region us: n2, n4 (n2: down)."), "{us:?}");
        assert!(us.message.contains("until 1970-01-01T00:01:00Z"), "{us:?}");
    }
}
