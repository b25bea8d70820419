//! Finds the budgets that cover a request and the local buckets that pay for it. Each worker caches the buckets that it
//! has seen, so that a known bucket needs no store lookup, lock or allocation. Idle entries are evicted,
//! because the wallet keeps a local bucket for as long as a cache refers to it.
//!
//! The result is one `RequestBucket` per budget. A node's wallet leases either from the leader (the
//! *global* wallet) or from its regional group.
//!
//! An `Account` combines a request's buckets with its price and ledger row.

use std::cell::RefCell;
use std::sync::Arc;

use hashbrown::HashMap;
use tollgate_cluster::member::Member;
use tollgate_cluster::state::State;
use tollgate_cluster::wallet::NodeWallet;
use tollgate_config::{ActiveConfig, resource_map};
use tollgate_crds::{BudgetRequest, BudgetTable, CompiledBudget};
use tollgate_ratelimit::budget::{BucketName, BudgetId, Key};
use tollgate_ratelimit::overrides::BucketLimit;
use tollgate_ratelimit::wallet::{Terms, WalletFull};

use super::account::{Account, RowContext};
use super::account_cache::AccountCache;
use super::eviction::{self, Stamp, Stamps};
use super::fail_open;
use super::request_buckets::{RequestBucket, RequestBuckets, add_for_other_model};
use super::small_limits::bypass_wallet;
use super::usage_stats::UsageStatsRegistry;
use crate::quota::account::Pricing;

/// Max buckets that one worker caches. A full cache evicts the least recently used.
const MAX_CACHED_BUCKETS: usize = 100_000;
/// Beyond this many, a worker caches a bucket only once its caller returns.
const CROWDED_BUCKETS: usize = 2_000;

/// The node and the wallet from which `find_bucket` gets a local bucket that is not cached.
#[derive(Clone, Copy)]
struct Source<'a> {
    member: &'a Member,
    wallet: &'a NodeWallet,
}

/// The parts of a `WorkerCache` that `find_bucket` updates: the cached budgets, and how many buckets they have.
struct Cached<'a> {
    budgets: &'a mut HashMap<String, CachedBudget>,
    count: &'a mut usize,
    /// The stamp for the bucket that is looked up.
    stamp: Stamp,
}

/// Why no local bucket is available for a budget that covers a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocalBucketError {
    /// The request's `per` values are too long for a bucket key.
    KeyTooLong { budget: String },
    /// The budget requires a session, and the request names none.
    NoSession { budget: String },
    /// The quota state does not have the budget, or not yet.
    NotRegistered { budget: String },
    /// The Budget is invalid, so its limit is unknown.
    InvalidBudget { budget: String },
    /// This node has reached its limit of buckets.
    TooManyBuckets { max: usize },
}

thread_local! {
    /// For the node's current wallet.
    static CACHE: RefCell<WorkerCache> = RefCell::default();
    /// For the global wallet, when it pays for requests that bypass the regional group.
    static BYPASS_CACHE: RefCell<WorkerCache> = RefCell::default();
}

#[derive(Default)]
struct WorkerCache {
    /// The newest configuration revision that this worker has seen.
    revision: u64,
    /// The budgets of that revision.
    table: BudgetTable,
    /// The wallet that owns the cached local buckets.
    wallet: Option<NodeWallet>,
    /// How often the node had switched wallets when this cache was created.
    wallet_switches: u64,
    budgets: HashMap<String, CachedBudget>,
    /// The number of local buckets in all of `budgets`.
    bucket_count: usize,
    stamps: Stamps,
    accounts: AccountCache,
    /// Whether the cached accounts use all ledger columns.
    is_detailed: bool,
    /// Reused for building bucket keys.
    buffer: String,
}

struct CachedBudget {
    compiled: Arc<CompiledBudget>,
    id: BudgetId,
    local_buckets: HashMap<Key, CachedBucket>,
}

struct CachedBucket {
    bucket: RequestBucket,
    last_used: Stamp,
}

/// The state of this node from which accounts are built.
#[derive(Clone, Copy)]
pub(crate) struct AccountSource<'a> {
    pub(crate) member: &'a Member,
    pub(crate) config: &'a ActiveConfig,
    pub(crate) usage_stats: &'a UsageStatsRegistry,
}

