//! A node of a regional group is written off, and returns.

use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use super::harness::{GLOBAL, Harness, bucket};

/// What happens between the write-off and the node's return.
#[derive(Clone, Copy, Debug)]
enum Meanwhile {
    Nothing,
    ForfeitIsReported,
    OperatorReturnsForfeit,
}

/// What the global quota state counts as spent, and the forfeited part of that.
fn spent_and_forfeited(harness: &Harness) -> [u64; 2] {
    let view = harness.global().bucket(&bucket("ann"), Timestamp(0)).expect("the bucket is open");
    [view.spent, view.forfeited]
}

#[test]
fn late_usage_replaces_a_forfeit_in_the_global_quota_state() {
    for meanwhile in [Meanwhile::Nothing, Meanwhile::ForfeitIsReported, Meanwhile::OperatorReturnsForfeit] {
        let mut harness = Harness::new(Window::Lifetime);
        let node = harness.create_group(0).expect("the region has no group yet");
        harness.sync(&[node], 2);
        let lease = harness.ask(node, "ann", 5).expect("the budget is known");
        assert!(lease.granted >= 5, "{lease:?}");
        harness.sync(&[node], 40);
        harness.apply(node.quota_state, Command::WriteOff { node: NodeId(0) });

        if !matches!(meanwhile, Meanwhile::Nothing) {
            harness.sync(&[node], 2);
            assert_eq!(spent_and_forfeited(&harness), [lease.granted; 2]);
        }
        if matches!(meanwhile, Meanwhile::OperatorReturnsForfeit) {
            harness.apply(GLOBAL, Command::ReturnForfeits { budget: None });
        }

        harness.settle(node, &lease, (2, 0));
        harness.restart();
        for _ in 0..4 {
            harness.sync(&[node], 1);
            harness.deliver_report(node.quota_state); // A new leader of the group sends the report again.
        }
        assert_eq!(spent_and_forfeited(&harness), [2, 0], "{meanwhile:?}");
        assert_eq!(harness.global().check(), Ok(()));
    }
}
