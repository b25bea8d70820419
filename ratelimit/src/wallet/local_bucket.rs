//! A local bucket: a node's current lease on one bucket, and the leader's cached denials for that bucket. The lease is
//! replaced when the window ends. Callers keep a consumer's local buckets, so that a request needs no lookup.
//!
//! A *balance* holds the counters of one lease and of the allowance.

use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::balance::{Balance, Paid, Taken, Usable};
use super::denial::{DenialQuery, Denials, Denied};
use super::expected_growth::StreamDemand;
use super::lease_use::LeaseUse;
use super::refill_queue::RefillQueue;
use super::refused::RefusalReason;
use super::shared::SharedState;
use super::sync::{AtomicBool, AtomicU64, Ordering, Swap};
use crate::budget::{BucketName, Budget, Enforcement};
use crate::fault::{self, PlantedFault};
use crate::quota_state::command::LeaseId;
use crate::stock::{max_parallel_stock, stock_ms};
use crate::time::NodeTime;
use crate::unit::{Amount, MAX_AMOUNT, Unit};
use crate::window::{Refill, is_divisible};

/// The parts of a budget's definition that a wallet needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The unit that is counted.
    pub unit: Unit,
    /// How strictly the limit is enforced.
    pub enforcement: Enforcement,
    /// The limit per window.
    pub limit: Amount,
    /// How quickly the limit is restored.
    pub refill: Refill,
    /// For a budget per agent session, the time after which an unused bucket is closed.
    pub idle_ms: Option<u64>,
    /// Whether the budget limits concurrency.
    pub has_slots: bool,
    /// How long a region keeps a stock of a bucket after its last use, if at all.
    pub stock_ms: Option<u64>,
    /// The most that this stock may grow by for parallel requests.
    pub max_parallel_stock: Amount,
}

impl Terms {
    /// The terms of a budget.
    pub fn of(budget: &Budget) -> Self {
        let Budget { unit, enforcement, limit, .. } = budget;
        Self {
            unit: unit.clone(),
            enforcement: *enforcement,
            limit: *limit,
            refill: Refill::of(budget),
            idle_ms: budget.idle_ms(),
            has_slots: budget.has_slots(),
            stock_ms: stock_ms(budget),
            max_parallel_stock: max_parallel_stock(budget),
        }
    }

    /// The most that a bucket holds.
    pub(crate) const fn capacity(&self) -> Amount {
        if let Refill::Rolling { burst, .. } = self.refill { burst } else { self.limit }
    }

    /// Whether the budget is a strict limit on the rate of requests that is too small to divide among the nodes.
    pub(crate) fn is_too_small_to_divide(&self, node_count: u64) -> bool {
        self.unit == Unit::Requests
            && self.enforcement == Enforcement::Strict
            && self.refill.is_rate()
            && !self.has_slots
            && !is_divisible(self.capacity(), node_count)
    }

    /// The amount that may be spent without a lease. `MAX_AMOUNT` identifies a shadow budget, which only counts and
    /// never refuses, so a bounded budget stays below that value.
    pub(super) fn allowance(&self) -> Amount {
        match self.enforcement {
            Enforcement::Strict if fault::planted(PlantedFault::LimitByHearsay) => self.limit,
            Enforcement::Strict => 0,
            Enforcement::Bounded { per_node } if per_node < MAX_AMOUNT => per_node,
            Enforcement::Bounded { .. } => MAX_AMOUNT - 1,
            Enforcement::Shadow => MAX_AMOUNT,
        }
    }
}

/// The amount that a request needs from one local bucket.
#[derive(Clone, Copy, Debug)]
pub struct Portion<'a> {
    /// The local bucket.
    pub local_bucket: &'a Arc<LocalBucket>,
    /// The amount in the budget's unit. At least 1 is reserved, because a lease may be closed as soon as nothing is
    /// reserved from it.
    pub amount: Amount,
}

