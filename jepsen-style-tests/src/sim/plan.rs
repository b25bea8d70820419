//! The plan of a run: a list of actions that is generated in advance, so that a failing run can be minimised by
//! removing actions.

use super::config::{Load, SimConfig};
use super::rng::Rng;

/// Everything that determines a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed from which the plan was generated.
    pub seed: u64,
    /// The number of events after which the faults end.
    pub events: u64,
    /// The parameters that are constant during the run.
    pub config: SimConfig,
    /// The external actions, sorted by time.
    pub actions: Vec<Action>,
}

/// An external action at a point in time.
#[derive(Clone, Debug)]
pub struct Action {
    /// The simulated time of the action.
    pub at_ms: u64,
    /// The action to execute.
    pub kind: ActionKind,
}

/// A client request, fault or operator command. A `usize` is the index of a node or budget; durations are in
/// milliseconds.
#[derive(Clone, Debug)]
pub enum ActionKind {
    /// A client sends a request to a node.
    Request(Request),
    /// A client creates a batch.
    Job(Job),
    /// A process is killed. Its files survive.
    Kill(usize, Downtime),
    /// A machine loses power, and with it unflushed data.
    PowerLoss(usize, Downtime),
    /// A node is suspended for the given time. Its clock keeps running.
    Suspend(usize, u64),
    /// Each flush of a node's journal takes the given time from now on.
    SlowDisk(usize, u64),
    /// A node is unreachable for the given time.
    CutOff(usize, u64),
    /// A node leaves gracefully and later returns.
    Drain(usize),
    /// The operator forgets a node, if it is down or unreachable.
    Forget(usize),
    /// The operator forgets a node that is alive but unreachable for the given time.
    ForgetLive(usize, u64),
    /// The leader fails. The fields are the time without a leader and the next leader's clock offset.
    NewLeader(u64, i64),
    /// A budget's limit changes to a percentage of its initial limit.
    SetLimit(usize, u64),
    /// A budget is deleted, and one with the same name is created after the given time.
    RecreateBudget(usize, u64),
    /// A budget is missing from the configuration for the given time.
    OmitBudget(usize, u64),
    /// A credit or debit to a user's bucket: the budget, the user, and a percentage of the limit.
    Credit(usize, u64, i64),
    /// Like `Credit`, for the previous window if that is still open.
    LateCredit(usize, u64, i64),
    /// A user's row is corrected by the given number of tokens.
    Correct(u64, i64),
    /// The last adjustment is resubmitted with the same id and different amounts.
    RepeatAdjustment,
    /// The follower is restored from a snapshot.
    RestoreFollower,
}

/// How long a node stays down.
#[derive(Clone, Copy, Debug)]
pub enum Downtime {
    /// For this many milliseconds.
    For(u64),
    /// Until all faults end.
    UntilHealed,
}

/// A planned client request.
#[derive(Clone, Debug)]
pub struct Request {
    /// The node that it is sent to.
    pub node: usize,
    /// The user who sends it.
    pub user: u64,
    /// Its maximum cost in tokens.
    pub max_tokens: u64,
    /// Its actual cost in tokens.
    pub actual: u64,
    /// Its duration.
    pub duration_ms: u64,
    /// The maximum time that it waits for a lease.
    pub timeout_ms: u64,
    /// How it reserves and ends.
    pub behavior: Behavior,
}

/// A planned batch.
#[derive(Clone, Copy, Debug)]
pub struct Job {
    /// The user who creates it.
    pub user: u64,
    /// Its maximum cost in tokens.
    pub max_tokens: u64,
    /// Its actual cost in tokens.
    pub actual: u64,
    /// Its duration.
    pub duration_ms: u64,
}

/// How a request reserves and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behavior {
    /// Reserves its maximum cost and settles.
    Settles,
    /// Reserves half of its maximum cost, and later requests the rest.
    Extends,
    /// Never reaches a provider, for example because the client disconnects. Nothing is spent.
    Aborts,
    /// Costs this many tokens more than it reserved, because the provider ignores the output limit.
    Overruns(u64),
    /// Streams a response of unknown length, and extends its reservation as it goes.
    Streams(StreamProfile),
}

/// How a provider streams a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamProfile {
    /// Tokens per chunk.
    pub chunk_tokens: u64,
    /// The interval between chunks.
    pub interval_ms: u64,
    /// The output limit that the provider was sent.
    pub output_limit: OutputLimit,
}

/// The output limit that a provider was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputLimit {
    /// No limit was sent.
    Unset,
    /// A limit was sent, but the provider ignores it.
    Ignored,
}

/// The constructor of an action that temporarily removes a budget.
type RemoveBudget = fn(usize, u64) -> ActionKind;

/// Credits and debits, as percentages of a limit.
const PERCENTS: [i64; 5] = [-40, -10, 10, 50, 100];

impl Plan {
    /// Generates the plan for a seed.
    pub fn new(seed: u64, events: u64) -> Self {
        let mut rng = Rng::new(seed, 1);
        let mut config = SimConfig::new(&mut rng, events);
        let load = Load::new(&mut rng);
        let requests = events / 8;
        let mut actions: Vec<Action> = (0..requests).map(|_| request(&mut rng, &config, &load)).collect();
        config.fit_limits(&mut rng, &load, requests);
        let faults = rng.between(0, 30);
        actions.extend((0..faults).map(|_| fault(&mut rng, &config, &load)));
        add_streams(&mut Rng::new(seed, 4), &mut actions);
        actions.extend(jobs(&mut Rng::new(seed, 5), &config, &load));
        actions.extend(slow_disks(&mut Rng::new(seed, 6), &config));
        actions.sort_by_key(|action| action.at_ms);
        Self { seed, events, config, actions }
    }
}

