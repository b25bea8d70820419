//! Clients that edit a shared resource with compare-and-swap and perform linearizable reads. The resource is a counter
//! that each edit increments, so a lost or duplicated edit produces a wrong value.

use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use tollgate_cluster::state::resources::{Edit, Expected, Manifest, ResourceKey};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};

use super::client::propose;
use super::world::{RunningNode, World, now_ms, sleep, with_timeout};
use crate::properties::Violation;
use crate::real::history::{LimitChange, Read, ReadKind};
use crate::real::properties::linearizability;

const TIMEOUT_MS: u64 = 1_000;

/// Edits the named resource until the run ends.
pub(super) async fn run(world: World, name: &'static str) {
    let key = key(name);
    while world.is_open() {
        let idle_ms = world.with_rng(|rng| rng.delay_ms(150));
        sleep(idle_ms).await;
        let Some(running) = linearizable_read(&world).await else { continue };
        let (expects, count) = running.replica.with_state(|state| read_counter(state, &key));
        let edit = Edit { key: key.clone(), expects, manifest: Some(counter_manifest(count + 1)) };
        let from_ms = now_ms();
        let Some((index, applied)) = propose(&world, |_| Proposal::Edit(vec![edit.clone()])).await else {
            return;
        };
        if applied == (Applied::ResourcesEdited { revision: index }) {
            world.check(world.with(|world| {
                world.stats.edits += 1;
                let change =
                    LimitChange { from_ms, until_ms: now_ms(), limit: count + 1, revision: Some(index) };
                world.history.changes.push(change);
                world.truth.edit(name, count + 1)
            }));
            continue;
        }
        // Another editor won, or this edit was applied and its response was lost.
        if !matches!(applied, Applied::Refused(Refused::Conflict { .. })) {
            world.fail(Violation::new("an edit succeeds or conflicts", format!("{edit:?}: {applied:?}")));
        }
    }
}

/// Performs a linearizable read. Returns the leader, whose state must include every acknowledged entry.
pub(super) async fn linearizable_read(world: &World) -> Option<RunningNode> {
    let up = world.all_running();
    let (_, running) = up.get(world.with_rng(|rng| rng.index(up.len())))?.clone();
    let from_ms = now_ms();
    let acknowledged = world.with(|world| world.observer.last_acknowledged);
    let leader = running.raft.metrics().borrow_watched().current_leader;
    let running = world.running(leader?)?;
    let current = running.raft.ensure_linearizable(ReadPolicy::ReadIndex);
    with_timeout(TIMEOUT_MS, current).await?.ok()?;
    let reached = running.replica.position().0.map_or(0, |last| last.index);
    let node = usize::try_from(leader?).ok()?;
    world.with(|world| {
        world.stats.reads += 1;
        let read = Read { from_ms, until_ms: now_ms(), node, about: ReadKind::Revision, value: reached };
        world.history.reads.push(read);
    });
    if reached < acknowledged {
        let detail =
            format!("entry {acknowledged} was acknowledged, but a later read saw only entry {reached}");
        world.fail(Violation::new("no stale read", detail));
    }
    Some(running)
}

/// Checks at the end that the history is linearizable and that no counter is below its last acknowledged value.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violation> {
    if let Some(stale) = world.with(|world| linearizability::check(&world.history)).pop() {
        return Err(Violation::new("current means current", stale));
    }
    let acknowledged = world.with(|world| world.truth.edits.clone());
    for (name, acknowledged) in acknowledged {
        let (_, count) = read_counter(state, &key(name));
        let acknowledged = acknowledged.last().copied().unwrap_or_default();
        if count < acknowledged {
            let detail = format!("{name} is {count}, but an edit to {acknowledged} was acknowledged");
            return Err(Violation::new("acknowledged edits are durable", detail));
        }
    }
    Ok(())
}

fn read_counter(state: &State, key: &ResourceKey) -> (Expected, u64) {
    let Some(resource) = state.resources().resource(key) else { return (Expected::Absent, 0) };
    let count = match &resource.manifest {
        Manifest::Plain(text) => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
        Manifest::Encrypted(_) => None,
    };
    (Expected::Revision(resource.revision), count.unwrap_or_default())
}

fn counter_manifest(count: u64) -> Manifest {
    Manifest::Plain(count.to_string().into_bytes())
}

fn key(name: &str) -> ResourceKey {
    let [group, kind, namespace] = ["tollgate.dev", "Consumer", "default"].map(str::to_owned);
    ResourceKey { group, kind, namespace, name: name.to_owned() }
}