/// A request, and the models that it names besides its own.
#[derive(Clone, Copy)]
pub(crate) struct AccountRequest<'a> {
    pub(crate) request: &'a BudgetRequest<'a>,
    pub(crate) other_models: &'a [String],
}

/// Returns the account for a request in the given hour, with its buckets in all budgets that cover any of its models.
pub(crate) fn account(
    source: AccountSource<'_>,
    request: AccountRequest<'_>,
    row: RowContext<'_>,
) -> Result<Arc<Account>, LocalBucketError> {
    eviction::start_sweeper(sweep);
    let member = source.member;
    let account = CACHE.with_borrow_mut(|cache| cache.account(source, request, row, None))?;
    if member.wallet.is_global(account.covering.wallet()) {
        return Ok(account);
    }
    // The account uses the regional wallet, but the global one may have to pay instead.
    match bypass_wallet(member, &account.covering) {
        Some(global) => {
            BYPASS_CACHE.with_borrow_mut(|cache| cache.account(source, request, row, Some(global)))
        }
        None => Ok(account),
    }
}

/// Whether another wallet should now pay for the account's requests.
pub(crate) fn has_switched(member: &Member, account: &Account) -> bool {
    let wallet = bypass_wallet(member, &account.covering).unwrap_or_else(|| member.wallet.current());
    !wallet.ptr_eq(account.covering.wallet())
}

/// Drops a budget and all accounts from this worker's caches, after the quota state reported that the cached budget is
/// outdated.
pub(crate) fn invalidate(budget: &CompiledBudget) {
    for cache in [&CACHE, &BYPASS_CACHE] {
        cache.with_borrow_mut(|cache| {
            cache.accounts.clear();
            if let Some(removed) = cache.budgets.remove(&budget.budget.name) {
                cache.bucket_count -= removed.local_buckets.len();
            }
        });
    }
}

/// Evicts the idle accounts and buckets from this worker's caches.
fn sweep() {
    for cache in [&CACHE, &BYPASS_CACHE] {
        cache.with_borrow_mut(|cache| {
            cache.accounts.sweep();
            let cutoff = cache.stamps.sweep();
            cache.evict_buckets(cutoff);
        });
    }
}

impl WorkerCache {
    /// Returns the request's account, from the cache if possible. `wallet` replaces the node's current wallet. It is
    /// always `None` for `CACHE`, and always the global wallet for `BYPASS_CACHE`.
    fn account(
        &mut self,
        AccountSource { member, config, usage_stats }: AccountSource<'_>,
        AccountRequest { request, other_models }: AccountRequest<'_>,
        row: RowContext<'_>,
        wallet: Option<NodeWallet>,
    ) -> Result<Arc<Account>, LocalBucketError> {
        let revision = config.revision;
        let quota = &config.snapshot.quota;
        self.refresh(member, revision, &quota.budgets);
        if wallet.is_some() {
            self.wallet = wallet;
        }
        // The region is set once the cluster's data format has all ledger columns. Accounts from before have outdated
        // rows.
        if self.is_detailed != row.region.is_some() {
            self.is_detailed = row.region.is_some();
            self.accounts.clear();
        }

        // The cache is skipped if the ledger row depends on headers, or if the request uses an older configuration
        // revision, whose budgets may differ.
        let is_cacheable = !request.rule.tags.uses_headers() && revision == self.revision;
        let pricing = Pricing { prices: &quota.prices, usage_stats };
        let cached = if is_cacheable { self.accounts.find(pricing, request, row) } else { None };
        // If budgets depend on request attributes that are not in the cache's key, the cached account has no buckets.
        // They are then looked up for each request, at the end of this function.
        let has_per_request_buckets = quota.budgets.uses_request_attributes();
        let account = if let Some(account) = cached {
            account
        } else {
            let buckets = if has_per_request_buckets {
                Arc::default()
            } else {
                let buckets = self.buckets(member, &quota.budgets, request)?;
                Arc::new(RequestBuckets::new(buckets, self.wallet.clone()))
            };
            let account = Arc::new(Account::new(buckets, pricing, request, row));
            if is_cacheable {
                self.accounts.insert(request, &account);
            }
            account
        };
        if !has_per_request_buckets && other_models.is_empty() {
            return Ok(account);
        }

        let mut buckets = self.buckets(member, &quota.budgets, request)?;
        for model in other_models {
            let candidate = &request.candidate.without_override();
            let found =
                self.buckets(member, &quota.budgets, &BudgetRequest { model, candidate, ..*request })?;
            add_for_other_model(&mut buckets, found, model);
        }
        let buckets = Arc::new(RequestBuckets::new(buckets, self.wallet.clone()));
        Ok(Arc::new(Arc::unwrap_or_clone(account).covered_by(buckets)))
    }

