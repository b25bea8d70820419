//! Tests that a version of a grant is claimed once, and of the store's limits.

use super::*;
use crate::state::cluster::{Bootstrap, Secrets};
use crate::state::nodes::Member;
use crate::state::{Applied, Proposal, State};

const KEY: GrantKey = GrantKey { owner: [1; 16], server: [2; 16] };

fn put(token: u8) -> GrantChange {
    GrantChange::Put(Ciphertext(vec![token]))
}

fn claim(version: u64, id: u64) -> GrantChange {
    GrantChange::Claim { version, claim: Claim { id, at: Timestamp(0) } }
}

fn finish(claim: u64, token: u8) -> GrantChange {
    GrantChange::Finish { claim, content: Ciphertext(vec![token]) }
}

fn cluster(format: u32) -> State {
    let first = Member { name: "a".to_owned(), address: "a:1".to_owned(), ..Member::default() };
    let bootstrap = Bootstrap { cluster: [9; 16], format, first, voters: 1, secrets: Secrets::default() };
    let mut state = State::new(0);
    state.apply(1, &Proposal::Bootstrap(Box::new(bootstrap))).unwrap();
    state
}

#[test]
fn each_version_is_claimed_once() {
    let put_if = |version| GrantChange::PutIf { version, content: Ciphertext(vec![7]) };
    let delete = |version| GrantChange::Delete { version };
    #[rustfmt::skip]
    let steps = [
        // index, change,  applied, token afterwards
        (1,  claim(0, 1),  false, None,    "there is nothing to claim"),
        (2,  put(1),       true,  Some(1), "the user connects"),
        (3,  claim(2, 1),  true,  Some(1), "the first claim wins"),
        (4,  claim(2, 2),  false, Some(1), "the second loses"),
        (5,  claim(2, 1),  true,  Some(1), "a retry of the first"),
        (6,  finish(2, 9), false, Some(1), "only the holder finishes"),
        (7,  finish(1, 2), true,  Some(2), "the new token"),
        (8,  claim(2, 1),  false, Some(2), "a late copy of the claim"),
        (9,  finish(1, 9), false, Some(2), "a late copy of its result"),
        (10, delete(2),    false, Some(2), "an old version's failure keeps the new token"),
        (11, claim(7, 3),  true,  Some(2), "its holder is then lost"),
        (12, put(3),       true,  Some(3), "the user connects again"),
        (13, finish(3, 9), false, Some(3), "the holder returns too late"),
        (14, put_if(0),    false, Some(3), "the key is taken"),
        (15, claim(12, 4), true,  Some(3), "another refresh begins"),
        (16, delete(12),   true,  None,    "a claim does not delay an offboarding"),
        (17, finish(4, 9), false, None,    "and its result does not undo it"),
        (18, put_if(0),    true,  Some(7), "the key is free"),
    ];
    let mut grants = McpGrants::default();
    for (index, change, is_applied, token, why) in steps {
        assert_eq!(grants.apply(index, KEY, &change).is_ok(), is_applied, "{why}");
        assert_eq!(grants.get(&KEY).map(|grant| grant.content.0[0]), token, "{why}");
        assert_eq!(grants.bytes, usize::from(token.is_some()), "{why}");
    }
}

#[test]
fn limits_stop_only_new_grants() {
    let mut grants = McpGrants::default();
    for server in (0..).take(MAX_GRANTS_PER_OWNER) {
        grants.apply(1, GrantKey { server: [server; 16], ..KEY }, &put(1)).unwrap();
    }
    assert!(grants.apply(2, GrantKey { server: [200; 16], ..KEY }, &put(1)).is_err());
    assert!(grants.apply(3, GrantKey { owner: [2; 16], ..KEY }, &put(1)).is_ok(), "another user");
    assert!(grants.apply(4, KEY, &GrantChange::Put(Ciphertext(vec![0; MAX_GRANT_BYTES + 1]))).is_err());

    grants.bytes = MAX_TOTAL_BYTES;
    assert!(grants.apply(5, GrantKey { owner: [3; 16], ..KEY }, &put(1)).is_err());
    for (index, change) in [(6, put(2)), (7, claim(6, 1)), (8, finish(1, 3))] {
        assert!(grants.apply(index, KEY, &change).is_ok(), "{change:?}");
    }
}

#[test]
fn grants_need_format_10_and_survive_a_snapshot() {
    let serialize = |state: &State| state.write(Vec::new(), Vec::new()).unwrap();
    let proposal = |change| Proposal::McpGrant(KEY, Box::new(change));
    let mut old = cluster(9);
    let before = serialize(&old);
    assert!(matches!(old.apply(2, &proposal(put(1))).unwrap().applied, Applied::Refused(_)));
    assert_eq!(serialize(&old), before);

    let mut state = cluster(10);
    state.apply(2, &proposal(put(1))).unwrap();
    state.apply(3, &proposal(claim(2, 5))).unwrap();
    let restored = State::read(&serialize(&state)[..], 1).unwrap().state;
    let claim = Some(Claim { id: 5, at: Timestamp(0) });
    let expected = StoredGrant { created: 2, version: 2, content: Ciphertext(vec![1]), claim };
    assert_eq!(**restored.mcp_grants().get(&KEY).unwrap(), expected);
}
