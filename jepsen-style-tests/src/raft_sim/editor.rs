//! Clients that edit a shared resource with compare-and-swap and perform linearizable reads. The resource is a counter
//! that each edit increments, so a lost or duplicated edit produces a wrong value. Each edit must also appear once in
//! the revision history, with the value that it replaced.

use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use tollgate_cluster::state::resources::{Edit, Expected, Manifest, ResourceKey};
use tollgate_cluster::state::revisions::{Authorship, ChangeSource, RecordedEdit};
use tollgate_cluster::state::{Applied, Proposal, Refused, State};
use tollgate_ratelimit::time::Timestamp;

use super::client::propose;
use super::world::{RunningNode, World, now_ms, sleep, with_timeout};
use crate::properties::Violation;
use crate::real::history::{LimitChange, Read, ReadKind};
use crate::real::properties::linearizability;

/// The timeout of a linearizable read.
const TIMEOUT_MS: u64 = 1_000;

/// Increments the named counter until the run ends. An edit applies only if the resource still has the revision that
/// was read before it.
pub(super) async fn run(world: World, name: &'static str) {
    let key = key(name);
    while world.is_open() {
        let idle_ms = world.with_rng(|rng| rng.delay_ms(150));
        sleep(idle_ms).await;
        let Some(running) = linearizable_read(&world).await else { continue };
        let (expects, count) = running.replica.with_state(|state| read_counter(state, &key));
        let edit = Edit { key: key.clone(), expects, manifest: Some(counter_manifest(count + 1)) };
        let from_ms = now_ms();
        let Some((index, applied)) = propose(&world, |at| recorded(&edit, at)).await else { return };
        // A successful edit's revision is the index of its log entry.
        if applied == (Applied::ResourcesEdited { revision: index }) {
            let is_unique = world.with(|world| {
                world.stats.edits += 1;
                // The linearizability checker is shared with the tests of real nodes, whose writes change a budget's
                // limit. Here, the counter takes the place of the limit.
                let change =
                    LimitChange { from_ms, until_ms: now_ms(), limit: count + 1, revision: Some(index) };
                world.history.changes.push(change);
                // This fails if another edit has set the counter to the same value.
                world.truth.edit(name, count + 1)
            });
            world.check(is_unique);
            continue;
        }
        // The only valid refusal is a conflict. Either another editor was faster, or this edit was applied, lost its
        // response, and was retried.
        if !matches!(applied, Applied::Refused(Refused::Conflict { .. })) {
            world.fail(Violation::new("an edit succeeds or conflicts", format!("{edit:?}: {applied:?}")));
        }
    }
}

/// The proposal that applies `edit` and lists it in the revision history.
fn recorded(edit: &Edit, at: Timestamp) -> Proposal {
    let authorship = Authorship { at, by: "editor".to_owned(), source: ChangeSource::Api };
    let edit = RecordedEdit { edits: vec![edit.clone()], listed: vec![0], audit: Vec::new(), authorship };
    Proposal::RecordedEdit(Box::new(edit))
}

/// Performs a linearizable read, and checks that it includes every entry that was acknowledged before it began. Returns
/// the leader, so that the caller can read its state, or `None` if no leader confirmed the read in time.
pub(super) async fn linearizable_read(world: &World) -> Option<RunningNode> {
    let up = world.all_running();
    let (_, any_node) = up.get(world.with_rng(|rng| rng.index(up.len())))?.clone();
    let from_ms = now_ms();
    let acknowledged = world.with(|world| world.observer.last_acknowledged);

    // Ask a random node who the leader is, and have that leader confirm with a quorum that it still leads.
    let leader_id = any_node.raft.metrics().borrow_watched().current_leader?;
    let leader = world.running(leader_id)?;
    let confirmation = leader.raft.ensure_linearizable(ReadPolicy::ReadIndex);
    with_timeout(TIMEOUT_MS, confirmation).await?.ok()?;

    // The result of the read is the index of the last entry that the leader has applied.
    let reached = leader.replica.position().0.map_or(0, |last| last.index);
    let node = usize::try_from(leader_id).ok()?;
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
    Some(leader)
}

/// Checks at the end that the history is linearizable and that no counter is below its last acknowledged value.
pub(super) fn compare(world: &World, state: &State) -> Result<(), Violation> {
    if let Some(stale) = world.with(|world| linearizability::check(&world.history)).pop() {
        return Err(Violation::new("current means current", stale));
    }
    let edits = world.with(|world| world.truth.edits.clone());
    for (name, sorted_values) in edits {
        let (_, count) = read_counter(state, &key(name));
        let acknowledged = sorted_values.last().copied().unwrap_or_default();
        if count < acknowledged {
            let detail = format!("{name} is {count}, but an edit to {acknowledged} was acknowledged");
            return Err(Violation::new("acknowledged edits are durable", detail));
        }

        // The history must show each earlier value once, in order. A counter of 3 has replaced nothing, 1 and 2.
        let changes = state.revisions().all().flat_map(|revision| &revision.changes);
        let replaced = changes.filter(|change| change.key == key(name));
        let past: Vec<_> =
            replaced.map(|change| change.before.as_ref().map(|old| old.manifest.clone())).collect();
        let expected: Vec<_> = (0..count).map(|value| (value > 0).then(|| counter_manifest(value))).collect();
        if past != expected {
            let detail = format!("{name} is {count}, but its revisions have replaced {past:?}");
            return Err(Violation::new("each edit is one revision", detail));
        }
    }
    Ok(())
}

/// Returns the revision that an edit of the counter must expect, and the counter's value. A missing counter is 0.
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

/// The key under which a counter is stored. It poses as a `Consumer` resource whose manifest is just the number.
fn key(name: &str) -> ResourceKey {
    let [group, kind, namespace] = ["tollgate.dev", "Consumer", "default"].map(str::to_owned);
    ResourceKey::new(&group, &kind, &namespace, name)
}
