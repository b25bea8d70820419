//! No key is served under a strict budget after the deadline that its revocation has printed. For a node that has
//! confirmed the revocation, that is the moment of the response.

use crate::real::history::{History, RevokedKeyUse};

/// Lists the revoked keys that were served too late.
pub fn check(history: &History) -> Vec<String> {
    let late = history.revoked_key_uses.iter().filter(|one| one.is_served && one.sent_ms >= one.deadline_ms);
    let describe = |RevokedKeyUse { node, sent_ms, deadline_ms, .. }: &RevokedKeyUse| {
        format!("node-{node} served a revoked key at {sent_ms} ms, but its deadline was {deadline_ms} ms")
    };
    late.map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_may_be_served_only_before_its_deadline() {
        for (sent_ms, is_served, found) in [(29_000, true, 0), (30_000, true, 1), (30_000, false, 0)] {
            let revoked_key_uses = vec![RevokedKeyUse { node: 0, sent_ms, deadline_ms: 30_000, is_served }];
            assert_eq!(check(&History { revoked_key_uses, ..History::default() }).len(), found, "{sent_ms}");
        }
    }
}
