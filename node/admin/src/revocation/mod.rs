//! Key revocation across nodes: confirms a committed deletion, and revokes a key without the cluster leader.
//!
//! ```text
//! key delete ─┬─ leader reachable ──▶ commit ─▶ ask every node whether it serves the new revision ─▶ 200
//!             └─ leader unreachable ─▶ add to the local list of every reachable node ──────────────▶ 503
//!                                        └─ local_revocations: spread the list, commit it later, then drop it
//! ```
//!
//! A local revocation has an error status, so that no client mistakes it for a complete one.

pub mod peers;

mod report;

use std::time::Duration;

use futures_util::future::join_all;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::revocation::RevocationReport;
use tollgate_config::revocation::{Revocation, RevocationRequest};
use tollgate_ratelimit::quota_state::VALIDITY_MS;
use tollgate_runtime::clock;

use self::peers::{ConfirmError, Peer};
use self::report::NodeResult;
use super::Admin;

/// How long a node that sees a partition still tries to reach the leader, before it revokes a key locally.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// A key to revoke if the leader is unreachable.
pub(super) struct LocalRevocation {
    /// The key, as `namespace/consumer/key`.
    pub(super) key: String,
    pub(super) revocation: Revocation,
}

/// Whether this node sees a partition, and a short attempt to reach the leader fails too.
pub(super) async fn is_partitioned(admin: &Admin) -> bool {
    admin.gateway.member.partition_reason().is_some() && admin.store.catch_up(LEADER_TIMEOUT).await.is_err()
}

/// Reports which nodes serve `revision`, in which a key was deleted.
pub(super) async fn confirm(admin: &Admin, revision: u64) -> RevocationReport {
    let own = peers::wait_for_revision(&admin.gateway.config, revision);
    let results = ask_all(admin, &RevocationRequest::Confirm(revision), own).await;
    // When the nodes of a partitioned region run out of leases, and so stop serving the key under strict budgets. A
    // regional group renews leases until its grant permit ends. A lost group may only be partitioned, so it counts too.
    let leases_end_ms = |region: &str| {
        admin.gateway.member.node.replica().with_state(|state| {
            let groups = state.quota().groups().values().filter(|group| group.region == region);
            // A pair renews nothing beyond its nodes' own deadlines, unless it still has the permit of a larger group.
            let now_ms = clock::unix_ms();
            let renewing =
                groups.filter(|group| !group.is_pair() || group.expires_at().0 > now_ms + 2 * VALIDITY_MS);
            let renewed_until = renewing.map(|group| group.expires_at().0).fold(now_ms, u64::max);
            // The message shows whole seconds, and must not name an earlier time.
            (renewed_until + VALIDITY_MS).next_multiple_of(1_000)
        })
    };
    report::committed(results, leases_end_ms)
}

/// Revokes a key on this node and on all nodes that it can reach. Returns the response, which is always a 503.
pub(super) async fn revoke_locally(admin: &Admin, local: &LocalRevocation) -> ApiError {
    let own = peers::revoke(&admin.gateway.config, std::slice::from_ref(&local.revocation));
    let results = ask_all(admin, &RevocationRequest::Add(local.revocation.clone()), own).await;
    let report = report::local(results);
    let message = report::describe_local(&report, local);
    tracing::warn!(by = %local.revocation.by, "{}", message.replace('\n', " "));
    let error = ApiError::unavailable(message);
    if report::has_effect(&report) { error.with_revocation(report) } else { error }
}

/// Sends `request` to all other nodes at once, so that unreachable nodes do not delay the rest. `own` is this node's
/// result.
async fn ask_all(
    admin: &Admin,
    request: &RevocationRequest,
    own: Result<(), ConfirmError>,
) -> Vec<NodeResult> {
    let member = &admin.gateway.member;
    let others = peers::others(member);
    let calls: Vec<_> = others.iter().map(|peer| peers::ask::<()>(member, peer, request.clone())).collect();
    let responses = join_all(calls).await;
    let this_node = Peer { id: member.node.id(), member: member.node.member().clone() };
    let mut results: Vec<NodeResult> = others.into_iter().zip(responses).chain([(this_node, own)]).collect();
    results.sort_by_key(|(peer, _)| peer.id);
    results
}
