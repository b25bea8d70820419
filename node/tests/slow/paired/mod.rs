//! Paired tests: a small event stays small, and a feature with room costs nothing.
//!
//! The same seeded traffic runs on two clusters of real nodes at once, and only one of them gets a change. Each team's
//! responses, waits, provider bill and budget are then compared. `Change::harm` states who may be harmed and by how
//! much. Everybody else must get the same results in both runs.
//!
//! Both clusters share the machine, so a busy machine slows both.

mod change;
mod compare;
mod deployment;
mod manifest;
mod provider;
mod readme;
mod run;
mod traffic;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use change::Change;

/// The seed of the rows' traffic.
const ROW_SEED: u64 = 0;

/// Two runs that both have `given`. Only the second has `changes`.
#[derive(Debug)]
struct Pair {
    seed: u64,
    given: Vec<Change>,
    changes: Vec<Change>,
}

impl Pair {
    /// Draws some provider faults for both runs, and some features and two events for the second.
    fn draw(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let given = Change::PROVIDER_FAULTS.into_iter().filter(|_| rng.random_bool(0.5)).collect();
        let mut changes: Vec<_> = Change::FEATURES.into_iter().filter(|_| rng.random_bool(0.5)).collect();
        changes.extend(Change::EVENTS.sample(&mut rng, 2));
        Self { seed, given, changes }
    }

    async fn check(&self) {
        let all = [&self.given[..], &self.changes[..]].concat();
        let (control, changed) = tokio::join!(run::Run::start(&self.given), run::Run::start(&all));
        let calls = traffic::draw(self.seed);
        let (control, changed) = tokio::join!(control.play(&calls), changed.play(&calls));
        compare::assert_control_was_served(&control, &self.given);
        let excess = compare::excess_harm(&control, &changed, &self.changes);
        assert!(excess.is_empty(), "{self:?}\n{}", excess.join("\n"));
    }
}

async fn row(given: &[Change], change: Change) {
    Box::pin(Pair { seed: ROW_SEED, given: given.to_vec(), changes: vec![change] }.check()).await;
}

#[tokio::test]
async fn a_mistyped_restart() {
    row(&[], Change::MistypedRestart).await;
}

#[tokio::test]
async fn a_typo_in_a_new_budget() {
    row(&[], Change::MistypedBudget).await;
}

#[tokio::test]
async fn a_hung_cache_node() {
    row(&[Change::Cache], Change::HungCacheNode).await;
}

#[tokio::test]
async fn a_lost_machine_with_a_cache() {
    Box::pin(
        Pair { seed: ROW_SEED, given: Vec::new(), changes: vec![Change::Cache, Change::LostMachine] }.check(),
    )
    .await;
}

#[tokio::test]
async fn a_lost_machine() {
    row(&[], Change::LostMachine).await;
}

#[tokio::test]
async fn a_lost_leader_under_a_small_budget() {
    row(&[Change::SmallBudget], Change::LostLeader).await;
}

#[tokio::test]
async fn a_voter_that_leaves_under_a_small_budget() {
    row(&[Change::SmallBudget, Change::AnotherNode], Change::LeavingVoter).await;
}

#[tokio::test]
async fn a_needless_fail_open_under_a_small_budget() {
    row(&[Change::SmallBudget], Change::NeedlessFailOpen).await;
}

#[tokio::test]
async fn stalled_disks_under_a_small_budget() {
    row(&[Change::SmallBudget], Change::StalledDisks).await;
}

#[tokio::test]
async fn a_large_change_with_a_far_node() {
    row(&[Change::FarNode], Change::LargeApply).await;
}

#[tokio::test]
async fn a_fallback_that_is_down() {
    row(&[Change::ServerErrors], Change::DeadFallback).await;
}

#[tokio::test]
async fn a_fallback_that_cannot_take_the_request() {
    row(&[Change::ServerErrors], Change::UnfitFallback).await;
}

#[tokio::test]
async fn a_capacity_with_room_and_passing_429s() {
    row(&[Change::Passing429s], Change::Capacity).await;
}

#[tokio::test]
async fn a_slow_processor() {
    row(&[], Change::SlowProcessor).await;
}

#[tokio::test]
async fn a_guardrail_that_finds_nothing() {
    row(&[], Change::PhoneGuardrail).await;
}

#[tokio::test]
async fn clients_that_send_max_tokens_and_temperature() {
    row(&[], Change::ClassicParameters).await;
}

#[tokio::test]
async fn files_in_url_safe_base64() {
    row(&[], Change::UrlSafeFiles).await;
}

#[tokio::test]
async fn web_pages_that_have_keys() {
    row(&[], Change::ForeignPages).await;
}

#[tokio::test]
async fn an_mcp_policy_that_is_merged() {
    row(&[], Change::MergedMcpPolicy).await;
}

#[tokio::test]
async fn a_variable_without_braces() {
    row(&[], Change::UnbracedVariable).await;
}

/// `TOLLGATE_PAIRED_SEEDS=10..50` selects other seeds.
#[tokio::test]
async fn campaign() {
    let seeds = std::env::var("TOLLGATE_PAIRED_SEEDS").unwrap_or_else(|_| "1..4".to_owned());
    let (start, end) = seeds.split_once("..").expect("TOLLGATE_PAIRED_SEEDS is a range, such as 10..50");
    for seed in start.parse().unwrap()..end.parse().unwrap() {
        let pair = Pair::draw(seed);
        println!("{pair:?}");
        Box::pin(pair.check()).await;
    }
}
