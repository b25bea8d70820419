//! Jobs beside nodes and regional groups that lease from the same bucket.

use tollgate_ratelimit::budget::BudgetId;
use tollgate_ratelimit::quota_state::jobs::{JobCommand, JobId};
use tollgate_ratelimit::quota_state::outcome::{Rejected, Verdict};
use tollgate_ratelimit::quota_state::regions::{RegionCommand, Rules};
use tollgate_ratelimit::quota_state::{Behavior, OldRule};
use tollgate_ratelimit::window::Window;
use tollgate_ratelimit::{Command, Outcome, Row, RowKey};

use super::harness::{GLOBAL, Harness, LIMIT, ROLLING, bucket, minutes};

const fn unfunded(is_leased: bool) -> Outcome {
    Outcome::Rejected(Rejected::Unfunded { portion: 0, is_leased })
}

fn reserve(sim: &mut Harness, id: u8, amount: u64) -> Outcome {
    let portions = vec![(bucket("alice"), amount)];
    sim.apply(
        GLOBAL,
        Command::Job(Box::new(JobCommand::Reserve { id: JobId([id; 16]), portions, task: String::new() })),
    )
}

fn settle(sim: &mut Harness, id: u8, actual: u64) {
    let key = RowKey { consumer: "alice".into(), model: "m".into(), backend: "b".into(), hour: 1_666 };
    let rows = vec![(key, Row { requests: 1, ..Row::default() })];
    let receipt = (String::new(), 86_400_000);
    let command = JobCommand::Settle { id: JobId([id; 16]), actual: vec![actual], rows, receipt };
    assert_eq!(sim.apply(GLOBAL, Command::Job(Box::new(command))), Outcome::Done);
}

/// The budget's spend, and the requests in the ledger.
fn totals(sim: &Harness) -> (u64, u64) {
    (sim.global().total_spent(BudgetId(1)), sim.global().rows().rows().map(|(_, row)| row.requests).sum())
}

#[test]
fn a_job_is_charged_once_to_the_window_in_which_it_began() {
    let mut sim = Harness::new(minutes());
    assert_eq!([1, 1].map(|id| reserve(&mut sim, id, 500)), [Outcome::Done, Outcome::Done]);
    assert_eq!(reserve(&mut sim, 2, 101), unfunded(false));
    sim.advance(90_000);
    sim.restart();
    assert_eq!(reserve(&mut sim, 2, LIMIT), Outcome::Done);
    for _ in 0..2 {
        settle(&mut sim, 1, 70);
        reserve(&mut sim, 1, 500);
        assert_eq!(totals(&sim), (70 + LIMIT, 1));
    }
    assert_eq!(reserve(&mut sim, 3, 1), unfunded(false), "the refund went to the earlier window");
}

#[test]
fn a_refund_reaches_a_window_that_a_late_claim_has_reopened() {
    assert_eq!(totals_after_a_late_refund(Behavior::CURRENT), (70 + 10, 1));
    let format_8 = Behavior::CURRENT.with(OldRule::LateRefundsDropped);
    assert_eq!(totals_after_a_late_refund(format_8), (200, 1));
}

/// A job reserves 200 and costs 70. In between, a late claim of 10 reopens its bucket.
fn totals_after_a_late_refund(behavior: Behavior) -> (u64, u64) {
    let mut sim = Harness::new(minutes());
    let start = sim.now;
    let node = sim.create_group(0).unwrap();
    sim.sync(&[node], 2);
    assert_eq!(reserve(&mut sim, 1, 200), Outcome::Done);

    // The group is partitioned and its node still holds a lease when the window ends.
    assert_eq!(sim.spend(node, "alice", 10, &[]), Verdict::Granted);
    assert!(sim.ask(node, "alice", 5).is_some_and(|lease| lease.granted > 0));
    sim.sync(&[], 60);
    assert!(sim.global().bucket(&bucket("alice"), start).is_none(), "the bucket has closed");
    sim.sync(&[node], 1);
    let reopened = sim.global().bucket(&bucket("alice"), start).expect("the late claim reopens it");
    assert_eq!(reopened.spent, 10);

    sim.global_mut().set_behavior(behavior);
    settle(&mut sim, 1, 70);
    totals(&sim)
}

