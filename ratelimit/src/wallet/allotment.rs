//! An allotment: a node's current lease on one bucket, which is swapped when the window ends, and its cached denials.
//! Callers keep a consumer's allotments, so that a request needs no lookup.

use std::sync::{Arc, Mutex, OnceLock, Weak};

use super::balance::{Balance, Paid, Taken, Usable};
use super::denial::{Denials, Denied, Sought};
use super::notes::Notes;
use super::refused::Why;
use super::sync::{AtomicBool, AtomicU64, Ordering, Swap, lock};
use crate::budget::{BucketName, Enforcement};
use crate::fault::{self, Fault};
use crate::ledger::command::LeaseId;
use crate::time::NodeTime;
use crate::unit::{Amount, MOST_AMOUNT, Unit};

/// The parts of a budget's definition that a wallet needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The unit that is counted.
    pub unit: Unit,
    /// How strictly the limit is enforced.
    pub enforcement: Enforcement,
    /// The limit per window. The first lease is a fraction of it.
    pub limit: Amount,
}

impl Terms {
    /// The amount that may be spent without a lease.
    pub(super) fn allowance(&self) -> Amount {
        match self.enforcement {
            Enforcement::Strict if fault::planted(Fault::LimitByHearsay) => self.limit,
            Enforcement::Strict => 0,
            Enforcement::Bounded { per_node } if per_node < MOST_AMOUNT => per_node,
            Enforcement::Bounded { .. } => MOST_AMOUNT - 1, // The maximum itself identifies a shadow budget.
            Enforcement::Shadow => MOST_AMOUNT,
        }
    }
}

/// The amount that a request needs from one allotment.
#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    /// The allotment.
    pub allotment: &'a Arc<Allotment>,
    /// The amount in the budget's unit. At least 1 is reserved, because an empty reservation would not keep its lease
    /// open.
    pub amount: Amount,
}

/// A shared handle to one lease. Reservations keep it after the allotment has switched to another lease.
#[derive(Debug)]
pub(super) struct Leased {
    pub(super) balance: Balance,
    /// Set when the ledger grants the lease.
    pub(super) id: OnceLock<LeaseId>,
    /// The allotment's index in the reporter.
    pub(super) place: u32,
    pub(super) allotment: Weak<Allotment>,
    pub(super) notes: Arc<Notes>,
}

/// How long a denial is cached when other nodes hold the remainder: about the duration of a request.
pub(super) const HELD_MS: u64 = 250;

/// A request's access to the amount set aside for the first waiter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// A request that has not waited. It cannot use that amount.
    New,
    /// The first waiter, or a running request that extends its reservation.
    First,
}

/// A node's leases for one bucket.
#[derive(Debug)]
pub struct Allotment {
    name: BucketName,
    pub(super) place: u32,
    pub(super) current: Swap<Leased>,
    terms: Mutex<Terms>,
    denials: Mutex<Denials>,
    is_denied: AtomicBool,
    /// Requests that found too little balance, since the wallet was created.
    misses: AtomicU64,
    /// The total amount that requests are waiting for.
    wanted: AtomicU64,
}

impl Allotment {
    pub(super) fn new(name: BucketName, terms: Terms, place: u32, notes: &Arc<Notes>) -> Arc<Self> {
        Arc::new_cyclic(|allotment| {
            let balance = Balance::new(terms.allowance());
            let notes = Arc::clone(notes);
            let leased =
                Leased { balance, id: OnceLock::new(), place, allotment: Weak::clone(allotment), notes };
            Self {
                name,
                place,
                current: Swap::new(Arc::new(leased)),
                terms: Mutex::new(terms),
                denials: Mutex::default(),
                is_denied: AtomicBool::new(false),
                misses: AtomicU64::new(0),
                wanted: AtomicU64::new(0),
            }
        })
    }

    /// The bucket that the allotment pays from.
    pub fn name(&self) -> &BucketName {
        &self.name
    }

    /// The budget's terms.
    pub fn terms(&self) -> Terms {
        lock(&self.terms).clone()
    }

    /// The budget's limit per window.
    pub(super) fn limit(&self) -> Amount {
        lock(&self.terms).limit
    }

    /// The amount that can be reserved now without asking the ledger.
    pub fn avail(&self, now: NodeTime) -> Amount {
        let current = self.current.load();
        let leased = if current.is_usable(now) { current.balance.lease.avail() } else { 0 };
        leased.saturating_add(current.balance.allowance.avail())
    }

    /// The size of the current lease, including what was spent.
    pub fn leased(&self) -> Amount {
        let parts = self.current.load().balance.lease.parts();
        parts.granted.saturating_sub(parts.withdrawn)
    }

    /// Like [`Allotment::leased`], but 0 outside the lease's window.
    pub fn leased_at(&self, now: NodeTime) -> Amount {
        if self.current.load().balance.is_open_at(now) { self.leased() } else { 0 }
    }

    /// The total amount that requests are waiting for. It will soon be unavailable to others.
    pub fn wanted(&self) -> Amount {
        self.wanted.load(Ordering::Relaxed)
    }

