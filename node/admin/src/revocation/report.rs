//! Says which nodes reject a revoked key, and how long the others may accept it.

use std::collections::BTreeMap;

use tollgate_admin_types::revocation::{RevocationReport, UnconfirmedNode, UnconfirmedRegion};
use tollgate_runtime::clock;

use super::LocalRevocation;
use super::peers::{ConfirmError, Peer};
use crate::regions::describe_region;

/// A node, with `Ok` if it has confirmed that it rejects the key, and otherwise the reason.
pub(super) type NodeResult = (Peer, Result<(), ConfirmError>);

/// Reports a committed deletion. `leases_end_ms` returns when a partitioned region runs out of leases.
pub(super) fn committed(results: Vec<NodeResult>, leases_end_ms: impl Fn(&str) -> u64) -> RevocationReport {
    RevocationReport { committed: true, ..build(results, |region| Some(leases_end_ms(region))) }
}

/// Reports a revocation that only the reachable nodes know of, because the leader could not commit it. It has no time
/// by which the other nodes stop accepting the key.
pub(super) fn local(results: Vec<NodeResult>) -> RevocationReport {
    build(results, |_| None)
}

fn build(results: Vec<NodeResult>, leases_end_ms: impl Fn(&str) -> Option<u64>) -> RevocationReport {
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
    RevocationReport { committed: false, confirmed, unconfirmed: unconfirmed.collect() }
}

/// Whether any node rejects the key.
pub(super) fn has_effect(report: &RevocationReport) -> bool {
    !report.confirmed.is_empty()
}

/// Says what a local revocation has and has not done, one statement per line.
pub(super) fn describe_local(
    report: &RevocationReport,
    LocalRevocation { key, .. }: &LocalRevocation,
) -> String {
    let cause = "the cluster leader is unreachable, so the deletion is not committed";
    let unconfirmed = report.unconfirmed.iter().map(|region| region.message.clone());
    let lines: Vec<String> = if has_effect(report) {
        let next = "The deletion is committed automatically when the leader is reachable again.";
        let done = format!("These nodes reject the key: {}.", report.confirmed.join(", "));
        let summary = format!("{key} is only partly revoked: {cause}.");
        [summary, done].into_iter().chain(unconfirmed).chain([next.to_owned()]).collect()
    } else {
        let summary = format!("no node has confirmed the revocation of {key}, and {cause}.");
        std::iter::once(summary).chain(unconfirmed).collect()
    };
    lines.join("\n")
}

/// Names all nodes, but gives only the first reason, because they usually have the same one.
fn describe_unconfirmed(region: &str, nodes: &[UnconfirmedNode], leases_end_ms: Option<u64>) -> String {
    let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    let reason = nodes.first().map_or_default(|node| format!("{}: {}", node.name, node.reason));
    let risk = match leases_end_ms {
        Some(end_ms) => format!(
            "A partitioned node may accept the key until {} for requests under a strict budget, and until it \
             reconnects for other requests. To revoke the key there, run `tollgate key revoke` on such a node.",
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
        let report = committed(results.into(), |_| 60_000);
        assert_eq!(report.confirmed, ["n1", "n3"]);
        let [us] = &report.unconfirmed[..] else { panic!("{report:?}") };
        assert_eq!(json!(us.nodes[1]), json!({"id": 4, "name": "n4", "reason": "slow"}));
        assert!(us.message.starts_with("Not confirmed in region us: n2, n4 (n2: down)."), "{us:?}");
        assert!(us.message.contains("until 1970-01-01T00:01:00Z"), "{us:?}");
    }
}
