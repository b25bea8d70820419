//! Regions: how far each is, what it holds, whether it could go on alone; and going on when the majority is lost.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use serde_json::{Value, json};
use tollgate_cluster::run::Node;
use tollgate_cluster::state::Proposal;
use tollgate_cluster::wallet::clock;
use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::ledger::command::SessionId;
use tollgate_ratelimit::ledger::regions::{Phase, RegionCommand};
use tollgate_ratelimit::money::format_usd;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::{Amount, Unit};
use tollgate_ratelimit::wallet::Settings;

use super::Answer;
use super::answers::{problem, value};
use super::nodes::{CATCH_UP, on};
use crate::member::Member;

pub(super) const RECOVER: &str = "/v1/cluster/recover";

/// Answers `/v1/regions`.
pub(super) fn list(node: &Node) -> Answer {
    let (metrics, seen) = (node.metrics(), node.gossip().peers().borrow().clone());
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let groups = groups(node);
    let mut regions: BTreeMap<&str, BTreeSet<u64>> =
        groups.iter().map(|group| (&*group.region, BTreeSet::new())).collect();
    for (id, member) in metrics.membership_config.nodes() {
        regions.entry(&member.region).or_default().insert(*id);
    }
    let shown = regions.iter().map(|(name, nodes)| {
        let voting = nodes.intersection(&voters).count();
        let nearest = nodes.iter().filter_map(|id| node.peers().distances().to(*id)).min();
        let group = groups.iter().rfind(|group| group.region == *name);
        let mandate_ms = group.filter(|group| group.phase == Phase::Open).map(|group| group.until.since(clock::stamp()));
        json!({
            "name": name,
            "nodes": nodes.len(),
            "seen": nodes.iter().filter(|id| seen.contains_key(id)).count(),
            "voters": voting,
            "leads": metrics.current_leader.is_some_and(|leader| nodes.contains(&leader)),
            "round_trip_ms": nearest.map(|time| (time.as_secs_f64() * 1e4).round() / 10.0),
            "holds": held(node, nodes, groups.iter().filter(|group| group.region == *name)),
            "quota": group.map(Summary::state),
            "quota_voters": group.map(|group| &group.voters),
            "advances": advances(node, group.into_iter().filter(|group| group.phase != Phase::Lost)),
            "withheld": advances(node, groups.iter().filter(|group| group.region == *name && group.phase == Phase::Lost)),
            // Without a majority of its own, for as long as its mandate or its nodes' leases are valid.
            "alone_s": (2 * voting <= voters.len()).then(|| mandate_ms.unwrap_or(Settings::default().validity_ms) / 1_000),
            "may_be_lost": 2 * voting < voters.len(),
        })
    });
    value(StatusCode::OK, &json!(shown.collect::<Vec<_>>()))
}

/// Tells what going on without the majority costs, and does it with `?confirm=true`.
pub(super) async fn recover(node: &Node, query: Option<&str>) -> Answer {
    let lost = match node.lost_members().await {
        Ok(lost) => lost,
        Err(why) => return problem(StatusCode::CONFLICT, &why),
    };
    let is_confirmed = query == Some("confirm=true");
    let nodes = lost
        .iter()
        .map(|(id, one)| json!({"id": id, "name": one.name, "address": one.address, "region": one.region}));
    let mut groups = groups(node);
    groups.retain(|group| {
        2 * group.voters.iter().filter(|voter| lost.contains_key(voter)).count() >= group.voters.len()
    });
    let told = json!({
           "recovered": is_confirmed,
           "lost_nodes": nodes.collect::<Vec<_>>(),
           "counted_as_spent": held(node, &lost.keys().copied().collect(), groups.iter()),
    "withheld": advances(node, groups.iter()),
           "last_entry": node.metrics().last_log_index,
           "last_entry_age_s": clock::stamp().since(node.replica().look(|state| state.quota().now())) / 1_000,
       });
    if is_confirmed && let Err(why) = node.go_on_without(&lost).await {
        return problem(StatusCode::SERVICE_UNAVAILABLE, &why);
    }
    value(StatusCode::OK, &told)
}

