//! The node's limited resources, and how much of each a *principal* (one consumer) holds.
//!
//! In this file, a *share* is a principal's portion of a pool, not a lease. [`is_fair_share`] limits it relative to
//! what is still free, so that one principal cannot take the whole pool.
//!
//! For example, a principal may hold at most seven times what is left free. Alone in a pool of 80, it can take 70.

use std::fmt;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hashbrown::{DefaultHashBuilder, HashMap};
use parking_lot::Mutex;
use tollgate_api::json::parsed_bytes;
use tollgate_identity::share::is_fair_share;
use tollgate_runtime::compute::{Effort, Owner};

/// The table of principals is split into this many maps, each with its own lock.
const SHARDS: usize = 16;
/// Parsing a body up to this size is assumed to need only as much memory as the body itself, which saves a scan. The
/// error is small, because a worker parses only one body at a time.
pub(crate) const MAX_UNCOUNTED_PARSE_BYTES: usize = 16 * 1024;

/// What a pool limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Bytes of request bodies, with their copies and buffers.
    Memory,
    Requests,
    Connections,
    /// Requests that wait for quota that other requests have reserved.
    Waiters,
    /// MCP streams for server-initiated messages.
    Streams,
}

/// A limit that all callers of a node share.
#[derive(Debug)]
pub struct Pool {
    resource: Resource,
    limit: usize,
    /// What any principal may hold while the pool has room.
    min_share: usize,
    used: AtomicUsize,
}

/// A part of a pool. It is released on drop.
#[derive(Debug)]
pub struct Permit {
    pool: Arc<Pool>,
    principal: Option<Principal>,
    amount: usize,
}

/// What one consumer holds on this node: one counter for each [`Resource`], indexed by its discriminant. `Streams` is
/// the last variant.
#[derive(Clone, Debug, Default)]
pub struct Principal(Arc<[AtomicUsize; Resource::Streams as usize + 1]>);

/// The principals that hold anything, by name.
#[derive(Default)]
pub(crate) struct Principals {
    hasher: DefaultHashBuilder,
    shards: [Mutex<HashMap<Box<str>, Principal>>; SHARDS],
}

/// Why a permit was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full {
    pub resource: Resource,
    pub limit: usize,
    pub shortage: Shortage,
}

/// Which limit a refused permit would have exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The pool is used up.
    Node,
    /// The rest of the pool is kept for other principals.
    Share,
    /// The permit alone would exceed what one principal may hold.
    Never { needed: usize },
}

impl Pool {
    /// A pool of countable things, of which any principal may hold one.
    pub fn new(resource: Resource, limit: usize) -> Arc<Self> {
        Self::with_min_share(resource, limit, 1)
    }

    pub(crate) fn with_min_share(resource: Resource, limit: usize, min_share: usize) -> Arc<Self> {
        Arc::new(Self { resource, limit, min_share, used: AtomicUsize::new(0) })
    }

    pub const fn limit(&self) -> usize {
        self.limit
    }

    pub fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    /// A permit with an amount of 0 and no principal. It can grow later.
    pub fn empty_permit(self: &Arc<Self>) -> Permit {
        Permit { pool: Arc::clone(self), principal: None, amount: 0 }
    }

    /// Takes one unit. Without a principal, only the pool's limit applies.
    pub fn take(self: &Arc<Self>, principal: Option<&Principal>) -> Result<Permit, Full> {
        let mut permit = Permit { pool: Arc::clone(self), principal: principal.cloned(), amount: 0 };
        permit.grow(1)?;
        Ok(permit)
    }

    /// Whether the pool has room for `used`, of which one principal holds `held`.
    fn fits(&self, held: Option<usize>, used: usize) -> bool {
        used <= self.limit && held.is_none_or(|held| self.allows(held, used))
    }

    /// Whether one principal may hold `held` while all principals together hold `used`.
    fn allows(&self, held: usize, used: usize) -> bool {
        held <= self.min_share || is_fair_share(held, self.limit.saturating_sub(used))
    }
}

impl Permit {
    pub const fn amount(&self) -> usize {
        self.amount
    }

    /// What any principal may hold while the pool has room.
    pub(crate) fn min_share(&self) -> usize {
        self.pool.min_share
    }

    /// A new permit of the same pool and principal, with an amount of 0.
    #[must_use]
    pub fn sibling(&self) -> Self {
        Self { pool: Arc::clone(&self.pool), principal: self.principal.clone(), amount: 0 }
    }

    /// Another permit of the same pool and principal, for `amount`. It is needed together with this one.
    pub fn more(&self, amount: usize) -> Result<Self, Full> {
        let mut permit = self.sibling();
        permit.grow(amount).map_err(|full| {
            let shortage = self.permanent_shortage(self.amount + amount).unwrap_or(full.shortage);
            Full { shortage, ..full }
        })?;
        Ok(permit)
    }

