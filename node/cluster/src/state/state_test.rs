//! Tests of which entries the replicated state accepts and refuses, and that it is deterministic across snapshots.

use tollgate_ratelimit::budget::{Budget, Enforcement, OnExhausted};
use tollgate_ratelimit::overrides::{Definition, Overrides};
use tollgate_ratelimit::quota_state::command::{Command, NodeId};
use tollgate_ratelimit::quota_state::outcome::{Outcome, Rejected};
use tollgate_ratelimit::selector::BudgetSelector;
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::unit::Unit;
use tollgate_ratelimit::window::Window;

use super::ciphertext::Ciphertext;
use super::cluster::{Authority, Bootstrap, Change, FORMAT, MAX_SECRET_BYTES, Secrets, Setting};
use super::history::Record;
use super::nodes::Member;
use super::nodes::{FIRST_NODE, NodeRemoval, NodeStart, Registration};
use super::resources::{Edit, Expected, MAX_MANIFEST_BYTES, Manifest, ResourceKey};
use super::snapshot::RestoreError;
use super::*;

const CLUSTER: [u8; 16] = *b"the one and only";

fn member(name: &str) -> Member {
    Member { name: name.to_owned(), address: format!("{name}:7000"), ..Member::default() }
}

fn bootstrap() -> Bootstrap {
    Bootstrap {
        cluster: CLUSTER,
        format: FORMAT,
        first: member("n1"),
        voters: 3,
        secrets: Secrets { gossip_keys: vec![Ciphertext(vec![1; 48])], ..Secrets::default() },
    }
}

fn bootstrap_with(change: impl FnOnce(&mut Bootstrap)) -> Proposal {
    let mut founding = bootstrap();
    change(&mut founding);
    Proposal::Bootstrap(Box::new(founding))
}

fn change(expects: u64, setting: Setting) -> Proposal {
    Proposal::Change(Box::new(Change { expects, setting }))
}

fn register(request: u8, name: &str) -> Proposal {
    Proposal::Register(Box::new(Registration { request: [request; 16], member: member(name) }))
}

fn arrive(node: u64, incarnation: u64, name: &str) -> Proposal {
    Proposal::RecordStart(Box::new(NodeStart { node, incarnation, member: member(name) }))
}

fn forget(node: u64) -> Proposal {
    Proposal::Forget(NodeRemoval { node, at: Timestamp(50) })
}

fn key(name: &str) -> ResourceKey {
    let [group, kind, namespace] = ["tollgate.dev", "Budget", "default"].map(str::to_owned);
    ResourceKey::new(&group, &kind, &namespace, name)
}

fn edit(name: &str, expects: Expected, text: Option<&str>) -> Edit {
    let manifest = text.map(|text| Manifest::Plain(text.as_bytes().to_vec()));
    Edit { key: key(name), expects, manifest }
}

fn open(node: u64) -> Proposal {
    let commands = vec![Command::OpenSession { node: NodeId(node), incarnation: 1 }];
    Proposal::Quota { at: Timestamp(10), commands }
}

fn serialized(state: &State) -> Vec<u8> {
    state.write(b"here".to_vec(), Vec::new()).expect("memory")
}

/// A state after these entries, the first at index 2, as in a real log.
fn after(proposals: &[Proposal]) -> State {
    let mut state = State::new(1);
    for (index, proposal) in (2..).zip(proposals) {
        state.apply(index, proposal).expect("known");
    }
    state
}

/// Applies the entries in order and checks each result. A refused entry must not change the state.
fn check(steps: &[(Proposal, Applied, &str)]) -> State {
    let mut state = State::new(1);
    for (index, (proposal, expected, why)) in (2..).zip(steps) {
        let before = serialized(&state);
        let effect = state.apply(index, proposal).expect("known");
        assert_eq!(effect.applied, *expected, "entry {index}: {why}");
        if matches!(expected, Applied::Refused(_)) {
            assert_eq!(serialized(&state), before, "entry {index} was refused and left something: {why}");
            assert_eq!(effect.changed, None, "{why}");
        }
    }
    state
}

fn refused(refused: Refused) -> Applied {
    Applied::Refused(refused)
}

fn conflict(what: &str, expected: u64, got: u64) -> Applied {
    refused(Refused::Conflict { what: what.to_owned(), expected, got })
}

