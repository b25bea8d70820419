//! A few seeds of each simulator of a cluster. `slow` runs hundreds, and shows that the checks detect planted faults.

use tollgate_jepsen::machine_sim::{losses, wrong_clock};
use tollgate_jepsen::sim::campaign::{Campaign, Churn};
use tollgate_jepsen::sim::plan::Cluster;
use tollgate_jepsen::{raft_sim, region_sim};
use tollgate_ratelimit::quota_state::Behavior;

#[test]
fn quota_runs_satisfy_every_property() {
    for (cluster, seeds) in [(Cluster::OneRegion, 0..10), (Cluster::Combined, 0..1)] {
        let campaign =
            Campaign { cluster, churn: Churn::Off, seeds, events: 10_000, fault: None, threads: 1 };
        let result = campaign.run(1);
        assert!(result.failed.is_empty(), "{cluster:?}: {:?}", result.failed);
    }
}

#[test]
fn raft_runs_satisfy_every_property() {
    let campaign = raft_sim::campaign::Campaign { seeds: 0..5, planted: None, threads: 1 };
    let result = campaign.run(1);
    if let Some(first) = result.failed.first() {
        panic!("{}", campaign.describe_failure(first));
    }
    assert!(result.stats.requests > 0 && result.stats.crashes > 0, "too few events: {:?}", result.stats);
}

#[test]
fn a_leader_that_cannot_be_called_steps_down() {
    let violations = |planted| (0..6).filter_map(|seed| raft_sim::firewall::run(seed, planted).err()).count();
    assert_eq!(violations(None), 0);
    assert!(violations(Some(raft_sim::RaftFault::PingsIgnored)) > 0);
}

#[test]
fn regional_runs_satisfy_every_property() {
    let failed = region_sim::campaign::Campaign { seeds: 0..2, threads: 1 }.run();
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn a_lost_machine_and_a_wrong_clock_satisfy_every_property() {
    assert_eq!(losses::run(0, None), Ok(()));
    assert_eq!(wrong_clock::run(0, Behavior::CURRENT), Ok(()));
}
