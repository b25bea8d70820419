//! The property "current means current": writes and current reads (reads that do not ask for the local replica) are
//! linearizable. One order of all operations must explain every result and respect real time.
//!
//! Each configuration write creates a new revision, and both reads and writes return a revision, so the order is known.
//! If operation A ended before operation B started, B must not return a lower value than A. If B is a write, it must
//! return a higher value. The ledger's total also only grows, but it is written asynchronously, so only its reads are
//! checked.

use crate::real::history::{History, ReadKind};

/// A read or write that got a response.
#[derive(Clone, Copy, Debug)]
struct Operation {
    from_ms: u64,
    until_ms: u64,
    value: u64,
    is_write: bool,
}

/// Lists the operations that returned a stale value.
pub fn check(history: &History) -> Vec<String> {
    let mut revision_operations = reads(history, ReadKind::Revision);
    revision_operations.extend(writes(history));
    let mut violations = find_stale("revision", revision_operations);

    let mut ledger_operations = reads(history, ReadKind::Ledger);
    for replica_read in reads(history, ReadKind::Replica) {
        // A replica read may be arbitrarily stale, but later current reads must not return less. Moving its start to
        // time 0 expresses both: no operation precedes it, and it still precedes the same operations.
        ledger_operations.push(Operation { from_ms: 0, ..replica_read });
    }
    violations.extend(find_stale("ledger", ledger_operations));
    violations
}

fn reads(history: &History, kind: ReadKind) -> Vec<Operation> {
    let of_kind = history.reads.iter().filter(|read| read.about == kind);
    of_kind
        .map(|read| Operation {
            from_ms: read.from_ms,
            until_ms: read.until_ms,
            value: read.value,
            is_write: false,
        })
        .collect()
}

/// The acknowledged limit changes, each with the revision that it created.
fn writes(history: &History) -> Vec<Operation> {
    let mut operations = Vec::new();
    for change in &history.changes {
        // Revision 0 is the initial limit, not a write.
        if let Some(value) = change.revision
            && value > 0
        {
            operations.push(Operation {
                from_ms: change.from_ms,
                until_ms: change.until_ms,
                value,
                is_write: true,
            });
        }
    }
    operations
}

/// Goes through the operations in the order of their start, and compares each with the highest value that had been
/// returned before it started. `about` names the value in messages.
fn find_stale(about: &str, operations: Vec<Operation>) -> Vec<String> {
    let mut by_end = operations.clone();
    by_end.sort_by_key(|operation| operation.until_ms);
    let mut by_end = by_end.into_iter().peekable();
    let mut by_start = operations;
    by_start.sort_by_key(|operation| operation.from_ms);

    // Of the operations that ended before the current one started, the one with the highest value.
    let mut highest: Option<Operation> = None;
    let mut violations = Vec::new();
    for operation in by_start {
        while let Some(ended) = by_end.next_if(|next| next.until_ms < operation.from_ms) {
            if highest.is_none_or(|highest| ended.value > highest.value) {
                highest = Some(ended);
            }
        }
        let Some(earlier) = highest else { continue };
        let is_stale = if operation.is_write {
            operation.value <= earlier.value
        } else {
            operation.value < earlier.value
        };
        if is_stale {
            violations.push(format!(
                "{about}: got {} at {} ms, but {} had been returned at {} ms",
                operation.value, operation.from_ms, earlier.value, earlier.until_ms
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_order_must_explain_every_result() {
        let read = |from_ms, until_ms, value| Operation { from_ms, until_ms, value, is_write: false };
        let write = |from_ms, until_ms, value| Operation { from_ms, until_ms, value, is_write: true };
        #[rustfmt::skip]
        let cases = [
            (vec![write(0, 10, 2), read(20, 30, 2), write(40, 50, 3)],  0, "sequential operations"),
            (vec![write(0, 10, 2), read(20, 30, 1)],                    1, "a read misses an earlier write"),
            (vec![write(0, 25, 2), read(20, 30, 1)],                    0, "the write is concurrent"),
            (vec![read(0, 10, 5), read(20, 30, 4)],                     1, "an earlier read saw more"),
            (vec![read(0, 10, 5), read(5, 30, 4)],                      0, "concurrent reads have any order"),
            (vec![write(0, 10, 2), write(20, 30, 2)],                   1, "two writes share a revision"),
            (vec![read(0, 10, 2), read(11, 20, 1), read(21, 30, 1)],    2, "both later reads are stale"),
        ];
        for (all, found, why) in cases {
            assert_eq!(find_stale("value", all).len(), found, "{why}");
        }
    }
}