/// A shared handle to one lease. Reservations keep it after the local bucket has switched to another lease.
#[derive(Debug)]
pub(super) struct LeaseHandle {
    pub(super) balance: Balance,
    /// Statistics from which the reporter decides to shrink the lease.
    pub(super) usage: LeaseUse,
    /// Whether the leader counts the lease's grants as spent, because the lease is *exact*: it holds only what
    /// requests are waiting for.
    is_counted: AtomicBool,
    /// Set when the leader grants the lease.
    pub(super) id: OnceLock<LeaseId>,
    /// The local bucket's index in the reporter.
    pub(super) index: u32,
    pub(super) local_bucket: Weak<LocalBucket>,
    pub(super) shared: Arc<SharedState>,
}

/// How long a denial is cached when other nodes hold the rest of the bucket.
/// Larger: requests are refused after those nodes have released some. Smaller: refused requests keep the leader busy.
pub(super) const CONTENDED_TTL_MS: u64 = 250;

/// Whether a request may use the whole balance. Part of each grant is set aside for the first request in the wait
/// queue, so that new requests cannot starve it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Precedence {
    /// A new request, or a waiter that is not first. It cannot use the amount that is set aside.
    New,
    /// The first waiter, or a running request that extends its reservation.
    First,
}

/// A node's leases for one bucket.
#[derive(Debug)]
pub struct LocalBucket {
    name: BucketName,
    /// The local bucket's index in the reporter.
    pub(super) index: u32,
    /// The lease that pays for requests now. The reporter replaces it atomically.
    pub(super) current: Swap<LeaseHandle>,
    terms: Mutex<Terms>,
    /// The same as in `terms`. It never changes, so reading it needs no lock.
    has_slots: bool,
    denials: Mutex<Denials>,
    /// Whether `denials` may have entries. It can be read without the lock.
    is_denied: AtomicBool,
    /// The total amount that requests are waiting for.
    wanted: AtomicU64,
    /// These two never decide whether an amount may be spent, so the model checker need not track them.
    is_home: std::sync::atomic::AtomicBool,
    is_used_elsewhere: std::sync::atomic::AtomicBool,
    pub(super) refill_queue: RefillQueue,
    /// What running streams are expected to add to their reservations.
    pub(super) streams: StreamDemand,
}

impl LocalBucket {
    pub(super) fn new(name: BucketName, terms: Terms, index: u32, shared: &Arc<SharedState>) -> Arc<Self> {
        Arc::new_cyclic(|local_bucket| {
            let balance = Balance::new(terms.allowance());
            let shared = Arc::clone(shared);
            let handle = LeaseHandle {
                balance,
                usage: LeaseUse::default(),
                is_counted: AtomicBool::new(false),
                id: OnceLock::new(),
                index,
                local_bucket: Weak::clone(local_bucket),
                shared,
            };
            Self {
                name,
                index,
                current: Swap::new(Arc::new(handle)),
                has_slots: terms.has_slots,
                terms: Mutex::new(terms),
                denials: Mutex::default(),
                is_denied: AtomicBool::new(false),
                wanted: AtomicU64::new(0),
                is_home: false.into(),
                is_used_elsewhere: false.into(),
                refill_queue: RefillQueue::default(),
                streams: StreamDemand::new(),
            }
        })
    }

    /// The bucket that the local bucket pays from.
    pub fn name(&self) -> &BucketName {
        &self.name
    }

    /// The budget's terms.
    pub fn terms(&self) -> Terms {
        self.terms.lock().clone()
    }

    /// Whether the budget limits concurrency.
    pub const fn has_slots(&self) -> bool {
        self.has_slots
    }

    /// Sets whether this node is the bucket's [home](crate::home), which holds all of it as a share.
    pub fn set_home(&self, is_home: bool) {
        self.is_home.store(is_home, Ordering::Relaxed);
    }

    /// Sets whether another region uses a limit that is too small to divide. The node then keeps no stock of it.
    pub(crate) fn set_used_elsewhere(&self, is_used: bool) {
        self.is_used_elsewhere.store(is_used, Ordering::Relaxed);
    }

    pub(super) fn is_used_elsewhere(&self) -> bool {
        self.is_used_elsewhere.load(Ordering::Relaxed)
    }

    pub(super) fn is_home(&self) -> bool {
        self.is_home.load(Ordering::Relaxed)
    }

    /// The budget's limit per window.
    pub(super) fn limit(&self) -> Amount {
        self.terms.lock().limit
    }