    /// Drops what a switch of wallets or a newer configuration has made outdated, and makes room if the cache is full.
    fn refresh(&mut self, member: &Member, revision: u64, table: &BudgetTable) {
        let wallet_switches = member.wallet.changes();
        if wallet_switches != self.wallet_switches {
            *self = Self { wallet_switches, ..Self::default() };
        }
        if self.bucket_count >= MAX_CACHED_BUCKETS {
            let buckets = self.budgets.values().flat_map(|budget| budget.local_buckets.values());
            let cutoff = eviction::cutoff_when_full(buckets.map(|cached| cached.last_used));
            self.evict_buckets(cutoff);
        }
        if revision > self.revision {
            self.advance(revision, table);
        }
    }

    /// Evicts the buckets that have not been used since `cutoff`, and frees the memory that the tables no longer need.
    fn evict_buckets(&mut self, cutoff: Stamp) {
        for CachedBudget { local_buckets, .. } in self.budgets.values_mut() {
            local_buckets.retain(|_, cached| cached.last_used > cutoff);
            local_buckets.shrink_to(2 * local_buckets.len());
        }
        self.bucket_count = self.budgets.values().map(|budget| budget.local_buckets.len()).sum();
    }

    /// Moves the cache to a newer configuration revision. It keeps the buckets of unchanged budgets, because the
    /// configuration changes with each new API key, which can be many times a second.
    fn advance(&mut self, revision: u64, table: &BudgetTable) {
        let mut changed = table.changed_since(&self.table);
        // Stop comparing the tables once no cached budget is left to remove.
        while !self.budgets.is_empty()
            && let Some(name) = changed.next()
        {
            if let Some(removed) = self.budgets.remove(name) {
                self.bucket_count -= removed.local_buckets.len();
            }
        }
        drop(changed);
        self.accounts.clear();
        self.revision = revision;
        self.table = table.clone();
    }

    /// Finds the local bucket of each budget that covers the request. Fails if any of them is unavailable.
    fn buckets(
        &mut self,
        member: &Member,
        table: &BudgetTable,
        request: &BudgetRequest<'_>,
    ) -> Result<Vec<RequestBucket>, LocalBucketError> {
        if let Some(budget) = table.find_invalid(request) {
            return Err(LocalBucketError::InvalidBudget { budget: budget.to_owned() });
        }
        let Self { budgets, bucket_count, stamps, buffer, wallet, .. } = self;
        let wallet = &*wallet.get_or_insert_with(|| member.wallet.current());
        let mut buckets = Vec::new();
        let mut failed = None;
        table.for_request(request, buffer, |compiled, key| {
            if failed.is_some() || fail_open::is_suspended(member, &compiled.budget) {
                return;
            }
            let bucket = match key {
                Ok(_) if compiled.requires_session() && !request.has_session() => {
                    Err(LocalBucketError::NoSession { budget: compiled.resource.clone() })
                }
                Ok(key) => find_bucket(
                    Source { member, wallet },
                    Cached { budgets, count: bucket_count, stamp: stamps.issue() },
                    compiled,
                    key,
                ),
                Err(_too_long) => Err(LocalBucketError::KeyTooLong { budget: compiled.resource.clone() }),
            };
            match bucket {
                Ok(bucket) => buckets.push(bucket),
                Err(error) => failed = Some(error),
            }
        });
        failed.map_or(Ok(buckets), Err)
    }
}

