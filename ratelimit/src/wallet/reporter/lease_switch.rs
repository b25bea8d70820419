//! Replaces the balance that pays for a local bucket's requests, when a window ends or its lease is given up. The old
//! balance is *retired*: it pays for no new requests, but open reservations still settle into it.
//!
//! A *balance* holds a lease and an allowance. The allowance applies per window, so a new balance gets only what the
//! earlier ones in its window have left. To *withdraw* an amount is to make it unspendable.

use std::sync::Arc;

use super::local_bucket_state::{LocalBucketState, NextLease};
use super::tracked::{Role, TrackedLease};
use crate::time::{NodeTime, Span};
use crate::unit::Amount;
use crate::wallet::shared::SharedState;

impl LocalBucketState {
    /// Switches to the next window's lease once that window has begun. Returns whether it switched.
    pub(super) fn roll(&mut self, now: NodeTime) -> bool {
        let current_is_over = now >= self.current().handle.balance.until();
        let next = self
            .leases
            .iter()
            .position(|tracked| tracked.role == Role::Next && tracked.handle.balance.from() <= now);
        let Some(next) = next else { return false };
        if !current_is_over {
            return false;
        }

        let tracked = self.leases.remove(next);
        self.last_grant = tracked.handle.balance.lease.avail();
        self.local_bucket.clear_denials();
        self.retire_current();
        self.make_current(tracked);
        true
    }

    /// Whether the whole lease can be returned: nothing is waiting or reserved, and the node does not depend on the
    /// lease to get its allowance back.
    pub(super) fn can_release(&self, now: NodeTime) -> bool {
        let tracked = self.current();
        let balance = &tracked.handle.balance;
        let is_free =
            balance.lease.counters().held() == Some(0) && balance.allowance.counters().held() == Some(0);
        let is_needed = self.is_sharing() || !self.waiting.is_empty();
        // The allowance comes back as the leader charges its spend to the bucket. That no longer matters once the
        // window has ended, and never matters for a shadow budget.
        let awaits_allowance = tracked.has_uncovered_overrun() && now < balance.until() && !self.is_shadow();
        tracked.id().is_some() && !is_needed && is_free && !awaits_allowance
    }

    /// Gives up the current lease and any prefetched ones, which a later batch returns. The new current balance has no
    /// lease.
    pub(super) fn release_lease(&mut self, shared: &Arc<SharedState>) {
        // With time 0, sharing may start again without a pause.
        self.stop_sharing(NodeTime(0));
        self.retire_current();
        // End prefetched leases too. The new balance may be spent without a lease, and that spend could not be assigned
        // to a prefetched lease.
        for tracked in self.leases.iter_mut().filter(|tracked| tracked.role == Role::Next) {
            tracked.role = Role::Ended;
        }
        let fresh = self.local_bucket.new_handle(0, shared); // `make_current` sets the allowance.
        self.make_current(TrackedLease::new(fresh, Role::Current));
        self.local_bucket.clear_denials(); // Without a lease, no notification would clear them.
    }

    /// Retires the current balance. Open reservations still settle into it, and the rest of its lease is withdrawn
    /// before the next report.
    pub(super) fn retire_current(&mut self) {
        self.retire_share();
        let is_shadow = self.is_shadow();
        let old = self.current_mut();
        old.role = Role::Ended;
        // Withdraw the unused allowance, so that `allowance_size` is the part that was spent or reserved. That part is
        // deducted from the allowance of later balances in the same window.
        old.handle.balance.allowance.withdraw(Amount::MAX);
        if let Some(window) = old.window
            && !is_shadow
        {
            let used = old.allowance_size();
            self.used_allowance.add(window, used);
        }
    }

    /// Makes `tracked` the current lease, after the previous one was [retired](Self::retire_current).
    pub(super) fn make_current(&mut self, mut tracked: TrackedLease) {
        tracked.role = Role::Current;
        self.finalize_share(&mut tracked);
        self.local_bucket.current.store(Arc::clone(&tracked.handle));
        self.demand.restart(tracked.taken());
        self.spend.restart(tracked.spent());
        self.taken_before = tracked.taken();
        tracked.handle.balance.set_low_watermark(self.last_grant / 2);
        self.leases.push(tracked);
        // A retired balance without a lease has nothing to close at the leader.
        self.leases.retain(|tracked| tracked.role != Role::Ended || tracked.id().is_some());
        // The prefetch state, the backoffs and the cap on what is leased ahead for streams were for the previous lease.
        self.next = NextLease::NotBefore(NodeTime(0));
        self.quiet_until = NodeTime(0);
        self.recalled_until = NodeTime(0);
        self.local_bucket.streams.set_obtainable(Amount::MAX);
        self.adjust_allowances();
    }

    /// Sets the allowance of the current and next balances to what remains. Amounts that are in use cannot be
    /// withdrawn.
    pub(super) fn adjust_allowances(&self) {
        for tracked in self.leases.iter().filter(|tracked| tracked.role != Role::Ended) {
            let remaining = self.remaining_allowance(tracked.window);
            let size = tracked.allowance_size();
            let allowance = &tracked.handle.balance.allowance;
            if remaining > size {
                allowance.refill(remaining - size);
            } else {
                allowance.withdraw(size - remaining);
            }
        }
    }

    /// The part of a window's allowance that earlier balances have not used. `None` stands for a balance without a
    /// lease, which may belong to any window. It gets the least that remains in any of them.
    fn remaining_allowance(&self, window: Option<Span>) -> Amount {
        self.local_bucket.terms().allowance().saturating_sub(self.used_allowance.within(window))
    }
}
