//! Budget definitions. A budget is a cluster-wide limit on one unit. See `selector` for the requests that it applies
//! to.

use serde::{Deserialize, Serialize};

use crate::cover::{self, Cover, Dimension};
use crate::invalid::Invalid;
use crate::ledger::limits::{MOST_EXPRESSION_BYTES, MOST_NAME_BYTES};
use crate::unit::{Amount, MOST_AMOUNT, Unit};
use crate::window::Window;

/// A budget's ID in the ledger. IDs are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BudgetId(pub u32);

/// Allows at most `limit` of `unit` in each `window`, for each key that `per` produces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// The resource name, as shown in refusals, metrics and listings.
    pub name: String,
    /// The requests that the budget applies to.
    pub covers: Cover,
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
        /// The maximum that one node process may spend per bucket and window without a lease, not counting what the
        /// budget has since paid for.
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
    pub fn put_away(&self) -> Self {
        Self { covers: Cover::nobody(), ..self.clone() }
    }

    /// Whether the budget is retired and only kept to remember its spend.
    pub fn is_away(&self) -> bool {
        self.covers == Cover::nobody()
    }

    /// Validates the budget.
    pub fn check(&self) -> Result<(), Invalid> {
        let wrong = |field, expected: String| Err(Invalid { field, expected });
        if self.name.is_empty() || self.name.len() > MOST_NAME_BYTES {
            return wrong("name", format!("1 to {MOST_NAME_BYTES} bytes"));
        }
        if self.limit > MOST_AMOUNT {
            return wrong("limit", format!("at most {MOST_AMOUNT}"));
        }
        match self.enforcement {
            Enforcement::Bounded { per_node } if per_node > MOST_AMOUNT => {
                return wrong("enforcement.perNode", format!("at most {MOST_AMOUNT}"));
            }
            Enforcement::Bounded { .. } | Enforcement::Strict | Enforcement::Shadow => {}
        }
        match &self.unit {
            Unit::Expression(source) if !(1..=MOST_EXPRESSION_BYTES).contains(&source.len()) => {
                return wrong("unit.expression", format!("1 to {MOST_EXPRESSION_BYTES} bytes"));
            }
            Unit::Expression(_)
            | Unit::Requests
            | Unit::InputTokens
            | Unit::OutputTokens
            | Unit::TotalTokens
            | Unit::CachedInputTokens
            | Unit::ReasoningTokens
            | Unit::Cost => {}
        }
        self.covers.check()?;
        cover::check_divisions(&self.per)?;
        self.window.check()
    }
}