    /// Runs `work`, which parses `body`, and returns its output with a permit for the memory of parsing. That memory
    /// counts only from the start of the work, because a request that waits for a compute thread has no copy yet.
    pub async fn parse<T>(&self, body: &[u8], work: impl FnOnce() -> T) -> Result<(T, Self), Full> {
        let counted_work = || {
            let is_small = body.len() <= MAX_UNCOUNTED_PARSE_BYTES;
            let memory = self.more(if is_small { body.len() } else { parsed_bytes(body) })?;
            Ok((work(), memory))
        };
        self.owner().run_sized(Effort::Parse, body.len(), counted_work).await
    }

    /// The same amount again, for work that outlives the holder of this permit.
    #[must_use]
    pub(crate) fn duplicate(&self) -> Self {
        let mut permit = self.sibling();
        permit.grow_anyway(self.amount);
        permit
    }

    /// Adds `amount` if the limits allow it. The amount is added first, and taken back if the check fails. A concurrent
    /// call may therefore be refused needlessly, but no limit is exceeded.
    pub fn grow(&mut self, amount: usize) -> Result<(), Full> {
        let before = self.amount;
        let (held, used) = self.add(amount);
        let result = self.check(held, used);
        if result.is_err() {
            self.shrink_to(before);
        }
        result
    }

    /// Adds `amount` without checking the limits. This is for a resource that is already in use.
    pub fn grow_anyway(&mut self, amount: usize) {
        self.add(amount);
    }

    /// Releases all but `amount`.
    pub fn shrink_to(&mut self, amount: usize) {
        let released = self.amount.saturating_sub(amount);
        if released > 0 {
            self.amount -= released;
            self.pool.used.fetch_sub(released, Ordering::Relaxed);
            if let Some(held) = self.held() {
                held.fetch_sub(released, Ordering::Relaxed);
            }
        }
    }

    /// Moves the permit to `principal`. If that principal may not hold so much, the permit is left without a principal,
    /// and still counts toward the pool's limit.
    pub(crate) fn assign(&mut self, principal: &Principal) -> Result<(), Full> {
        if let Some(held) = self.held() {
            held.fetch_sub(self.amount, Ordering::Relaxed);
        }
        let counter = &principal.0[self.pool.resource as usize];
        let held = counter.fetch_add(self.amount, Ordering::Relaxed) + self.amount;
        self.principal = Some(principal.clone());
        let result = if self.amount == 0 { Ok(()) } else { self.check(Some(held), self.pool.used()) };
        if result.is_err() {
            counter.fetch_sub(self.amount, Ordering::Relaxed);
            self.principal = None;
        }
        result
    }

    /// Identifies the permit's principal in the queues for compute threads.
    pub fn owner(&self) -> Owner {
        self.principal.as_ref().map_or_default(|principal| Owner(Arc::as_ptr(&principal.0).addr()))
    }

