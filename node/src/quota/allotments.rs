//! Finds the budgets that cover a request and the allotments that pay for it. Each worker caches the buckets that it
//! has seen, so that a known bucket needs no store lookup, lock or allocation.

use std::cell::RefCell;
use std::sync::{Arc, PoisonError};

use hashbrown::HashMap;
use tollgate_cluster::wallet::NodeWallet;
use tollgate_cluster::wallet::clock::stamp;
use tollgate_crds::{BudgetTable, KeptBudget, RequestFacts};
use tollgate_ratelimit::budget::{BucketName, Budget, BudgetId, Key};
use tollgate_ratelimit::time::{NodeTime, Timestamp};
use tollgate_ratelimit::unit::Amount;
use tollgate_ratelimit::wallet::{Full, Terms};
use tollgate_ratelimit::window::Window;

use super::account::{Account, Booking};
use super::calls::Calls;
use super::shares::{Looked, Share, Shares};
use crate::config::Active;
use crate::member::Member;

/// How long a bucket's balance is cached. The value is advisory: limits are not enforced with it. The longer TTLs apply
/// when more than half, or more than seven eighths, of the limit remains.
const LOOKED_MS: u64 = 100;
const LOOKED_PLENTY_MS: u64 = 2_000;
const LOOKED_NEARLY_ALL_MS: u64 = 30_000;
/// Max buckets that one worker caches. The cache is cleared when it is full.
const MOST_REMEMBERED: usize = 100_000;

/// The remaining balance of a bucket, as known to this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Left {
    pub(crate) amount: Amount,
    /// Milliseconds until the bucket is fully replenished, or `None` if it never is.
    pub(crate) until_ms: Option<u64>,
}

impl Left {
    /// The balance in thousandths of `limit`.
    pub(crate) fn thousandths_of(self, limit: Amount) -> u128 {
        u128::from(self.amount.min(limit)) * 1_000 / u128::from(limit.max(1))
    }

    /// Returns the same balance as seen `ms` later.
    fn later(self, ms: u64) -> Self {
        Self { until_ms: self.until_ms.map(|until_ms| until_ms.saturating_sub(ms)), ..self }
    }

    /// How long this balance may be cached. Never beyond the end of the window.
    pub(super) fn holds_for_ms(self, budget: &Budget) -> u64 {
        let spent = budget.limit.saturating_sub(self.amount);
        let usual = if spent < budget.limit / 8 {
            LOOKED_NEARLY_ALL_MS
        } else if spent < budget.limit / 2 {
            LOOKED_PLENTY_MS
        } else {
            LOOKED_MS
        };
        self.until_ms.map_or(usual, |until_ms| usual.min(until_ms))
    }
}

/// Why no allotment is available for a budget that covers a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoAllotment {
    /// The request's `per` values are too long for a bucket key.
    KeyTooLong { budget: String },
    /// The ledger does not have the budget, or not yet.
    NotKept { budget: String },
    /// The Budget is invalid, so its limit is unknown.
    Unread { budget: String },
    /// This node has reached its limit of buckets.
    Full { most: usize },
}

thread_local! {
    static KNOWN: RefCell<Known> = RefCell::default();
}

#[derive(Default)]
struct Known {
    revision: u64,
    /// The wallet that owns the cached allotments. `changes` counts how often the node has switched wallets.
    wallet: Option<NodeWallet>,
    changes: u64,
    budgets: HashMap<String, OfBudget>,
    allotments: usize,
    calls: Calls,
    /// Whether the cached accounts use all ledger columns.
    is_detailed: bool,
    buffer: String,
}

struct OfBudget {
    kept: Arc<KeptBudget>,
    id: BudgetId,
    allotments: HashMap<Key, Share>,
}

/// Returns the account for a request in the given hour, with its shares in all budgets that cover the request.
pub(crate) fn account(
    member: &Member,
    config: &Active,
    facts: &RequestFacts<'_>,
    booking: Booking<'_>,
) -> Result<Arc<Account>, NoAllotment> {
    KNOWN.with_borrow_mut(|known| known.account(member, config, facts, booking))
}

/// Returns a bucket's balance: this node's available lease plus the unleased amount, which may be cached.
pub(super) fn left(member: &Member, share: &Share, now: NodeTime) -> Left {
    let mut looked = share.looked.lock().unwrap_or_else(PoisonError::into_inner);
    let leased = share.allotment.leased();
    let holds = |known: &&Looked| {
        known.leased == leased && now.since(known.at) < known.free.holds_for_ms(&share.budget.budget)
    };
    let free = if let Some(known) = looked.as_ref().filter(holds) {
        known.free.later(now.since(known.at))
    } else {
        let free = free(member, share);
        *looked = Some(Looked { at: now, leased, free });
        free
    };
    Left { amount: free.amount.saturating_add(share.allotment.avail(now)), ..free }
}

/// Returns the amount that a new request can expect: the balance minus what other requests are waiting for, divided by
/// the number of nodes.
pub(crate) fn spare(member: &Member, share: &Share) -> Amount {
    spare_beside(member, share, 0)
}

/// Like `available`, for a request that is already waiting for `requested`.
pub(crate) fn spare_beside(member: &Member, share: &Share, asked: Amount) -> Amount {
    let wanted = share.allotment.wanted().saturating_sub(asked);
    let left = left(member, share, member.wallet.now()).amount.saturating_sub(wanted);
    left / member.nodes()
}

/// Like `remaining`, but bypasses the cache. Use it for final decisions.
pub(crate) fn left_now(member: &Member, share: &Share) -> Left {
    let left = free(member, share);
    Left { amount: left.amount.saturating_add(share.allotment.avail(member.wallet.now())), ..left }
}