    pub(super) fn refill(&self) -> Refill {
        self.terms.lock().refill
    }

    pub(super) fn idle_ms(&self) -> Option<u64> {
        self.terms.lock().idle_ms
    }

    /// The amount that can be reserved now without asking the leader.
    pub fn avail(&self, now: NodeTime) -> Amount {
        let current = self.current.load();
        let leased = if current.is_usable(now) { current.balance.lease.avail() } else { 0 };
        leased.saturating_add(current.balance.allowance.avail())
    }

    /// The size of the current lease, including what was spent.
    pub fn leased(&self) -> Amount {
        let counters = self.current.load().balance.lease.counters();
        counters.granted.saturating_sub(counters.withdrawn)
    }

    /// Like [`LocalBucket::leased`], but 0 outside the lease's window.
    pub fn leased_at(&self, now: NodeTime) -> Amount {
        if self.current.load().balance.is_open_at(now) { self.leased() } else { 0 }
    }

    /// What was spent from the current lease, or 0 outside the lease's window.
    pub fn spent_at(&self, now: NodeTime) -> Amount {
        let balance = &self.current.load().balance;
        if balance.is_open_at(now) { balance.lease.spent() } else { 0 }
    }

    /// The ID of the current lease, and what was spent from it and beyond it. `None` outside the lease's window.
    pub fn lease_spend(&self, now: NodeTime) -> Option<(LeaseId, Amount)> {
        let current = self.current.load();
        let spent = current.balance.lease.spent().saturating_add(current.balance.overrun());
        let id = current.id_if_open(now)?;
        Some((id, spent))
    }

    /// The ID of the current lease, and the total of the grants that have arrived. `None` outside the lease's window.
    pub fn lease_granted(&self, now: NodeTime) -> Option<(LeaseId, Amount)> {
        let current = self.current.load();
        let granted = current.balance.lease.counters().granted;
        let id = current.id_if_open(now)?;
        Some((id, granted))
    }

    /// The total amount that requests are waiting for. They will reserve it as soon as it is granted.
    pub fn wanted(&self) -> Amount {
        self.wanted.load(Ordering::Relaxed)
    }

    /// Records that a request is waiting for `amount`. Must be paired with [`LocalBucket::end_wait`].
    pub fn begin_wait(&self, amount: Amount) {
        self.wanted.fetch_add(amount, Ordering::Relaxed);
    }

    /// Records that the request has stopped waiting.
    pub fn end_wait(&self, amount: Amount) {
        self.wanted.fetch_sub(amount, Ordering::Relaxed);
    }

    /// Whether running requests have reserved part of the current lease.
    pub fn is_held(&self) -> bool {
        self.current.load().balance.lease.counters().held().is_some_and(|held| held > 0)
    }

    pub(super) fn set_terms(&self, terms: &Terms) {
        *self.terms.lock() = terms.clone();
    }

    /// Creates a balance that has no lease yet.
    pub(super) fn new_handle(
        self: &Arc<Self>,
        allowance: Amount,
        shared: &Arc<SharedState>,
    ) -> Arc<LeaseHandle> {
        Arc::new(LeaseHandle {
            balance: Balance::new(allowance),
            usage: LeaseUse::default(),
            is_counted: AtomicBool::new(false),
            id: OnceLock::new(),
            index: self.index,
            local_bucket: Arc::downgrade(self),
            shared: Arc::clone(shared),
        })
    }

    /// Takes all of `amount`, or returns the reason for refusing.
    pub(super) fn take(
        &self,
        amount: Amount,
        precedence: Precedence,
        now: NodeTime,
    ) -> Result<(Arc<LeaseHandle>, Taken), RefusalReason> {
        let handle = self.current.load();
        match handle.take(amount, precedence, now) {
            Some(taken) => Ok((handle, taken)),
            None => Err(self.refuse(&handle, amount, now)),
        }
    }

