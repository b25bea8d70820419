//! The lock-free balance of one lease on its node: a few atomics in their own cache line.
//!
//! ```text
//!   granted ─┬─ avail ──take──▶ held ──settle──▶ spent
//!            │    ▲──────────────┘ give back
//!            └─ withdrawn (deducted here before it is reported to the leader)
//! ```
//!
//! The held amount is not stored. It is `granted - withdrawn - spent - avail`, so no two counters can disagree about
//! it. Only the reporter (the part of the wallet that talks to the leader) writes `granted` and `withdrawn`. Any thread
//! may write the other counters.
//!
//! A balance has two such accounts. One is the lease. The other is the allowance. The *first waiter* is the oldest
//! request that is waiting for this balance to grow. Part of each grant is set aside for it, so that new requests
//! cannot starve it.

use super::sync::{AtomicBool, AtomicU64, Ordering};
use crate::fault::{self, PlantedFault};
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT};

/// The counters of a lease or of an allowance.
#[derive(Debug)]
pub struct Account {
    avail: AtomicU64,
    spent: AtomicU64,
    granted: AtomicU64,
    withdrawn: AtomicU64,
}

/// A reading of an account's counters. It is not atomic while other threads update them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Total granted.
    pub granted: Amount,
    /// Total withdrawn.
    pub withdrawn: Amount,
    /// Total spent.
    pub spent: Amount,
    /// Available to reserve.
    pub avail: Amount,
}

impl Counters {
    /// The amount currently reserved. `None` if the other counters exceed `granted`.
    pub fn held(&self) -> Option<Amount> {
        self.granted.checked_sub(self.withdrawn)?.checked_sub(self.spent)?.checked_sub(self.avail)
    }
}

impl Account {
    /// Creates an account with `granted` available.
    pub fn new(granted: Amount) -> Self {
        Self {
            avail: AtomicU64::new(granted),
            spent: AtomicU64::new(0),
            granted: AtomicU64::new(granted),
            withdrawn: AtomicU64::new(0),
        }
    }

    /// Takes all of `amount` or nothing, leaving at least `kept`. Returns what is still available afterwards.
    fn take(&self, amount: Amount, kept: Amount) -> Option<Amount> {
        let mut avail = self.avail.load(Ordering::Acquire);
        loop {
            let left = avail.checked_sub(amount)?;
            if left < kept {
                return None;
            }
            match self.avail.compare_exchange_weak(avail, left, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return Some(left),
                Err(current) => avail = current,
            }
        }
    }

    /// Takes up to `amount`, leaving at least `kept`. Returns the amount taken.
    fn take_up_to(&self, amount: Amount, kept: Amount) -> Amount {
        let mut avail = self.avail.load(Ordering::Acquire);
        loop {
            let taken = avail.saturating_sub(kept).min(amount);
            if taken == 0 {
                return 0;
            }
            let left = avail - taken;
            match self.avail.compare_exchange_weak(avail, left, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return taken,
                Err(current) => avail = current,
            }
        }
    }

    fn give_back(&self, amount: Amount) {
        if amount > 0 {
            self.avail.fetch_add(amount, Ordering::AcqRel);
        }
    }

    fn pay(&self, amount: Amount) {
        if amount > 0 {
            self.spent.fetch_add(amount, Ordering::AcqRel);
        }
    }

    /// The amount available to reserve.
    pub fn avail(&self) -> Amount {
        self.avail.load(Ordering::Acquire)
    }

    /// The total spent.
    pub fn spent(&self) -> Amount {
        self.spent.load(Ordering::Acquire)
    }

    /// The total withdrawn.
    pub fn withdrawn(&self) -> Amount {
        self.withdrawn.load(Ordering::Acquire)
    }

    /// Reads all counters.
    pub fn counters(&self) -> Counters {
        Counters {
            granted: self.granted.load(Ordering::Acquire),
            withdrawn: self.withdrawn(),
            spent: self.spent(),
            avail: self.avail(),
        }
    }

