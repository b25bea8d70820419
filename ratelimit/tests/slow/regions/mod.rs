//! The guarantees of regional groups and reserves, case by case. `seeded` checks them under random faults.

mod forfeits;
mod harness;
mod jobs;
mod overrides;
mod pairs;
mod rules;
mod seeded;
mod stock;
#[path = "../../../src/test_rng.rs"]
mod test_rng;

use harness::{GLOBAL, Harness, LIMIT, Node, ROLLING, bucket, item, minutes};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::command::{Adjustment, BucketAdjustment, Item, Target};
use tollgate_ratelimit::quota_state::outcome::Verdict::{self, Exhausted, Granted, TooLarge, Unreachable};
use tollgate_ratelimit::quota_state::regions::{GRANT_PERMIT_MS, RegionCommand};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

/// Half of the limit, split among three regions.
const ADVANCE: u64 = 100;

fn three(window: Window) -> (Harness, [Node; 3]) {
    let mut sim = Harness::new(window);
    let nodes = [0, 1, 2].map(|region| sim.create_group(region).expect("the first"));
    sim.sync(&nodes, 2);
    (sim, nodes)
}

const fn is_spent(verdict: Verdict) -> bool {
    matches!(verdict, Exhausted { .. })
}

#[test]
fn first_request_is_served_locally_and_one_region_can_spend_all() {
    let (mut sim, all @ [ap, eu, _]) = three(Window::Lifetime);
    assert_eq!(sim.spend(ap, "alice", 10, &[]), Granted, "the world was not asked");
    sim.sync(&all, 2);
    let seen = sim.global().bucket(&bucket("alice"), Timestamp(0)).unwrap();
    assert_eq!(
        (seen.spent, seen.outstanding, seen.free),
        (10, 0, 590),
        "what lies in regions counts as left"
    );
    assert_eq!(sim.spend(eu, "alice", LIMIT + 1, &all), TooLarge { limit: LIMIT });
    assert_eq!(sim.spend(eu, "alice", 590, &all), Granted);
    assert!(is_spent(sim.spend(ap, "alice", 1, &all)));
    assert_eq!(sim.spend(sim.direct[0], "bob", LIMIT, &all), Granted, "and so can a node without a group");
}

#[test]
fn a_credit_and_a_limit_reach_regions() {
    let (mut sim, all @ [ap, eu, _]) = three(Window::Lifetime);
    assert_eq!(sim.spend(ap, "alice", LIMIT, &all), Granted);
    assert!(is_spent(sim.spend(ap, "alice", 1, &all)));
    let text = || "x".to_owned();
    let buckets = vec![BucketAdjustment { bucket: bucket("alice"), window: None, amount: 50 }];
    sim.apply(
        GLOBAL,
        Command::Adjust(Box::new(Adjustment {
            id: text(),
            by: text(),
            reason: text(),
            buckets,
            rows: vec![],
        })),
    );
    assert_eq!(sim.spend(ap, "alice", 50, &all), Granted);

    assert_eq!(sim.spend(ap, "bob", 60, &[]), Granted);
    sim.limit(60);
    sim.sync(&all, 5);
    for node in [ap, eu] {
        assert!(is_spent(sim.spend(node, "bob", 1, &all)));
    }
    assert_eq!(sim.spend(eu, "carol", 61, &all), TooLarge { limit: 60 });
    assert_eq!(sim.spend(eu, "carol", 60, &all), Granted);
}

#[test]
fn a_region_that_is_cut_off_has_its_advance_in_each_window_of_its_grant_permit() {
    let (mut sim, [ap, eu, us]) = three(minutes());
    sim.sync(&[eu, us], 3_600);
    assert_eq!(sim.spend(ap, "alice", ADVANCE, &[]), Granted);
    assert_eq!(sim.spend(ap, "alice", 1, &[]), Unreachable, "nobody there knows that it is spent");
    assert_eq!(sim.spend(eu, "alice", LIMIT - ADVANCE, &[eu, us]), Granted);
    assert!(is_spent(sim.spend(us, "alice", 1, &[eu, us])));

    sim.sync(&[eu, us], GRANT_PERMIT_MS / 1_000 - 3_600 + 45);
    assert_eq!(sim.spend(ap, "bob", 1, &[]), Unreachable);
    assert_eq!(sim.spend(eu, "alice", LIMIT, &[eu, us]), Granted, "the others have all again");
    sim.sync(&[ap, eu, us], 3);
    assert!(is_spent(sim.spend(ap, "alice", 1, &[ap, eu, us])), "a new permit gives nothing that is spent");
    assert_eq!(sim.global().total_spent(bucket("").budget), 2 * LIMIT);
}

#[test]
fn a_rate_is_divided_while_a_region_is_cut_off() {
    let (mut sim, [ap, eu, us]) = three(ROLLING);
    let mut spent = [0; 2];
    for second in 0..660 {
        sim.sync(&[eu, us], 1);
        for (sum, node) in spent.iter_mut().zip([ap, sim.direct[1]]) {
            while sim.spend(node, "alice", 1, &[]) == Granted {
                *sum += u64::from(second >= 60);
            }
        }
    }
    assert_eq!(spent, [10 * ADVANCE, 10 * (LIMIT - ADVANCE)], "in ten minutes");
}