    /// The reason for refusing `amount`, which `handle` could not provide.
    fn refuse(&self, handle: &LeaseHandle, amount: Amount, now: NodeTime) -> RefusalReason {
        let budget = self.name.budget;
        if handle.shared.has_expired(now) {
            return RefusalReason::Unreachable;
        }
        let available = if handle.is_usable(now) { handle.balance.lease.avail() } else { 0 };
        // The need is the amount that the lease lacks. If the leader has recently denied such a need, that denial is
        // the reason. Otherwise the leader must be asked.
        let query = DenialQuery { amount, need: amount.saturating_sub(available) };
        match self.denied(query, now) {
            None => RefusalReason::NeedsLease,
            Some(Denied::Contended) => RefusalReason::Contended { budget },
            Some(Denied::Exhausted { until }) => {
                RefusalReason::Exhausted { budget, until_ms: until.since(now) }
            }
            Some(Denied::TooLarge { limit }) => RefusalReason::TooLarge { limit },
            Some(Denied::Unreachable) => RefusalReason::Unreachable,
            Some(Denied::NoBucket) => RefusalReason::NoBucket { budget },
        }
    }

    /// The cached denial that applies to `query`, if any.
    fn denied(&self, query: DenialQuery, now: NodeTime) -> Option<Denied> {
        if !self.is_denied.load(Ordering::Acquire) {
            return None;
        }
        let limit = self.limit();
        self.denials.lock().lookup(query, limit, now)
    }

    /// Whether the leader has recently denied a lease request, other than for exceeding the bucket's capacity.
    pub(super) fn has_denials(&self, now: NodeTime) -> bool {
        self.is_denied.load(Ordering::Acquire) && self.denials.lock().has_any(now)
    }

    /// Caches a denial until `forget_at`.
    pub(super) fn deny(&self, query: DenialQuery, reason: Denied, forget_at: NodeTime, now: NodeTime) {
        self.denials.lock().add(query, reason, forget_at, now);
        self.is_denied.store(true, Ordering::Release);
    }

    /// Updates the cached denials after the leader has granted `need`, the amount that a waiting request lacked.
    pub(super) fn granted(&self, need: Amount, now: NodeTime) {
        let mut denials = self.denials.lock();
        denials.granted(need, now);
        self.is_denied.store(!denials.is_empty(), Ordering::Release);
    }

    pub(super) fn clear_denials(&self) {
        self.is_denied.store(false, Ordering::Release);
        *self.denials.lock() = Denials::default();
    }
}

impl LeaseHandle {
    /// Whether the leader has counted the lease's grants as spent.
    pub(super) fn is_counted(&self) -> bool {
        self.is_counted.load(Ordering::Relaxed)
    }

    pub(super) fn set_counted(&self, is_counted: bool) {
        self.is_counted.store(is_counted, Ordering::Relaxed);
    }

    /// The lease's ID, if the lease has been granted and its window is current.
    fn id_if_open(&self, now: NodeTime) -> Option<LeaseId> {
        let id = *self.id.get()?;
        if self.balance.is_open_at(now) { Some(id) } else { None }
    }

    /// Whether the lease may be spent: the leader has responded recently enough, and the lease's window is current.
    fn is_usable(&self, now: NodeTime) -> bool {
        now < self.shared.valid_until() && self.balance.is_open_at(now)
    }

    /// Takes all of `amount` or nothing.
    pub(super) fn take(&self, amount: Amount, precedence: Precedence, now: NodeTime) -> Option<Taken> {
        let usable = if self.is_usable(now) {
            match precedence {
                Precedence::New => Usable::Lease,
                Precedence::First => Usable::All,
            }
        } else {
            // No request may use a lease that is out of date.
            Usable::AllowanceOnly
        };
        let taken = self.balance.take(amount, usable)?;
        self.usage.record_balance(self.balance.lease.avail());
        if self.balance.should_notify_low(taken) {
            self.shared.mark_low(self.index);
        }
        Some(taken)
    }

    pub(super) fn settle(&self, taken: Taken, actual: Amount) -> Paid {
        let paid = self.balance.settle(taken, actual);
        self.usage.record_cost(actual);
        self.mark_spent();
        paid
    }

    pub(super) fn release(&self, taken: Taken) {
        self.balance.release(taken);
        self.mark_spent();
    }

    /// Tells the reporter that something was spent, or that a closing lease has one reservation fewer.
    fn mark_spent(&self) {
        if self.balance.mark_dirty() {
            self.shared.mark_spent(self.index, self.balance.urgency());
        }
    }
}
