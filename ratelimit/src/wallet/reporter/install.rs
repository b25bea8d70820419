//! Installs the lease from the leader's response to one item, and drops leases that the leader no longer has. The
//! module `verdict` handles what the leader did not grant.
//!
//! A local bucket always has a current *balance*, which has no lease until the first grant.
//!
//! A lease's `Role` says what it does now: it pays (`Current`), is for a later window (`Next`), or only settles open
//! reservations (`Ended`). An item's `ItemTarget` says what was sent: an update for a known lease (`Lease`), or a
//! request for a new one in the current or a later window (`Current`, `Next`).

use std::sync::Arc;

use super::clocks::Clocks;
use super::items::{ItemContext, ItemTarget};
use super::local_bucket_state::{LocalBucketState, NextLease};
use super::tracked::{Role, Totals, TrackedLease};
use crate::quota_state::command::{Item, LeaseId};
use crate::quota_state::outcome::{LeaseState, Verdict};
use crate::time::{NodeTime, Span, Timestamp};
use crate::unit::Amount;
use crate::wallet::local_bucket::CONTENDED_TTL_MS;
use crate::wallet::shared::SharedState;

/// A lease whose window may have ended in transit is usable for at most this long after that end.
/// Larger: a delayed response is spent well into the next window. Smaller: distant nodes cannot use one-second windows.
const MAX_EXTENSION_MS: u64 = 1_000;

impl LocalBucketState {
    /// Records that the leader has applied the totals of `item`.
    pub(super) fn mark_reported(&mut self, id: LeaseId, item: &Item, sent_at: NodeTime) {
        let Some(position) = self.find(id) else { return };
        let tracked = &mut self.leases[position];

        let Item { settled, overrun, returned, .. } = *item;
        if settled != tracked.reported.settled || overrun != tracked.reported.overrun {
            self.reported_at = Some(sent_at);
        }
        tracked.reported = Totals { settled, overrun, returned };

        if let Some(share) = &mut tracked.share {
            share.refilled -= item.target.refilled();
        }
        // An item that wants no share has told the leader that the lease is an ordinary one.
        if item.target.wanted() == 0 {
            tracked.share = None;
        }
    }

    /// Whether the local bucket needs another report after this response. These are the cases in which no request would
    /// mark it as changed.
    pub(super) fn has_unreported(&self, context: ItemContext) -> bool {
        // A request for a new lease carries no totals, so spend from before that lease arrived is still unreported.
        let current = self.current();
        let has_earlier_spend = context.target == ItemTarget::Current && current.totals() != current.reported;

        // A lease may have ended while the batch was in flight. If only open reservations remain of it, their
        // settlement will notify the reporter.
        let can_return_or_close = |tracked: &TrackedLease| {
            tracked.handle.balance.lease.avail() > 0 || tracked.handle.balance.is_final()
        };
        let mut ended = self.leases.iter().filter(|tracked| tracked.role == Role::Ended);
        has_earlier_spend || ended.any(can_return_or_close)
    }

    /// Applies the leader's totals to a lease, which is first added to `leases` if it is new. Then sets the period in
    /// which the lease may be spent, and records the grant for the sizing of later requests.
    pub(super) fn install(&mut self, item: &Item, context: ItemContext, state: &LeaseState, clocks: Clocks) {
        let LeaseState { lease, window, .. } = *state;
        let position = match (self.find(lease), context.target) {
            (Some(known), _) => known,
            (None, ItemTarget::Current) => self.install_current(lease, window),
            (None, ItemTarget::Next) => {
                self.install_next(lease, window, item.target.wanted(), clocks.sent_at)
            }
            (None, ItemTarget::Lease(_)) => return, // The lease was dropped in the meantime.
        };

        // This node's own reading of the cluster time. Only shares and stocks use it.
        let wall_clock = if self.is_sharing() || self.has_stock() {
            self.current().handle.shared.cluster_time(clocks.now)
        } else {
            None
        };
        let newly_granted = self.apply_totals(position, state, clocks);
        let period = clocks.period_of(window, wall_clock);

        // The lease's role may have changed since the item was sent.
        let was_prefetch = context.target == ItemTarget::Next;
        let tracked = &mut self.leases[position];
        match tracked.role {
            Role::Current => {
                let is_counted = matches!(state.verdict, Verdict::Counted { .. });
                let is_awaited = context.target == ItemTarget::Current || is_counted;
                tracked.is_late = is_awaited && period.until <= clocks.now && window.end != Timestamp::NEVER;
                let until =
                    if tracked.is_late { extended_end(period.until, window, clocks) } else { period.until };
                // A current lease is usable at once, unless the leader has granted it ahead of a refill.
                tracked.handle.balance.set_period(tracked.usable_at, until);
            }
            Role::Next if was_prefetch => tracked.handle.balance.set_period(period.from, period.until),
            // A lease for a later window keeps the period that it got on arrival, and an ended lease needs none.
            Role::Next | Role::Ended => return,
        }
        self.adjust_allowances();
        if !was_prefetch {
            self.on_grant(context, newly_granted, clocks.now);
        }
    }

