//! The actions of an operator and of the leader's controller: bootstrap the cluster, add nodes, and replace a node that
//! lost its disk. The replacement has a new id.
//!
//! The functions here return `None` if a step fails or the run has found a violation.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;

use openraft::async_runtime::watch::WatchReceiver;
use tollgate_cluster::raft::types::Member;
use tollgate_cluster::state::cluster::{Bootstrap, FORMAT, Secrets};
use tollgate_cluster::state::nodes::{FIRST_NODE, NodeRemoval, Registration};
use tollgate_cluster::state::{Applied, Proposal};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::outcome::Outcome;
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::window::{Period, Window};

use super::client::propose;
use super::machine::{provision, start};
use super::types::SimRaft;
use super::world::{World, sleep, with_timeout};
use crate::fixtures::{short_window, strict_budget};

/// The timeout of one attempt to change the membership.
const TIMEOUT_MS: u64 = 3_000;

/// Bootstraps a cluster with `voters` voters and two budgets: one for a lifetime, and one per second.
pub(super) async fn bootstrap(world: &World, voters: usize) -> Option<()> {
    provision(world, FIRST_NODE);
    start(world, FIRST_NODE).await;
    let first = member("first");
    let members = BTreeMap::from([(FIRST_NODE, first.clone())]);
    world.running(FIRST_NODE)?.raft.initialize(members).await.ok()?;
    // The cluster id is arbitrary. The desired number of `voters` has no effect, because this module sets the voters.
    let settings =
        Bootstrap { cluster: [7; 16], format: FORMAT, first, voters: 3, secrets: Secrets::default() };
    propose(world, |_| Proposal::Bootstrap(Box::new(settings.clone()))).await?;
    let mut ids = BTreeSet::from([FIRST_NODE]);
    while ids.len() < voters {
        ids.insert(join(world).await?);
    }
    change_voters(world, &ids).await?;
    set_budget(world, "ever", 4_000, Window::Lifetime).await?;
    set_budget(world, "by the second", 300, short_window(Period::Second)).await
}

/// Adds a learner with a new id and an empty disk.
async fn join(world: &World) -> Option<u64> {
    let number = world.with_rng(|rng| rng.below(u64::MAX));
    // A registration has a unique 16-byte id, so that a retry gets the same node id. Only its first half is random.
    let request = (u128::from(number) << 64 | 1).to_be_bytes();
    let registration = Registration { request, member: member("joined") };
    let (_, applied) = propose(world, |_| Proposal::Register(Box::new(registration.clone()))).await?;
    let Applied::Registered { node } = applied else { return None };
    provision(world, node);
    start(world, node).await;
    let wait_for_catch_up = false;
    on_leader(world, |raft| async move {
        raft.add_learner(node, member("joined"), wait_for_catch_up).await.is_ok()
    })
    .await?;
    Some(node)
}

/// Replaces a node that lost its disk: adds a new node, makes all remaining nodes voters, and removes the lost node
/// from the cluster's records.
pub(super) async fn replace(world: World, lost: u64) -> Option<()> {
    join(&world).await?;
    let voters = world.with(|world| {
        let members = world.machines.iter().filter(|(_, machine)| !machine.gone);
        members.map(|(id, _)| *id).collect::<BTreeSet<_>>()
    });
    change_voters(&world, &voters).await?;
    propose(&world, |at| Proposal::Forget(NodeRemoval { node: lost, at })).await?;
    world.with(|world| world.stats.replaced += 1);
    Some(())
}

/// Makes exactly these nodes the voters.
async fn change_voters(world: &World, voters: &BTreeSet<u64>) -> Option<()> {
    let keep_removed_as_learners = false;
    on_leader(world, |raft| {
        let voters = voters.clone();
        async move { raft.change_membership(voters, keep_removed_as_learners).await.is_ok() }
    })
    .await
}

/// Runs `action` on a node that considers itself the leader, and retries until `action` returns `true` in time.
async fn on_leader<F: Future<Output = bool> + Send>(
    world: &World,
    action: impl Fn(SimRaft) -> F,
) -> Option<()> {
    while !world.has_failed() {
        let leading = world.all_running().into_iter().find_map(|(id, running)| {
            let leader = running.raft.metrics().borrow_watched().current_leader;
            (leader == Some(id)).then_some(running.raft)
        });
        if let Some(raft) = leading
            && with_timeout(TIMEOUT_MS, action(raft)).await == Some(true)
        {
            return Some(());
        }
        sleep(100).await;
    }
    None
}

/// Creates a strict budget, and records its limit in the ground truth that spend is checked against.
async fn set_budget(world: &World, name: &str, limit: Amount, window: Window) -> Option<()> {
    let budget = strict_budget(name, limit, window);
    let commands = || vec![Command::SetBudget(Box::new(budget.clone()))];
    let (_, applied) = propose(world, |at| Proposal::Quota { at, commands: commands() }).await?;
    let Applied::Quota(outcomes) = applied else { return None };
    let Some(Outcome::BudgetSet { budget }) = outcomes.first() else { return None };
    world.with(|world| _ = world.truth.limits.insert(*budget, limit));
    Some(())
}

fn member(name: &str) -> Member {
    Member { name: name.to_owned(), address: format!("{name}:7000"), ..Member::default() }
}
