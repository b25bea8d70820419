//! Budget definitions. A budget is a cluster-wide limit on one unit. See `selector` for the requests that it applies
//! to.

use serde::{Deserialize, Serialize};

use crate::invalid::InvalidField;
use crate::quota_state::limits::{MAX_EXPRESSION_BYTES, MAX_NAME_BYTES};
use crate::selector::{self, BudgetSelector, Dimension};
use crate::unit::{Amount, MAX_AMOUNT, Unit};
use crate::window::Window;

/// A budget's ID in the quota state. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BudgetId(pub u32);

/// Allows at most `limit` of `unit` in each `window`, for each key that `per` produces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// The resource name, as shown in refusals, metrics and listings.
    pub name: String,
    /// The requests that the budget applies to.
    pub covers: BudgetSelector,
    /// Each combination of values of these dimensions has its own bucket. If empty, all requests share one bucket.
    pub per: Vec<Dimension>,
    /// The unit that is counted.
    pub unit: Unit,
    /// The amount allowed per window. For a rolling window, the amount refilled per period.
    pub limit: Amount,
    /// When the limit resets.
    pub window: Window,
    /// How strictly the limit is enforced.
    pub enforcement: Enforcement,
    /// What happens to a request that the budget cannot pay for.
    pub on_exhausted: OnExhausted,
}

/// How strictly a budget is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enforcement {
    /// Never exceeded, under any fault.
    Strict,
    /// May be exceeded by at most `per_node` per node process and bucket, so that the first request need not wait for a
    /// lease.
    ///
    /// The allowance belongs to the process, which does not know what an earlier process spent. With `n` nodes and `r`
    /// restarts in a window, the window's spend is at most `limit + (n + r) * per_node`. Spend above the limit is a
    /// debt that the next window pays.
    Bounded {
        /// The maximum that one node process may spend per bucket and window without a lease. Spend stops counting
        /// towards this maximum once the quota state has covered it from the bucket.
        per_node: Amount,
    },
    /// Counts usage but never refuses a request.
    Shadow,
}

/// What happens to a request when its budget is exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnExhausted {
    /// The request is refused.
    Refuse,
    /// The request goes to the next, cheaper plan, if there is one.
    NextPriority,
}

/// The `per` values of one bucket, joined into a string. Empty for a budget without `per`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key(pub Box<str>);

/// Identifies a bucket independently of its window.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BucketName {
    /// The budget.
    pub budget: BudgetId,
    /// The bucket's `per` values.
    pub key: Key,
}

impl Budget {
    /// Returns a retired copy of the budget: its windows continue, but it matches no request.
    #[must_use]
    pub fn retired(&self) -> Self {
        Self { covers: BudgetSelector::match_none(), ..self.clone() }
    }

    /// Whether the budget is retired and only kept to remember its spend.
    pub fn is_retired(&self) -> bool {
        self.covers == BudgetSelector::match_none()
    }

    /// Whether the budget enforces a provider's capacity. Its unit means nothing to users, so it is not listed.
    pub fn is_capacity(&self) -> bool {
        self.per == [Dimension::Capacity]
    }

    /// Whether the budget limits concurrency: a request holds one unit, its *slot*, and gives it back when it ends.
    /// Such a budget is stored like any rolling limit on requests, so only its name tells it apart:
    /// `Consumer/OWNER/at-once` or `BackendTrafficPolicy/NAMESPACE/NAME/at-once/LABEL`. A provider capacity's
    /// concurrency budget is the only one of its budgets that counts requests.
    pub fn has_slots(&self) -> bool {
        let mut parts = self.name.split('/');
        match parts.next() {
            Some("Consumer") => self.name.ends_with("/at-once"),
            // The namespace and the name of the policy come first.
            Some("BackendTrafficPolicy") => parts.nth(2) == Some("at-once"),
            Some(_) | None => self.is_capacity() && self.unit == Unit::Requests,
        }
    }

    /// For a budget per session, the time after which an unused bucket is closed.
    pub fn idle_ms(&self) -> Option<u64> {
        for dimension in &self.per {
            if let Dimension::Session { idle_ms } = dimension {
                return Some(*idle_ms);
            }
        }
        None
    }

    /// Whether users see the budget and its buckets.
    pub fn is_listed(&self) -> bool {
        !self.is_retired() && !self.is_capacity()
    }

    /// Validates the budget.
    pub fn check(&self) -> Result<(), InvalidField> {
        let invalid = |field, expected: String| Err(InvalidField { field, expected });
        if self.name.is_empty() || self.name.len() > MAX_NAME_BYTES {
            return invalid("name", format!("1 to {MAX_NAME_BYTES} bytes"));
        }
        if self.limit > MAX_AMOUNT {
            return invalid("limit", format!("at most {MAX_AMOUNT}"));
        }
        if matches!(self.enforcement, Enforcement::Bounded { per_node } if per_node > MAX_AMOUNT) {
            return invalid("enforcement.perNode", format!("at most {MAX_AMOUNT}"));
        }
        if let Unit::Expression(source) = &self.unit
            && !(1..=MAX_EXPRESSION_BYTES).contains(&source.len())
        {
            return invalid("unit.expression", format!("1 to {MAX_EXPRESSION_BYTES} bytes"));
        }
        self.covers.check()?;
        selector::check_dimensions(&self.per)?;
        self.window.check()
    }
}