    /// Records that a request is waiting for `amount`. Must be paired with [`Allotment::end_wait`].
    pub fn begin_wait(&self, amount: Amount) {
        self.wanted.fetch_add(amount, Ordering::Relaxed);
    }

    /// Records that the request has stopped waiting.
    pub fn end_wait(&self, amount: Amount) {
        self.wanted.fetch_sub(amount, Ordering::Relaxed);
    }

    /// Whether running requests have reserved part of the current lease.
    pub fn is_held(&self) -> bool {
        self.current.load().balance.lease.parts().held().is_some_and(|held| held > 0)
    }

    /// Requests that found too little balance, since the wallet was created.
    pub fn misses(&self) -> u64 {
        self.misses.load(Ordering::Relaxed)
    }

    pub(super) fn set_terms(&self, terms: &Terms) {
        *lock(&self.terms) = terms.clone();
    }

    /// Creates a balance that has no lease yet.
    pub(super) fn fresh(self: &Arc<Self>, allowance: Amount, notes: &Arc<Notes>) -> Arc<Leased> {
        Arc::new(Leased {
            balance: Balance::new(allowance),
            id: OnceLock::new(),
            place: self.place,
            allotment: Arc::downgrade(self),
            notes: Arc::clone(notes),
        })
    }

    /// Takes all of `amount`, or returns the reason for refusing.
    pub(super) fn take(
        &self,
        amount: Amount,
        claim: Claim,
        now: NodeTime,
    ) -> Result<(Arc<Leased>, Taken), Why> {
        let leased = self.current.load();
        match leased.take(amount, claim, now) {
            Some(taken) => Ok((leased, taken)),
            None => Err(self.refuse(&leased, amount, now)),
        }
    }

    fn refuse(&self, leased: &Leased, amount: Amount, now: NodeTime) -> Why {
        self.misses.fetch_add(1, Ordering::Relaxed);
        let budget = self.name.budget;
        let valid_until = leased.notes.valid_until();
        if valid_until != NodeTime(0) && now >= valid_until {
            return Why::Unreachable;
        }
        let has = if leased.is_usable(now) { leased.balance.lease.avail() } else { 0 };
        match self.denied(Sought { amount, need: amount.saturating_sub(has) }, now) {
            None => Why::Dry,
            Some(Denied::Held) => Why::Held { budget },
            Some(Denied::Exhausted { until }) => Why::Exhausted { budget, until_ms: until.since(now) },
            Some(Denied::TooLarge { limit }) => Why::TooLarge { limit },
            Some(Denied::Unreachable) => Why::Unreachable,
            Some(Denied::NotKept) => Why::NotKept { budget },
        }
    }

    /// The cached denial that applies to `query`, if any.
    fn denied(&self, sought: Sought, now: NodeTime) -> Option<Denied> {
        if !self.is_denied.load(Ordering::Acquire) {
            return None;
        }
        let limit = self.limit();
        lock(&self.denials).of(sought, limit, now)
    }

    /// Whether the bucket was recently unable to meet a need.
    pub(super) fn is_scant(&self, now: NodeTime) -> bool {
        self.is_denied.load(Ordering::Acquire) && lock(&self.denials).has_any(now)
    }

    pub(super) fn deny(&self, sought: Sought, what: Denied, forget_at: NodeTime, now: NodeTime) {
        lock(&self.denials).add(sought, what, forget_at, now);
        self.is_denied.store(true, Ordering::Release);
    }

    /// Updates the cached denials after `need` was granted.
    pub(super) fn granted(&self, need: Amount, now: NodeTime) {
        let mut denials = lock(&self.denials);
        denials.granted(need, now);
        self.is_denied.store(!denials.is_empty(), Ordering::Release);
    }

    pub(super) fn forget_denials(&self) {
        self.is_denied.store(false, Ordering::Release);
        *lock(&self.denials) = Denials::default();
    }
}

impl Leased {
    fn is_usable(&self, now: NodeTime) -> bool {
        now < self.notes.valid_until() && self.balance.is_open_at(now)
    }

    /// Takes all of `amount` or nothing.
    pub(super) fn take(&self, amount: Amount, claim: Claim, now: NodeTime) -> Option<Taken> {
        let usable = match claim {
            Claim::New | Claim::First if !self.is_usable(now) => Usable::AllowanceOnly,
            Claim::New => Usable::Lease,
            Claim::First => Usable::KeptToo,
        };
        let taken = self.balance.take(amount, usable)?;
        if self.balance.notice_low(taken) {
            self.notes.note_low(self.place);
        }
        Some(taken)
    }

    pub(super) fn settle(&self, taken: Taken, actual: Amount) -> Paid {
        let paid = self.balance.settle(taken, actual);
        self.note_spent();
        paid
    }

    pub(super) fn release(&self, taken: Taken) {
        self.balance.release(taken);
        self.note_spent();
    }

    /// Tells the reporter that something was spent, or that a closing lease has one reservation fewer.
    fn note_spent(&self) {
        if self.balance.notice_spent() {
            self.notes.note_spent(self.place, self.balance.pace());
        }
    }
}
