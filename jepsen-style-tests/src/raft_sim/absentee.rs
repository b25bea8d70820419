//! A client of the Raft simulator that plays a node which keeps leaving the cluster and coming back.
//!
//! In each cycle the node starts a *run* (one life of its process), may stop cleanly, and *expires*: it is removed for
//! having been absent too long. The client also plays the leader, which records the absence and writes off the node's
//! leases. While the node is away, an *erasure* (the pseudonymization of a person) is recorded, which the node must be
//! able to learn of later.
//!
//! Every step is retried until it is acknowledged, so the log also has late duplicates. A duplicate that names an
//! earlier run must not remove the node again.
//!
//! The functions that return an `Option` return `None` once the simulation has found a violation.

use std::collections::BTreeMap;

use tollgate_cluster::raft::types::Member;
use tollgate_cluster::state::erasures::Erasure;
use tollgate_cluster::state::file_versions::{Digest, FilesLoaded, Standing};
use tollgate_cluster::state::history::Record;
use tollgate_cluster::state::nodes::{NodeStart, Registration};
use tollgate_cluster::state::presence::{PresenceChange, Run};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};
use tollgate_ratelimit::quota_state::command::{Command, NodeId};

use super::client::propose;
use super::world::{World, sleep};
use crate::properties::Violation;

/// Identifies the node's first registration. No other client uses this value or those that follow it.
const REGISTRATION: u128 = u128::from_be_bytes([0xAB; 16]);
const PROPERTY: &str = "a node that has returned stays a member";

/// The outcome of announcing a run.
enum Start {
    Recorded,
    /// The cluster key was rotated while the node was expired.
    MustJoinAgain,
}

/// Goes away and comes back until the simulation ends. The node is running at the end.
pub(super) async fn run(world: World) {
    let mut registration = REGISTRATION;
    let Some(mut node) = register(&world, registration).await else { return };
    for incarnation in 1.. {
        // If the cluster refuses the start, register under a new node ID and try again.
        let run = loop {
            let run = Run { node, incarnation };
            match start(&world, run).await {
                Some(Start::Recorded) => break run,
                Some(Start::MustJoinAgain) => registration += 1,
                None => return,
            }
            let Some(new_node) = register(&world, registration).await else { return };
            node = new_node;
        };
        sleep(world.with_rng(|rng| rng.delay_ms(1_000))).await;
        if !world.is_open() || go_away(&world, run).await.is_none() {
            return;
        }
    }
}

/// Registers the node under the unique ID `request`, and returns its node ID.
async fn register(world: &World, request: u128) -> Option<u64> {
    let registration = Registration { request: request.to_be_bytes(), member: member() };
    let (_, applied) = propose(world, |_| Proposal::Register(Box::new(registration.clone()))).await?;
    let Applied::Registered { node } = applied else {
        world.fail(Violation::new(PROPERTY, format!("the registration got {applied:?}")));
        return None;
    };
    Some(node)
}

/// Announces a run, which readmits the node if it has expired.
async fn start(world: &World, run: Run) -> Option<Start> {
    let start = NodeStart { node: run.node, incarnation: run.incarnation, member: member() };
    let (_, applied) = propose(world, |_| Proposal::RecordStart(Box::new(start.clone()))).await?;
    // Only a node that has run, and then expired, can have been left out of a rotation.
    let has_run = world.with(|world| world.truth.absentee).is_some_and(|earlier| earlier.node == run.node);
    if has_run && matches!(applied, Applied::Refused(Refused::ForgottenNode { .. })) {
        return Some(Start::MustJoinAgain);
    }
    if applied != Applied::StartRecorded {
        world.fail(Violation::new(PROPERTY, format!("the start of {run:?} got {applied:?}")));
        return None;
    }
    // Each run loads a new version of the configuration files, which its incarnation identifies.
    let loaded = FilesLoaded { node: run.node, digest: Some(files_of(run)), is_applied: true };
    propose(world, |_| Proposal::FilesLoaded(loaded)).await?;
    world.with(|world| world.truth.absentee = Some(run));
    Some(Start::Recorded)
}

/// Lets the node expire. In half of the cases, the leader then readmits it before it starts again.
async fn go_away(world: &World, run: Run) -> Option<()> {
    let node = run.node;
    if world.with_rng(|rng| rng.chance(1, 2)) {
        change_presence(world, PresenceChange::Stopped(run)).await?;
    }
    let absent_ms = world.with_rng(|rng| rng.between(1, 60_000));
    change_presence(world, PresenceChange::Absences(BTreeMap::from([(node, absent_ms)]))).await?;
    change_presence(world, PresenceChange::Expire(run)).await?;
    propose(world, |at| Proposal::Quota { at, commands: vec![Command::WriteOff { node: NodeId(node) }] })
        .await?;
    world.with(|world| world.stats.absences += 1);

    // The erasure's time only serves to identify it.
    let erasure = Erasure { at_ms: run.incarnation, ..Erasure::default() };
    propose(world, |_| Proposal::Record(Record::Erasure(erasure.clone()))).await?;

    if world.with_rng(|rng| rng.chance(1, 2)) {
        change_presence(world, PresenceChange::Return { node }).await?;
    }
    Some(())
}

async fn change_presence(world: &World, change: PresenceChange) -> Option<()> {
    propose(world, |_| Proposal::Presence(change.clone())).await.map(drop)
}

const fn files_of(run: Run) -> Digest {
    Digest { text: run.incarnation, content: run.incarnation }
}

fn member() -> Member {
    Member { name: "absentee".to_owned(), address: "absentee:7000".to_owned(), ..Member::default() }
}

/// Checks at the end that the node is a running member, and can learn of every erasure that it has missed.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violation> {
    let Some(run) = world.with(|world| world.truth.absentee) else { return Ok(()) };
    let nodes = state.nodes();
    let is_member = nodes.node(run.node).is_some_and(|node| node.incarnation == run.incarnation);
    if !is_member || nodes.is_stopped(run.node) || nodes.is_expired(run.node) {
        return Err(Violation::new(PROPERTY, format!("{run:?} is running, but the nodes are {nodes:?}")));
    }

    // The cluster must remember the latest run's files: to a node that it has never seen, they must not look new.
    let unknown_node = u64::MAX;
    let standing = state.file_versions().standing(unknown_node, files_of(run));
    if !matches!(standing, Standing::Newest | Standing::Superseded) {
        return Err(Violation::new(
            "versions of files are kept",
            format!("those of {run:?} are {standing:?}"),
        ));
    }

    let erasures = state.history().erasures.after(0);
    for incarnation in 1..run.incarnation {
        if !erasures.iter().any(|erasure| erasure.at_ms == incarnation) {
            let detail = format!("the erasure after run {incarnation} is missing");
            return Err(Violation::new("erasures are kept", detail));
        }
    }
    Ok(())
}