    /// Reporter only. Raises the granted total to `total` and returns the increase, which is 0 for a duplicate
    /// response.
    pub fn grant(&self, total: Amount) -> Amount {
        let before = self.granted.load(Ordering::Acquire);
        let more = total.saturating_sub(before);
        if more > 0 {
            self.granted.store(total, Ordering::Release);
            self.avail.fetch_add(more, Ordering::AcqRel);
        }
        more
    }

    /// Reporter only. Permanently withdraws up to `max` and returns the amount. It can no longer be spent, so it may be
    /// reported as returned (invariant 3 in `PROTOCOL.md`).
    pub fn withdraw(&self, max: Amount) -> Amount {
        let taken = self.take_up_to(max, 0);
        if taken > 0 {
            self.withdrawn.fetch_add(taken, Ordering::AcqRel);
        }
        if fault::planted(PlantedFault::ReturnStillSpendable) {
            self.give_back(taken);
        }
        taken
    }

    /// Reporter only. Makes `more` available, first by undoing withdrawals and then as a grant. This is only for an
    /// allowance: a lease's withdrawals have been reported to the leader and cannot be undone.
    pub(super) fn refill(&self, more: Amount) {
        let withdrawn = self.withdrawn();
        let undone = withdrawn.min(more);
        self.withdrawn.store(withdrawn - undone, Ordering::Release);
        self.give_back(undone);
        self.grant(self.granted.load(Ordering::Acquire).saturating_add(more - undone));
    }

    /// Reporter only. Whether everything granted is spent or withdrawn, so that nothing is held or available. Other
    /// threads cannot make this false again; only a new grant can.
    pub fn is_exhausted(&self) -> bool {
        let total = self.granted.load(Ordering::Acquire) - self.withdrawn();
        self.spent() == total
    }
}

/// The amounts that a reservation took from one balance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// From the lease.
    pub leased: Amount,
    /// From the allowance.
    pub allowance: Amount,
}

impl Taken {
    /// The sum of both amounts.
    pub const fn total(self) -> Amount {
        self.leased + self.allowance
    }
}

/// The cost of a settled reservation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Paid {
    /// Paid from the lease.
    pub leased: Amount,
    /// Paid beyond the lease: from the allowance, or as debt.
    pub overrun: Amount,
}

/// The parts of a balance that a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usable {
    /// The allowance and the lease, except for the amount set aside for the first waiter.
    Lease,
    /// The whole balance, including the amount set aside. For the first waiter, or a running request that needs more.
    All,
    /// Only the allowance, because the lease's window is not current or the node was disconnected for too long.
    AllowanceOnly,
}

/// How soon spend is reported to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportUrgency {
    /// With the next regular report.
    Normal,
    /// Sooner, because the bucket is nearly exhausted.
    Soon,
    /// The lease is a share that this node refills, so the reporter must notice the spend at once.
    Refill,
}

/// A lease's account, with its allowance, debt and validity period.
#[derive(Debug)]
#[repr(align(128))]
pub struct Balance {
    /// The amount that the leader granted.
    pub lease: Account,
    /// The amount that may be spent beyond the lease: 0 for a strict budget, a fixed amount per node for a bounded one,
    /// and unlimited for a shadow budget, which only counts.
    pub allowance: Account,
    /// What requests cost beyond their reservations, when neither the lease nor the allowance could pay for it. It is
    /// reported to the leader as part of `overrun`.
    debt: AtomicU64,
    /// The lease may be spent during `from..until`, in node time.
    from: AtomicU64,
    until: AtomicU64,
    /// The reporter is notified when the available amount falls below this.
    low: AtomicU64,
    /// The size of the last request, used as the typical request size.
    typical: AtomicU64,
    /// The amount set aside for the first waiter.
    kept: AtomicU64,
    /// The reporter was notified since `low` was last set.
    low_notified: AtomicBool,
    /// The bucket is nearly exhausted.
    is_scarce: AtomicBool,
    /// This node refills the lease by itself.
    is_refilled: AtomicBool,
    /// The balance has changed since the reporter last read it.
    dirty: AtomicBool,
}

