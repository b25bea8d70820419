//! The guarantees of regional groups and reserves, case by case. `seeded` checks them under random faults.

mod bench;
mod seeded;
#[path = "../../src/test_rng.rs"]
mod test_rng;

use bench::{Bench, LIMIT, Node, ROLLING, WORLD, bucket, item, minutes};
use tollgate_ratelimit::Command;
use tollgate_ratelimit::ledger::command::{Adjustment, BucketAdjustment, Item, Target};
use tollgate_ratelimit::ledger::outcome::Verdict::{self, Exhausted, Granted, TooLarge, Unreachable};
use tollgate_ratelimit::ledger::regions::{MANDATE_MS, RegionCommand};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

/// Half of the limit, split among three regions.
const ADVANCE: u64 = 100;

fn three(window: Window) -> (Bench, [Node; 3]) {
    let mut bench = Bench::new(window);
    let nodes = [0, 1, 2].map(|region| bench.found(region).expect("the first"));
    bench.talk(&nodes, 2);
    (bench, nodes)
}

const fn is_spent(verdict: Verdict) -> bool {
    matches!(verdict, Exhausted { .. })
}

#[test]
fn a_first_request_is_paid_in_its_region_and_one_region_can_have_all() {
    let (mut bench, all @ [ap, eu, _]) = three(Window::Lifetime);
    assert_eq!(bench.spend(ap, "alice", 10, &[]), Granted, "the world was not asked");
    bench.talk(&all, 2);
    let seen = bench.world().bucket(&bucket("alice"), Timestamp(0)).unwrap();
    assert_eq!(
        (seen.spent, seen.outstanding, seen.free),
        (10, 0, 590),
        "what lies in regions counts as left"
    );
    assert_eq!(bench.spend(eu, "alice", LIMIT + 1, &all), TooLarge { limit: LIMIT });
    assert_eq!(bench.spend(eu, "alice", 590, &all), Granted);
    assert!(is_spent(bench.spend(ap, "alice", 1, &all)));
    assert_eq!(
        bench.spend(bench.direct[0], "bob", LIMIT, &all),
        Granted,
        "and so can a node without a group"
    );
}

#[test]
fn a_credit_and_a_limit_reach_regions() {
    let (mut bench, all @ [ap, eu, _]) = three(Window::Lifetime);
    assert_eq!(bench.spend(ap, "alice", LIMIT, &all), Granted);
    assert!(is_spent(bench.spend(ap, "alice", 1, &all)));
    let (text, buckets) =
        (|| "x".to_owned(), vec![BucketAdjustment { bucket: bucket("alice"), window: None, amount: 50 }]);
    bench.apply(
        WORLD,
        Command::Adjust(Box::new(Adjustment {
            id: text(),
            by: text(),
            reason: text(),
            buckets,
            rows: vec![],
        })),
    );
    assert_eq!(bench.spend(ap, "alice", 50, &all), Granted);

    assert_eq!(bench.spend(ap, "bob", 60, &[]), Granted);
    bench.limit(60);
    bench.talk(&all, 5);
    for node in [ap, eu] {
        assert!(is_spent(bench.spend(node, "bob", 1, &all)));
    }
    assert_eq!(bench.spend(eu, "carol", 61, &all), TooLarge { limit: 60 });
    assert_eq!(bench.spend(eu, "carol", 60, &all), Granted);
}

#[test]
fn a_region_that_is_cut_off_has_its_advance_in_each_window_of_its_mandate() {
    let (mut bench, [ap, eu, us]) = three(minutes());
    bench.talk(&[eu, us], 3_600);
    assert_eq!(bench.spend(ap, "alice", ADVANCE, &[]), Granted);
    assert_eq!(bench.spend(ap, "alice", 1, &[]), Unreachable, "nobody there knows that it is spent");
    assert_eq!(bench.spend(eu, "alice", LIMIT - ADVANCE, &[eu, us]), Granted);
    assert!(is_spent(bench.spend(us, "alice", 1, &[eu, us])));

    bench.talk(&[eu, us], MANDATE_MS / 1_000 - 3_600 + 45);
    assert_eq!(bench.spend(ap, "bob", 1, &[]), Unreachable);
    assert_eq!(bench.spend(eu, "alice", LIMIT, &[eu, us]), Granted, "the others have all again");
    bench.talk(&[ap, eu, us], 3);
    assert!(
        is_spent(bench.spend(ap, "alice", 1, &[ap, eu, us])),
        "a new mandate gives nothing that is spent"
    );
    assert_eq!(bench.world().total_spent(bucket("").budget), 2 * LIMIT);
}

#[test]
fn a_rate_is_divided_while_a_region_is_cut_off() {
    let (mut bench, [ap, eu, us]) = three(ROLLING);
    let mut spent = [0; 2];
    for second in 0..660 {
        bench.talk(&[eu, us], 1);
        for (sum, node) in spent.iter_mut().zip([ap, bench.direct[1]]) {
            while bench.spend(node, "alice", 1, &[]) == Granted {
                *sum += u64::from(second >= 60);
            }
        }
    }
    assert_eq!(spent, [10 * ADVANCE, 10 * (LIMIT - ADVANCE)], "in ten minutes");
}

