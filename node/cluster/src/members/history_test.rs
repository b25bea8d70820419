//! Tests of how long a node takes to count as ready, lost or draining.

use super::super::{Phase, Revision};
use super::*;
use crate::gossip::view::{NodeInfo, NodeStatus, Peer};

const NODE: NodeId = 2;

/// One observation of a node: the age of its last response, its lag, and its serving state in gossip.
type Seen = (Option<u64>, u64, Option<ServingState>);

fn peer(about: NodeInfo, duty: ServingState) -> Peer {
    Peer {
        info: about,
        status: NodeStatus { serving_state: duty, ..NodeStatus::default() },
        applied: 0,
        generation: 1,
        gossip: ([127, 0, 0, 1], 1).into(),
    }
}

struct Cluster {
    history: History,
    membership: Membership,
    leaving: BTreeSet<NodeId>,
    about: NodeInfo,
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
        Self { history, membership, leaving: BTreeSet::new(), about: NodeInfo::default() }
    }

    fn observe(&mut self, at_s: u64, (answered, lag, duty): Seen) -> BTreeMap<NodeId, MemberStatus> {
        let follower = Follower { matched: 1_000 - lag, last_response: answered.map(Duration::from_secs) };
        let replication = Replication { leader: 1, last: 1_000, followers: [(NODE, follower)].into() };
        let view = duty.map(|duty| (NODE, peer(self.about.clone(), duty))).into_iter().collect();
        let Self { history, membership, leaving, about: _ } = self;
        let sight = Observation { view: &view, membership, replication: &replication, leaving };
        history.observe(sight, Duration::from_secs(at_s))
    }
}

#[test]
#[rustfmt::skip]
fn health_takes_time() {
    use ServingState::Serving;
    use Health::{Behind, Lost, Ready, Unresponsive};
    let steps: [(u64, Seen, Health); 22] = [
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
    for (step, (at_s, seen, health)) in steps.into_iter().enumerate() {
        let standings = cluster.observe(at_s, seen);
        assert_eq!(standings[&NODE].health, health, "step {step}");
        assert_eq!(standings[&1].health, Ready, "the leader follows itself");
    }
}

#[test]
#[rustfmt::skip]
fn a_drain_counts_when_it_is_no_restart() {
    use ServingState::{Draining, Serving};
    let steps: [(u64, Option<ServingState>, Intent); 8] = [
        // at  by gossip         intent            why
        (   0, Some(Serving),    Intent::Stay),
        (  10, Some(Draining),   Intent::Stay),   // perhaps a restart
        (  20, None,             Intent::Stay),   // it was one
        (  30, Some(Serving),    Intent::Stay),
        (  40, Some(Draining),   Intent::Stay),
        (  69, Some(Draining),   Intent::Stay),
        (  70, Some(Draining),   Intent::Drain),  // half a minute
        (  71, Some(Serving),    Intent::Stay),   // the drain was cancelled
    ];
    let mut cluster = Cluster::new();
    for (step, (at_s, duty, course)) in steps.into_iter().enumerate() {
        assert_eq!(cluster.observe(at_s, (Some(0), 0, duty))[&NODE].intent, course, "step {step}");
    }
    cluster.about.stays_learner = true;
    assert_eq!(cluster.observe(71, (Some(0), 0, Some(Serving)))[&NODE].intent, Intent::LearnerOnly, "restarted as a learner");
    cluster.leaving.insert(NODE);
    assert_eq!(cluster.observe(72, (Some(0), 0, Some(Serving)))[&NODE].intent, Intent::Leave, "removal was requested");
}

#[test]
fn who_is_no_member_is_forgotten() {
    let mut cluster = Cluster::new();
    cluster.observe(0, (Some(0), 0, Some(ServingState::Serving)));
    let place = cluster.membership.nodes.remove(&NODE).unwrap();
    assert_eq!(
        cluster.observe(1, (Some(0), 0, Some(ServingState::Serving))).keys().collect::<Vec<_>>(),
        [&1]
    );
    cluster.membership.nodes.insert(NODE, place);
    let standings = cluster.observe(9, (Some(0), 0, Some(ServingState::Serving)));
    assert_eq!(standings[&NODE].health, Health::Behind, "the timer restarts");
}
