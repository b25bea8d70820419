//! Enforces a queue's concurrency limit.
//!
//! Normally the queue's caller leases each slot from the leader. Nodes also tell each other how many requests they run,
//! and these reports take over in three cases:
//!
//! - The leader is unreachable. Requests run without leased slots while the reported total is below the limit.
//! - Slots are *stranded*: the leader denies them although no node uses them, because a node that is gone holds them.
//!   Requests run in the same way until the budget has recovered those slots.
//! - The limit was just lowered. Nodes may still hold slots for the old limit, so the reported total must be below the
//!   new one too.

use super::super::{DrawResult, MINUTE_MS};
use super::{Obstacle, Queue, Supply};
use crate::time::NodeTime;

/// Slots that are denied for this long, although no node uses them, are stranded: the node that holds them is gone.
/// Larger: a dead node's slots idle longer. Smaller: a slow recall exceeds the concurrency limit.
const STRANDED_AFTER_MS: u64 = 3_000;
/// The budget recovers stranded slots within this time.
/// Larger: the concurrency limit is inexact for longer. Smaller: requests stall again before the slots are back.
const STRANDED_RECOVERY_MS: u64 = 90_000;

/// Tracks the cases in which leased slots alone do not enforce the limit.
#[derive(Debug)]
pub(super) struct SlotState {
    /// Whether the last request for a slot got no decision from the leader.
    is_leader_unreachable: bool,
    /// Since when slots have been denied although the reports show an unused one.
    unused_since: Option<NodeTime>,
    /// Until this time, some slots count as stranded.
    stranded_until: NodeTime,
    /// Until this time, nodes may still hold the slots of a limit that was lowered.
    lowered_until: NodeTime,
}

impl SlotState {
    pub(super) const fn new(now: NodeTime) -> Self {
        Self { is_leader_unreachable: false, unused_since: None, stranded_until: now, lowered_until: now }
    }

    pub(super) const fn record_lowered_limit(&mut self, now: NodeTime) {
        self.lowered_until = now.plus(MINUTE_MS);
    }
}

impl Queue {
    /// Whether the next request lacks only a slot.
    pub fn lacks_slot(&self) -> bool {
        self.lines.len() > 0
            && !self.fills_lowered_limit()
            && self.blocked.as_ref().is_some_and(|blocked| blocked.obstacle == Obstacle::Concurrency)
    }

    /// Whether to ask the leader for a slot. While requests run without leased slots, the node keeps asking, to find
    /// out when the leader is back.
    pub fn wants_slot(&self) -> bool {
        let runs_without_lease =
            self.slots.is_leader_unreachable && self.running > 0 && self.settings.concurrency.is_some();
        self.lacks_slot() || runs_without_lease
    }

    /// Records the result of asking the leader for a slot, which shows whether it is unreachable or slots are stranded.
    pub fn end_slot_draw(&mut self, result: DrawResult, now: NodeTime) {
        if result == DrawResult::Denied && self.has_unused_slot() {
            let since = *self.slots.unused_since.get_or_insert(now);
            if now.since(since) > STRANDED_AFTER_MS {
                self.slots.stranded_until = now.plus(STRANDED_RECOVERY_MS);
            }
        } else {
            self.slots.unused_since = None;
        }
        self.slots.is_leader_unreachable = result == DrawResult::Unreachable;
    }

    /// Whether the reports show a slot that no request has.
    pub fn has_unused_slot(&self) -> bool {
        self.settings.concurrency.is_some_and(|slots| self.running_anywhere() < slots)
    }

    /// Whether the concurrency limit allows one more request.
    pub(super) fn has_slot(&self, supply: Supply) -> bool {
        let Some(max_running) = self.settings.concurrency else { return true };
        let needs_no_lease = self.slots.is_leader_unreachable || self.now < self.slots.stranded_until;
        if needs_no_lease { self.has_unused_slot() } else { supply.slots > 0 && self.running < max_running }
    }

    /// Whether the running requests fill a limit that was just lowered. A leased slot may then be one too many.
    pub(super) fn fills_lowered_limit(&self) -> bool {
        self.now < self.slots.lowered_until && self.settings.concurrency.is_some() && !self.has_unused_slot()
    }

    /// Keeps treating the limit as just lowered for as long as more requests run than it allows.
    pub(super) fn extend_lowered_limit(&mut self, now: NodeTime) {
        if self.now < self.slots.lowered_until
            && self.settings.concurrency.is_some_and(|slots| self.running_anywhere() > slots)
        {
            self.slots.record_lowered_limit(now);
        }
    }

    fn running_anywhere(&self) -> u64 {
        self.running + self.peers.reports().map(|report| report.running).sum::<u64>()
    }
}
