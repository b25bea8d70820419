//! The plan of a run: a list of actions that is generated in advance, so that a failing run can be minimised by
//! removing some.

use super::dice::Dice;
use super::shape::{Load, Shape};

/// Everything that determines a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed from which the plan was generated.
    pub seed: u64,
    /// The number of events after which the faults end.
    pub events: u64,
    /// The parameters that are constant during the run.
    pub shape: Shape,
    /// The external actions, sorted by time.
    pub actions: Vec<Action>,
}

/// An external action at a point in time.
#[derive(Clone, Debug)]
pub struct Action {
    /// The simulated time of the action.
    pub at_ms: u64,
    /// The action to execute.
    pub what: What,
}

/// A client request, fault or operator command. A `usize` is the index of a node or budget; durations are in
/// milliseconds.
#[derive(Clone, Debug)]
pub enum What {
    /// A client sends a request to a node.
    Request(Request),
    /// A process is killed. Its files survive.
    Kill(usize, Down),
    /// A machine loses power, and with it unflushed data.
    PowerLoss(usize, Down),
    /// A node is suspended for the given time. Its clock keeps running.
    Suspend(usize, u64),
    /// A node is unreachable for the given time.
    CutOff(usize, u64),
    /// A node leaves gracefully and later returns.
    Drain(usize),
    /// The operator forgets a node, if it is down or unreachable.
    Forget(usize),
    /// The operator forgets a node that is alive but unreachable for the given time.
    GiveUp(usize, u64),
    /// The leader fails. The fields are the time without a leader and the next leader's clock offset.
    NewLeader(u64, i64),
    /// A budget's limit changes to a percentage of its initial limit.
    SetLimit(usize, u64),
    /// A budget is deleted, and one with the same name is created after the given time.
    Remake(usize, u64),
    /// A budget is missing from the configuration for the given time.
    Miss(usize, u64),
    /// A credit or debit to a user's bucket: the budget, the user, and a percentage of the limit.
    Credit(usize, u64, i64),
    /// Like `Credit`, for the previous window if that is still open.
    LateCredit(usize, u64, i64),
    /// A user's row is corrected by the given number of tokens.
    Correct(u64, i64),
    /// The last adjustment is resubmitted with the same id and different amounts.
    Repeat,
    /// The follower is restored from a snapshot.
    Restore,
}

/// How long a node stays down.
#[derive(Clone, Copy, Debug)]
pub enum Down {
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
    pub bound: u64,
    /// Its actual cost in tokens.
    pub actual: u64,
    /// Its duration.
    pub runs_ms: u64,
    /// The maximum time that it waits for a lease.
    pub patience_ms: u64,
    /// How it reserves and ends.
    pub fate: Fate,
}

/// How a request reserves and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Reserves its maximum cost and settles.
    Settles,
    /// Reserves half of its maximum cost, and later requests the rest.
    Extends,
    /// Never reaches a provider, for example because the client disconnects. Nothing is spent.
    Vanishes,
    /// Costs this much more than it reserved, because the provider ignores the output limit.
    Passes(u64),
    /// Streams a response of unknown length, and extends its reservation as it goes.
    Grows(Writer),
}

/// How a provider streams a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer {
    /// Tokens per chunk.
    pub piece: u64,
    /// The interval between chunks.
    pub every_ms: u64,
    /// The output limit that the provider was sent.
    pub told: Told,
}

/// The output limit that a provider was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Told {
    /// No limit was sent.
    Nothing,
    /// A limit was sent, but the provider ignores it.
    InVain,
}

/// The constructor of an action that temporarily removes a budget.
type Gone = fn(usize, u64) -> What;

/// Credits and debits, as percentages of a limit.
const PERCENTS: [i64; 5] = [-40, -10, 10, 50, 100];