#[test]
fn what_a_lost_group_may_have_spent_is_withheld_until_an_operator_frees_it() {
    let (mut bench, [ap, eu, us]) = three(Window::Lifetime);
    bench.apply(WORLD, RegionCommand::GiveUp { group: ap.ledger });
    bench.pass(2 * MANDATE_MS);
    bench.talk(&[eu, us], 2);
    assert_eq!(bench.spend(eu, "alice", LIMIT - ADVANCE, &[eu, us]), Granted);
    assert!(is_spent(bench.spend(eu, "alice", 1, &[eu, us])));
    bench.apply(WORLD, RegionCommand::Release { group: ap.ledger });
    assert_eq!(bench.spend(eu, "alice", ADVANCE, &[eu, us]), Granted);

    let (mut bench, [ap, ..]) = three(minutes());
    bench.apply(WORLD, RegionCommand::GiveUp { group: ap.ledger });
    bench.pass(MANDATE_MS + 60_000);
    assert!(!bench.world().groups().contains_key(&ap.ledger), "or until its windows are over");
}

#[test]
fn a_reserve_is_for_its_region_alone() {
    let (mut grouped, in_groups) = three(Window::Lifetime);
    let mut plain = Bench::new(Window::Lifetime);
    let direct = [0, 1, 2].map(|region| plain.direct[region]);
    for (bench, all @ [ap, eu, us]) in [(&mut grouped, in_groups), (&mut plain, direct)] {
        bench.reserve([200, 100, 0]);
        bench.talk(&all, 5);
        assert_eq!(bench.spend(ap, "alice", 50, &all), Granted);
        assert_eq!(bench.spend(us, "alice", 300, &all), Granted, "all that nobody has reserved");
        assert!(is_spent(bench.spend(us, "alice", 1, &all)));
        assert!(is_spent(bench.spend(eu, "alice", 101, &all)));
        assert_eq!(bench.spend(eu, "alice", 100, &all), Granted);
        assert_eq!(bench.spend(ap, "alice", 150, &all), Granted);
        assert_eq!(bench.spend(ap, "bob", 500, &all), Granted, "a reserve is no cap");
    }
}

#[test]
fn an_overrun_is_covered_only_as_far_as_the_world_has_room() {
    let (mut bench, all @ [ap, ..]) = three(Window::Lifetime);
    let lease = bench.ask(ap, "alice", 0).unwrap().lease;
    for (overrun, covered) in [(250, 250), (700, LIMIT)] {
        let mut told = None;
        for _ in 0..4 {
            told = bench.say(ap, Item { overrun, ..item(Target::Lease(lease)) });
            bench.talk(&all, 2);
        }
        assert_eq!(told.unwrap().covered, covered);
        assert_eq!(bench.world().total_spent(bucket("").budget), overrun);
    }
}

#[test]
fn a_larger_advance_is_not_for_a_bucket_whose_end_is_on_its_way() {
    let mut bench = Bench::new(Window::Lifetime);
    let ap = bench.found(0).unwrap();
    bench.spend(ap, "alice", 0, &[]);
    for _claimed_and_closed in 0..2 {
        bench.up(ap.ledger);
        bench.pass(1_000);
        bench.down(ap.ledger);
    }
    assert_eq!(bench.spend(bench.direct[1], "alice", LIMIT - ADVANCE, &[]), Granted);
    bench.reserve([300, 0, 0]);
    bench.down(ap.ledger);
    assert_ne!(bench.spend(ap, "alice", ADVANCE + 1, &[]), Granted);
    assert_eq!(bench.spend(ap, "bob", 300, &[]), Granted);
}

#[test]
fn a_new_mandate_is_not_for_what_was_spent_without_it() {
    let mut bench = Bench::new(minutes());
    let ap = bench.found(0).unwrap();
    bench.pass(2 * MANDATE_MS);
    assert_eq!(bench.spend(bench.direct[1], "alice", LIMIT, &[]), Granted);
    bench.talk(&[ap], 2);
    assert_ne!(bench.spend(ap, "alice", 1, &[]), Granted);
    assert_eq!(bench.spend(ap, "bob", 1, &[]), Granted);
}

#[test]
fn a_group_forgets_idle_users() {
    let (mut bench, all @ [ap, ..]) = three(Window::Lifetime);
    assert_eq!(bench.spend(ap, "alice", 10, &[]), Granted);
    bench.talk(&all, 5);
    assert_eq!(bench.ledgers[&ap.ledger].buckets().count(), 0);
    assert_eq!(bench.world().leases(&bucket("alice"), Timestamp(0)), []);
    assert_eq!(
        bench.spend(ap, "alice", ADVANCE, &[]),
        Granted,
        "and has a whole advance when they come back"
    );
}

/// The encoding of data format 3. Any change needs a new format version.
#[test]
#[expect(clippy::disallowed_methods, reason = "a golden file is renewed on request")]
fn logs_and_snapshots_have_the_bytes_that_they_had() {
    let mut bench = Bench::new(minutes());
    let all @ [ap, eu] = [0, 1].map(|region| bench.found(region).unwrap());
    bench.reserve([50, 0, 0]);
    assert_eq!(bench.spend(ap, "alice", 590, &all), Granted);
    bench.ask(eu, "alice", 20);
    bench.apply(WORLD, RegionCommand::Close { group: ap.ledger });
    bench.talk(&all, 1);
    bench.apply(WORLD, RegionCommand::GiveUp { group: ap.ledger });
    let hex =
        |bytes: &Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat() + "\n";
    let text: String = bench.restart().iter().chain(&bench.log).map(hex).collect();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/wire/regions.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    assert_eq!(std::fs::read_to_string(path).unwrap(), text);
}