impl Balance {
    /// Creates a balance without a lease. The lease's period is empty until the reporter sets it.
    pub fn new(allowance: Amount) -> Self {
        Self {
            lease: Account::new(0),
            allowance: Account::new(allowance),
            debt: AtomicU64::new(0),
            from: AtomicU64::new(u64::MAX),
            until: AtomicU64::new(0),
            low: AtomicU64::new(0),
            typical: AtomicU64::new(0),
            kept: AtomicU64::new(0),
            low_notified: AtomicBool::new(false),
            is_scarce: AtomicBool::new(false),
            is_refilled: AtomicBool::new(false),
            dirty: AtomicBool::new(false),
        }
    }

    /// Takes all of `amount` or nothing: from the lease, and the rest from the allowance.
    pub fn take(&self, amount: Amount, usable: Usable) -> Option<Taken> {
        self.typical.store(amount, Ordering::Relaxed);
        // The part of the lease that this request must leave untouched.
        let kept = match usable {
            Usable::Lease => self.kept.load(Ordering::Relaxed),
            Usable::All => 0,
            Usable::AllowanceOnly => Amount::MAX,
        };
        if usable != Usable::AllowanceOnly && self.lease.take(amount, kept).is_some() {
            return Some(Taken { leased: amount, allowance: 0 });
        }
        // The lease alone is not enough. Take what it has and the rest from the allowance, or undo that.
        if self.allowance.avail() == 0 {
            return None;
        }
        let leased = self.lease.take_up_to(amount, kept);
        let allowance = amount - leased;
        if self.allowance.take(allowance, 0).is_some() {
            return Some(Taken { leased, allowance });
        }
        self.lease.give_back(leased);
        None
    }

    /// Settles a reservation of `taken` that cost `actual`. Any excess is paid from the lease, then from the allowance,
    /// and the rest becomes debt.
    pub fn settle(&self, taken: Taken, actual: Amount) -> Paid {
        let actual = actual.min(MAX_AMOUNT);
        let excess = actual.saturating_sub(taken.total());

        // The cost is paid from the reservation, and only the excess is taken from the balance.
        let used_leased = actual.min(taken.leased);
        let used_allowance = (actual - used_leased).min(taken.allowance);
        let extra_leased = self.lease.take_up_to(excess, 0);
        let extra_allowance = self.allowance.take_up_to(excess - extra_leased, 0);
        let leased = used_leased + extra_leased;

        // Update the debt and the allowance before the lease. The reporter closes a lease that it sees fully spent, and
        // must then read their final values.
        self.add_debt(excess - extra_leased - extra_allowance);
        self.allowance.pay(used_allowance + extra_allowance);
        self.lease.pay(leased);
        self.allowance.give_back(taken.allowance - used_allowance);
        self.lease.give_back(taken.leased - used_leased);
        Paid { leased, overrun: actual - leased }
    }

    /// Releases a reservation that cost nothing.
    pub fn release(&self, taken: Taken) {
        self.allowance.give_back(taken.allowance);
        self.lease.give_back(taken.leased);
    }

    fn add_debt(&self, amount: Amount) {
        if amount == 0 {
            return;
        }
        let mut debt = self.debt.load(Ordering::Acquire);
        loop {
            let new_debt = debt.saturating_add(amount).min(MAX_AMOUNT);
            match self.debt.compare_exchange_weak(debt, new_debt, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return,
                Err(current) => debt = current,
            }
        }
    }

    /// The total spent beyond the lease.
    pub fn overrun(&self) -> Amount {
        self.allowance.spent().saturating_add(self.debt.load(Ordering::Acquire)).min(MAX_AMOUNT)
    }

    /// Reporter only. Withdraws everything available. Open reservations can still settle.
    pub fn withdraw_all(&self) {
        self.lease.withdraw(Amount::MAX);
        self.allowance.withdraw(Amount::MAX);
    }