#[test]
fn cluster_is_bootstrapped_once_and_first() {
    let voters = |got: &str| refused(Refused::invalid("voters", "1, 3 or 5", got));
    let other = bootstrap_with(|founding| founding.cluster = [9; 16]);
    let even = bootstrap_with(|founding| founding.voters = 4);
    let nameless = bootstrap_with(|founding| founding.first.name.clear());
    let large = Authority { certificate: vec![0; MAX_SECRET_BYTES + 1], key: Ciphertext(vec![]) };
    let bytes = MAX_SECRET_BYTES as u64 + 1;
    let max = MAX_SECRET_BYTES as u64;
    let too_long = refused(Refused::TooLong { what: "the CA certificate".to_owned(), bytes, max });
    let changed = |revision| Applied::ClusterChanged { revision };
    #[rustfmt::skip]
    let steps = [
        (register(2, "n2"),                      refused(Refused::NotBootstrapped), "nothing comes before the founding"),
        (open(1),                                refused(Refused::NotBootstrapped), "not even what the quota state would refuse"),
        (even,                                   voters("4"),                  "an even number is no better than one less"),
        (nameless,          refused(Refused::invalid("name", "a value", "an empty string")), "the first node is a node"),
        (bootstrap_with(|_| ()),                          Applied::Bootstrapped,             "a cluster"),
        (bootstrap_with(|_| ()),                          Applied::Bootstrapped,             "a retry after a lost response"),
        (other,             refused(Refused::AlreadyBootstrapped { cluster: CLUSTER }), "another cluster's founding"),
        (change(5, Setting::Voters(5)),          conflict("the cluster", 5, 6), "a wrong revision"),
        (change(6, Setting::Voters(5)),          changed(10),                  "the current revision"),
        (change(6, Setting::Voters(3)),          conflict("the cluster", 6, 10), "a stale revision"),
        (change(10, Setting::Voters(2)),         voters("2"),                  "an even number"),
        (change(10, Setting::Authority(Some(large))), too_long,                "limits also apply to changes"),
        (change(10, Setting::GossipKeys(vec![Ciphertext(vec![]); 3])),
                            refused(Refused::full("gossip keys", 2)),          "one old key at most"),
        (change(10, Setting::Format(0)),
                            refused(Refused::invalid("format", "the current data format or a newer one", 0)), "never back"),
        (change(10, Setting::JoinToken(Some([7; 32]))), changed(16),           "a token"),
        (change(16, Setting::Preferred(vec![1; 6])), refused(Refused::full("preferred voters", 5)), "more than may vote"),
        (change(16, Setting::Preferred(vec![9, 1])), changed(18),              "preferred voters"),
    ];
    let state = check(&steps);
    let cluster = state.cluster().expect("founded");
    assert_eq!((cluster.voters, cluster.secrets.join_token, cluster.revision), (5, Some([7; 32]), 18));
    assert_eq!(cluster.preferred, [9, 1]);
    assert_eq!(state.nodes().node(FIRST_NODE).map(|node| node.member.name.as_str()), Some("n1"));
}

#[test]
fn a_newer_format_stops_the_node_and_is_not_refused() {
    let too_new = Err(UnsupportedFormat { supported: FORMAT, got: FORMAT + 1 });
    let mut state = State::new(1);
    assert_eq!(state.apply(2, &bootstrap_with(|founding| founding.format = FORMAT + 1)), too_new);
    state.apply(3, &bootstrap_with(|_| ())).expect("known");
    let before = serialized(&state);
    assert_eq!(state.apply(4, &change(3, Setting::Format(FORMAT + 1))), too_new);
    assert_eq!(serialized(&state), before);
}

#[test]
fn node_ids_are_never_reused() {
    let registered = |node| Applied::Registered { node };
    let old = |newest, got| refused(Refused::OldIncarnation { node: 3, newest, got });
    let gone = |name: &str| refused(Refused::ForgottenNode { node: 3, name: name.to_owned() });
    #[rustfmt::skip]
    let steps = [
        (bootstrap_with(|_| ()),         Applied::Bootstrapped,  "a cluster"),
        (register(2, "n2"),     registered(3),     "the entry's index is the id"),
        (register(2, "n2"),     registered(3),     "asked twice, the same one"),
        (register(3, "n2"),     registered(5),     "a name is only a label"),
        (arrive(3, 1, "n2"),    Applied::StartRecorded,  "its first run"),
        (arrive(3, 1, "n2"),    Applied::StartRecorded,  "repeated"),
        (arrive(3, 1, "copy"),  old(1, 1),         "a copy of its data folder, elsewhere"),
        (arrive(3, 4, "moved"), Applied::StartRecorded,  "runs need not be counted without gaps"),
        (arrive(3, 2, "n2"),    old(4, 2),         "an old run that comes late"),
        (arrive(4, 1, "n2"),    refused(Refused::UnknownNode { node: 4 }), "an id that was never handed out"),
        (forget(3),             Applied::Forgotten, "it never comes back"),
        (forget(3),             Applied::Forgotten, "repeated"),
        (forget(4),             refused(Refused::UnknownNode { node: 4 }), "there is none"),
        (arrive(3, 5, "moved"), gone("moved"),     "a forgotten node restarts"),
        (register(2, "n2"),     gone("moved"),     "its old request is refused too"),
        (register(4, "n2"),     registered(17),    "it may join as a new node"),
    ];
    let state = check(&steps);
    assert_eq!(state.nodes().all().map(|(id, _)| id).collect::<Vec<_>>(), [1, 5, 17]);
    assert_eq!(state.nodes().forgotten().map(|(id, gone)| (id, gone.at.0)).collect::<Vec<_>>(), [(3, 50)]);
}

