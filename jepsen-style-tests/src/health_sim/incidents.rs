//! Provider incidents for the health simulator, and what they cost.
//!
//! There are two targets: a primary (target 0) and a healthy fallback. During an incident, the primary fails or slows
//! down for two minutes. A run measures how many requests are harmed, and how soon traffic returns afterwards.

use rand::RngExt as _;
use rand::rngs::SmallRng;

use super::{Call, Reply, Served, Setup, percent, usual_ms};

/// The incident begins at this time.
pub const START_MS: u64 = 300_000;
/// The incident ends at this time.
pub const END_MS: u64 = START_MS + 120_000;
/// How long traffic continues after the incident.
const AFTERMATH_MS: u64 = 240_000;
/// A request that waits longer than this counts as harmed.
const SLOW_MS: u64 = 5_000;
/// A delay that is longer than any client waits.
const FOREVER_MS: u64 = 1_000_000;
/// A flapping fault comes and goes after this time.
const FLAP_MS: u64 = 20_000;

/// What the primary does during an incident.
#[derive(Clone, Copy, Debug)]
pub struct Incident {
    /// A short description.
    pub name: &'static str,
    /// The faulty reply.
    pub reply: Reply,
    /// The percentage of attempts that get it.
    pub percent: u32,
    /// Whether the fault pauses every 20 s.
    pub flaps: bool,
}

/// The cost of an incident.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    /// The percentage of the requests during the incident that failed or were slow.
    pub harmed_percent: f64,
    /// The time from the incident's end until nine of ten requests are at the primary again.
    pub return_ms: u64,
}

const fn steady(name: &'static str, percent: u32, reply: Reply) -> Incident {
    Incident { name, reply, percent, flaps: false }
}

/// The incidents of the tests and of the table.
pub const INCIDENTS: [Incident; 10] = [
    steady("all fail at once", 100, Reply::Error(20)),
    steady("30 % fail at once", 30, Reply::Error(20)),
    steady("all fail after 8 s", 100, Reply::Error(8_000)),
    steady("30 % fail after 10 s", 30, Reply::Error(10_000)),
    steady("20 times slower", 100, Reply::Whole(20_000)),
    steady("all hang", 100, Reply::Whole(FOREVER_MS)),
    steady("half hang", 50, Reply::Whole(FOREVER_MS)),
    steady("30 % of streams break", 30, Reply::Cut(1_000)),
    steady("all streams break", 100, Reply::Cut(1_000)),
    Incident { name: "flapping, 20 times slower", reply: Reply::Whole(20_000), percent: 100, flaps: true },
];

impl Incident {
    /// Runs the incident. It hits only the calls for which `is_hit` holds.
    pub fn run(&self, setup: Setup, is_hit: impl Fn(Call) -> bool) -> Vec<Served> {
        let provider = |call: Call, random: &mut SmallRng| {
            let is_paused = self.flaps && (call.at_ms.saturating_sub(START_MS) / FLAP_MS) % 2 == 1;
            let is_during = (START_MS..END_MS).contains(&call.at_ms) && !is_paused;
            if call.target == 0 && is_during && is_hit(call) && random.random_ratio(self.percent, 100) {
                self.reply
            } else {
                Reply::Whole(usual_ms(random))
            }
        };
        super::run(Setup { duration_ms: END_MS + AFTERMATH_MS, ..setup }, &provider)
    }

    /// The mean percentage of requests that still go to the fallback in the second half of the aftermath.
    pub fn moved_afterwards(&self, setup: Setup, seeds: u32) -> f64 {
        let runs = (0..seeds).flat_map(|seed| self.run(Setup { seed: seed.into(), ..setup }, |_| true));
        let late: Vec<Served> = runs.filter(|request| request.at_ms >= END_MS + AFTERMATH_MS / 2).collect();
        percent(late.iter(), |request| request.target != 0)
    }

    /// The mean cost over this many seeds.
    pub fn mean_cost(&self, setup: Setup, seeds: u32) -> Cost {
        let mut mean = Cost::default();
        for seed in 0..seeds {
            let cost = Cost::of(&self.run(Setup { seed: seed.into(), ..setup }, |_| true));
            mean.harmed_percent += cost.harmed_percent / f64::from(seeds);
            mean.return_ms += cost.return_ms / u64::from(seeds);
        }
        mean
    }
}

impl Cost {
    /// The cost of a run of [`Incident::run`].
    pub fn of(requests: &[Served]) -> Self {
        let during = requests.iter().filter(|request| (START_MS..END_MS).contains(&request.at_ms));
        let is_harmed = |request: &Served| request.waited_ms.is_none_or(|waited_ms| waited_ms > SLOW_MS);
        // Traffic is back at the first ten consecutive requests after the incident of which nine go to the primary.
        let is_back = |ten: &&[Served]| {
            let at_primary = ten.iter().filter(|request| request.target == 0).count();
            ten[0].at_ms >= END_MS && at_primary >= 9
        };
        Self {
            harmed_percent: percent(during, is_harmed),
            return_ms: requests.windows(10).find(is_back).map_or(AFTERMATH_MS, |ten| ten[0].at_ms - END_MS),
        }
    }
}
