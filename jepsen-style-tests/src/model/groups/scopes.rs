//! The scopes of the model check with a regional group. A scope lists the requests of two nodes and some events. The
//! search interleaves them, in every possible order, with the messages between the group and the global quota state.
//! The group sends *reports* of its spend, and gets *notices* with budgets and advances.
//!
//! Scopes must be small. The quota states number their messages, so different orders rarely lead to the same state. One
//! more message doubles the number of states, and one more request or event multiplies it by three to five.
//!
//! In every scope, both nodes must be able to spend, or the check fails.

use tollgate_ratelimit::time::{DAY_MS, HOUR_MS, Timestamp};
use tollgate_ratelimit::unit::Amount;

use self::Event::{Apply, ClockAhead, Close, GiveUp, Move, Remove, Reserve, Seal, Wait};
use self::Settlement::{AtOnce, Late};

/// The budget's initial limit per day. The group's advance is a quarter of it.
pub(super) const LIMIT: Amount = 8;
/// The time in which a rate refills its limit.
pub(super) const REFILL_MS: u64 = 60_000;

/// The bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct GroupScope {
    /// The group and its budget.
    pub kind: Kind,
    /// The time at the start, on a correct clock.
    pub start: Timestamp,
    /// The amounts that the node in the group's region requests from the group, in order.
    pub member: &'static [Amount],
    /// The amounts that the other node requests from the global quota state, in order.
    pub direct: &'static [Amount],
    /// When the nodes report what they have spent.
    pub settlement: Settlement,
    /// The max number of reports and batches of notices that are delivered directly.
    pub messages: usize,
    /// The max number of messages of which the network keeps a copy, to deliver it at any later time.
    pub delays: usize,
    /// The events, in order.
    pub events: &'static [Event],
}

/// A kind of group and budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A group of three, and a daily budget.
    Daily,
    /// A pair, and a daily budget.
    Pair,
    /// A group of three, and a budget that refills in a minute. Its limit bounds what is spent between two waits.
    Rate,
}

/// When a node reports its spend and closes the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settlement {
    /// Right after the request.
    AtOnce,
    /// With its next request.
    Late,
}

/// A change of time, configuration or membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// This many milliseconds pass without any message.
    Wait(u64),
    /// The group elects a leader whose clock is a day ahead.
    ClockAhead,
    /// The leader reconciles a configuration that has the budget with this limit.
    Apply(Amount),
    /// The leader reconciles a configuration without the budget. The first `Remove` retires the budget, which then
    /// matches no request but keeps its spend. A second one may delete it.
    Remove,
    /// The group's region gets this reserve.
    Reserve(Amount),
    /// The group is told to close.
    Close,
    /// The member learns that its group is closing, and leases from the global quota state from then on.
    Move,
    /// The global quota state abandons the group as lost, but the group keeps running.
    GiveUp,
    /// This member of the pair has lost the other, and continues alone if the global quota state lets it.
    Seal(u64),
}

const NOON: Timestamp = Timestamp(12 * HOUR_MS);
/// A start 25 s before midnight. A node that is silent for over 30 s may no longer spend, so the wait must be shorter.
const EVE: Timestamp = Timestamp(DAY_MS - 25_000);
/// Leads from `EVE` into the next day's window.
const TO_MIDNIGHT: Event = Wait(26_000);
/// A start two hours before midnight. The group's *grant permit*, which is its right to use its advances, lasts 75
/// minutes unless it is renewed. From this start, it does not cover the next day.
const DUSK: Timestamp = Timestamp(DAY_MS - 2 * HOUR_MS);
/// Leads from `DUSK` past the end of the grant permit, and into the next day.
const PAST_GRANT_PERMIT: Event = Wait(3 * HOUR_MS);

/// The global quota state refills a silent group's stock of a rate after this wait.
const PAST_STOCK: Event = Wait(40_000);

