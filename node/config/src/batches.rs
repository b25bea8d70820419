//! Splits a change that is too large for one write. After each part, every key that is valid has all its Budgets.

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

/// Returns the changes in parts that each fit into one write. `after` has the resources that they lead to.
pub fn split_changes(changes: &[Change], after: &ResourceMap) -> Vec<Vec<Change>> {
    let mut changes: Vec<&Change> = changes.iter().collect();
    // A Consumer is deleted before its Budgets, and other resources before those that they refer to.
    changes.sort_by_key(|change| {
        let layer = Reverse(layer_of(&change.key.kind));
        change.entry.is_none().then_some((change.key.kind != CONSUMER, layer))
    });
    let items = changes.iter().map(|change| {
        (after.get(&change.key).and_then(|stored| stored.written.as_deref()), stored_bytes(&change.entry))
    });
    let parts = split(&items.collect::<Vec<_>>());
    parts.into_iter().map(|part| part.into_iter().map(|at| changes[at].clone()).collect()).collect()
}

/// Returns the positions of the items in each part. An item is a resource and its size. Deletions have no resource,
/// and come last in their given order.
pub fn split(items: &[(Option<&Loaded>, usize)]) -> Vec<Vec<usize>> {
    if items.iter().map(|(_, bytes)| bytes).sum::<usize>() <= MAX_ATOMIC_BYTES {
        return if items.is_empty() { Vec::new() } else { vec![(0..items.len()).collect()] };
    }
    let (positions, resources): (Vec<usize>, Vec<&Loaded>) =
        (0..).zip(items).filter_map(|(at, (loaded, _))| Some((at, (*loaded)?))).unzip();
    let staged = tollgate_crds::stages(&resources)
        .into_iter()
        .zip(resources.iter().map(|loaded| layer_of(loaded.kind)));
    let mut order: Vec<((usize, usize), usize)> = staged.zip(positions).collect();
    order.sort_unstable();
    order.extend((0..).zip(items).filter(|(_, (loaded, _))| loaded.is_none()).map(|(at, _)| ((0, 0), at)));
    let mut parts: Vec<Vec<usize>> = Vec::new();
    let mut bytes = BATCH_BYTES;
    for together in order.chunk_by(|((one, _), _), ((other, _), _)| one == other && *one > 0) {
        if bytes >= BATCH_BYTES {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += together.iter().map(|(_, at)| items[*at].1).sum::<usize>();
        parts.last_mut().expect("the first round adds a part").extend(together.iter().map(|(_, at)| at));
    }
    parts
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
        let parts = |bytes| {
            split(
                &[None]
                    .into_iter()
                    .chain(loaded.iter().map(Some))
                    .map(|loaded| (loaded, bytes))
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(parts(1_000), [vec![0, 1, 2, 3, 4, 5, 6]], "a small change is atomic");
        assert_eq!(parts(BATCH_BYTES), [vec![6], vec![3], vec![4, 2], vec![5, 1], vec![0]]);
    }
}
