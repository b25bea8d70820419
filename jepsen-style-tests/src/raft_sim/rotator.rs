//! Simulated operators who rotate the cluster key and the CA while nodes join, expire and are removed. They also make
//! the nodes' reports. The keys are only labels: the state machine decides who gets a version, and never reads one.
//!
//! The functions that return an `Option` return `None` once the run has found a violation.

use tollgate_cluster::state::ciphertext::Ciphertext;
use tollgate_cluster::state::cluster::Authority;
use tollgate_cluster::state::keys::{Holder, KeyChange, NewAuthority, PublicKeys, Rotation};
use tollgate_cluster::state::{Applied, Proposal, State};
use tollgate_ratelimit::time::Timestamp;

use super::client::propose;
use super::world::{World, sleep};
use crate::properties::Violation;

/// Rotates until the run ends. `operator` tells this one's keys from those of a competitor.
pub(super) async fn run(world: World, operator: u8) {
    while world.is_open() {
        sleep(world.with_rng(|rng| rng.between(500, 6_000))).await;
        if rotate(&world, operator).await.is_none() {
            return;
        }
    }
}

async fn rotate(world: &World, operator: u8) -> Option<()> {
    // Any node may be asked, and its replica may be outdated.
    let running = world.all_running();
    if running.is_empty() {
        return Some(());
    }
    let (_, node) = &running[world.with_rng(|rng| rng.index(running.len()))];
    let replica = node.replica.clone();
    drop(running);
    let version = replica.with_state(|state| state.keys().version());
    let members: Vec<u64> = replica.with_state(|state| state.nodes().all().map(|(node, _)| node).collect());

    for node in members.iter().copied() {
        if replica.with_state(|state| state.keys().holder(node).is_none()) {
            let keys = PublicKeys { certificate: [0; 32], envelope: [0; 32] };
            change(world, KeyChange::Report { node, holder: Holder { keys, version, is_wrapped: false } })
                .await?;
        }
    }

    let label = Ciphertext(vec![operator]);
    let rotation = Rotation {
        version: version + 1,
        at: Timestamp(0),
        overlap: None,
        envelopes: members.iter().map(|node| (*node, label.clone())).collect(),
        earlier: label.clone(),
    };
    let authority = Authority { certificate: label.0.clone(), key: label.clone() };
    let authority = Some(NewAuthority { authority, link: label.0, join_token: [operator; 32] });
    if change(world, KeyChange::Rotate { rotation, authority }).await? != Applied::Nothing {
        return Some(());
    }
    let winner = world.with(|world| *world.truth.rotations.entry(version + 1).or_insert(operator));
    if winner != operator {
        world.fail(Violation::new("a version has one key", format!("version {} has two", version + 1)));
    }
    Some(())
}

async fn change(world: &World, change: KeyChange) -> Option<Applied> {
    let (_, applied) = propose(world, |_| Proposal::Keys(Box::new(change.clone()))).await?;
    Some(applied)
}

/// Checks at the end that no rotation is lost, and that every node that can return has the newest key.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violation> {
    let acknowledged = world.with(|world| world.truth.rotations.keys().max().copied()).unwrap_or(0);
    if state.keys().version() < acknowledged {
        return Err(Violation::new("rotations are kept", format!("version {acknowledged} is missing")));
    }
    let Some(rotation) = state.keys().latest() else { return Ok(()) };
    let certificate = state.cluster().and_then(|cluster| cluster.secrets.authority.as_ref());
    if certificate.map(|authority| &authority.key) != Some(&rotation.earlier) {
        return Err(Violation::new("a rotation is atomic", "the CA is from another rotation".to_owned()));
    }

    // A node's ID is the index of its registration. One that has registered later got the key when it joined.
    let newest_recipient = rotation.envelopes.keys().max().copied().unwrap_or(0);
    match state
        .nodes()
        .all()
        .find(|(node, _)| *node < newest_recipient && !rotation.envelopes.contains_key(node))
    {
        Some((node, _)) => {
            Err(Violation::new("members have the key", format!("node {node} has no envelope")))
        }
        None => Ok(()),
    }
}