/// Returns the part of a bucket that no node has leased and that this node may lease.
fn free(member: &Member, share: &Share) -> Left {
    member.node.replica().look(|state| {
        let (ledger, name) = (state.quota(), share.allotment.name());
        let now = stamp().max(ledger.now());
        let budget = ledger.budget(&share.budget.budget.name).map(|(_, budget)| budget);
        let span = budget.and_then(|budget| budget.window.span_at(now));
        let bucket = span.and_then(|span| ledger.bucket_at(name, span.start, now));
        // A regional group reports its leases to the leader after granting them, so this node's lease may be missing.
        let allowed = bucket.as_ref().map(|bucket| Amount::try_from(bucket.allowed).unwrap_or(0));
        let (amount, whole) = match (bucket, budget) {
            (Some(bucket), _) => (Amount::try_from(bucket.free).unwrap_or(0), Some(bucket.whole)),
            (None, Some(Budget { window: Window::Rolling(rolling), .. })) => (rolling.burst, Some(now)),
            (None, _) => (budget.map_or(0, |budget| budget.limit), span.map(|span| span.end)),
        };
        let untold = allowed.unwrap_or(amount).saturating_sub(share.allotment.leased_at(member.wallet.now()));
        let reserved =
            span.map_or(0, |span| ledger.reserved_elsewhere(name, span.start, &member.node.member().region));
        let amount = amount.min(untold).saturating_sub(reserved);
        let whole = whole.filter(|whole| *whole != Timestamp::NEVER);
        Left { amount, until_ms: whole.map(|whole| whole.since(now)) }
    })
}

/// Drops a budget from this worker's cache, after the ledger reported that the cached one is outdated.
pub(crate) fn forget(budget: &KeptBudget) {
    KNOWN.with_borrow_mut(|known| {
        known.calls.clear();
        if let Some(gone) = known.budgets.remove(&budget.budget.name) {
            known.allotments -= gone.allotments.len();
        }
    });
}

impl Known {
    fn account(
        &mut self,
        member: &Member,
        config: &Active,
        facts: &RequestFacts<'_>,
        booking: Booking<'_>,
    ) -> Result<Arc<Account>, NoAllotment> {
        let (revision, quota) = (config.revision, &config.snapshot.quota);
        let changes = member.wallet.changes();
        if revision > self.revision || changes != self.changes || self.allotments >= MOST_REMEMBERED {
            *self = Self { revision, changes, ..Self::default() };
        }
        if self.is_detailed != booking.region.is_some() {
            self.is_detailed = booking.region.is_some();
            self.calls.clear();
        }
        // The cache is valid only for the newest revision. Other budgets may cover a request of an older one.
        let is_known = !quota.budgets.looks_at_requests()
            && !facts.rule.tags.look_at_headers()
            && revision == self.revision;
        if is_known && let Some(account) = self.calls.find((&quota.prices, &member.habits), facts, booking) {
            return Ok(account);
        }
        let shares = Arc::new(self.shares(member, &quota.budgets, facts)?);
        let account = Arc::new(Account::new(shares, (&quota.prices, &member.habits), facts, booking));
        if is_known {
            self.calls.remember(facts, &account);
        }
        Ok(account)
    }

    fn shares(
        &mut self,
        member: &Member,
        table: &BudgetTable,
        facts: &RequestFacts<'_>,
    ) -> Result<Shares, NoAllotment> {
        if let Some(budget) = table.unread(facts) {
            return Err(NoAllotment::Unread { budget: budget.to_owned() });
        }
        let Self { budgets, allotments, buffer, wallet, .. } = self;
        let wallet = &*wallet.get_or_insert_with(|| member.wallet.current());
        let mut shares = Vec::new();
        let mut failed = None;
        table.for_request(facts, buffer, |kept, key| {
            if failed.is_some() {
                return;
            }
            let share = match key {
                Ok(key) => share((member, wallet), (budgets, allotments), kept, key),
                Err(_too_long) => Err(NoAllotment::KeyTooLong { budget: kept.resource.clone() }),
            };
            match share {
                Ok(share) => shares.push(share),
                Err(why) => failed = Some(why),
            }
        });
        failed.map_or_else(|| Ok(Shares::new(shares, Some(wallet.clone()))), Err)
    }
}

fn share(
    (member, wallet): (&Member, &NodeWallet),
    (budgets, count): (&mut HashMap<String, OfBudget>, &mut usize),
    kept: &KeptBudget,
    key: &str,
) -> Result<Share, NoAllotment> {
    let name = kept.budget.name.as_str();
    if !budgets.contains_key(name) {
        let id = member.node.replica().look(|state| state.quota().budget(name).map(|(id, _)| id));
        let id = id.ok_or_else(|| NoAllotment::NotKept { budget: kept.resource.clone() })?;
        let of_budget = OfBudget { kept: Arc::new(kept.clone()), id, allotments: HashMap::new() };
        budgets.insert(name.to_owned(), of_budget);
    }
    let of_budget = budgets.get_mut(name).expect("the budget was inserted above if missing");
    if let Some(known) = of_budget.allotments.get(key) {
        return Ok(known.clone());
    }
    let key = Key(key.into());
    let terms = Terms {
        unit: kept.budget.unit.clone(),
        enforcement: kept.budget.enforcement,
        limit: kept.budget.limit,
    };
    let bucket = BucketName { budget: of_budget.id, key: key.clone() };
    let allotment = wallet.allotment(&bucket, &terms).map_err(|Full { most }| NoAllotment::Full { most })?;
    let share = Share { budget: Arc::clone(&of_budget.kept), allotment, looked: Arc::default() };
    of_budget.allotments.insert(key, share.clone());
    *count += 1;
    Ok(share)
}