    /// Applies the leader's totals to the lease at `position` in `leases`, and returns the newly granted amount.
    fn apply_totals(&mut self, position: usize, state: &LeaseState, clocks: Clocks) -> Amount {
        let tracked = &mut self.leases[position];
        tracked.window = Some(state.window);
        // `Counted` is the grant of an exact lease (see `exact`), which the leader has already counted as spent.
        let is_counted = matches!(state.verdict, Verdict::Counted { .. });
        if let Verdict::Counted { from } = state.verdict {
            tracked.usable_at = clocks.latest(from);
            // The period is set before the grant, so that no request uses the grant too early.
            tracked.handle.balance.set_period(tracked.usable_at, tracked.handle.balance.until());
        }
        let newly_granted = tracked.install(state.granted, state.covered);
        if newly_granted > 0 {
            tracked.handle.set_counted(is_counted);
        }

        // Spend from a scarce (nearly exhausted) bucket is reported sooner. That is pointless if the leader has already
        // counted the spend, and for a shadow budget, which never makes a request wait.
        let handle = &self.leases[position].handle;
        handle.balance.set_scarce(state.scarce && !handle.is_counted() && !self.is_shadow());
        newly_granted
    }

    /// Installs a window's first lease: into the current balance if that has no lease, or else into a new one. Returns
    /// its position in `leases`.
    fn install_current(&mut self, lease: LeaseId, window: Span) -> usize {
        let is_prefetched =
            |tracked: &&mut TrackedLease| tracked.role == Role::Next && tracked.window == Some(window);
        for tracked in self.leases.iter_mut().filter(is_prefetched) {
            tracked.role = Role::Ended; // The new lease replaces the one prefetched for this window.
        }
        if self.current().id().is_some() {
            let shared = Arc::clone(&self.current().handle.shared);
            self.retire_current();
            // The allowance starts at 0, and `make_current` sets it.
            self.make_current(TrackedLease::new(self.local_bucket.new_handle(0, &shared), Role::Current));
            self.local_bucket.clear_denials();
        }
        self.current().handle.id.set(lease).expect("the current balance had no lease");
        self.find(lease).expect("the lease ID was just set")
    }

    /// Installs a later window's lease, and returns its position in `leases`. `asked` is the size of the share that was
    /// asked for, or 0 for an ordinary lease.
    fn install_next(&mut self, lease: LeaseId, window: Span, asked: Amount, asked_at: NodeTime) -> usize {
        let shared = Arc::clone(&self.current().handle.shared);
        // The allowance starts at 0, and `adjust_allowances` sets it.
        let fresh = self.local_bucket.new_handle(0, &shared);
        fresh.id.set(lease).expect("a fresh balance has no lease");
        let current = self.current();
        // The lease is closed unused if the local bucket has since returned its current lease, has already moved to
        // that window, or has switched between shares and ordinary leases.
        let is_share = asked > 0;
        let is_wanted =
            current.id().is_some() && current.window != Some(window) && is_share == self.is_sharing();

        let mut tracked = TrackedLease::new(fresh, if is_wanted { Role::Next } else { Role::Ended });
        if is_wanted && is_share {
            tracked.start_share(asked);
            if let Some(share) = &mut tracked.share {
                share.asked = asked;
                share.asked_at = asked_at;
            }
        }
        self.leases.push(tracked);
        self.leases.len() - 1
    }

    /// Records that the current lease has grown by `more`, which may be 0.
    fn on_grant(&mut self, context: ItemContext, more: Amount, now: NodeTime) {
        self.record_grant(more, context.request.map_or(0, |request| request.want));
        self.schedule_stock_retry(now);
        let Some(request) = context.request else { return };
        if more > 0 {
            self.local_bucket.granted(request.need, now); // Drops the cached denials that the grant disproves.
        } else if request.want > 0 {
            // Nothing is available for restocking now.
            self.quiet_until = now.plus(CONTENDED_TTL_MS);
        }
    }

    /// Stops using a lease that the leader no longer has.
    pub(super) fn drop_lease(&mut self, target: ItemTarget, shared: &Arc<SharedState>) {
        let ItemTarget::Lease(id) = target else { return };
        let Some(position) = self.find(id) else { return };
        if self.leases[position].role == Role::Current {
            self.leases[position].handle.balance.lease.withdraw(Amount::MAX);
            self.release_lease(shared); // The unused allowance carries over.
        } else {
            self.leases[position].handle.balance.withdraw_all();
        }
        self.leases.retain(|tracked| tracked.id() != Some(id));
    }

    /// Drops all leases. Open reservations settle into the old balances, which are never reported.
    pub(super) fn drop_all_leases(&mut self, shared: &Arc<SharedState>) {
        if self.current().id().is_some() {
            self.release_lease(shared);
        }
        for tracked in &self.leases {
            if tracked.role != Role::Current {
                tracked.handle.balance.withdraw_all();
            }
        }
        self.leases.retain(|tracked| tracked.role == Role::Current);
        self.next = NextLease::NotBefore(NodeTime(0));
    }
}

/// The end of a lease that has arrived late: by the cautious estimate (`until`) its window is over, although the leader
/// has just called it current. The lease gets a little more time, so that the waiting requests can be served. The
/// extension is capped, because a partition can delay a response for any length of time.
fn extended_end(until: NodeTime, window: Span, clocks: Clocks) -> NodeTime {
    let extended = clocks.latest(window.end).max(clocks.now.plus(1));
    extended.min(until.plus(MAX_EXTENSION_MS))
}
