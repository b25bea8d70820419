//! Clients of the Raft simulator that rotate the cluster key and the certificate authority (CA), while nodes join,
//! expire and are removed. Two of them compete.
//!
//! A rotation has one *envelope* for each member: the new key, encrypted to that member's public key. Members must have
//! reported their public keys first, so the client also does that for them. No real keys are needed, because the state
//! machine only decides who gets a version and never decrypts one. Every key here is a label that names its operator.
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

/// Rotates until the run ends. `operator` is this client's number, with which it labels its keys.
pub(super) async fn run(world: World, operator: u8) {
    while world.is_open() {
        sleep(world.with_rng(|rng| rng.between(500, 6_000))).await;
        if rotate(&world, operator).await.is_none() {
            return;
        }
    }
}

/// Proposes the next version of the key, and checks that no other operator has succeeded with the same version.
async fn rotate(world: &World, operator: u8) -> Option<()> {
    // Read the current version and members from a random node, whose replica may be outdated.
    let running = world.all_running();
    if running.is_empty() {
        return Some(());
    }
    let (_, node) = &running[world.with_rng(|rng| rng.index(running.len()))];
    let replica = node.replica.clone();
    drop(running);
    let version = replica.with_state(|state| state.keys().version());
    let members: Vec<u64> = replica.with_state(|state| state.nodes().all().map(|(node, _)| node).collect());

    // Report public keys for the members that have none yet.
    for node in members.iter().copied() {
        if replica.with_state(|state| state.keys().holder(node).is_none()) {
            let keys = PublicKeys { certificate: [0; 32], envelope: [0; 32] };
            change(world, KeyChange::Report { node, holder: Holder { keys, version, is_wrapped: false } })
                .await?;
        }
    }

    let applied = change(world, labelled_rotation(operator, version + 1, &members)).await?;
    // A rotation that succeeds has no result. Any other is refused, for example because its version is taken.
    let is_accepted = applied == Applied::Nothing;
    if !is_accepted {
        return Some(());
    }
    let winner = world.with(|world| *world.truth.rotations.entry(version + 1).or_insert(operator));
    if winner != operator {
        world.fail(Violation::new("a version has one key", format!("version {} has two", version + 1)));
    }
    Some(())
}

/// A rotation of the key and the CA, in which every secret is the operator's number.
fn labelled_rotation(operator: u8, version: u32, members: &[u64]) -> KeyChange {
    let label = Ciphertext(vec![operator]);
    let rotation = Rotation {
        version,
        at: Timestamp(0),
        overlap: None,
        envelopes: members.iter().map(|node| (*node, label.clone())).collect(),
        earlier: label.clone(),
    };
    let authority = Authority { certificate: label.0.clone(), key: label.clone() };
    let authority = Some(NewAuthority { authority, link: label.0, join_token: [operator; 32] });
    KeyChange::Rotate { rotation, authority }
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
    // The key and the CA of one rotation have the same label.
    let authority = state.cluster().and_then(|cluster| cluster.secrets.authority.as_ref());
    if authority.map(|authority| &authority.key) != Some(&rotation.earlier) {
        return Err(Violation::new("a rotation is atomic", "the CA is from another rotation".to_owned()));
    }

    // Node IDs grow in the order of registration. A node that registered after the rotation got the key when it joined,
    // so only nodes older than the newest recipient need an envelope.
    let newest_recipient = rotation.envelopes.keys().max().copied().unwrap_or(0);
    for (node, _) in state.nodes().all() {
        if node < newest_recipient && !rotation.envelopes.contains_key(&node) {
            return Err(Violation::new("members have the key", format!("node {node} has no envelope")));
        }
    }
    Ok(())
}
