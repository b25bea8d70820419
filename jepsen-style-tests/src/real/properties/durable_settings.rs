//! The property "acknowledged settings stay": at the end, all nodes have the same limit for the scarce budget. That
//! limit comes from the last acknowledged change, or from an unacknowledged change, which may have taken effect at any
//! time.
//!
//! The test's operator raises that limit throughout a run. A change has a `revision` if a node acknowledged it.

use crate::real::history::History;

/// Lists the nodes whose final limit is wrong or unknown.
pub fn check(history: &History) -> Vec<String> {
    let last = history.changes.iter().rfind(|change| change.revision.is_some()).map(|change| change.limit);
    let unacknowledged =
        history.changes.iter().filter(|change| change.revision.is_none()).map(|change| change.limit);
    let possible: Vec<u64> = last.into_iter().chain(unacknowledged).collect();
    let mut violations = Vec::new();
    for (node, limit) in history.limits.iter().enumerate() {
        match limit {
            Some(limit) if possible.contains(limit) => {}
            Some(limit) => {
                violations.push(format!("node-{node} has the limit {limit}, expected one of {possible:?}"));
            }
            None => violations.push(format!("node-{node} did not report its limit")),
        }
    }
    if violations.is_empty() && history.limits.windows(2).any(|pair| pair[0] != pair[1]) {
        violations.push(format!("nodes have different limits: {:?}", history.limits));
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::LimitChange;

    #[test]
    fn only_unacknowledged_changes_are_uncertain() {
        let change = |limit, revision| LimitChange { from_ms: limit, until_ms: limit, limit, revision };
        let changes = vec![change(1, Some(1)), change(2, None), change(3, Some(2)), change(4, None)];
        for (limits, stays) in [
            ([Some(3), Some(3)], true),
            ([Some(4), Some(4)], true),  // Applied without an acknowledgement.
            ([Some(2), Some(2)], true),  // Applied late.
            ([Some(1), Some(1)], false), // 3 is lost.
            ([Some(3), Some(4)], false),
            ([Some(3), None], false),
        ] {
            let history = History { changes: changes.clone(), limits: limits.to_vec(), ..History::default() };
            assert_eq!(check(&history).is_empty(), stays, "{limits:?}");
        }
    }
}
