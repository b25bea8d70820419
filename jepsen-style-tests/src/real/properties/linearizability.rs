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
    let read = |about| {
        let of = history.reads.iter().filter(move |read| read.about == about);
        of.map(|read| Operation {
            from_ms: read.from_ms,
            until_ms: read.until_ms,
            value: read.value,
            is_write: false,
        })
    };
    let written = history.changes.iter().filter_map(|change| {
        // Revision 0 is the initial limit, not a write.
        let value = change.revision.filter(|revision| *revision > 0)?;
        Some(Operation { from_ms: change.from_ms, until_ms: change.until_ms, value, is_write: true })
    });
    let mut violations = find_stale("revision", read(ReadKind::Revision).chain(written).collect());
    // A replica read may be arbitrarily stale, but later current reads must not return less.
    let stale = read(ReadKind::Replica).map(|operation| Operation { from_ms: 0, ..operation });
    violations.extend(find_stale("ledger", read(ReadKind::Ledger).chain(stale).collect()));
    violations
}

fn find_stale(about: &str, all: Vec<Operation>) -> Vec<String> {
    let mut ended = all.clone();
    ended.sort_by_key(|operation| operation.until_ms);
    let mut started = all;
    started.sort_by_key(|operation| operation.from_ms);
    let mut ended = ended.into_iter().peekable();
    let mut newest = None::<Operation>;
    let mut violations = Vec::new();
    for operation in started {
        while let Some(before) = ended.next_if(|before| before.until_ms < operation.from_ms) {
            newest = newest.filter(|newest| newest.value >= before.value).or(Some(before));
        }
        let is_stale = |before: &Operation| {
            operation.value < before.value || operation.is_write && operation.value == before.value
        };
        if let Some(before) = newest.filter(is_stale) {
            let from_ms = operation.from_ms;
            let until_ms = before.until_ms;
            violations.push(format!(
                "{about}: got {} at {from_ms} ms, but {} had been returned at {until_ms} ms",
                operation.value, before.value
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
