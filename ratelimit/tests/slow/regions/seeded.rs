//! Random histories: reports and notices are delayed, duplicated or lost; groups are created, closed and given up while
//! still running; advances change. Set `SEEDS=100000` for a long run.

use std::collections::BTreeMap;

use tollgate_ratelimit::Command;
use tollgate_ratelimit::quota_state::command::SessionId;
use tollgate_ratelimit::quota_state::outcome::LeaseState;
use tollgate_ratelimit::quota_state::regions::{GRANT_PERMIT_MS, Phase, RegionCommand, Rules};
use tollgate_ratelimit::time::Timestamp;
use tollgate_ratelimit::window::Window;

use crate::regions::harness::{GLOBAL, Harness, LIMIT, Node, ROLLING, bucket, minutes};
use crate::regions::test_rng::TestRng;

const STEPS: u64 = 600;
/// The last override comes and goes, so its user may spend the budget's limit.
const OVERRIDES: [(&str, u64); 3] = [("u1", 150), ("u3", 2 * LIMIT), ("u2", LIMIT - 50)];

/// The first seeds run as before data format 7.
const fn has_overrides(seed: u64) -> bool {
    seed >= 600 && !seed.is_multiple_of(5)
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a campaign is asked for from outside")]
fn nothing_is_overspent_and_totals_match() {
    let seeds = std::env::var("SEEDS").map_or(1_000, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let steady = Run::through(seed, STEPS);
        let restarted = Run::through(seed, 97);
        assert!(steady == restarted, "seed {seed}: states that began from snapshots went another way");
    }
}

struct Run {
    seed: u64,
    rng: TestRng,
    sim: Harness,
    nodes: Vec<Node>,
    in_flight: Vec<(SessionId, RegionCommand)>,
    open: Vec<(Node, String, LeaseState)>,
    /// The time and amount of each true spend, by user and window.
    spent: BTreeMap<(String, Timestamp), Vec<(Timestamp, u64)>>,
    has_lost: bool,
}

impl Run {
    fn through(seed: u64, restart_every: u64) -> Vec<Vec<u8>> {
        let mut rng = TestRng(seed);
        let mut sim = Harness::new(pick(&mut rng, &[minutes(), Window::Lifetime, ROLLING]));
        if has_overrides(seed) {
            sim.set_overrides(&OVERRIDES);
        }
        let nodes = sim.direct.clone();
        let mut run = Self {
            seed,
            rng,
            sim,
            nodes,
            in_flight: vec![],
            open: vec![],
            spent: BTreeMap::new(),
            has_lost: false,
        };
        for step in 0..STEPS {
            // A third of the runs keep the rules of data format 3, and a third switch midway.
            if step == [STEPS, STEPS / 2, 0][(seed % 3) as usize] {
                run.sim.apply(GLOBAL, RegionCommand::Configure(Rules::default()));
            }
            // A rolling bucket forgets the spend that exceeds a smaller burst, so its overrides stay.
            if has_overrides(seed) && step % 23 == 0 && run.sim.budget.window != ROLLING {
                run.sim.set_overrides(&OVERRIDES[..pick(&mut run.rng, &[2, 3])]);
            }
            run.step(step);
            run.collect_forfeited();
            if step % restart_every == 0 {
                run.sim.restart();
            }
        }
        run.end();
        run.sim.restart()
    }

    fn step(&mut self, step: u64) {
        let Self { rng, sim, .. } = self;
        let node = pick(rng, &self.nodes);
        let group = node.quota_state;
        match rng.below(200) {
            0..60 => {
                // Users rotate, so that lifetime budgets run out repeatedly.
                let user = format!("u{}", step / 150 + rng.below(2));
                let need = pick(rng, &[1, 20, 50, 100, 100, 200]);
                self.open.extend(sim.ask(node, &user, need).map(|lease| (node, user.clone(), lease)));
                self.collect_forfeited();
                self.check();
            }
            60..115 if !self.open.is_empty() => self.settle(),
            115..130 => self.in_flight.extend(sim.reports(group).into_iter().map(|report| (GLOBAL, report))),
            130..140 => self.in_flight.extend(sim.notices(group).map(|notices| (group, notices))),
            140..150 if !self.in_flight.is_empty() => {
                let (to, message) = pick(rng, &self.in_flight[self.in_flight.len().saturating_sub(4)..]);
                sim.apply(to, message);
            }
            150..160 => sim.deliver_notices(group),
            160..170 => sim.deliver_report(group),
            170..176 => sim.sync(&self.nodes, 1),
            176..186 => sim.advance(pick(rng, &[300, 300, 1_000, 11_000, 35_000])),
            186..192 => self.nodes.extend([sim.create_group(pick(rng, &[0, 1, 2])); 2].into_iter().flatten()),
            192..197 => sim.reserve([0; 3].map(|_| pick(rng, &[0, 0, 100, 500]))),
            197 if rng.below(3) == 0 => sim.advance(GRANT_PERMIT_MS),
            198 if rng.below(3) == 0 => drop(sim.apply(GLOBAL, RegionCommand::Close { group })),
            // A rolling budget refills forfeited amounts, which is correct only if their holder is gone.
            199 if self.seed.is_multiple_of(4) && sim.budget.window != ROLLING => {
                self.has_lost = true;
                sim.apply(GLOBAL, RegionCommand::GiveUp { group });
            }
            _ => {}
        }
    }

    /// A fenced node forfeits its rolling leases, which then count as spent in full.
    fn collect_forfeited(&mut self) {
        let Self { open, sim, spent, .. } = self;
        let is_forfeited = |(node, user, lease): &mut (Node, String, LeaseState)| {
            let known = sim.quota_states[&node.quota_state].leases(&bucket(user), lease.window.start);
            sim.budget.window == ROLLING && known.iter().all(|view| view.record.lease != lease.lease)
        };
        for (_, user, lease) in open.extract_if(.., is_forfeited) {
            spent.entry((user, lease.window.start)).or_default().push((sim.now, lease.granted));
        }
    }

    fn settle(&mut self) {
        let (node, user, lease) = self.open.remove(0);
        let amount = pick(&mut self.rng, &[lease.granted, lease.granted, lease.granted / 2, 0]);
        self.sim.settle(node, &lease, (amount, 0));
        self.spent.entry((user, lease.window.start)).or_default().push((self.sim.now, amount));
    }

    /// Checks that spending all open leases of the latest bucket now would stay within the budget over any interval.
    fn check(&self) {
        let Some((_, user, last)) = self.open.last() else { return };
        let same = self.open.iter().filter(|(_, of, lease)| of == user && lease.window == last.window);
        let mut sum: u64 = same.map(|(.., lease)| lease.granted).sum();
        let now = self.sim.now;
        let spent = self.spent.get(&(user.clone(), last.window.start)).into_iter().flatten().rev();
        let own = OVERRIDES[..2].iter().find(|(of, _)| has_overrides(self.seed) && of == user);
        let limit = own.map_or(LIMIT, |(_, limit)| *limit);
        for (at, amount) in [&(now, 0)].into_iter().chain(spent) {
            sum += amount;
            // Each of four quota states may have had nearly a whole unit at the start.
            let refilled =
                if self.sim.budget.window == ROLLING { 4 + now.since(*at) * limit / 60_000 } else { 0 };
            assert!(
                sum <= limit + refilled,
                "seed {}: {user} has {sum} of {limit} and {refilled}",
                self.seed
            );
        }
    }

    fn end(&mut self) {
        while !self.open.is_empty() {
            self.settle();
        }
        for Node { quota_state, session } in self.nodes.clone() {
            self.sim.apply(quota_state, Command::CloseSession { session });
            self.sim.apply(GLOBAL, RegionCommand::Close { group: quota_state });
        }
        self.sim.sync(&self.nodes, 8);
        let world = self.sim.global();
        let seed = self.seed;
        assert!(
            world.groups().values().all(|group| group.phase == Phase::Lost),
            "seed {seed}: {:?}",
            world.groups()
        );
        if !self.has_lost {
            let spent: u64 = self.spent.values().flatten().map(|(_, amount)| amount).sum();
            assert_eq!(
                (world.total_spent(bucket("").budget), world.groups().len()),
                (spent, 0),
                "seed {seed}"
            );
        }
    }
}

fn pick<T: Clone>(rng: &mut TestRng, from: &[T]) -> T {
    from[usize::try_from(rng.below(from.len() as u64)).expect("an index")].clone()
}