impl Plan {
    /// Generates the plan for a seed.
    pub fn new(seed: u64, events: u64) -> Self {
        let mut dice = Dice::new(seed, 1);
        let mut shape = Shape::new(&mut dice, events);
        let load = Load::new(&mut dice);
        let requests = events / 8;
        let mut actions: Vec<Action> = (0..requests).map(|_| request(&mut dice, &shape, &load)).collect();
        shape.fit_limits(&mut dice, &load, requests);
        let faults = dice.between(0, 30);
        actions.extend((0..faults).map(|_| fault(&mut dice, &shape, &load)));
        grow_some(&mut Dice::new(seed, 4), &mut actions);
        actions.sort_by_key(|action| action.at_ms);
        Self { seed, events, shape, actions }
    }
}

fn request(dice: &mut Dice, shape: &Shape, load: &Load) -> Action {
    let at_ms = load.moment(dice, shape.length_ms);
    let bound = dice.between(20, 200);
    let fate = match dice.below(100) {
        0..70 => Fate::Settles,
        70..88 => Fate::Extends,
        88..98 => Fate::Vanishes,
        _ => Fate::Passes(dice.between(1, 50)),
    };
    let fate = if shape.bounds_are_kept && matches!(fate, Fate::Passes(_)) { Fate::Settles } else { fate };
    let request = Request {
        node: dice.index(shape.nodes),
        user: load.user(dice),
        bound,
        actual: dice.between(1, bound),
        runs_ms: if dice.chance(1, 30) { dice.between(5_000, 40_000) } else { dice.delay_ms(600) },
        patience_ms: dice.between(100, 3_000),
        fate,
    };
    Action { at_ms, what: What::Request(request) }
}

/// In half of all plans, turns half of the ordinary requests into streams.
fn grow_some(dice: &mut Dice, actions: &mut [Action]) {
    if dice.chance(1, 2) {
        return;
    }
    for action in actions {
        if let What::Request(request) = &mut action.what
            && matches!(request.fate, Fate::Settles | Fate::Extends)
            && dice.chance(1, 2)
        {
            let (piece, pace) = (dice.pick(&[1, 4, 12, 40]), dice.pick(&[20, 60, 100, 100, 1_000]));
            let told = if dice.chance(1, 6) { Told::InVain } else { Told::Nothing };
            request.fate = Fate::Grows(Writer { piece, every_ms: piece * 1_000 / pace, told });
        }
    }
}

fn fault(dice: &mut Dice, shape: &Shape, load: &Load) -> Action {
    let node = dice.index(shape.nodes);
    let budget = dice.index(shape.budgets.len());
    let down = |dice: &mut Dice| {
        if dice.chance(1, 6) { Down::UntilHealed } else { Down::For(dice.between(50, 20_000)) }
    };
    let what = match dice.below(26) {
        0..4 => What::Kill(node, down(dice)),
        4..6 if shape.power_fails => What::PowerLoss(node, down(dice)),
        4..7 => What::Suspend(node, dice.between(100, 45_000)),
        7..10 => What::CutOff(node, dice.between(500, 60_000)),
        10 => What::Drain(node),
        11 if shape.power_fails => What::Forget(node),
        12 if shape.power_fails => What::GiveUp(node, dice.between(100, 60_000)),
        11..15 => What::NewLeader(dice.between(50, 6_000), skew(dice)),
        15..17 => What::SetLimit(budget, dice.between(10, 300)),
        17 if dice.chance(1, 2) => {
            let (remake, miss): (Gone, Gone) = (What::Remake, What::Miss);
            let (gone, gap_ms) = dice.pick(&[(remake, 0), (miss, 400), (remake, 500), (miss, 20_000)]);
            gone(budget, gap_ms)
        }
        17..20 => What::Credit(budget, load.user(dice), dice.pick(&PERCENTS)),
        20 => What::LateCredit(budget, load.user(dice), dice.pick(&PERCENTS)),
        21..23 => What::Correct(load.user(dice), dice.pick(&[-70, -1, 30])),
        23 => What::Repeat,
        _ => What::Restore,
    };
    Action { at_ms: dice.below(shape.length_ms), what }
}

fn skew(dice: &mut Dice) -> i64 {
    dice.pick(&[-4_000, -1_000, -100, 0, 0, 0, 100, 900, 3_000])
}
