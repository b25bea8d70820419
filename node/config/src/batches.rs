//! Splits a change that is too large for one write into parts, in an order that is safe to commit one by one.
//!
//! A Consumer and its Budgets must be in the same part. If the Consumer came first, its API key could spend without a
//! limit in between. If a Budget came first, it would get a warning, or an error from an older node, until each of its
//! patterns matches a Consumer.
//!
//! So resources are grouped by *stage*. Each Consumer has a stage of its own, which also has the Budgets that become
//! valid with it, and which is never split. All other resources have stage 0, which may be split anywhere.

use std::cmp::Reverse;

use tollgate_crds::Loaded;

use super::entry::ResourceMap;
use super::fail_closed::CONSUMER;
use super::plan::Change;
use super::revision::layer_of;

/// The max size of a change that is written at once. It leaves room for the audit log in a Raft entry.
pub const MAX_ATOMIC_BYTES: usize = 12 << 20;
/// The size of the parts of a larger change. Each must commit within a few seconds, beside the quota commands.
const BATCH_BYTES: usize = 2 << 20;
/// About what a stored resource needs besides its source.
const OVERHEAD_BYTES: usize = 128;

/// The approximate stored size of a value that consists mainly of a resource's source.
pub fn stored_bytes(value: &impl serde::Serialize) -> usize {
    OVERHEAD_BYTES + serde_json::to_vec(value).map_or(0, |json| json.len())
}

/// The order of writes and deletions within a large change, from first to last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Write,
    /// A Consumer is deleted before its Budgets.
    DeleteConsumer,
    /// A resource is deleted before those that it refers to, which have a lower layer.
    DeleteOther {
        layer: Reverse<usize>,
    },
}

impl Phase {
    fn of(change: &Change) -> Self {
        if change.entry.is_some() {
            Self::Write
        } else if change.key.kind == CONSUMER {
            Self::DeleteConsumer
        } else {
            Self::DeleteOther { layer: Reverse(layer_of(&change.key.kind)) }
        }
    }
}

/// Returns the changes in parts that each fit into one write. `after` has the resources that they lead to.
pub fn split_changes(changes: &[Change], after: &ResourceMap) -> Vec<Vec<Change>> {
    let mut changes: Vec<&Change> = changes.iter().collect();
    changes.sort_by_key(|change| Phase::of(change));

    let mut items = Vec::with_capacity(changes.len());
    for change in &changes {
        let resource = after.get(&change.key).and_then(|stored| stored.written.as_deref());
        items.push((resource, stored_bytes(&change.entry)));
    }
    split(&items).into_iter().map(|part| part.into_iter().map(|at| changes[at].clone()).collect()).collect()
}

/// Returns the positions of the items in each part. An item is a resource and its size. Deletions have no resource,
/// and come last in their given order.
pub fn split(items: &[(Option<&Loaded>, usize)]) -> Vec<Vec<usize>> {
    if items.iter().map(|(_, bytes)| bytes).sum::<usize>() <= MAX_ATOMIC_BYTES {
        return if items.is_empty() { Vec::new() } else { vec![(0..items.len()).collect()] };
    }

    let is_inseparable = |one: &Placed, other: &Placed| one.stage == other.stage && one.stage > 0;
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut part_bytes = 0;
    for group in write_order(items).chunk_by(is_inseparable) {
        for item in group {
            let (_, item_bytes) = items[item.position];
            part_bytes += item_bytes;
            part.push(item.position);
        }
        if part_bytes >= BATCH_BYTES {
            parts.push(std::mem::take(&mut part));
            part_bytes = 0;
        }
    }
    if !part.is_empty() {
        parts.push(part);
    }
    parts
}

/// An item's place in the order of writes. Items sort by these fields, from first to last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Placed {
    /// See `tollgate_crds::stages`. The items of a stage other than 0 must be written together.
    stage: usize,
    /// The dependency layer: resources are written before those that refer to them. See [`layer_of`].
    layer: usize,
    /// The index among the items.
    position: usize,
}

/// Orders the resources by stage and layer, followed by the deletions.
fn write_order(items: &[(Option<&Loaded>, usize)]) -> Vec<Placed> {
    let resources: Vec<&Loaded> = items.iter().filter_map(|(resource, _)| *resource).collect();
    let mut stages = tollgate_crds::stages(&resources).into_iter();

    let mut writes = Vec::new();
    let mut deletions = Vec::new();
    for (position, (resource, _)) in items.iter().enumerate() {
        match resource {
            Some(resource) => {
                let stage = stages.next().expect("each resource has a stage");
                writes.push(Placed { stage, layer: layer_of(resource.kind), position });
            }
            None => deletions.push(Placed { stage: 0, layer: 0, position }),
        }
    }
    writes.sort_unstable();
    writes.extend(deletions);
    writes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_travels_with_the_first_consumer_that_it_covers() {
        let budget = |name, covers| {
            format!(
                "---\nkind: Budget\nmetadata: {{name: {name}}}\nspec: {{match: {{{covers}}}, limit: 1 USD, window: {{every: day}}}}\n"
            )
        };
        let consumer =
            |name, team| format!("---\nkind: Consumer\nmetadata: {{name: {name}}}\nspec: {{team: {team}}}\n");
        let text = [
            budget("own", "consumer: c"),
            budget("team", "team: 'y*'"),
            consumer("a", "x"),
            consumer("b", "y"),
            consumer("c", "y"),
            budget("all", ""),
        ];
        let loaded = tollgate_crds::parse("a.yaml", &text.concat(), &|_| None).0;
        let names = ["deletion", "own", "team", "a", "b", "c", "all"];
        let parts = |bytes| -> Vec<Vec<&str>> {
            let mut items = vec![(None, bytes)];
            items.extend(loaded.iter().map(|resource| (Some(resource), bytes)));
            split(&items).iter().map(|part| part.iter().map(|at| names[*at]).collect()).collect()
        };
        assert_eq!(parts(1_000), [names], "a small change is atomic");
        let expected = [vec!["all"], vec!["a"], vec!["b", "team"], vec!["c", "own"], vec!["deletion"]];
        assert_eq!(parts(BATCH_BYTES), expected);
    }
}
