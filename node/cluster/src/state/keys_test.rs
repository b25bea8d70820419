//! Tests of who gets a new version of the cluster key.

use super::*;
use crate::formats;
use crate::state::cluster::{Bootstrap, Secrets};
use crate::state::nodes::{Member, NodeStart, Registration};
use crate::state::presence::{PresenceChange, Run};
use crate::state::{Applied, Proposal, State};

fn member() -> Member {
    Member { name: "n".to_owned(), address: "n:1".to_owned(), ..Member::default() }
}

/// A cluster with the nodes 1, 2 and 3.
fn cluster(format: u32) -> State {
    let mut state = State::new(0);
    let secrets = Secrets::default();
    let bootstrap = Bootstrap { cluster: [7; 16], format, first: member(), voters: 3, secrets };
    state.apply(1, &Proposal::Bootstrap(Box::new(bootstrap))).unwrap();
    for node in [2, 3] {
        let registration = Registration { request: [node; 16], member: member() };
        state.apply(node.into(), &Proposal::Register(Box::new(registration))).unwrap();
    }
    state
}

fn report(node: u64, key: u8, version: u32) -> Proposal {
    let keys = PublicKeys { certificate: [key; 32], envelope: [key; 32] };
    Proposal::Keys(Box::new(KeyChange::Report { node, holder: Holder { keys, version, is_wrapped: false } }))
}

fn rotate(version: u32, nodes: &[u64], mark: u8) -> Proposal {
    let envelopes = nodes.iter().map(|node| (*node, Ciphertext(vec![mark]))).collect();
    let earlier = Ciphertext(vec![mark]);
    let rotation = Rotation { version, at: Timestamp(5), overlap: None, envelopes, earlier };
    let authority = Authority { certificate: vec![mark], key: Ciphertext(vec![mark]) };
    let authority = Some(NewAuthority { authority, link: vec![mark], join_token: [mark; 32] });
    Proposal::Keys(Box::new(KeyChange::Rotate { rotation, authority }))
}

fn is_applied(state: &mut State, proposal: &Proposal) -> bool {
    !matches!(state.apply(100, proposal).unwrap().applied, Applied::Refused(_))
}

#[test]
fn a_new_version_goes_to_exactly_the_members() {
    let expire = Proposal::Presence(PresenceChange::Expire(Run { node: 3, incarnation: 0 }));
    let comeback = Proposal::RecordStart(Box::new(NodeStart { node: 3, incarnation: 1, member: member() }));
    #[rustfmt::skip]
    let steps = [
        // proposal                applied  version  why
        (report(1, 1, 0),           true,   0, "a first report"),
        (report(2, 2, 0),           true,   0, "another"),
        (report(9, 9, 0),           false,  0, "no member"),
        (rotate(1, &[1, 2, 3], 1),  false,  0, "node 3 has not reported"),
        (rotate(1, &[1, 2], 1),     false,  0, "node 3 would be left out"),
        (report(3, 3, 0),           true,   0, "the last member"),
        (report(3, 4, 0),           false,  0, "nobody replaces a node's keys"),
        (report(3, 3, 1),           false,  0, "no such version"),
        (rotate(2, &[1, 2, 3], 1),  false,  0, "a gap"),
        (rotate(1, &[1, 2, 3], 1),  true,   1, "all members"),
        (rotate(1, &[1, 2, 3], 1),  true,   1, "a retry"),
        (rotate(1, &[1, 2, 3], 2),  false,  1, "a competing rotation"),
        (report(1, 1, 1),           true,   1, "progress"),
        (report(1, 1, 0),           true,   1, "a late retry"),
        (expire,                    true,   1, "a lost machine"),
        (rotate(2, &[1, 2, 3], 3),  false,  1, "it gets no key"),
        (rotate(2, &[1, 2], 3),     true,   2, "the others do"),
        (comeback,                  false,  2, "and it cannot return for the next one"),
    ];
    let mut state = cluster(formats::KEY_ROTATION);
    for (proposal, applied, version, why) in steps {
        assert_eq!((is_applied(&mut state, &proposal), state.keys().version()), (applied, version), "{why}");
    }
    assert_eq!(state.keys().holder(1).unwrap().version, 1);
    assert_eq!(state.keys().lineage().unwrap().links, [[3], [1]]);
    assert_eq!(state.cluster().unwrap().secrets.join_token, Some([3; 32]));

    let snapshot = state.write(Vec::new(), Vec::new()).unwrap();
    assert_eq!(State::read(&snapshot[..], 0).unwrap().state.keys(), state.keys());
}

#[test]
fn an_older_format_has_no_keys() {
    assert!(!is_applied(&mut cluster(formats::KEY_ROTATION - 1), &report(1, 1, 0)));
}