#[test]
fn sessions_require_a_registered_node() {
    let mut state = after(&[bootstrap_with(|_| ()), register(2, "n2")]);
    let mut outcome = |index, proposal: &Proposal| {
        let effect = state.apply(index, proposal).expect("known");
        let Applied::Quota(mut outcomes) = effect.applied else { panic!("{effect:?}") };
        outcomes.pop().expect("one")
    };
    assert!(matches!(outcome(4, &open(3)), Outcome::SessionOpened { .. }));
    assert_eq!(outcome(5, &open(4)), Outcome::Rejected(Rejected::UnknownNode), "no node has this id");
    let bypass = vec![Command::ForgetNode { node: NodeId(3) }];
    let rejected = outcome(6, &Proposal::Quota { at: Timestamp(20), commands: bypass });
    assert!(
        matches!(rejected, Outcome::Rejected(Rejected::Invalid { .. })),
        "a node is forgotten as a whole"
    );

    assert_eq!(state.quota().sessions().count(), 1);
    state.apply(7, &forget(3)).expect("known");
    assert_eq!(state.quota().sessions().count(), 0, "forgetting a node closes its sessions");
    assert_eq!(state.quota().now(), Timestamp(50), "at the leader's time");
    let effect = state.apply(8, &open(3)).expect("known");
    assert_eq!(effect.applied, Applied::Quota(vec![Outcome::Rejected(Rejected::UnknownNode)]));
}

#[test]
fn commands_per_entry_are_limited() {
    let mut state = after(&[bootstrap_with(|_| ())]);
    let commands = vec![Command::Tick; quota::MAX_COMMANDS + 1];
    let effect = state.apply(3, &Proposal::Quota { at: Timestamp(99), commands }).expect("known");
    let expected = Refused::full("commands in one entry", quota::MAX_COMMANDS);
    assert_eq!(effect.applied, Applied::Refused(expected));
    assert_eq!(state.quota().now(), Timestamp(0), "none of them was applied");
}

#[test]
fn resource_edits_are_atomic() {
    use Expected::{Absent, Any, Revision};
    let edited = |revision| Applied::ResourcesEdited { revision };
    let budget = |name: &str| key(name).to_string();
    let long = "x".repeat(MAX_MANIFEST_BYTES + 1);
    let bytes = long.len() as u64;
    let max = MAX_MANIFEST_BYTES as u64;
    let twice = Refused::invalid("edits", "one edit per resource", format!("two for {}", key("a")));
    #[rustfmt::skip]
    let steps = [
        (vec![edit("a", Absent, Some("1")), edit("b", Absent, Some("1"))], edited(3), "two at once"),
        (vec![edit("c", Any, Some("1")), edit("a", Absent, Some("2"))], conflict(&budget("a"), 0, 3), "c is not written either"),
        (vec![edit("a", Revision(3), Some("2")), edit("b", Revision(2), None)], conflict(&budget("b"), 2, 3), "nor a changed"),
        (vec![edit("a", Revision(3), Some("2")), edit("b", Revision(3), None)], edited(6), "the revisions match"),
        (vec![edit("a", Any, Some("2"))],                 edited(6),  "as it is already: its revision stays"),
        (vec![edit("a", Revision(6), Some("3"))],         edited(8),  "so it is still the one that was seen"),
        (vec![edit("b", Any, None)],                      edited(8),  "taking away what is not there"),
        (vec![edit("b", Revision(3), None)],              conflict(&budget("b"), 3, 0), "unless it was expected"),
        (vec![edit("a", Any, Some("4")), edit("a", Any, None)], refused(twice), "ambiguous edits"),
        (vec![edit("", Any, Some("1"))], refused(Refused::invalid("name", "a value", "an empty string")), "no name"),
        (vec![edit("d", Any, Some("1")), edit("e", Any, Some(&long))],
                      refused(Refused::TooLong { what: budget("e"), bytes, max }), "one is too long: none is written"),
        (vec![edit("d", Any, Some(&long[1..]))],          edited(14), "the longest"),
        (vec![],                                          edited(14), "nothing to do"),
    ];
    let founded = (bootstrap_with(|_| ()), Applied::Bootstrapped, "a cluster");
    let edits = steps.map(|(edits, expected, why)| (Proposal::Edit(edits), expected, why));
    let state = check(&[vec![founded], edits.to_vec()].concat());
    let names: Vec<_> = state.resources().all().map(|(key, one)| (key.name.as_str(), one.revision)).collect();
    assert_eq!(names, [("a", 8), ("d", 14)]);
    serialized(&state);
}