#[test]
fn what_a_lost_group_may_have_spent_is_withheld_until_an_operator_frees_it() {
    let (mut sim, [ap, eu, us]) = three(Window::Lifetime);
    sim.apply(GLOBAL, RegionCommand::GiveUp { group: ap.quota_state });
    sim.advance(2 * GRANT_PERMIT_MS);
    sim.sync(&[eu, us], 2);
    assert_eq!(sim.spend(eu, "alice", LIMIT - ADVANCE, &[eu, us]), Granted);
    assert!(is_spent(sim.spend(eu, "alice", 1, &[eu, us])));
    sim.apply(GLOBAL, RegionCommand::Release { group: ap.quota_state });
    assert_eq!(sim.spend(eu, "alice", ADVANCE, &[eu, us]), Granted);

    let (mut sim, [ap, ..]) = three(minutes());
    sim.apply(GLOBAL, RegionCommand::GiveUp { group: ap.quota_state });
    sim.advance(GRANT_PERMIT_MS + 60_000);
    assert!(!sim.global().groups().contains_key(&ap.quota_state), "or until its windows are over");
}

#[test]
fn a_reserve_is_for_its_region_alone() {
    let (mut grouped, in_groups) = three(Window::Lifetime);
    let mut plain = Harness::new(Window::Lifetime);
    let direct = [0, 1, 2].map(|region| plain.direct[region]);
    for (sim, all @ [ap, eu, us]) in [(&mut grouped, in_groups), (&mut plain, direct)] {
        sim.reserve([200, 100, 0]);
        sim.sync(&all, 5);
        assert_eq!(sim.spend(ap, "alice", 50, &all), Granted);
        assert_eq!(sim.spend(us, "alice", 300, &all), Granted, "all that nobody has reserved");
        assert!(is_spent(sim.spend(us, "alice", 1, &all)));
        assert!(is_spent(sim.spend(eu, "alice", 101, &all)));
        assert_eq!(sim.spend(eu, "alice", 100, &all), Granted);
        assert_eq!(sim.spend(ap, "alice", 150, &all), Granted);
        assert_eq!(sim.spend(ap, "bob", 500, &all), Granted, "a reserve is no cap");
    }
}

#[test]
fn overrun_is_covered_only_up_to_the_global_limit() {
    let (mut sim, all @ [ap, ..]) = three(Window::Lifetime);
    let lease = sim.ask(ap, "alice", 0).unwrap().lease;
    for (overrun, covered) in [(250, 250), (700, LIMIT)] {
        let mut state = None;
        for _ in 0..4 {
            state = sim.send(ap, Item { overrun, ..item(Target::Lease(lease)) });
            sim.sync(&all, 2);
        }
        assert_eq!(state.unwrap().covered, covered);
        assert_eq!(sim.global().total_spent(bucket("").budget), overrun);
    }
}

#[test]
fn larger_advance_skips_a_closing_bucket() {
    let mut sim = Harness::new(Window::Lifetime);
    let ap = sim.create_group(0).unwrap();
    sim.spend(ap, "alice", 0, &[]);
    for _claimed_and_closed in 0..2 {
        sim.deliver_report(ap.quota_state);
        sim.advance(1_000);
        sim.deliver_notices(ap.quota_state);
    }
    assert_eq!(sim.spend(sim.direct[1], "alice", LIMIT - ADVANCE, &[]), Granted);
    sim.reserve([300, 0, 0]);
    sim.deliver_notices(ap.quota_state);
    assert_ne!(sim.spend(ap, "alice", ADVANCE + 1, &[]), Granted);
    assert_eq!(sim.spend(ap, "bob", 300, &[]), Granted);
}

#[test]
fn new_grant_permit_excludes_earlier_spend() {
    let mut sim = Harness::new(minutes());
    let ap = sim.create_group(0).unwrap();
    sim.advance(2 * GRANT_PERMIT_MS);
    assert_eq!(sim.spend(sim.direct[1], "alice", LIMIT, &[]), Granted);
    sim.sync(&[ap], 2);
    assert_ne!(sim.spend(ap, "alice", 1, &[]), Granted);
    assert_eq!(sim.spend(ap, "bob", 1, &[]), Granted);
}

#[test]
fn a_group_forgets_idle_users() {
    let (mut sim, all @ [ap, ..]) = three(Window::Lifetime);
    assert_eq!(sim.spend(ap, "alice", 10, &[]), Granted);
    sim.sync(&all, 5);
    assert_eq!(sim.quota_states[&ap.quota_state].buckets().count(), 0);
    assert_eq!(sim.global().leases(&bucket("alice"), Timestamp(0)), []);
    assert_eq!(sim.spend(ap, "alice", ADVANCE, &[]), Granted, "and has a whole advance when they come back");
}

/// The encoding of data format 3. Any change needs a new format version.
#[test]
fn log_and_snapshot_encodings_are_stable() {
    let mut sim = Harness::new(minutes());
    let all @ [ap, eu] = [0, 1].map(|region| sim.create_group(region).unwrap());
    sim.reserve([50, 0, 0]);
    assert_eq!(sim.spend(ap, "alice", 590, &all), Granted);
    sim.ask(eu, "alice", 20);
    sim.apply(GLOBAL, RegionCommand::Close { group: ap.quota_state });
    sim.sync(&all, 1);
    sim.apply(GLOBAL, RegionCommand::GiveUp { group: ap.quota_state });
    assert_encoding(sim, "regions.txt");
}

/// Compares the snapshots and the log with a golden file.
#[expect(clippy::disallowed_methods, reason = "a golden file is renewed on request")]
fn assert_encoding(mut sim: Harness, file: &str) {
    let hex =
        |bytes: &Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat() + "\n";
    let text: String = sim.restart().iter().chain(&sim.log).map(hex).collect();
    let path = format!("{}/testdata/wire/{file}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, &text).expect("the file is writable");
    }
    assert_eq!(std::fs::read_to_string(path).expect("the file exists"), text);
}
