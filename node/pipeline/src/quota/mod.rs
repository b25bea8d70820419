//! Connects requests to the rate limiter (`tollgate_ratelimit`): finds the budgets, local buckets and price that apply
//! to each request. A local bucket is this node's leases for one bucket of a budget.

mod account;
mod account_cache;
mod bucket_balance;
pub mod budget_headers;
mod budget_status;
mod eviction;
mod fail_open;
pub mod large_reservations;
mod local_buckets;
mod remaining;
mod reporting;
mod request_buckets;
pub(crate) mod small_limits;
pub(crate) mod usage_stats;
pub(crate) mod wait;

pub use account::is_free;
pub(crate) use account::{Account, Billing, Circumstances, Delivery, Pricing, RowContext, source_of};
pub use budget_status::{BudgetStatus, budget_status_of_key};
pub(crate) use local_buckets::{
    AccountRequest, AccountSource, LocalBucketError, account, has_switched, invalidate,
};
pub use remaining::available;
pub(crate) use remaining::{Remaining, remaining_uncached, unspent};
pub(crate) use reporting::reported_budgets;
pub(crate) use request_buckets::{RequestBucket, RequestBuckets};