/// All scopes, by name. In the first, the member requests 1 and then 3, and the direct node 3 and then 4. Both settle
/// at once, up to six messages are delivered, and none is delayed.
#[rustfmt::skip]
const TABLE: [(&str, GroupScope); 16] = [
    // name                  start  member   direct   settlement, messages, delays   events
    ("sharing",        scope(NOON, [&[1, 3], &[3, 4]], (AtOnce, 6, 0), &[])),
    ("delays",         scope(NOON, [&[1, 3], &[6]],    (AtOnce, 4, 1), &[])),
    ("midnight",       scope(EVE,  [&[1, 3], &[6]],    (Late,   4, 0), &[TO_MIDNIGHT])),
    ("mandate",        scope(DUSK, [&[1, 1], &[8]],    (AtOnce, 4, 0), &[PAST_GRANT_PERMIT])),
    ("clock ahead",    scope(NOON, [&[1, 3], &[3]],    (AtOnce, 4, 0), &[ClockAhead])),
    ("lower limit",    scope(NOON, [&[1, 2], &[3]],    (Late,   4, 0), &[Apply(4)])),
    ("reapply",        scope(NOON, [&[2],    &[6]],    (AtOnce, 3, 0), &[Remove, Remove, Apply(LIMIT)])),
    ("reserve",        scope(NOON, [&[1, 3], &[3]],    (AtOnce, 4, 0), &[Reserve(4)])),
    ("close",          scope(NOON, [&[1],    &[7]],    (Late,   4, 0), &[Close, Move])),
    ("give up",        scope(EVE,  [&[1, 1], &[6]],    (AtOnce, 4, 0), &[GiveUp, TO_MIDNIGHT, Wait(DAY_MS)])),
    ("pair",     pair(scope(EVE,  [&[1, 3], &[3]],    (AtOnce, 4, 0), &[TO_MIDNIGHT]))),
    ("seal",     pair(scope(NOON, [&[1],    &[7]],    (Late,   4, 0), &[Seal(0), Seal(2)]))),
    ("stock",    rate(scope(NOON, [&[1, 1], &[6]],    (AtOnce, 4, 0), &[PAST_STOCK, Wait(REFILL_MS)]))),
    ("large: reapply", scope(NOON, [&[1, 3], &[3]],    (Late,   6, 0), &[Remove, Remove, Apply(LIMIT)])),
    ("large: changes", scope(EVE,  [&[1, 3], &[3, 4]], (AtOnce, 6, 0), &[Reserve(2), Apply(4), TO_MIDNIGHT])),
    ("large: clock",   scope(EVE,  [&[1, 3], &[3]],    (Late,   5, 1), &[ClockAhead, TO_MIDNIGHT])),
];

/// The scope with this name.
///
/// # Panics
/// If the table has no such scope.
pub fn named(name: &str) -> GroupScope {
    TABLE.iter().find(|(known, _)| *known == name).expect("the table has the scope").1
}

/// The scopes that take about a second each, with their names.
pub fn small() -> impl Iterator<Item = (&'static str, GroupScope)> {
    TABLE.into_iter().filter(|(name, _)| !name.starts_with("large"))
}

/// The scopes that take minutes, with their names.
pub fn large() -> impl Iterator<Item = (&'static str, GroupScope)> {
    TABLE.into_iter().filter(|(name, _)| name.starts_with("large"))
}

const fn scope(
    start: Timestamp,
    [member, direct]: [&'static [Amount]; 2],
    (settlement, messages, delays): (Settlement, usize, usize),
    events: &'static [Event],
) -> GroupScope {
    GroupScope { kind: Kind::Daily, start, member, direct, settlement, messages, delays, events }
}

const fn pair(scope: GroupScope) -> GroupScope {
    GroupScope { kind: Kind::Pair, ..scope }
}

const fn rate(scope: GroupScope) -> GroupScope {
    GroupScope { kind: Kind::Rate, ..scope }
}