/// Frees the advances of a region's lost groups.
pub(super) async fn release(member: &Member, query: Option<&str>) -> Answer {
    let mut asked = super::question::pairs(query).into_iter();
    let Some((_, region)) = asked.find(|(name, _)| name == "region") else {
        return problem(StatusCode::BAD_REQUEST, "expected ?region=NAME");
    };
    let mut lost = groups(&member.node);
    lost.retain(|group| group.region == region && group.phase == Phase::Lost);
    if lost.is_empty() {
        let why = format!(
            "nothing is withheld for a region `{region}`: its quota counts as lost once it has been silent for half a minute, and \
             most nodes that kept it are forgotten (tollgate node forget)"
        );
        return problem(StatusCode::CONFLICT, &why);
    }
    let (freed, forward) = (advances(&member.node, lost.iter()), member.node.forward().clone());
    let commands = lost.iter().map(|group| RegionCommand::Release { group: group.id }.into()).collect();
    match on(member, async move {
        forward.write_again(Proposal::Quota { at: clock::stamp(), commands }, CATCH_UP).await
    })
    .await
    {
        Ok(_) => value(StatusCode::OK, &json!({"released": freed})),
        Err(why) => problem(StatusCode::SERVICE_UNAVAILABLE, &why),
    }
}

/// What is shown of a group.
struct Summary {
    id: SessionId,
    region: String,
    phase: Phase,
    speaks: bool,
    until: Timestamp,
    voters: Vec<u64>,
    advances: Vec<(BudgetId, Amount)>,
}

impl Summary {
    const fn state(&self) -> &'static str {
        match self.phase {
            Phase::Forming => "forming",
            Phase::Lost => "lost",
            Phase::Open | Phase::Closing if !self.speaks => "silent",
            Phase::Open => "open",
            Phase::Closing => "closing",
        }
    }
}

/// The oldest first.
fn groups(node: &Node) -> Vec<Summary> {
    node.replica().look(|state| {
        let all = state.quota().groups().iter().map(|(id, group)| Summary {
            id: *id,
            region: group.region.clone(),
            phase: group.phase,
            speaks: state.quota().speaks(*id),
            until: group.ends(),
            voters: group.voters.iter().map(|voter| voter.0).collect(),
            advances: group.advances().collect(),
        });
        all.collect()
    })
}

fn advances<'a>(node: &Node, groups: impl Iterator<Item = &'a Summary>) -> Vec<Value> {
    let mut sums = BTreeMap::new();
    add(&mut sums, groups.flat_map(|group| group.advances.iter().copied()));
    named(node, sums)
}

/// What these nodes and groups hold of each budget. One session at a time, so that entries are applied in between.
fn held<'a>(node: &Node, nodes: &BTreeSet<u64>, groups: impl Iterator<Item = &'a Summary>) -> Vec<Value> {
    let replica = node.replica();
    let sessions: Vec<_> = replica.look(|state| state.quota().sessions().collect());
    let of_nodes =
        sessions.into_iter().filter(|(_, of, ..)| nodes.contains(&of.0)).map(|(session, ..)| session);
    let mut sums = BTreeMap::new();
    for session in of_nodes.chain(groups.map(|group| group.id)) {
        replica.look(|state| add(&mut sums, state.quota().outstanding(session)));
    }
    named(node, sums)
}

fn add(sums: &mut BTreeMap<BudgetId, Amount>, more: impl Iterator<Item = (BudgetId, Amount)>) {
    for (budget, amount) in more.filter(|(_, amount)| *amount > 0) {
        let sum = sums.entry(budget).or_default();
        *sum = sum.saturating_add(amount);
    }
}

fn named(node: &Node, sums: BTreeMap<BudgetId, Amount>) -> Vec<Value> {
    node.replica().look(|state| {
        let named = sums.into_iter().filter_map(|(id, amount)| {
            let budget = state.quota().numbered(id)?;
            let text = if budget.unit == Unit::Cost { format_usd(amount) } else { amount.to_string() };
            Some(json!({"budget": budget.name, "amount": amount, "text": text}))
        });
        named.collect()
    })
}
