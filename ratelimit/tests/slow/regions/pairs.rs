//! Groups of two voters.

use tollgate_ratelimit::Outcome;
use tollgate_ratelimit::quota_state::command::NodeId;
use tollgate_ratelimit::quota_state::outcome::Verdict::Granted;
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::window::Window;

use super::harness::{GLOBAL, Harness, LIMIT, Node, minutes};
use super::rules::configure;

fn cluster(window: Window, voters: u64) -> (Harness, [Node; 3]) {
    let mut sim = Harness::new(window);
    sim.voters = (0..voters).map(NodeId).collect();
    configure(sim, LIMIT, Rules::default())
}

#[test]
fn a_pair_grants_for_half_a_minute_of_a_partition_whatever_the_timeout() {
    for (voters, partition_s, is_served) in [(2, 25, true), (2, 35, false), (3, 600, true)] {
        let (mut sim, [ap, eu, us]) = cluster(minutes(), voters);
        sim.sync(&[eu, us], partition_s);
        let group = sim.quota_states[&ap.quota_state].borrower().unwrap();
        assert_eq!(!group.is_grant_permit_expired(sim.now), is_served, "{voters} after {partition_s} s");
    }
}

#[test]
fn only_the_first_member_seals_a_pair_and_nothing_is_stranded() {
    let (mut sim, all @ [ap, eu, _]) = cluster(Window::Lifetime, 2);
    assert_eq!(sim.spend(ap, "alice", 10, &[]), Granted);

    let seals = [7, 1, 0, 1].map(|by| RegionCommand::Seal { group: ap.quota_state, by: NodeId(by) });
    let accepted = seals.map(|seal| sim.apply(GLOBAL, seal) == Outcome::Done);
    assert_eq!(accepted, [false, true, false, true], "a stranger, a member, the other, and a retry");

    sim.apply(ap.quota_state, tollgate_ratelimit::Command::CloseSession { session: ap.session });
    sim.sync(&all, 5);
    assert!(!sim.global().groups().contains_key(&ap.quota_state));
    assert_eq!(sim.spend(eu, "alice", LIMIT - 10, &all), Granted);
}
