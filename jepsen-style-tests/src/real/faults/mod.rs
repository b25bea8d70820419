//! Injects and repairs the scheduled faults. Each fault is a separate future, so faults can overlap.

mod lines;
mod machines;
mod processes;

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep_until};

use super::fleet::Fleet;
use super::history::Struck;
use super::schedule::{Cut, Fault, Planned, Whom};

/// Measures time since the start of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(Instant);

impl Clock {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    pub(super) fn now_ms(self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    pub(super) async fn reach(self, at_ms: u64) {
        sleep_until(self.0 + Duration::from_millis(at_ms)).await;
    }
}

/// The time at which a fault ends.
#[derive(Clone, Copy, Debug)]
struct Until {
    clock: Clock,
    at_ms: u64,
}

impl Until {
    async fn over(self) {
        self.clock.reach(self.at_ms).await;
    }

    /// Whether the deadline has passed, which can happen while another fault has the node locked.
    fn is_over(self) -> bool {
        self.clock.now_ms() >= self.at_ms
    }
}

/// The outcome of a fault.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Did {
    /// A node lost data that was not replicated yet.
    lost_data: bool,
}

/// Runs all scheduled faults and returns their records, sorted by start time.
pub(super) async fn play(fleet: &Fleet, planned: Vec<Planned>, clock: Clock) -> Result<Vec<Struck>, String> {
    let all = planned.into_iter().map(|planned| strike(fleet, planned, clock));
    let mut struck: Vec<Struck> = try_join_all(all).await?.into_iter().flatten().collect();
    struck.sort_by_key(|one| one.from_ms);
    Ok(struck)
}

/// Injects one fault and repairs it. Returns `None` if the fault was skipped.
async fn strike(fleet: &Fleet, planned: Planned, clock: Clock) -> Result<Option<Struck>, String> {
    let Planned { from_ms, until_ms, fault } = planned;
    clock.reach(from_ms).await;
    let nodes = whom(fleet, &fault).await;
    let (from_ms, until) = (clock.now_ms(), Until { clock, at_ms: until_ms });
    println!("{:>6.1} s  {fault}: {}", seconds(from_ms), named(&nodes));
    let did = match &fault {
        Fault::Partition(cut) => lines::cut(fleet, cut, &nodes, until).await,
        Fault::Far(_, line) | Fault::AllFar(line) => lines::lengthen(fleet, *line, &nodes, until).await,
        Fault::Kill(_) => processes::kill(fleet, &nodes, until).await,
        Fault::Pause(_) => processes::pause(fleet, &nodes, until).await,
        Fault::Restart => processes::restart(fleet).await,
        Fault::Leave(_) => processes::leave(fleet, &nodes, until).await,
        Fault::Upgrade => processes::upgrade(fleet).await,
        Fault::Clock(_, ahead_s) => machines::jump(fleet, *ahead_s, &nodes, until).await,
        Fault::Full(_) => machines::fill(fleet, &nodes, until).await,
        Fault::Failing(_) => machines::fail(fleet, &nodes, until).await,
        Fault::Torn(_, part) => machines::tear(fleet, *part, &nodes, until).await,
    };
    let Some(did) = did? else { return Ok(None) };
    let until_ms = clock.now_ms();
    println!("{:>6.1} s  ended ({fault}): {}", seconds(until_ms), named(&nodes));
    let (what, stops) = (fault.to_string(), stops(&fault));
    Ok(Some(Struck { from_ms, until_ms, what, nodes, stops, lost_data: did.lost_data }))
}

async fn whom(fleet: &Fleet, fault: &Fault) -> Vec<usize> {
    match fault {
        Fault::Partition(Cut::Halves(nodes)) | Fault::Full(nodes) => nodes.clone(),
        Fault::Partition(Cut::Ring) | Fault::Restart | Fault::AllFar(_) | Fault::Upgrade => {
            (0..fleet.site.nodes).collect()
        }
        Fault::Partition(Cut::Alone(whom) | Cut::Mute(whom) | Cut::Deaf(whom) | Cut::Bridge(whom))
        | Fault::Kill(whom)
        | Fault::Pause(whom)
        | Fault::Clock(whom, _)
        | Fault::Far(whom, _)
        | Fault::Failing(whom)
        | Fault::Torn(whom, _)
        | Fault::Leave(whom) => match whom {
            Whom::Leader => vec![fleet.site.leader().await],
            Whom::Node(place) => vec![*place],
        },
    }
}

/// Whether the fault pauses or stops the process, so that clients get no responses.
fn stops(fault: &Fault) -> bool {
    match fault {
        Fault::Kill(_)
        | Fault::Pause(_)
        | Fault::Restart
        | Fault::Leave(_)
        | Fault::Upgrade
        | Fault::Failing(_)
        | Fault::Torn(..)
        // A node restarts itself after its disk was full.
        | Fault::Full(_) => true,
        Fault::Partition(_) | Fault::Clock(..) | Fault::Far(..) | Fault::AllFar(_) => false,
    }
}

fn named(places: &[usize]) -> String {
    places.iter().map(|place| format!("node-{place}")).collect::<Vec<_>>().join(", ")
}

#[expect(clippy::cast_precision_loss, reason = "only for display")]
fn seconds(ms: u64) -> f64 {
    ms as f64 / 1_000.0
}