/// The bucket `key` of a budget, from the cache or else from the wallet.
fn find_bucket(
    Source { member, wallet }: Source<'_>,
    Cached { budgets, count, stamp }: Cached<'_>,
    compiled: &Arc<CompiledBudget>,
    key: &str,
) -> Result<RequestBucket, LocalBucketError> {
    let name = compiled.budget.name.as_str();
    // Cache the budget if it is missing, or if the cached entry is for another version of it.
    if budgets.get(name).is_none_or(|cached| !Arc::ptr_eq(&cached.compiled, compiled)) {
        let id = member.node.replica().with_state(|state| registered_id(state, name));
        let id = id.ok_or_else(|| LocalBucketError::NotRegistered { budget: compiled.resource.clone() })?;
        let cached_budget =
            CachedBudget { compiled: Arc::clone(compiled), id, local_buckets: HashMap::new() };
        if let Some(outdated) = budgets.insert(name.to_owned(), cached_budget) {
            *count -= outdated.local_buckets.len();
        }
    }
    let cached_budget = budgets.get_mut(name).expect("the budget was inserted above if missing");
    if let Some(existing) = cached_budget.local_buckets.get_mut(key) {
        existing.last_used = stamp;
        return Ok(existing.bucket.clone());
    }

    let key = Key(key.into());
    let bucket_name = BucketName { budget: cached_budget.id, key: key.clone() };
    let mut budget = Arc::clone(&cached_budget.compiled);
    // An override gives one bucket a limit that differs from the budget's.
    if let Some(own_limit) = compiled.overrides.get(&key) {
        // If the override is lower and has not reached the quota state yet, the leader would still grant the budget's
        // higher limit. Report that as `NotRegistered`, which admission retries.
        if own_limit.is_below(BucketLimit::of(&compiled.budget))
            && !has_override(member, &bucket_name, compiled)
        {
            return Err(LocalBucketError::NotRegistered { budget: compiled.resource.clone() });
        }
        own_limit.apply_to(&mut Arc::make_mut(&mut budget).budget);
    }
    if let Some(enforcement) = fail_open::enforcement(member, &budget.budget, &bucket_name) {
        Arc::make_mut(&mut budget).budget.enforcement = enforcement;
    }

    let terms = Terms::of(&budget.budget);
    let local_bucket = wallet
        .local_bucket(&bucket_name, &terms)
        .map_err(|WalletFull { max }| LocalBucketError::TooManyBuckets { max })?;
    let is_worth_caching = *count < CROWDED_BUCKETS || local_bucket.leased() > 0;
    let bucket = RequestBucket { budget, local_bucket, cache: Arc::default(), other_models: None };
    // A bucket with an idle timeout belongs to an agent session. It is not cached, because the cache would keep it
    // alive after the session has ended.
    if is_worth_caching && compiled.budget.idle_ms().is_none() {
        cached_budget.local_buckets.insert(key, CachedBucket { bucket: bucket.clone(), last_used: stamp });
        *count += 1;
    }
    Ok(bucket)
}

/// The ID under which the quota state counts a budget, or `None` if the leader has yet to register it.
///
/// A retired budget still serves requests whose configuration is from before its removal. But once a Budget of its name
/// is stored again, the leader may be about to replace it, because its spend is that of a deleted key.
pub(super) fn registered_id(state: &State, name: &str) -> Option<BudgetId> {
    let (id, budget) = state.quota().budget(name)?;
    let is_stored = |(namespace, name)| {
        state.resources().resource(&resource_map::key("Budget", namespace, name)).is_some()
    };
    if budget.is_retired() && name.split_once('/').is_some_and(is_stored) { None } else { Some(id) }
}

/// Whether the quota state limits a bucket to its configured override, or to less.
fn has_override(member: &Member, bucket: &BucketName, compiled: &CompiledBudget) -> bool {
    let enforced = member.node.replica().with_state(|state| state.quota().bucket_limit(bucket));
    let Some(enforced) = enforced else { return false };
    let Some(configured) = compiled.overrides.get(&bucket.key) else { return false };
    !configured.is_below(enforced)
}