#[test]
fn a_reservation_that_arrives_after_its_release_has_no_effect() {
    let mut sim = Harness::new(Window::Lifetime);
    settle(&mut sim, 1, 0);
    reserve(&mut sim, 1, 500);
    assert_eq!(totals(&sim), (0, 0));
}

#[test]
fn a_cost_beyond_the_reservation_is_a_debt() {
    let mut sim = Harness::new(minutes());
    reserve(&mut sim, 1, 500);
    settle(&mut sim, 1, LIMIT + 100);
    sim.advance(60_000);
    assert_eq!(
        [LIMIT - 99, LIMIT - 100].map(|max| reserve(&mut sim, 2, max)),
        [unfunded(false), Outcome::Done]
    );
}

#[test]
fn a_rolling_bucket_is_not_refunded_what_it_has_refilled() {
    let mut sim = Harness::new(ROLLING);
    reserve(&mut sim, 1, LIMIT);
    sim.advance(20_000);
    assert_eq!(reserve(&mut sim, 2, 200), Outcome::Done);
    settle(&mut sim, 1, 0);
    assert_eq!([401, 400].map(|max| reserve(&mut sim, 3, max)), [unfunded(false), Outcome::Done]);
}

#[test]
fn a_job_can_take_what_groups_were_advanced() {
    let mut sim = Harness::new(Window::Lifetime);
    sim.apply(GLOBAL, RegionCommand::Configure(Rules::default()));
    let nodes = [0, 1, 2].map(|region| sim.create_group(region).unwrap());
    sim.sync(&nodes, 2);
    assert_eq!(reserve(&mut sim, 1, LIMIT), unfunded(true));
    sim.sync(&nodes, 2);
    assert_eq!(reserve(&mut sim, 1, LIMIT), Outcome::Done);
    assert_ne!(sim.spend(nodes[0], "alice", 1, &[]), Verdict::Granted);
    settle(&mut sim, 1, 100);
    assert_eq!(sim.spend(nodes[0], "alice", LIMIT - 100, &nodes), Verdict::Granted);
}

/// Commands are repeated and reordered, quota states restart, and groups are partitioned.
#[test]
fn jobs_and_requests_together_never_exceed_the_limit() {
    for seed in 1..=300_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |max: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % max
        };
        let mut sim = Harness::new(Window::Lifetime);
        sim.apply(GLOBAL, RegionCommand::Configure(Rules::default()));
        let nodes = [0, 1, 2].map(|region| sim.create_group(region).unwrap());
        let mut spent = 0;
        let mut settled = 0;
        for _ in 0..120 {
            let id = u8::try_from(below(12)).unwrap();
            let node = usize::try_from(below(3)).unwrap();
            let held = |sim: &Harness| {
                sim.global().jobs().open.get(&JobId([id; 16])).map(|job| job.portions[0].amount)
            };
            match below(8) {
                0 | 1 => drop(reserve(&mut sim, id, below(200))),
                2 => {
                    let actual = held(&sim).map(|reserved| below(reserved + 1));
                    spent += actual.unwrap_or(0);
                    settled += u64::from(actual.is_some());
                    settle(&mut sim, id, actual.unwrap_or(50));
                }
                3 => drop(sim.restart()),
                4 => sim.sync(&nodes[node..], below(20)),
                _ => {
                    let node = if below(2) == 0 { nodes[node] } else { sim.direct[node] };
                    let Some(lease) = sim.ask(node, "alice", 1 + below(30)) else { continue };
                    sim.settle(node, &lease, (lease.granted, 0));
                    spent += lease.granted;
                }
            }
            let reserved: u64 = sim.global().jobs().open.values().map(|job| job.portions[0].amount).sum();
            assert!(spent + reserved <= LIMIT, "seed {seed}: {spent} spent and {reserved} reserved");
        }
        sim.sync(&nodes, 5);
        let reserved: u64 = sim.global().jobs().open.values().map(|job| job.portions[0].amount).sum();
        assert_eq!(totals(&sim), (spent + reserved, settled), "seed {seed}");
    }
}