/// Returns a state with data of every kind.
fn full() -> State {
    let sealed = Edit {
        manifest: Some(Manifest::Encrypted(Ciphertext(vec![9; 99]))),
        ..edit("s", Expected::Any, None)
    };
    after(&[
        bootstrap_with(|_| ()),
        register(2, "n2"),
        register(3, "n3"),
        forget(4),
        arrive(3, 7, "n2"),
        open(3),
        Proposal::Edit(vec![edit("a", Expected::Any, Some("kind: Budget")), sealed]),
        Proposal::Edit(vec![edit("a", Expected::Any, None)]),
    ])
}

#[test]
fn a_snapshot_restores_to_the_same_bytes() {
    let state = full();
    let bytes = serialized(&state);
    let restored = State::read(bytes.as_slice(), 77).expect("whole");
    assert_eq!(restored.position, b"here");
    assert_eq!(serialized(&restored.state), bytes, "whatever the seed");
    assert_eq!(restored.state.resources().revision(), 9, "also where the last change took something away");
    assert_eq!(
        serialized(&State::read(serialized(&State::new(1)).as_slice(), 1).expect("whole").state),
        serialized(&State::new(2))
    );

    let mut both = [state, restored.state];
    for (index, proposal) in (10..).zip([register(9, "n9"), forget(3), open(10), bootstrap_with(|_| ())]) {
        let effects = both.each_mut().map(|state| state.apply(index, &proposal).expect("known"));
        assert_eq!(effects[0], effects[1], "and goes on as the same");
    }
    assert_eq!(serialized(&both[0]), serialized(&both[1]));
}

#[test]
fn truncated_or_corrupt_snapshot_is_rejected() {
    let bytes = serialized(&full());
    for length in 0..bytes.len() {
        let why = State::read(&bytes[..length], 1).map(|_| ()).expect_err("cut");
        assert!(!why.may_be_intact(), "cut at {length}: {why}");
    }
    for bit in 0..bytes.len() * 8 {
        let mut flipped = bytes.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(State::read(flipped.as_slice(), 1).is_err(), "bit {bit}");
    }
}

#[test]
fn newer_snapshot_format_is_reported() {
    let mut state = full();
    state.cluster.as_mut().expect("founded").format = FORMAT + 1;
    let why = State::read(serialized(&state).as_slice(), 1).map(|_| ()).expect_err("newer");
    assert_eq!(
        why,
        RestoreError::UnsupportedFormat(UnsupportedFormat { supported: FORMAT, got: FORMAT + 1 })
    );
    assert!(why.may_be_intact(), "no fallback to an older snapshot");
    assert_eq!(
        why.to_string(),
        "the cluster uses data format 11, but this version supports up to 10: upgrade Tollgate"
    );
}

#[test]
fn format_6_refuses_the_entries_of_format_7() {
    let budget = Budget {
        name: "b".to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit: Unit::Requests,
        limit: 1,
        window: Window::Lifetime,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    };
    let define = Command::Define(Box::new(Definition { budget, overrides: Overrides::new() }));
    let records = [Record::OfferReplacements(vec![]), Record::Replace(vec![]), Record::Exhausted(vec![])];
    let quota = Proposal::Quota { at: Timestamp(1), commands: vec![define] };
    for proposal in records.map(Proposal::Record).into_iter().chain([quota]) {
        for format in [6, 7] {
            let mut state = State::new(1);
            state.apply(1, &bootstrap_with(|founding| founding.format = format)).unwrap();
            let applied = state.apply(2, &proposal).unwrap().applied;
            assert_eq!(matches!(applied, Applied::Refused(_)), format == 6, "{proposal:?}");
        }
    }
}

