//! Tests of how long a node takes to count as ready, lost or draining.

use super::super::{Follower, Phase, Revision};
use super::*;
use crate::gossip::view::{NodeInfo, NodeStatus, Peer};

const NODE: NodeId = 2;

/// One observation of a node: the age of its last response, its lag, and its serving state in gossip.
type Sample = (Option<u64>, u64, Option<ServingState>);

fn peer(info: NodeInfo, serving_state: ServingState) -> Peer {
    Peer {
        info,
        status: NodeStatus { serving_state, ..NodeStatus::default() },
        applied: 0,
        generation: 1,
        gossip: ([127, 0, 0, 1], 1).into(),
    }
}

struct Cluster {
    history: History,
    membership: Membership,
    leaving: BTreeSet<NodeId>,
    info: NodeInfo,
}

impl Cluster {
    fn new() -> Self {
        let membership = Membership {
            revision: Revision::default(),
            phase: Phase::Committed,
            voters: vec![[1, NODE].into()],
            nodes: [(1, Location::default()), (NODE, Location::default())].into(),
        };
        let history = History::new(Thresholds::default());
        Self { history, membership, leaving: BTreeSet::new(), info: NodeInfo::default() }
    }

    fn observe(
        &mut self,
        at_s: u64,
        (response_age, lag, serving_state): Sample,
    ) -> BTreeMap<NodeId, MemberStatus> {
        let follower =
            Follower { matched: 1_000 - lag, last_response: response_age.map(Duration::from_secs) };
        let replication = Replication { leader: 1, last: 1_000, followers: [(NODE, follower)].into() };
        let view = serving_state
            .map(|serving_state| (NODE, peer(self.info.clone(), serving_state)))
            .into_iter()
            .collect();
        let Self { history, membership, leaving, info: _ } = self;
        let observation = Observation { view: &view, membership, replication: &replication, leaving };
        history.observe(observation, Duration::from_secs(at_s))
    }
}

#[test]
#[rustfmt::skip]
fn health_changes_after_thresholds() {
    use ServingState::Serving;
    use Health::{Behind, Lost, Ready, Unresponsive};
    let steps: [(u64, Sample, Health); 22] = [
        //  at  response    lag  by gossip        health    why
        (    0, (None,       0,  None),           Unresponsive),  // nothing is known yet
        (    1, (Some(0),  900,  Some(Serving)),  Behind),  // just joined
        (    2, (Some(0),   99,  Some(Serving)),  Behind),  // close, but not for long
        (    4, (Some(0),  100,  Some(Serving)),  Behind),  // too much lag resets the timer
        (    5, (Some(0),   99,  Some(Serving)),  Behind),
        (    7, (Some(2),    0,  Some(Serving)),  Behind),  // a response may be this old
        (    8, (Some(0),    0,  Some(Serving)),  Ready),   // close for three seconds
        (    9, (Some(0),    0,  None),           Behind),  // nobody else sees it
        (   10, (Some(0),    0,  Some(Serving)),  Behind),
        (   13, (Some(0),    0,  Some(Serving)),  Ready),
        (   14, (Some(3),    0,  Some(Serving)),  Unresponsive),  // this old is too old
        (  700, (Some(690),  0,  Some(Serving)),  Unresponsive),  // gossip still sees it: the link is broken, not the node
        (  701, (Some(691),  0,  None),           Unresponsive),  // from here on nobody does
        ( 1300, (Some(1290), 0,  None),           Unresponsive),
        ( 1301, (Some(1291), 0,  None),           Lost),    // ten minutes
        ( 1302, (Some(1292), 0,  Some(Serving)),  Unresponsive),  // seen again
        ( 1303, (Some(1293), 0,  None),           Unresponsive),  // the timer restarts
        ( 1902, (Some(1892), 0,  None),           Unresponsive),
        ( 1903, (Some(1893), 0,  None),           Lost),
        ( 1904, (Some(0),    0,  None),           Behind),  // back
        ( 1905, (None,       0,  None),           Unresponsive),  // another leader's metrics
        ( 1000, (None,       0,  None),           Unresponsive),  // a clock that runs back proves nothing
    ];
    let mut cluster = Cluster::new();
    cluster.membership.nodes.insert(NODE, Location { region: "elsewhere".to_owned(), zone: String::new() });
    for (step, (at_s, seen, health)) in steps.into_iter().enumerate() {
        let statuses = cluster.observe(at_s, seen);
        assert_eq!(statuses[&NODE].health, health, "step {step}");
        assert_eq!(statuses[&1].health, Ready, "the leader follows itself");
    }
}

#[test]
fn a_node_is_lost_sooner_if_its_region_responds() {
    let mut cluster = Cluster::new();
    let health = [0, 19, 20].map(|at_s| cluster.observe(at_s, (None, 0, None))[&NODE].health);
    assert_eq!(health, [Health::Unresponsive, Health::Unresponsive, Health::Lost]);
}

#[test]
#[rustfmt::skip]
fn drain_counts_only_if_it_outlasts_a_restart() {
    use ServingState::{Draining, Serving};
    let steps: [(u64, Option<ServingState>, Intent); 8] = [
        // at  by gossip         intent            why
        (   0, Some(Serving),    Intent::Stay),
        (  10, Some(Draining),   Intent::Stop),   // perhaps a restart
        (  20, None,             Intent::Stay),   // it was one
        (  30, Some(Serving),    Intent::Stay),
        (  40, Some(Draining),   Intent::Stop),
        (  69, Some(Draining),   Intent::Stop),
        (  70, Some(Draining),   Intent::Drain),  // half a minute
        (  71, Some(Serving),    Intent::Stay),   // the drain was cancelled
    ];
    let mut cluster = Cluster::new();
    for (step, (at_s, serving_state, intent)) in steps.into_iter().enumerate() {
        assert_eq!(cluster.observe(at_s, (Some(0), 0, serving_state))[&NODE].intent, intent, "step {step}");
    }
    cluster.info.stays_learner = true;
    assert_eq!(cluster.observe(71, (Some(0), 0, Some(Serving)))[&NODE].intent, Intent::LearnerOnly, "restarted as a learner");
    cluster.leaving.insert(NODE);
    assert_eq!(cluster.observe(72, (Some(0), 0, Some(Serving)))[&NODE].intent, Intent::Leave, "removal was requested");
}

#[test]
fn history_of_a_removed_member_is_dropped() {
    let mut cluster = Cluster::new();
    cluster.observe(0, (Some(0), 0, Some(ServingState::Serving)));
    let location = cluster.membership.nodes.remove(&NODE).unwrap();
    assert_eq!(
        cluster.observe(1, (Some(0), 0, Some(ServingState::Serving))).keys().collect::<Vec<_>>(),
        [&1]
    );
    cluster.membership.nodes.insert(NODE, location);
    let statuses = cluster.observe(9, (Some(0), 0, Some(ServingState::Serving)));
    assert_eq!(statuses[&NODE].health, Health::Behind, "the timer restarts");
}
