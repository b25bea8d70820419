//! Region status (latency, leases, partition tolerance) and recovery from quorum loss.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use tollgate_admin_types::error::ApiError;
use tollgate_admin_types::regions::{BudgetAmount, LostNode, Recovery, RegionStatus, Released};
use tollgate_cluster::run::{Node, group_leader};
use tollgate_cluster::state::Proposal;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::quota_state::VALIDITY_MS;
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::quota_state::regions::{Phase, RegionCommand};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::{Amount, Unit};

use super::admin_request::AdminRequest;
use super::consensus::write_idempotent;
use super::params::{Parameter, Values};
use super::reply::{Json, JsonResult};

pub(super) const RECOVER_PATH: &str = "/v1/cluster/recover";
pub(super) const RECOVER_PARAMETERS: [Parameter; 1] =
    [Parameter::new("confirm", Values::Boolean, "Perform the recovery. Otherwise it is only previewed.")];
pub(super) const RELEASE_PARAMETERS: [Parameter; 1] =
    [Parameter { is_required: true, ..Parameter::new("region", Values::Text, "The region's name.") }];

/// Handles `/v1/regions`. Lists each region that has a node or a regional group.
pub(super) async fn list(AdminRequest { admin, .. }: AdminRequest) -> Json<Vec<RegionStatus>> {
    let node = &admin.gateway.member.node;
    let metrics = node.metrics();
    // The nodes that gossip currently sees as live.
    let seen = node.gossip().peers().borrow().clone();
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let groups = groups(node);
    let mut regions: BTreeMap<&str, BTreeSet<u64>> =
        groups.iter().map(|group| (&*group.region, BTreeSet::new())).collect();
    for (id, member) in metrics.membership_config.nodes() {
        regions.entry(&member.region).or_default().insert(*id);
    }

    let statuses = regions.iter().map(|(name, nodes)| {
        let voting = nodes.intersection(&voters).count();
        let nearest = nodes.iter().filter_map(|id| node.peers().round_trips().to(*id)).min();
        let own_groups = || groups.iter().filter(|group| group.region == *name);
        // The newest group is the current one.
        let group = own_groups().next_back();
        let grant_permit_ms =
            group.filter(|group| group.phase == Phase::Open).map(|group| group.until.since(clock::stamp()));
        RegionStatus {
            name: (*name).to_owned(),
            nodes: nodes.len(),
            seen: nodes.iter().filter(|id| seen.contains_key(id)).count(),
            voters: voting,
            leads: metrics.current_leader.is_some_and(|leader| nodes.contains(&leader)),
            // Milliseconds, rounded to one decimal.
            round_trip_ms: nearest.map(|time| (time.as_secs_f64() * 1e4).round() / 10.0),
            holds: leased(node, nodes, own_groups()),
            quota: group.map(|group| group.state().to_owned()),
            quota_voters: group.map(|group| group.voters.clone()),
            quota_leader: group
                .and_then(|group| group_leader(&seen, group.id))
                .map(|(_term, leader)| leader.node),
            advances: advances(node, group.into_iter().filter(|group| group.phase != Phase::Lost)),
            // A lost group may have spent its advances, so nobody else gets them until an operator releases them.
            withheld: advances(node, own_groups().filter(|group| group.phase == Phase::Lost)),
            // Without a majority of the voters, a region can serve until its group's grant permit (the time-limited
            // right to grant leases) expires. Without a group, it can serve until its nodes' leases expire.
            alone_s: (2 * voting <= voters.len()).then(|| grant_permit_ms.unwrap_or(VALIDITY_MS) / 1_000),
            // The other regions keep a majority without this one.
            may_be_lost: 2 * voting < voters.len(),
        }
    });
    Json(statuses.collect())
}

