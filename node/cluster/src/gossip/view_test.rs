//! Tests of encoding a node's gossip state and building the peer view from it.

use super::*;

fn node_info() -> NodeInfo {
    let member = Member { name: "n1".into(), address: "n1:1".into(), region: "eu".into(), zone: "a".into() };
    NodeInfo {
        member,
        admin: String::new(),
        version: "0.1.0".into(),
        stays_learner: false,
        wants_no_group: false,
    }
}

fn state(encoded: &BTreeMap<String, String>) -> NodeState {
    let mut state = NodeState::for_test();
    for (key, value) in encoded {
        state.set(key, value);
    }
    state
}

fn id(node: &str, generation: u64) -> ChitchatId {
    ChitchatId::new(node, generation, ([127, 0, 0, 1], 9).into())
}

#[test]
fn gossip_state_round_trips() {
    let findings = "some".to_owned();
    let status = NodeStatus {
        serving_state: ServingState::Draining,
        findings,
        demand: "a:1: ".to_owned(),
        groups: [(4, 2)].into(),
        is_unreachable: true,
    };
    let live: BTreeMap<_, _> = [(id("3", 7), state(&encode_state(&node_info(), &status, 42)))].into();
    let gossip = ([127, 0, 0, 1], 9).into();
    let peer = Peer { info: node_info(), status, applied: 42, generation: 7, gossip };
    assert_eq!(build_view(&live), [(3, peer)].into());
}

#[test]
#[rustfmt::skip]
fn nodes_with_incomplete_state_are_excluded() {
    let full = encode_state(&node_info(), &NodeStatus::default(), 1);
    let without = |key: &str| { let mut encoded = full.clone(); encoded.remove(key); encoded };
    let with = |key: &str, value: &str| { let mut encoded = full.clone(); encoded.insert(key.into(), value.into()); encoded };
    let cases = [
        // node        state                     counts  why
        ("3",          full.clone(),             true),
        ("3",          with("later", "x"),       true),  // a newer version adds keys
        ("3",          without("findings"),      true),  // an older version has none
        ("n3",         full.clone(),             false), // not an id
        ("-3",         full.clone(),             false),
        ("3",          BTreeMap::new(),          false), // its state has not arrived yet
        ("3",          without("rpc"),           false),
        ("3",          without("name"),          false),
        ("3",          without("region"),        false),
        ("3",          without("zone"),          false),
        ("3",          without("version"),       false),
        ("3",          without("duty"),          false),
        ("3",          with("duty", "sleeping"), false),
        ("3",          with("applied", "many"),  false),
    ];
    for (number, (node, encoded, counts)) in cases.into_iter().enumerate() {
        assert_eq!(build_view([(&id(node, 1), &state(&encoded))]).len(), usize::from(counts), "case {number}");
    }
}

#[test]
fn newest_generation_of_a_node_wins() {
    let encoded = |applied| state(&encode_state(&node_info(), &NodeStatus::default(), applied));
    let applied = |live: &[(ChitchatId, NodeState)]| -> Vec<_> {
        build_view(&live.iter().cloned().collect::<BTreeMap<_, _>>())
            .into_iter()
            .map(|(node, peer)| (node, peer.applied))
            .collect()
    };
    let starts = [
        (id("3", 9), encoded(9)),
        (id("3", 10), encoded(10)),
        (id("3", 8), encoded(8)),
        (id("4", 1), encoded(1)),
    ];
    assert_eq!(applied(&starts), [(3, 10), (4, 1)]);
    let spelled_otherwise = [(id("03", 10), encoded(10)), (id("3", 9), encoded(9))];
    assert_eq!(applied(&spelled_otherwise), [(3, 10)], "the order does not matter");
}

#[test]
fn gossip_state_size_is_bounded() {
    let findings = "f".repeat(MAX_FINDINGS_BYTES);
    let mut longest = node_info();
    longest.member.name = "n".repeat(480);
    let too_large = longest.check().unwrap_err();
    assert!(too_large.to_string().contains(&too_large.len.to_string()));
    longest.member.name = "n".repeat(440);
    longest.check().unwrap();
    let encoded = encode_state(
        &longest,
        &NodeStatus {
            serving_state: ServingState::Draining,
            findings,
            demand: "d".repeat(MAX_ANNOUNCEMENT_BYTES),
            groups: [(4_000, 9_000)].into(),
            is_unreachable: true,
        },
        u64::MAX,
    );
    let len: usize = encoded.iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(len <= MAX_STATE_BYTES, "{len} bytes");
    assert_eq!(encoded[FINDINGS].len(), MAX_FINDINGS_BYTES);
}