fn request(rng: &mut Rng, config: &SimConfig, load: &Load) -> Action {
    let at_ms = load.arrival_ms(rng, config.length_ms);
    let max_tokens = rng.between(20, 200);
    let behavior = match rng.below(100) {
        0..70 => Behavior::Settles,
        70..88 => Behavior::Extends,
        88..98 => Behavior::Aborts,
        _ => Behavior::Overruns(rng.between(1, 50)),
    };
    let behavior = if config.respects_output_limits && matches!(behavior, Behavior::Overruns(_)) {
        Behavior::Settles
    } else {
        behavior
    };
    let request = Request {
        node: rng.index(config.nodes),
        user: load.user(rng),
        max_tokens,
        actual: rng.between(1, max_tokens),
        duration_ms: if rng.chance(1, 30) { rng.between(5_000, 40_000) } else { rng.delay_ms(600) },
        timeout_ms: rng.between(100, 3_000),
        behavior,
    };
    Action { at_ms, kind: ActionKind::Request(request) }
}

/// In half of all plans, turns half of the ordinary requests into streams.
fn add_streams(rng: &mut Rng, actions: &mut [Action]) {
    if rng.chance(1, 2) {
        return;
    }
    for action in actions {
        if let ActionKind::Request(request) = &mut action.kind
            && matches!(request.behavior, Behavior::Settles | Behavior::Extends)
            && rng.chance(1, 2)
        {
            let chunk_tokens = rng.pick(&[1, 4, 12, 40]);
            let rate = rng.pick(&[20, 60, 100, 100, 1_000]);
            let output_limit = if rng.chance(1, 6) { OutputLimit::Ignored } else { OutputLimit::Unset };
            request.behavior = Behavior::Streams(StreamProfile {
                chunk_tokens,
                interval_ms: chunk_tokens * 1_000 / rate,
                output_limit,
            });
        }
    }
}

/// A third of all plans have batches.
fn jobs(rng: &mut Rng, config: &SimConfig, load: &Load) -> Vec<Action> {
    let count = if rng.chance(1, 3) { rng.between(1, 30) } else { 0 };
    let job = |_| {
        let max_tokens = rng.between(20, 1_000);
        let actual = rng.between(1, max_tokens);
        let duration_ms = rng.between(0, 30_000);
        let kind = ActionKind::Job(Job { user: load.user(rng), max_tokens, actual, duration_ms });
        Action { at_ms: rng.below(config.length_ms), kind }
    };
    (0..count).map(job).collect()
}

/// In a third of all plans, disks slow down and recover.
fn slow_disks(rng: &mut Rng, config: &SimConfig) -> Vec<Action> {
    let count = if rng.chance(1, 3) { rng.between(1, 10) } else { 0 };
    let change = |_| {
        let kind = ActionKind::SlowDisk(rng.index(config.nodes), rng.pick(&[0, 0, 20, 200, 1_000, 5_000]));
        Action { at_ms: rng.below(config.length_ms), kind }
    };
    (0..count).map(change).collect()
}

fn fault(rng: &mut Rng, config: &SimConfig, load: &Load) -> Action {
    let node = rng.index(config.nodes);
    let budget = rng.index(config.budgets.len());
    let down = |rng: &mut Rng| {
        if rng.chance(1, 6) { Downtime::UntilHealed } else { Downtime::For(rng.between(50, 20_000)) }
    };
    let kind = match rng.below(26) {
        0..4 => ActionKind::Kill(node, down(rng)),
        4..6 if config.loses_data => ActionKind::PowerLoss(node, down(rng)),
        4..7 => ActionKind::Suspend(node, rng.between(100, 45_000)),
        7..10 => ActionKind::CutOff(node, rng.between(500, 60_000)),
        10 => ActionKind::Drain(node),
        11 if config.loses_data => ActionKind::Forget(node),
        12 if config.loses_data => ActionKind::ForgetLive(node, rng.between(100, 60_000)),
        11..15 => ActionKind::NewLeader(rng.between(50, 6_000), skew(rng)),
        15..17 => ActionKind::SetLimit(budget, rng.between(10, 300)),
        17 if rng.chance(1, 2) => {
            let recreate: RemoveBudget = ActionKind::RecreateBudget;
            let omit: RemoveBudget = ActionKind::OmitBudget;
            let (action, gap_ms) = rng.pick(&[(recreate, 0), (omit, 400), (recreate, 500), (omit, 20_000)]);
            action(budget, gap_ms)
        }
        17..20 => ActionKind::Credit(budget, load.user(rng), rng.pick(&PERCENTS)),
        20 => ActionKind::LateCredit(budget, load.user(rng), rng.pick(&PERCENTS)),
        21..23 => ActionKind::Correct(load.user(rng), rng.pick(&[-70, -1, 30])),
        23 => ActionKind::RepeatAdjustment,
        _ => ActionKind::RestoreFollower,
    };
    Action { at_ms: rng.below(config.length_ms), kind }
}

fn skew(rng: &mut Rng) -> i64 {
    rng.pick(&[-4_000, -1_000, -100, 0, 0, 0, 100, 900, 3_000])
}