    pub const fn principal(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// The counter of what this permit's principal holds of the pool.
    fn held(&self) -> Option<&AtomicUsize> {
        self.principal.as_ref().map(|principal| &principal.0[self.pool.resource as usize])
    }

    /// Adds `amount` to all counters. Returns the new totals of the principal, if there is one, and of the pool.
    fn add(&mut self, amount: usize) -> (Option<usize>, usize) {
        self.amount += amount;
        let held = self.held().map(|held| held.fetch_add(amount, Ordering::Relaxed) + amount);
        (held, self.pool.used.fetch_add(amount, Ordering::Relaxed) + amount)
    }

    /// Checks the amounts that this permit's principal (`held`) and all principals (`used`) would hold.
    fn check(&self, held: Option<usize>, used: usize) -> Result<(), Full> {
        let pool = &*self.pool;
        if pool.fits(held, used) {
            return Ok(());
        }
        let for_now = if used > pool.limit { Shortage::Node } else { Shortage::Share };
        let shortage = self.permanent_shortage(self.amount).unwrap_or(for_now);
        Err(Full { resource: pool.resource, limit: pool.limit, shortage })
    }

    /// If `needed` would not fit even in an empty pool, a retry cannot help, and the request is refused as too large.
    /// That does not apply to a single unit, such as one connection.
    fn permanent_shortage(&self, needed: usize) -> Option<Shortage> {
        let held = self.principal.as_ref().map(|_| needed);
        (needed > 1 && !self.pool.fits(held, needed)).then_some(Shortage::Never { needed })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Principals {
    pub(crate) fn get(&self, name: &str) -> Principal {
        // Any byte of the hash can choose the shard.
        let index = usize::from(self.hasher.hash_one(name).to_le_bytes()[3]) % SHARDS;
        let mut shard = self.shards[index].lock();
        if let Some(principal) = shard.get(name) {
            return principal.clone();
        }
        // Before the map would grow, remove the idle principals, to which only the map refers. Reserving room for as
        // many again keeps these scans rare, so that an insertion takes amortized constant time.
        if shard.len() == shard.capacity() {
            shard.retain(|_, principal| Arc::strong_count(&principal.0) > 1);
            let active = shard.len();
            shard.reserve(active.max(SHARDS));
        }
        shard.entry(name.into()).or_default().clone()
    }
}

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = self.limit;
        let unit = match self.resource {
            Resource::Memory => "bytes for request bodies",
            Resource::Requests => "concurrent requests",
            Resource::Connections => "connections",
            Resource::Waiters => "waiting requests",
            Resource::Streams => "open streams",
        };
        match self.shortage {
            Shortage::Node => write!(f, "this node has reached its limit of {limit} {unit}; try again"),
            Shortage::Share if self.resource == Resource::Connections => {
                write!(f, "you have reached your share of this node's limit of {limit} {unit}; close some")
            }
            Shortage::Share => write!(
                f,
                "you have reached your share of this node's limit of {limit} {unit}; \
                 try again when some of your requests have ended"
            ),
            Shortage::Never { needed } => write!(
                f,
                "this request and its copies need {needed} bytes, \
                 which is more than one caller's share of this node's {limit} {unit}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_body_that_waits_to_be_parsed_takes_no_memory_for_that() {
        let body = format!(r#"{{"messages":[{{"content":"{}"}}]}}"#, "word ".repeat(80_000));
        let body = body.as_bytes();
        let room_for_one = parsed_bytes(body) * 3 / 2;
        let permit = Pool::with_min_share(Resource::Memory, room_for_one, room_for_one).empty_permit();
        let take_thread = || permit.owner().permit(Effort::Parse, body.len()).now_or_never();
        let busy_threads: Vec<_> = std::iter::from_fn(take_thread).collect();

        let mut waiting: Vec<_> = (0..20).map(|_| Box::pin(permit.parse(body, || ()))).collect();
        assert!(waiting.iter_mut().all(|parsing| parsing.now_or_never().is_none()), "one was refused");
        drop(busy_threads);
        let ((), held) = waiting.remove(0).await.unwrap();
        assert!(waiting.remove(0).await.is_err(), "work that runs is counted");
        drop(held);
        for parsing in waiting {
            parsing.await.unwrap();
        }
    }

    #[test]
    fn a_copy_that_can_never_fit_beside_its_original_is_too_large() {
        let pool = Pool::with_min_share(Resource::Memory, 800, 10);
        let mut body = pool.empty_permit();
        body.assign(&Principals::default().get("a")).unwrap();
        body.grow(200).unwrap();
        let shortage = |amount| body.more(amount).err().map(|full| full.shortage);
        assert_eq!(shortage(501), Some(Shortage::Never { needed: 701 }));
        assert_eq!(shortage(500), None);
        let _another_request = body.more(1).unwrap();
        assert_eq!(shortage(500), Some(Shortage::Share), "a retry can succeed");
    }

    #[test]
    fn a_principal_leaves_room_for_the_others() {
        let pool = Pool::with_min_share(Resource::Memory, 800, 10);
        let principals = Principals::default();
        let mut permits = Vec::new();
        #[rustfmt::skip]
        let steps = [
            // who      amount  shortage                                why
            (Some("a"), 701,    Some(Shortage::Never { needed: 701 }),  "more than 7/8, even of an empty pool"),
            (Some("a"), 700,    None,                                   "refused bytes were not counted"),
            (Some("a"), 1,      Some(Shortage::Share),                  "the rest is for others"),
            (Some("b"), 88,     Some(Shortage::Share),                  "more than 7/8 of the rest"),
            (Some("b"), 87,     None,                                   "7/8 of the rest"),
            (Some("c"), 10,     None,                                   "the min share needs only room"),
            (None,      4,      Some(Shortage::Node),                   "one byte too many"),
            (None,      3,      None,                                   "the whole limit can be used"),
        ];
        for (who, amount, shortage, why) in steps {
            let mut permit = pool.empty_permit();
            if let Some(who) = who {
                permit.assign(&principals.get(who)).unwrap();
            }
            assert_eq!(permit.grow(amount).err().map(|full| full.shortage), shortage, "{why}");
            permits.push(permit);
        }
        drop(permits);
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn an_assigned_permit_counts_toward_the_share() {
        let pool = Pool::new(Resource::Connections, 8);
        let principal = Principal::default();
        let mut permits: Vec<_> = (0..8).map(|_| pool.take(None).unwrap()).collect();
        assert_eq!(permits[0].assign(&principal), Ok(()), "the first one needs no free room");
        assert_eq!(permits[1].assign(&principal).unwrap_err().shortage, Shortage::Share);
        permits.pop();
        assert!(permits[1..].iter_mut().all(|permit| permit.assign(&principal).is_ok()));
        assert_eq!(pool.take(Some(&principal)).unwrap_err().shortage, Shortage::Share);
    }

    #[test]
    fn idle_principals_are_forgotten() {
        let pool = Pool::new(Resource::Requests, 2);
        let principals = Principals::default();
        let _held = pool.take(Some(&principals.get("busy"))).unwrap();
        (0..100_000).for_each(|number| drop(principals.get(&number.to_string())));
        assert!(principals.shards.iter().all(|shard| shard.lock().len() < 100));
        assert!(pool.take(Some(&principals.get("busy"))).is_err(), "what it holds is remembered");
    }
}