    /// Reporter only. Whether nothing is held or available, so that the totals are final.
    pub fn is_final(&self) -> bool {
        self.allowance.is_exhausted() && self.lease.is_exhausted()
    }

    /// Reporter only. Sets the period `from..until`, in node time, during which the lease may be spent.
    pub(super) fn set_period(&self, from: NodeTime, until: NodeTime) {
        self.from.store(from.0, Ordering::Release);
        self.until.store(until.0, Ordering::Release);
    }

    /// Whether the lease's window is current, as far as this node knows.
    pub(super) fn is_open_at(&self, now: NodeTime) -> bool {
        self.from.load(Ordering::Acquire) <= now.0 && now.0 < self.until.load(Ordering::Acquire)
    }

    /// The start of the period during which the lease may be spent.
    pub(super) fn from(&self) -> NodeTime {
        NodeTime(self.from.load(Ordering::Acquire))
    }

    /// The exclusive end of that period.
    pub(super) fn until(&self) -> NodeTime {
        NodeTime(self.until.load(Ordering::Acquire))
    }

    /// The size of the last request, used as the typical request size.
    pub(super) fn typical(&self) -> Amount {
        self.typical.load(Ordering::Relaxed)
    }

    /// Reporter only. Requests one notification when the available amount falls below `low`.
    pub(super) fn set_low_watermark(&self, low: Amount) {
        self.low.store(low, Ordering::Relaxed);
        self.low_notified.store(false, Ordering::Release);
    }

    /// Returns true, once, when the reporter must be notified that the balance is low.
    pub(super) fn should_notify_low(&self, taken: Taken) -> bool {
        // A request that had to use the allowance shows that the lease has run out.
        let is_low = taken.allowance > 0 || self.lease.avail() < self.low.load(Ordering::Relaxed);
        // Loading first avoids a write to the shared flag once it is set.
        if !is_low || self.low_notified.load(Ordering::Relaxed) {
            return false;
        }
        let was_notified = self.low_notified.swap(true, Ordering::AcqRel);
        !was_notified
    }

    /// Reporter only. Sets aside `amount` for the first waiter.
    pub(super) fn set_kept(&self, amount: Amount) {
        self.kept.store(amount, Ordering::Relaxed);
    }

    /// The amount set aside for the first waiter.
    pub(super) fn kept(&self) -> Amount {
        self.kept.load(Ordering::Relaxed)
    }

    /// Reporter only. Sets whether the bucket is nearly exhausted.
    pub(super) fn set_scarce(&self, is_scarce: bool) {
        self.is_scarce.store(is_scarce, Ordering::Relaxed);
    }

    /// Reporter only. Sets whether this node refills the lease by itself.
    pub(super) fn set_refilled(&self, is_refilled: bool) {
        self.is_refilled.store(is_refilled, Ordering::Relaxed);
    }

    /// How soon spend should be reported.
    pub(super) fn urgency(&self) -> ReportUrgency {
        if self.is_refilled.load(Ordering::Relaxed) {
            ReportUrgency::Refill
        } else if self.is_scarce.load(Ordering::Relaxed) {
            ReportUrgency::Soon
        } else {
            ReportUrgency::Normal
        }
    }

    /// Marks the balance as dirty. Returns true if it was clean, in which case the reporter must be notified.
    ///
    /// This must not skip the swap when a load finds the flag set. The reporter could clear the flag at that moment,
    /// and miss the spend. With swaps on both sides, either this call comes second and returns true, or the reporter
    /// comes second and sees the spend.
    pub fn mark_dirty(&self) -> bool {
        !self.dirty.swap(true, Ordering::AcqRel)
    }

    /// Reporter only. Call this before reading the totals, so that later spend marks the balance as dirty again.
    pub fn clear_dirty(&self) {
        // This is a swap, not a store, so that it synchronizes with `mark_dirty`.
        self.dirty.swap(false, Ordering::AcqRel);
    }
}
