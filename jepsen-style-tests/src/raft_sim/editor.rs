//! Clients that edit a shared resource with compare-and-swap and perform linearizable reads. The resource is a counter
//! that each edit increments, so a lost or duplicated edit produces a wrong value.

use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use tollgate_cluster::state::resources::{Edit, Expected, Manifest, ResourceKey};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};

use super::ask::propose;
use super::world::{Running, World, now_ms, pause, within};
use crate::properties::Violated;
use crate::real::history::{About, Change, Read};
use crate::real::promises::current_means_current;

const PATIENCE_MS: u64 = 1_000;

/// Edits the named resource until the run ends.
pub(super) async fn live(world: World, name: &'static str) {
    let key = key(name);
    while world.is_open() {
        let idle_ms = world.dice(|dice| dice.delay_ms(150));
        pause(idle_ms).await;
        let Some(running) = read(&world).await else { continue };
        let (expects, count) = running.replica.look(|state| seen(state, &key));
        let edit = Edit { key: key.clone(), expects, manifest: Some(plain(count + 1)) };
        let from_ms = now_ms();
        let Some((index, applied)) = propose(&world, |_| Proposal::Edit(vec![edit.clone()])).await else {
            return;
        };
        if applied == (Applied::ResourcesEdited { revision: index }) {
            world.expect(world.with(|world| {
                world.figures.edits += 1;
                let change = Change { from_ms, until_ms: now_ms(), limit: count + 1, revision: Some(index) };
                world.history.changes.push(change);
                world.books.edit(name, count + 1)
            }));
            continue;
        }
        // Another editor won, or this edit was applied and its response was lost.
        if !matches!(applied, Applied::Refused(Refused::Conflict { .. })) {
            world.fail(Violated::new("an edit succeeds or conflicts", format!("{edit:?}: {applied:?}")));
        }
    }
}

/// Performs a linearizable read. Returns the leader, whose state must include every acknowledged entry.
async fn read(world: &World) -> Option<Running> {
    let up = world.all_running();
    let (_, running) = up.get(world.dice(|dice| dice.index(up.len())))?.clone();
    let (from_ms, told) = (now_ms(), world.with(|world| world.witness.last_told));
    let leader = running.raft.metrics().borrow_watched().current_leader;
    let running = world.running(leader?)?;
    let current = running.raft.ensure_linearizable(ReadPolicy::ReadIndex);
    within(PATIENCE_MS, current).await?.ok()?;
    let reached = running.replica.position().0.map_or(0, |last| last.index);
    let node = usize::try_from(leader?).ok()?;
    world.with(|world| {
        world.figures.reads += 1;
        world.history.reads.push(Read {
            from_ms,
            until_ms: now_ms(),
            node,
            about: About::Revision,
            value: reached,
        });
    });
    if reached < told {
        let what = format!("entry {told} was acknowledged, but a later read saw only entry {reached}");
        world.fail(Violated::new("no stale read", what));
    }
    Some(running)
}

/// Checks at the end that the history is linearizable and that no counter is below its last acknowledged value.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violated> {
    if let Some(late) = world.with(|world| current_means_current::check(&world.history)).pop() {
        return Err(Violated::new("current means current", late));
    }
    let told = world.with(|world| world.books.edits.clone());
    for (name, told) in told {
        let (_, count) = seen(state, &key(name));
        let told = told.last().copied().unwrap_or_default();
        if count < told {
            let what = format!("{name} is {count}, but an edit to {told} was acknowledged");
            return Err(Violated::new("acknowledged edits are durable", what));
        }
    }
    Ok(())
}

fn seen(state: &State, key: &ResourceKey) -> (Expected, u64) {
    let Some(resource) = state.resources().resource(key) else { return (Expected::Absent, 0) };
    let count = match &resource.manifest {
        Manifest::Plain(text) => std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
        Manifest::Sealed(_) => None,
    };
    (Expected::Revision(resource.revision), count.unwrap_or_default())
}

fn plain(count: u64) -> Manifest {
    Manifest::Plain(count.to_string().into_bytes())
}

fn key(name: &str) -> ResourceKey {
    let [group, kind, namespace] = ["tollgate.dev", "Consumer", "default"].map(str::to_owned);
    ResourceKey { group, kind, namespace, name: name.to_owned() }
}
