//! Nodes that stop, expire and return, in the replicated state.

use tollgate_ratelimit::time::Timestamp;

use super::*;
use crate::formats;
use crate::state::cluster::{Bootstrap, Secrets};
use crate::state::nodes::{Member, NodeRemoval, NodeStart, Registration};
use crate::state::{Applied, Proposal, State};

const NODE: u64 = 2;
const FIRST_RUN: Run = Run { node: NODE, incarnation: 1 };

fn member() -> Member {
    Member { name: "n".to_owned(), address: "a:1".to_owned(), ..Member::default() }
}

fn start(incarnation: u64) -> Proposal {
    Proposal::RecordStart(Box::new(NodeStart { node: NODE, incarnation, member: member() }))
}

/// Applies a proposal, and continues with the state that a snapshot gives back.
fn apply(state: &mut State, proposal: &Proposal) -> Applied {
    let applied = state.apply(NODE, proposal).unwrap().applied;
    let restored = State::read(&state.write(Vec::new(), Vec::new()).unwrap()[..], 1).unwrap().state;
    assert_eq!(restored.nodes(), state.nodes());
    *state = restored;
    applied
}

fn change(state: &mut State, change: PresenceChange) -> Applied {
    apply(state, &Proposal::Presence(change))
}

/// A cluster in which `NODE` is in its first run.
fn cluster(format: u32) -> State {
    let mut state = State::new(1);
    let bootstrap =
        Bootstrap { cluster: [1; 16], format, first: member(), voters: 3, secrets: Secrets::default() };
    apply(&mut state, &Proposal::Bootstrap(Box::new(bootstrap)));
    apply(&mut state, &Proposal::Register(Box::new(Registration { request: [2; 16], member: member() })));
    apply(&mut state, &start(1));
    state
}

#[test]
fn a_start_ends_an_absence_and_outdates_what_was_said_of_the_earlier_run() {
    let mut state = cluster(formats::NODE_EXPIRY);
    change(&mut state, PresenceChange::Stopped(FIRST_RUN));
    change(&mut state, PresenceChange::Absences([(NODE, 5), (77, 5)].into()));
    assert!(state.nodes().is_stopped(NODE));
    assert_eq!(*state.nodes().absences_ms(), [(NODE, 5)].into());

    apply(&mut state, &start(2));
    change(&mut state, PresenceChange::Stopped(FIRST_RUN));
    change(&mut state, PresenceChange::Expire(FIRST_RUN));
    assert!(!state.nodes().is_stopped(NODE) && state.nodes().absences_ms().is_empty());
    assert!(state.nodes().node(NODE).is_some());
}

#[test]
fn an_expired_node_returns_under_its_id() {
    for comeback in [start(1), start(2), Proposal::Presence(PresenceChange::Return { node: NODE })] {
        let mut state = cluster(formats::NODE_EXPIRY);
        change(&mut state, PresenceChange::Expire(FIRST_RUN));
        assert!(state.nodes().node(NODE).is_none() && state.nodes().is_expired(NODE));
        apply(&mut state, &comeback);
        assert!(state.nodes().node(NODE).is_some() && !state.nodes().is_removed(NODE), "{comeback}");
    }
}

#[test]
fn an_operator_can_bar_an_expired_node() {
    let mut state = cluster(formats::NODE_EXPIRY);
    change(&mut state, PresenceChange::Expire(FIRST_RUN));
    assert_eq!(
        apply(&mut state, &Proposal::Forget(NodeRemoval { node: NODE, at: Timestamp(1) })),
        Applied::Forgotten
    );
    change(&mut state, PresenceChange::Return { node: NODE });
    assert!(matches!(apply(&mut state, &start(2)), Applied::Refused(Refused::ForgottenNode { .. })));
}

#[test]
fn nothing_expires_in_an_older_format() {
    let mut state = cluster(formats::NODE_EXPIRY - 1);
    assert!(matches!(change(&mut state, PresenceChange::Expire(FIRST_RUN)), Applied::Refused(_)));
}