/// Runs [`recover_node`] on the cluster's runtime.
pub(super) async fn recover(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<Recovery> {
    let runtime = admin.gateway.member.runtime().clone();
    let task = runtime.spawn(async move { recover_node(&admin.gateway.member.node, uri.query()).await });
    task.await.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?
}

/// Previews the cost of recovering from quorum loss. Performs the recovery with `?confirm=true`.
pub(super) async fn recover_node(node: &Node, query: Option<&str>) -> JsonResult<Recovery> {
    let lost = node.lost_members().await.map_err(ApiError::conflict)?;
    let is_confirmed = query == Some("confirm=true");
    let nodes = lost.iter().map(|(id, one)| LostNode {
        id: *id,
        name: one.name.clone(),
        address: one.address.clone(),
        region: one.region.clone(),
    });

    // A regional group is lost if it loses half of its voters or more.
    let mut groups = groups(node);
    groups.retain(|group| {
        2 * group.voters.iter().filter(|voter| lost.contains_key(voter)).count() >= group.voters.len()
    });

    let recovery = Recovery {
        recovered: is_confirmed,
        lost_nodes: nodes.collect(),
        counted_as_spent: leased(node, &lost.keys().copied().collect(), groups.iter()),
        withheld: advances(node, groups.iter()),
        last_entry: node.metrics().last_log_index,
        last_entry_age_s: clock::stamp().since(node.replica().with_state(|state| state.quota().now()))
            / 1_000,
    };
    if is_confirmed {
        node.recover_without(&lost).await.map_err(ApiError::unavailable)?;
    }
    Ok(Json(recovery))
}

/// Releases the advances of a region's lost groups.
pub(super) async fn release(AdminRequest { admin, uri, .. }: AdminRequest) -> JsonResult<Released> {
    let member = &admin.gateway.member;
    let region = super::params::pairs(uri.query()).into_iter().find(|(name, _)| name == "region");
    let (_, region) = region.ok_or_else(|| ApiError::bad_request("expected ?region=NAME"))?;

    let mut lost = groups(&member.node);
    lost.retain(|group| group.region == region && group.phase == Phase::Lost);
    if lost.is_empty() {
        let message = format!(
            "nothing is withheld for region `{region}`: its regional group counts as lost only after 30 s without \
             contact and after a majority of the group's nodes are removed (tollgate node remove)"
        );
        return Err(ApiError::conflict(message));
    }

    let released = advances(&member.node, lost.iter());
    let commands = lost.iter().map(|group| RegionCommand::Release { group: group.id }.into()).collect();
    let proposal = Proposal::Quota { at: clock::stamp(), commands };
    write_idempotent(member, proposal).await.map_err(ApiError::unavailable)?;
    Ok(Json(Released { released }))
}

/// Names a region in a message. Nodes without `--region` have an empty name.
pub(super) fn describe_region(name: &str) -> String {
    if name.is_empty() { "the default region".to_owned() } else { format!("region {name}") }
}

/// A summary of a regional group.
struct GroupSummary {
    id: SessionId,
    region: String,
    phase: Phase,
    /// Whether the group has reported to the global quota state recently.
    is_active: bool,
    /// When the group's right to grant leases expires, unless it is renewed.
    until: Timestamp,
    voters: Vec<u64>,
    advances: Vec<(BudgetId, Amount)>,
}

impl GroupSummary {
    const fn state(&self) -> &'static str {
        match self.phase {
            Phase::Forming => "forming",
            Phase::Lost => "lost",
            Phase::Open | Phase::Closing if !self.is_active => "silent",
            Phase::Open => "open",
            Phase::Closing => "closing",
        }
    }
}

/// Returns the regional groups, oldest first.
fn groups(node: &Node) -> Vec<GroupSummary> {
    node.replica().with_state(|state| {
        let all = state.quota().groups().iter().map(|(id, group)| GroupSummary {
            id: *id,
            region: group.region.clone(),
            phase: group.phase,
            is_active: state.quota().is_active(*id),
            until: group.expires_at(),
            voters: group.voters.iter().map(|voter| voter.0).collect(),
            advances: group.advances().collect(),
        });
        all.collect()
    })
}

/// Sums the advances of these groups per budget.
fn advances<'a>(node: &Node, groups: impl Iterator<Item = &'a GroupSummary>) -> Vec<BudgetAmount> {
    let mut sums = BTreeMap::new();
    add(&mut sums, groups.flat_map(|group| group.advances.iter().copied()));
    budget_amounts(node, sums)
}

/// Sums the leases of these nodes and groups per budget. Reads one session at a time, so that log entries can be
/// applied in between.
fn leased<'a>(
    node: &Node,
    nodes: &BTreeSet<u64>,
    groups: impl Iterator<Item = &'a GroupSummary>,
) -> Vec<BudgetAmount> {
    let replica = node.replica();
    let sessions: Vec<_> = replica.with_state(|state| state.quota().sessions().collect());
    // A node's leases belong to its sessions. A group's belong to the session that has the group's id. Each tuple in
    // `sessions` starts with the session and its node.
    let node_sessions =
        sessions.into_iter().filter(|(_, owner, ..)| nodes.contains(&owner.0)).map(|(session, ..)| session);
    let mut sums = BTreeMap::new();
    for session in node_sessions.chain(groups.map(|group| group.id)) {
        replica.with_state(|state| add(&mut sums, state.quota().outstanding(session)));
    }
    budget_amounts(node, sums)
}

/// Adds amounts to the sums of their budgets.
fn add(sums: &mut BTreeMap<BudgetId, Amount>, more: impl Iterator<Item = (BudgetId, Amount)>) {
    for (budget, amount) in more.filter(|(_, amount)| *amount > 0) {
        let sum = sums.entry(budget).or_default();
        *sum = sum.saturating_add(amount);
    }
}

/// Adds each budget's name and the amount as text. Omits budgets that no longer exist.
fn budget_amounts(node: &Node, sums: BTreeMap<BudgetId, Amount>) -> Vec<BudgetAmount> {
    node.replica().with_state(|state| {
        let named = sums.into_iter().filter_map(|(id, amount)| {
            let budget = state.quota().budget_by_id(id)?;
            let text = if budget.unit == Unit::Cost { format_usd(amount) } else { amount.to_string() };
            Some(BudgetAmount { budget: budget.name.clone(), amount, text })
        });
        named.collect()
    })
}