#[test]
fn a_raised_rolling_limit_keeps_the_spend_from_format_8_on() {
    use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
    use tollgate_ratelimit::quota_state::command::{Adjustment, BucketAdjustment};
    use tollgate_ratelimit::window::Rolling;

    let quota = |command| Proposal::Quota { at: Timestamp(1), commands: vec![command] };
    let limit = |limit| {
        quota(Command::SetBudget(Box::new(Budget {
            name: "b".to_owned(),
            covers: BudgetSelector::default(),
            per: Vec::new(),
            unit: Unit::Requests,
            limit,
            window: Window::Rolling(Rolling { period_ms: 60_000, burst: limit }),
            enforcement: Enforcement::Strict,
            on_exhausted: OnExhausted::Refuse,
        })))
    };
    let bucket = BucketName { budget: BudgetId(1), key: Key::default() };
    let debit = quota(Command::Adjust(Box::new(Adjustment {
        id: "1".to_owned(),
        by: "ann".to_owned(),
        reason: "spend".to_owned(),
        buckets: vec![BucketAdjustment { bucket, window: None, amount: -3 }],
        rows: Vec::new(),
    })));
    #[rustfmt::skip]
    let rows = [
        // created, upgraded, missing
        (7,         7,        300), // as released versions apply the same log
        (7,         8,        3),
        (8,         8,        3),
    ];
    for (created, upgraded, missing) in rows {
        let log = [
            bootstrap_with(|founding| founding.format = created),
            limit(3),
            debit.clone(),
            change(1, Setting::Format(upgraded)),
            limit(1),
            limit(300),
        ];
        let mut state = State::new(1);
        let mut restarted = State::new(2);
        for (index, proposal) in (1..).zip(&log) {
            state.apply(index, proposal).unwrap();
            restarted = State::read(serialized(&restarted).as_slice(), 2).unwrap().state;
            restarted.apply(index, proposal).unwrap();
        }
        assert_eq!(state.quota().buckets().next().unwrap().missing, missing, "{created} to {upgraded}");
        assert_eq!(serialized(&state), serialized(&restarted), "{created} to {upgraded}");
    }
}

#[test]
fn the_resource_limit_rises_with_format_8() {
    let edits = (0..=50_000).map(|number| edit(&format!("b{number}"), Expected::Any, Some("x")));
    let proposal = Proposal::Edit(edits.collect());
    for (format, stored) in [(7, 0), (8, 50_001)] {
        let mut state = after(&[bootstrap_with(|bootstrap| bootstrap.format = format)]);
        let applied = state.apply(9, &proposal).unwrap().applied;
        assert_eq!(applied == refused(Refused::full("resources", 50_000)), stored == 0, "format {format}");
        assert_eq!(state.resources.all().count(), stored, "format {format}");
    }
}

#[test]
fn buckets_keep_their_top_ups_from_format_10_on() {
    use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
    use tollgate_ratelimit::quota_state::AdjustmentKind;
    use tollgate_ratelimit::quota_state::command::{Adjustment, BucketAdjustment};

    let quota = |command| Proposal::Quota { at: Timestamp(1), commands: vec![command] };
    let budget = Budget {
        name: "b".to_owned(),
        covers: BudgetSelector::default(),
        per: Vec::new(),
        unit: Unit::Requests,
        limit: 1,
        window: Window::Lifetime,
        enforcement: Enforcement::Strict,
        on_exhausted: OnExhausted::Refuse,
    };
    let adjust = |kind: AdjustmentKind, id, amount| {
        let bucket = BucketName { budget: BudgetId(1), key: Key::default() };
        quota(Command::Adjust(Box::new(Adjustment {
            id: kind.stored_id(id),
            by: "ann".to_owned(),
            reason: "a payment".to_owned(),
            buckets: vec![BucketAdjustment { bucket, window: Some(Timestamp(0)), amount }],
            rows: Vec::new(),
        })))
    };
    // Format 9 applies the second take-back, as released versions do.
    for (upgraded, adjusted) in [(9, -10), (10, 20)] {
        let log = [
            bootstrap_with(|founding| founding.format = 9),
            quota(Command::SetBudget(Box::new(budget.clone()))),
            adjust(AdjustmentKind::TopUp, "1", 50),
            change(1, Setting::Format(upgraded)),
            adjust(AdjustmentKind::TakeBack, "1", -30),
            adjust(AdjustmentKind::TakeBack, "2", -30),
        ];
        let mut state = State::new(1);
        for (index, proposal) in (1..).zip(&log) {
            state = State::read(serialized(&state).as_slice(), 1).unwrap().state;
            state.apply(index, proposal).unwrap();
        }
        assert_eq!(state.quota().buckets().next().unwrap().adjusted, adjusted);
    }
}
